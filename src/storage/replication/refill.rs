//! Builds a replica of a new group from the archive of an old group, or from another replica.
//!
//! The data is fed to the replica as if by a leader: it is written to the journal and applied, while the log is kept
//! short. That leader is fictitious, with an id that no node has. Its last entry names the members, who then elect a
//! real one. An interrupted replica resumes where it stopped.

use std::collections::BTreeSet;

use bytes::Bytes;
use openraft::{
    raft::{AppendEntriesRequest, AppendEntriesResponse},
    type_config::async_runtime::watch::WatchReceiver as _,
};

use crate::{
    archived::{Committed, LogEntry},
    group::Group,
    log::LiveRecord,
    machine::Machine,
    types::{
        Command, Entry, LogId, Membership, NodeId, Payload, SnapshotMeta, StoredMembership, Types, Vote, log_id, vote,
    },
};

/// The leader id while a replica is filled from an archive. No node has this id.
const ARCHIVE: NodeId = NodeId::MAX;

/// A replica cannot be filled from an archive.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("shard {group} cannot be filled from the archive: {reason}")]
pub struct RefillError {
    group: u32,
    reason: String,
}

impl<M: Machine> Group<M> {
    /// Returns the index of the next entry, or 0 if the log has none yet.
    #[must_use]
    pub fn refilled_to(&self) -> u64 {
        let index = self.log.index();
        index.last().map_or(0, |last| last.index + 1)
    }

    /// Returns the term and index of the log's last entry, or zeros if there is none. Among a group's surviving
    /// replicas, the one with the highest has every committed entry that the others have.
    #[must_use]
    pub fn last_entry(&self) -> (u64, u64) {
        self.log.index().last().map_or((0, 0), |last| (last.leader_id.term, last.index))
    }

    /// Applies the whole log, including entries not known to be committed, because too few replicas are left to tell.
    /// Only for an abandoned group: one that may continue would end up with two histories.
    ///
    /// # Errors
    ///
    /// [`RefillError`]: another node is trying to lead the group.
    pub async fn apply_all(&self) -> Result<(), RefillError> {
        let (last, term) = {
            let index = self.log.index();
            (index.last(), index.vote().map_or(0, |vote| vote.leader_id.term))
        };
        // The replica follows any leader with a later term.
        self.append_in_term(term + 1, last, Vec::new()).await
    }

    /// Starts receiving a base.
    ///
    /// # Errors
    ///
    /// [`RefillError`].
    pub async fn begin_base(&self) -> Result<(), RefillError> {
        self.begin_incoming().await.map_err(|reason| self.refill_error(reason))
    }

    /// Stores entries that the base needs.
    ///
    /// # Errors
    ///
    /// [`RefillError`].
    pub async fn base_entries(&self, entries: Vec<LiveRecord>) -> Result<(), RefillError> {
        self.keep_incoming(entries).await.map_err(|reason| self.refill_error(reason))
    }

    /// Stores a part of the base's state. The last part installs it as the state after the entry at `term` and `index`.
    ///
    /// # Errors
    ///
    /// [`RefillError`]: the part cannot be written, or the group already has a leader.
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

    /// Forgets all partly received bases, including those from before this replica last stopped. Call this before
    /// loading anything older instead: the log may then end before their entries, and new entries reuse those indexes.
    ///
    /// # Errors
    ///
    /// [`RefillError`]: it has a whole base or some of the log already, or the disk failed.
    pub async fn abandon_base(&self) -> Result<(), RefillError> {
        self.forget_incoming().await.map_err(|reason| self.refill_error(reason))
    }

    /// Applies any entries received before this replica stopped: the commit index is not on disk, and nobody else
    /// reports it. Only for a replica without members yet: a former leader would apply entries that no majority has.
    ///
    /// # Errors
    ///
    /// [`RefillError`]: the group already has a leader.
    pub async fn resume_refill(&self) -> Result<(), RefillError> {
        let last = self.log.index().last();
        self.append_as_archive(last, Vec::new()).await
    }

    /// Appends the next log entries. Returns once they are durable and applied.
    ///
    /// # Errors
    ///
    /// [`RefillError`]: the entries do not continue the log, or the group already has a leader.
    pub async fn refill(&self, part: Committed) -> Result<(), RefillError> {
        let entries = (part.first..).zip(part.entries).map(|(index, LogEntry { term, time, command })| {
            let payload = command.map_or(Payload::Blank, |bytes| Payload::Normal(Command::whole(time, bytes)));
            Entry { log_id: log_id(term, index), payload }
        });
        let before = part.first.checked_sub(1).map(|index| log_id(part.term_before, index));
        self.append_as_archive(before, entries.collect()).await
    }

    /// Finishes the refill by making `voters` the members. One of them becomes leader soon.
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

    /// Returns the term in which the archive sends data of `term`. A term is durable before its entries or base are, so
    /// a replica that stopped in between rejects earlier terms, even after that base was abandoned.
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
        // These entries came from an archive. Do not retain them for the next archive, which starts with a base.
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
