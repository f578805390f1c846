//! Limits of users and virtual hosts, and the permissions that routing needs.

use ferrymq_broker::{User, UserPermission};
use ferrymq_catalogue::{HostSettings, TopicPermission, UserLimits};
use ferrymq_core::QueueAttributes;

use super::{
    replies::next_reply,
    routing::{sent_to, store, to_exchange, to_queue, with_alternate},
    *,
};

/// Declares the user `clerk` at every broker, so that each knows it.
async fn declare_clerk(cluster: &Cluster, limits: UserLimits) {
    let own = || "^(own|amq)".to_owned();
    let permission = UserPermission { virtual_host: "/".into(), configure: ".*".into(), write: own(), read: own() };
    for node in cluster.nodes.iter().flatten() {
        let user = User {
            name: "clerk".into(),
            owner_name: "shop/clerk".into(),
            owner_uid: "uid".into(),
            password: "clerk".into(),
            password_version: "1".into(),
            permissions: vec![permission.clone()],
            limits: limits.clone(),
            tags: Vec::new(),
        };
        node.declare_user(user, None).await.unwrap();
    }
}

async fn connect(node: &Node, user: &str, host: &str) -> Result<Client, Refusal> {
    let identity = node.authenticate(login(user, user, [127, 0, 0, 1].into())).await.unwrap();
    let (sender, events) = events();
    let session = node.open(&identity, VirtualHostName::new(host).unwrap(), sender).await?;
    Ok(Client { session, events, published: 0, confirmed: Vec::new(), arrived: Vec::new() })
}

#[track_caller]
fn forbidden<T>(outcome: Result<T, Refusal>, words: &str) {
    let refusal = outcome.err();
    assert!(matches!(&refusal, Some(Refusal::Forbidden { reason }) if reason.contains(words)), "{refusal:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn permissions_cover_every_key_and_every_way_into_an_exchange() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let topic_permissions = ["amq.topic", "amq.direct"].map(|exchange| TopicPermission {
            virtual_host: "/".into(),
            exchange: exchange.into(),
            write: "^{username}".into(),
            read: "^{username}".into(),
        });
        declare_clerk(&cluster, UserLimits { topic_permissions: topic_permissions.into(), ..<_>::default() }).await;
        let mut clerk = connect(cluster.node(0), "clerk", "/").await.unwrap();
        clerk.declare("own").await;
        // Topic permissions count at topic exchanges only.
        for (exchange, key) in [("amq.topic", "clerk"), ("amq.direct", "boss")] {
            clerk.session.bind(to_queue(exchange, "own", key)).await.unwrap();
            store(&mut clerk, sent_to(exchange, key, &[])).await;
        }
        let session = &clerk.session;
        for message in [sent_to("amq.topic", "boss", &[]), sent_to("amq.topic", "clerk", &["boss"])] {
            forbidden(session.publish(message, None, None).await, "write access to topic 'boss'");
        }
        forbidden(session.bind(to_queue("amq.topic", "own", "#")).await, "read access to topic '#'");
        forbidden(session.bind_exchange(to_exchange("amq.topic", "amq.direct", "#")).await, "read access to topic '#'");
        for (from, to, words) in [("own.a", "other", "write access to"), ("other", "own.a", "read access to")] {
            forbidden(session.bind_exchange(to_exchange(from, to, "")).await, words);
            forbidden(session.unbind_exchange(to_exchange(from, to, "")).await, words);
            forbidden(session.declare_exchange(with_alternate(from, to)).await, words);
            let attributes = QueueAttributes { dead_letter_exchange: Some(to.into()), ..<_>::default() };
            forbidden(session.declare_queue(QueueDeclaration { attributes, ..queue(from) }).await, words);
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_connections_and_channels_of_a_user_are_counted_over_all_brokers() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.all_healthy().await;
        declare_clerk(&cluster, UserLimits { max_connections: Some(2), max_channels: Some(2), ..<_>::default() }).await;
        let first = connect(cluster.node(0), "clerk", "/").await.unwrap();
        first.session.open_channel().unwrap();
        let second = connect(cluster.node(1), "clerk", "/").await.unwrap();
        second.session.open_channel().unwrap();
        forbidden(second.session.open_channel(), "user limit of (2)");
        first.session.close_channel();
        until("the other broker hears of the closed channel", || second.session.open_channel().is_ok()).await;

        forbidden(connect(cluster.node(2), "clerk", "/").await, "user connection limit (2) is reached");
        drop(second);
        let third = connect(cluster.node(2), "clerk", "/").await.unwrap();
        third.session.open_channel().unwrap();
        cluster.stop(2).await;
        assert_eq!(connect(cluster.node(1), "clerk", "/").await.err(), None, "its client can fail over");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_virtual_host_has_its_own_replies_and_limit_and_its_deletion_closes_its_sessions() {
    in_time(async {
        let cluster = Cluster::of(2).await;
        cluster.all_healthy().await;
        let settings = HostSettings { max_connections: Some(1), ..HostSettings::default() };
        cluster.node(0).put_virtual_host("small".into(), settings).await.unwrap();
        let mut inside = connect(cluster.node(1), "guest", "small").await.unwrap();
        forbidden(connect(cluster.node(0), "guest", "small").await, "connection limit (1) is reached");

        let mut outside = cluster.client(1).await;
        let address = inside.session.open_replies(1).await.unwrap();
        outside.session.publish(message(address.as_str(), "foreign"), None, None).await.unwrap();
        inside.session.publish(message(address.as_str(), "own"), None, None).await.unwrap();
        assert_eq!(next_reply(&mut inside).await.1, "own");

        cluster.node(0).remove_virtual_host("small".into()).await.unwrap();
        let told = inside.events.recv().await;
        assert!(matches!(&told, Some(Event::Closing(reason)) if reason == "vhost 'small' was deleted"), "{told:?}");
        assert!(matches!(connect(cluster.node(1), "guest", "small").await, Err(Refusal::NotFound { .. })));
        assert!(outside.events.try_recv().is_err());
    })
    .await;
}

/// A broker whose copy of the catalogue is behind still routes to these queues, and they must confirm nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_queues_of_a_virtual_host_are_gone_in_their_shards_when_its_deletion_is_answered() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        cluster.node(0).put_virtual_host("shop".into(), HostSettings::default()).await.unwrap();
        connect(cluster.node(0), "guest", "shop").await.unwrap().declare("orders").await;
        super::until("the queue is in its shard", || cluster.node(0).statistics().queues.queues == 1).await;
        cluster.node(0).remove_virtual_host("shop".into()).await.unwrap();
        assert_eq!(cluster.node(0).statistics().queues.queues, 0);
    })
    .await;
}
