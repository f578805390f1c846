//! Tracks what the catalogue's latest entries have changed, to detect stale commands.

use std::{
    collections::VecDeque,
    hash::{DefaultHasher, Hash, Hasher},
};

use super::{Command, HostEdit};

/// How many changes are remembered. Anything may have changed since an entry that is older than all of them.
const REMEMBERED: usize = 1024;

/// What must not have changed since a command was decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// The set of nodes, and which of them are draining.
    Nodes,
    /// One topic, user, policy, virtual host, exchange or binding, by a hash of its name.
    Declared(u64),
}

impl Subject {
    /// Returns what an administrative command declares or removes. Any other command may change the nodes; these can
    /// only end a drain.
    pub fn of(command: &Command) -> Self {
        let mut hasher = DefaultHasher::new();
        match command {
            Command::DeclareTopic { topic, .. }
            | Command::DeclareTopicWithLog { topic, .. }
            | Command::DeclareTopicWithAttributes { topic, .. } => {
                ("topic", &topic.virtual_host, &topic.name).hash(&mut hasher);
            }
            Command::RemoveTopic { virtual_host, name, .. } => ("topic", virtual_host, name).hash(&mut hasher),
            Command::DeclareUser { user, .. }
            | Command::DeclareUserWithLimits { user, .. }
            | Command::DeclareUserWithTags { user, .. } => ("user", &user.name).hash(&mut hasher),
            Command::RemoveUser { name, .. } => ("user", name).hash(&mut hasher),
            // There is only one default user, whatever its name.
            Command::PutUser { .. } | Command::KeepOnlyUser { .. } => "default user".hash(&mut hasher),
            Command::PutPolicy(it) | Command::PutPolicyWithText { policy: it, .. } => {
                ("policy", &it.virtual_host, it.kind, &it.name).hash(&mut hasher)
            }
            Command::DeletePolicy { virtual_host, kind, name } => {
                ("policy", virtual_host, kind, name).hash(&mut hasher)
            }
            Command::PutVirtualHost { name, .. }
            | Command::DeleteVirtualHost { name }
            | Command::EditVirtualHost { name, edit: HostEdit::Put { .. } } => ("vhost", name).hash(&mut hasher),
            // Each part is a subject of its own, so that parallel edits do not overtake each other.
            Command::EditVirtualHost { name, edit } => ("limit", name, std::mem::discriminant(edit)).hash(&mut hasher),
            Command::EditUser { name, edit, .. } => match edit.part() {
                Some(part) => ("part of user", name, part).hash(&mut hasher),
                None => ("user", name).hash(&mut hasher),
            },
            Command::SetText { key, .. } => ("text", key).hash(&mut hasher),
            Command::SetManaged(_) => "managed".hash(&mut hasher),
            _ => return Self::Nodes,
        }
        Self::Declared(hasher.finish())
    }

    /// Returns the exchange or binding that a command removes. These have no ids, so the command would also remove a
    /// recreated one.
    pub fn removed_by(command: &Command) -> Option<Self> {
        let mut hasher = DefaultHasher::new();
        match command {
            Command::DeleteExchange { virtual_host, name, .. } => ("exchange", virtual_host, name).hash(&mut hasher),
            Command::Unbind { virtual_host, binding } => {
                ("binding", virtual_host, &binding.exchange, &binding.queue, &binding.key).hash(&mut hasher);
            }
            Command::UnbindExtended { virtual_host, binding } => ("extended", virtual_host, binding).hash(&mut hasher),
            _ => return None,
        }
        Some(Self::Declared(hasher.finish()))
    }
}

/// The latest changes that this copy has applied. They are not saved, and no command's effect depends on them.
#[derive(Default)]
pub(crate) struct Changes {
    /// All changes after this entry are recorded. After a snapshot, it is unknown until a command is applied.
    known_since: Option<u64>,
    /// The changes with their entry indexes, oldest first.
    last: VecDeque<(u64, Subject)>,
}

impl Changes {
    /// Records that the command at `index` was applied, and what it changed, if anything.
    pub(crate) fn note(&mut self, index: u64, changed: Option<Subject>) {
        self.known_since.get_or_insert(index.saturating_sub(1));
        self.last.extend(changed.map(|subject| (index, subject)));
        if self.last.len() > REMEMBERED {
            self.known_since = self.last.pop_front().map(|(forgotten, _)| forgotten);
        }
    }

    /// Whether `subject` has certainly not changed after entry `index`.
    pub(crate) fn is_same_since(&self, subject: Subject, index: u64) -> bool {
        self.known_since.is_some_and(|since| since <= index) && !self.has_changed_since(subject, index)
    }

    /// Whether `subject` has certainly changed after entry `index`.
    pub(crate) fn has_changed_since(&self, subject: Subject, index: u64) -> bool {
        self.last.iter().rev().take_while(|(at, _)| *at > index).any(|(_, changed)| *changed == subject)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anything_may_have_changed_in_what_is_forgotten() {
        let (mut changes, subject) = (Changes::default(), Subject::Declared(1));
        changes.note(1, Some(subject));
        for index in (2..).take(REMEMBERED) {
            changes.note(index, Some(Subject::Declared(2)));
        }
        assert_eq!(changes.last.len(), REMEMBERED);
        assert_eq!([0, 1].map(|seen| changes.is_same_since(subject, seen)), [false, true]);
    }
}
