//! The catalogue as a replicated state machine.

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
/// A snapshot that adds the records of logs after the other records.
const VERSION_WITH_LOGS: u8 = 2;
/// A snapshot that adds the draining nodes after the records of logs.
const VERSION_WITH_DRAINING: u8 = 3;
/// A snapshot that adds the declared users after the draining nodes.
const VERSION_WITH_USERS: u8 = 4;
/// A snapshot of a cluster created from a backup. It adds the restore's progress after the declared users.
const VERSION_WITH_RESTORATION: u8 = 5;
/// A snapshot that adds `heirs`, the shards that must start from another's surviving data, after the optional restore
/// progress.
const VERSION_WITH_HEIRS: u8 = 6;
/// A snapshot of a cluster whose level was raised. It adds the level after `heirs`.
const VERSION_WITH_LEVEL: u8 = 7;
/// A snapshot of a cluster that lost most of its nodes. It adds `given_up`, the shards without a leader since then,
/// after the level.
const VERSION_WITH_GIVEN_UP: u8 = 8;
/// A snapshot of a cluster that is not formed yet. It adds the parts of the catalogue to restore after `given_up`.
const VERSION_WITH_PARTS: u8 = 9;
/// A snapshot with logs that skip offsets. They take the position of the parts, which a formed cluster never has.
const VERSION_WITH_SKIPPED: u8 = 10;
/// A snapshot from level 9 on: tagged sections, the last of which is a snapshot of one of the versions above.
const VERSION_WITH_SECTIONS: u8 = 11;

/// The highest numbers that a snapshot may claim. No real counter reaches them, and they leave room to count on without
/// overflow.
const MAX_NUMBER: u64 = 1 << 62;
const MAX_SHARD: u32 = 1 << 31;

/// The catalogue, and the state of applying its log.
pub struct StateMachine {
    /// The state.
    pub catalogue: Catalogue,
    /// The highest level that this node supports.
    pub supports: u32,
    is_outgrown: bool,
    changes: Changes,
    /// Removals of exchanges and bindings. Kept apart from `changes`, whose history clients would otherwise quickly
    /// evict.
    removals: Changes,
}

impl Default for StateMachine {
    fn default() -> Self {
        let (changes, removals) = (Changes::default(), Changes::default());
        Self { catalogue: Catalogue::default(), supports: LATEST_LEVEL, is_outgrown: false, changes, removals }
    }
}

impl StateMachine {
    /// Whether `subject` has certainly not changed after entry `index`.
    pub fn is_same_since(&self, subject: Subject, index: u64) -> bool {
        self.changes.is_same_since(subject, index)
    }

    /// Whether a command after entry `index` has certainly removed this exchange or binding, or found it already gone.
    pub fn was_removed_since(&self, removed: Subject, index: u64) -> bool {
        self.removals.has_changed_since(removed, index)
    }

    /// Encodes a command for proposing.
    pub fn encode(command: &Command) -> Result<Bytes, postcard::Error> {
        postcard::to_extend(command, vec![VERSION]).map(Bytes::from)
    }

    /// Decodes a proposed command. Returns `None` if this version does not know it.
    pub fn read(command: &[u8]) -> Option<Command> {
        command.strip_prefix(&[VERSION]).and_then(|bytes| postcard::from_bytes(bytes).ok())
    }

    /// Applies the command of the entry with this index.
    pub fn apply(&mut self, index: u64, command: &[u8]) -> Answer {
        let command = Self::read(command);
        self.is_outgrown |= command.is_none();
        // A node only leaves through a drain, or together with an increase of `next_node`.
        let (next_node, draining) = (self.catalogue.records.next_node, self.catalogue.draining.clone());
        let declared = command.as_ref().map(Subject::of).filter(|subject| *subject != Subject::Nodes);
        let removed = command.as_ref().and_then(Subject::removed_by);
        let answer = match command {
            Some(command) => self.catalogue.apply(command),
            None => Answer::Denied(Denied::Not { reason: "the command is of a newer version".into() }),
        };
        let has_other_nodes = next_node != self.catalogue.records.next_node || draining != self.catalogue.draining;
        self.changes.note(index, has_other_nodes.then_some(Subject::Nodes));
        // Removing something that does not exist counts too: its declaration may be in flight.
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

    /// Replaces the whole state with a snapshot from [`StateMachine::saved`] of this or an earlier version.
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

/// Reads the catalogue from a snapshot of this or an earlier version.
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
