//! Routing that needs more than one key at one exchange: CC and BCC, headers, other exchanges, and delays.
//!
//! A walk visits each exchange once. It needs the catalogue only to look up exchanges, a few at a time, and matches without it.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use ferrymq_core::{Death, ExchangeKind, HeaderReader, HeaderValue, Headers, Message, Properties, RoutingKey};
use ferrymq_queue::QueueId;

use crate::{
    Catalogue, Queues, Routed, Target,
    routes::{Bindings, Hop},
    state::target,
};

/// How many exchanges, or queues of the default exchange, are looked up each time the catalogue is locked.
const LOOKUPS_AT_ONCE: usize = 32;
/// A walk is costly if it needs more matches than this. A match is one key at one exchange.
const CHEAP_MATCHES: usize = 32;
/// A message is refused if it needs more matches than this.
const MOST_MATCHES: usize = 1 << 16;

/// How the queues of a published message are found.
#[derive(Debug)]
pub enum Routing {
    /// By its key at its exchange; or it is refused.
    Plain(Routed),
    /// By a walk.
    Walk(Box<Walk>),
}

/// Where a message goes. Each queue is named once.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Destinations {
    /// Queues that get it now.
    pub queues: Vec<Target>,
    /// Internal queues of delayed exchanges, which keep it for its delay.
    pub delayed: Vec<Target>,
}

/// What a walk needs next.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing: it is over.
    Done(Destinations),
    /// A call of [`Catalogue::look_up`].
    LookUp,
    /// A call of [`Walk::advance`] without a bound, on a thread that may be busy for long.
    Costly,
    /// Nothing: its keys times its exchanges are more than 65,536, and the message is to be refused.
    TooWide,
}

/// The state of routing one message through exchanges.
#[derive(Debug)]
pub struct Walk {
    host: String,
    /// The routing key first, which alone chooses partitions.
    keys: Vec<RoutingKey>,
    properties: Properties,
    reader: HeaderReader,
    headers: Option<Headers>,
    /// The first and the last death of a dead letter.
    deaths: [Option<Death>; 2],
    has_delay: bool,
    /// The partition that the publisher named; it counts at the first exchange only.
    partition: Option<u32>,
    turn: u32,
    stored_in: HashSet<QueueId>,
    gone: BTreeSet<QueueId>,
    seen: BTreeSet<Arc<str>>,
    to_look_up: Vec<Arc<str>>,
    /// Keys that the default exchange has yet to look up.
    queue_names: Vec<RoutingKey>,
    to_visit: Vec<Visit>,
    matches: usize,
    has_missed: bool,
    queues: BTreeMap<QueueId, u32>,
    delayed: Vec<Target>,
}

/// An exchange that was looked up.
#[derive(Debug)]
struct Visit {
    route: Arc<Bindings>,
    queues: Queues,
    partitions: Option<Arc<BTreeSet<QueueId>>>,
    alternate: Option<Arc<str>>,
}

impl Catalogue {
    /// Routes a message that a client publishes. One that needs no walk costs what [`Self::route`] does.
    pub fn route_message(
        &self,
        host: &str,
        message: &Message,
        partition: Option<u32>,
        turn: &AtomicU32,
        reader: HeaderReader,
    ) -> Routing {
        let (exchange, turn_before) = (message.exchange.as_str(), turn.load(Ordering::Relaxed));
        let routed = self.route((host, exchange, message.routing_key.as_str()), partition, turn);
        let Routed::To(queues) = &routed else { return Routing::Plain(routed) };
        let has_copies = message.annotations.as_ref().is_some_and(|it| !it.cc.is_empty() || !it.bcc.is_empty());
        let leads_on =
            |route: &Arc<Bindings>| route.is_extended() || self.alternate_by_policy(host, exchange, route).is_some();
        if !has_copies && !queues.bound.as_ref().is_some_and(leads_on) {
            return Routing::Plain(routed);
        }
        if message.routing_key.is_empty() {
            // One turn for the message, however many topics it passes.
            turn.store(turn_before.wrapping_add(1), Ordering::Relaxed);
        }
        Routing::Walk(self.begin(exchange, Walk { partition, ..Walk::new(host, message, turn_before, reader) }))
    }

    /// Routes a dead letter from the exchange that it names, which may be internal or missing. `turn` chooses the
    /// partition if the message has no key.
    pub fn route_dead_letter(&self, host: &str, message: &Message, turn: u32, reader: HeaderReader) -> Box<Walk> {
        self.begin(message.exchange.as_str(), Walk::new(host, message, turn, reader))
    }

    /// Routes a message whose delay is over from the exchange that owns `queue`. Returns `None` if this copy has no
    /// such exchange. No exchange delays the message again.
    pub fn route_due(&self, queue: QueueId, message: &Message, turn: u32, reader: HeaderReader) -> Option<Box<Walk>> {
        let (host, exchange) = self.delayed_exchange_of(queue)?;
        Some(self.begin(exchange, Walk { has_delay: false, ..Walk::new(host, message, turn, reader) }))
    }

    /// Looks up some of the exchanges that a walk has reached.
    pub fn look_up(&self, walk: &mut Walk) {
        for _ in 0..LOOKUPS_AT_ONCE {
            if let Some(name) = walk.queue_names.pop() {
                let queue = self.client_queue(&walk.host, name.as_str()).and_then(target);
                walk.has_missed |= queue.is_none();
                walk.queues.extend(queue);
                continue;
            }
            let Some(name) = walk.to_look_up.pop() else { return };
            if name.is_empty() {
                walk.queue_names.clone_from(&walk.keys);
            } else if walk.has_delay
                && let Some(queue) = self.delay_queue(&walk.host, &name)
            {
                walk.delayed.push(queue);
            } else {
                walk.to_visit.extend(self.visit(walk, &name));
            }
            walk.partition = None;
        }
    }

    fn begin(&self, exchange: &str, mut walk: Walk) -> Box<Walk> {
        walk.reach(exchange.into());
        self.look_up(&mut walk);
        Box::new(walk)
    }

    fn visit(&self, walk: &Walk, name: &str) -> Option<Visit> {
        let (host, turn) = (walk.host.as_str(), AtomicU32::new(walk.turn));
        let route = self.route_of(host, name)?;
        let (at, is_direct) = ((host, name, walk.keys.first()?.as_str()), route.kind == ExchangeKind::Direct);
        let (one, partitions) = self.partitions.partition_for(at, is_direct, walk.partition, &turn).ok()?;
        let alternate = self.exchange_arguments(host, name).alternate.map(Arc::from);
        Some(Visit {
            route: route.clone(),
            queues: Queues { bound: None, one, partitions },
            partitions: self.partitions.queues_of(host, name),
            alternate: alternate.or_else(|| self.alternate_by_policy(host, name, route)),
        })
    }

    fn alternate_by_policy(&self, host: &str, name: &str, route: &Bindings) -> Option<Arc<str>> {
        if !self.has_alternate_policy {
            return None;
        }
        let revision = self.extensions.policies.get(host)?.revision;
        route.alternate_at(revision, || self.policy_of_exchange(host, name)?.alternate().map(Arc::from))
    }
}

impl Walk {
    fn new(host: &str, message: &Message, turn: u32, reader: HeaderReader) -> Self {
        let copies = message.annotations.iter().flat_map(|it| it.cc.iter().chain(&it.bcc));
        let deaths = message.annotations.as_ref().map(|it| it.deaths.as_slice()).unwrap_or_default();
        Self {
            host: host.to_owned(),
            keys: std::iter::once(&message.routing_key).chain(copies).cloned().collect(),
            properties: message.properties.clone(),
            reader,
            headers: None,
            deaths: [deaths.iter().find(|death| death.is_first).cloned(), deaths.first().cloned()],
            has_delay: message.annotations.as_ref().is_some_and(|it| it.delay.is_some_and(|delay| delay > 0)),
            partition: None,
            turn,
            stored_in: HashSet::new(),
            gone: BTreeSet::new(),
            seen: BTreeSet::new(),
            to_look_up: Vec::new(),
            queue_names: Vec::new(),
            to_visit: Vec::new(),
            matches: 0,
            has_missed: false,
            queues: BTreeMap::new(),
            delayed: Vec::new(),
        }
    }

    /// Sets the queues that already store a message that is being rerouted. A topic that has it in one partition gets
    /// it in no other.
    pub fn set_stored_in(&mut self, queues: HashSet<QueueId>) {
        self.stored_in = queues;
    }

    /// Names queues that their shards have deleted, and that the catalogue may still have. They do not keep the message from an
    /// alternate exchange.
    pub fn set_gone(&mut self, queues: BTreeSet<QueueId>) {
        self.gone = queues;
    }

    /// Returns whether it took an alternate exchange, or found no queue of a name. A newer copy of the catalogue may have the
    /// binding or the queue.
    pub fn has_missed(&self) -> bool {
        self.has_missed
    }

    /// Returns whether the message's headers were needed. If not, its properties had no influence.
    pub fn has_read_headers(&self) -> bool {
        self.headers.is_some()
    }

    /// Matches the message at the exchanges that were looked up. With a `bound`, stops before a match that needs more
    /// than about that many pattern nodes or header comparisons.
    pub fn advance(&mut self, bound: Option<usize>) -> Step {
        while let Some(visit) = self.to_visit.pop() {
            let ignores_keys = matches!(visit.route.kind, ExchangeKind::Fanout | ExchangeKind::Headers);
            let keys = if ignores_keys { 1 } else { self.keys.len() };
            if self.matches + keys > MOST_MATCHES {
                return Step::TooWide;
            }
            let may_try = bound.is_none() || self.matches + keys <= CHEAP_MATCHES;
            let Some(hops) = may_try.then(|| self.hops(&visit.route, keys, bound)).flatten() else {
                self.to_visit.push(visit);
                return Step::Costly;
            };
            self.matches += keys;
            self.follow(visit, hops);
        }
        if !self.to_look_up.is_empty() || !self.queue_names.is_empty() {
            return Step::LookUp;
        }
        let queues = std::mem::take(&mut self.queues).into_iter().collect();
        Step::Done(Destinations { queues, delayed: std::mem::take(&mut self.delayed) })
    }

    fn hops(&mut self, route: &Bindings, keys: usize, bound: Option<usize>) -> Option<BTreeSet<Hop>> {
        let mut hops = BTreeSet::new();
        for key in self.keys.iter().take(keys) {
            hops.extend(route.hops_by_key(key.as_str(), bound)?);
        }
        if route.matches_headers() {
            let headers =
                self.headers.get_or_insert_with(|| with_deaths((self.reader)(&self.properties), &self.deaths));
            hops.extend(route.hops_by_headers(headers, bound)?);
        }
        Some(hops)
    }

    fn follow(&mut self, visit: Visit, mut hops: BTreeSet<Hop>) {
        let Visit { mut queues, partitions, alternate, .. } = visit;
        hops.retain(|hop| !matches!(hop, Hop::Queue((queue, _)) if self.gone.contains(queue)));
        queues.one = queues.one.filter(|(queue, _)| !self.gone.contains(queue));
        if let Some(alternate) = alternate.filter(|_| hops.is_empty() && queues.one.is_none()) {
            self.has_missed = true;
            self.reach(alternate);
        }
        let mut bound = Vec::new();
        for hop in hops {
            match hop {
                Hop::Queue(queue) => bound.push(queue),
                Hop::Exchange(name) => self.reach(name),
            }
        }
        let is_stored = partitions.is_some_and(|own| self.stored_in.iter().any(|queue| own.contains(queue)));
        let queues = if is_stored { queues.without_partition() } else { queues };
        self.queues.extend(queues.with_one(bound));
    }

    fn reach(&mut self, exchange: Arc<str>) {
        if self.seen.insert(exchange.clone()) {
            self.to_look_up.push(exchange);
        }
    }
}

/// Adds the headers `x-first-death-…` and `x-last-death-…`. Bindings match them, and the stored properties do not have them.
fn with_deaths(mut headers: Headers, deaths: &[Option<Death>; 2]) -> Headers {
    for (which, death) in ["first", "last"].into_iter().zip(deaths) {
        let Some(Death { reason, queue, exchange, .. }) = death else { continue };
        for (field, text) in [("reason", reason.as_str()), ("queue", queue.as_str()), ("exchange", exchange.as_str())] {
            headers.insert(format!("x-{which}-death-{field}"), HeaderValue::Text(text.into()));
        }
    }
    headers
}
