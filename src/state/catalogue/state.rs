//! The catalogue, and the indexes derived from its records.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use ferrymq_queue::QueueId;

use super::attributes::Configurations;
use super::bindings::Destination;
use super::comparisons::Comparisons;
use super::declared::Declared;
use super::extensions::Extensions;
use super::logs::LogRecords;
use super::partitions::Partitions;
use super::parts::Parts;
use super::records::{BindingRecord, ExchangeRecord, Owner, QueueRecord, Records, VirtualHostRecords};
use super::restoration::Restoration;
use super::routes::{Bindings, Target};
use super::users::{DeclaredUsers, UserIndex};

/// The cluster's metadata. Only [`Catalogue::apply`] changes it, identically on every node.
#[derive(Default)]
pub struct Catalogue {
    /// Nodes, shards, virtual hosts, users and topics.
    pub records: Records,
    /// Logs and partitions.
    pub logs: LogRecords,
    /// Nodes that are being drained.
    pub draining: BTreeSet<u64>,
    /// Users that somebody declared; the others may do everything.
    pub users: DeclaredUsers,
    /// The source of the restore, if the cluster was created from a backup.
    pub restoration: Option<Restoration>,
    /// Maps each replacement shard to the shard whose surviving data it must start from.
    pub heirs: BTreeMap<u32, u32>,
    /// The last level that the cluster was raised to; 0 if it never was.
    pub level: u32,
    /// Whether this copy has seen a non-exclusive auto-delete queue. Not saved, and no command depends on it.
    pub wants_renewal: bool,
    /// Shards that have had no leader since the loss of most nodes, or of the node that was rebuilding them from
    /// surviving data. If such a shard cannot regain a majority, it continues with the surviving data, as a person has
    /// decided for all of them.
    pub given_up: BTreeSet<u32>,
    /// Logs that may have lost their tails, each with the last message number that it skips.
    pub(crate) skipped: BTreeMap<u64, u64>,
    /// The parts received so far of the catalogue to restore; `None` once the cluster is formed.
    pub(crate) parts: Option<Parts>,
    pub(crate) user_index: UserIndex,
    pub(crate) partitions: Partitions,
    pub(crate) comparisons: Comparisons,
    pub(crate) extensions: Extensions,
    pub(crate) configurations: Configurations,
    /// Some policy sets an alternate exchange.
    pub(crate) has_alternate_policy: bool,
    /// Virtual host and name of each delayed exchange, by the number of its queue.
    pub(crate) delay_queues: HashMap<u64, (String, String)>,
    /// Virtual host, destination and source of the extended bindings.
    pub(crate) sources: BTreeSet<(String, Destination, String)>,
    pub(crate) routes: HashMap<String, HashMap<String, Arc<Bindings>>>,
    names: HashMap<QueueId, (String, String)>,
    /// The approximate memory used by all bindings.
    pub binding_bytes: u64,
    /// The approximate memory used by all exchanges and queues, their rules, and the policies.
    pub(crate) named_bytes: u64,
    /// The exchanges that each queue is bound to.
    bound_to: BTreeSet<(QueueId, String)>,
    /// The exclusive queues of each session.
    exclusive: BTreeSet<(Owner, QueueId)>,
    /// Queues by shard.
    pub(crate) queues_in_shard: HashMap<u32, BTreeSet<u64>>,
}

impl Catalogue {
    /// Builds a catalogue and its indexes from records.
    pub fn of(records: Records, logs: LogRecords, draining: BTreeSet<u64>, users: DeclaredUsers) -> Self {
        let mut catalogue = Self { logs, draining, users, ..Self::default() };
        for (host, content) in &records.virtual_hosts {
            for (name, exchange) in &content.exchanges {
                catalogue.named_bytes += Declared::Exchange(name).bytes();
                catalogue.routes_of(host).insert(name.clone(), Bindings::new(exchange.kind));
            }
            for (name, queue) in &content.queues {
                catalogue.named_bytes += Declared::Queue(name).bytes();
                catalogue.index_queue(host, name, queue);
            }
            for binding in &content.bindings {
                catalogue.binding_bytes += binding.own_bytes();
                if let Some(queue) = content.queues.get(&binding.queue).and_then(target) {
                    catalogue.route_binding(host, binding, queue);
                }
            }
        }
        for topic in records.topics.values() {
            catalogue.comparisons.add(&topic.spec);
        }
        catalogue.records = records;
        catalogue.index_all_partitions();
        catalogue.index_users();
        catalogue
    }

    /// Whether the cluster is formed.
    pub fn is_formed(&self) -> bool {
        !self.records.cluster_id.is_empty()
    }

    /// A queue by name.
    pub fn queue(&self, host: &str, name: &str) -> Option<&QueueRecord> {
        self.records.virtual_hosts.get(host)?.queues.get(name)
    }

    /// A queue by number: virtual host, name and record.
    pub fn queue_by_id(&self, id: QueueId) -> Option<(&str, &str, &QueueRecord)> {
        let (host, name) = self.names.get(&id)?;
        Some((host, name, self.queue(host, name)?))
    }

    /// Every queue of a shard.
    pub fn queues_of_shard(&self, shard: u32) -> BTreeSet<u64> {
        self.queues_in_shard.get(&shard).cloned().unwrap_or_default()
    }

    /// Returns the exclusive queues of a session.
    pub fn queues_of_session(&self, session: Owner) -> impl Iterator<Item = QueueId> {
        self.exclusive.range((session, QueueId::MIN)..=(session, QueueId::MAX)).map(|(_, queue)| *queue)
    }

    /// Returns all exclusive queues with their owners.
    pub fn exclusive_queues(&self) -> impl Iterator<Item = (Owner, QueueId)> {
        self.exclusive.iter().copied()
    }

    /// An exchange by name.
    pub fn exchange(&self, host: &str, name: &str) -> Option<&ExchangeRecord> {
        self.records.virtual_hosts.get(host)?.exchanges.get(name)
    }

    pub(crate) fn add_virtual_host(&mut self, host: &str) {
        if self.records.virtual_hosts.contains_key(host) {
            return;
        }
        self.records.virtual_hosts.insert(host.to_owned(), VirtualHostRecords::default());
        self.add_built_in_exchanges(host);
    }

    pub(crate) fn add_exchange(&mut self, host: &str, name: &str, exchange: ExchangeRecord) {
        self.comparisons.forget(host, name);
        self.routes_of(host).insert(name.to_owned(), Bindings::new(exchange.kind));
        if let Some(content) = self.records.virtual_hosts.get_mut(host)
            && content.exchanges.insert(name.to_owned(), exchange).is_none()
        {
            self.named_bytes += Declared::Exchange(name).bytes();
        }
    }

    /// Removes an exchange and its plain bindings, as a step of [`Self::remove_exchange`].
    pub(crate) fn remove_exchange_record(&mut self, host: &str, name: &str) {
        // A declared topic gets its exchange recreated, and keeps its partitions.
        if !self.records.topics.contains_key(&(host.to_owned(), name.to_owned())) {
            self.forget_topic_log(host, name);
        }
        self.comparisons.forget(host, name);
        self.routes_of(host).remove(name);
        let Some(content) = self.records.virtual_hosts.get_mut(host) else { return };
        if content.exchanges.remove(name).is_some() {
            self.named_bytes = self.named_bytes.saturating_sub(Declared::Exchange(name).bytes());
        }
        let bindings: Vec<BindingRecord> = content.bindings_to(name).cloned().collect();
        let keys: BTreeSet<&str> = bindings.iter().map(|binding| binding.key.as_str()).collect();
        let of_keys: u64 = keys.into_iter().map(BindingRecord::bytes_of_key).sum();
        self.binding_bytes = self.binding_bytes.saturating_sub(of_keys);
        for binding in bindings {
            content.bindings.remove(&binding);
            self.comparisons.forget_those_with(host, &binding.queue);
            self.binding_bytes = self.binding_bytes.saturating_sub(binding.own_bytes());
            if let Some((queue, _)) = content.queues.get(&binding.queue).and_then(target) {
                self.bound_to.remove(&(queue, binding.exchange));
            }
        }
    }

    pub(crate) fn add_queue(&mut self, host: &str, name: &str, queue: QueueRecord) {
        self.comparisons.forget_those_with(host, name);
        self.index_queue(host, name, &queue);
        if let Some(content) = self.records.virtual_hosts.get_mut(host)
            && content.queues.insert(name.to_owned(), queue).is_none()
        {
            self.named_bytes += Declared::Queue(name).bytes();
        }
    }

    /// The exchanges that a queue is bound to.
    pub(crate) fn exchanges_of(&self, id: QueueId) -> impl Iterator<Item = &str> {
        let bound = self.bound_to.range((id, String::new())..).take_while(move |(queue, _)| *queue == id);
        bound.map(|(_, exchange)| exchange.as_str())
    }

    /// Removes a queue and its bindings, and any auto-delete exchange that loses its last binding.
    pub(crate) fn remove_queue(&mut self, host: &str, name: &str) -> Option<QueueRecord> {
        let content = self.records.virtual_hosts.get(host)?;
        let id = QueueId::new(content.queues.get(name)?.id)?;
        let bindings: Vec<BindingRecord> =
            self.exchanges_of(id).flat_map(|exchange| content.bindings_between(exchange, name)).cloned().collect();
        for binding in bindings {
            self.remove_binding(host, &binding, id);
        }
        for source in self.unbind_destination(host, Destination::Queue(name.to_owned())) {
            self.remove_exchange(host, &source);
        }
        let queue = self.records.virtual_hosts.get_mut(host)?.queues.remove(name)?;
        self.remove_queue_rules(queue.id);
        // A restored shard may know that a delayed exchange's queue was deleted. Then so was the exchange.
        if let Some((_, exchange)) = self.delay_queues.remove(&queue.id) {
            self.remove_exchange(host, &exchange);
        }
        self.named_bytes = self.named_bytes.saturating_sub(Declared::Queue(name).bytes());
        self.comparisons.forget_those_with(host, name);
        self.names.remove(&id);
        self.forget_log(host, name, id);
        if let Some(owner) = queue.exclusive {
            self.exclusive.remove(&(owner, id));
        }
        if let Some(queues) = self.queues_in_shard.get_mut(&queue.shard) {
            queues.remove(&queue.id);
        }
        Some(queue)
    }

    pub(crate) fn add_binding(&mut self, host: &str, binding: BindingRecord, queue: QueueId) {
        if let Some(queue) = self.target(queue) {
            self.route_binding(host, &binding, queue);
        }
        if let Some(content) = self.records.virtual_hosts.get_mut(host) {
            let (bytes, name) = (binding.own_bytes(), binding.queue.clone());
            if content.bindings.insert(binding) {
                self.binding_bytes += bytes;
                self.comparisons.forget_those_with(host, &name);
            }
        }
    }

    pub(crate) fn remove_binding(&mut self, host: &str, binding: &BindingRecord, queue: QueueId) {
        let target = self.target(queue);
        let Some(content) = self.records.virtual_hosts.get_mut(host) else { return };
        if !content.bindings.remove(binding) {
            return;
        }
        self.comparisons.forget_those_with(host, &binding.queue);
        self.binding_bytes = self.binding_bytes.saturating_sub(binding.own_bytes());
        if content.bindings_between(&binding.exchange, &binding.queue).next().is_none() {
            self.bound_to.remove(&(queue, binding.exchange.clone()));
        }
        let auto_delete = content.exchanges.get(&binding.exchange).is_some_and(|exchange| exchange.auto_delete);
        let (Some(route), Some(queue)) = (self.routes_of(host).get(&binding.exchange), target) else { return };
        let key_is_gone = route.unbind(&binding.key, queue);
        let exchange_goes = auto_delete && route.is_unused();
        if key_is_gone {
            self.binding_bytes = self.binding_bytes.saturating_sub(BindingRecord::bytes_of_key(&binding.key));
        }
        if exchange_goes {
            self.remove_exchange(host, &binding.exchange);
        }
    }

    /// Moves all queues from shard `from` to shard `to`, and updates their routes.
    pub(crate) fn move_queues(&mut self, from: u32, to: u32) {
        for (host, content) in &mut self.records.virtual_hosts {
            let mut moved = HashMap::new();
            for (name, queue) in content.queues.iter_mut().filter(|(_, queue)| queue.shard == from) {
                queue.shard = to;
                if let Some(id) = QueueId::new(queue.id) {
                    moved.insert(name.as_str(), id);
                }
            }
            let Some(routes) = self.routes.get(host) else { continue };
            for binding in &content.bindings {
                if let (Some(queue), Some(route)) = (moved.get(&*binding.queue), routes.get(&binding.exchange)) {
                    route.moved(&binding.key, (*queue, from), to);
                }
            }
        }
        if let Some(queues) = self.queues_in_shard.remove(&from) {
            self.queues_in_shard.insert(to, queues);
        }
        self.move_extended_bindings(from, to);
        self.index_all_partitions();
    }

    /// Returns how many queues are bound to an exchange with exactly this key or pattern.
    pub(crate) fn queues_bound_by(&self, host: &str, exchange: &str, key: &str) -> usize {
        let route = self.route_of(host, exchange);
        route.map_or(0, |route| route.queues_bound_by(key))
    }

    /// Whether an exchange has no bindings.
    pub(crate) fn is_unused(&self, host: &str, exchange: &str) -> bool {
        self.route_of(host, exchange).is_none_or(|route| route.is_unused())
    }

    fn routes_of(&mut self, host: &str) -> &mut HashMap<String, Arc<Bindings>> {
        self.routes.entry(host.to_owned()).or_default()
    }

    pub(crate) fn target(&self, queue: QueueId) -> Option<Target> {
        target(self.queue_by_id(queue)?.2)
    }

    fn route_binding(&mut self, host: &str, binding: &BindingRecord, queue: Target) {
        if self.routes_of(host).get(&binding.exchange).is_some_and(|route| route.bind(&binding.key, queue)) {
            self.binding_bytes += BindingRecord::bytes_of_key(&binding.key);
        }
        self.bound_to.insert((queue.0, binding.exchange.clone()));
    }

    fn index_queue(&mut self, host: &str, name: &str, queue: &QueueRecord) {
        self.wants_renewal |= queue.auto_delete && queue.exclusive.is_none();
        if let Some(id) = QueueId::new(queue.id) {
            self.names.insert(id, (host.to_owned(), name.to_owned()));
            self.exclusive.extend(queue.exclusive.map(|owner| (owner, id)));
        }
        self.queues_in_shard.entry(queue.shard).or_default().insert(queue.id);
    }
}

pub(crate) fn target(queue: &QueueRecord) -> Option<Target> {
    Some((QueueId::new(queue.id)?, queue.shard))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ferrymq_core::ExchangeKind;

    use super::*;
    use crate::{Answer, Command, NodeRecord, timing::fastest};

    const OWNER: Owner = Owner { node: 1, run: 1, session: 1 };

    fn formed() -> Catalogue {
        let mut catalogue = Catalogue::default();
        let node =
            NodeRecord { ordinal: 0, uuid: "u".into(), zone: None, version: String::new(), run: 1, replaced: false };
        let (cluster_id, users) = ("c".into(), Vec::new());
        catalogue.apply(Command::Form { cluster_id, default_mirrors: 1, nodes: vec![node], users });
        catalogue
    }

    fn binding(exchange: &str, queue: &str, key: &str) -> BindingRecord {
        BindingRecord { exchange: exchange.into(), queue: queue.into(), key: key.into() }
    }

    fn bind(catalogue: &mut Catalogue, binding: BindingRecord) {
        assert_eq!(catalogue.apply(Command::Bind { virtual_host: "/".into(), binding }), Answer::Done);
    }

    fn delete_queue(catalogue: &mut Catalogue, name: &str) {
        catalogue.apply(Command::DeleteQueue { virtual_host: "/".into(), name: name.into(), id: None });
    }

    #[test]
    fn what_is_looked_up_by_queue_session_and_shard_is_what_the_records_say() {
        let mut catalogue = formed();
        let exchange =
            ExchangeRecord { kind: ExchangeKind::Direct, durable: true, auto_delete: false, internal: false };
        catalogue.apply(Command::DeclareExchange { virtual_host: "/".into(), name: "passing".into(), exchange });
        let another = Owner { session: 2, ..OWNER };
        for (name, exclusive) in [("all's", None), ("mine", Some(OWNER)), ("theirs", Some(another))] {
            catalogue.declare_queue("/", name, false, false, exclusive, None);
            for (exchange, key) in [("amq.direct", "a"), ("amq.direct", "b"), ("passing", "a"), ("passing", "b")] {
                bind(&mut catalogue, binding(exchange, name, key));
            }
        }
        let mine = catalogue.queue("/", "mine").map(|queue| queue.id);
        assert_eq!(catalogue.queues_of_session(OWNER).map(QueueId::get).collect::<Vec<_>>(), Vec::from_iter(mine));
        for (queue, key) in [("all's", "a"), ("theirs", "a"), ("theirs", "b")] {
            let binding = binding("amq.direct", queue, key);
            catalogue.apply(Command::Unbind { virtual_host: "/".into(), binding });
        }
        catalogue.apply(Command::DeleteExchange { virtual_host: "/".into(), name: "passing".into(), if_unused: false });
        delete_queue(&mut catalogue, "mine");
        let Catalogue { records, logs, draining, users, .. } = &catalogue;
        let again = Catalogue::of(records.clone(), logs.clone(), draining.clone(), users.clone());
        assert_eq!((&catalogue.bound_to, &catalogue.exclusive), (&again.bound_to, &again.exclusive));
        assert_eq!((catalogue.bound_to.len(), catalogue.exclusive.len()), (1, 1));
        assert_eq!((catalogue.binding_bytes, catalogue.named_bytes), (again.binding_bytes, again.named_bytes));
        for shard in records.shards.keys() {
            assert_eq!(catalogue.queues_of_shard(*shard), again.queues_of_shard(*shard));
        }
    }

    #[test]
    fn a_pattern_counts_once_however_many_queues_are_bound_by_it() {
        let mut catalogue = formed();
        let key = format!("*{}", ".".repeat(254));
        let own = binding("amq.topic", "a", &key).own_bytes();
        for queue in ["a", "b", "c"] {
            catalogue.declare_queue("/", queue, true, false, None, None);
            bind(&mut catalogue, binding("amq.topic", queue, &key));
        }
        for (queue, bound) in [("a", 3), ("b", 2), ("c", 1)] {
            assert_eq!(catalogue.binding_bytes, bound * own + BindingRecord::bytes_of_key(&key));
            delete_queue(&mut catalogue, queue);
        }
        assert_eq!(catalogue.binding_bytes, 0);
    }

    /// How long it takes to delete a queue where another one has so many bindings.
    fn deletion_beside(bindings: u32) -> Duration {
        let mut catalogue = formed();
        catalogue.declare_queue("/", "busy", true, false, None, None);
        (0..bindings).for_each(|key| bind(&mut catalogue, binding("amq.direct", "busy", &key.to_string())));
        let make = |catalogue: &mut Catalogue, _: u32| {
            catalogue.declare_queue("/", "leaving", false, false, Some(OWNER), None);
            bind(catalogue, binding("amq.direct", "leaving", "k"));
        };
        fastest(&mut catalogue, make, |catalogue| delete_queue(catalogue, "leaving"))
    }

    #[test]
    fn a_queue_goes_at_the_cost_of_its_own_bindings_and_not_of_all_that_there_are() {
        let (few, many) = (deletion_beside(10), deletion_beside(30_000));
        assert!(many < few * 10, "beside 10 bindings it took {few:?}, beside 30,000 {many:?}");
    }
}
