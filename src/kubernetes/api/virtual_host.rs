//! The virtual hosts and policies of a cluster, and their check. Only the brokers compile patterns.

use std::collections::BTreeSet;

use ferrymq_admin_api::{ApplyTo, HostInSet, Policy, QueueType, VirtualHost, VirtualHostSet};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    InvalidResource,
    attributes::{ONE_LINE, twin, with_attributes},
    checked_topic::is_text,
    checked_user::MOST_CHARACTERS,
    invalid::Fields,
    sentence,
};

/// What an operator policy may set, as in RabbitMQ.
const LIMITS: [&str; 6] = ["messageTtl", "expires", "maxLength", "maxLengthBytes", "overflow", "deliveryLimit"];

/// A virtual host.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VirtualHostSpec {
    /// Its name.
    #[schemars(length(min = 1, max = 255), regex(pattern = ONE_LINE))]
    pub name: String,

    /// The type of new queues whose clients name none. Both types are replicated and synced alike. Default: `classic`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_queue_type: Option<QueueTypeSpec>,

    /// How much it may have. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<VirtualHostLimits>,

    /// Attributes for queues and exchanges by their names, whoever declares them. At most one policy applies to each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_owned()]))]
    pub policies: Vec<PolicySpec>,

    /// Limits for queues that no argument, `Topic` or policy can raise. They set only `messageTtl`, `expires`, `maxLength`,
    /// `maxLengthBytes`, `overflow` and `deliveryLimit`. At most one applies to each queue, beside its policy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_owned()]))]
    pub operator_policies: Vec<PolicySpec>,
}

/// How much a virtual host may have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VirtualHostLimits {
    /// The most connections, on all brokers together. Those that are open stay when it is lowered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = i32::MAX))]
    pub max_connections: Option<i32>,

    /// The most queues. Those that exist stay when it is lowered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = i32::MAX))]
    pub max_queues: Option<i32>,
}

with_attributes! {
    /// A policy or an operator policy.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
    #[serde(rename_all = "camelCase")]
    pub struct PolicySpec {
        /// Its name.
        #[schemars(length(min = 1, max = 255), regex(pattern = ONE_LINE))]
        pub name: String,

        /// A regular expression for the names that it applies to. It matches anywhere in a name unless it says where, and may
        /// look ahead, as `^(?!amq\.)` does.
        #[schemars(length(max = 1024))]
        pub pattern: String,

        /// What it applies to. Default: `all` for a policy, `queues` for an operator policy. With `deliveryLimit` or
        /// `deadLetter.strategy` it must be `quorum_queues`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub apply_to: Option<ApplyToSpec>,

        /// Of those that match, the one with the highest priority applies. Default: 0.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(range(min = i32::MIN, max = i32::MAX))]
        pub priority: Option<i32>,

        /// For exchanges: the exchange that gets the messages which match no binding.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schemars(length(max = 255), regex(pattern = ONE_LINE))]
        pub alternate_exchange: Option<String>,
    }
}

twin! {
    /// Which of RabbitMQ's defaults a queue has.
    #[serde(rename_all = "lowercase")]
    QueueTypeSpec of QueueType {
        /// No delivery limit, and priorities only where they are asked for.
        Classic,
        /// A delivery limit of 20, priorities from 0 to 31, and a consumer timeout of 30 minutes.
        Quorum,
    }
}

twin! {
    /// What a policy applies to.
    #[serde(rename_all = "snake_case")]
    ApplyToSpec of ApplyTo {
        /// Queues and exchanges.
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
}

/// Checks `spec.virtualHosts`, and returns it as the admin API takes it.
pub(crate) fn check(specs: &[VirtualHostSpec]) -> Result<VirtualHostSet, InvalidResource> {
    let (mut hosts, mut names, mut problems) = (Vec::new(), BTreeSet::new(), Vec::new());
    let mut all = Fields::of("spec".to_owned(), &mut problems);
    all.require("virtualHosts", specs.len() <= 256, sentence::VIRTUAL_HOSTS_TOO_MANY);
    for (index, spec) in specs.iter().enumerate() {
        let mut fields = all.item("virtualHosts", index);
        fields.require("name", names.insert(&spec.name), sentence::NAME_TWICE);
        hosts.push(check_host(spec, &mut fields));
    }
    InvalidResource::unless_empty(problems)?;
    Ok(VirtualHostSet { hosts })
}

fn check_host(spec: &VirtualHostSpec, fields: &mut Fields<'_>) -> HostInSet {
    fields.require("name", !spec.name.is_empty() && is_text(&spec.name), sentence::VIRTUAL_HOST);
    let limits = spec.limits.unwrap_or_default();
    let host = VirtualHost {
        name: spec.name.clone(),
        default_queue_type: spec.default_queue_type.map(Into::into),
        max_connections: fields.limit("limits.maxConnections", limits.max_connections),
        max_queues: fields.limit("limits.maxQueues", limits.max_queues),
    };
    let mut policies = Vec::new();
    for (list, specs, operator) in
        [("policies", &spec.policies, false), ("operatorPolicies", &spec.operator_policies, true)]
    {
        fields.require(list, specs.len() <= 64, sentence::POLICIES_TOO_MANY);
        let mut names = BTreeSet::new();
        for (index, policy) in specs.iter().enumerate() {
            let mut fields = fields.item(list, index);
            fields.require("name", names.insert(&policy.name), sentence::NAME_TWICE);
            policies.push(check_policy(policy, operator, &mut fields));
        }
    }
    HostInSet { host, policies }
}

fn check_policy(spec: &PolicySpec, operator: bool, fields: &mut Fields<'_>) -> Policy {
    fields.require("name", !spec.name.is_empty() && is_text(&spec.name), sentence::POLICY_NAME);
    fields.require("pattern", spec.pattern.chars().count() <= MOST_CHARACTERS, sentence::PATTERN);
    let alternate_exchange = spec.alternate_exchange.clone();
    fields.require("alternateExchange", alternate_exchange.as_deref().is_none_or(is_text), sentence::EXCHANGE);
    let attributes = spec.attributes(fields);
    if operator {
        fields.require("alternateExchange", alternate_exchange.is_none(), sentence::OPERATOR_POLICY);
        for (name, _) in attributes.entries() {
            fields.require(name, LIMITS.contains(&name), sentence::OPERATOR_POLICY);
        }
    }
    let apply_to = spec.apply_to.map_or(if operator { ApplyTo::Queues } else { ApplyTo::All }, Into::into);
    let acts = match apply_to {
        ApplyTo::All => alternate_exchange.is_some() || !attributes.is_empty(),
        ApplyTo::Exchanges => alternate_exchange.is_some(),
        ApplyTo::Queues | ApplyTo::ClassicQueues | ApplyTo::QuorumQueues => !attributes.is_empty(),
    };
    fields.require("name", acts, sentence::POLICY_EMPTY);
    // The spec must say it, or classic queues would lack the policy's dead-letter exchange and nobody would know.
    let needs_quorum = attributes.delivery_limit.is_some() || attributes.dead_letter_strategy.is_some();
    fields.require("applyTo", !needs_quorum || apply_to == ApplyTo::QuorumQueues, sentence::POLICY_FOR_QUORUM);
    Policy {
        name: spec.name.clone(),
        operator,
        pattern: spec.pattern.clone(),
        apply_to,
        priority: spec.priority.unwrap_or_default(),
        attributes,
        alternate_exchange,
    }
}
