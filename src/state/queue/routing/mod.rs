//! From routing keys to queues.
//!
//! | file | which bindings match |
//! |---|---|
//! | `direct.rs` | those whose key equals the routing key |
//! | `fanout.rs` | all |
//! | `topic.rs` | those whose wildcard pattern matches the routing key |
//! | `headers.rs` | those whose arguments match the headers |

mod direct;
mod fanout;
mod headers;
#[cfg(test)]
mod tests;
mod topic;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ferrymq_core::ExchangeKind;

pub use self::headers::{HeaderBinding, HeaderBindings, MatchMode};
use self::{
    direct::Direct,
    fanout::Fanout,
    topic::{PatternNode, TopicPattern},
};

/// The bindings of one exchange that have no arguments; at a headers exchange they match every message. `Q` stands for a
/// destination.
#[derive(Debug)]
pub struct Exchange<Q> {
    kind: ExchangeKind,
    /// All bindings as they were declared: queues by key.
    bindings: BTreeMap<String, BTreeSet<Q>>,
    exact: Direct<Q>,
    /// Only a topic exchange has any.
    patterns: Arc<PatternNode<Q>>,
    everyone: Fanout<Q>,
}

impl<Q: Clone + Ord> Exchange<Q> {
    /// An exchange without bindings.
    #[must_use]
    pub fn new(kind: ExchangeKind) -> Self {
        Self {
            kind,
            bindings: BTreeMap::new(),
            exact: Direct::new(),
            patterns: Arc::default(),
            everyone: Fanout::new(),
        }
    }

    /// Binds a queue. Returns whether the binding is new.
    pub fn bind(&mut self, key: &str, queue: Q) -> bool {
        if !self.bindings.entry(key.to_owned()).or_default().insert(queue.clone()) {
            return false;
        }
        self.everyone.insert(queue.clone());
        match TopicPattern::of(key) {
            Some(pattern) if self.kind == ExchangeKind::Topic => {
                Arc::make_mut(&mut self.patterns).insert(&pattern.words, queue);
            }
            _ => self.exact.insert(key, queue),
        }
        true
    }

    /// Removes a binding. Returns whether it existed.
    pub fn unbind(&mut self, key: &str, queue: Q) -> bool {
        let Some(queues) = self.bindings.get_mut(key) else { return false };
        if !queues.remove(&queue) {
            return false;
        }
        if queues.is_empty() {
            self.bindings.remove(key);
        }
        self.everyone.remove(&queue);
        match TopicPattern::of(key) {
            Some(pattern) if self.kind == ExchangeKind::Topic => {
                Arc::make_mut(&mut self.patterns).remove(&pattern.words, &queue);
            }
            _ => self.exact.remove(key, &queue),
        }
        true
    }

    /// Adds the queues that match `key` to `queues`, without duplicates.
    pub fn route(&self, key: &str, queues: &mut Vec<Q>) {
        self.route_within(usize::MAX, key, queues);
    }

    /// Like `route`, but gives up if the key visits more than about `places` nodes of the pattern tree. Returns whether
    /// all queues were found.
    pub fn route_within(&self, places: usize, key: &str, queues: &mut Vec<Q>) -> bool {
        self.route_without_patterns(key, queues);
        self.patterns.route_within(places, key, queues)
    }

    /// Starts matching `key`. Work that may be slow is left to [`Match::finish`].
    #[must_use]
    pub fn begin_match<'a>(&self, key: &'a str) -> Match<'a, Q> {
        let mut queues = Vec::new();
        self.route_without_patterns(key, &mut queues);
        Match { key, queues, patterns: Arc::clone(&self.patterns) }
    }

    fn route_without_patterns(&self, key: &str, queues: &mut Vec<Q>) {
        match self.kind {
            ExchangeKind::Fanout | ExchangeKind::Headers => self.everyone.route(queues),
            ExchangeKind::Direct | ExchangeKind::Topic => self.exact.route(key, queues),
        }
    }

    /// Returns how many queues are bound with exactly this key or pattern.
    #[must_use]
    pub fn queues_bound_by(&self, key: &str) -> usize {
        self.bindings.get(key).map_or(0, BTreeSet::len)
    }

    /// Whether it has no bindings.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.bindings.is_empty()
    }
}

/// A match in progress, against the bindings that the exchange had when it started. The exchange may change meanwhile.
#[derive(Debug)]
pub struct Match<'a, Q> {
    key: &'a str,
    /// The queues found so far.
    queues: Vec<Q>,
    patterns: Arc<PatternNode<Q>>,
}

impl<Q: Clone + Ord> Match<'_, Q> {
    /// The queues that the message goes to, each once.
    #[must_use]
    pub fn finish(self) -> Vec<Q> {
        let Self { key, mut queues, patterns } = self;
        patterns.route_within(usize::MAX, key, &mut queues);
        queues
    }
}

/// Decrements the count of `key`, and removes it at zero.
fn take_one<K: Ord>(counts: &mut BTreeMap<K, u32>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}
