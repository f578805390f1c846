//! Queues as clients declare them: arguments, the default type of the virtual host, and its limit.

use ferrymq_core::{QueueAttributes, QueueDeclaration, QueueType};
use serde::{Deserialize, Serialize};

use crate::{
    Answer, Catalogue, Command, Denied, LEVEL_OF_QUEUE_RULES, Owner, Retention,
    apply::{denied, queue_differs},
    attributes::QueueRules,
    equivalence::arguments_differ,
};

/// A client's declaration of a queue that is not a log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueSpec {
    /// Its name.
    pub name: String,
    /// It is declared as durable.
    pub durable: bool,
    /// It is deleted when its last consumer goes.
    pub auto_delete: bool,
    /// The owning session, if the queue is exclusive.
    pub exclusive: Option<Owner>,
    /// The number of replicas; `None` for the cluster's default.
    pub mirrors: Option<u8>,
    /// Its arguments.
    pub arguments: QueueAttributes,
}

impl Command {
    /// Returns a queue declaration without its arguments, if the queue type is the only one. Clients could state a type
    /// before level 9, so this is for a cluster whose level cannot be raised right now.
    pub fn without_queue_type(&self) -> Option<Self> {
        let Self::DeclareQueueWithArguments { virtual_host, queue } = self else { return None };
        let QueueSpec { name, durable, auto_delete, exclusive, mirrors, arguments } = (**queue).clone();
        let plain =
            Self::DeclareQueue { virtual_host: virtual_host.clone(), name, durable, auto_delete, exclusive, mirrors };
        QueueAttributes { queue_type: None, ..arguments }.is_empty().then_some(plain)
    }
}

impl Catalogue {
    /// Returns the command of the lowest level that declares this queue or log for a session.
    pub fn queue_command(&self, host: &str, queue: &QueueDeclaration, session: Owner) -> Command {
        let (virtual_host, name) = (host.to_owned(), queue.name.to_string());
        let QueueDeclaration { durable, auto_delete, mirrors, .. } = *queue;
        if let Some(log) = queue.log {
            return Command::DeclareLog { virtual_host, name, mirrors, retention: Retention::of(log) };
        }
        let (exclusive, arguments) = (queue.exclusive.then_some(session), queue.attributes.clone());
        let classic = QueueAttributes { queue_type: Some(QueueType::Classic), ..QueueAttributes::default() };
        if arguments.is_empty() || (arguments == classic && self.level < LEVEL_OF_QUEUE_RULES) {
            return Command::DeclareQueue { virtual_host, name, durable, auto_delete, exclusive, mirrors };
        }
        let queue = Box::new(QueueSpec { name, durable, auto_delete, exclusive, mirrors, arguments });
        Command::DeclareQueueWithArguments { virtual_host, queue }
    }

    pub(crate) fn declare_client_queue(&mut self, host: &str, queue: QueueSpec) -> Answer {
        if let Some(answer) = self.unless_queue_is_new(host, &queue) {
            return answer;
        }
        let QueueSpec { name, durable, auto_delete, exclusive, mirrors, arguments } = queue;
        let answer = self.declare_queue(host, &name, durable, auto_delete, exclusive, mirrors);
        self.record_arguments(host, &name, arguments);
        self.inherit_topic_attributes(host, &name);
        answer
    }

    /// Returns the answer to a declaration, unless it would create a queue.
    pub(crate) fn unless_queue_is_new(&self, host: &str, wanted: &QueueSpec) -> Option<Answer> {
        let name = wanted.name.as_str();
        let Some(current) = self.queue(host, name) else { return self.over_queue_limit(host, [name]) };
        if self.is_internal_queue(current.id) {
            return Some(denied(Denied::Locked { name: name.to_owned() }));
        }
        let none = QueueRules::default();
        let rules = self.extensions.queues.get(&current.id).unwrap_or(&none);
        let is_of_topic = self.comparisons.declaring(host, name).next().is_some();
        self.is_log_instead(name, current.id)
            .or_else(|| queue_differs(name, wanted.durable, wanted.auto_delete, wanted.exclusive, current))
            .or_else(|| arguments_differ(name, &wanted.arguments, rules, is_of_topic))
            .or(Some(Answer::Queue { id: current.id, shard: current.shard, made: false }))
    }

    /// Records the arguments of a new queue. The default type becomes one of them, so a later default changes no queue.
    pub(crate) fn record_arguments(&mut self, host: &str, name: &str, mut arguments: QueueAttributes) {
        let Some(queue) = self.queue(host, name) else { return };
        if queue.durable && !queue.auto_delete && queue.exclusive.is_none() {
            arguments.queue_type = arguments.queue_type.or(self.host_settings(host).default_queue_type);
        }
        if !arguments.is_empty() {
            self.change_queue_rules(queue.id, |rules| rules.arguments = arguments);
        }
    }
}
