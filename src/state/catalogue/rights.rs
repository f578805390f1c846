//! User permissions as in RabbitMQ: three regular expressions per virtual host, for the names that a user may configure
//! (create and delete), write to, and read from. An expression matches anywhere in the name unless it is anchored; an
//! empty one matches no name.

use std::{collections::HashMap, fmt, sync::OnceLock};

use ferrymq_core::Kind;

pub use crate::pattern::{InvalidPattern, Pattern};
use crate::{PermissionRecord, TopicPermission, limits::TopicRights};

/// The name that permissions use for the unnamed default exchange.
const DEFAULT_EXCHANGE: &str = "amq.default";

/// An operation that a user wants to perform on an exchange or a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    /// Create or delete it.
    Configure,
    /// Publish to it; for a queue, bind it.
    Write,
    /// Consume from it; for an exchange, have its messages routed to a queue.
    Read,
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Configure => "configure",
            Self::Write => "write",
            Self::Read => "read",
        })
    }
}

/// Returns the name that permissions are matched against.
pub fn known_as(kind: Kind, name: &str) -> &str {
    if kind == Kind::Exchange && name.is_empty() { DEFAULT_EXCHANGE } else { name }
}

/// What a declared user may do. Its expressions are compiled once, when they are first asked for.
#[derive(Debug)]
pub struct Rights {
    permissions: Vec<PermissionRecord>,
    topics: Vec<TopicRights>,
    /// By virtual host: its position in `permissions`, and its expressions. Each host is compiled separately, because a
    /// user may have a thousand.
    compiled: OnceLock<HashMap<String, (usize, OnceLock<HostRights>)>>,
}

/// What a declared user may do on one virtual host.
#[derive(Debug)]
pub struct HostRights {
    configure: Pattern,
    write: Pattern,
    read: Pattern,
}

impl Rights {
    /// Returns the rights that these permissions give.
    pub fn of(permissions: Vec<PermissionRecord>) -> Self {
        Self { permissions, topics: Vec::new(), compiled: OnceLock::new() }
    }

    pub(crate) fn with_topics(self, user: &str, permissions: &[TopicPermission]) -> Self {
        Self { topics: permissions.iter().map(|permission| TopicRights::of(user, permission)).collect(), ..self }
    }

    /// Returns whether any routing key may be forbidden to the user.
    pub fn has_topic_permissions(&self) -> bool {
        !self.topics.is_empty()
    }

    /// Returns whether the user may publish with a key (write), or bind by it (read), at an exchange of the type topic.
    pub fn allows_topic(&self, permission: Permission, host: &str, exchange: &str, key: &str) -> bool {
        !self.topics.iter().any(|rights| rights.forbids(permission, host, exchange, key))
    }

    /// Returns the user's rights on `host`, or `None` if it has no access.
    pub fn on(&self, host: &str) -> Option<&HostRights> {
        let (at, compiled) = self.compiled.get_or_init(|| self.index()).get(host)?;
        let permission = self.permissions.get(*at)?;
        Some(compiled.get_or_init(|| HostRights::of(permission)))
    }

    fn index(&self) -> HashMap<String, (usize, OnceLock<HostRights>)> {
        let permissions = self.permissions.iter().enumerate();
        permissions.map(|(at, permission)| (permission.virtual_host.clone(), (at, OnceLock::new()))).collect()
    }
}

impl HostRights {
    fn of(permission: &PermissionRecord) -> Self {
        Self {
            configure: Pattern::or_nothing(&permission.configure),
            write: Pattern::or_nothing(&permission.write),
            read: Pattern::or_nothing(&permission.read),
        }
    }

    /// Returns whether the user may do this with an exchange or a queue.
    pub fn allow(&self, permission: Permission, kind: Kind, name: &str) -> bool {
        let pattern = match permission {
            Permission::Configure => &self.configure,
            Permission::Write => &self.write,
            Permission::Read => &self.read,
        };
        pattern.matches(known_as(kind, name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rights_are_of_a_virtual_host_and_of_an_operation() {
        let rights = Rights::of(vec![PermissionRecord {
            virtual_host: "/".into(),
            configure: String::new(),
            write: "^amq\\.default$".into(),
            read: "^orders\\.".into(),
        }]);
        assert!(rights.on("shop").is_none());
        let host = rights.on("/").unwrap();
        assert!(!host.allow(Permission::Configure, Kind::Queue, "orders.eu"));
        assert!(host.allow(Permission::Read, Kind::Queue, "orders.eu"));
        // The default exchange has a name in permissions; a queue without one has none.
        assert!(host.allow(Permission::Write, Kind::Exchange, ""));
        assert!(!host.allow(Permission::Write, Kind::Queue, ""));
    }

    #[test]
    fn only_the_virtual_host_that_is_used_is_compiled() {
        let rights = Rights::of(vec![PermissionRecord::full("a"), PermissionRecord::full("b")]);
        assert!(rights.on("b").is_some() && rights.on("c").is_none());
        assert!(rights.compiled.get().unwrap()["a"].1.get().is_none());
    }
}
