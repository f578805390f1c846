//! Edits one part of a user that no resource owns. Edits of different parts never overwrite each other.

use serde::{Deserialize, Serialize};

use crate::{
    Answer, Catalogue, PermissionRecord, Standing, TopicPermission, UserLimits, UserSpec,
    apply::{no_virtual_host, precondition},
    limits::MOST_TOPIC_PERMISSIONS,
};

/// The tag that the default user has implicitly.
pub const ADMINISTRATOR: &str = "administrator";
/// It differs from every owner's version, so a resource that takes the user over sets its own password.
const PASSWORD_VERSION: &str = "management-api";
const MAX_USERS: usize = 16_384;
/// The bytes of one user's permissions: about as many as a resource can declare.
const MAX_PERMISSION_BYTES: usize = 192 << 10;

/// A change of one part of a user. It is stored by position: new variants come last.
#[derive(Clone, Serialize, Deserialize)]
pub enum UserEdit {
    /// Creates the user, or replaces its password and tags.
    Put {
        /// `None` keeps the password. An empty hash allows no login.
        password_hash: Option<String>,
        /// Its tags.
        tags: Vec<String>,
    },
    /// Sets its permissions on a virtual host.
    PutPermission(PermissionRecord),
    /// Removes its permissions on the virtual host of this name.
    DeletePermission(String),
    /// Sets a topic permission.
    PutTopicPermission(TopicPermission),
    /// Removes a topic permission, by virtual host and exchange.
    DeleteTopicPermission(String, String),
    /// Sets or removes its limit of connections.
    MaxConnections(Option<u32>),
    /// Sets or removes its limit of channels.
    MaxChannels(Option<u32>),
}

impl UserEdit {
    /// Identifies the part that it changes. Returns `None` for the user itself.
    pub(crate) fn part(&self) -> Option<[&str; 3]> {
        match self {
            Self::Put { .. } => None,
            Self::PutPermission(PermissionRecord { virtual_host, .. }) | Self::DeletePermission(virtual_host) => {
                Some(["permission", virtual_host, ""])
            }
            Self::PutTopicPermission(TopicPermission { virtual_host, exchange, .. })
            | Self::DeleteTopicPermission(virtual_host, exchange) => Some(["topic permission", virtual_host, exchange]),
            Self::MaxConnections(_) => Some(["connections", "", ""]),
            Self::MaxChannels(_) => Some(["channels", "", ""]),
        }
    }
}

impl PermissionRecord {
    /// Returns the permissions that allow everything on a virtual host.
    pub fn full(host: &str) -> Self {
        Self { virtual_host: host.to_owned(), configure: ".*".into(), write: ".*".into(), read: ".*".into() }
    }
}

/// All records of one user.
#[derive(Clone, PartialEq)]
struct Edited {
    spec: UserSpec,
    password_hash: String,
    limits: UserLimits,
    tags: Vec<String>,
}

impl Edited {
    fn read(catalogue: &Catalogue, name: &str) -> Self {
        let new = || UserSpec {
            name: name.to_owned(),
            owner_name: String::new(),
            owner_uid: String::new(),
            password_version: PASSWORD_VERSION.to_owned(),
            permissions: Vec::new(),
        };
        Self {
            spec: catalogue.declared_user(name).cloned().unwrap_or_else(new),
            password_hash: catalogue.records.users.get(name).map(|it| it.password_hash.clone()).unwrap_or_default(),
            limits: catalogue.user_limits(name).clone(),
            tags: catalogue.user_tags(name).to_vec(),
        }
    }

    fn with(mut self, edit: &UserEdit) -> Self {
        let (permissions, topics) = (&mut self.spec.permissions, &mut self.limits.topic_permissions);
        match edit {
            UserEdit::Put { password_hash, tags } => {
                if let Some(hash) = password_hash.as_ref().filter(|hash| **hash != self.password_hash) {
                    (self.password_hash, self.spec.password_version) = (hash.clone(), PASSWORD_VERSION.to_owned());
                }
                self.tags.clone_from(tags);
            }
            UserEdit::PutPermission(new) => put(permissions, new, |it| it.virtual_host == new.virtual_host),
            UserEdit::DeletePermission(host) => permissions.retain(|it| it.virtual_host != *host),
            UserEdit::PutTopicPermission(new) => {
                put(topics, new, |it| it.virtual_host == new.virtual_host && it.exchange == new.exchange);
            }
            UserEdit::DeleteTopicPermission(host, exchange) => {
                topics.retain(|it| it.virtual_host != *host || it.exchange != *exchange);
            }
            UserEdit::MaxConnections(most) => self.limits.max_connections = *most,
            UserEdit::MaxChannels(most) => self.limits.max_channels = *most,
        }
        self
    }

    fn permission_bytes(&self) -> usize {
        let all = self.spec.permissions.iter();
        all.map(|it| it.virtual_host.len() + it.configure.len() + it.write.len() + it.read.len()).sum()
    }
}

fn put<T: Clone>(all: &mut Vec<T>, new: &T, is_replaced: impl Fn(&T) -> bool) {
    match all.iter_mut().find(|it| is_replaced(it)) {
        Some(old) => *old = new.clone(),
        None => all.push(new.clone()),
    }
}

/// Returns the answer if the edit changes nothing, or is denied.
pub(crate) fn unless_changed(catalogue: &Catalogue, name: &str, of: Option<u64>, edit: &UserEdit) -> Option<Answer> {
    let mut before = Edited::read(catalogue, name);
    let exists = match (catalogue.standing(name), edit) {
        (Standing::Everything, _) => {
            before.tags = vec![ADMINISTRATOR.to_owned()];
            before.spec.permissions.extend(edit.part().map(|[_, host, _]| PermissionRecord::full(host)));
            true
        }
        (standing, UserEdit::Put { .. }) => !matches!(standing, Standing::Gone),
        (Standing::Declared { number, .. }, _) if Some(number) == of => true,
        _ => return Some(precondition(format!("user '{name}' was deleted meanwhile"))),
    };
    let after = before.clone().with(edit);
    if exists && after == before {
        return Some(Answer::Done);
    }
    if let Err(reason) = catalogue.check_user_is_unowned(name) {
        return Some(precondition(reason));
    }
    let reason = match edit {
        UserEdit::PutPermission(PermissionRecord { virtual_host, .. })
        | UserEdit::PutTopicPermission(TopicPermission { virtual_host, .. })
            if !catalogue.records.virtual_hosts.contains_key(virtual_host) =>
        {
            return Some(no_virtual_host(virtual_host));
        }
        UserEdit::PutPermission(_) if after.permission_bytes() > MAX_PERMISSION_BYTES => {
            format!("the permissions of a user may have at most {MAX_PERMISSION_BYTES} bytes")
        }
        UserEdit::PutTopicPermission(_) if after.limits.topic_permissions.len() > MOST_TOPIC_PERMISSIONS => {
            format!("a user may have at most {MOST_TOPIC_PERMISSIONS} topic permissions")
        }
        _ if !exists && catalogue.records.users.len() >= MAX_USERS => {
            format!("a cluster may have at most {MAX_USERS} users")
        }
        _ => return None,
    };
    Some(precondition(reason))
}

pub(crate) fn apply(catalogue: &mut Catalogue, name: &str, of: Option<u64>, edit: &UserEdit) -> Answer {
    unless_changed(catalogue, name, of, edit).unwrap_or_else(|| {
        let Edited { spec, password_hash, limits, tags } = Edited::read(catalogue, name).with(edit);
        catalogue.declare_user(spec, Some(password_hash), limits, tags)
    })
}
