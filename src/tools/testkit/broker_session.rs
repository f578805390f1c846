//! A client's session with the broker in memory.

use std::{
    num::NonZeroU16,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use ferrymq_core::{
    BindingDeclaration, Committed, ConsumerId, DeliveryId, ExchangeBinding, ExchangeDeclaration, ExchangeName, Gotten,
    Message, Published, QueueDeclaration, QueueName, QueueState, Refusal, RoutingKey, Session, Settlement, Share,
    Subscription, Tag, Transaction,
};

use crate::{broker::Shared, broker_state::SessionNumber};

/// A session; what it holds goes back when it is dropped.
pub struct FakeSession {
    pub(crate) shared: Arc<Shared>,
    pub(crate) number: SessionNumber,
    pub(crate) channels: AtomicUsize,
}

impl FakeSession {
    async fn until_publishes_go_on(&self) {
        if *self.shared.publishes_held.borrow() {
            let _waiting = Waiting::new(&self.shared);
            let mut held = self.shared.publishes_held.subscribe();
            // The sender lives as long as this.
            let _ = held.wait_for(|held| !held).await;
        }
    }

    /// Refuses a transaction before any of it takes effect.
    fn prepare(&self, transaction: &Transaction) -> Result<(), Refusal> {
        for (message, _) in &transaction.publishes {
            self.may_publish(&message.exchange)?;
            self.shared.state().route(message)?;
        }
        self.shared.state().commit_refusal.clone().map_or(Ok(()), Err)
    }

    async fn until_removals_go_on(&self) {
        if *self.shared.removals_held.borrow() {
            let mut held = self.shared.removals_held.subscribe();
            // The sender lives as long as this.
            let _ = held.wait_for(|held| !held).await;
        }
    }
}

impl Drop for FakeSession {
    fn drop(&mut self) {
        self.shared.state().close(self.number);
    }
}

/// Counts a publish that waits, for as long as it does.
struct Waiting<'a>(&'a Shared);

impl<'a> Waiting<'a> {
    fn new(shared: &'a Shared) -> Self {
        shared.publishes_waiting.send_modify(|waiting| *waiting += 1);
        Self(shared)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.publishes_waiting.send_modify(|waiting| *waiting -= 1);
    }
}

impl Session for FakeSession {
    async fn declare_exchange(&self, exchange: ExchangeDeclaration) -> Result<(), Refusal> {
        self.shared.state().declare_exchange(exchange)
    }

    async fn check_exchange(&self, name: &ExchangeName) -> Result<(), Refusal> {
        self.shared.state().check_exchange(name)
    }

    async fn delete_exchange(&self, name: &ExchangeName, if_unused: bool) -> Result<(), Refusal> {
        self.until_removals_go_on().await;
        self.shared.state().delete_exchange(name, if_unused)
    }

    async fn declare_queue(&self, queue: QueueDeclaration) -> Result<QueueState, Refusal> {
        if queue.log.is_some() {
            return Err(Refusal::NotSupported { reason: "the broker in memory has no logs".to_owned() });
        }
        let name = self.shared.state().declare_queue(self.number, queue)?;
        self.check_queue(&name).await
    }

    async fn check_queue(&self, name: &QueueName) -> Result<QueueState, Refusal> {
        let mut state = self.shared.state();
        if state.replies.values().any(|address| address.as_str() == name.as_str()) {
            return Ok(QueueState { name: name.clone(), messages: 0, consumers: 1 });
        }
        let queue = state.queue(self.number, name)?;
        let consumers = u32::try_from(queue.consumers()).unwrap_or(u32::MAX);
        Ok(QueueState { name: name.clone(), messages: queue.ready.len() as u64, consumers })
    }

    async fn delete_queue(&self, name: &QueueName, if_unused: bool, if_empty: bool) -> Result<u64, Refusal> {
        self.until_removals_go_on().await;
        self.shared.state().delete_queue(self.number, name, if_unused, if_empty)
    }

    async fn purge_queue(&self, name: &QueueName) -> Result<u64, Refusal> {
        self.until_removals_go_on().await;
        let mut state = self.shared.state();
        let queue = state.queue(self.number, name)?;
        Ok(queue.ready.drain(..).count() as u64)
    }

    async fn bind(&self, binding: BindingDeclaration) -> Result<(), Refusal> {
        self.shared.state().bind(self.number, binding)
    }

    async fn unbind(&self, binding: BindingDeclaration) -> Result<(), Refusal> {
        self.until_removals_go_on().await;
        self.shared.state().unbind(self.number, &binding)
    }

    fn may_publish(&self, exchange: &ExchangeName) -> Result<(), Refusal> {
        if self.shared.state().forbids_publishes {
            return Err(Refusal::Forbidden { reason: format!("write access to exchange '{exchange}' refused") });
        }
        Ok(())
    }

    async fn publish(&self, message: Message, _: Option<u32>, tag: Option<Tag>) -> Result<Published, Refusal> {
        self.until_publishes_go_on().await;
        self.may_publish(&message.exchange)?;
        let routed = self.shared.state().publish(self.number, &message, tag)?;
        Ok(if routed { Published::Routed } else { Published::Unroutable(message) })
    }

    async fn subscribe(&self, subscription: Subscription) -> Result<ConsumerId, Refusal> {
        let subscribed = self.shared.state().subscribe(self.number, subscription);
        let mut held = self.shared.subscriptions_held.subscribe();
        // The sender lives as long as this.
        let _ = held.wait_for(|held| !held).await;
        subscribed
    }

    fn window(&self, consumer: ConsumerId) -> Option<Arc<Share>> {
        self.shared.state().window(consumer)
    }

    fn cancel(&self, consumer: ConsumerId) -> impl Future<Output = ()> + Send {
        self.shared.state().cancel(consumer);
        async move {
            if *self.shared.cancels_held.borrow() {
                let mut held = self.shared.cancels_held.subscribe();
                // The sender lives as long as this.
                let _ = held.wait_for(|held| !held).await;
            }
        }
    }

    fn limit(&self, consumer: ConsumerId, prefetch: Option<NonZeroU16>) {
        self.shared.state().limit(consumer, prefetch);
    }

    fn pause(&self, consumer: ConsumerId) {
        self.shared.state().pause(consumer);
    }

    fn taken(&self, consumer: ConsumerId, deliveries: u32) {
        self.shared.state().taken(consumer, deliveries);
    }

    async fn get(&self, queue: &QueueName) -> Result<Option<Gotten>, Refusal> {
        let mut state = self.shared.state();
        let queue = state.queue(self.number, queue)?;
        let Some(delivery) = queue.get(self.number) else { return Ok(None) };
        Ok(Some(Gotten { delivery, remaining: queue.ready.len() as u64 }))
    }

    fn settle(&self, deliveries: &[DeliveryId], settlement: Settlement) {
        self.shared.state().settle(deliveries, settlement);
    }

    async fn bind_exchange(&self, binding: ExchangeBinding) -> Result<(), Refusal> {
        self.shared.state().bind_exchange(binding)
    }

    async fn unbind_exchange(&self, binding: ExchangeBinding) -> Result<(), Refusal> {
        self.until_removals_go_on().await;
        self.shared.state().exchange_bindings.remove(&binding);
        Ok(())
    }

    async fn commit(&self, transaction: Transaction) -> Result<Committed, Refusal> {
        if !transaction.publishes.is_empty() {
            self.until_publishes_go_on().await;
        }
        let prepared = self.prepare(&transaction);
        let mut state = self.shared.state();
        for (id, settlement) in transaction.settlements {
            state.settle(&[id], if prepared.is_ok() { settlement } else { Settlement::Requeue });
        }
        prepared?;
        let mut committed = Committed::default();
        for (position, (message, _)) in transaction.publishes.iter().enumerate() {
            if !state.publish(self.number, message, None)? {
                committed.unroutable.push(position);
            }
        }
        Ok(committed)
    }

    fn consumer_timeout(&self, delivery: DeliveryId) -> Option<Duration> {
        let state = self.shared.state();
        let queue = state.queues.values().find(|queue| queue.number == delivery.queue)?;
        queue.declaration.attributes.consumer_timeout.map(Duration::from_millis)
    }

    async fn open_replies(&self, channel: u16) -> Result<RoutingKey, Refusal> {
        let mut state = self.shared.state();
        let address = RoutingKey::new(format!("amq.rabbitmq.reply-to.{}", state.number()))?;
        state.replies.insert((self.number, channel), address.clone());
        Ok(address)
    }

    fn close_replies(&self, channel: u16) {
        self.shared.state().replies.remove(&(self.number, channel));
    }

    fn open_channel(&self) -> Result<(), Refusal> {
        let limit = self.shared.state().channel_limit;
        if self.channels.load(Ordering::Relaxed) >= limit {
            return Err(Refusal::Forbidden { reason: format!("channel limit ({limit}) is reached") });
        }
        self.channels.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn close_channel(&self) {
        self.channels.fetch_sub(1, Ordering::Relaxed);
    }
}
