//! The bindings of each exchange as they are matched, and routing by one key at one exchange.

use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock, RwLockReadGuard, atomic::AtomicU32};

use ferrymq_core::{ExchangeKind, Headers};
use ferrymq_queue::{Exchange, HeaderBinding, HeaderBindings, QueueId};

use crate::{Catalogue, ExtendedBinding, partitions::BoundPartitions, state::target};

/// Comparisons of headers after which a costly match lets a binding change.
const COMPARISONS_AT_ONCE: usize = 512;

/// A queue, and the shard that it is in: for as long as it lives, or until that shard is lost.
pub type Target = (QueueId, u32);

/// The bindings of an exchange. They have a lock of their own, which is taken after the catalogue's: a message is matched with
/// them while others use the catalogue. That waits for this lock when a binding changes, so no costly match holds it.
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

/// Where a binding that matches leads.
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

    /// Returns whether the key has come with this.
    pub(crate) fn bind(&self, key: &str, queue: Target) -> bool {
        let mut exchange = self.queues.write().unwrap_or_else(PoisonError::into_inner);
        exchange.bind(key, queue) && exchange.queues_bound_by(key) == 1
    }

    /// Returns whether the key has gone with this.
    pub(crate) fn unbind(&self, key: &str, queue: Target) -> bool {
        let mut exchange = self.queues.write().unwrap_or_else(PoisonError::into_inner);
        exchange.unbind(key, queue) && exchange.queues_bound_by(key) == 0
    }

    /// A queue is in another shard. No message that is being matched misses it.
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

    /// Adds an extended binding, removes it, or has it lead to another shard. A match that is under way does not miss a moved
    /// queue: it goes through the bindings in order, and a new shard has a higher number.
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

    /// Returns where the bindings without arguments lead; none where that takes more than the bound.
    pub(crate) fn hops_by_key(&self, key: &str, bound: Option<usize>) -> Option<Vec<Hop>> {
        let mut hops = self.extended.get().map_or(Some(Vec::new()), |it| matching(&it.by_key, key, bound))?;
        hops.extend(matching(&self.queues, key, bound)?.into_iter().map(Hop::Queue));
        Some(hops)
    }

    pub(crate) fn matches_headers(&self) -> bool {
        self.extended.get().is_some_and(|it| !read(&it.by_headers).is_empty())
    }

    /// Returns where the bindings with arguments lead; none where that takes more than the bound.
    pub(crate) fn hops_by_headers(&self, headers: &Headers, bound: Option<usize>) -> Option<Vec<Hop>> {
        let (mut hops, mut after, most) = (Vec::new(), None, bound.unwrap_or(COMPARISONS_AT_ONCE));
        loop {
            after = read(&self.extended().by_headers).route(headers, after.as_ref(), most, &mut hops);
            if after.is_none() || bound.is_some() {
                return after.is_none().then_some(hops);
            }
        }
    }

    /// Returns the alternate exchange by policy, which is looked for once at each revision.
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
    /// To a partition that the topic has not: it has so many.
    NoPartition {
        /// The number of partitions.
        partitions: u32,
    },
}

/// The queues that a message goes to, which are found without the catalogue.
#[derive(Debug)]
pub struct Queues {
    /// Those that are bound.
    pub(crate) bound: Option<Arc<Bindings>>,
    /// The one that is named, or the partition.
    pub(crate) one: Option<Target>,
    /// What becomes of partitions among those that are bound.
    pub(crate) partitions: BoundPartitions,
}

impl Queues {
    /// The same, but for the partition, and for those that are bound in its place.
    pub fn without_partition(self) -> Self {
        let partitions = match self.partitions {
            BoundPartitions::InPlace(own) => BoundPartitions::PassedOver(own),
            other => other,
        };
        Self { bound: self.bound, one: None, partitions }
    }

    /// Returns all of them for a message with this key, each once. This can take milliseconds, and holds no lock meanwhile.
    pub fn find(&self, key: &str) -> Vec<Target> {
        let bound = self.bound.as_ref().and_then(|bound| matching(&bound.queues, key, None));
        self.with_one(bound.unwrap_or_default())
    }

    /// The same at once, unless the key leads to more than so many places among the patterns.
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
    /// Where a message goes. Of a topic's partitions it is the one that is wanted; else, at a direct exchange, those that are
    /// bound by the key; else the key's, and where there is no key the next in turn. Costs the same whatever is bound: who may
    /// not publish is refused before that is looked at.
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

/// Matches a key. Returns none where that takes more places than the bound; without a bound, it releases the lock first.
fn matching<Q: Clone + Ord>(exchange: &RwLock<Exchange<Q>>, key: &str, bound: Option<usize>) -> Option<Vec<Q>> {
    let Some(places) = bound else {
        let begun = read(exchange).begin_match(key);
        return Some(begun.finish());
    };
    let mut found = Vec::new();
    read(exchange).route_within(places, key, &mut found).then_some(found)
}
