//! Elections on slow disks.
//!
//! An election takes four sequential syncs: the candidate's vote, a voter's, and both again once it is won. The
//! timeouts in [`Timing`](crate::Timing) suit fast disks, and would start the next term before that. So a vote request
//! has a much longer timeout, and a replica that has voted is *patient* for a time based on its own disk's latency: it
//! neither requests nor grants a pre-vote. On a fast disk that time ends before anybody would ask.
//!
//! A replica also saves the vote of a candidate that it has rejected, when it learns of that term from a response. That
//! does not make it patient: if the candidate wins anyway, a majority has voted and is patient.

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

use crate::types::Vote;

/// The timeout of a vote request, and the longest that a replica is patient. A waiting candidate may still start the
/// next term, so a dead voter delays nothing.
pub(crate) const VOTE_TIMEOUT: Duration = Duration::from_secs(10);
/// Syncs that an election takes.
const SYNCS: u32 = 4;

/// Tracks how long a replica lets the election that it voted in run undisturbed. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Patience(Arc<Mutex<Votes>>);

#[derive(Default)]
struct Votes {
    /// The last saved vote, and the end of the patience for its election.
    saved: Option<(Vote, Instant)>,
    /// The last vote that was denied to a candidate, whether before or after it was saved.
    refused: Option<Vote>,
}

impl Patience {
    /// Records that `vote` is durable. `took` is how long saving it took.
    pub(crate) fn saved(&self, vote: Vote, took: Duration) {
        let until = Instant::now() + took.saturating_mul(SYNCS).min(VOTE_TIMEOUT);
        self.votes().saved = Some((vote, until));
    }

    /// Records that a candidate was denied `vote`.
    pub(crate) fn refused(&self, vote: Vote) {
        self.votes().refused = Some(vote);
    }

    /// Refuses while this replica is patient.
    pub(crate) fn allow_next_term(&self) -> io::Result<()> {
        let votes = self.votes();
        if votes.saved.is_some_and(|(vote, until)| votes.refused != Some(vote) && Instant::now() < until) {
            return Err(io::Error::other("the disk is slow, and the last election may still be under way"));
        }
        Ok(())
    }

    fn votes(&self) -> MutexGuard<'_, Votes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::vote;

    #[test]
    fn patience_is_as_short_as_the_disk_is_quick_and_has_an_end_after_one_that_hung() {
        let patience = Patience::default();
        assert!(patience.allow_next_term().is_ok());
        patience.saved(vote(1, 1, false), Duration::MAX);
        assert!(patience.allow_next_term().is_err());
        assert!(patience.votes().saved.unwrap().1 <= Instant::now() + VOTE_TIMEOUT);
        patience.saved(vote(1, 1, true), Duration::ZERO);
        assert!(patience.allow_next_term().is_ok());
    }

    #[test]
    fn a_replica_that_only_notes_the_term_of_a_candidate_that_it_refuses_is_not_patient() {
        let patience = Patience::default();
        patience.refused(vote(2, 3, false));
        patience.saved(vote(2, 3, false), VOTE_TIMEOUT);
        assert!(patience.allow_next_term().is_ok());
        patience.saved(vote(2, 3, true), VOTE_TIMEOUT);
        assert!(patience.allow_next_term().is_err(), "that one has won all the same");

        patience.saved(vote(3, 3, false), VOTE_TIMEOUT);
        patience.refused(vote(3, 2, false));
        assert!(patience.allow_next_term().is_err(), "it may have voted for the other one");
        patience.refused(vote(3, 3, false));
        assert!(patience.allow_next_term().is_ok(), "it has heard of the term before it was asked");
    }
}
