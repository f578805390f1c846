//! The bindings of each exchange as they are matched, and routing by one key at one exchange.

use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock, RwLockReadGuard, atomic::AtomicU32};

use ferrymq_core::{ExchangeKind, Headers};
use ferrymq_queue::{Exchange, HeaderBinding, HeaderBindings, QueueId};

use crate::{Catalogue, ExtendedBinding, partitions::BoundPartitions, state::target};

/// After this many header comparisons, a costly match releases the lock so that bindings can change.
const COMPARISONS_AT_ONCE: usize = 512;

/// A queue and its shard. A queue stays in its shard for life, unless that shard is lost.
pub type Target = (QueueId, u32);

/// The bindings of an exchange. They have their own lock, taken after the catalogue's, so matching a message does not
/// block the catalogue. The catalogue waits for this lock when a binding changes, so no costly match may hold it.
#[derive(Debug)]
pub(crate) struct Bindings {
    pub(crate) kind: ExchangeKind,
    queues: RwLock<Exchange<Target>>,
    /// Set once the exchange has arguments or an extended binding. Its messages take a walk from then on.
    extended: OnceLock<Box<Extended>>,
    /// The alternate exchange by policy, and the revision of the policies that it was found at.
    alternate: Mutex<(u64, Option<Arc<str>>)>,
}

#[derive(Debug)]
struct Extended {
    by_key: RwLock<Exchange<Hop>>,
    by_headers: RwLock<HeaderBindings<Hop>>,
}

/// The destination of a matching binding.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hop {
    Queue(Target),
    Exchange(Arc<str>),
}

impl Bindings {
    pub(crate) fn new(kind: ExchangeKind) -> Arc<Self> {
        Arc::new(Self {
            kind,
            queues: RwLock::new(Exchange::new(kind)),
            extended: OnceLock::new(),
            alternate: Mutex::default(),
        })
    }

    /// Returns whether this added the first binding with `key`.
    pub(crate) fn bind(&self, key: &str, queue: Target) -> bool {
        let mut exchange = self.queues.write().unwrap_or_else(PoisonError::into_inner);
        exchange.bind(key, queue) && exchange.queues_bound_by(key) == 1
    }

    /// Returns whether this removed the last binding with `key`.
    pub(crate) fn unbind(&self, key: &str, queue: Target) -> bool {
        let mut exchange = self.queues.write().unwrap_or_else(PoisonError::into_inner);
        exchange.unbind(key, queue) && exchange.queues_bound_by(key) == 0
    }

    /// Points a binding at its queue's new shard. No concurrent match misses the queue.
    pub(crate) fn moved(&self, key: &str, (queue, from): Target, to: u32) {
        let mut exchange = self.queues.write().unwrap_or_else(PoisonError::into_inner);
        if exchange.unbind(key, (queue, from)) {
            exchange.bind(key, (queue, to));
        }
    }

    pub(crate) fn queues_bound_by(&self, key: &str) -> usize {
        read(&self.queues).queues_bound_by(key)
    }

    pub(crate) fn is_unused(&self) -> bool {
        read(&self.queues).is_unused()
            && !self.matches_headers()
            && self.extended.get().is_none_or(|it| read(&it.by_key).is_unused())
    }

    pub(crate) fn is_extended(&self) -> bool {
        self.extended.get().is_some()
    }

    /// Makes its messages take a walk.
    pub(crate) fn extend(&self) {
        self.extended();
    }

    fn extended(&self) -> &Extended {
        self.extended.get_or_init(|| {
            Box::new(Extended { by_key: RwLock::new(Exchange::new(self.kind)), by_headers: RwLock::default() })
        })
    }

    /// Adds an extended binding, removes it, or points it at another shard. A match in progress does not miss a moved
    /// queue: it visits the bindings in order, and a new shard has a higher number.
    pub(crate) fn rebind(&self, binding: &ExtendedBinding, from: Option<Hop>, to: Option<Hop>) {
        let ExtendedBinding { key, arguments, .. } = binding;
        if arguments.is_empty() {
            let mut all = self.extended().by_key.write().unwrap_or_else(PoisonError::into_inner);
            if let Some(hop) = from {
                all.unbind(key, hop);
            }
            if let Some(hop) = to {
                all.bind(key, hop);
            }
        } else {
            let with = |destination| HeaderBinding { destination, key: key.clone(), arguments: arguments.clone() };
            let mut all = self.extended().by_headers.write().unwrap_or_else(PoisonError::into_inner);
            if let Some(hop) = from {
                all.unbind(&with(hop));
            }
            if let Some(hop) = to {
                all.bind(with(hop));
            }
        }
    }

    /// Returns the destinations of the matching bindings without arguments, or `None` if matching exceeds `bound`.
    pub(crate) fn hops_by_key(&self, key: &str, bound: Option<usize>) -> Option<Vec<Hop>> {
        let mut hops = self.extended.get().map_or(Some(Vec::new()), |it| matching(&it.by_key, key, bound))?;
        hops.extend(matching(&self.queues, key, bound)?.into_iter().map(Hop::Queue));
        Some(hops)
    }

    pub(crate) fn matches_headers(&self) -> bool {
        self.extended.get().is_some_and(|it| !read(&it.by_headers).is_empty())
    }

    /// Returns the destinations of the matching bindings with arguments, or `None` if matching exceeds `bound`.
    pub(crate) fn hops_by_headers(&self, headers: &Headers, bound: Option<usize>) -> Option<Vec<Hop>> {
        let (mut hops, mut after, most) = (Vec::new(), None, bound.unwrap_or(COMPARISONS_AT_ONCE));
        loop {
            after = read(&self.extended().by_headers).route(headers, after.as_ref(), most, &mut hops);
            if after.is_none() || bound.is_some() {
                return after.is_none().then_some(hops);
            }
        }
    }

    /// Returns the alternate exchange set by policy. Calls `find` once per revision.
    pub(crate) fn alternate_at(&self, revision: u64, find: impl FnOnce() -> Option<Arc<str>>) -> Option<Arc<str>> {
        let mut known = self.alternate.lock().unwrap_or_else(PoisonError::into_inner);
        if known.0 != revision {
            *known = (revision, find());
        }
        known.1.clone()
    }
}

/// Where a message goes.
#[derive(Debug)]
pub enum Routed {
    /// There is no such exchange.
    NoExchange,
    /// Clients may not publish to it.
    Internal,
    /// To these queues.
    To(Queues),
    /// The topic does not have the requested partition.
    NoPartition {
        /// The number of partitions.
        partitions: u32,
    },
}

/// The queues that a message goes to, which are found without the catalogue.
#[derive(Debug)]
pub struct Queues {
    /// The exchange's bindings.
    pub(crate) bound: Option<Arc<Bindings>>,
    /// The queue that the key names, or the chosen partition.
    pub(crate) one: Option<Target>,
    /// How to treat partitions among the bound queues.
    pub(crate) partitions: BoundPartitions,
}

impl Queues {
    /// Excludes the chosen partition, and any bound partitions that would replace it.
    pub fn without_partition(self) -> Self {
        let partitions = match self.partitions {
            BoundPartitions::InPlace(own) => BoundPartitions::PassedOver(own),
            other => other,
        };
        Self { bound: self.bound, one: None, partitions }
    }

    /// Returns all queues for a message with `key`, without duplicates. This can take milliseconds, and holds no lock
    /// meanwhile.
    pub fn find(&self, key: &str) -> Vec<Target> {
        let bound = self.bound.as_ref().and_then(|bound| matching(&bound.queues, key, None));
        self.with_one(bound.unwrap_or_default())
    }

    /// Like `find`, but fast: returns `None` if the key visits more than `places` nodes of the pattern tree.
    pub fn find_within(&self, places: usize, key: &str) -> Option<Vec<Target>> {
        let queues =
            self.bound.as_ref().map_or(Some(Vec::new()), |bound| matching(&bound.queues, key, Some(places)))?;
        Some(self.with_one(queues))
    }

    pub(crate) fn with_one(&self, mut queues: Vec<Target>) -> Vec<Target> {
        match &self.partitions {
            BoundPartitions::InPlace(own) if queues.iter().any(|(queue, _)| own.contains(queue)) => return queues,
            BoundPartitions::PassedOver(own) => queues.retain(|(queue, _)| !own.contains(queue)),
            BoundPartitions::InPlace(_) | BoundPartitions::AsAnyQueue => {}
        }
        queues.extend(self.one.filter(|one| !queues.contains(one)));
        queues
    }
}

impl Catalogue {
    /// Routes a message. Among a topic's partitions it chooses the requested one; else, at a direct exchange, those
    /// bound by the key; else the key's partition, or round-robin if there is no key. The cost does not depend on the
    /// bindings: a client that may not publish is refused before they are matched.
    pub fn route(&self, (host, exchange, key): (&str, &str, &str), partition: Option<u32>, turn: &AtomicU32) -> Routed {
        let Some(content) = self.records.virtual_hosts.get(host) else { return Routed::NoExchange };
        if exchange.is_empty() {
            let one = content.queues.get(key).filter(|queue| !self.is_hidden(key, queue)).and_then(target);
            return Routed::To(Queues { bound: None, one, partitions: BoundPartitions::AsAnyQueue });
        }
        let Some(bound) = self.routes.get(host).and_then(|routes| routes.get(exchange)) else {
            return Routed::NoExchange;
        };
        let record = content.exchanges.get(exchange);
        if record.is_some_and(|record| record.internal) {
            return Routed::Internal;
        }
        let is_direct = record.is_some_and(|record| record.kind == ExchangeKind::Direct);
        match self.partitions.partition_for((host, exchange, key), is_direct, partition, turn) {
            Ok((one, partitions)) => Routed::To(Queues { bound: Some(bound.clone()), one, partitions }),
            Err(partitions) => Routed::NoPartition { partitions },
        }
    }

    pub(crate) fn route_of(&self, host: &str, exchange: &str) -> Option<&Arc<Bindings>> {
        self.routes.get(host)?.get(exchange)
    }
}

fn read<T>(lock: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    lock.read().unwrap_or_else(PoisonError::into_inner)
}

/// Matches a key. Returns `None` if that visits more pattern nodes than `bound`. Without a bound, releases the lock
/// first.
fn matching<Q: Clone + Ord>(exchange: &RwLock<Exchange<Q>>, key: &str, bound: Option<usize>) -> Option<Vec<Q>> {
    let Some(places) = bound else {
        let begun = read(exchange).begin_match(key);
        return Some(begun.finish());
    };
    let mut found = Vec::new();
    read(exchange).route_within(places, key, &mut found).then_some(found)
}
