//! Turns a change into a plan, or refuses it. Planning reads this node's replica, and writes nothing.

use ferrymq_catalogue::{
    self as stored, Answer, Command, Denied, HostEdit, HostSettings, KindName, PolicyKind, TextKey, UserEdit,
    check_text,
};
use ferrymq_core::{ExchangeName, QueueAttributes, QueueName, QueueType};
use ferrymq_overseer::{Change, Error, HostLimit, Policy, Result, Table, UserLimit};
use serde_json::Value;

use super::{
    MetadataPort, not_found,
    topology::{Operation, check_no_topic},
};
use crate::{
    overseer::{describe, messages::decoded_bytes},
    refusal::refusal_of,
    session::Purpose,
};

/// The memory that a kept table may take once it is parsed, besides its texts. A list parses a thousand at a time.
const MAX_PARSED_BYTES: usize = 8 << 10;

/// The keys of RabbitMQ 3's mirrored queues. They have no effect, because every queue is replicated.
const MIRRORING: [&str; 6] =
    ["ha-mode", "ha-params", "ha-sync-mode", "ha-sync-batch-size", "ha-promote-on-failure", "ha-promote-on-shutdown"];

/// What a change takes. The default is nothing.
#[derive(Default)]
pub(super) struct Plan {
    /// The change creates its object.
    pub(super) creates: bool,
    pub(super) commands: Vec<Command>,
    /// What a session must do, and on which virtual host.
    pub(super) operation: Option<(String, Operation)>,
    /// The arguments to keep for the queue or exchange that the operation creates.
    pub(super) text: Option<String>,
}

impl Plan {
    pub(super) fn in_session(vhost: &str, operation: Operation, creates: bool) -> Self {
        Self { creates, operation: Some((vhost.to_owned(), operation)), ..Self::default() }
    }
}

impl MetadataPort {
    /// Checks the form of a change first, so that a missing object hides no mistake in it.
    pub(super) fn plan(&self, change: &Change, purpose: Purpose) -> Result<Plan> {
        match change {
            Change::PutVirtualHost { name, description, tags, default_queue_type } => {
                self.put_host(name, *default_queue_type, describe::host_text(description, tags))
            }
            Change::DeleteVirtualHost { name } if !self.has_host(name)? => Err(no_host(name)),
            Change::DeleteVirtualHost { name } => {
                self.command(Command::DeleteVirtualHost { name: name.clone() }, false)
            }
            Change::SetHostLimit { vhost, limit, value } => {
                let edit = match limit {
                    HostLimit::Connections => HostEdit::MaxConnections(*value),
                    HostLimit::Queues => HostEdit::MaxQueues(*value),
                };
                self.command(Command::EditVirtualHost { name: vhost.clone(), edit }, false)
            }
            Change::PutUser { name, password, tags } => self.put_user(name, password, tags),
            Change::DeleteUser { name } => self.delete_user(name),
            Change::SetUserLimit { user, limit, value } => {
                let edit = match limit {
                    UserLimit::Connections => UserEdit::MaxConnections(*value),
                    UserLimit::Channels => UserEdit::MaxChannels(*value),
                };
                self.edit_user(user, edit, false)
            }
            Change::PutPermission { user, permission } => self.put_permission(user, permission),
            Change::DeletePermission { user, vhost } => self.delete_permission(user, vhost),
            Change::PutTopicPermission { user, permission } => self.put_topic_permission(user, permission),
            Change::DeleteTopicPermission { user, vhost, exchange } => {
                self.delete_topic_permissions(user, vhost, exchange.as_deref())
            }
            Change::PutPolicy(policy) => self.put_policy(policy),
            Change::DeletePolicy { vhost, name, operator } => {
                let kind = kind(*operator);
                if self.read(|it| it.policy((vhost, kind, name)).is_none())? {
                    return Err(not_found("policy", vhost, name));
                }
                self.command(Command::DeletePolicy { virtual_host: vhost.clone(), kind, name: name.clone() }, false)
            }
            Change::SetGlobalParameter { name, value } => {
                let (key, text) = (TextKey::Parameter(name.clone()), value.as_ref().map(Value::to_string));
                let is_new = self.read(|it| it.text(&key).is_none())?;
                if is_new && text.is_none() {
                    return Err(Error::NotFound(format!("no global parameter '{name:.255}'")));
                }
                self.command(Command::SetText { key, text }, is_new)
            }
            Change::DeclareExchange(exchange) => self.declare_exchange(exchange),
            Change::DeleteExchange { vhost, name, if_unused } => {
                self.read(|it| match it.exchange(vhost, name) {
                    None if !name.is_empty() => Err(not_found("exchange", vhost, name)),
                    _ => check_no_topic("the exchange", it.owned_topic(vhost, name)),
                })??;
                let operation =
                    Operation::DeleteExchange { name: ExchangeName::new(name.as_str())?, if_unused: *if_unused };
                Ok(Plan::in_session(vhost, operation, false))
            }
            Change::DeclareQueue(queue) => self.declare_queue(queue, purpose),
            &Change::DeleteQueue { ref vhost, ref name, if_unused, if_empty } => {
                self.read(|it| match it.client_queue(vhost, name) {
                    None => Err(not_found("queue", vhost, name)),
                    Some(_) => check_no_topic("the queue", it.topic_of_queue(vhost, name)),
                })??;
                let operation = Operation::DeleteQueue { name: QueueName::new(name.as_str())?, if_unused, if_empty };
                Ok(Plan::in_session(vhost, operation, false))
            }
            Change::PurgeQueue { vhost, name } => {
                Ok(Plan::in_session(vhost, Operation::Purge(QueueName::new(name.as_str())?), false))
            }
            Change::Bind(binding) => self.change_binding(binding, true),
            Change::Unbind(binding) => self.change_binding(binding, false),
        }
    }

    /// Returns whether a command would change anything, or why it would be denied.
    pub(super) fn has_effect(&self, command: &Command, vhost: &str) -> Result<bool> {
        match self.read(|it| it.answer_if_unchanged(command))? {
            Some(Answer::Denied(Denied::NotFound { kind: KindName::VirtualHost, name })) => Err(no_host(&name)),
            Some(Answer::Denied(why)) => Err(refusal_of(why, vhost).into()),
            answer => Ok(answer.is_none()),
        }
    }

    /// Plans one command, unless it would change nothing.
    pub(super) fn command(&self, command: Command, creates: bool) -> Result<Plan> {
        if !self.has_effect(&command, "/")? {
            return Ok(Plan::default());
        }
        if let Command::SetText { text: Some(text), .. }
        | Command::PutPolicyWithText { text: Some(text), .. }
        | Command::EditVirtualHost { edit: HostEdit::Put { text: Some(text), .. }, .. } = &command
        {
            self.check_room(text)?;
        }
        Ok(Plan { creates, commands: vec![command], ..Plan::default() })
    }

    pub(super) fn check_room(&self, text: &str) -> Result<()> {
        let memory = &self.node.parts().sessions.memory_of_named;
        if self.read(|it| it.has_room_for_text(text, memory.most().saturating_sub(memory.taken())))? {
            return Ok(());
        }
        Err(Error::Invalid("no memory for more declarations; delete some, or give the brokers more memory".into()))
    }

    fn has_host(&self, name: &str) -> Result<bool> {
        self.read(|it| it.records.virtual_hosts.contains_key(name))
    }

    fn put_host(&self, name: &str, default_queue_type: Option<QueueType>, text: Option<String>) -> Result<Plan> {
        let (is_new, name) = (!self.has_host(name)?, name.to_owned());
        // A new virtual host has no limits to keep, so the command of the lower level suffices.
        let command = if is_new && text.is_none() {
            Command::PutVirtualHost { name, settings: HostSettings { default_queue_type, ..HostSettings::default() } }
        } else {
            Command::EditVirtualHost { name, edit: HostEdit::Put { default_queue_type, text } }
        };
        self.command(command, is_new)
    }

    fn put_policy(&self, wanted: &Policy) -> Result<Plan> {
        let policy = Box::new(parse_policy(wanted).map_err(Error::Invalid)?);
        let text = text_if_different(&wanted.definition, &describe::recorded_definition(&*self.translator, &policy))?;
        let is_new = self.read(|it| it.policy((&wanted.vhost, policy.kind, &wanted.name)).is_none())?;
        if text.is_none() && self.read(|it| it.text(&TextKey::of_policy(&policy)).is_none())? {
            return self.command(Command::PutPolicy(policy), is_new);
        }
        self.command(Command::PutPolicyWithText { policy, text }, is_new)
    }
}

/// Returns the text to keep for a table that the catalogue's records do not reproduce.
pub(super) fn text_if_different(declared: &Table, reconstructed: &Table) -> Result<Option<String>> {
    if declared.values().map(decoded_bytes).sum::<usize>() > MAX_PARSED_BYTES {
        return Err(Error::Invalid("the arguments have too many values or nested tables; leave some out".into()));
    }
    let text = (declared != reconstructed).then(|| Value::Object(declared.clone()).to_string());
    check_text(text.as_deref()).map_err(Error::Invalid)?;
    Ok(text)
}

fn no_host(name: &str) -> Error {
    Error::NotFound(format!("no vhost '{name:.255}'"))
}

fn kind(operator: bool) -> PolicyKind {
    if operator { PolicyKind::Operator } else { PolicyKind::Regular }
}

fn parse_policy(wanted: &Policy) -> std::result::Result<stored::Policy, String> {
    let Some((_, apply_to)) = describe::APPLY_TO.into_iter().find(|(word, _)| *word == wanted.apply_to) else {
        let words = describe::APPLY_TO.map(|(word, _)| word).join(", ");
        return Err(format!("a policy cannot apply to '{:.64}'; choose one of {words}", wanted.apply_to));
    };
    let mut policy = stored::Policy {
        virtual_host: wanted.vhost.clone(),
        kind: kind(wanted.operator),
        name: wanted.name.clone(),
        pattern: wanted.pattern.clone(),
        apply_to,
        priority: wanted.priority,
        attributes: QueueAttributes::default(),
        alternate_exchange: None,
    };
    for (key, value) in wanted.definition.iter().filter(|(key, _)| !MIRRORING.contains(&key.as_str())) {
        let set = match value {
            Value::String(text) => policy.set(key, text),
            Value::Number(number) => policy.set(key, &number.to_string()),
            _ => Err(format!("the value of the policy key '{key}' must be a string or a number")),
        };
        set.map_err(|why| format!("{why:.512}"))?;
    }
    policy.check().map(|()| policy)
}
