//! Throttles clients' declarations, bindings and get-requeue loops while a disk is short of space. Each of them is
//! written, and uses space that is left for consumers. See docs/decisions/0056-changes-on-a-full-disk.md.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{
        PoisonError,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use ferrymq_core::Settlement;
use tokio::{sync::Mutex, time::sleep};

use super::Sessions;

/// How many additions per address, and consecutive requeues per session, are not throttled.
const AT_ONCE: u32 = 1000;
/// The delay for each further one. They wait one at a time.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of addresses whose additions are counted. For further addresses, each session is counted separately.
const ADDRESSES: usize = 4096;

/// The additions per address since a disk became short of space, so that reconnecting does not reset the count. Unlike
/// for shares, IPv6 addresses are not grouped by network: one broken pod would throttle all pods of its machine.
#[derive(Default)]
pub(crate) struct Additions(std::sync::Mutex<HashMap<IpAddr, u32>>);

impl Additions {
    /// Counts an addition, and returns the previous count.
    fn count(&self, address: IpAddr) -> u32 {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = all.get(&address).copied().unwrap_or(0);
        if before > 0 || all.len() < ADDRESSES {
            all.insert(address, before.saturating_add(1));
        }
        before
    }

    /// Resets all counts, once there is disk space again.
    pub(crate) fn forget(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = HashMap::new();
    }
}

/// Counts a session's writes that free no space, to throttle them while a disk is short of space. No session waits for
/// another.
pub(crate) struct Pace {
    address: IpAddr,
    added: Mutex<u32>,
    /// How often the session has requeued messages since it last accepted or discarded one.
    returns: AtomicU32,
    /// Held by the get that waits.
    getting: Mutex<()>,
}

impl Pace {
    pub(crate) fn new(address: IpAddr) -> Self {
        Self { address, added: Mutex::new(0), returns: AtomicU32::new(0), getting: Mutex::new(()) }
    }

    /// Records how the session settled messages of a queue.
    pub(crate) fn note(&self, settlement: Settlement) {
        let returns = match settlement {
            Settlement::Requeue | Settlement::Fail => self.returns.load(Ordering::Relaxed).saturating_add(1),
            Settlement::Accept | Settlement::Discard => 0,
        };
        self.returns.store(returns, Ordering::Relaxed);
    }

    /// Delays the session's next get while it requeues everything and a disk `is_short`. This is done here because the
    /// queue's leader cannot tell which session a get belongs to.
    pub(crate) async fn until_next_get(&self, is_short: impl Fn() -> bool) {
        let is_paced = || self.returns.load(Ordering::Relaxed) >= AT_ONCE && is_short();
        if !is_paced() {
            return;
        }
        let _one_at_a_time = self.getting.lock().await;
        if is_paced() {
            sleep(PAUSE).await;
        }
    }

    /// Throttles the session's next addition while a disk `is_short`.
    async fn until_next(&self, additions: &Additions, is_short: impl Fn() -> bool) {
        // Held during the pause, so that more channels do not raise the rate.
        let mut added = self.added.lock().await;
        if additions.count(self.address).max(*added) >= AT_ONCE && is_short() {
            sleep(PAUSE).await;
        }
        *added = added.saturating_add(1);
    }
}

impl Sessions {
    /// Waits until the session that owns `pace` may make its next addition to the catalogue.
    pub(crate) async fn until_next_addition(&self, pace: &Pace) {
        pace.until_next(&self.additions, || self.shards.spares_disks()).await;
    }
}

#[cfg(test)]
mod tests {
    use std::{net::Ipv4Addr, pin::pin, sync::Arc};

    use bytes::BytesMut;
    use ferrymq_core::{BindingDeclaration, DeliveryId, ExchangeName, QueueName, Refusal, RoutingKey, Session as _};
    use ferrymq_queue::{CommandWriter, Request, Window, encode_request};
    use ferrymq_testkit::SimulatedDisk;
    use futures::future::join_all;
    use tokio::time::Instant;

    use super::*;
    use crate::{
        gateway::{Deletion, Only},
        link::Attachment,
        metadata::QueueLocation,
        node::{
            Parts,
            fixture::{lead_catalogue, leader_with, message, node, open_lanes, session_at, settings, until},
        },
        session::Session,
        settings::Settings,
    };

    fn pace_at(address: u8) -> Pace {
        Pace::new(Ipv4Addr::new(10, 0, 0, address).into())
    }

    fn binding(exchange: &str, key: &str) -> BindingDeclaration {
        BindingDeclaration {
            source: ExchangeName::new(exchange.to_owned()).unwrap(),
            queue: QueueName::new("q").unwrap(),
            routing_key: RoutingKey::new(key.to_owned()).unwrap(),
            arguments: <_>::default(),
        }
    }

    /// A node whose disk has filled after its queue was bound by the key `old`, and the session that did that.
    async fn on_a_full_disk() -> (Arc<Parts>, Session) {
        let disk = SimulatedDisk::new(1);
        let (node, ..) = leader_with(settings(&disk)).await;
        lead_catalogue(&node).await;
        let session = session_at(&node);
        session.bind(binding("amq.direct", "old")).await.unwrap();
        disk.set_capacity(Some(disk.used() + (1 << 19)));
        until(|| {
            node.sessions.update_blocked();
            node.shards.spares_disks()
        })
        .await;
        (node, session)
    }

    #[tokio::test]
    async fn a_full_disk_hides_no_shortage_of_memory() {
        let disk = SimulatedDisk::new(1);
        let (short, ..) = leader_with(Settings { memory_used: Arc::new(|| 2 << 20), ..settings(&disk) }).await;
        disk.set_capacity(Some(disk.used() + (1 << 19)));
        until(|| short.local.store.is_short_of_space()).await;
        let figures = short.admin.statistics();
        assert!(figures.short_of_disk && figures.short_of_memory);

        let other = node().await;
        let _listening = open_lanes(&other, |_| true).await;
        other.peers.reach.connected(2, true);
        until(|| other.peers.is_within_reach(2)).await;
        other.on_notice(2, short.replicas.leads(0));
        assert!(other.peers.is_any_disk_short() && other.local.memory().is_short_elsewhere());
    }

    #[tokio::test]
    async fn what_changes_nothing_is_not_written_to_a_full_disk() {
        let (node, session) = on_a_full_disk().await;
        let before = node.catalogue.applied_index();
        session.bind(binding("amq.direct", "old")).await.unwrap();
        session.unbind(binding("amq.direct", "never")).await.unwrap();
        session.delete_exchange(&ExchangeName::new("none").unwrap(), false).await.unwrap();
        let refused = session.bind(binding("none", "old")).await;
        assert!(matches!(refused, Err(Refusal::NotFound { .. })), "{refused:?}");
        assert_eq!(node.catalogue.applied_index(), before);
    }

    /// Gives the queue of a node a message and a consumer, with which it is to go.
    async fn queue_in_use(node: &Parts) -> QueueLocation {
        let queue =
            node.catalogue.read(|catalogue| QueueLocation::of("/", "q", catalogue.queue("/", "q")?)).unwrap().unwrap();
        let (mut commands, mut entry) = (CommandWriter::default(), BytesMut::new());
        commands.create(queue.id);
        commands.enqueue(queue.id, &message());
        commands.passing(queue.id);
        encode_request(&Request { node: 2, session: 1, sequence: 1, commands: commands.take() }, &mut entry);
        let replica = node.replicas.get(queue.shard).unwrap();
        replica.group.propose(entry.freeze()).await.unwrap().applied().await.unwrap();
        // It is paused, and is handed nothing.
        let (id, window, prefetch) = (queue.id.get(), Window::default(), Some(0));
        let attachment = Attachment { queue: id, consumer: 1, prefetch, window, priority: 0, exclusive: false };
        assert_eq!(replica.group.machine().attach(node.local.id(), &attachment), Some(true));
        queue
    }

    /// The last entry of a queue's shard.
    async fn written(node: &Parts, queue: &QueueLocation) -> u64 {
        node.replicas.get(queue.shard).unwrap().group.committed_now().await.unwrap()
    }

    #[tokio::test]
    async fn a_deletion_that_is_refused_is_not_written_to_a_full_disk() {
        let (node, _session) = on_a_full_disk().await;
        let queue = queue_in_use(&node).await;
        let before = written(&node, &queue).await;
        let delete =
            |if_unused, if_empty| node.replicas.delete_here(queue.shard, queue.id.get(), Only { if_unused, if_empty });
        assert_eq!(delete(true, false).await, Some(Deletion::InUse));
        assert_eq!(delete(false, true).await, Some(Deletion::NotEmpty { messages: 1 }));
        assert_eq!(written(&node, &queue).await, before);
    }

    #[tokio::test]
    async fn a_further_consumer_of_an_auto_delete_queue_is_not_written_to_a_full_disk() {
        let (node, _session) = on_a_full_disk().await;
        let queue = queue_in_use(&node).await;
        let before = written(&node, &queue).await;
        assert_eq!(node.replicas.note_consumer_here(queue.shard, queue.id.get()).await, Some(()));
        assert_eq!(written(&node, &queue).await, before);

        let replica = node.replicas.get(queue.shard).unwrap();
        assert!(replica.group.machine().renew(queue.id, |_| false).is_some());
        assert!(!replica.group.machine().is_noted(queue.id, |_| true), "a renewal is under way");
    }

    #[tokio::test]
    async fn on_a_full_disk_what_is_added_is_paced_and_what_is_removed_is_not() {
        let (node, session) = on_a_full_disk().await;
        let bindings = || node.catalogue.read(|catalogue| catalogue.records.virtual_hosts["/"].bindings.len()).unwrap();
        session.unbind(binding("amq.direct", "old")).await.unwrap();
        assert_eq!((*session.pace.added.lock().await, bindings()), (0, 0));
        session.bind(binding("amq.direct", "new")).await.unwrap();
        assert_eq!((*session.pace.added.lock().await, bindings()), (1, 1));
    }

    #[tokio::test]
    async fn what_waits_for_its_pace_keeps_no_memory_from_others() {
        let (node, session) = on_a_full_disk().await;
        let added = &session.pace.added;
        *added.lock().await = AT_ONCE;
        let mut bind = pin!(session.bind(binding("amq.direct", "new")));
        tokio::select! {
            biased;
            () = until(|| added.try_lock().is_err()) => {}
            bound = &mut bind => panic!("it did not wait: {bound:?}"),
        }
        assert_eq!(node.sessions.memory_of_bindings.taken(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_that_adds_without_end_is_paced_on_all_its_channels_until_there_is_room() {
        let (pace, additions, begun) = (pace_at(1), Additions::default(), Instant::now());
        join_all((0..AT_ONCE + 10).map(|_| pace.until_next(&additions, || true))).await;
        assert_eq!(begun.elapsed().as_secs(), 10);
        pace.until_next(&additions, || false).await;
        assert_eq!(begun.elapsed().as_secs(), 10);
    }

    #[test]
    fn addresses_are_counted_up_to_a_number_and_those_go_on_being_counted() {
        let additions = Additions::default();
        let addresses = || (0..).map(|bits| IpAddr::from(Ipv4Addr::from_bits(bits))).take(ADDRESSES + 10);
        assert!(addresses().all(|address| additions.count(address) == 0));
        assert_eq!(addresses().filter(|address| additions.count(*address) == 1).count(), ADDRESSES);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_connects_again_for_each_addition_is_paced_and_one_of_another_address_is_not() {
        let (additions, begun) = (Additions::default(), Instant::now());
        for _ in 0..AT_ONCE + 10 {
            pace_at(1).until_next(&additions, || true).await;
        }
        assert_eq!(begun.elapsed().as_secs(), 10);
        pace_at(2).until_next(&additions, || true).await;
        additions.forget();
        pace_at(1).until_next(&additions, || true).await;
        assert_eq!(begun.elapsed().as_secs(), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_that_gives_all_back_gets_one_message_a_second_until_it_settles_one_or_there_is_room() {
        let (pace, begun) = (pace_at(1), Instant::now());
        for _ in 0..AT_ONCE {
            pace.until_next_get(|| true).await;
            pace.note(Settlement::Requeue);
        }
        join_all((0..10).map(|_| pace.until_next_get(|| true))).await;
        assert_eq!(begun.elapsed().as_secs(), 10);
        pace.until_next_get(|| false).await;
        pace.note(Settlement::Accept);
        pace.until_next_get(|| true).await;
        assert_eq!(begun.elapsed().as_secs(), 10);
    }

    #[tokio::test]
    async fn on_a_full_disk_a_get_waits_for_what_its_session_gave_back() {
        let (node, session) = on_a_full_disk().await;
        let QueueLocation { shard, id: queue, .. } = queue_in_use(&node).await;
        let delivery = DeliveryId { shard, queue, message: 1, returns: 0, reader: None };
        (0..AT_ONCE).for_each(|_| session.settle(&[delivery], Settlement::Requeue));
        let name = QueueName::new("q").unwrap();
        let mut get = pin!(session.get(&name));
        tokio::select! {
            biased;
            () = until(|| session.pace.getting.try_lock().is_err()) => {}
            _ = &mut get => panic!("it did not wait"),
        }
        session.settle(&[delivery], Settlement::Accept);
        assert_eq!(session.pace.returns.load(Ordering::Relaxed), 0);
    }
}
