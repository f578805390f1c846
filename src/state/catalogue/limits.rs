//! The limits and topic permissions of declared users. Each declaration replaces them, even one that has none.

use std::{collections::BTreeSet, sync::OnceLock};

use ferrymq_core::ExchangeName;
use serde::{Deserialize, Serialize};

use crate::{
    Catalogue, Command, UserSpec,
    pattern::{Pattern, may_look_around},
    rights::Permission,
};

pub(crate) const MOST_TOPIC_PERMISSIONS: usize = 64;

/// A user's restrictions in addition to its permissions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserLimits {
    /// The maximum number of connections across all nodes.
    pub max_connections: Option<u32>,
    /// The maximum number of channels across all its connections.
    pub max_channels: Option<u32>,
    /// At most one for an exchange. An exchange without one allows every key.
    pub topic_permissions: Vec<TopicPermission>,
}

/// The routing keys that a user may use at a topic exchange. In the expressions, `{username}` and `{vhost}` stand for those names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicPermission {
    /// The virtual host.
    pub virtual_host: String,
    /// The exchange.
    pub exchange: String,
    /// The keys that it may publish with.
    pub write: String,
    /// The keys that it may bind by.
    pub read: String,
}

impl TopicPermission {
    fn expressions(&self, user: &str) -> [String; 2] {
        // Braces in a name are escaped too, so no name is taken for a variable.
        let (user, host) = (regex::escape(user), regex::escape(&self.virtual_host));
        [&self.write, &self.read].map(|expression| expression.replace("{username}", &user).replace("{vhost}", &host))
    }
}

impl UserLimits {
    /// Checks them before they are proposed for this user.
    ///
    /// # Errors
    ///
    /// A sentence that says what is wrong.
    pub fn check(&self, user: &str) -> Result<(), String> {
        if self.topic_permissions.len() > MOST_TOPIC_PERMISSIONS {
            return Err(format!("a user may have at most {MOST_TOPIC_PERMISSIONS} topic permissions"));
        }
        let mut seen = BTreeSet::new();
        for permission in &self.topic_permissions {
            let exchange = permission.exchange.as_str();
            let invalid =
                |why: String| format!("the topic permission for exchange '{exchange:.255}' is invalid: {why}");
            ExchangeName::new(exchange).map_err(|why| invalid(why.to_string()))?;
            if !seen.insert((&permission.virtual_host, exchange)) {
                return Err(invalid("it is given twice".into()));
            }
            for expression in permission.expressions(user) {
                Pattern::new(&expression).map_err(|why| invalid(why.to_string()))?;
            }
        }
        Ok(())
    }
}

/// A topic permission of one user. Its expressions are compiled when they are first needed.
#[derive(Debug)]
pub(crate) struct TopicRights {
    user: String,
    permission: TopicPermission,
    compiled: OnceLock<[Pattern; 2]>,
}

impl TopicRights {
    pub(crate) fn of(user: &str, permission: &TopicPermission) -> Self {
        Self { user: user.to_owned(), permission: permission.clone(), compiled: OnceLock::new() }
    }

    pub(crate) fn forbids(&self, permission: Permission, host: &str, exchange: &str, key: &str) -> bool {
        if self.permission.virtual_host != host || self.permission.exchange != exchange {
            return false;
        }
        let compile = || self.permission.expressions(&self.user).map(|expression| Pattern::or_nothing(&expression));
        let [write, read] = self.compiled.get_or_init(compile);
        match permission {
            Permission::Write => !write.matches(key),
            Permission::Read => !read.matches(key),
            Permission::Configure => false,
        }
    }
}

impl Command {
    /// Returns the lowest-level command that declares this user. Look-around needs level 9 too: on an older broker,
    /// such a permission would allow nothing.
    pub fn declare_user(user: UserSpec, password_hash: Option<String>, limits: UserLimits, tags: Vec<String>) -> Self {
        if !tags.is_empty() {
            return Self::DeclareUserWithTags { user, password_hash, limits, tags };
        }
        let looks_around =
            user.permissions.iter().flat_map(|it| [&it.configure, &it.write, &it.read]).any(|it| may_look_around(it));
        if limits == UserLimits::default() && !looks_around {
            return Self::DeclareUser { user, password_hash };
        }
        Self::DeclareUserWithLimits { user, password_hash, limits }
    }
}

impl Catalogue {
    /// Returns the limits and topic permissions of a user.
    pub fn user_limits(&self, name: &str) -> &UserLimits {
        static NONE: UserLimits =
            UserLimits { max_connections: None, max_channels: None, topic_permissions: Vec::new() };
        self.extensions.users.get(name).unwrap_or(&NONE)
    }
}
