//! `ferrymq ctl policy`.

use clap::{Args, Subcommand};
use ferrymq_admin_api::{ApplyTo, Client, Policy, PolicyDeclaration, PolicyRemoval, PolicyView, VirtualHostView};
use serde_json::{Map, Value, json};

use super::{CtlError, print::yes_or_no};
use crate::table::{Table, optional, pairs};

/// In RabbitMQ, quorum queues ignore a whole policy that has one of these keys. FerryMQ does not store them.
pub(super) const CLASSIC_KEYS: [&str; 3] = ["ha-mode", "queue-mode", "queue-master-locator"];

/// What `ctl policy` can do. A policy that `spec.virtualHosts` names is changed only there.
#[derive(Debug, Clone, Subcommand)]
pub enum PolicyCommand {
    /// Shows the policies of all virtual hosts, those that win first.
    List,
    /// Creates or replaces a policy. It acts at once, also on queues that have messages.
    Set {
        /// Which policy.
        #[command(flatten)]
        which: PolicyName,

        /// A regular expression for the names that it applies to.
        pattern: String,

        /// What it sets, as for `rabbitmqctl set_policy`: '{"max-length": 1000}'.
        definition: String,

        /// What it applies to: all, queues, classic_queues, quorum_queues or exchanges.
        #[arg(long, value_name = "KIND", default_value = "all", value_parser = apply_to)]
        apply_to: ApplyTo,

        /// Of the policies that match, the one with the highest priority applies.
        #[arg(long, default_value_t = 0, allow_negative_numbers = true)]
        priority: i32,
    },
    /// Deletes a policy.
    Delete(PolicyName),
}

/// Identifies a policy.
#[derive(Debug, Clone, Args)]
pub struct PolicyName {
    /// The policy's name.
    pub name: String,

    /// Its virtual host.
    #[arg(long, default_value = "/")]
    pub vhost: String,

    /// It is an operator policy.
    #[arg(long)]
    pub operator: bool,
}

pub(super) fn apply_to(word: &str) -> Result<ApplyTo, serde_json::Error> {
    serde_json::from_value(word.into())
}

/// Applies the keys of a RabbitMQ policy definition to `policy`. Returns a message for each rejected key.
pub(super) fn define(policy: &mut Policy, definition: &Map<String, Value>) -> Vec<String> {
    let refusals = definition.iter().filter_map(|(key, value)| {
        let text = match value {
            Value::String(text) => text.clone(),
            Value::Number(number) => number.to_string(),
            other => return Some(format!("{other} is not supported for the policy key '{key}'")),
        };
        ferrymq_server::set_policy_key(policy, key, &text).err()
    });
    refusals.collect()
}

/// Returns what a policy sets, in the names of `spec.virtualHosts`.
pub(super) fn settings(policy: &Policy) -> String {
    let alternate = policy.alternate_exchange.clone().map(|name| ("alternateExchange", name));
    pairs(policy.attributes.entries().into_iter().chain(alternate))
}

pub(super) async fn run(client: &Client, command: PolicyCommand) -> Result<String, CtlError> {
    match command {
        PolicyCommand::List => Ok(list(&client.virtual_hosts().await?)),
        PolicyCommand::Set { which: PolicyName { name, vhost, operator }, pattern, definition, apply_to, priority } => {
            let definition: Map<String, Value> = serde_json::from_str(&definition).map_err(|error| {
                CtlError::Usage(format!(
                    r#"the definition is no JSON object such as '{{"max-length": 1000}}': {error}"#
                ))
            })?;
            let mut policy = Policy { name: name.clone(), operator, pattern, apply_to, priority, ..Policy::default() };
            let mut refusals = define(&mut policy, &definition);
            if !matches!(apply_to, ApplyTo::ClassicQueues | ApplyTo::Exchanges)
                && let Some(key) = CLASSIC_KEYS.into_iter().find(|key| definition.contains_key(*key))
            {
                refusals.push(format!(
                    "in RabbitMQ, '{key}' keeps the whole policy from quorum queues; give --apply-to classic_queues for that, \
                     or leave the key out to include them"
                ));
            }
            if !refusals.is_empty() {
                return Err(CtlError::Usage(refusals.join("; ")));
            }
            let attributes = &policy.attributes;
            let needs_quorum = attributes.delivery_limit.is_some() || attributes.dead_letter_strategy.is_some();
            let note = if needs_quorum {
                "; classic queues pass over all of it, as it has a key of quorum queues"
            } else {
                ""
            };
            client.put_policy(&PolicyDeclaration { virtual_host: vhost, policy }).await?;
            Ok(format!("policy '{name}' is set{note}\n"))
        }
        PolicyCommand::Delete(PolicyName { name, vhost, operator }) => {
            // The brokers answer success either way, and a forgotten --vhost must not look like a deletion.
            let views = client.virtual_hosts().await?;
            let mut policies = views.iter().filter(|view| view.host.name == vhost).flat_map(|view| &view.policies);
            if !policies.any(|view| view.policy.name == name && view.policy.operator == operator) {
                return Ok(format!("there is no such policy in virtual host '{vhost}'; see --vhost and --operator\n"));
            }
            client.remove_policy(&PolicyRemoval { virtual_host: vhost, name: name.clone(), operator }).await?;
            Ok(format!("policy '{name}' is deleted\n"))
        }
    }
}

fn list(views: &[VirtualHostView]) -> String {
    if views.iter().all(|view| view.policies.is_empty()) {
        return "there are no policies\n".to_owned();
    }
    let mut table = Table::new(["VHOST", "POLICY", "OPERATOR", "PATTERN", "APPLY TO", "PRIORITY", "IN SPEC", "SETS"]);
    for view in views {
        for PolicyView { policy, managed } in &view.policies {
            table.row([
                view.host.name.clone(),
                policy.name.clone(),
                yes_or_no(policy.operator),
                policy.pattern.clone(),
                optional(json!(policy.apply_to).as_str()),
                policy.priority.to_string(),
                yes_or_no(*managed),
                settings(policy),
            ]);
        }
    }
    table.to_string()
}
