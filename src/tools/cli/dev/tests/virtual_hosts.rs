//! When dev puts the virtual hosts of its file.

use ferrymq_admin_api::{
    PolicyDeclaration, PolicyRemoval, QueueLookup, QueueView, VirtualHost, VirtualHostPort, VirtualHostRemoval,
    VirtualHostView,
};

use super::*;

fn unexpected<T>() -> Result<T, AdminError> {
    Err(AdminError::new(Reason::Invalid, "dev only puts whole sets"))
}

impl VirtualHostPort for FakeNode {
    async fn declare_virtual_hosts(
        &self,
        set: VirtualHostSet,
        _: Option<u64>,
    ) -> Result<Vec<VirtualHostView>, AdminError> {
        let mut known = self.cluster.known();
        if let Some(refused) = known.refuse_hosts.take() {
            return Err(refused);
        }
        let topics = known.topics.len();
        known.hosts.push((set, topics));
        Ok(Vec::new())
    }

    async fn virtual_hosts(&self) -> Result<Vec<VirtualHostView>, AdminError> {
        unexpected()
    }

    async fn put_virtual_host(&self, _: VirtualHost) -> Result<(), AdminError> {
        unexpected()
    }

    async fn remove_virtual_host(&self, _: VirtualHostRemoval) -> Result<(), AdminError> {
        unexpected()
    }

    async fn put_policy(&self, _: PolicyDeclaration) -> Result<(), AdminError> {
        unexpected()
    }

    async fn remove_policy(&self, _: PolicyRemoval) -> Result<(), AdminError> {
        unexpected()
    }

    async fn queue(&self, _: QueueLookup) -> Result<QueueView, AdminError> {
        unexpected()
    }
}

#[tokio::test]
async fn virtual_hosts_come_before_topics_and_are_cleared_only_after_the_file_had_some() {
    let (home, cluster) = (Home::new(), FakeCluster::default());
    let without_topic = SHOP.split("---").next().unwrap();
    for text in [without_topic, &SHOP.replace("replicas: 2", "replicas: 2, virtualHosts: [{name: a}]"), SHOP] {
        home.save(text);
        let dev = home.start(&cluster);
        dev.paper.shows("shop is ready").await;
        dev.stop().await;
    }
    let put: Vec<_> = cluster.known().hosts.iter().map(|(set, topics)| (set.hosts.len(), *topics)).collect();
    assert_eq!(put, [(1, 0), (0, 1)]);
}

#[tokio::test]
async fn a_topic_waits_for_a_default_queue_type_that_was_refused_at_first() {
    let (home, cluster) = (Home::new(), FakeCluster::default());
    cluster.known().refuse_hosts = Some(AdminError::new(Reason::Unavailable, "a broker is away"));
    home.save(&SHOP.replace("replicas: 2", "replicas: 2, virtualHosts: [{name: '/', defaultQueueType: quorum}]"));
    let dev = home.start(&cluster);
    dev.paper.shows("no queues").await;
    dev.stop().await;
    let topics_before: Vec<_> = cluster.known().hosts.iter().map(|(_, topics)| *topics).collect();
    assert_eq!(topics_before, [0]);
}
