//! Principals, and the plans for users and their permissions.

use std::net::IpAddr;

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use ferrymq_catalogue::{self as stored, Catalogue, Command, PermissionRecord, Standing, UserEdit, UserLimits};
use ferrymq_core::Identity;
use ferrymq_overseer::{Error, Password, Permission, Principal, Result, Scope, TopicPermission, User};

use super::{MetadataPort, not_found, plan::Plan};
use crate::{
    access::number_of,
    admin::{check_name_and_tags, check_password_length, check_permission},
    clients::{RabbitMqHash, check_exported_hash},
    overseer::describe,
};

/// Stands in a plan for a hash that is computed only when the plan is carried out. It matches no password.
const NOT_HASHED_YET: &str = "?";

/// Returns a user that could log in from `address`.
pub(super) fn principal(catalogue: &Catalogue, user: &str, address: IpAddr) -> Option<Principal> {
    let (record, address) = (catalogue.records.users.get(user)?, address.to_canonical());
    if record.password_hash.is_empty() || (record.loopback_only && !address.is_loopback()) {
        return None;
    }
    let (number, tags) = (number_of(&catalogue.standing(user)), describe::tags(catalogue, user));
    let hosts = catalogue.declared_user(user).map(|spec| spec.permissions.iter().map(|it| it.virtual_host.clone()));
    // The hash contains a random salt, so its digest does not help to guess the password.
    let stamped = format!("{}\n{}\n{}", number.unwrap_or(0), record.password_hash, tags.join("\n"));
    Some(Principal {
        identity: Identity { user: user.into(), number, address },
        tags,
        hosts: hosts.map_or(Scope::All, |hosts| Scope::Only(hosts.collect())),
        stamp: URL_SAFE_NO_PAD.encode(digest(&SHA256, stamped.as_bytes())),
    })
}

pub(super) fn missing(user: &str) -> Error {
    Error::NotFound(format!("no user '{user:.255}'"))
}

impl MetadataPort {
    pub(super) fn put_user(&self, name: &str, password: &Password, tags: &[String]) -> Result<Plan> {
        let checked = check_name_and_tags(name, tags).and_then(|()| match password {
            Password::Keep => Ok(None),
            Password::Clear => Ok(Some("")),
            Password::Plain(text) => check_password_length(text).map(|()| Some(NOT_HASHED_YET)),
            Password::RabbitMq { algorithm, hash } => {
                RabbitMqHash::parse(algorithm, hash).map(|_| Some(NOT_HASHED_YET))
            }
            Password::Stored(hash) => check_exported_hash(hash).map(|()| Some(hash.as_str())),
        });
        let hash = checked.map_err(|why| Error::Invalid(format!("user '{name:.255}': {why}")))?;
        let edit = UserEdit::Put { password_hash: hash.map(str::to_owned), tags: tags.to_vec() };
        let is_new = self.read(|it| !it.records.users.contains_key(name))?;
        self.command(Command::EditUser { name: name.to_owned(), number: None, edit }, is_new)
    }

    /// Fills in the hash that [`Self::put_user`] has left open, if any.
    pub(super) async fn hash_into(&self, command: &mut Command, password: &Password) -> Result<()> {
        let Command::EditUser { edit: UserEdit::Put { password_hash, .. }, .. } = command else { return Ok(()) };
        let passwords = &self.node.parts().sessions.passwords;
        let hashed = match password {
            Password::Plain(text) => passwords.hash(text.clone()).await,
            Password::RabbitMq { algorithm, hash } => {
                passwords.wrap(RabbitMqHash::parse(algorithm, hash).map_err(Error::Invalid)?).await
            }
            Password::Keep | Password::Clear | Password::Stored(_) => return Ok(()),
        };
        *password_hash = Some(hashed.map_err(|why| Error::Unavailable(why.to_string()))?);
        Ok(())
    }

    pub(super) fn delete_user(&self, name: &str) -> Result<Plan> {
        self.existing_user(name)?;
        self.read(|it| it.check_user_is_unowned(name))?.map_err(Error::Invalid)?;
        self.command(Command::RemoveUser { name: name.to_owned(), owner_uid: String::new(), delete: true }, false)
    }

    pub(super) fn edit_user(&self, name: &str, edit: UserEdit, creates: bool) -> Result<Plan> {
        match self.read(|it| it.standing(name))? {
            Standing::Gone => Err(missing(name)),
            user => self.command(Command::EditUser { name: name.to_owned(), number: number_of(&user), edit }, creates),
        }
    }

    pub(super) fn put_permission(&self, user: &str, permission: &Permission) -> Result<Plan> {
        let Permission { vhost: virtual_host, configure, write, read } = permission.clone();
        check_permission(&virtual_host, [&configure, &write, &read]).map_err(Error::Invalid)?;
        let is_new = !self.has_permission(user, &virtual_host)?;
        self.edit_user(user, UserEdit::PutPermission(PermissionRecord { virtual_host, configure, write, read }), is_new)
    }

    pub(super) fn delete_permission(&self, user: &str, vhost: &str) -> Result<Plan> {
        if !self.has_permission(user, vhost)? {
            return Err(not_found("permissions of user", vhost, user));
        }
        self.edit_user(user, UserEdit::DeletePermission(vhost.to_owned()), false)
    }

    pub(super) fn put_topic_permission(&self, user: &str, permission: &TopicPermission) -> Result<Plan> {
        let TopicPermission { vhost: virtual_host, exchange, write, read } = permission.clone();
        let wanted = stored::TopicPermission { virtual_host, exchange, write, read };
        let alone = UserLimits { topic_permissions: vec![wanted.clone()], ..UserLimits::default() };
        alone.check(user).map_err(Error::Invalid)?;
        let current = self.existing_user(user)?.topic_permissions;
        let is_new = !current.iter().any(|it| it.vhost == permission.vhost && it.exchange == permission.exchange);
        self.edit_user(user, UserEdit::PutTopicPermission(wanted), is_new)
    }

    pub(super) fn delete_topic_permissions(&self, user: &str, vhost: &str, exchange: Option<&str>) -> Result<Plan> {
        let mut commands = Vec::new();
        for it in self.existing_user(user)?.topic_permissions {
            if it.vhost == vhost && exchange.is_none_or(|name| name == it.exchange) {
                let edit = UserEdit::DeleteTopicPermission(it.vhost, it.exchange);
                commands.extend(self.edit_user(user, edit, false)?.commands);
            }
        }
        if commands.is_empty() {
            return Err(not_found("such topic permission of user", vhost, user));
        }
        Ok(Plan { commands, ..Plan::default() })
    }

    fn has_permission(&self, user: &str, vhost: &str) -> Result<bool> {
        Ok(self.existing_user(user)?.permissions.iter().any(|it| it.vhost == vhost))
    }

    fn existing_user(&self, name: &str) -> Result<User> {
        self.read(|it| describe::user(it, name))?.ok_or_else(|| missing(name))
    }
}
