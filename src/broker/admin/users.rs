//! Users as the admin API declares them.

use std::{collections::BTreeSet, num::NonZeroUsize, ops::Bound};

use ferrymq_catalogue::{Answer, Command, Denied, PermissionRecord, UserLimits, UserRecord, UserSpec, rights::Pattern};
use ferrymq_core::{Refusal, VirtualHostName};

use super::Admin;
use crate::refusal::refusal_of;

/// The maximum bytes of a user name or a password.
const MOST_BYTES: usize = 255;
/// The most virtual hosts that a user may have permissions on.
const MOST_PERMISSIONS: usize = 64;
/// The most tags of a user, and the bytes of each.
const MOST_TAGS: usize = 16;
const MOST_TAG_BYTES: usize = 64;
/// A page of the user list ends after this many bytes of permissions. 256 of the largest users would be 50 MB.
const PART_BYTES: usize = 512 << 10;

/// A user, as it is declared.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    /// Its name.
    pub name: String,
    /// The owner's display name.
    pub owner_name: String,
    /// The owner's unique id.
    pub owner_uid: String,
    /// Its password; kept only as a hash.
    pub password: String,
    /// The owner's version label for the password. If it equals the stored one, the password is ignored.
    pub password_version: String,
    /// Its permissions. Without any, it may do nothing.
    pub permissions: Vec<UserPermission>,
    /// Its limits and topic permissions.
    pub limits: UserLimits,
    /// Its tags, for the management API and the console.
    pub tags: Vec<String>,
}

/// What a user may do on a virtual host: regular expressions for the names of exchanges and queues; an empty one matches none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserPermission {
    /// The virtual host.
    pub virtual_host: String,
    /// What it may make and delete.
    pub configure: String,
    /// What it may publish to, and bind.
    pub write: String,
    /// What it may consume from, and bind queues to.
    pub read: String,
}

/// The current state of a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserView {
    /// Its name.
    pub name: String,
    /// The declaration; `None` for a superuser that the cluster was formed with.
    pub declared: Option<UserDeclared>,
}

/// A user's stored declaration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserDeclared {
    /// The owner's display name; empty if the user no longer has an owner.
    pub owner_name: String,
    /// The owner's unique id.
    pub owner_uid: String,
    /// The owner's version label for the password; empty if the user is locked until it is declared again.
    pub password_version: String,
    /// What it may do.
    pub permissions: Vec<UserPermission>,
    /// Its limits and topic permissions.
    pub limits: UserLimits,
    /// Its tags, for the management API and the console.
    pub tags: Vec<String>,
}

/// Why a user was not declared or removed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UserRefusal {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// Another owner has it.
    #[error("it belongs to {owner}")]
    Owned {
        /// The current owner.
        owner: String,
    },
    /// The cluster was formed with it.
    #[error("user '{name}' belongs to the cluster itself, and may do everything; give this one another name")]
    OfCluster {
        /// The user.
        name: String,
    },
    /// A virtual host that it names does not exist.
    #[error("there is no virtual host '{name}'")]
    NoVirtualHost {
        /// The virtual host.
        name: String,
    },
    /// Temporarily impossible.
    #[error("{0}")]
    Unavailable(String),
}

impl From<Refusal> for UserRefusal {
    fn from(refusal: Refusal) -> Self {
        Self::Unavailable(refusal.to_string())
    }
}

impl From<Denied> for UserRefusal {
    fn from(why: Denied) -> Self {
        match why {
            Denied::Owned { owner } => Self::Owned { owner },
            Denied::UserOfCluster { name } => Self::OfCluster { name },
            Denied::NotFound { name, .. } => Self::NoVirtualHost { name },
            why => Self::Unavailable(refusal_of(why, "/").to_string()),
        }
    }
}

impl Admin {
    pub(crate) async fn declare_user_as(&self, user: User, mut seen: Option<u64>) -> Result<UserView, UserRefusal> {
        check(&user).map_err(|why| UserRefusal::Invalid(format!("user '{}': {why}", user.name)))?;
        let (password, limits, tags) = (user.password.clone(), user.limits.clone(), user.tags.clone());
        let spec = spec_of(user);
        // A stale local catalogue may match the request although a later declaration has replaced it.
        self.catalogue.catch_up().await?;
        let (kept, has_the_rest) = self.catalogue.read(|catalogue| {
            (
                catalogue.declared_user(&spec.name).cloned(),
                *catalogue.user_limits(&spec.name) == limits && catalogue.user_tags(&spec.name) == tags,
            )
        })?;
        if kept.as_ref() != Some(&spec) || !has_the_rest {
            let same = kept.is_some_and(|kept| kept.password_version == spec.password_version);
            let password_hash = match same {
                true => None,
                false => {
                    let hashed = self.sessions.passwords.hash(password).await;
                    Some(hashed.map_err(|error| UserRefusal::Unavailable(error.to_string()))?)
                }
            };
            let command = Command::declare_user(spec.clone(), password_hash, limits.clone(), tags.clone());
            if let Answer::Denied(why) = self.catalogue.propose_as_seen(command, &mut seen).await? {
                return Err(why.into());
            }
        }
        Ok(UserView { name: spec.name.clone(), declared: Some(declared(&spec, &limits, &tags)) })
    }

    pub(crate) async fn user_views(
        &self,
        after: Option<&str>,
        limit: Option<NonZeroUsize>,
    ) -> Result<(Vec<UserView>, bool), UserRefusal> {
        // A caller that sees a missing user or an old password declares the user again, possibly with a password that
        // has been replaced.
        self.catalogue.catch_up_unless_cut_off().await?;
        let begin = after.map_or(Bound::Unbounded, Bound::Excluded);
        let part = self.catalogue.read(|catalogue| {
            let (mut views, mut bytes) = (Vec::new(), 0_usize);
            for (name, _) in catalogue.records.users.range::<str, _>((begin, Bound::Unbounded)) {
                if limit.is_some_and(|limit| views.len() >= limit.get() || bytes >= PART_BYTES) {
                    return (views, true);
                }
                let spec = catalogue.declared_user(name);
                for it in spec.into_iter().flat_map(|spec| &spec.permissions) {
                    bytes += it.virtual_host.len() + it.configure.len() + it.write.len() + it.read.len();
                }
                let limits = catalogue.user_limits(name);
                for it in &limits.topic_permissions {
                    bytes += it.virtual_host.len() + it.exchange.len() + it.write.len() + it.read.len();
                }
                views.push(UserView {
                    name: name.clone(),
                    declared: spec.map(|spec| declared(spec, limits, catalogue.user_tags(name))),
                });
            }
            (views, false)
        })?;
        Ok(part)
    }

    pub(crate) async fn remove_user_of(&self, name: &str, owner_uid: &str, delete: bool) -> Result<(), UserRefusal> {
        let (name, owner_uid) = (name.to_owned(), owner_uid.to_owned());
        match self.catalogue.propose(Command::RemoveUser { name, owner_uid, delete }).await? {
            Answer::Denied(why) => Err(why.into()),
            _ => Ok(()),
        }
    }

    /// Creates the superuser, or changes its password. Removes the previous superuser and its sessions, so that no
    /// revoked access remains. Returns the user's stamp.
    pub(crate) async fn put_user(
        &self,
        name: String,
        password: String,
        loopback_only: bool,
        mut seen: Option<u64>,
    ) -> Result<String, UserRefusal> {
        let hashed = self.sessions.passwords.hash(password).await;
        let password_hash = hashed.map_err(|error| UserRefusal::Unavailable(error.to_string()))?;
        let user = UserRecord { password_hash, loopback_only };
        let stamp = user.stamp();
        let command = Command::PutUser { name: name.clone(), user };
        if let Answer::Denied(why) = self.catalogue.propose_as_seen(command, &mut seen).await? {
            return Err(why.into());
        }
        if self.catalogue.read(|catalogue| catalogue.has_more_users_than(&name))?
            && let Answer::Denied(why) =
                self.catalogue.propose_as_seen(Command::KeepOnlyUser { name }, &mut seen).await?
        {
            return Err(why.into());
        }
        Ok(stamp)
    }
}

fn check(user: &User) -> Result<(), String> {
    check_name_and_tags(&user.name, &user.tags)?;
    if user.owner_uid.is_empty() || user.password_version.is_empty() {
        return Err("its owner and the version of its password are needed".to_owned());
    }
    check_password_length(&user.password)?;
    if user.permissions.len() > MOST_PERMISSIONS {
        return Err(format!("at most {MOST_PERMISSIONS} virtual hosts are allowed"));
    }
    let mut hosts = BTreeSet::new();
    for UserPermission { virtual_host: host, configure, write, read } in &user.permissions {
        if !hosts.insert(host) {
            return Err(format!("virtual host '{host}' is there twice"));
        }
        check_permission(host, [configure, write, read])?;
    }
    user.limits.check(&user.name)
}

pub(crate) fn check_name_and_tags(name: &str, tags: &[String]) -> Result<(), String> {
    let fits = |text: &str, most| (1..=most).contains(&text.len()) && !text.bytes().any(|it| it.is_ascii_control());
    if !fits(name, MOST_BYTES) {
        return Err(format!("a name has 1 to {MOST_BYTES} bytes, and no control characters"));
    }
    if tags.len() > MOST_TAGS || !tags.iter().all(|tag| fits(tag, MOST_TAG_BYTES)) {
        return Err(format!("it may have {MOST_TAGS} tags of 1 to {MOST_TAG_BYTES} bytes, without control characters"));
    }
    Ok(())
}

pub(crate) fn check_password_length(password: &str) -> Result<(), String> {
    if password.is_empty() || password.len() > MOST_BYTES {
        return Err(format!("a password has 1 to {MOST_BYTES} bytes"));
    }
    Ok(())
}

/// Checks the name of a virtual host, and the expressions for configure, write and read on it.
pub(crate) fn check_permission(host: &str, expressions: [&str; 3]) -> Result<(), String> {
    VirtualHostName::new(host).map_err(|error| format!("virtual host '{host:.255}': {error}"))?;
    for (what, expression) in ["configure", "write", "read"].into_iter().zip(expressions) {
        Pattern::new(expression)
            .map_err(|error| format!("'{expression:.80}', {what} on '{host}', is no regular expression: {error}"))?;
    }
    Ok(())
}

fn spec_of(user: User) -> UserSpec {
    let permission = |permission: UserPermission| PermissionRecord {
        virtual_host: permission.virtual_host,
        configure: permission.configure,
        write: permission.write,
        read: permission.read,
    };
    UserSpec {
        name: user.name,
        owner_name: user.owner_name,
        owner_uid: user.owner_uid,
        password_version: user.password_version,
        permissions: user.permissions.into_iter().map(permission).collect(),
    }
}

fn declared(spec: &UserSpec, limits: &UserLimits, tags: &[String]) -> UserDeclared {
    let permission = |permission: &PermissionRecord| UserPermission {
        virtual_host: permission.virtual_host.clone(),
        configure: permission.configure.clone(),
        write: permission.write.clone(),
        read: permission.read.clone(),
    };
    UserDeclared {
        owner_name: spec.owner_name.clone(),
        owner_uid: spec.owner_uid.clone(),
        password_version: spec.password_version.clone(),
        permissions: spec.permissions.iter().map(permission).collect(),
        limits: limits.clone(),
        tags: tags.to_vec(),
    }
}
