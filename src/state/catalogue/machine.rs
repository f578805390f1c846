//! The catalogue as a replicated machine.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{
    Catalogue,
    changes::{Changes, Subject},
    command::{Answer, Command, Denied},
    logs::{LogRecords, MOST_PARTITIONS},
    records::Records,
};
use crate::{LATEST_LEVEL, LEVEL_OF_QUEUE_RULES, OUTGROWN, extensions::Extensions};

/// The snapshot's and the commands' version: the first byte of each.
const VERSION: u8 = 1;
/// A snapshot with logs: what is kept of them follows the rest.
const VERSION_WITH_LOGS: u8 = 2;
/// A snapshot with nodes that are being emptied: they follow what is kept of logs.
const VERSION_WITH_DRAINING: u8 = 3;
/// A snapshot with users that were declared: they follow those nodes.
const VERSION_WITH_USERS: u8 = 4;
/// A snapshot of a cluster that was made of a backup: how far that is follows those users.
const VERSION_WITH_RESTORATION: u8 = 5;
/// A snapshot with shards that are to begin with what is left of others: they follow how far that is, where there is such.
const VERSION_WITH_HEIRS: u8 = 6;
/// A snapshot of a cluster that was raised to a level: it follows those shards.
const VERSION_WITH_LEVEL: u8 = 7;
/// A snapshot of a cluster that lost most of its nodes, with shards that had no leader since: they follow the level.
const VERSION_WITH_GIVEN_UP: u8 = 8;
/// A snapshot of a cluster that is not formed yet, with parts of the catalogue that it is to begin with: they follow those shards.
const VERSION_WITH_PARTS: u8 = 9;
/// A snapshot with logs that skip offsets: they stand in the place of those parts, which a formed cluster has none of.
const VERSION_WITH_SKIPPED: u8 = 10;
/// A snapshot from level 9 on: tagged sections, the last of which is a snapshot of one of the versions above.
const VERSION_WITH_SECTIONS: u8 = 11;

/// The highest numbers of a snapshot. None was ever counted so far; what is counted on from there has room.
const MAX_NUMBER: u64 = 1 << 62;
const MAX_SHARD: u32 = 1 << 31;

/// The catalogue, and how far it is.
pub struct StateMachine {
    /// The state.
    pub catalogue: Catalogue,
    /// The highest level that this node supports.
    pub supports: u32,
    is_outgrown: bool,
    changes: Changes,
    /// Of exchanges and bindings. Apart from the other changes, which clients would have forgotten in no time.
    removals: Changes,
}

impl Default for StateMachine {
    fn default() -> Self {
        let (changes, removals) = (Changes::default(), Changes::default());
        Self { catalogue: Catalogue::default(), supports: LATEST_LEVEL, is_outgrown: false, changes, removals }
    }
}

impl StateMachine {
    /// Whether it is certain that something has not changed behind this entry.
    pub fn is_same_since(&self, subject: Subject, index: u64) -> bool {
        self.changes.is_same_since(subject, index)
    }

    /// Whether it is certain that a command has removed an exchange or a binding behind this entry, or found it gone.
    pub fn was_removed_since(&self, removed: Subject, index: u64) -> bool {
        self.removals.has_changed_since(removed, index)
    }

    /// A command as it is proposed.
    pub fn encode(command: &Command) -> Result<Bytes, postcard::Error> {
        postcard::to_extend(command, vec![VERSION]).map(Bytes::from)
    }

    /// A command as it was proposed; none where this version does not know it.
    pub fn read(command: &[u8]) -> Option<Command> {
        command.strip_prefix(&[VERSION]).and_then(|bytes| postcard::from_bytes(bytes).ok())
    }

    /// Applies the command of the entry with this index.
    pub fn apply(&mut self, index: u64, command: &[u8]) -> Answer {
        let command = Self::read(command);
        self.is_outgrown |= command.is_none();
        // A node goes only as it is being emptied, or as the numbers of nodes are counted on.
        let (next_node, draining) = (self.catalogue.records.next_node, self.catalogue.draining.clone());
        let declared = command.as_ref().map(Subject::of).filter(|subject| *subject != Subject::Nodes);
        let removed = command.as_ref().and_then(Subject::removed_by);
        let answer = match command {
            Some(command) => self.catalogue.apply(command),
            None => Answer::Denied(Denied::Not { reason: "the command is of a newer version".into() }),
        };
        let has_other_nodes = next_node != self.catalogue.records.next_node || draining != self.catalogue.draining;
        self.changes.note(index, has_other_nodes.then_some(Subject::Nodes));
        // Also the removal of what is not there: its declaration may be on its way.
        self.changes.note(index, declared.filter(|_| !matches!(answer, Answer::Denied(_))));
        self.removals.note(index, removed.filter(|_| answer == Answer::Done));
        self.is_outgrown |= self.catalogue.level > self.supports;
        answer
    }

    /// Returns whether a newer version wrote something that this one does not know. The copy must stop then.
    pub fn is_outgrown(&self) -> bool {
        self.is_outgrown
    }

    /// The whole state, as bytes.
    pub fn saved(&self) -> Bytes {
        let Catalogue { records, logs, draining, users, restoration, heirs, level, given_up, .. } = &self.catalogue;
        let mut sections = Vec::new();
        if *level >= LEVEL_OF_QUEUE_RULES {
            let Ok(written) = self.catalogue.extensions.write(vec![VERSION_WITH_SECTIONS]) else { return Bytes::new() };
            sections = written;
        }
        let head = |version| {
            sections.push(version);
            sections
        };
        let saved = if let Some(parts) = &self.catalogue.parts {
            let all = (records, logs, draining, users, restoration, heirs, level, given_up, parts);
            postcard::to_extend(&all, head(VERSION_WITH_PARTS))
        } else if !self.catalogue.skipped.is_empty() {
            let all = (records, logs, draining, users, restoration, heirs, level, given_up, &self.catalogue.skipped);
            postcard::to_extend(&all, head(VERSION_WITH_SKIPPED))
        } else if !given_up.is_empty() {
            let all = (records, logs, draining, users, restoration, heirs, level, given_up);
            postcard::to_extend(&all, head(VERSION_WITH_GIVEN_UP))
        } else if *level > 0 {
            postcard::to_extend(&(records, logs, draining, users, restoration, heirs, level), head(VERSION_WITH_LEVEL))
        } else if !heirs.is_empty() {
            postcard::to_extend(&(records, logs, draining, users, restoration, heirs), head(VERSION_WITH_HEIRS))
        } else if restoration.is_some() {
            postcard::to_extend(&(records, logs, draining, users, restoration), head(VERSION_WITH_RESTORATION))
        } else if !users.is_untouched() {
            postcard::to_extend(&(records, logs, draining, users), head(VERSION_WITH_USERS))
        } else if !draining.is_empty() {
            postcard::to_extend(&(records, logs, draining), head(VERSION_WITH_DRAINING))
        } else if !logs.is_empty() {
            postcard::to_extend(&(records, logs), head(VERSION_WITH_LOGS))
        } else {
            postcard::to_extend(records, head(VERSION))
        };
        saved.map(Bytes::from).unwrap_or_default()
    }

    /// Takes the whole state from what [`StateMachine::saved`] of this or an earlier version gave.
    pub fn take(&mut self, snapshot: &[u8]) -> Result<(), String> {
        let version = self.catalogue.users_version() + 1;
        let saved = read_saved(snapshot)?;
        if saved.level > self.supports {
            return Err(OUTGROWN.into());
        }
        self.catalogue = saved;
        self.changes = Changes::default();
        self.removals = Changes::default();
        self.catalogue.user_index.version = version;
        Ok(())
    }
}

/// The catalogue of a snapshot of this or an earlier version.
pub(crate) fn read_saved(snapshot: &[u8]) -> Result<Catalogue, String> {
    let Some(sections) = snapshot.strip_prefix(&[VERSION_WITH_SECTIONS]) else { return read_records(snapshot) };
    let (extensions, records) = Extensions::read(sections)?;
    let mut catalogue = read_records(records)?;
    if catalogue.level < LEVEL_OF_QUEUE_RULES {
        return Err("the catalogue's snapshot has sections, but not their level".into());
    }
    catalogue.take_extensions(extensions);
    Ok(catalogue)
}

/// Reads a snapshot that has no sections.
fn read_records(snapshot: &[u8]) -> Result<Catalogue, String> {
    let Some((version, bytes)) = snapshot.split_first() else { return Err("the catalogue's snapshot is empty".into()) };
    let (mut heirs, mut level, mut given_up) = (BTreeMap::new(), 0, BTreeSet::new());
    let (mut parts, mut skipped) = (None, BTreeMap::new());
    let read =
        match *version {
            VERSION => postcard::from_bytes(bytes)
                .map(|records| (records, <_>::default(), <_>::default(), <_>::default(), None)),
            VERSION_WITH_LOGS => {
                postcard::from_bytes(bytes).map(|(records, logs)| (records, logs, <_>::default(), <_>::default(), None))
            }
            VERSION_WITH_DRAINING => postcard::from_bytes(bytes)
                .map(|(records, logs, draining)| (records, logs, draining, <_>::default(), None)),
            VERSION_WITH_USERS => postcard::from_bytes(bytes)
                .map(|(records, logs, draining, users)| (records, logs, draining, users, None)),
            VERSION_WITH_RESTORATION => postcard::from_bytes(bytes),
            VERSION_WITH_HEIRS => postcard::from_bytes(bytes).map(|(others, saved)| {
                heirs = saved;
                others
            }),
            VERSION_WITH_LEVEL => postcard::from_bytes(bytes).map(|(others, saved, raised_to)| {
                (heirs, level) = (saved, raised_to);
                others
            }),
            VERSION_WITH_GIVEN_UP => postcard::from_bytes(bytes).map(|(others, saved, raised_to, left)| {
                (heirs, level, given_up) = (saved, raised_to, left);
                others
            }),
            VERSION_WITH_PARTS => postcard::from_bytes(bytes).map(|(others, saved, raised_to, left, come)| {
                (heirs, level, given_up, parts) = (saved, raised_to, left, Some(come));
                others
            }),
            VERSION_WITH_SKIPPED => postcard::from_bytes(bytes).map(|(others, saved, raised_to, left, of_logs)| {
                (heirs, level, given_up, skipped) = (saved, raised_to, left, of_logs);
                others
            }),
            _ => return Err(OUTGROWN.into()),
        };
    let (records, logs, draining, users, restoration): (Records, LogRecords, _, _, _) =
        read.map_err(|error| error.to_string())?;
    if logs.topics.values().any(|log| log.partitions > MOST_PARTITIONS) {
        return Err(format!("a topic of the catalogue's snapshot has more than {MOST_PARTITIONS} partitions"));
    }
    if records.next_node.max(records.next_queue) > MAX_NUMBER || records.next_shard > MAX_SHARD {
        return Err("the catalogue's snapshot has numbers that cannot be counted on from".into());
    }
    let mut catalogue = Catalogue::of(records, logs, draining, users);
    (catalogue.restoration, catalogue.heirs, catalogue.skipped) = (restoration, heirs, skipped);
    (catalogue.level, catalogue.given_up, catalogue.parts) = (level, given_up, parts);
    Ok(catalogue)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_may_have_changed_anywhere_in_what_came_as_a_snapshot() {
        let mut machine = StateMachine::default();
        let mut is_same_behind = |index, seen| {
            let command = StateMachine::encode(&Command::ShardBegun { shard: 1 }).unwrap();
            machine.apply(index, &command);
            let is_same = machine.is_same_since(Subject::Nodes, seen);
            machine.take(&machine.saved()).unwrap();
            is_same
        };
        assert_eq!([is_same_behind(3, 2), is_same_behind(9, 3), is_same_behind(20, 19)], [true, false, true]);
    }

    #[test]
    fn a_snapshot_of_a_higher_level_is_refused_by_who_does_not_support_that() {
        let (mut machine, mut another) = (StateMachine::default(), StateMachine::default());
        machine.catalogue.level = LATEST_LEVEL + 1;
        assert_eq!(another.take(&machine.saved()), Err(OUTGROWN.to_owned()));
        another.supports = LATEST_LEVEL + 1;
        another.take(&machine.saved()).unwrap();
        assert_eq!(another.catalogue.level, LATEST_LEVEL + 1);
    }

    #[test]
    fn a_snapshot_with_the_last_number_that_there_is_is_refused() {
        let mut machine = StateMachine::default();
        machine.catalogue.records.next_queue = u64::MAX;
        let why = StateMachine::default().take(&machine.saved()).unwrap_err();
        assert!(why.contains("counted on"), "{why}");
    }
}
