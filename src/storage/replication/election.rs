//! Elections on slow disks.
//!
//! An election takes four syncs, one after the other: the candidate's vote, a voter's, and both once more when it is won. The
//! times of [`Timing`](crate::Timing) are those of quick disks, and would have the next term begin before that. So the answer to
//! a vote is waited for much longer, and a replica that has voted is patient for as long as its own disk suggests: it neither
//! asks for a pre-vote nor grants one. On a quick disk that is over before anybody would ask.
//!
//! A replica also saves the vote of a candidate that it has refused, when it hears of that term in an answer. That is no reason
//! for patience: where the candidate wins all the same, a majority has voted, and is patient.

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

use crate::types::Vote;

/// How long the answer to a vote is waited for, and the longest that a replica is patient. Who waits for an answer may begin
/// the next term all the same, so a voter that is gone holds up nothing.
pub(crate) const VOTE_TIMEOUT: Duration = Duration::from_secs(10);
/// Syncs that an election takes.
const SYNCS: u32 = 4;

/// Until when a replica leaves time to the election that it has voted in. Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct Patience(Arc<Mutex<Votes>>);

#[derive(Default)]
struct Votes {
    /// The last one that was saved, and until when its election is left time.
    saved: Option<(Vote, Instant)>,
    /// The last one that a candidate has asked for in vain, before it was saved or after.
    refused: Option<Vote>,
}

impl Patience {
    /// A vote is on the disk now, which took so long.
    pub(crate) fn saved(&self, vote: Vote, took: Duration) {
        let until = Instant::now() + took.saturating_mul(SYNCS).min(VOTE_TIMEOUT);
        self.votes().saved = Some((vote, until));
    }

    /// A candidate has asked for this vote, and has not got it.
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
