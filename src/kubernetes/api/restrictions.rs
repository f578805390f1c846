//! The topic permissions and limits of a user, and their check. Only the brokers compile these expressions, as they fill in
//! their variables.

use std::collections::BTreeSet;

use ferrymq_admin_api::{Restrictions, TopicPermission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Problem, UserSpec, attributes::ONE_LINE, checked_topic::is_text, checked_user::MOST_CHARACTERS, invalid::Fields,
    sentence, user::root,
};

/// The routing keys that a user may use with one topic exchange.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TopicPermissionSpec {
    /// The virtual host.
    #[serde(default = "root")]
    #[schemars(length(min = 1, max = 255), regex(pattern = ONE_LINE))]
    pub virtual_host: String,

    /// The topic exchange.
    #[schemars(length(min = 1, max = 255), regex(pattern = ONE_LINE))]
    pub exchange: String,

    /// A regular expression for the keys that it may publish with; an empty one allows none. `{username}` and `{vhost}` stand
    /// for those names.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub write: String,

    /// The same for the keys that it may bind with.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub read: String,
}

/// How much a user may have open.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UserLimits {
    /// The most connections, on all brokers together. Those that are open stay when it is lowered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = i32::MAX))]
    pub max_connections: Option<i32>,

    /// The most channels of all its connections. Those that are open stay when it is lowered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = i32::MAX))]
    pub max_channels: Option<i32>,
}

/// Checks topic permissions and limits, and returns them as the admin API takes them.
pub(crate) fn check(spec: &UserSpec, problems: &mut Vec<Problem>) -> Restrictions {
    let mut all = Fields::of("spec".to_owned(), problems);
    all.require("topicPermissions", spec.topic_permissions.len() <= 64, sentence::TOPIC_PERMISSIONS_TOO_MANY);
    let (mut topic_permissions, mut exchanges) = (Vec::new(), BTreeSet::new());
    for (index, permission) in spec.topic_permissions.iter().enumerate() {
        let mut fields = all.item("topicPermissions", index);
        let is_first = exchanges.insert((&permission.virtual_host, &permission.exchange));
        fields.require("exchange", is_first, sentence::TOPIC_PERMISSION_TWICE);
        let TopicPermissionSpec { virtual_host, exchange, write, read } = permission.clone();
        fields.require("virtualHost", !virtual_host.is_empty() && is_text(&virtual_host), sentence::VIRTUAL_HOST);
        fields.require("exchange", !exchange.is_empty() && is_text(&exchange), sentence::TOPIC_PERMISSION_EXCHANGE);
        fields.require("write", write.chars().count() <= MOST_CHARACTERS, sentence::PATTERN);
        fields.require("read", read.chars().count() <= MOST_CHARACTERS, sentence::PATTERN);
        topic_permissions.push(TopicPermission { virtual_host, exchange, write, read });
    }
    topic_permissions.sort();
    let limits = spec.limits.unwrap_or_default();
    Restrictions {
        topic_permissions,
        max_connections: all.limit("limits.maxConnections", limits.max_connections),
        max_channels: all.limit("limits.maxChannels", limits.max_channels),
    }
}
