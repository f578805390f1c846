//! Connects the catalogue's state machine to its Raft group, and notifies those who watch it.

use std::{
    ops::{Deref, DerefMut},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use ferrymq_catalogue::{Answer, Catalogue, Command, LEVEL_OF_QUEUE_RULES, StateMachine};
use ferrymq_replication::{Applied, Machine, State, StateReader};
use tokio::sync::watch;

/// The catalogue's state machine and its applied index.
pub(crate) struct CatalogueMachine {
    state: StateMachine,
    /// Index of the last command; changes with each.
    applied: watch::Sender<u64>,
    /// Changes whenever a user does.
    users: watch::Sender<u64>,
    /// Whether the cluster has the level of queue rules. Publishers read it without a lock.
    pub(super) has_queue_rules: Arc<AtomicBool>,
    /// Rises with each command and snapshot, before the catalogue is unlocked. Publishers read it without a lock.
    pub(super) generation: Arc<AtomicU64>,
}

impl CatalogueMachine {
    pub(crate) fn new() -> (Self, watch::Receiver<u64>) {
        let (applied, watch) = watch::channel(0);
        (
            Self {
                state: StateMachine::default(),
                applied,
                users: watch::channel(0).0,
                has_queue_rules: Arc::default(),
                generation: Arc::default(),
            },
            watch,
        )
    }

    /// Returns a watch that changes whenever a user does.
    pub(crate) fn users(&self) -> watch::Receiver<u64> {
        self.users.subscribe()
    }

    pub(crate) fn into_catalogue(self) -> Catalogue {
        self.state.catalogue
    }

    /// Encodes a command for proposing.
    pub(crate) fn encode(command: &Command) -> Result<Bytes, postcard::Error> {
        StateMachine::encode(command)
    }

    /// Decodes a command. Returns `None` if this version does not know it.
    pub(crate) fn read(command: &[u8]) -> Option<Command> {
        StateMachine::read(command)
    }

    /// Reads the answer to a command.
    pub(crate) fn decode(answer: &[u8]) -> Result<Answer, postcard::Error> {
        postcard::from_bytes(answer)
    }

    fn note_change(&self) {
        self.generation.fetch_add(1, Ordering::Release);
        self.has_queue_rules.store(self.catalogue.level >= LEVEL_OF_QUEUE_RULES, Ordering::Release);
    }

    fn notify_of_users(&self) {
        let version = self.catalogue.users_version();
        self.users.send_if_modified(|known| std::mem::replace(known, version) != version);
    }
}

impl Deref for CatalogueMachine {
    type Target = StateMachine;

    fn deref(&self) -> &StateMachine {
        &self.state
    }
}

impl DerefMut for CatalogueMachine {
    fn deref_mut(&mut self) -> &mut StateMachine {
        &mut self.state
    }
}

impl Machine for CatalogueMachine {
    fn apply(&mut self, at: Applied, command: Bytes, _freed: &mut Vec<u64>) -> Bytes {
        let answer = self.state.apply(at.index, &command);
        self.note_change();
        if !self.state.is_outgrown() {
            self.applied.send_replace(at.index);
        }
        self.notify_of_users();
        // This fails only for a value that does not fit in memory.
        postcard::to_allocvec(&answer).map(Bytes::from).unwrap_or_default()
    }

    fn is_outgrown(&self) -> bool {
        self.state.is_outgrown()
    }

    fn snapshot(&self) -> Box<dyn State> {
        Box::new(self.state.saved())
    }

    fn restore(&mut self, from: &mut StateReader) -> Result<(), String> {
        self.state.take(&from.whole()?)?;
        self.note_change();
        self.applied.send_modify(|_| ());
        self.notify_of_users();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LATEST_LEVEL;

    #[test]
    fn a_copy_stops_where_a_newer_version_wrote_what_it_does_not_know() {
        let raise = |to| CatalogueMachine::encode(&Command::RaiseLevel { to }).unwrap();
        let unknown = Bytes::from_static(&[1, 127]);
        for (command, has_applied) in [(raise(LATEST_LEVEL), 1), (raise(LATEST_LEVEL + 1), 0), (unknown, 0)] {
            let (mut machine, applied) = CatalogueMachine::new();
            let (cluster_id, nodes, users) = ("c".to_owned(), Vec::new(), Vec::new());
            machine.catalogue.apply(Command::Form { cluster_id, default_mirrors: 1, nodes, users });
            machine.apply(Applied { index: 1, term: 1, time: 0 }, command, &mut Vec::new());
            assert_eq!((*applied.borrow(), machine.is_outgrown()), (has_applied, has_applied == 0));
        }
    }
}
