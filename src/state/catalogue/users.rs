//! Declared users and their permissions.
//!
//! The other users are those that a cluster is formed with, and the one that replaces them. They are not declared, and
//! may do everything.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{
    Catalogue,
    apply::{denied, no_virtual_host},
    command::{Answer, Denied},
    records::UserRecord,
};
use crate::{UserLimits, rights::Rights};

/// What a user may do on a virtual host: regular expressions for the names of exchanges and queues; an empty one matches
/// none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermissionRecord {
    /// The virtual host.
    pub virtual_host: String,
    /// What it may declare and delete.
    pub configure: String,
    /// What it may write to.
    pub write: String,
    /// What it may read from.
    pub read: String,
}

/// A user, as it is declared.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserSpec {
    /// Its name.
    pub name: String,
    /// The name of the resource that owns it.
    pub owner_name: String,
    /// The owner's UID; empty if the user no longer has an owner.
    pub owner_uid: String,
    /// The owner's version tag for the current password.
    pub password_version: String,
    /// At most one per virtual host.
    pub permissions: Vec<PermissionRecord>,
}

/// The stored form of a declared user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct DeclaredUser {
    /// Distinguishes it from an earlier or later user of the same name.
    number: u64,
    spec: UserSpec,
}

/// All declared users, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclaredUsers {
    last: u64,
    by_name: BTreeMap<String, DeclaredUser>,
}

impl DeclaredUsers {
    /// Whether no user was ever declared.
    pub(crate) fn is_untouched(&self) -> bool {
        self.last == 0
    }

    /// Leaves all users without an owner until they are declared again.
    pub(crate) fn await_owners(&mut self) {
        for user in self.by_name.values_mut() {
            user.spec.owner_uid.clear();
        }
    }
}

/// The current status of a user.
#[derive(Clone)]
pub enum Standing {
    /// No user has that name.
    Gone,
    /// It may do everything.
    Everything,
    /// It was declared.
    Declared {
        /// Distinguishes it from an earlier or later user of the same name.
        number: u64,
        /// What it may do.
        rights: Arc<Rights>,
    },
}

/// State derived from the declared users.
#[derive(Default)]
pub(crate) struct UserIndex {
    rights: HashMap<String, Arc<Rights>>,
    /// Changes whenever a user does. Local to each node.
    pub(crate) version: u64,
}

impl Catalogue {
    /// Rebuilds the rights from the stored users.
    pub(crate) fn index_users(&mut self) {
        let declared = self.users.by_name.iter();
        self.user_index.rights =
            declared.map(|(name, user)| (name.clone(), rights_of(&user.spec, self.user_limits(name)))).collect();
    }

    /// A number that changes whenever a user does.
    pub fn users_version(&self) -> u64 {
        self.user_index.version
    }

    /// Returns a user's status and rights.
    pub fn standing(&self, name: &str) -> Standing {
        match (self.records.users.get(name), self.users.by_name.get(name), self.user_index.rights.get(name)) {
            (None, ..) => Standing::Gone,
            (Some(_), Some(user), Some(rights)) => {
                Standing::Declared { number: user.number, rights: Arc::clone(rights) }
            }
            (Some(_), ..) => Standing::Everything,
        }
    }

    /// Returns a user's latest declaration.
    pub fn declared_user(&self, name: &str) -> Option<&UserSpec> {
        self.users.by_name.get(name).map(|user| &user.spec)
    }

    /// Returns the tags that a user was declared with.
    pub fn user_tags(&self, name: &str) -> &[String] {
        self.extensions.tags.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    /// Checks that neither a resource nor the cluster itself owns a user.
    ///
    /// # Errors
    ///
    /// A sentence that names the owner.
    pub fn check_user_is_unowned(&self, name: &str) -> Result<(), String> {
        match self.declared_user(name) {
            Some(spec) if !spec.owner_uid.is_empty() => {
                Err(format!("user '{name}' is declared by User {}; change it there", spec.owner_name))
            }
            None if self.records.users.contains_key(name) => Err(format!(
                "user '{name}' is the default user of the MessageQueue; change its Secret, or create another user"
            )),
            _ => Ok(()),
        }
    }

    /// Creates a user that may do everything, or changes its password.
    pub(crate) fn put_user(&mut self, name: String, user: UserRecord) -> Answer {
        if let Some(declared) = self.declared_user(&name) {
            return denied(Denied::Owned { owner: declared.owner_name.clone() });
        }
        self.records.users.insert(name, user);
        self.user_index.version += 1;
        Answer::Done
    }

    /// Adds users that may do everything. They replace declared users of the same name.
    pub(crate) fn take_in(&mut self, users: Vec<(String, UserRecord)>) {
        for (name, user) in users {
            self.users.by_name.remove(&name);
            self.extensions.users.remove(&name);
            self.extensions.tags.remove(&name);
            self.user_index.rights.remove(&name);
            self.records.users.insert(name, user);
        }
    }

    /// Removes the users that may do everything, except `kept`.
    pub fn keep_only_user(&mut self, kept: Option<&str>) -> Answer {
        let declared = &self.users.by_name;
        self.records.users.retain(|name, _| declared.contains_key(name) || Some(name.as_str()) == kept);
        self.user_index.version += 1;
        Answer::Done
    }

    /// Blocks logins of all declared users until they are declared again. Returns their names.
    pub fn lock_users(&mut self) -> Vec<String> {
        for (name, user) in &mut self.users.by_name {
            // The empty version matches no password, so the next declared password takes effect even if it is
            // unchanged.
            user.spec.password_version.clear();
            if let Some(record) = self.records.users.get_mut(name) {
                record.password_hash.clear();
            }
        }
        self.user_index.version += 1;
        self.users.by_name.keys().cloned().collect()
    }

    /// The stamp of the user that may do everything; empty unless there is just one.
    pub fn user_stamp(&self) -> String {
        let mut all = self.records.users.iter().filter(|(name, _)| !self.users.by_name.contains_key(name.as_str()));
        match (all.next(), all.next()) {
            (Some((_, only)), None) => only.stamp(),
            _ => String::new(),
        }
    }

    /// Whether any user other than `name` may do everything.
    pub fn has_more_users_than(&self, name: &str) -> bool {
        self.records.users.keys().any(|other| other != name && !self.users.by_name.contains_key(other))
    }

    /// Creates or updates a user from `spec`. Without a hash, the user keeps its password.
    pub(crate) fn declare_user(
        &mut self,
        spec: UserSpec,
        password_hash: Option<String>,
        limits: UserLimits,
        tags: Vec<String>,
    ) -> Answer {
        let before = self.users.by_name.get(&spec.name);
        if let Some(before) = before {
            let owner = &before.spec;
            if !owner.owner_uid.is_empty() && owner.owner_uid != spec.owner_uid {
                return denied(Denied::Owned { owner: owner.owner_name.clone() });
            }
        } else if self.records.users.contains_key(&spec.name) {
            return denied(Denied::UserOfCluster { name: spec.name });
        }
        let of_topics = limits.topic_permissions.iter().map(|permission| &permission.virtual_host);
        let mut hosts = spec.permissions.iter().map(|permission| &permission.virtual_host).chain(of_topics);
        if let Some(host) = hosts.find(|host| !self.records.virtual_hosts.contains_key(*host)) {
            return no_virtual_host(host);
        }
        let password_hash = match (password_hash, self.records.users.get(&spec.name)) {
            (Some(hash), _) => hash,
            (None, Some(kept)) if before.is_some_and(|user| user.spec.password_version == spec.password_version) => {
                kept.password_hash.clone()
            }
            // Another node received a different declaration meanwhile.
            _ => {
                return denied(Denied::Not { reason: "the user has another password by now; declare it again".into() });
            }
        };
        let number = before.map(|user| user.number).unwrap_or_else(|| self.users.last + 1);
        self.users.last = self.users.last.max(number);
        self.records.users.insert(spec.name.clone(), UserRecord { password_hash, loopback_only: false });
        self.user_index.rights.insert(spec.name.clone(), rights_of(&spec, &limits));
        if tags.is_empty() {
            self.extensions.tags.remove(&spec.name);
        } else {
            self.extensions.tags.insert(spec.name.clone(), tags);
        }
        if limits == UserLimits::default() {
            self.extensions.users.remove(&spec.name);
        } else {
            self.extensions.users.insert(spec.name.clone(), limits);
        }
        self.user_index.version += 1;
        self.users.by_name.insert(spec.name.clone(), DeclaredUser { number, spec });
        Answer::Done
    }

    /// Removes all permissions on a deleted virtual host, so that none holds for a later one of that name.
    pub(crate) fn revoke_permissions_on(&mut self, host: &str) {
        for user in self.users.by_name.values_mut() {
            user.spec.permissions.retain(|permission| permission.virtual_host != host);
        }
        for limits in self.extensions.users.values_mut() {
            limits.topic_permissions.retain(|permission| permission.virtual_host != host);
        }
        self.index_users();
        self.user_index.version += 1;
    }

    /// Deletes a user that belongs to `owner_uid`, or only clears its owner if `delete` is false.
    pub(crate) fn remove_user(&mut self, name: &str, owner_uid: &str, delete: bool) -> Answer {
        let Some(user) = self.users.by_name.get_mut(name).filter(|user| user.spec.owner_uid == owner_uid) else {
            return Answer::Done;
        };
        if delete {
            self.users.by_name.remove(name);
            self.extensions.users.remove(name);
            self.extensions.tags.remove(name);
            self.records.users.remove(name);
            self.user_index.rights.remove(name);
            self.user_index.version += 1;
        } else {
            user.spec.owner_name.clear();
            user.spec.owner_uid.clear();
        }
        Answer::Done
    }
}

fn rights_of(spec: &UserSpec, limits: &UserLimits) -> Arc<Rights> {
    Arc::new(Rights::of(spec.permissions.clone()).with_topics(&spec.name, &limits.topic_permissions))
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::{Command, StateMachine, records::NodeRecord};

    fn formed() -> Catalogue {
        let mut catalogue = Catalogue::default();
        let node =
            NodeRecord { ordinal: 0, uuid: "u".into(), zone: None, version: String::new(), run: 1, replaced: false };
        let user = UserRecord { password_hash: "hash".into(), loopback_only: false };
        let users = vec![("default".to_owned(), user)];
        catalogue.apply(Command::Form { cluster_id: "c".into(), default_mirrors: 1, nodes: vec![node], users });
        catalogue
    }

    fn spec(owner: &str, version: &str) -> UserSpec {
        let permission = |host: &str| PermissionRecord {
            virtual_host: host.into(),
            configure: String::new(),
            write: "^orders$".into(),
            read: ".*".into(),
        };
        UserSpec {
            name: "billing".into(),
            owner_name: format!("shop/{owner}"),
            owner_uid: owner.into(),
            password_version: version.into(),
            permissions: vec![permission("/")],
        }
    }

    fn declare(catalogue: &mut Catalogue, user: UserSpec, hash: Option<&str>) -> Answer {
        catalogue.apply(Command::DeclareUser { user, password_hash: hash.map(str::to_owned) })
    }

    fn remove(catalogue: &mut Catalogue, owner: &str, delete: bool) {
        let (name, owner_uid) = ("billing".to_owned(), owner.to_owned());
        assert_eq!(catalogue.apply(Command::RemoveUser { name, owner_uid, delete }), Answer::Done);
    }

    fn number(catalogue: &Catalogue) -> Option<u64> {
        match catalogue.standing("billing") {
            Standing::Declared { number, .. } => Some(number),
            _ => None,
        }
    }

    #[test]
    fn users_that_nobody_declared_may_do_everything_and_are_taken_by_nobody() {
        let mut catalogue = formed();
        assert!(matches!(catalogue.standing("default"), Standing::Everything));
        assert!(matches!(catalogue.standing("nobody"), Standing::Gone));
        let user = UserSpec { name: "default".into(), ..spec("a", "1") };
        let answer = declare(&mut catalogue, user, Some("other"));
        assert_eq!(answer, Answer::Denied(Denied::UserOfCluster { name: "default".into() }));
        assert!(matches!(catalogue.standing("default"), Standing::Everything));
    }

    #[test]
    fn a_user_has_one_owner_until_that_gives_it_up() {
        let mut catalogue = formed();
        assert_eq!(declare(&mut catalogue, spec("a", "1"), Some("hash-1")), Answer::Done);
        let owned = Answer::Denied(Denied::Owned { owner: "shop/a".into() });
        assert_eq!(declare(&mut catalogue, spec("b", "1"), Some("hash-2")), owned);
        remove(&mut catalogue, "b", true);
        remove(&mut catalogue, "a", false);
        assert_eq!(number(&catalogue), Some(1));
        assert_eq!(declare(&mut catalogue, spec("b", "2"), Some("hash-2")), Answer::Done);
        assert_eq!(number(&catalogue), Some(1));
        assert_eq!(catalogue.records.users["billing"].password_hash, "hash-2");
        let user = UserRecord { password_hash: "hash".into(), loopback_only: false };
        let put = catalogue.apply(Command::PutUser { name: "billing".into(), user });
        assert_eq!(put, Answer::Denied(Denied::Owned { owner: "shop/b".into() }));
    }

    #[test]
    fn of_the_users_that_may_do_everything_one_is_kept() {
        let mut catalogue = formed();
        declare(&mut catalogue, spec("a", "1"), Some("hash"));
        let user = UserRecord { password_hash: "hash".into(), loopback_only: false };
        catalogue.apply(Command::PutUser { name: "renamed".into(), user });
        assert!(catalogue.has_more_users_than("renamed"));
        let version = catalogue.users_version();
        catalogue.apply(Command::KeepOnlyUser { name: "renamed".into() });
        assert!(matches!(catalogue.standing("default"), Standing::Gone));
        assert!(matches!(catalogue.standing("renamed"), Standing::Everything) && number(&catalogue).is_some());
        assert!(catalogue.users_version() != version && !catalogue.has_more_users_than("renamed"));
    }

    #[test]
    fn one_that_is_made_again_is_another() {
        let mut catalogue = formed();
        declare(&mut catalogue, spec("a", "1"), Some("hash"));
        let version = catalogue.users_version();
        remove(&mut catalogue, "a", true);
        assert!(matches!(catalogue.standing("billing"), Standing::Gone));
        assert_ne!(catalogue.users_version(), version);
        declare(&mut catalogue, spec("a", "1"), Some("hash"));
        assert_eq!(number(&catalogue), Some(2));
    }

    #[test]
    fn the_password_stays_while_its_version_does() {
        let mut catalogue = formed();
        declare(&mut catalogue, spec("a", "1"), Some("hash"));
        let wider = UserSpec { permissions: Vec::new(), ..spec("a", "1") };
        assert_eq!(declare(&mut catalogue, wider, None), Answer::Done);
        assert_eq!(catalogue.records.users["billing"].password_hash, "hash");
        assert!(matches!(declare(&mut catalogue, spec("a", "2"), None), Answer::Denied(Denied::Not { .. })));
    }

    #[test]
    fn a_user_that_is_locked_has_a_password_once_it_is_declared() {
        let mut catalogue = formed();
        declare(&mut catalogue, spec("a", "1"), Some("hash"));
        assert_eq!(catalogue.lock_users(), ["billing"]);
        assert_eq!(catalogue.records.users["billing"].password_hash, "");
        assert_eq!(catalogue.records.users["default"].password_hash, "hash");
        assert!(matches!(declare(&mut catalogue, spec("a", "1"), None), Answer::Denied(Denied::Not { .. })));
        assert_eq!(declare(&mut catalogue, spec("a", "1"), Some("hash")), Answer::Done);
        assert_eq!(catalogue.records.users["billing"].password_hash, "hash");
    }

    #[test]
    fn permissions_are_of_virtual_hosts_that_there_are() {
        let mut catalogue = formed();
        let mut user = spec("a", "1");
        user.permissions[0].virtual_host = "shop".into();
        assert_eq!(declare(&mut catalogue, user, Some("hash")), no_virtual_host("shop"));
        assert!(matches!(catalogue.standing("billing"), Standing::Gone));
    }

    #[test]
    fn declared_users_are_in_the_snapshot_and_nothing_changes_without_them() {
        let mut machine = StateMachine::default();
        machine.catalogue = formed();
        assert_eq!(machine.saved().first(), Some(&1));
        declare(&mut machine.catalogue, spec("a", "1"), Some("hash"));
        let mut other = StateMachine::default();
        let version = other.catalogue.users_version();
        other.take(&machine.saved()).unwrap();
        assert_eq!(other.catalogue.users, machine.catalogue.users);
        assert_eq!(number(&other.catalogue), Some(1));
        // Who looked at users before looks again.
        assert_ne!(other.catalogue.users_version(), version);
    }
}
