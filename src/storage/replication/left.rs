//! What is left of a group that never has a majority again: what its machine would be with all of that, and going on with it.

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

/// The last entries of a log that are looked at for a command: those of the log itself say nothing of the time.
const LOOKED_AT: u64 = 64;
/// How often a snapshot and the log behind it are read, where that log is purged meanwhile.
const READS: usize = 8;
/// Terms that a replica leaves out when it goes on alone. Others that are left keep their votes, and may have heard of leaders
/// that it has missed: they would never follow it in the term of one of those.
const TERMS_LEFT_OUT: u64 = 1 << 20;

impl<M: Machine> Group<M> {
    /// Brings a new machine to where this one would be with all that is here, also what is not known to be committed. Nothing
    /// changes here by that.
    ///
    /// # Errors
    ///
    /// The disk failed, or what is on it makes no sense; or later snapshots came again and again while it was read.
    pub async fn with_all(&self, mut machine: M) -> io::Result<M> {
        let (log, file) = (self.log.clone(), self.snapshot_file().clone());
        blocking(move || {
            // A log is purged only as far as a snapshot goes that is on the disk: the next read finds what is missed.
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

    /// Makes this node the only member, and applies this command first; all of the log counts, also what is not known to be
    /// committed. Only for a group of which no majority can come back, and only where nobody who was a member hears or says
    /// anything of it any more: two histories of it would meet.
    ///
    /// # Errors
    ///
    /// [`RefillError`]: somebody wants to lead it.
    pub async fn go_on_alone(&self, node: NodeId, command: Bytes) -> Result<(), RefillError> {
        let alone = BTreeSet::from([node]);
        if self.view().has_members(&alone, &BTreeSet::new()) {
            // It did before it was stopped.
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
            // Behind it: where this is on the disk, so is the command.
            Entry { log_id: log_id(term, next + 1), payload: Payload::Membership(members) },
        ];
        self.append_in_term(term, last, entries).await
    }
}

impl GroupLog {
    /// Applies its entries from this one on, and gives whether those were all: not where one of them is purged. Blocks.
    fn apply_from(&self, next: u64, machine: &mut impl Machine) -> io::Result<bool> {
        // All are looked up at once: another leader's entries may take their places, and do not follow those that were applied.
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
            // One that is not purged was cut off: the log ends there.
            let Some(entry) = entry else { return Ok(self.index().purged().is_none_or(|last| last.index < index)) };
            if let Payload::Normal(command) = entry.payload {
                let at = Applied { index, term, time: command.time };
                machine.apply(at, command.bytes, &mut Vec::new());
            }
        }
        Ok(true)
    }

    /// When the last command in it was taken, in milliseconds since 1970; none where there is none. Blocks.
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
