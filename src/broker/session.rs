//! A client's session: the port that front ends call.
//!
//! | file in `session/` | what is in it |
//! |---|---|
//! | `declaring.rs` | declares queues |
//! | `exchanges.rs` | declares exchanges |
//! | `bindings.rs` | binds and unbinds queues and exchanges |
//! | `changing.rs` | proposes these changes to the catalogue |
//! | `routing.rs` | finds the destinations of a message |
//! | `consuming.rs` | attaches consumers, and gets messages |
//! | `dead_letters.rs` | lets gets and removals wait for the dead letters of their own session |
//! | `rules.rs` | applies the queue rules that need no leader |
//! | `committing.rs` | commits transactions |
//! | `replies.rs` | direct reply-to |
//! | `lists.rs` | bounds the memory of the queue lists that blocked publishes and commits hold |

mod bindings;
mod changing;
mod committing;
mod consuming;
mod dead_letters;
mod declaring;
mod exchanges;
mod lists;
mod replies;
mod routing;
mod rules;

use std::{
    collections::BTreeSet,
    num::NonZeroU16,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
    time::Duration,
};

use ferrymq_catalogue::{Command, Destinations, Owner, QueueRecord, Retention, rights::Permission};
use ferrymq_core::{
    BindingDeclaration, Committed, ConsumerId, DeliveryId, EventSender, ExchangeBinding, ExchangeDeclaration,
    ExchangeName, Gotten, Identity, Kind, Memory, Message, Published, QueueDeclaration, QueueName, QueueState, Refusal,
    RoutingKey, Session as SessionPort, Settlement, Share, Subscription, Tag, Transaction, VirtualHostName,
};
use ferrymq_queue::QueueId;
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout_at},
};

pub(crate) use self::declaring::check_permanence;
use self::{
    dead_letters::Sources,
    exchanges::{Promised, may_change_exchange},
    lists::Lists,
    replies::is_reply,
};
use crate::{
    access::Access,
    clients::{Counted, LogConsumers, Pace, REPLY_PREFIX, Sessions},
    counters::Count,
    gateway::{Deletion, Only, Publisher},
    link::QueueCounts,
    metadata::QueueLocation,
    refusal::unavailable,
    timeouts::PATIENCE,
};

/// Bytes of messages that one session may have in flight. A larger message is allowed if it is the only one.
const ROOM: u32 = 8 << 20;
/// Bytes charged for each message on top of its size.
const OVERHEAD: usize = 64;
/// No shard has reported a deleted queue yet when a message is first routed.
static NONE_GONE: BTreeSet<QueueId> = BTreeSet::new();

/// What a session is opened for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A client's connection.
    Connection,
    /// One request of the management API. It does not count against connection limits.
    Request,
    /// A request that imports an administrator's definitions, for which no permissions are needed.
    Import,
}

/// A client's session on one virtual host.
pub struct Session {
    node: Arc<Sessions>,
    number: u64,
    host: VirtualHostName,
    access: Access,
    counted: Option<Counted>,
    /// The memory budget for clients from this client's address.
    memory: Memory,
    events: Arc<EventSender>,
    publisher: Arc<Publisher>,
    lists: Lists,
    logs: LogConsumers,
    promised: Promised,
    /// The number of the first queue of the last publish since an empty get, or 0.
    last_published_to: AtomicU64,
    sources: Mutex<Sources>,
    /// The round-robin counter that picks a topic's partition for messages without a key.
    turn: AtomicU32,
    /// How often new input has arrived from the client, if the front end reports that.
    heard: AtomicU64,
    /// The value of `heard` just before this node last caught up for this session.
    learnt: AtomicU64,
    pub(crate) pace: Pace,
}

impl Session {
    pub(crate) fn open(
        node: Arc<Sessions>,
        identity: &Identity,
        host: VirtualHostName,
        events: EventSender,
        purpose: Purpose,
    ) -> Result<Self, Refusal> {
        let access = Access::open(&node, identity, host.clone(), purpose == Purpose::Import)?;
        let number = node.next_session();
        node.add(number, &access, events.clone());
        let (events, room) = (Arc::new(events), Semaphore::new(ROOM as usize));
        let publisher =
            Arc::new(Publisher { virtual_host: host.clone(), events: Arc::downgrade(&events), room, reroutes: true });
        // Sessions that publish little do not all begin with the same partition.
        let turn = AtomicU32::new(number as u32);
        let memory = node.local.memory().part_of(identity.address);
        let (logs, heard, learnt) = (LogConsumers::default(), AtomicU64::new(0), AtomicU64::new(0));
        let (lists, promised, pace) = (Lists::new(), Promised::default(), Pace::new(identity.address));
        let session = Self {
            counted: (purpose == Purpose::Connection).then(|| Counted::new(&node, &identity.user, host.as_str())),
            node,
            number,
            host,
            access,
            memory,
            events,
            publisher,
            lists,
            logs,
            promised,
            last_published_to: AtomicU64::new(0),
            sources: Mutex::default(),
            turn,
            heard,
            learnt,
            pace,
        };
        // A deletion may have come after the lookup, and before the session could be notified.
        session.access.check_not_deleted(&session.node)?;
        Ok(session)
    }

    fn owner(&self) -> Owner {
        Owner { node: self.node.local.id(), run: self.node.local.run(), session: self.number }
    }

    /// Runs `act` on a queue that this session may use, even if another node has just declared it. This node may then
    /// know no queue of that name, or an older one.
    async fn with_queue<T, F>(
        &self,
        name: &QueueName,
        act: impl Fn(QueueRecord, QueueLocation) -> F,
    ) -> Result<T, Refusal>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        let mut has_caught_up = false;
        loop {
            let outcome = match self.known_queue(name) {
                Ok((record, place)) => act(record, place).await,
                Err(refusal) => Err(refusal),
            };
            if has_caught_up || !matches!(outcome, Err(Refusal::NotFound { .. } | Refusal::Locked { .. })) {
                return outcome;
            }
            self.node.catalogue.catch_up().await?;
            has_caught_up = true;
        }
    }

    /// A queue that this session may use, as far as this node knows.
    fn known_queue(&self, name: &QueueName) -> Result<(QueueRecord, QueueLocation), Refusal> {
        let record =
            self.node.catalogue.read(|catalogue| catalogue.client_queue(self.host.as_str(), name.as_str()).cloned())?;
        let place = record.as_ref().and_then(|record| QueueLocation::of(self.host.as_str(), name.as_str(), record));
        let (Some(record), Some(place)) = (record, place) else {
            return Err(Refusal::NotFound {
                kind: Kind::Queue,
                name: name.to_string(),
                virtual_host: self.host.to_string(),
            });
        };
        if record.exclusive.is_some_and(|owner| owner != self.owner()) {
            return Err(Refusal::Locked { name: name.to_string(), virtual_host: self.host.to_string() });
        }
        Ok((record, place))
    }

    /// Clients must read their own writes, so this waits until the shard has applied this session's publishes and
    /// requeues.
    async fn read_your_writes(&self, queue: &QueueLocation) -> Result<(), Refusal> {
        self.node.shards.until_taken_effect(queue.shard).await
    }

    async fn state(&self, name: &QueueName, queue: &QueueLocation) -> Result<QueueState, Refusal> {
        self.read_your_writes(queue).await?;
        let QueueCounts { ready, consumers, .. } = self.node.shards.count_queue(queue).await?;
        Ok(QueueState { name: name.clone(), messages: ready, consumers })
    }

    fn may(&self, permission: Permission, queue: &QueueName) -> Result<(), Refusal> {
        self.access.to_queue(&self.node, permission, queue)
    }

    /// Returns a queue's retention if it is a log.
    fn log(&self, queue: QueueId) -> Result<Option<Retention>, Refusal> {
        self.node.catalogue.read(|catalogue| catalogue.log(queue))
    }

    /// Refuses the operation `what` if the queue is a log.
    fn not_of_a_log(&self, queue: QueueId, name: &QueueName, what: &str) -> Result<(), Refusal> {
        if self.log(queue)?.is_none() {
            return Ok(());
        }
        let reason = format!("{what} not supported by stream queues queue '{name}' in vhost '{}'", self.host);
        Err(Refusal::NotSupported { reason })
    }

    /// Returns the destinations of a publish that is about to proceed.
    async fn queues_for(
        &self,
        message: &Message,
        partition: Option<u32>,
        gone: &BTreeSet<QueueId>,
        has_waited: bool,
    ) -> Result<Destinations, Refusal> {
        if has_waited {
            // A disk may have filled meanwhile.
            self.node.shards.until_not_blocked().await;
        }
        self.destinations(message, partition, gone).await
    }

    fn count_published(&self, message: &Message) {
        self.node.shards.counters().add(Count::Published, 1);
        self.node.shards.counters().add(Count::PublishedBytes, message.size() as u64);
    }
}

/// Returns the allocated capacity of both lists, in queues.
fn capacity(to: &Destinations) -> usize {
    to.queues.capacity() + to.delayed.capacity()
}

impl SessionPort for Session {
    fn heard(&self) {
        self.heard.fetch_add(1, Ordering::AcqRel);
    }

    fn agreed_time(&self) -> Option<u64> {
        self.node.peers.time()
    }

    async fn declare_exchange(&self, exchange: ExchangeDeclaration) -> Result<(), Refusal> {
        self.make_exchange(&exchange).await
    }

    async fn check_exchange(&self, name: &ExchangeName) -> Result<(), Refusal> {
        if name.is_default() {
            return Ok(());
        }
        self.node.catalogue.catch_up().await?;
        self.require_built_in(name).await?;
        if self.node.catalogue.read(|catalogue| catalogue.exchange(self.host.as_str(), name.as_str()).is_some())? {
            return Ok(());
        }
        let (name, virtual_host) = (name.to_string(), self.host.to_string());
        Err(Refusal::NotFound { kind: Kind::Exchange, name, virtual_host })
    }

    async fn delete_exchange(&self, name: &ExchangeName, if_unused: bool) -> Result<(), Refusal> {
        self.access.to_exchange(&self.node, Permission::Configure, name)?;
        may_change_exchange(name)?;
        self.await_rejected().await;
        self.promised.forget(name.as_str());
        let (virtual_host, name) = (self.host.to_string(), name.to_string());
        // Always catch up: an earlier deletion that reaches this node late would be mistaken for this one.
        self.node.catalogue.catch_up().await?;
        // The command looks only at bindings, and must do the same at brokers of every version.
        if if_unused && self.node.catalogue.read(|catalogue| catalogue.feeds_partitions(&virtual_host, &name))? {
            return Err(Refusal::InUse { kind: Kind::Exchange, name, virtual_host });
        }
        self.change(Command::DeleteExchange { virtual_host, name, if_unused }).await.map(|_| ())
    }

    async fn declare_queue(&self, queue: QueueDeclaration) -> Result<QueueState, Refusal> {
        self.node.shards.counters().add(Count::QueuesDeclared, 1);
        self.declare(queue).await
    }

    async fn check_queue(&self, name: &QueueName) -> Result<QueueState, Refusal> {
        if name.as_str().starts_with(REPLY_PREFIX) {
            return self.check_reply_address(name).await;
        }
        self.with_queue(name, |_, place| async move { self.state(name, &place).await }).await
    }

    async fn delete_queue(&self, name: &QueueName, if_unused: bool, if_empty: bool) -> Result<u64, Refusal> {
        self.may(Permission::Configure, name)?;
        self.await_rejected().await;
        // The queue that this node knows may have been replaced by another of the same name.
        self.node.catalogue.catch_up().await?;
        let place = match self.known_queue(name) {
            Ok((_, place)) => place,
            Err(Refusal::NotFound { .. }) => return Ok(0),
            Err(refusal) => return Err(refusal),
        };
        if if_unused && !if_empty {
            // Only their own sessions know a log's consumers, so the leader would find it unused. Deleting an empty log
            // loses nothing.
            self.not_of_a_log(place.id, name, "queue.delete with if-unused")?;
        }
        self.read_your_writes(&place).await?;
        let (name, virtual_host) = (name.to_string(), self.host.to_string());
        match self.node.delete_for(self.number, &place, Only { if_unused, if_empty }).await? {
            Deletion::Done { messages } => Ok(messages),
            Deletion::InUse => Err(Refusal::InUse { kind: Kind::Queue, name, virtual_host }),
            Deletion::NotEmpty { .. } => Err(Refusal::NotEmpty { name, virtual_host }),
        }
    }

    async fn purge_queue(&self, name: &QueueName) -> Result<u64, Refusal> {
        self.may(Permission::Read, name)?;
        self.await_rejected().await;
        self.with_queue(name, |_, place| async move {
            self.not_of_a_log(place.id, name, "queue.purge")?;
            self.read_your_writes(&place).await?;
            self.node.shards.purge(&place).await
        })
        .await
    }

    async fn bind(&self, binding: BindingDeclaration) -> Result<(), Refusal> {
        self.add_binding(binding.into()).await
    }

    async fn unbind(&self, binding: BindingDeclaration) -> Result<(), Refusal> {
        self.remove_binding(binding.into()).await
    }

    async fn bind_exchange(&self, binding: ExchangeBinding) -> Result<(), Refusal> {
        self.add_binding(binding.into()).await
    }

    async fn unbind_exchange(&self, binding: ExchangeBinding) -> Result<(), Refusal> {
        self.remove_binding(binding.into()).await
    }

    async fn open_replies(&self, channel: u16) -> Result<RoutingKey, Refusal> {
        self.open_inbox(channel).await
    }

    fn close_replies(&self, channel: u16) {
        self.node.replies.close((self.number, channel));
    }

    fn open_channel(&self) -> Result<(), Refusal> {
        self.counted.as_ref().map_or(Ok(()), Counted::open_channel)
    }

    fn close_channel(&self) {
        if let Some(counted) = &self.counted {
            counted.close_channel();
        }
    }

    fn may_publish(&self, exchange: &ExchangeName) -> Result<(), Refusal> {
        let users = self.node.catalogue.read(|catalogue| catalogue.users_version())?;
        self.access.to_publish(&self.node, users, exchange).map(|_| ())
    }

    async fn publish(&self, message: Message, partition: Option<u32>, tag: Option<Tag>) -> Result<Published, Refusal> {
        let room = u32::try_from(message.size() + OVERHEAD).unwrap_or(u32::MAX).min(ROOM);
        let permit = self.publisher.room.acquire_many(room).await;
        let permit = permit.map_err(|_| unavailable("the session is closing"))?;
        // Checked after getting the permit: the messages that held it before may have filled a disk.
        self.node.shards.until_not_blocked().await;
        // It is routed only once nothing else is waited for: a queue may go while it waits, and another one come.
        let route = |has_waited| self.queues_for(&message, partition, &NONE_GONE, has_waited);
        let (to, _place) = self.lists.keep(route, capacity).await?;
        self.count_published(&message);
        if is_reply(&message) {
            Box::pin(self.node.send_reply(&self.host, &message)).await;
            // CC and BCC may name queues too.
            if to.queues.is_empty() {
                self.confirm_reply(tag);
                return Ok(Published::Routed);
            }
        }
        if to.queues.is_empty() && to.delayed.is_empty() {
            self.node.shards.counters().add(Count::Unroutable, 1);
            return Ok(Published::Unroutable(message));
        }
        // If a queue is deleted during this wait, its shard reports that, and the message is rerouted.
        self.node.shards.until_room(to.queues.iter().chain(&to.delayed).map(|(_, shard)| *shard)).await;
        self.node.shards.put_message((&message, partition), &to, &self.publisher, (tag, room)).await?;
        permit.forget();
        self.node.shards.counters().add(Count::Routed, (to.queues.len() + to.delayed.len()) as u64);
        self.last_published_to.store(to.queues.first().map_or(0, |(queue, _)| queue.get()), Ordering::Relaxed);
        Ok(Published::Routed)
    }

    async fn subscribe(&self, subscription: Subscription) -> Result<ConsumerId, Refusal> {
        self.may(Permission::Read, &subscription.queue)?;
        let wanted = &subscription;
        self.with_queue(&wanted.queue, |record, place| self.consume(wanted, record, place)).await
    }

    fn window(&self, consumer: ConsumerId) -> Option<Arc<Share>> {
        self.node.shards.consumers().window(consumer.0)
    }

    fn cancel(&self, consumer: ConsumerId) -> impl Future<Output = ()> + Send {
        let queue = if self.logs.remove(consumer) { None } else { self.node.end_consumer(self.number, consumer.0) };
        let until = Instant::now() + PATIENCE;
        async move {
            if let Some(queue) = queue.filter(|_| Instant::now() < until) {
                // Boxed, as thousands of these futures may wait for their turn.
                let _ = Box::pin(timeout_at(until, self.until_decided(queue))).await;
            }
        }
    }

    fn limit(&self, consumer: ConsumerId, prefetch: Option<NonZeroU16>) {
        if !self.logs.limit(consumer, prefetch) {
            self.node.shards.limit(consumer.0, prefetch.map(Into::into));
        }
    }

    fn consumer_timeout(&self, delivery: DeliveryId) -> Option<Duration> {
        self.configuration(delivery.queue)?.attributes.consumer_timeout.map(Duration::from_millis)
    }

    fn pause(&self, consumer: ConsumerId) {
        self.node.shards.limit(consumer.0, Some(0));
    }

    fn taken(&self, consumer: ConsumerId, deliveries: u32) {
        if !self.logs.taken(consumer, deliveries) {
            self.node.shards.grant(consumer.0, deliveries);
        }
    }

    async fn get(&self, name: &QueueName) -> Result<Option<Gotten>, Refusal> {
        // Wait before the permission check, as a permission may be revoked meanwhile.
        self.pace.until_next_get(|| self.node.shards.spares_disks()).await;
        self.may(Permission::Read, name)?;
        self.with_queue(name, |_, place| self.get_from(name, place)).await
    }

    fn commit(&self, transaction: Transaction) -> impl Future<Output = Result<Committed, Refusal>> + Send {
        self.commit_transaction(transaction)
    }

    fn settle(&self, deliveries: &[DeliveryId], settlement: Settlement) {
        self.node.shards.counters().add(settlement.into(), deliveries.len() as u64);
        let origin = |delivery: &DeliveryId| (delivery.shard, delivery.queue, delivery.reader);
        for run in deliveries.chunk_by(|one, next| origin(one) == origin(next)) {
            let Some((shard, queue, reader)) = run.first().map(origin) else { continue };
            if let Some(reader) = reader {
                run.iter().for_each(|_| self.logs.settled(reader));
                continue;
            }
            self.pace.note(settlement);
            self.node.shards.settle(self.number, (shard, queue), run, settlement);
            if matches!(settlement, Settlement::Discard | Settlement::Fail) {
                self.note_source((queue, shard));
            }
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.node.all().remove(&self.number);
        self.node.close(self.owner());
        tracing::debug!(user = &**self.access.user(), session = self.number, "a session ended");
    }
}
