//! Brokers of two levels in one cluster, as while it is upgraded.

use std::time::Duration;

use ferrymq_broker::{LATEST_LEVEL, PlacementRefusal, Settings};
use ferrymq_core::{QueueDeclaration, Session as _};

use crate::{Archives, Cluster, SEGMENT_BYTES, in_time, queue, until};

impl Cluster {
    /// Starts a broker again with a version that supports this level.
    async fn start_with(&mut self, ordinal: usize, level: u32) {
        self.stop(ordinal).await;
        self.start_as(Settings { level, ..self.settings(ordinal) }).await;
    }

    pub(super) async fn until_it_has(&self, level: u32) {
        while self.node(0).cluster().await.map(|view| view.level) != Ok(level) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn until_removable(&self, shards: usize) {
        while self.node(0).cluster().await.unwrap().shards.iter().filter(|it| it.removable).count() != shards {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// A broker ends by itself, as it is too old.
    async fn until_it_ends(&self, ordinal: usize) {
        let mut failure = self.node(ordinal).failure();
        let why = failure.wait_for(Option::is_some).await.unwrap().clone().unwrap();
        assert!(why.contains("start it with that version"), "{why}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_new_is_used_once_every_broker_knows_it_and_none_comes_in_then_that_does_not() {
    in_time(async {
        let (mut cluster, next) = (Cluster::of(2).await, LATEST_LEVEL + 1);
        cluster.start_with(0, next).await;
        cluster.all_serve().await;
        cluster.until_it_has(1).await;
        // One from before there were levels says 0.
        for level in [0, next] {
            cluster.start_with(1, level).await;
            cluster.all_serve().await;
            cluster.until_it_has(level).await;
        }
        cluster.start_with(1, LATEST_LEVEL).await;
        cluster.until_it_ends(1).await;
        cluster.lose_data(1).await;
        cluster.start(1).await;
        cluster.until_it_ends(1).await;
        assert_eq!(cluster.node(1).membership(), None);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_without_queues_go_for_a_drain_once_every_broker_knows_that_and_only_this_raises_the_level() {
    in_time(async {
        let mut cluster = Cluster::of(4).await;
        // It goes with its session.
        let four = QueueDeclaration { mirrors: Some(4), exclusive: true, ..queue("four") };
        let client = cluster.client(0).await;
        client.session.declare_queue(four).await.unwrap();
        cluster.all_healthy().await;
        assert!(matches!(cluster.node(0).drain(3, true).await, Err(PlacementRefusal::Refused(_))));
        drop(client);
        cluster.until_removable(12).await;

        cluster.start_with(1, 1).await;
        cluster.all_serve().await;
        cluster.until_removable(0).await;
        assert!(matches!(cluster.node(0).drain(3, true).await, Err(PlacementRefusal::Unavailable(_))));

        cluster.start_with(1, LATEST_LEVEL).await;
        cluster.all_serve().await;
        cluster.until_removable(12).await;
        assert_eq!(cluster.node(0).cluster().await.unwrap().level, 1);
        cluster.node(0).drain(3, true).await.unwrap();
        cluster.until_it_has(2).await;
        assert_eq!(cluster.node(0).cluster().await.unwrap().shards.len(), 13);
        until("it has let go of all", || cluster.node(3).statistics().shards.replicas == 0).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fourth_voter_of_the_catalogue_in_one_zone_gives_its_vote_to_another_zone_and_leads_no_more() {
    in_time(async {
        let cluster = Cluster::unformed(8, SEGMENT_BYTES, Archives::default()).await;
        let mut formation = cluster.formation();
        for (node, zone) in formation.nodes.iter_mut().zip("aaaabbcc".chars()) {
            node.zone = Some(zone.into());
        }
        // Who forms the cluster is the first to lead its catalogue.
        cluster.node(3).form(formation).await.unwrap();
        cluster.all_serve().await;
        cluster.until_it_has(8).await;
        let view = cluster
            .until_view(0, |view| {
                let catalogue = view.shards.first();
                catalogue.is_some_and(|it| it.is_healthy() && it.voters.iter().copied().eq([1, 2, 3, 5, 6, 7, 8]))
            })
            .await;
        assert_ne!(view.catalogue_leader, Some(4));
        cluster.client(3).await.declare("q").await;
    })
    .await;
}
