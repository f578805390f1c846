//! How clients are answered while a queue has no leader: docs/decisions/0060-what-needs-no-leader.md.

use std::{sync::Arc, time::Duration};

use ferrymq_core::Refusal;
use futures::{FutureExt as _, future::BoxFuture};
use tokio::time::{sleep, timeout};

use super::Sessions;
use crate::{
    link::{Call, Notice, Reply, encode},
    metadata::QueueLocation,
    timeouts::LONGEST_ANSWER,
};

/// After a client has waited this long, the node checks whether its queue has a leader.
const LOOK_AFTER: Duration = Duration::from_secs(2);
/// A queue is considered leaderless if a count request gets no answer within this time. Both durations together are
/// well below EasyNetQ's 10 s timeout.
const COUNTED_WITHIN: Duration = Duration::from_secs(3);
/// The retry interval for attaching a consumer whose client was already answered. Thousands may retry for hours.
const ASK_AGAIN: Duration = Duration::from_secs(1);

impl Sessions {
    /// Awaits `asked`, a request to the queue's leader. Unless the client `needs_leader`, gives up and returns `None`
    /// if the queue exists but has no leader.
    pub(crate) async fn unless_leaderless<T>(
        &self,
        queue: &QueueLocation,
        needs_leader: bool,
        asked: BoxFuture<'_, Result<T, Refusal>>,
    ) -> Result<Option<T>, Refusal> {
        if needs_leader {
            return asked.await.map(Some);
        }
        let leaderless = self.until_leaderless(queue).boxed();
        tokio::select! {
            biased;
            answer = asked => answer.map(Some),
            () = leaderless => Ok(None),
        }
    }

    /// Waits until `queue` is found to exist with no leader answering for it.
    async fn until_leaderless(&self, queue: &QueueLocation) {
        loop {
            sleep(LOOK_AFTER).await;
            // A leader that is only slow to write still answers this, so the wait continues.
            let is_silent = timeout(COUNTED_WITHIN, self.shards.count_queue(queue)).await.is_err();
            // No shard confirms that the queue still exists, and this node may have missed its deletion.
            if is_silent && self.catalogue.catch_up().await.is_ok() && self.still_has(queue) {
                return;
            }
        }
    }

    /// Whether `queue` still exists at the same location, as far as this node knows.
    fn still_has(&self, queue: &QueueLocation) -> bool {
        let found = self.catalogue.read(|catalogue| QueueLocation::find(catalogue, queue.id));
        found.ok().flatten().as_ref() == Some(queue) && !self.replicas.is_gone(queue.shard, queue.id)
    }

    /// Attaches a consumer in the background once its queue has a leader, or cancels it if the leader refuses.
    pub(crate) fn attach_later(self: &Arc<Self>, queue: &QueueLocation, consumer: u64) {
        let (this, shard, queue) = (self.clone(), queue.shard, queue.id.get());
        self.local.spawn(async move { this.attach_once_led(shard, queue, consumer).await });
    }

    /// Sends a separate attach, as for any new consumer. If it were reported with the attached consumers, it could
    /// precede an exclusive consumer, which would then be cancelled.
    async fn attach_once_led(&self, shard: u32, queue: u64, consumer: u64) {
        let wanted = || self.shards.consumers().wanted(consumer);
        // The session's earlier requeues must be applied first.
        let before = self.shards.outbox(shard).behind_all();
        if let Some(mut taken_effect) = before {
            while timeout(ASK_AGAIN, &mut taken_effect).await.is_err() && wanted().is_some() {}
        }
        while let Some(attachment) = wanted() {
            // Read under the `telling` lock, so that any leader called from here on has received that report.
            let told = self.shards.telling.of_one(|| self.shards.consumers().told(shard));
            let call = encode(&Call::Attach { shard, attachment: attachment.clone() });
            // The answer queues behind the first deliveries, and each retry makes the leader send another window.
            // Boxed, because the future is large enough to answer any call, and thousands of waiting consumers would
            // each keep that space.
            let answer = Box::pin(self.peers.ask_leader_once(shard, &call, LONGEST_ANSWER)).await;
            match answer {
                Some(Reply::Attached(true)) => {
                    // A change that the client made meanwhile may have reached the leader first, and been ignored.
                    if wanted() == Some(attachment) && self.shards.consumers().is_attached(consumer, told) {
                        return;
                    }
                }
                // The queue is gone, or another consumer has exclusive use of it.
                Some(_) => self.shards.on_gone(consumer),
                None => sleep(ASK_AGAIN).await,
            }
        }
        // The consumer's detach may have reached the leader before it was attached there.
        self.shards.notify_leader(shard, Notice::Detach { shard, queue, consumer });
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, pin::pin};

    use bytes::BytesMut;
    use ferrymq_catalogue::Command;
    use ferrymq_core::{
        ConsumerId, Event, EventReceiver, QueueDeclaration, QueueName, QueueState, Session as _, Subscription,
    };
    use ferrymq_queue::{CommandWriter, Outcome, Request, encode_request};
    use ferrymq_replication::{Applied, Machine as _};

    use super::*;
    use crate::{
        link::Attachment,
        node::{
            Parts,
            fixture::{lead_catalogue, leader, message, session_at, session_with_events},
        },
        session::Session,
        timeouts::PATIENCE,
    };

    /// How long the least patient library waits for an answer.
    const CLIENTS_WAIT: Duration = Duration::from_secs(10);

    /// A node whose only queue has lost its leader, on a paused clock.
    struct Outage {
        node: Arc<Parts>,
        queue: QueueLocation,
        term: u64,
    }

    impl Outage {
        async fn begin(catalogue_has_leader: bool) -> Self {
            let (node, queue, term) = leader().await;
            if catalogue_has_leader {
                lead_catalogue(&node).await;
                node.catalogue.catch_up().await.unwrap();
            }
            let id = queue.id;
            let outage = Self { node, queue, term };
            outage.apply(1, |commands| commands.create(id));
            outage.node.replicas.get(outage.queue.shard).unwrap().group.machine().follow();
            tokio::time::pause();
            outage
        }

        fn end(&self) {
            self.node.replicas.get(self.queue.shard).unwrap().group.machine().lead(self.term, BTreeSet::new());
        }

        /// Has the shard apply a request of another node.
        fn apply(&self, sequence: u64, put: impl FnOnce(&mut CommandWriter)) {
            let (mut commands, mut entry) = (CommandWriter::default(), BytesMut::new());
            put(&mut commands);
            encode_request(&Request { node: 2, session: 1, sequence, commands: commands.take() }, &mut entry);
            let at = Applied { index: sequence, term: self.term, time: 1 };
            self.node.replicas.get(self.queue.shard).unwrap().group.machine().apply(
                at,
                entry.freeze(),
                &mut Vec::new(),
            );
        }

        /// Has the node put something into the shard, which stays in its outbox.
        fn put(&self) {
            self.node.shards.put(self.queue.shard, None, |commands| commands.create(self.queue.id));
        }

        /// A session whose client was told in time that it consumes the queue.
        async fn consumer(&self) -> (Session, ConsumerId, EventReceiver) {
            let (session, told) = session_with_events(&self.node);
            let consumer = timeout(CLIENTS_WAIT, session.subscribe(subscription())).await.unwrap().unwrap();
            (session, consumer, told)
        }

        /// How many consumers the leader has, once each that waits has asked again.
        async fn attached(&self) -> u32 {
            sleep(2 * ASK_AGAIN).await;
            self.node.shards.count_queue(&self.queue).await.unwrap().consumers
        }

        fn make_auto_delete(&self) {
            let mut machine = self.node.catalogue.replica.get().unwrap().group.machine();
            let host = machine.catalogue.records.virtual_hosts.get_mut("/").unwrap();
            host.queues.get_mut("q").unwrap().auto_delete = true;
        }
    }

    fn name() -> QueueName {
        QueueName::new("q").unwrap()
    }

    fn declaration() -> QueueDeclaration {
        QueueDeclaration {
            name: name(),
            durable: true,
            exclusive: false,
            auto_delete: false,
            mirrors: None,
            log: None,
            attributes: <_>::default(),
        }
    }

    fn subscription() -> Subscription {
        Subscription {
            queue: name(),
            channel: 1,
            tag: "c".into(),
            prefetch: None,
            exclusive: false,
            priority: 0,
            no_ack: false,
            position: None,
            filter: None,
        }
    }

    async fn is_cancelled(told: &mut EventReceiver) -> bool {
        matches!(timeout(2 * ASK_AGAIN, told.recv()).await, Ok(Some(Event::ConsumerGone { .. })))
    }

    fn is_refused<T>(answer: &Result<T, Refusal>) -> bool {
        matches!(answer, Err(Refusal::Unavailable { .. }))
    }

    #[tokio::test]
    async fn a_queue_without_a_leader_is_declared_again_while_its_client_waits() {
        let outage = Outage::begin(true).await;
        let session = session_at(&outage.node);
        // The second time, something of this node waits for the leader too.
        for _ in 0..2 {
            let declared = timeout(CLIENTS_WAIT, session.declare_queue(declaration())).await.unwrap();
            assert_eq!(declared, Ok(QueueState { name: name(), messages: 1, consumers: 1 }));
            outage.put();
        }
    }

    #[tokio::test]
    async fn a_passive_declaration_needs_a_leader_and_so_does_that_of_an_auto_delete_queue() {
        let outage = Outage::begin(true).await;
        let session = session_at(&outage.node);
        assert!(is_refused(&session.check_queue(&name()).await));
        outage.make_auto_delete();
        assert!(is_refused(&session.declare_queue(QueueDeclaration { auto_delete: true, ..declaration() }).await));
    }

    #[tokio::test]
    async fn a_queue_whose_leader_is_only_slow_to_write_is_not_said_to_be_empty() {
        let outage = Outage::begin(true).await;
        outage.end();
        outage.put();
        assert!(is_refused(&session_at(&outage.node).declare_queue(declaration()).await));
    }

    #[tokio::test]
    async fn a_node_that_does_not_catch_up_does_not_say_that_a_queue_is_there() {
        let outage = Outage::begin(false).await;
        assert!(is_refused(&session_at(&outage.node).declare_queue(declaration()).await));
    }

    #[tokio::test]
    async fn nor_does_one_that_hears_of_its_deletion_meanwhile() {
        let outage = Outage::begin(true).await;
        let session = session_at(&outage.node);
        let mut declaring = pin!(session.declare_queue(declaration()));
        assert!(timeout(LOOK_AFTER, declaring.as_mut()).await.is_err());
        let delete = Command::DeleteQueue { virtual_host: "/".into(), name: "q".into(), id: None };
        outage.node.catalogue.replica.get().unwrap().group.machine().catalogue.apply(delete);
        assert!(is_refused(&declaring.await));
    }

    #[tokio::test]
    async fn a_consumer_that_came_without_a_leader_is_served_by_the_next_one_and_told_to_later_ones() {
        let outage = Outage::begin(true).await;
        let (_session, _, mut told) = outage.consumer().await;
        assert!(timeout(2 * PATIENCE, told.recv()).await.is_err(), "it outlasts the patience of a request");
        outage.end();
        outage.apply(2, |commands| commands.enqueue(outage.queue.id, &message()));
        assert!(matches!(timeout(2 * ASK_AGAIN, told.recv()).await, Ok(Some(Event::Deliveries { .. }))));
        let claims = outage.node.shards.consumers().claims(outage.queue.shard, outage.term + 1, 0).unwrap();
        assert_eq!(claims.attachments.len(), 1);
    }

    #[tokio::test]
    async fn it_is_cancelled_where_another_one_has_the_queue_for_itself_and_takes_nothing_from_that() {
        let outage = Outage::begin(true).await;
        let (_session, consumer, mut told) = outage.consumer().await;
        let (node, shard) = (&outage.node, outage.queue.shard);
        assert!(node.shards.consumers().claims(shard, outage.term, 1).unwrap().attachments.is_empty());
        outage.end();
        let wanted = node.shards.consumers().wanted(consumer.0).unwrap();
        let alone = Attachment { consumer: consumer.0 + 1, exclusive: true, ..wanted };
        assert_eq!(node.replicas.attach(node.local.id(), shard, &alone), Some(true));
        assert!(is_cancelled(&mut told).await);
        assert_eq!(outage.attached().await, 1);
    }

    #[tokio::test]
    async fn it_is_cancelled_where_its_queue_turns_out_to_be_gone() {
        let outage = Outage::begin(true).await;
        let (_session, _, mut told) = outage.consumer().await;
        outage.apply(2, |commands| commands.delete(outage.queue.id));
        outage.end();
        assert!(is_cancelled(&mut told).await);
    }

    #[tokio::test]
    async fn it_is_attached_only_behind_what_its_node_has_put_into_the_shard() {
        let outage = Outage::begin(true).await;
        outage.put();
        let _consumer = outage.consumer().await;
        outage.end();
        assert_eq!(outage.attached().await, 0);
        outage.node.shards.on_outcomes(outage.queue.shard, outage.node.local.run(), vec![(1, Outcome::Applied)]);
        assert_eq!(outage.attached().await, 1);
    }

    #[tokio::test]
    async fn what_its_client_does_meanwhile_counts() {
        let outage = Outage::begin(true).await;
        let (session, paused, mut told) = outage.consumer().await;
        let cancelled = session.subscribe(subscription()).await.unwrap();
        session.pause(paused);
        session.cancel(cancelled).await;
        outage.end();
        outage.apply(2, |commands| commands.enqueue(outage.queue.id, &message()));
        assert_eq!(outage.attached().await, 1);
        assert!(told.try_recv().is_err());
    }

    #[tokio::test]
    async fn nothing_waits_for_a_leader_once_its_session_has_ended() {
        let outage = Outage::begin(true).await;
        outage.put();
        let (session, _, _told) = outage.consumer().await;
        let running = || {
            let mut tasks = outage.node.local.tasks.lock().unwrap();
            while tasks.try_join_next().is_some() {}
            tasks.len()
        };
        let before = running();
        drop(session);
        sleep(2 * ASK_AGAIN).await;
        assert!(running() < before);
    }

    #[tokio::test]
    async fn it_is_not_attached_once_its_node_has_stopped_deliveries() {
        let outage = Outage::begin(true).await;
        let _consumer = outage.consumer().await;
        outage.node.shards.stop_deliveries();
        outage.end();
        assert_eq!(outage.attached().await, 0);
    }

    #[tokio::test]
    async fn an_exclusive_consumer_needs_a_leader_and_so_does_one_of_an_auto_delete_queue() {
        let outage = Outage::begin(true).await;
        let session = session_at(&outage.node);
        assert!(is_refused(&session.subscribe(Subscription { exclusive: true, ..subscription() }).await));
        outage.make_auto_delete();
        assert!(is_refused(&session.subscribe(subscription()).await));
        assert_eq!(outage.node.shards.consumers().count(), 0);
    }
}
