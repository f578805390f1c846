//! The declaration and the current state of a user.

use std::num::NonZeroUsize;

use serde::{Deserialize, Serialize};

use crate::Owner;

/// `PUT /admin/v1/user`: a user, its password, and what it may do.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserDeclaration {
    /// Its name.
    pub name: String,
    /// Who declares it.
    pub owner: Owner,
    /// Its password; kept only as a hash.
    pub password: String,
    /// The owner's label for this version of the password. If it equals the stored one, `password` is ignored.
    pub password_version: String,
    /// Its permissions, at most one per virtual host. Without any, it can log in but cannot use a virtual host.
    #[serde(default)]
    pub permissions: Vec<Permission>,
    /// Its topic permissions and limits. An earlier build passes over them.
    #[serde(default, skip_serializing_if = "Restrictions::is_empty")]
    pub restrictions: Restrictions,
    /// Its tags, which give access to the management API and the console. An earlier build passes over them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
}

impl UserDeclaration {
    /// Returns what a node reports for the user once it has applied the whole declaration.
    #[must_use]
    pub fn declared(&self) -> UserDeclared {
        UserDeclared {
            owner: Some(self.owner.clone()),
            password_version: self.password_version.clone(),
            permissions: self.permissions.clone(),
            restrictions: self.restrictions.clone(),
            tags: self.tags.clone(),
        }
    }
}

impl std::fmt::Debug for UserDeclaration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UserDeclaration").field("name", &self.name).field("owner", &self.owner).finish_non_exhaustive()
    }
}

/// A user's permissions on a virtual host: regular expressions for the names of exchanges and queues. They match
/// anywhere in a name unless anchored; an empty one matches no name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Permission {
    /// The virtual host.
    pub virtual_host: String,
    /// What it may make and delete.
    #[serde(default)]
    pub configure: String,
    /// What it may publish to, and bind.
    #[serde(default)]
    pub write: String,
    /// What it may consume from, and bind queues to.
    #[serde(default)]
    pub read: String,
}

/// What narrows the permissions of a user.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Restrictions {
    /// At most one for each exchange, in the order of virtual hosts and exchanges.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub topic_permissions: Vec<TopicPermission>,
    /// The maximum number of connections across all nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_connections: Option<u32>,
    /// The maximum number of channels across all its connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_channels: Option<u32>,
}

impl Restrictions {
    /// Returns whether nothing is restricted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The routing keys that a user may use with one topic exchange: regular expressions, of which an empty one matches no key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicPermission {
    /// The virtual host.
    pub virtual_host: String,
    /// The exchange, which need not exist.
    pub exchange: String,
    /// The keys that it may publish with.
    #[serde(default)]
    pub write: String,
    /// The keys that it may bind with.
    #[serde(default)]
    pub read: String,
}

/// `DELETE /admin/v1/user`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserRemoval {
    /// Its name.
    pub name: String,
    /// The owner's uid. If the user has another owner, the call succeeds and changes nothing.
    pub owner_uid: String,
    /// `true` deletes the user and disconnects its clients. `false` keeps it, without an owner.
    pub delete: bool,
}

/// What `PUT /admin/v1/users` answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserTaken {
    /// A random value that the cluster status shows for as long as the user is unchanged. It is not a secret.
    pub stamp: String,
}

/// `POST /admin/v1/users/after`: requests a page of users.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UsersAfter {
    /// The list begins after this user, which need not exist. By default it begins with the first user.
    #[serde(default)]
    pub after: Option<String>,
    /// The maximum number of users to list, at least one. Fewer are listed if their permissions are long. Default: all.
    #[serde(default)]
    pub limit: Option<NonZeroUsize>,
}

/// A page of users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserList {
    /// The users, sorted by name.
    pub users: Vec<UserView>,
    /// More users follow this page.
    #[serde(default)]
    pub more: bool,
}

impl UserList {
    /// Returns the user after which the next page begins, or `None` on the last page.
    #[must_use]
    pub fn next_after(&self) -> Option<String> {
        self.users.last().filter(|_| self.more).map(|last| last.name.clone())
    }
}

/// `GET /admin/v1/users`: the current state of a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserView {
    /// Its name.
    pub name: String,
    /// The latest declaration; `None` for the cluster's own user, which has full permissions.
    pub declared: Option<UserDeclared>,
}

/// The declared settings of a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserDeclared {
    /// Its owner; `None` if the owner released it.
    pub owner: Option<Owner>,
    /// The owner's label for the password. Empty for a restored user, which cannot log in until it is declared.
    pub password_version: String,
    /// What it may do.
    pub permissions: Vec<Permission>,
    /// Its topic permissions and limits. An earlier build passes over them.
    #[serde(default, skip_serializing_if = "Restrictions::is_empty")]
    pub restrictions: Restrictions,
    /// Its tags, which give access to the management API and the console. An earlier build passes over them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
}
