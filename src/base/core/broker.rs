//! The port: what a client may ask of a node.

use std::{future::Future, num::NonZeroU16, sync::Arc, time::Duration};

use bytestring::ByteString;

use crate::{
    BindingDeclaration, Committed, ConsumerId, Delivery, DeliveryId, EventSender, ExchangeBinding, ExchangeDeclaration,
    ExchangeName, Identity, LogFilter, LogPosition, Login, LoginRefused, Message, QueueDeclaration, QueueName, Refusal,
    RoutingKey, Settlement, Share, Transaction, VirtualHostName,
};

/// A node, as front ends see it. Cheap to clone.
pub trait Broker: Clone + Send + Sync + 'static {
    /// The session that [`Broker::open`] returns.
    type Session: Session;

    /// Checks a name and a password.
    fn authenticate(&self, login: Login) -> impl Future<Output = Result<Identity, LoginRefused>> + Send;

    /// Opens a session of this user on a virtual host. Its events go to `events` until it is dropped.
    ///
    /// # Errors
    ///
    /// [`Refusal::NotFound`], [`Refusal::Forbidden`], [`Refusal::Unavailable`].
    fn open(
        &self,
        identity: &Identity,
        virtual_host: VirtualHostName,
        events: EventSender,
    ) -> impl Future<Output = Result<Self::Session, Refusal>> + Send;
}

/// Identifies a publish that needs a confirm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tag {
    /// The front end's channel.
    pub channel: u16,
    /// The publish's sequence number on the channel. The front end picks it and gets it back in the confirm.
    pub sequence: u64,
}

/// Where a message went.
#[derive(Debug)]
pub enum Published {
    /// To at least one queue; the confirm, if one was asked for, comes as an event.
    Routed,
    /// To no queue, so no confirm follows. Holds the message so that it can be returned to its publisher.
    Unroutable(Message),
}

/// A client's request for a consumer.
#[derive(Debug, Clone)]
pub struct Subscription {
    /// The queue.
    pub queue: QueueName,
    /// The front end's channel, echoed in the consumer's events.
    pub channel: u16,
    /// The consumer's name on that channel, for people to read.
    pub tag: ByteString,
    /// The maximum number of unsettled deliveries. `None` means no limit.
    pub prefetch: Option<NonZeroU16>,
    /// It must be the queue's only consumer.
    pub exclusive: bool,
    /// A consumer with a higher priority is served first, as long as it has credit.
    pub priority: i32,
    /// The client does not acknowledge.
    pub no_ack: bool,
    /// The start position, if the queue is a log (a property of the queue itself). `None` starts at the next new
    /// message.
    pub position: Option<LogPosition>,
    /// Selects messages of a log. `None` selects all.
    pub filter: Option<LogFilter>,
}

/// A queue, as it is now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueState {
    /// Its name.
    pub name: QueueName,
    /// The number of messages ready for delivery.
    pub messages: u64,
    /// Consumers attached.
    pub consumers: u32,
}

/// The result of a get.
#[derive(Debug)]
pub struct Gotten {
    /// The message; it is unsettled.
    pub delivery: Delivery,
    /// Messages ready in the queue after this one.
    pub remaining: u64,
}

/// One client's connection to a virtual host. Dropping it cancels its consumers, requeues their unsettled messages and
/// deletes its exclusive queues.
///
/// Every request has a timeout: if there is no leader or no quorum for too long, it is refused with
/// [`Refusal::Unavailable`]. The future of a purge, delete or unbind may be dropped at any point. The request is then
/// not retried, and leaves nothing stuck.
pub trait Session: Send + Sync + 'static {
    /// Reports that more input was read from the client. All requests until the next call were sent before now, so if
    /// the session must catch up first, once is enough for all of them. If a front end never calls this, the session
    /// catches up each time.
    fn heard(&self) {}

    /// Returns the milliseconds since 1970 by the clocks of a majority of nodes, as used for messages in logs, because
    /// the local clock may be wrong. In doubt, returns the earlier time. Returns `None` if the other nodes' times are
    /// unknown.
    fn agreed_time(&self) -> Option<u64> {
        None
    }

    /// Creates an exchange, or checks that the existing one is equivalent.
    fn declare_exchange(&self, exchange: ExchangeDeclaration) -> impl Future<Output = Result<(), Refusal>> + Send;

    /// Checks that an exchange exists.
    fn check_exchange(&self, name: &ExchangeName) -> impl Future<Output = Result<(), Refusal>> + Send;

    /// Deletes an exchange and its bindings. A missing exchange is not an error.
    fn delete_exchange(&self, name: &ExchangeName, if_unused: bool)
    -> impl Future<Output = Result<(), Refusal>> + Send;

    /// Creates a queue, or checks that the existing one is equivalent.
    fn declare_queue(&self, queue: QueueDeclaration) -> impl Future<Output = Result<QueueState, Refusal>> + Send;

    /// Returns the state of a queue, which must exist.
    fn check_queue(&self, name: &QueueName) -> impl Future<Output = Result<QueueState, Refusal>> + Send;

    /// Deletes a queue with its bindings and messages. Returns the number of messages, or 0 if the queue does not
    /// exist. For a log, `if_unused` is refused without `if_empty`.
    fn delete_queue(
        &self,
        name: &QueueName,
        if_unused: bool,
        if_empty: bool,
    ) -> impl Future<Output = Result<u64, Refusal>> + Send;

    /// Removes all messages of a queue except unsettled ones, and returns their number. Not supported for logs.
    fn purge_queue(&self, name: &QueueName) -> impl Future<Output = Result<u64, Refusal>> + Send;

    /// Binds a queue to an exchange. Idempotent.
    fn bind(&self, binding: BindingDeclaration) -> impl Future<Output = Result<(), Refusal>> + Send;

    /// Removes a binding. A missing binding is not an error.
    fn unbind(&self, binding: BindingDeclaration) -> impl Future<Output = Result<(), Refusal>> + Send;

    /// Checks that the user may currently publish to `exchange`. A front end calls this before it buffers an incomplete
    /// message. [`Session::publish`] does its own check.
    ///
    /// # Errors
    ///
    /// [`Refusal::Forbidden`] if the user has no write permission.
    fn may_publish(&self, exchange: &ExchangeName) -> Result<(), Refusal>;

    /// Routes a message and passes it to its queues. Applies backpressure by waiting while too much is in flight or an
    /// alarm is on. A session's messages reach a queue in call order.
    ///
    /// If the exchange belongs to a partitioned topic, the message also goes to one partition: `partition` if given,
    /// else the one for its routing key, or round-robin if the key is empty.
    ///
    /// With a tag, the outcome comes as [`Event::Confirms`](crate::Event::Confirms) unless it is unroutable.
    fn publish(
        &self,
        message: Message,
        partition: Option<u32>,
        tag: Option<Tag>,
    ) -> impl Future<Output = Result<Published, Refusal>> + Send;

    /// Attaches a consumer. Its deliveries arrive as events, with at most one window of them in flight. The front end
    /// returns credit with [`Session::taken`] for those it has forwarded. Each delivery is settled with
    /// [`Session::settle`] (by the front end itself if the client does not acknowledge).
    ///
    /// A log consumer gets every message from its position on, independently of other consumers. It must have a
    /// prefetch, and any kind of settlement frees the delivery's part of it.
    fn subscribe(&self, subscription: Subscription) -> impl Future<Output = Result<ConsumerId, Refusal>> + Send;

    /// Returns the memory share of a consumer's window, or `None` if the consumer is gone or has none. No other
    /// consumer gets that memory while the share is held. The front end holds it until it has forwarded all it
    /// received, which may be long after the consumer is gone.
    fn window(&self, consumer: ConsumerId) -> Option<Arc<Share>>;

    /// Detaches a consumer immediately, even if the future is never awaited. Its unsettled deliveries stay unsettled.
    /// Deliveries in flight may still arrive, and the front end returns them with [`Settlement::Requeue`].
    ///
    /// The future completes once it is decided whether an auto-delete queue was deleted with this consumer. Its timeout
    /// starts at this call, so cancelling many consumers and then awaiting each in turn takes at most one timeout in
    /// total.
    fn cancel(&self, consumer: ConsumerId) -> impl Future<Output = ()> + Send;

    /// Limits the unsettled deliveries of `consumer` to `prefetch` from now on. `None` means no limit.
    fn limit(&self, consumer: ConsumerId, prefetch: Option<NonZeroU16>);

    /// Stops dispatching to `consumer` until the next [`Session::limit`]. Deliveries in flight still arrive, and it
    /// remains a consumer of its queue in every other respect. A log consumer is not paused, as it takes no messages
    /// from others.
    fn pause(&self, consumer: ConsumerId);

    /// Returns credit for `deliveries` messages that were forwarded to the client or requeued. The broker may send as
    /// many more.
    fn taken(&self, consumer: ConsumerId, deliveries: u32);

    /// Fetches one message, which stays unsettled. Returns `None` if none is ready. Not supported for logs.
    fn get(&self, queue: &QueueName) -> impl Future<Output = Result<Option<Gotten>, Refusal>> + Send;

    /// Settles deliveries in order per queue, without waiting for the result. Ignores a delivery that is already
    /// settled. Also ignores one that was revoked and has since been redelivered, unless the settlement accepts it.
    fn settle(&self, deliveries: &[DeliveryId], settlement: Settlement);

    /// Binds an exchange to another. Idempotent.
    fn bind_exchange(&self, binding: ExchangeBinding) -> impl Future<Output = Result<(), Refusal>> + Send;

    /// Removes a binding between exchanges. A missing binding is not an error.
    fn unbind_exchange(&self, binding: ExchangeBinding) -> impl Future<Output = Result<(), Refusal>> + Send;

    /// Routes the publishes of a transaction, and makes them and its settlements take effect in all queues, or in none.
    ///
    /// After [`Refusal::Unavailable`], or if the future is dropped, the outcome is unknown but still atomic. After any
    /// other refusal nothing has taken effect. Either way the session owns the deliveries from this call on, and
    /// requeues them unless the transaction commits.
    fn commit(&self, transaction: Transaction) -> impl Future<Output = Result<Committed, Refusal>> + Send;

    /// Returns how long a delivery may stay unsettled under its queue's current rules, or `None` for no limit. The
    /// front end enforces it. This reads the catalogue, so do not call it for every delivery.
    fn consumer_timeout(&self, delivery: DeliveryId) -> Option<Duration>;

    /// Returns an address for direct replies, which begins with `amq.rabbitmq.reply-to.`. What any client of the virtual host
    /// publishes to the default exchange with that key comes as [`Event::Reply`](crate::Event::Reply), at most once. A channel
    /// has one address at a time.
    fn open_replies(&self, channel: u16) -> impl Future<Output = Result<RoutingKey, Refusal>> + Send;

    /// Releases a channel's address for direct replies, if it has one.
    fn close_replies(&self, channel: u16);

    /// Counts a channel that the client opens, until [`Session::close_channel`] or the session's end.
    ///
    /// # Errors
    ///
    /// [`Refusal::Forbidden`] if the user has reached its channel limit.
    fn open_channel(&self) -> Result<(), Refusal>;

    /// Reports that a counted channel has closed.
    fn close_channel(&self);
}
