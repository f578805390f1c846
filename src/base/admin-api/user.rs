//! A user as it is declared, and as it is.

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
    /// What its owner calls this state of the password. Where it is the one that is kept, the password is not looked at.
    pub password_version: String,
    /// What it may do, at most once a virtual host; without any it can log in, and use no virtual host.
    #[serde(default)]
    pub permissions: Vec<Permission>,
    /// Its topic permissions and limits. An earlier build passes over them.
    #[serde(default, skip_serializing_if = "Restrictions::is_empty")]
    pub restrictions: Restrictions,
}

impl UserDeclaration {
    /// Returns what a node says of the user once it has taken all of this.
    #[must_use]
    pub fn declared(&self) -> UserDeclared {
        UserDeclared {
            owner: Some(self.owner.clone()),
            password_version: self.password_version.clone(),
            permissions: self.permissions.clone(),
            restrictions: self.restrictions.clone(),
        }
    }
}

impl std::fmt::Debug for UserDeclaration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UserDeclaration").field("name", &self.name).field("owner", &self.owner).finish_non_exhaustive()
    }
}

/// What a user may do on a virtual host: regular expressions for the names of exchanges and queues. They match anywhere in a
/// name unless they say where; an empty one matches no name.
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
    /// The most connections, on all nodes together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_connections: Option<u32>,
    /// The most channels of all its connections.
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
    /// Who declared it; another's user is left alone, and the answer is success.
    pub owner_uid: String,
    /// `true`: it goes, and its clients are let go. `false`: it stays, and has no owner any more.
    pub delete: bool,
}

/// What `PUT /admin/v1/users` answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserTaken {
    /// The status of the cluster shows it for as long as the user is as it was put. It is random, and no secret.
    pub stamp: String,
}

/// `POST /admin/v1/users/after`: wants a part of the users.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UsersAfter {
    /// The list begins after the user of this name, whether that is there or not. Default: with the first one.
    #[serde(default)]
    pub after: Option<String>,
    /// The most users that are listed, at least one; they are fewer where their permissions are long. Default: all.
    #[serde(default)]
    pub limit: Option<NonZeroUsize>,
}

/// A part of the users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserList {
    /// The users as they are, in the order of their names.
    pub users: Vec<UserView>,
    /// There are more after the last of them.
    #[serde(default)]
    pub more: bool,
}

impl UserList {
    /// The user after which the next part begins; none where this is the last part.
    #[must_use]
    pub fn next_after(&self) -> Option<String> {
        self.users.last().filter(|_| self.more).map(|last| last.name.clone())
    }
}

/// `GET /admin/v1/users`: one user as it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserView {
    /// Its name.
    pub name: String,
    /// What was declared last; none of a user of the cluster itself, which may do everything.
    pub declared: Option<UserDeclared>,
}

/// What was declared of a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserDeclared {
    /// Who declared it; none where it was given up.
    pub owner: Option<Owner>,
    /// What its owner called its password; empty where nobody may log in as this user until somebody declares it, as it was
    /// restored.
    pub password_version: String,
    /// What it may do.
    pub permissions: Vec<Permission>,
    /// Its topic permissions and limits. An earlier build passes over them.
    #[serde(default, skip_serializing_if = "Restrictions::is_empty")]
    pub restrictions: Restrictions,
}
