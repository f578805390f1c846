//! A replica of a new group, made of what an archive has of an old one, or another replica.
//!
//! What comes is given to the replica as a leader would: it lands in the journal, is applied, and the log is kept short
//! meanwhile. There is no such leader: its number is that of no node, and its last entry names the members, who elect one of
//! themselves then. A replica that was stopped in between goes on where it was.

use std::collections::BTreeSet;

use bytes::Bytes;
use openraft::{
    raft::{AppendEntriesRequest, AppendEntriesResponse},
    type_config::async_runtime::watch::WatchReceiver as _,
};

use crate::{
    archived::{Committed, LogEntry},
    group::Group,
    log::KeptEntry,
    machine::Machine,
    types::{
        Command, Entry, LogId, Membership, NodeId, Payload, SnapshotMeta, StoredMembership, Types, Vote, log_id, vote,
    },
};

/// Who leads while a replica is filled from an archive: no node has this number.
const ARCHIVE: NodeId = NodeId::MAX;

/// A replica cannot be filled from an archive.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("shard {group} cannot be filled from the archive: {reason}")]
pub struct RefillError {
    group: u32,
    reason: String,
}

impl<M: Machine> Group<M> {
    /// The index of the entry that comes next; 0 where there is nothing yet.
    #[must_use]
    pub fn refilled_to(&self) -> u64 {
        let index = self.log.index();
        index.last().map_or(0, |last| last.index + 1)
    }

    /// Term and index of the last entry of the log; zeros where there is none. Of replicas that are left of a group, the one with
    /// the highest has all that the others have of what was committed.
    #[must_use]
    pub fn last_entry(&self) -> (u64, u64) {
        self.log.index().last().map_or((0, 0), |last| (last.leader_id.term, last.index))
    }

    /// Applies all that is in the log, also what is not known to be committed: too few others are left who could say whether it is.
    /// Only for a group that is given up: one that may go on would have two histories by this.
    ///
    /// # Errors
    ///
    /// [`RefillError`]: somebody wants to lead it.
    pub async fn apply_all(&self) -> Result<(), RefillError> {
        let (last, term) = {
            let index = self.log.index();
            (index.last(), index.vote().map_or(0, |vote| vote.leader_id.term))
        };
        // Whoever leads in a later term is followed.
        self.append_in_term(term + 1, last, Vec::new()).await
    }

    /// A base begins.
    ///
    /// # Errors
    ///
    /// [`RefillError`].
    pub async fn begin_base(&self) -> Result<(), RefillError> {
        self.begin_incoming().await.map_err(|reason| self.refill_error(reason))
    }

    /// Entries that the base needs.
    ///
    /// # Errors
    ///
    /// [`RefillError`].
    pub async fn base_entries(&self, entries: Vec<KeptEntry>) -> Result<(), RefillError> {
        self.keep_incoming(entries).await.map_err(|reason| self.refill_error(reason))
    }

    /// A part of the base's state. With the last part the machine has the state, which is that after the entry of this term
    /// and index.
    ///
    /// # Errors
    ///
    /// [`RefillError`]: it cannot be written, or somebody leads already.
    pub async fn base_state(
        &self,
        (term, index): (u64, u64),
        offset: u64,
        part: Bytes,
        last: bool,
    ) -> Result<(), RefillError> {
        let meta =
            SnapshotMeta { last_log_id: Some(log_id(term, index)), last_membership: StoredMembership::default() };
        let leads = archive_leads(self.archive_term(term));
        match self.take_incoming(leads, meta, offset, part, last).await {
            // It was not installed.
            Ok(Some(other)) if other != leads => Err(self.led_by(other)),
            Ok(_) => Ok(()),
            Err(reason) => Err(self.refill_error(reason)),
        }
    }

    /// Forgets what has come of bases that did not come to their end, also before this replica was last stopped. To be called
    /// before it gets anything older in their place: its log may end before their entries then, and new ones get their indexes.
    ///
    /// # Errors
    ///
    /// [`RefillError`]: it has a whole base or some of the log already, or the disk failed.
    pub async fn abandon_base(&self) -> Result<(), RefillError> {
        self.forget_incoming().await.map_err(|reason| self.refill_error(reason))
    }

    /// Applies what came before this replica was stopped, if anything did: that it was committed is not on the disk, and
    /// nobody else says it. Only for one that has no members yet: one that led would apply what no majority has.
    ///
    /// # Errors
    ///
    /// [`RefillError`]: somebody leads already.
    pub async fn resume_refill(&self) -> Result<(), RefillError> {
        let last = self.log.index().last();
        self.append_as_archive(last, Vec::new()).await
    }

    /// Entries of the log that come next; returns when they are on the disk and applied.
    ///
    /// # Errors
    ///
    /// [`RefillError`]: they do not follow what is there, or somebody leads already.
    pub async fn refill(&self, part: Committed) -> Result<(), RefillError> {
        let entries = (part.first..).zip(part.entries).map(|(index, LogEntry { term, time, command })| {
            let payload = command.map_or(Payload::Blank, |bytes| Payload::Normal(Command::whole(time, bytes)));
            Entry { log_id: log_id(term, index), payload }
        });
        let before = part.first.checked_sub(1).map(|index| log_id(part.term_before, index));
        self.append_as_archive(before, entries.collect()).await
    }

    /// All has come: these are the members from now on. One of them leads soon.
    ///
    /// # Errors
    ///
    /// [`RefillError`].
    pub async fn refilled(&self, voters: BTreeSet<NodeId>) -> Result<(), RefillError> {
        self.refilled_with(voters, None).await
    }

    /// As [`Group::refilled`], with a time and a command that is committed before anybody leads. It follows the members in the same
    /// append: before them, a refill that is resumed would take it for an entry of the archive.
    ///
    /// # Errors
    ///
    /// [`RefillError`].
    pub async fn refilled_with(
        &self,
        voters: BTreeSet<NodeId>,
        command: Option<(u64, Bytes)>,
    ) -> Result<(), RefillError> {
        let last = self.log.index().last();
        let (term, index) = last.map_or((0, 0), |id| (id.leader_id.term + 1, id.index + 1));
        let members = Membership::new_with_defaults(vec![voters.clone()], voters);
        let mut entries = vec![Entry { log_id: log_id(term, index), payload: Payload::Membership(members) }];
        if let Some((time, bytes)) = command {
            entries
                .push(Entry { log_id: log_id(term, index + 1), payload: Payload::Normal(Command::whole(time, bytes)) });
        }
        self.append_as_archive(last, entries).await
    }

    async fn append_as_archive(&self, before: Option<LogId>, entries: Vec<Entry>) -> Result<(), RefillError> {
        let term = entries.last().map(|entry| entry.log_id).or(before).map_or(0, |last| last.leader_id.term);
        self.append_in_term(self.archive_term(term), before, entries).await
    }

    /// The term in which the archive gives what is of this one. A term is on the disk before its entries or its base are: who was
    /// stopped in between follows nobody in an earlier one, also after that base was abandoned.
    fn archive_term(&self, term: u64) -> u64 {
        let voted = self.log.index().vote().filter(|vote| vote.leader_id.voted_for == ARCHIVE);
        voted.map_or(term, |vote| vote.leader_id.term.max(term))
    }

    pub(crate) async fn append_in_term(
        &self,
        term: u64,
        before: Option<LogId>,
        entries: Vec<Entry>,
    ) -> Result<(), RefillError> {
        let Some(last) = entries.last().map(|entry| entry.log_id).or(before) else { return Ok(()) };
        let request = AppendEntriesRequest::<Types> {
            vote: archive_leads(term),
            prev_log_id: before,
            entries,
            leader_commit: Some(last),
        };
        match self.raft().append_entries(request).await {
            Ok(AppendEntriesResponse::Success) => {}
            Ok(AppendEntriesResponse::HigherVote(other)) => return Err(self.led_by(other)),
            Ok(other) => return Err(self.refill_error(format!("its log does not go on there: {other}"))),
            Err(error) => return Err(self.refill_error(error.to_string())),
        }
        let mut metrics = self.raft().metrics();
        loop {
            {
                let now = metrics.borrow_and_update();
                if let Err(stopped) = &now.running_state {
                    return Err(self.refill_error(stopped.to_string()));
                }
                if now.last_applied.is_some_and(|applied| applied.index >= last.index) {
                    break;
                }
            }
            metrics.changed().await.map_err(|error| self.refill_error(error.to_string()))?;
        }
        // It is in an archive: none of it is kept for another one, which begins with a base.
        self.hold_from(last.index + 1).await.map_err(|error| self.refill_error(error.to_string()))
    }

    fn led_by(&self, other: Vote) -> RefillError {
        self.refill_error(format!("node {} wants to lead it already", other.leader_id.voted_for))
    }

    pub(crate) fn refill_error(&self, reason: String) -> RefillError {
        RefillError { group: self.id(), reason }
    }
}

fn archive_leads(term: u64) -> Vote {
    vote(term, ARCHIVE, true)
}
