//! The effective attributes of queues, and their revisions.
//!
//! Attributes are derived when they are first read, and cached. So no command matches a pattern, or visits all queues.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use ferrymq_core::{MAX_DELAY, MAX_TTL, QueueAttributes, QueueType, RoutingKey};
use ferrymq_queue::QueueId;
use serde::{Deserialize, Serialize};

use crate::{Catalogue, Policy, PolicyKind, TextKey, policy::Object, texts};

const QUORUM_DELIVERY_LIMIT: i64 = 20;
const QUORUM_CONSUMER_TIMEOUT: u64 = 30 * 60 * 1000;

/// A queue's configuration for its shard. Of two configurations, the one with the higher revision wins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Configuration {
    /// It rises whenever the attributes may have changed, and is never 0.
    pub revision: u64,
    /// The effective attributes. They may be empty.
    pub attributes: QueueAttributes,
}

/// How far [`Catalogue::reconfigured_in`] has reported. The default is before everything.
#[derive(Debug, Clone, Copy, Default)]
pub struct RevisionCursor {
    revision: u64,
    last_queue: u64,
}

/// A queue's declared attributes. They are kept as long as the queue exists, so that its revision never decreases.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct QueueRules {
    revision: u64,
    pub(crate) arguments: QueueAttributes,
    /// From the last topic that declared the queue. They outlast the topic, as its bindings do.
    pub(crate) of_topic: QueueAttributes,
    /// Every attribute that a topic has ever set: clients may still declare an earlier value.
    pub(crate) ever_of_topic: QueueAttributes,
}

impl QueueRules {
    /// Returns about how much memory they take, with the copies in the cache and in the shard.
    pub(crate) fn bytes(&self) -> u64 {
        const EACH: usize = 1536;
        const COPIES: usize = 4;
        let all = [&self.arguments, &self.ever_of_topic].into_iter();
        let names = all.flat_map(|it| [&it.dead_letter_exchange, &it.dead_letter_routing_key]).flatten();
        (EACH + COPIES * names.map(String::len).sum::<usize>()) as u64
    }

    /// Removes the dead-letter key from arguments or policies whose exchange the topic replaces: the new one may not route it.
    fn without_replaced_key(&self, mut other: QueueAttributes) -> QueueAttributes {
        if let (Some(own), Some(replaced)) = (&self.of_topic.dead_letter_exchange, &other.dead_letter_exchange)
            && own != replaced
        {
            other.dead_letter_routing_key = None;
        }
        other
    }
}

type ByQueue = HashMap<QueueId, Option<Arc<Configuration>>>;

/// A cache of the derived configurations that are still valid.
#[derive(Default)]
pub(crate) struct Configurations(Mutex<ByQueue>);

impl Configurations {
    pub(crate) fn lock(&self) -> MutexGuard<'_, ByQueue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Catalogue {
    /// Returns false if no queue has attributes. It performs no lookup.
    #[inline]
    pub fn may_have_attributes(&self) -> bool {
        !self.extensions.queues.is_empty() || !self.extensions.policies.is_empty()
    }

    /// Returns a queue's effective attributes. Returns `None` for a log, for an internal queue, and if nothing could
    /// ever have given it any. The first call after a change matches the policies; later ones are one lookup.
    pub fn configuration(&self, queue: QueueId) -> Option<Arc<Configuration>> {
        if !self.may_have_attributes() {
            return None;
        }
        let mut cache = self.configurations.lock();
        if let Some(known) = cache.get(&queue) {
            return known.clone();
        }
        self.queue_by_id(queue)?;
        let derived = self
            .revision_of(queue)
            .map(|revision| Arc::new(Configuration { revision, attributes: self.derive(queue) }));
        cache.insert(queue, derived.clone());
        derived
    }

    /// Returns the configuration, if any, to send to a shard that has `revision` and `held` for a queue. A queue that
    /// was never configured has revision 0. Call this again whenever the shard applies a configuration, which may have
    /// been stale.
    pub fn correction(&self, queue: QueueId, revision: u64, held: &QueueAttributes) -> Option<Configuration> {
        let (wanted, none) = (self.configuration(queue), QueueAttributes::default());
        let (wanted_revision, attributes) = wanted.as_ref().map_or((0, &none), |it| (it.revision, &it.attributes));
        if attributes == held || revision >= self.revision() {
            return None;
        }
        self.queue_by_id(queue)?;
        // After a restore or a recovery, a shard may hold a revision of a history that this catalogue has lost.
        let revision = if wanted_revision > revision { wanted_revision } else { self.revision() };
        Some(Configuration { revision, attributes: attributes.clone() })
    }

    /// Returns the queues of a shard whose attributes may have changed since `cursor`, and advances it. It matches no
    /// pattern, and returns at once if nothing has changed.
    pub fn reconfigured_in(&self, shard: u32, cursor: &mut RevisionCursor) -> Vec<QueueId> {
        let now = RevisionCursor { revision: self.revision(), last_queue: self.records.next_queue };
        let before = std::mem::replace(cursor, now);
        if before.revision == now.revision || !self.may_have_attributes() {
            return Vec::new();
        }
        let queues = self.queues_in_shard.get(&shard).into_iter().flatten().filter_map(|id| QueueId::new(*id));
        queues
            .filter(|id| self.revision_of(*id).is_some_and(|it| it > before.revision || id.get() > before.last_queue))
            .collect()
    }

    /// Returns what a queue's topic and its arguments set, without policies and defaults.
    pub fn declared_attributes(&self, queue: QueueId) -> QueueAttributes {
        let rules = self.extensions.queues.get(&queue.get());
        rules
            .map(|rules| rules.of_topic.clone().or(rules.without_replaced_key(rules.arguments.clone())))
            .unwrap_or_default()
    }

    /// Returns the policy or the operator policy that applies to a queue.
    pub fn policy_of_queue(&self, queue: QueueId, kind: PolicyKind) -> Option<&Policy> {
        let (host, name, _) = self.queue_by_id(queue).filter(|_| self.takes_attributes(queue))?;
        let queue_type = self.declared_attributes(queue).queue_type.unwrap_or(QueueType::Classic);
        self.extensions.policies.get(host)?.applying(kind, Object::Queue(queue_type), name)
    }

    /// The revision includes the queue counter, because a restore or a recovery skips many queue numbers, even below
    /// level 9. So it is above every revision that a shard can hold.
    fn revision(&self) -> u64 {
        self.records.next_queue.saturating_add(self.extensions.changes)
    }

    pub(crate) fn next_revision(&mut self) -> u64 {
        self.extensions.changes = self.extensions.changes.saturating_add(1);
        self.revision()
    }

    pub(crate) fn change_queue_rules(&mut self, queue: u64, change: impl FnOnce(&mut QueueRules)) {
        let mut rules = self.remove_queue_rules(queue).unwrap_or_default();
        change(&mut rules);
        rules.revision = self.next_revision();
        self.named_bytes += rules.bytes();
        self.extensions.queues.insert(queue, rules);
    }

    pub(crate) fn remove_queue_rules(&mut self, queue: u64) -> Option<QueueRules> {
        texts::store(self, TextKey::Queue(queue), None);
        self.configurations.lock().remove(&QueueId::new(queue)?);
        let rules = self.extensions.queues.remove(&queue)?;
        self.named_bytes = self.named_bytes.saturating_sub(rules.bytes());
        Some(rules)
    }

    fn takes_attributes(&self, queue: QueueId) -> bool {
        self.log(queue).is_none() && !self.is_internal_queue(queue.get())
    }

    fn revision_of(&self, queue: QueueId) -> Option<u64> {
        let (host, ..) = self.queue_by_id(queue).filter(|_| self.takes_attributes(queue))?;
        let own = self.extensions.queues.get(&queue.get()).map(|rules| rules.revision);
        own.max(self.extensions.policies.get(host).map(|policies| policies.revision))
    }

    fn derive(&self, queue: QueueId) -> QueueAttributes {
        let of = |kind| self.policy_of_queue(queue, kind).map(|it| it.attributes.clone()).unwrap_or_default();
        let mut of_policies = merge(of(PolicyKind::Operator), of(PolicyKind::Regular));
        if let Some(rules) = self.extensions.queues.get(&queue.get()) {
            of_policies = rules.without_replaced_key(of_policies);
        }
        let overflow = of_policies.overflow;
        let mut all = merge(self.declared_attributes(queue), of_policies);
        if all.queue_type == Some(QueueType::Quorum) {
            all.overflow = overflow.or(all.overflow);
            all.delivery_limit.get_or_insert(QUORUM_DELIVERY_LIMIT);
            all.consumer_timeout.get_or_insert(QUORUM_CONSUMER_TIMEOUT);
        } else {
            // Classic is the default: a queue that only says so needs no configuration.
            all.queue_type = None;
        }
        all
    }
}

/// Takes the lower of each limit, and otherwise what the first sets.
fn merge(first: QueueAttributes, second: QueueAttributes) -> QueueAttributes {
    let lower = |one: Option<u64>, other: Option<u64>| one.into_iter().chain(other).min();
    let delivery_limits = first.delivery_limit.into_iter().chain(second.delivery_limit);
    QueueAttributes {
        message_ttl: lower(first.message_ttl, second.message_ttl),
        expires: lower(first.expires, second.expires),
        max_length: lower(first.max_length, second.max_length),
        max_length_bytes: lower(first.max_length_bytes, second.max_length_bytes),
        consumer_timeout: lower(first.consumer_timeout, second.consumer_timeout),
        // A negative number is no limit.
        delivery_limit: delivery_limits.min_by_key(|limit| (*limit < 0, *limit)),
        ..first.or(second)
    }
}

/// Checks the ranges of attributes that no front end has checked.
pub(crate) fn check_attributes(attributes: &QueueAttributes) -> Result<(), String> {
    for (key, value, least, most) in [
        ("message-ttl", attributes.message_ttl, 0, MAX_TTL),
        ("expires", attributes.expires, 1, MAX_TTL),
        ("consumer-timeout", attributes.consumer_timeout, 1, MAX_TTL),
        ("delay", attributes.delay, 0, MAX_DELAY),
    ] {
        if value.is_some_and(|value| !(least..=most).contains(&value)) {
            return Err(format!("{key} must be from {least} to {most} milliseconds"));
        }
    }
    for name in [&attributes.dead_letter_exchange, &attributes.dead_letter_routing_key].into_iter().flatten() {
        RoutingKey::new(name.as_str())
            .map_err(|error| format!("the dead-letter exchange or key is invalid: {error}"))?;
    }
    Ok(())
}
