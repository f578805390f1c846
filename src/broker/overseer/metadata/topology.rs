//! The plans for exchanges, queues and bindings. A session carries them out, with all the checks that a client meets.

use ferrymq_catalogue::{self as stored, Answer, Catalogue, Command, ExtendedBinding, Owner, TextKey, TopicSpec};
use ferrymq_core::{
    BindingDeclaration, ExchangeBinding, ExchangeDeclaration, ExchangeKind, ExchangeName, QueueAttributes,
    QueueDeclaration, QueueName, RoutingKey,
};
use ferrymq_overseer::{Binding, Destination, Error, ExchangeDefinition, QueueDefinition, Result};

use super::{
    MetadataPort, not_found,
    plan::{Plan, text_if_different},
};
use crate::{
    overseer::describe,
    session::{Purpose, check_permanence},
};

/// Only an exclusive queue records its session, and a request declares none.
const NO_SESSION: Owner = Owner { node: 0, run: 0, session: 0 };

/// A call of a session.
pub(super) enum Operation {
    DeclareExchange(ExchangeDeclaration),
    DeleteExchange { name: ExchangeName, if_unused: bool },
    DeclareQueue(QueueDeclaration),
    DeleteQueue { name: QueueName, if_unused: bool, if_empty: bool },
    Purge(QueueName),
    Bind(BindingDeclaration),
    Unbind(BindingDeclaration),
    BindExchange(ExchangeBinding),
    UnbindExchange(ExchangeBinding),
}

impl MetadataPort {
    pub(super) fn declare_exchange(&self, wanted: &ExchangeDefinition) -> Result<Plan> {
        let (vhost, name, exchange) = (&wanted.vhost, &wanted.name, self.translator.exchange(wanted)?);
        let text =
            text_if_different(&wanted.arguments, &self.translator.exchange_definition(vhost, &exchange).arguments)?;
        let is_built_in = self.read(|it| it.is_built_in(name) || it.awaits_level(name))?;
        if !is_built_in {
            check_new_name("exchange", name)?;
        }
        let is_new = self.has_effect(&Command::declare_exchange(vhost, &exchange), vhost)? && !is_built_in;
        Ok(Plan {
            text: text.filter(|_| is_new),
            ..Plan::in_session(vhost, Operation::DeclareExchange(exchange), is_new)
        })
    }

    pub(super) fn declare_queue(&self, wanted: &QueueDefinition, purpose: Purpose) -> Result<Plan> {
        let vhost = wanted.vhost.as_str();
        let current = self.read(|it| describe::queue(it, &*self.translator, vhost, &wanted.name))?;
        match current {
            // A topic can give a queue attributes that no client could declare, and its export must import again.
            Some(it) if purpose == Purpose::Import && it.definition == *wanted && !it.exclusive => {
                return Ok(Plan::default());
            }
            Some(_) => {}
            None => check_new_name("queue", &wanted.name)?,
        }
        let queue = self.translator.queue(wanted)?;
        check_permanence(vhost, &queue)?;
        let (command, settings) =
            self.read(|it| (it.queue_command(vhost, &queue, NO_SESSION), it.host_settings(vhost)))?;
        let mut recorded = match &command {
            Command::DeclareQueueWithArguments { queue, .. } => queue.arguments.clone(),
            _ => QueueAttributes::default(),
        };
        if queue.durable && !queue.auto_delete {
            recorded.queue_type = recorded.queue_type.or(settings.default_queue_type);
        }
        let text = text_if_different(&wanted.arguments, &describe::arguments(&*self.translator, queue.log, recorded))?;
        let is_new = self.has_effect(&command, vhost)?;
        if is_new {
            // A session would drop the queue's type if the cluster cannot be raised.
            self.node.parts().catalogue.may_write(&command)?;
        }
        Ok(Plan { text: text.filter(|_| is_new), ..Plan::in_session(vhost, Operation::DeclareQueue(queue), is_new) })
    }

    /// Returns the key of the object that an operation declares, if it exists as declared and has no text yet.
    pub(super) fn key_of_declared(&self, vhost: &str, operation: &Operation) -> Result<Option<TextKey>> {
        self.read(|catalogue| {
            let key = match operation {
                Operation::DeclareQueue(queue) => {
                    let answer = catalogue.answer_if_unchanged(&catalogue.queue_command(vhost, queue, NO_SESSION));
                    let Answer::Queue { id, .. } = answer? else { return None };
                    TextKey::Queue(id)
                }
                Operation::DeclareExchange(exchange) => {
                    let answer = catalogue.answer_if_unchanged(&Command::declare_exchange(vhost, exchange));
                    answer.filter(|it| !matches!(it, Answer::Denied(_)))?;
                    TextKey::Exchange(vhost.to_owned(), exchange.name.to_string())
                }
                _ => return None,
            };
            catalogue.text(&key).is_none().then_some(key)
        })
    }

    pub(super) fn change_binding(&self, binding: &Binding, is_wanted: bool) -> Result<Plan> {
        let (vhost, source) = (binding.vhost.as_str(), bindable(&binding.source)?);
        let routing_key = RoutingKey::new(binding.routing_key.as_str())?;
        let arguments = self.translator.binding(&binding.arguments)?;
        let (record, operation): (ExtendedBinding, _) = match &binding.destination {
            Destination::Queue(name) => {
                let it = BindingDeclaration { source, queue: QueueName::new(name.as_str())?, routing_key, arguments };
                (it.clone().into(), if is_wanted { Operation::Bind(it) } else { Operation::Unbind(it) })
            }
            Destination::Exchange(name) => {
                let it = ExchangeBinding { source, destination: bindable(name)?, routing_key, arguments };
                (it.clone().into(), if is_wanted { Operation::BindExchange(it) } else { Operation::UnbindExchange(it) })
            }
        };
        let changes = self.has_effect(&self.read(|it| it.binding_command(vhost, record, is_wanted))?, vhost)?;
        if changes {
            self.read(|it| check_no_topic("the routing to this queue", contradicted_topic(it, binding, is_wanted)))??;
        } else if !is_wanted {
            return Err(not_found("such binding from exchange", vhost, &binding.source));
        }
        Ok(Plan::in_session(vhost, operation, changes && is_wanted))
    }
}

/// Returns the topic that would undo this change of a binding.
fn contradicted_topic<'a>(catalogue: &'a Catalogue, binding: &Binding, is_wanted: bool) -> Option<&'a TopicSpec> {
    let Binding { vhost, source, destination: Destination::Queue(name), routing_key, arguments } = binding else {
        return None;
    };
    if !arguments.is_empty() && catalogue.exchange(vhost, source)?.kind == ExchangeKind::Headers {
        return None;
    }
    let topic = catalogue.topic_of_queue(vhost, name)?;
    let (queue, is_own) = (topic.queues.iter().find(|queue| queue.name == *name)?, topic.name == *source);
    let is_declared = (is_own && queue.keys.contains(routing_key))
        || topic.bindings.iter().any(|it| it.source == *source && it.key == *routing_key);
    let contradicts = if is_wanted { is_own && !is_declared } else { is_declared };
    contradicts.then_some(topic)
}

pub(super) fn check_no_topic(what: &str, topic: Option<&TopicSpec>) -> Result<()> {
    let Some(topic) = topic else { return Ok(()) };
    Err(Error::Invalid(format!("{what} is declared by Topic {}; change it there", topic.owner_name)))
}

fn check_new_name(kind: &str, name: &str) -> Result<()> {
    if name.is_empty() {
        return Err(Error::Invalid(format!("the {kind} needs a name")));
    }
    if name.starts_with("amq.") {
        return Err(Error::Forbidden(format!("{kind} name '{name:.255}' contains reserved prefix 'amq.*'")));
    }
    Ok(())
}

fn bindable(exchange: &str) -> Result<ExchangeName> {
    if exchange.is_empty() {
        return Err(Error::Forbidden("operation not permitted on the default exchange".to_owned()));
    }
    Ok(ExchangeName::new(exchange)?)
}

pub(super) fn destination(destination: &Destination) -> stored::Destination {
    match destination.clone() {
        Destination::Queue(name) => stored::Destination::Queue(name),
        Destination::Exchange(name) => stored::Destination::Exchange(name),
    }
}
