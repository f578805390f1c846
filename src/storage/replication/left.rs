//! Recovery of a group that has lost its quorum permanently: computes the state that the remaining data leads to, and
//! continues from it.

use std::{collections::BTreeSet, io};

use bytes::Bytes;

use crate::{
    blocking::blocking,
    group::Group,
    log::GroupLog,
    machine::{Applied, Machine},
    refill::RefillError,
    state::StateReader,
    types::{Command, Entry, Membership, NodeId, Payload, log_id},
};

/// The number of entries at the end of a log to search for a command. Raft's own entries have no timestamp.
const LOOKED_AT: u64 = 64;
/// The attempts to read a snapshot and the log after it, if that log is purged concurrently.
const READS: usize = 8;
/// The terms that a replica skips when it continues alone. Other survivors keep their votes and may have seen leaders
/// that it missed; they would never follow it in one of those terms.
const TERMS_LEFT_OUT: u64 = 1 << 20;

impl<M: Machine> Group<M> {
    /// Loads all local data into the new `machine`, including entries not known to be committed. Does not change this
    /// replica.
    ///
    /// # Errors
    ///
    /// The disk failed, its data is malformed, or newer snapshots kept interrupting the read.
    pub async fn with_all(&self, mut machine: M) -> io::Result<M> {
        let (log, file) = (self.log.clone(), self.snapshot_file().clone());
        blocking(move || {
            // A log is purged only up to a durable snapshot, so the next attempt finds what this one missed.
            for _ in 0..READS {
                let mut next = 0;
                if let Some(saved) = file.read().map_err(io::Error::other)? {
                    machine.restore(&mut StateReader::new(saved.snapshot)).map_err(io::Error::other)?;
                    next = saved.meta.last_log_id.map_or(0, |last| last.index + 1);
                }
                if log.apply_from(next, &mut machine)? {
                    return Ok(machine);
                }
            }
            Err(io::Error::other("the log was purged each time while it was read; try again"))
        })
        .await
    }

    /// Applies `command`, then makes `node` the only member. The whole log counts, including entries not known to be
    /// committed. Use this only if no quorum can return and no former member still sends or receives the group's
    /// messages; otherwise two histories would meet.
    ///
    /// # Errors
    ///
    /// [`RefillError`]: another node is trying to lead the group.
    pub async fn go_on_alone(&self, node: NodeId, command: Bytes) -> Result<(), RefillError> {
        let alone = BTreeSet::from([node]);
        if self.view().has_members(&alone, &BTreeSet::new()) {
            // This was already done before the replica stopped.
            return Ok(());
        }
        let (last, term) = {
            let index = self.log.index();
            (index.last(), index.vote().map_or(0, |vote| vote.leader_id.term) + 1 + TERMS_LEFT_OUT)
        };
        let next = last.map_or(0, |id| id.index + 1);
        let members = Membership::new_with_defaults(vec![alone.clone()], alone);
        let entries = vec![
            Entry { log_id: log_id(term, next), payload: Payload::Normal(Command::whole(self.time(), command)) },
            // The membership comes second, so that the command is durable whenever it is.
            Entry { log_id: log_id(term, next + 1), payload: Payload::Membership(members) },
        ];
        self.append_in_term(term, last, entries).await
    }
}

impl GroupLog {
    /// Applies the entries from index `next` onwards. Returns `false` if one of them has been purged. Blocks.
    fn apply_from(&self, next: u64, machine: &mut impl Machine) -> io::Result<bool> {
        // Look them all up at once: another leader's entries may replace them, and would not follow those already
        // applied.
        let places: Vec<_> = {
            let log = self.index();
            if log.purged().is_some_and(|last| last.index >= next) {
                return Ok(false);
            }
            let (first, end) = log.range();
            (next.max(first)..end).map_while(|at| log.slot(at).map(|slot| (at, slot.term, slot.position))).collect()
        };
        for (index, term, position) in places {
            let entry = self.read_at(index, position)?.filter(|entry| entry.log_id.leader_id.term == term);
            // A missing entry that was not purged was truncated, so the log ends there.
            let Some(entry) = entry else { return Ok(self.index().purged().is_none_or(|last| last.index < index)) };
            if let Payload::Normal(command) = entry.payload {
                let at = Applied { index, term, time: command.time };
                machine.apply(at, command.bytes, &mut Vec::new());
            }
        }
        Ok(true)
    }

    /// Returns the timestamp of the log's last command, in milliseconds since 1970, or `None` if none is found. Blocks.
    pub(crate) fn last_time(&self) -> io::Result<Option<u64>> {
        let (first, next) = self.index().range();
        for index in (first.max(next.saturating_sub(LOOKED_AT))..next).rev() {
            let position = self.index().slot(index).map(|slot| slot.position);
            let entry = position.map(|position| self.read_at(index, position)).transpose()?.flatten();
            if let Some(Payload::Normal(command)) = entry.map(|entry| entry.payload) {
                return Ok(Some(command.time));
            }
        }
        Ok(None)
    }
}
