//! The queues of tokens, and the ways into them. No rule in here drops a message.
//!
//! ```text
//!   delayed exchange ──> PLAIN, WORK      WORK ── rejected, expired, delivery limit ──> DEAD
//!   SHORT, RANKED: refuse when full       EXPIRING ── expired, too long ──────────────> DEAD
//! ```

use ferrymq_core::{
    Annotations, BindingDeclaration, DeadLetterStrategy, ExchangeDeclaration, ExchangeKind, ExchangeName, Headers,
    Message, Order, Overflow, Properties, QueueAttributes, QueueDeclaration, QueueType, RoutingKey,
};
use ferrymq_testkit::{Chance, Token};
use tokio::time::timeout;

use super::Tokens;
use crate::{
    clients::{PATIENCE, Producer, name, plain},
    front_end::Ask,
    world::lock,
};

/// It is declared without rules.
pub(super) const PLAIN: u32 = 200;
/// It has priorities and a delivery limit, and some of its messages have a time to live.
pub(super) const WORK: u32 = 201;
/// Nobody consumes it.
pub(super) const EXPIRING: u32 = 202;
/// It is full most of the time.
pub(super) const SHORT: u32 = 203;
/// It has priorities and a length. Nobody consumes it, so the inventory can check both.
pub(super) const RANKED: u32 = 204;
/// The dead-letter queue.
pub(super) const DEAD: u32 = 205;
pub(super) const QUEUES: [u32; 6] = [PLAIN, WORK, EXPIRING, SHORT, RANKED, DEAD];

pub(super) const RANKED_LENGTH: u64 = 30;
pub(super) const MAX_PRIORITY: u8 = 5;
/// Milliseconds that messages live in `EXPIRING`, and at most by a time to live of their own.
pub(super) const TTL: u64 = 400;
/// The longest delay, in milliseconds.
const MAX_DELAY: u64 = 2000;
const BEHIND_DELAY: [u32; 2] = [PLAIN, WORK];

fn attributes(queue: u32) -> QueueAttributes {
    let dead_letters = QueueAttributes {
        dead_letter_exchange: Some(String::new()),
        dead_letter_routing_key: Some(name(DEAD).to_string()),
        ..QueueAttributes::default()
    };
    let refuses = QueueAttributes { overflow: Some(Overflow::RejectPublish), ..QueueAttributes::default() };
    match queue {
        WORK => QueueAttributes { max_priority: Some(MAX_PRIORITY), delivery_limit: Some(1), ..dead_letters },
        EXPIRING => QueueAttributes { message_ttl: Some(TTL), max_length: Some(2), ..dead_letters },
        SHORT => QueueAttributes { max_length: Some(3), order: Some(Order::Lifo), ..refuses },
        RANKED => QueueAttributes { max_length: Some(RANKED_LENGTH), max_priority: Some(MAX_PRIORITY), ..refuses },
        _ => QueueAttributes::default(),
    }
}

/// Returns what a queue is declared with where policies change its rules.
fn attributes_under_policies(queue: u32) -> QueueAttributes {
    let retries = QueueAttributes { dead_letter_strategy: Some(DeadLetterStrategy::AtLeastOnce), ..attributes(queue) };
    match queue {
        // Only a quorum queue takes a delivery limit from a policy. It always has priorities.
        WORK => {
            QueueAttributes { queue_type: Some(QueueType::Quorum), max_priority: None, delivery_limit: None, ..retries }
        }
        EXPIRING => retries,
        _ => attributes(queue),
    }
}

fn delayed_exchange() -> ExchangeName {
    ExchangeName::new("delayed").expect("a word is a name")
}

fn key(queue: u32) -> RoutingKey {
    RoutingKey::new(name(queue).to_string()).expect("a queue's name is a routing key")
}

/// Declares all of it, and returns whether that is known to be done.
pub(super) async fn declare(producer: &Producer<'_>, changes_rules: bool) -> bool {
    let all = async {
        for queue in QUEUES {
            let attributes = if changes_rules { attributes_under_policies(queue) } else { attributes(queue) };
            producer.declare_as(QueueDeclaration { attributes, ..plain(queue) }).await.then_some(())?;
        }
        let exchange = ExchangeDeclaration {
            name: delayed_exchange(),
            kind: ExchangeKind::Direct,
            durable: true,
            auto_delete: false,
            internal: false,
            alternate: None,
            delayed: true,
        };
        producer.connection.ask(|answer| Ask::DeclareExchange(exchange, answer)).await?.then_some(())?;
        for queue in BEHIND_DELAY {
            let (source, arguments) = (delayed_exchange(), Headers::default());
            let binding = BindingDeclaration { source, queue: name(queue), routing_key: key(queue), arguments };
            producer.connection.ask(|answer| Ask::Bind(binding, answer)).await?.then_some(())?;
        }
        Some(())
    };
    matches!(timeout(PATIENCE, all).await, Ok(Some(())))
}

impl Tokens {
    /// Returns a new token for one of these queues, and its message.
    pub(super) fn issue(&self, queues: &[u32], chance: &mut Chance) -> (usize, Message) {
        let (queue, now) = (chance.pick(queues).copied().unwrap_or(PLAIN), self.story.now());
        let mut rules = attributes(queue);
        // A policy may have set these by the time that the token arrives.
        match queue {
            PLAIN if self.changes_rules => rules.max_priority = Some(MAX_PRIORITY),
            WORK if self.changes_rules => rules.message_ttl = Some(TTL),
            _ => {}
        }
        let delay = (BEHIND_DELAY.contains(&queue) && chance.one_in(3)).then(|| 1 + chance.below(MAX_DELAY));
        let ttl = (queue == WORK && chance.one_in(4)).then(|| chance.below(TTL));
        let priority = rules.max_priority.map(|highest| chance.below(u64::from(highest) + 1) as u8);
        let due = delay.map(|delay| now + delay);
        let expiry = ttl.or(rules.message_ttl).map(|ttl| due.unwrap_or(now) + ttl);
        let token = lock(&self.ledger).issue(Token { queue, due: due.unwrap_or(0), expiry });
        let message = Message {
            exchange: if delay.is_some() { delayed_exchange() } else { ExchangeName::default_exchange() },
            routing_key: key(queue),
            properties: Properties::default(),
            body: format!("{token}{}", " ".repeat(chance.below(300) as usize)).into(),
            annotations: Annotations { priority, ttl, delay, ..Annotations::default() }.boxed(),
        };
        (token, message)
    }
}
