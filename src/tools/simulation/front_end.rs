//! A front end of a broker, as simple as can be: it runs in the broker's process, and dies with it.

use std::net::Ipv4Addr;

use ferrymq_broker::Node;
use ferrymq_core::{
    BindingDeclaration, Broker as _, Committed, ConsumerId, DeliveryId, Event, EventReceiver, ExchangeDeclaration,
    Gotten, Identity, Message, Published, QueueDeclaration, QueueName, Refusal, Session, Settlement, Subscription, Tag,
    Transaction, VirtualHostName, events,
};
use ferrymq_replication::simulation::Process;
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};

/// Who all clients are.
pub(crate) const USER: &str = "simulated";

/// What a client asks for. Done in order.
pub(crate) enum Ask {
    Declare(QueueDeclaration, oneshot::Sender<bool>),
    DeclareExchange(ExchangeDeclaration, oneshot::Sender<bool>),
    /// The commit is dropped when its client stops waiting.
    Commit(Transaction, oneshot::Sender<Result<Committed, Refusal>>),
    Publish(Message, Tag),
    /// Publishes, and tells whether a queue wanted it; nothing where it was refused.
    Route(Message, Tag, oneshot::Sender<Option<bool>>),
    /// Whether it is known to be done.
    Bind(BindingDeclaration, oneshot::Sender<bool>),
    Subscribe(Subscription, oneshot::Sender<Option<ConsumerId>>),
    Get(QueueName, oneshot::Sender<Option<Gotten>>),
    Taken(ConsumerId, u32),
    Settle(Vec<DeliveryId>, Settlement),
    /// Answered once the consumer is gone.
    Cancel(ConsumerId, oneshot::Sender<()>),
    /// Whether it was done.
    Purge(QueueName, oneshot::Sender<bool>),
    /// Whether it is known that there is no such queue, or only one without messages and consumers.
    IsGone(QueueName, oneshot::Sender<bool>),
    /// How many messages are ready; nothing where that was not found out.
    Count(QueueName, oneshot::Sender<Option<u64>>),
}

/// A client's connection to a broker.
pub(crate) struct Connection {
    asks: mpsc::UnboundedSender<Ask>,
    events: EventReceiver,
}

impl Connection {
    /// Connects to a broker, in its process.
    pub(crate) fn open(process: &Process, node: Node) -> Self {
        let (asks, asked) = mpsc::unbounded_channel();
        let (sender, events) = events();
        process.spawn(async move {
            let identity = Identity { user: USER.into(), number: None, address: Ipv4Addr::LOCALHOST.into() };
            if let Ok(session) = node.open(&identity, VirtualHostName::root(), sender).await {
                serve(session, asked).await;
            }
        });
        Self { asks, events }
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.asks.is_closed()
    }

    /// What the broker tells next; nothing where the connection is lost, or nothing comes until then.
    pub(crate) async fn next(&mut self, until: Instant) -> Option<Event> {
        let Self { asks, events } = self;
        tokio::select! {
            biased;
            told = events.recv() => told,
            () = asks.closed() => None,
            () = tokio::time::sleep_until(until) => None,
        }
    }

    pub(crate) fn tell(&self, ask: Ask) {
        // Where it is lost, that shows elsewhere.
        let _ = self.asks.send(ask);
    }

    /// Asks, and waits; nothing where the connection is lost.
    pub(crate) async fn ask<T>(&self, ask: impl FnOnce(oneshot::Sender<T>) -> Ask) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        self.tell(ask(answer));
        tokio::select! {
            biased;
            answer = answered => answer.ok(),
            () = self.asks.closed() => None,
        }
    }
}

async fn serve(session: ferrymq_broker::Session, mut asked: mpsc::UnboundedReceiver<Ask>) {
    while let Some(ask) = asked.recv().await {
        // A client that has gone does not hear its answer.
        match ask {
            Ask::Declare(queue, answer) => {
                let _ = answer.send(session.declare_queue(queue).await.is_ok());
            }
            Ask::DeclareExchange(exchange, answer) => {
                let _ = answer.send(session.declare_exchange(exchange).await.is_ok());
            }
            Ask::Commit(transaction, mut answer) => {
                let outcome = tokio::select! {
                    biased;
                    outcome = session.commit(transaction) => outcome,
                    () = answer.closed() => continue,
                };
                let _ = answer.send(outcome);
            }
            Ask::Publish(message, tag) => {
                if session.publish(message, None, Some(tag)).await.is_err() {
                    return;
                }
            }
            Ask::Route(message, tag, answer) => {
                let published = session.publish(message, None, Some(tag)).await;
                let _ = answer.send(published.ok().map(|published| matches!(published, Published::Routed)));
            }
            Ask::Bind(binding, answer) => {
                let _ = answer.send(session.bind(binding).await.is_ok());
            }
            Ask::Subscribe(subscription, answer) => {
                let _ = answer.send(session.subscribe(subscription).await.ok());
            }
            Ask::Get(queue, answer) => {
                let _ = answer.send(session.get(&queue).await.ok().flatten());
            }
            Ask::Taken(consumer, count) => session.taken(consumer, count),
            Ask::Settle(deliveries, settlement) => session.settle(&deliveries, settlement),
            Ask::Cancel(consumer, answer) => {
                session.cancel(consumer).await;
                let _ = answer.send(());
            }
            Ask::Purge(queue, answer) => {
                let _ = answer.send(session.purge_queue(&queue).await.is_ok());
            }
            Ask::IsGone(queue, answer) => {
                let _ = answer.send(match session.check_queue(&queue).await {
                    Ok(state) => state.messages == 0 && state.consumers == 0,
                    Err(refusal) => matches!(refusal, Refusal::NotFound { .. }),
                });
            }
            Ask::Count(queue, answer) => {
                let _ = answer.send(session.check_queue(&queue).await.ok().map(|state| state.messages));
            }
        }
    }
}
