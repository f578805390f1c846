//! Declaring and deleting exchanges: alternate exchanges, delayed exchanges with their internal queues, and cascades.

use ferrymq_core::{ExchangeDeclaration, ExchangeKind};
use ferrymq_queue::QueueId;
use serde::{Deserialize, Serialize};

use crate::{
    Answer, Catalogue, Command, Destination, ExchangeRecord, KindName, LEVEL_OF_QUEUE_RULES, Policy, PolicyKind,
    QueueRecord, Target, TextKey,
    apply::{exchange_differs, no_virtual_host},
    equivalence::{differs, text},
    policy::Object,
    texts,
};

/// The exchanges that every virtual host has, each with the level that introduces it.
const BUILT_IN: [(&str, ExchangeKind, u32); 5] = [
    ("amq.direct", ExchangeKind::Direct, 0),
    ("amq.fanout", ExchangeKind::Fanout, 0),
    ("amq.topic", ExchangeKind::Topic, 0),
    ("amq.headers", ExchangeKind::Headers, LEVEL_OF_QUEUE_RULES),
    ("amq.match", ExchangeKind::Headers, LEVEL_OF_QUEUE_RULES),
];

/// The name prefix of a delayed exchange's queue. The queue's number follows, as the exchange's name might not fit.
const DELAY_QUEUE: &str = "amq.delayed.";

/// The approximate memory use of an exchange's arguments, with the longest names.
const RULES_BYTES: u64 = 1024;

/// The arguments of an exchange.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExchangeArguments {
    /// The exchange that gets what no binding matches. It need not exist.
    pub alternate: Option<String>,
    /// It keeps messages that have a delay.
    pub delayed: bool,
}

/// The stored form of an exchange's arguments.
#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct ExchangeRules {
    alternate: Option<String>,
    delay_queue: Option<QueueId>,
}

impl Command {
    /// Returns the command of the lowest level that declares this exchange.
    pub fn declare_exchange(host: &str, declared: &ExchangeDeclaration) -> Self {
        let (virtual_host, name) = (host.to_owned(), declared.name.to_string());
        let ExchangeDeclaration { kind, durable, auto_delete, internal, delayed, .. } = *declared;
        let exchange = ExchangeRecord { kind, durable, auto_delete, internal };
        let arguments = ExchangeArguments { alternate: declared.alternate.as_ref().map(ToString::to_string), delayed };
        if arguments == ExchangeArguments::default() {
            return Self::DeclareExchange { virtual_host, name, exchange };
        }
        Self::DeclareExchangeWithArguments { virtual_host, name, exchange, arguments }
    }
}

impl Catalogue {
    /// Returns whether this is a built-in exchange that [`Command::RaiseToQueueRules`] has yet to create.
    pub fn awaits_level(&self, exchange: &str) -> bool {
        BUILT_IN.iter().any(|(name, _, level)| *name == exchange && *level > self.level)
    }

    /// Returns the arguments that an exchange was declared with.
    pub fn exchange_arguments(&self, host: &str, name: &str) -> ExchangeArguments {
        let of = |it: &ExchangeRules| ExchangeArguments {
            alternate: it.alternate.clone(),
            delayed: it.delay_queue.is_some(),
        };
        self.exchange_rules(host, name).map(of).unwrap_or_default()
    }

    /// Returns the policy that applies to an exchange.
    pub fn policy_of_exchange(&self, host: &str, name: &str) -> Option<&Policy> {
        self.extensions.policies.get(host)?.applying(PolicyKind::Regular, Object::Exchange, name)
    }

    /// Returns the queue in which a delayed exchange keeps its messages.
    pub fn delay_queue(&self, host: &str, exchange: &str) -> Option<Target> {
        self.target(self.exchange_rules(host, exchange)?.delay_queue?)
    }

    /// Returns the virtual host and the name of the delayed exchange that owns a queue.
    pub fn delayed_exchange_of(&self, queue: QueueId) -> Option<(&str, &str)> {
        self.delay_queues.get(&queue.get()).map(|(host, name)| (host.as_str(), name.as_str()))
    }

    /// Returns whether a queue belongs to a delayed exchange.
    pub fn is_internal_queue(&self, queue: u64) -> bool {
        self.delay_queues.contains_key(&queue)
    }

    /// Returns the queues that belong to delayed exchanges.
    pub fn internal_queues(&self) -> impl Iterator<Item = u64> {
        self.delay_queues.keys().copied()
    }

    /// Returns a queue by name, unless it is hidden from clients.
    pub fn client_queue(&self, host: &str, name: &str) -> Option<&QueueRecord> {
        self.queue(host, name).filter(|queue| !self.is_hidden(name, queue))
    }

    pub(crate) fn is_hidden(&self, name: &str, queue: &QueueRecord) -> bool {
        name.starts_with(DELAY_QUEUE) && self.is_internal_queue(queue.id)
    }

    pub(crate) fn internal_queues_in(&self, host: &str) -> usize {
        let Some(content) = self.records.virtual_hosts.get(host) else { return 0 };
        content.queues.range(DELAY_QUEUE.to_owned()..).take_while(|(name, _)| name.starts_with(DELAY_QUEUE)).count()
    }

    /// Returns whether every virtual host has this exchange at the cluster's level.
    pub fn is_built_in(&self, exchange: &str) -> bool {
        BUILT_IN.iter().any(|(name, _, level)| *name == exchange && *level <= self.level)
    }

    pub(crate) fn add_built_in_exchanges(&mut self, host: &str) {
        for (name, kind, level) in BUILT_IN {
            if level <= self.level && self.exchange(host, name).is_none() {
                self.add_exchange(
                    host,
                    name,
                    ExchangeRecord { kind, durable: true, auto_delete: false, internal: false },
                );
            }
        }
    }

    pub(crate) fn declare_exchange(
        &mut self,
        host: &str,
        name: &str,
        exchange: ExchangeRecord,
        arguments: ExchangeArguments,
    ) -> Answer {
        if let Some(answer) = self.unless_exchange_is_new(host, name, &exchange, &arguments) {
            return answer;
        }
        let answer = if arguments.delayed { self.add_delay_queue(host) } else { Answer::Done };
        let delay_queue = match answer {
            Answer::Denied(_) => return answer,
            Answer::Queue { id, .. } => QueueId::new(id),
            _ => None,
        };
        self.add_exchange(host, name, exchange);
        if arguments != ExchangeArguments::default() {
            self.add_exchange_rules(host, name, ExchangeRules { alternate: arguments.alternate, delay_queue });
        }
        answer
    }

    fn add_delay_queue(&mut self, host: &str) -> Answer {
        loop {
            let name = format!("{DELAY_QUEUE}{}", self.records.next_queue + 1);
            if self.queue(host, &name).is_none() {
                return self.declare_queue(host, &name, true, false, None, None);
            }
            self.records.next_queue += 1;
        }
    }

    /// Returns the answer to a declaration, unless it would create an exchange.
    pub(crate) fn unless_exchange_is_new(
        &self,
        host: &str,
        name: &str,
        wanted: &ExchangeRecord,
        arguments: &ExchangeArguments,
    ) -> Option<Answer> {
        let Some(content) = self.records.virtual_hosts.get(host) else { return Some(no_virtual_host(host)) };
        let (current, has) = (content.exchanges.get(name)?, self.exchange_arguments(host, name));
        let compare =
            |argument, received, current| differs(KindName::Exchange, name, argument, &text(received), &text(current));
        let (wanted_kind, kind) = (wanted.kind.to_string(), current.kind.to_string());
        let types = match (arguments.delayed, has.delayed) {
            (false, false) => None,
            (true, true) => compare("x-delayed-type", Some(wanted_kind.as_str()), Some(kind.as_str())),
            (true, false) => compare("type", Some("x-delayed-message"), Some(kind.as_str())),
            (false, true) => compare("type", Some(wanted_kind.as_str()), Some("x-delayed-message")),
        };
        types
            .or_else(|| exchange_differs(name, wanted, current))
            .or_else(|| compare("alternate-exchange", arguments.alternate.as_deref(), has.alternate.as_deref()))
            .or_else(|| {
                self.delay_queue(host, name).map(|(id, shard)| Answer::Queue { id: id.get(), shard, made: false })
            })
            .or(Some(Answer::Done))
    }

    pub(crate) fn add_exchange_rules(&mut self, host: &str, name: &str, rules: ExchangeRules) {
        if let Some(route) = self.route_of(host, name) {
            route.extend();
        }
        self.delay_queues.extend(rules.delay_queue.map(|queue| (queue.get(), (host.to_owned(), name.to_owned()))));
        self.named_bytes += RULES_BYTES;
        self.extensions.exchanges.entry(host.to_owned()).or_default().insert(name.to_owned(), rules);
    }

    /// Removes an exchange with its bindings, and every auto-delete exchange that loses its last binding by that. A chain of
    /// those can be long, so this does not recurse.
    pub(crate) fn remove_exchange(&mut self, host: &str, name: &str) {
        let mut going = vec![name.to_owned()];
        while let Some(name) = going.pop() {
            for binding in self.extended_bindings_from(host, &name).cloned().collect::<Vec<_>>() {
                self.remove_extended_binding(host, &binding);
            }
            going.extend(self.unbind_destination(host, Destination::Exchange(name.clone())));
            self.remove_exchange_record(host, &name);
            self.remove_exchange_rules(host, &name);
            texts::store(self, TextKey::Exchange(host.to_owned(), name), None);
        }
    }

    fn remove_exchange_rules(&mut self, host: &str, name: &str) {
        let Some(all) = self.extensions.exchanges.get_mut(host) else { return };
        let Some(rules) = all.remove(name) else { return };
        if all.is_empty() {
            self.extensions.exchanges.remove(host);
        }
        self.named_bytes = self.named_bytes.saturating_sub(RULES_BYTES);
        if let Some(queue) = rules.delay_queue {
            self.delay_queues.remove(&queue.get());
            self.remove_queue(host, &format!("{DELAY_QUEUE}{queue}"));
        }
    }

    fn exchange_rules(&self, host: &str, name: &str) -> Option<&ExchangeRules> {
        self.extensions.exchanges.get(host)?.get(name)
    }
}
