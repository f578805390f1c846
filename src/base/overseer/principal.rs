//! A signed-in user, and what its tags allow.

use ferrymq_core::Identity;

use crate::Scope;

/// What one of RabbitMQ's user tags allows. No role allows reading or publishing messages: permissions do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Sees its own virtual hosts and connections. Every other role includes this one.
    Management,
    /// Also sets the policies of its virtual hosts.
    Policymaker,
    /// Also sees all virtual hosts, connections and brokers.
    Monitoring,
    /// Includes all roles, and manages users and virtual hosts.
    Administrator,
}

impl Role {
    /// Returns the tag that gives this role.
    #[must_use]
    pub fn tag(self) -> &'static str {
        match self {
            Self::Management => "management",
            Self::Policymaker => "policymaker",
            Self::Monitoring => "monitoring",
            Self::Administrator => "administrator",
        }
    }
}

/// A user as it is now. It is looked up for each request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// Its name and address.
    pub identity: Identity,
    /// Its tags. The cluster's default user has `administrator`.
    pub tags: Vec<String>,
    /// The virtual hosts on which it has permissions.
    pub hosts: Scope,
    /// Changes with its password or its tags, and when it is created again. It reveals nothing of the password.
    pub stamp: String,
}

impl Principal {
    /// Whether its tags include a role.
    #[must_use]
    pub fn has(&self, role: Role) -> bool {
        let is = |role: Role| self.tags.iter().any(|tag| tag == role.tag());
        is(role)
            || is(Role::Administrator)
            || (role == Role::Management && (is(Role::Policymaker) || is(Role::Monitoring)))
    }
}
