//! The declarations and the current state of virtual hosts and their policies.

use ferrymq_core::QueueType;
use serde::{Deserialize, Serialize};

use crate::Attributes;

/// `PUT /admin/v1/virtual-host`: creates a virtual host, or replaces its settings. Its policies stay.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VirtualHost {
    /// Its name.
    pub name: String,
    /// The type of new queues that specify none. Defaults to classic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_queue_type: Option<QueueType>,
    /// The maximum number of connections across all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_connections: Option<u32>,
    /// The maximum number of queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_queues: Option<u32>,
}

/// `DELETE /admin/v1/virtual-host`: deletes it with all its queues and messages, and closes its connections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VirtualHostRemoval {
    /// Its name.
    pub name: String,
}

/// A policy or an operator policy. Each of the two kinds has its own names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Policy {
    /// Its name.
    pub name: String,
    /// It is an operator policy.
    #[serde(default)]
    pub operator: bool,
    /// A regular expression for the names that it applies to.
    pub pattern: String,
    /// What it applies to.
    #[serde(default)]
    pub apply_to: ApplyTo,
    /// Of the policies that match, the one with the highest priority applies.
    #[serde(default)]
    pub priority: i32,
    /// What it sets for queues.
    #[serde(default)]
    pub attributes: Attributes,
    /// What it sets for exchanges: where messages go that match no binding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alternate_exchange: Option<String>,
}

/// What a policy applies to, in RabbitMQ's words.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ApplyTo {
    /// Queues and exchanges.
    #[default]
    All,
    /// Queues of any type.
    Queues,
    /// Queues of type classic.
    ClassicQueues,
    /// Queues of type quorum.
    QuorumQueues,
    /// Exchanges.
    Exchanges,
}

/// `PUT /admin/v1/policy`: creates a policy, or replaces the one of its name and kind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PolicyDeclaration {
    /// Its virtual host, which must exist.
    pub virtual_host: String,
    /// The policy.
    pub policy: Policy,
}

/// `DELETE /admin/v1/policy`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PolicyRemoval {
    /// Its virtual host.
    pub virtual_host: String,
    /// Its name.
    pub name: String,
    /// It is an operator policy.
    #[serde(default)]
    pub operator: bool,
}

/// `PUT /admin/v1/virtual-hosts`: the whole of `MessageQueue.spec.virtualHosts`, applied completely or not at all.
///
/// Everything it names becomes *managed*, even if it existed before. Managed policies that it does not name are
/// deleted. Managed virtual hosts that it does not name stay, but lose their settings. Everything else is left alone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VirtualHostSet {
    /// The virtual hosts, each once.
    pub hosts: Vec<HostInSet>,
}

/// A virtual host of a [`VirtualHostSet`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostInSet {
    /// Its name and settings.
    pub host: VirtualHost,
    /// Its policies and operator policies.
    #[serde(default)]
    pub policies: Vec<Policy>,
}

impl VirtualHostSet {
    /// Returns whether `views` contain all of this set and nothing of an earlier one. Order does not matter.
    #[must_use]
    pub fn is_in_force(&self, views: &[VirtualHostView]) -> bool {
        let is_there = |wanted: &HostInSet| {
            views.iter().find(|view| view.managed && view.host == wanted.host).is_some_and(|view| {
                view.managed_policies().count() == wanted.policies.len()
                    && view.managed_policies().all(|policy| wanted.policies.contains(policy))
            })
        };
        let managed = views.iter().filter(|view| view.managed || view.managed_policies().next().is_some());
        managed.count() == self.hosts.len() && self.hosts.iter().all(is_there)
    }
}

/// `GET /admin/v1/virtual-hosts`: the current state of a virtual host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VirtualHostView {
    /// Its name and settings, exactly as they were put.
    pub host: VirtualHost,
    /// The last [`VirtualHostSet`] has put it.
    pub managed: bool,
    /// How many queues it has.
    pub queues: u64,
    /// Its policies and operator policies.
    pub policies: Vec<PolicyView>,
}

impl VirtualHostView {
    fn managed_policies(&self) -> impl Iterator<Item = &Policy> {
        self.policies.iter().filter(|view| view.managed).map(|view| &view.policy)
    }
}

/// The current state of a policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyView {
    /// The policy, exactly as it was put.
    pub policy: Policy,
    /// The last [`VirtualHostSet`] has put it.
    pub managed: bool,
}

/// `POST /admin/v1/queue`: asks for any queue, of a topic or not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QueueLookup {
    /// Its virtual host.
    pub virtual_host: String,
    /// Its name.
    pub name: String,
}
