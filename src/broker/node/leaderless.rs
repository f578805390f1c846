//! What clients are answered while a queue has no leader: docs/decisions/0060-what-needs-no-leader.md.

use std::time::Duration;

use ferrymq_core::Refusal;
use futures::{FutureExt as _, future::BoxFuture};
use tokio::time::{sleep, timeout};

use super::{Inner, QueuePlace};

/// When a client has waited for so long, it is looked whether its queue has a leader.
const LOOK_AFTER: Duration = Duration::from_secs(2);
/// A queue that nobody counts within this time has none. Both together are well below the 10 s for which EasyNetQ waits.
const COUNTED_WITHIN: Duration = Duration::from_secs(3);

impl Inner {
    /// Waits for what was asked of a queue's leader. Unless the client `needs_leader`, that is given up where the queue is there
    /// and has none: this gives nothing then.
    pub(crate) async fn unless_leaderless<T>(
        &self,
        queue: &QueuePlace,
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

    /// Waits until no leader answers for a queue that the cluster has.
    async fn until_leaderless(&self, queue: &QueuePlace) {
        loop {
            sleep(LOOK_AFTER).await;
            // One that is only slow to write answers this, and is waited for.
            let is_silent = timeout(COUNTED_WITHIN, self.count_queue(queue)).await.is_err();
            // No shard says whether it is there still, and this node may not have heard of its deletion.
            if is_silent && self.catch_up().await.is_ok() && self.still_has(queue) {
                return;
            }
        }
    }

    /// Whether a queue is where it was, by all that this node knows.
    fn still_has(&self, queue: &QueuePlace) -> bool {
        let found = self.catalogue(|catalogue| QueuePlace::find(catalogue, queue.id));
        found.ok().flatten().as_ref() == Some(queue) && !self.is_gone(queue.shard, queue.id)
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, pin::pin, sync::Arc};

    use bytes::BytesMut;
    use ferrymq_core::{QueueDeclaration, QueueName, QueueState, Session as _};
    use ferrymq_queue::{CommandWriter, Request, encode_request};
    use ferrymq_replication::{Applied, Machine as _};

    use super::*;
    use crate::{
        catalogue::Command,
        node::fixture::{lead_catalogue, leader, session_at},
    };

    /// How long the least patient library waits for an answer.
    const CLIENTS_WAIT: Duration = Duration::from_secs(10);

    /// A node whose only queue has lost its leader, on a paused clock.
    struct Outage {
        node: Arc<Inner>,
        queue: QueuePlace,
        term: u64,
    }

    impl Outage {
        async fn begin(catalogue_has_leader: bool) -> Self {
            let (node, queue, term) = leader().await;
            if catalogue_has_leader {
                lead_catalogue(&node).await;
                node.catch_up().await.unwrap();
            }
            let id = queue.id;
            let outage = Self { node, queue, term };
            outage.apply(1, |commands| commands.create(id));
            outage.node.replica(outage.queue.shard).unwrap().group.machine().follow();
            tokio::time::pause();
            outage
        }

        fn end(&self) {
            self.node.replica(self.queue.shard).unwrap().group.machine().lead(self.term, BTreeSet::new());
        }

        /// Has the shard apply a request of another node.
        fn apply(&self, sequence: u64, put: impl FnOnce(&mut CommandWriter)) {
            let (mut commands, mut entry) = (CommandWriter::default(), BytesMut::new());
            put(&mut commands);
            encode_request(&Request { node: 2, session: 1, sequence, commands: commands.take() }, &mut entry);
            let at = Applied { index: sequence, term: self.term, time: 1 };
            self.node.replica(self.queue.shard).unwrap().group.machine().apply(at, entry.freeze(), &mut Vec::new());
        }

        /// Has the node put something into the shard, which stays in its outbox.
        fn put(&self) {
            self.node.put(self.queue.shard, None, |commands| commands.create(self.queue.id));
        }

        fn make_auto_delete(&self) {
            let mut machine = self.node.catalogue.get().unwrap().group.machine();
            let host = machine.catalogue.records.virtual_hosts.get_mut("/").unwrap();
            host.queues.get_mut("q").unwrap().auto_delete = true;
        }
    }

    fn name() -> QueueName {
        QueueName::new("q").unwrap()
    }

    fn declaration() -> QueueDeclaration {
        QueueDeclaration { name: name(), durable: true, exclusive: false, auto_delete: false, mirrors: None, log: None }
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
            assert_eq!(declared, Ok(QueueState { name: name(), messages: 0, consumers: 0 }));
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
        outage.node.catalogue.get().unwrap().group.machine().catalogue.apply(delete);
        assert!(is_refused(&declaring.await));
    }
}
