//! What a topic is.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a topic is.
#[derive(KubeSchema, Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicStatus {
    /// The generation of the resource that the conditions speak of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// On how many brokers its queues are kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirrors: Option<i32>,

    /// Messages in its queues, handed out ones too, and in its partitions. Left out while one of them has no leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages: Option<i64>,

    /// Consumers of its queues. Left out while `messages` is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumers: Option<i32>,

    /// Its queues.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_owned()]))]
    pub queues: Vec<TopicQueueStatus>,

    /// Its partitions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_owned()]))]
    pub partitions: Vec<TopicQueueStatus>,

    /// What holds of it, and why.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".to_owned()]))]
    pub conditions: Vec<Condition>,
}

/// A queue of a topic, or a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TopicQueueStatus {
    /// Its name.
    pub name: String,
    /// Its messages, handed out ones too. While it has no `leader` they are not counted, and this is 0.
    pub messages: i64,
    /// Its consumers; 0 while it has no `leader`.
    pub consumers: i32,
    /// The broker that leads it, by its number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<i64>,
    /// The attributes that are in force: the result of the spec, policies, and the defaults of its type.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// The policy that applies to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// The operator policy that applies to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator_policy: Option<String>,
}
