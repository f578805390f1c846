//! What tests build on: resources through the real parsing and checking.

use std::{sync::Arc, time::SystemTime};

use ferrymq_admin_api::{
    Client as AdminClient, ClusterStatus, Effective, InMemory, InMemoryAnswer, InMemoryCall, NodeStatus, NodeView,
    Phase, QueueView, ShardView, TopicView,
};
use ferrymq_api::{CheckedTopic, CheckedUser, Cluster, MessageQueue, Resource, Topic, User, parse_resources};
use futures::channel::mpsc;
use http::{Method, StatusCode};
use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Pod};
use kube::{
    Client,
    client::Body,
    runtime::{reflector::ObjectRef, watcher},
};
use serde_json::json;

use crate::{
    cluster_state::{ClusterState, Formed},
    context::Context,
    message_queue::{
        certificates,
        dereference::{Credentials, Observed},
        forming::Forming,
        plan::Plan,
        restart::Restart,
        scale::{Scale, Step},
    },
    metrics::Stores,
    settings::Settings,
    watched::{Watched, resources},
};

fn document(kind: &str, name: &str, spec: &str) -> String {
    format!(
        "apiVersion: ferrymq.io/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}, namespace: shop, uid: uid-of-{name}, \
         generation: 1}}\nspec: {spec}\n"
    )
}

/// A checked cluster `orders` in namespace `shop`.
pub(crate) fn cluster(spec: &str) -> Cluster {
    match parse_resources(&document("MessageQueue", "orders", spec), "test.yaml").unwrap().remove(0) {
        Resource::MessageQueue(_, cluster) => *cluster,
        other => panic!("{other:?}"),
    }
}

/// Its resource.
pub(crate) fn resource(spec: &str) -> MessageQueue {
    match parse_resources(&document("MessageQueue", "orders", spec), "test.yaml").unwrap().remove(0) {
        Resource::MessageQueue(resource, _) => *resource,
        other => panic!("{other:?}"),
    }
}

fn parsed_topic(spec: &str) -> (Topic, CheckedTopic) {
    let cluster = document("MessageQueue", "orders", "{replicas: 7, storage: {size: 1Gi}}");
    let text = format!("{cluster}---\n{}", document("Topic", "order-created", spec));
    match parse_resources(&text, "test.yaml").unwrap().remove(1) {
        Resource::Topic(resource, topic) => (*resource, *topic),
        other => panic!("{other:?}"),
    }
}

/// A checked topic `order-created`.
pub(crate) fn topic(spec: &str) -> CheckedTopic {
    parsed_topic(spec).1
}

/// Its resource.
pub(crate) fn topic_resource(spec: &str) -> Topic {
    parsed_topic(spec).0
}

/// The topic, as a broker has it that was told; its one queue has seven messages.
pub(crate) fn topic_view(topic: &CheckedTopic) -> TopicView {
    let queues = topic.queues.iter().map(|queue| QueueView {
        name: queue.name.clone(),
        messages: 7,
        consumers: 1,
        leader: Some(1),
        waits: false,
        effective: queue
            .attributes
            .clone()
            .and_then(|it| Effective { attributes: *it, ..Effective::default() }.boxed()),
    });
    TopicView {
        declaration: topic.declaration(),
        in_sync: true,
        drift: String::new(),
        replicated: true,
        fewer_mirrors: None,
        queues: queues.collect(),
        partitions: Vec::new(),
    }
}

fn parsed_user(spec: &str) -> (User, CheckedUser) {
    let cluster = document("MessageQueue", "orders", "{storage: {size: 1Gi}}");
    let text = format!("{cluster}---\n{}", document("User", "billing", spec));
    match parse_resources(&text, "test.yaml").unwrap().remove(1) {
        Resource::User(resource, user) => (*resource, *user),
        other => panic!("{other:?}"),
    }
}

/// A checked user `billing`.
pub(crate) fn user(spec: &str) -> CheckedUser {
    parsed_user(spec).1
}

/// Its resource.
pub(crate) fn user_resource(spec: &str) -> User {
    parsed_user(spec).0
}

/// With an API server that nobody reaches, whose watch has told of these users, and that they are all.
pub(crate) fn context_with_users(all: Vec<User>) -> Context {
    let (users, mut writer, whole) = resources::<User>();
    for user in all {
        writer.apply_watcher_event(&watcher::Event::Apply(Watched::Readable(Arc::new(user))));
    }
    whole.send_replace(true);
    context_of(Stores { clusters: resources().0, topics: resources().0, users, backups: resources().0 }).0
}

/// The same of topics; also gives those that are to be looked at.
pub(crate) fn context_with_topics(all: Vec<Topic>) -> (Context, mpsc::Receiver<ObjectRef<Topic>>) {
    let (topics, mut writer, whole) = resources::<Topic>();
    for topic in all {
        writer.apply_watcher_event(&watcher::Event::Apply(Watched::Readable(Arc::new(topic))));
    }
    whole.send_replace(true);
    context_of(Stores { clusters: resources().0, topics, users: resources().0, backups: resources().0 })
}

/// That of an operator whose watches know of this cluster alone.
pub(crate) fn context_with_cluster(cluster: MessageQueue) -> (Context, mpsc::Receiver<ObjectRef<Topic>>) {
    let (clusters, mut writer, whole) = resources::<MessageQueue>();
    writer.apply_watcher_event(&watcher::Event::Apply(Watched::Readable(Arc::new(cluster))));
    whole.send_replace(true);
    context_of(Stores { clusters, topics: resources().0, users: resources().0, backups: resources().0 })
}

/// That of an operator which asks through this client, and whose watches know of nothing.
pub(crate) fn context_with_client(client: Client) -> Context {
    let stores =
        Stores { clusters: resources().0, topics: resources().0, users: resources().0, backups: resources().0 };
    Context::new(client, settings(), stores).0
}

fn context_of(stores: Stores) -> (Context, mpsc::Receiver<ObjectRef<Topic>>) {
    let nobody =
        |_: http::Request<Body>| async { Err::<http::Response<Body>, tower::BoxError>("no route to host".into()) };
    Context::new(Client::new(tower::service_fn(nobody), "shop"), settings(), stores)
}

/// A cluster of three brokers that is there.
pub(crate) fn formed() -> ClusterState {
    ClusterState::Formed(Formed { brokers: 3, mirrors: Some(3), paused: false })
}

pub(crate) fn settings() -> Settings {
    Settings {
        broker_image: "ferrymq:1".to_owned(),
        broker_image_pull_policy: None,
        namespaces: Vec::new(),
        probe_address: ([127, 0, 0, 1], 0).into(),
        metrics_address: ([127, 0, 0, 1], 0).into(),
        lease: None,
    }
}

pub(crate) fn credentials() -> Credentials {
    Credentials {
        username: "user-1".to_owned(),
        password: "p@ss/".to_owned(),
        token: "token".to_owned(),
        trust: None,
        version: Some("1".to_owned()),
    }
}

/// The plan of a cluster of which nothing is there yet.
pub(crate) fn plan(cluster: &Cluster) -> Plan {
    Plan {
        scale: Scale { replicas: cluster.replicas, step: Step::None },
        image: cluster.pods.image.clone().unwrap_or_else(|| "ferrymq:1".to_owned()),
        unnamed_image: cluster.pods.image.is_none().then(|| "ferrymq:1".to_owned()),
        pull_policy: None,
        kept: None,
        trial: None,
        shared: None,
        listeners: cluster.listeners.clone(),
        kept_claims: None,
        volume_size: cluster.storage.size.0.clone(),
        shrinks: false,
        update: None,
        overdue: false,
        forming: Forming::Wait("the brokers start".to_owned()),
        awaits_room: false,
        restart: Restart::None,
        certificates: certificates::next(cluster, &Observed::default(), SystemTime::now()),
        operator_namespace: Some("ferrymq-system".to_owned()),
        lost_volume: None,
    }
}

/// What a broker says of itself.
pub(crate) fn node(ordinal: u32, phase: Phase, cluster: Option<&str>) -> NodeStatus {
    NodeStatus {
        ordinal,
        uuid: format!("uuid-{ordinal}"),
        phase,
        message: String::new(),
        cluster_id: cluster.map(str::to_owned),
        node_id: cluster.map(|_| u64::from(ordinal) + 1),
        formed: None,
        begun_by: None,
        set_aside: None,
        faulty_shard: None,
        version: "0.1.0".to_owned(),
        disk: None,
        certificates: Vec::new(),
        archive: None,
        restoration: None,
    }
}

/// A shard placed on these nodes, in sync on those.
pub(crate) fn shard(id: u32, placed_on: &[u64], in_sync: &[u64]) -> ShardView {
    ShardView {
        id,
        placed_on: placed_on.to_vec(),
        voters: placed_on.to_vec(),
        sides: Vec::new(),
        leader: in_sync.first().copied(),
        in_sync: in_sync.to_vec(),
        healthy: placed_on == in_sync,
        removable: false,
    }
}

/// Three nodes, the first of which leads the catalogue, with these shards.
pub(crate) fn view(shards: Vec<ShardView>) -> ClusterStatus {
    let node = |ordinal: u32| NodeView {
        id: u64::from(ordinal) + 1,
        ordinal,
        uuid: format!("uuid-{ordinal}"),
        zone: None,
        reachable: true,
        version: None,
        leaders: 1,
        replicas: 1,
        draining: false,
    };
    ClusterStatus {
        cluster_id: "c".to_owned(),
        catalogue_leader: Some(1),
        nodes: (0..3).map(node).collect(),
        shards,
        messages: 0,
        queues: 0,
        level: 1,
        default_mirrors: None,
        user_stamp: None,
    }
}

/// Three brokers that serve, whose pods are of these revisions; `new` is the one to be.
pub(crate) fn rolling(revisions: [&str; 3]) -> Observed {
    let set: StatefulSet = serde_json::from_value(json!({
        "metadata": {"name": "orders", "generation": 7},
        "status": {"observedGeneration": 7, "updateRevision": "new", "replicas": 3},
    }))
    .unwrap();
    let mut observed = Observed { stateful_set: Some(set), ..Observed::default() };
    for (ordinal, revision) in (0..).zip(revisions) {
        let name = format!("orders-{ordinal}");
        let pod: Pod =
            serde_json::from_value(json!({"metadata": {"name": name, "labels": {"controller-revision-hash": revision},
                    "creationTimestamp": "2026-11-01T12:00:00Z"},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]}}))
            .unwrap();
        let claim = json!({"metadata": {"name": format!("data-{name}")}, "status": {"phase": "Bound"}});
        observed.pods.insert(ordinal, pod);
        observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
        observed.brokers.insert(ordinal, Ok(node(ordinal, Phase::Serving, Some("c"))));
    }
    observed.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]));
    observed
}

/// A client of a broker that answers so to what changes a topic, or is not reached. Who reads is told of its first entry.
pub(crate) fn topic_broker(
    answer: impl Fn(&InMemoryCall) -> Option<(StatusCode, Vec<u8>)> + Send + Sync + 'static,
) -> AdminClient {
    let broker: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
        let said =
            if call.method == Method::GET { Some((StatusCode::OK, br#"{"entry":1}"#.to_vec())) } else { answer(&call) };
        Box::pin(std::future::ready(said.map(|(status, body)| (status, bytes::Bytes::from(body)))))
    });
    AdminClient::new("http://127.0.0.1:1", "token").unwrap().answered_by(broker)
}
