//! One controller for each kind of resource, and what starts its reconciles.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use ferrymq_admin_api::with_patience;
use ferrymq_api::{Backup, ConditionType, MessageQueue, Topic, User};
use futures::{
    Stream, StreamExt, TryStreamExt,
    channel::mpsc,
    future::{BoxFuture, join_all},
    stream::BoxStream,
};
use k8s_openapi::{
    NamespaceResourceScope,
    api::{
        apps::v1::StatefulSet,
        core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret, Service, ServiceAccount},
        networking::v1::NetworkPolicy,
        policy::v1::PodDisruptionBudget,
    },
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::Timestamp,
};
use kube::{
    Api, Client, Resource, ResourceExt,
    runtime::{
        Controller, Predicate, PredicateConfig, WatchStreamExt,
        controller::{self, Action},
        predicates,
        reflector::ObjectRef,
        watcher,
    },
};
use serde::de::DeserializeOwned;

use crate::{
    backup,
    context::Context,
    error::{ReconcileError, chain},
    finalizers,
    index::Indexed,
    message_queue,
    metrics::{Metrics, Stores},
    names::{self, CLUSTER_LABEL},
    run::Clients,
    settings::Settings,
    topic,
    touched::Touched,
    user,
    waking::{doubted_users, is_of, is_user_of, reads, wake, wake_any, woken},
    watched::{Resources, Watched, resources, say_unreadable},
};

/// The total time a reconcile waits for brokers: twice what the slowest reconcile, forming a cluster, needs. After that
/// the reconcile is not aborted; it treats the brokers as unresponsive and reports so. Brokers make backups between
/// reconciles.
const FOR_BROKERS: Duration = Duration::from_secs(60);

/// The maximum number of deleted topics whose successors still have to be woken. Beyond that, successors are reconciled
/// after their backoff.
const GONE: usize = 1024;

pub(crate) async fn controllers(clients: Clients, settings: Settings, metrics: Metrics) {
    // A watch cannot cover a set of namespaces, so each managed namespace gets its own.
    let scopes: Vec<Option<String>> = match settings.namespaces.as_slice() {
        [] => vec![None],
        namespaces => namespaces.iter().cloned().map(Some).collect(),
    };
    let (stores, work): (Vec<_>, Vec<_>) =
        scopes.into_iter().map(|scope| within(scope, &clients, &settings, &metrics)).unzip();
    metrics.lead(stores);
    join_all(work).await;
}

/// Returns the stores of one scope, and a future that runs its controllers.
fn within(
    scope: Option<String>,
    clients: &Clients,
    settings: &Settings,
    metrics: &Metrics,
) -> (Stores, impl Future<Output = ()> + use<>) {
    let Clients { calls, watches: client } = clients.clone();
    let clusters = reflected::<MessageQueue>(&client, scope.as_deref());
    let (topics, gone) = reflect_topics(watch_all::<Watched<Topic>>(&client, scope.as_deref()));
    let users = reflected::<User>(&client, scope.as_deref());
    let backups = reflected::<Backup>(&client, scope.as_deref());
    let stores = Stores {
        clusters: clusters.0.clone(),
        topics: topics.0.clone(),
        users: users.0.clone(),
        backups: backups.0.clone(),
    };
    let (context, looked_at) = Context::new(calls, settings.clone(), stores.clone());
    let (context, metrics) = (Arc::new(context), metrics.clone());
    let work = async move {
        let scope = scope.as_deref();
        let queues = message_queues(&client, scope, clusters, Arc::clone(&context), metrics.clone());
        let topics = self::topics(&client, scope, topics, gone, looked_at, Arc::clone(&context), metrics.clone());
        let users = self::users(&client, scope, users, Arc::clone(&context), metrics.clone());
        let backups = self::backups(&client, scope, backups, context, metrics);
        futures::future::join4(queues, topics, users, backups).await;
    };
    (stores, work)
}

fn api<K>(client: &Client, scope: Option<&str>) -> Api<K>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
{
    match scope {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    }
}

/// One of our resource kinds, or a kind of object that they own.
trait Ours:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()>
    + Clone
    + std::fmt::Debug
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
}

impl<K> Ours for K where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + std::fmt::Debug
        + DeserializeOwned
        + Send
        + Sync
        + 'static
{
}

/// Watches all objects of a kind.
fn watch_all<K: Ours>(client: &Client, scope: Option<&str>) -> BoxStream<'static, watcher::Result<watcher::Event<K>>> {
    watcher(api::<K>(client, scope), watcher::Config::default()).boxed()
}

/// The store of a kind, and the stream that triggers its reconciles.
type Reflected<K, S> = (Resources<K>, S);

/// A stream of changed resources.
type Changed<K> = BoxStream<'static, watcher::Result<Watched<K>>>;

/// Returns the store of a kind, and a stream of the resources whose generation, finalizers or annotations changed. A
/// status change triggers no reconcile.
fn reflected<K: Ours + Indexed>(
    client: &Client,
    scope: Option<&str>,
) -> Reflected<K, impl Stream<Item = watcher::Result<Watched<K>>> + Send + 'static + use<K>> {
    reflect::<K>(watch_all::<Watched<K>>(client, scope), drop)
}

/// Like `reflect`, for topics. Also returns a stream of deleted topics.
fn reflect_topics(
    told: impl Stream<Item = watcher::Result<watcher::Event<Watched<Topic>>>> + Send + 'static,
) -> (Reflected<Topic, Changed<Topic>>, mpsc::Receiver<Arc<Topic>>) {
    let (mut went, gone) = mpsc::channel(GONE);
    let topics = reflect(told, move |topic: Watched<Topic>| {
        if let Some(topic) = topic.readable() {
            let _ = went.try_send(topic);
        }
    });
    (topics, gone)
}

/// Applies watch events to a store. Calls `gone` after a resource has left the store; a second watch could be ahead of
/// the store.
fn reflect<K: Ours + Indexed>(
    told: impl Stream<Item = watcher::Result<watcher::Event<Watched<K>>>> + Send + 'static,
    mut gone: impl FnMut(Watched<K>) + Send + 'static,
) -> Reflected<K, Changed<K>> {
    let (known, mut writer, whole) = resources::<K>();
    // A list enters the store only when it is complete, and a controller skips resources that are not in the store.
    let mut listed: Vec<Watched<K>> = Vec::new();
    let stream = told
        .map_ok(move |event| {
            writer.apply_watcher_event(&event);
            let mut stored = Vec::new();
            match event {
                watcher::Event::Init => listed.clear(),
                watcher::Event::InitApply(resource) => listed.push(resource),
                watcher::Event::InitDone => {
                    whole.send_replace(true);
                    stored = std::mem::take(&mut listed);
                }
                watcher::Event::Apply(resource) => stored.push(resource),
                watcher::Event::Delete(resource) => gone(resource),
            }
            futures::stream::iter(stored).map(Ok::<Watched<K>, watcher::Error>)
        })
        .try_flatten()
        .predicate_filter(
            predicates::generation.combine(predicates::finalizers).combine(predicates::annotations),
            PredicateConfig::default(),
        );
    (known, patient(stream))
}

/// Streams the operator-managed objects of a kind as they change or are deleted.
fn managed<K: Ours>(
    client: &Client,
    scope: Option<&str>,
) -> impl Stream<Item = watcher::Result<Touched<K>>> + Send + 'static + use<K> {
    let ours = watcher::Config::default().labels("app.kubernetes.io/managed-by=ferrymq");
    patient(watcher(api::<Touched<K>>(client, scope), ours).touched_objects())
}

/// Makes a watch back off on its own and hides its errors from the controller. After an error in any watch, a
/// controller pauses all of them, twice as long each time. That adds up to minutes when an API server restart ends ten
/// watches.
fn patient<K: Send + 'static>(
    watch: impl Stream<Item = watcher::Result<K>> + Send + 'static,
) -> BoxStream<'static, watcher::Result<K>> {
    watch
        .default_backoff()
        .inspect_err(|error| tracing::warn!(error = %chain(error), "a watch does not go on; it is begun again"))
        .filter(|event| std::future::ready(event.is_ok()))
        .boxed()
}

/// Streams the clusters that were deleted, or changed in a way that other resources depend on.
fn changed_clusters(
    client: &Client,
    scope: Option<&str>,
) -> impl Stream<Item = watcher::Result<Watched<MessageQueue>>> + Send + 'static + use<> {
    changes(watch_all::<Watched<MessageQueue>>(client, scope))
}

fn changes(
    told: impl Stream<Item = watcher::Result<watcher::Event<Watched<MessageQueue>>>> + Send + 'static,
) -> impl Stream<Item = watcher::Result<Watched<MessageQueue>>> + Send + 'static {
    // A delete event carries the cluster's last state, so the filter would see no change.
    let marked = told.map_ok(|event| match event {
        watcher::Event::Delete(mut cluster) => {
            cluster.meta_mut().deletion_timestamp.get_or_insert_with(|| Time(Timestamp::now()));
            watcher::Event::Delete(cluster)
        }
        other => other,
    });
    marked.touched_objects().predicate_filter(what_others_depend_on, PredicateConfig::default())
}

/// A reconcile of any kind.
type Reconciling = BoxFuture<'static, Result<Action, ReconcileError>>;

/// Reconciles a resource, or says that it cannot be read.
fn if_readable<K: Ours, F>(
    watched: Arc<Watched<K>>,
    context: Arc<Context>,
    reconcile: impl Fn(Arc<K>, Arc<Context>) -> F,
) -> Reconciling
where
    F: Future<Output = Result<Action, ReconcileError>> + Send + 'static,
{
    match &*watched {
        Watched::Readable(resource) => Box::pin(reconcile(Arc::clone(resource), context)),
        Watched::Unreadable(unreadable) => {
            let unreadable = Arc::clone(unreadable);
            Box::pin(async move { say_unreadable(&watched, &unreadable, &context).await })
        }
    }
}

/// Runs a controller for as long as this operator is active. Counts each reconcile, and retries it if it fails.
async fn control<K: Ours>(
    kind: &'static str,
    controller: Controller<Watched<K>>,
    reconcile: fn(Arc<Watched<K>>, Arc<Context>) -> Reconciling,
    context: Arc<Context>,
    metrics: Metrics,
) {
    // Debounce, because a starting pod changes several times a second. All concurrent reconciles of all kinds may call
    // the same broker, so their total must stay well below `ADMIN_PLACES` in `management/serve.rs`.
    let settings = controller::Config::default().debounce(Duration::from_millis(50)).concurrency(16);
    let reconcile = move |watched: Arc<Watched<K>>, context: Arc<Context>| {
        let (metrics, known) = (metrics.clone(), Arc::clone(&context));
        let reconciled = reconcile(watched, context);
        async move {
            // Otherwise a cluster that the watch has not listed yet would count as deleted.
            known.clusters.whole().await;
            metrics.counted(kind, with_patience(FOR_BROKERS, reconciled)).await
        }
    };
    let after_error = |resource: Arc<Watched<K>>, error: &ReconcileError, context: Arc<Context>| {
        context.after_error(&*resource, error)
    };
    controller
        .with_config(settings)
        .run(reconcile, after_error, context)
        .for_each(|outcome| {
            // `after_error` has already logged a failed reconcile, and a deleted resource needs none.
            if let Err(error) = outcome {
                tracing::debug!(kind, error = %chain(&error), "no reconcile");
            }
            std::future::ready(())
        })
        .await;
}

async fn message_queues(
    client: &Client,
    scope: Option<&str>,
    (known, stream): Reflected<
        MessageQueue,
        impl Stream<Item = watcher::Result<Watched<MessageQueue>>> + Send + 'static,
    >,
    context: Arc<Context>,
    metrics: Metrics,
) {
    let controller = Controller::for_stream(stream, known.store())
        .watches_stream(managed::<StatefulSet>(client, scope), touches(&context))
        .watches_stream(managed::<Service>(client, scope), touches(&context))
        .watches_stream(managed::<ServiceAccount>(client, scope), touches(&context))
        .watches_stream(managed::<Secret>(client, scope), touches(&context))
        .watches_stream(managed::<ConfigMap>(client, scope), touches(&context))
        .watches_stream(managed::<NetworkPolicy>(client, scope), touches(&context))
        .watches_stream(managed::<PodDisruptionBudget>(client, scope), touches(&context))
        .watches_stream(managed::<Pod>(client, scope), touches(&context))
        .watches_stream(managed::<PersistentVolumeClaim>(client, scope), touches(&context));
    control("MessageQueue", controller, reconcile_cluster, context, metrics).await;
}

/// A deletion that waits for the operator depends on nothing else of the cluster, not even on its spec being readable.
fn reconcile_cluster(watched: Arc<Watched<MessageQueue>>, context: Arc<Context>) -> Reconciling {
    if watched.meta().deletion_timestamp.is_some() && finalizers::has(&*watched, names::VOLUMES_FINALIZER) {
        return Box::pin(message_queue::let_go(watched, context));
    }
    if_readable(watched, context, message_queue::reconcile)
}

/// Maps an object to the cluster that its label names, to trigger a reconcile. Also invalidates that cluster's
/// snapshot.
fn touches<K: ResourceExt>(
    context: &Arc<Context>,
) -> impl Fn(K) -> Option<ObjectRef<Watched<MessageQueue>>> + Send + Sync + 'static {
    let context = Arc::clone(context);
    move |object| {
        let (name, namespace) = (object.labels().get(CLUSTER_LABEL)?, object.namespace()?);
        context.snapshots.touched(&ObjectRef::new(name).within(&namespace));
        Some(ObjectRef::new(name).within(&namespace))
    }
}

async fn topics(
    client: &Client,
    scope: Option<&str>,
    (known, stream): Reflected<Topic, impl Stream<Item = watcher::Result<Watched<Topic>>> + Send + 'static>,
    gone: mpsc::Receiver<Arc<Topic>>,
    looked_at: mpsc::Receiver<ObjectRef<Topic>>,
    context: Arc<Context>,
    metrics: Metrics,
) {
    let woken = Arc::clone(&context);
    let controller = Controller::for_stream(stream, known.store())
        .reconcile_on(successors(gone, known.clone(), Arc::clone(&context)))
        .watches_stream(patient(changed_clusters(client, scope)), move |cluster| {
            wake(&known, &woken, |topic| is_of(&topic.spec.cluster, topic, &cluster))
        })
        .reconcile_on(looked_at.map(|topic| topic.into_kind_unchecked(())));
    control("Topic", controller, |it, context| if_readable(it, context, topic::reconcile), context, metrics).await;
}

/// Streams the topics that want the name or a queue of a deleted topic. What was deleted with that topic gets no
/// messages until they recreate it.
fn successors(
    gone: mpsc::Receiver<Arc<Topic>>,
    all: Resources<Topic>,
    context: Arc<Context>,
) -> impl Stream<Item = ObjectRef<Watched<Topic>>> + Send + 'static {
    gone.flat_map(move |gone| futures::stream::iter(topic::successors(&gone, &all)))
        .map(move |successor| woken(&Watched::Readable(successor), &context))
}

async fn users(
    client: &Client,
    scope: Option<&str>,
    (known, stream): Reflected<User, impl Stream<Item = watcher::Result<Watched<User>>> + Send + 'static>,
    context: Arc<Context>,
    metrics: Metrics,
) {
    // This watch only notices that a Secret changed, and reads no data of other people's Secrets. After a change, the
    // password's Secret is read by name.
    let secrets = watch_all::<Touched<Secret>>(client, scope).touched_objects();
    let (of_cluster, of_secret) = (Arc::clone(&context), Arc::clone(&context));
    let all = known.clone();
    let controller = Controller::for_stream(stream, known.store())
        .watches_stream(patient(changed_clusters(client, scope)), move |cluster| {
            of_cluster.user_links.forget(&cluster.namespace().unwrap_or_default(), &cluster.name_any());
            wake_any(&all, &of_cluster, |user| is_user_of(user, &cluster))
        })
        .watches_stream(patient(secrets), move |secret: Touched<Secret>| {
            wake(&known, &of_secret, |user| reads(user, &secret))
        })
        .reconcile_on(doubted_users(Arc::clone(&context)));
    control("User", controller, |it, context| Box::pin(user::reconcile_watched(it, context)), context, metrics).await;
}

async fn backups(
    client: &Client,
    scope: Option<&str>,
    (known, stream): Reflected<Backup, impl Stream<Item = watcher::Result<Watched<Backup>>> + Send + 'static>,
    context: Arc<Context>,
    metrics: Metrics,
) {
    let woken = Arc::clone(&context);
    let controller = Controller::for_stream(stream, known.store())
        .watches_stream(patient(changed_clusters(client, scope)), move |cluster| {
            wake(&known, &woken, |backup| is_of(&backup.spec.cluster, backup, &cluster))
        });
    control("Backup", controller, |it, context| if_readable(it, context, backup::reconcile), context, metrics).await;
}

/// Hashes the properties of a cluster that affect its topics and users.
fn what_others_depend_on(cluster: &Watched<MessageQueue>) -> Option<u64> {
    let status = match cluster {
        Watched::Readable(cluster) => cluster.status.as_ref(),
        Watched::Unreadable(_) => None,
    };
    let ready = status
        .and_then(|status| status.conditions.iter().find(|condition| condition.type_ == ConditionType::Ready.as_str()));
    let mut hasher = DefaultHasher::new();
    // Users' Secrets contain the endpoints, which follow the spec only as the brokers restart.
    for endpoint in status.iter().flat_map(|status| &status.endpoints) {
        (&endpoint.protocol, &endpoint.address).hash(&mut hasher);
    }
    (
        cluster.meta().uid.as_ref(),
        cluster.meta().generation,
        cluster.meta().deletion_timestamp.is_some(),
        ready.map(|ready| &ready.status),
        status.and_then(|status| status.formation.as_ref()).map(|formation| (formation.complete, formation.mirrors)),
    )
        .hash(&mut hasher);
    Some(hasher.finish())
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use ferrymq_admin_api::{CallError, InMemory, InMemoryAnswer, InMemoryCall};
    use kube::client::Body;
    use tokio::time::{Instant, timeout};

    use super::*;
    use crate::{
        fixture::{context_with_topics, resource, topic_resource, user_resource},
        links::Link,
    };

    const PATIENCE: Duration = Duration::from_secs(60);

    /// With an API server that lists this one object, whatever it is asked.
    fn listing(item: &str) -> Client {
        let list =
            format!(r#"{{"apiVersion":"v1","kind":"List","metadata":{{"resourceVersion":"1"}},"items":[{item}]}}"#);
        let server = move |_: http::Request<Body>| {
            std::future::ready(Ok::<_, tower::BoxError>(http::Response::new(Body::from(list.clone().into_bytes()))))
        };
        Client::new(tower::service_fn(server), "default")
    }

    #[tokio::test]
    async fn whoever_depends_on_a_cluster_hears_that_it_is_gone() {
        let cluster = || Watched::Readable(Arc::new(resource("{storage: {size: 1Gi}}")));
        let told =
            [watcher::Event::Apply(cluster()), watcher::Event::Apply(cluster()), watcher::Event::Delete(cluster())];
        let heard: Vec<_> = changes(futures::stream::iter(told.map(Ok))).try_collect().await.unwrap();
        let gone: Vec<bool> = heard.iter().map(|cluster| cluster.meta().deletion_timestamp.is_some()).collect();
        assert_eq!(gone, [false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn who_wants_the_name_or_a_queue_of_a_topic_is_looked_at_as_soon_as_that_is_gone() {
        let named = |name: &str, spec: &str| {
            let mut topic = topic_resource(spec);
            (topic.metadata.name, topic.metadata.uid) = (Some(name.to_owned()), Some(name.to_owned()));
            topic
        };
        let watched = |topic: Topic| Watched::Readable(Arc::new(topic));
        let spec = "{cluster: orders, queues: [{name: payments}]}";
        let mut elsewhere = named("elsewhere", spec);
        elsewhere.spec.cluster = "another".to_owned();
        let all = [
            named("old", spec),
            named("same-name", "{cluster: orders, name: old}"),
            named("same-queue", spec),
            named("stranger", "{cluster: orders, queues: [{name: mails}]}"),
            elsewhere,
        ];
        let (context, looked_at) = context_with_topics(Vec::new());
        let context = Arc::new(context);
        let mut uids: Vec<String> = all.iter().map(|topic| topic.uid().unwrap()).collect();
        for uid in &uids {
            context.backoff.failed(uid);
        }
        // The list is never whole, so nothing is reconciled: only who is woken is rid of its failure.
        let applied = all.into_iter().map(watched).map(watcher::Event::Apply);
        let told: Vec<_> = applied.chain([watcher::Event::Delete(watched(named("old", spec)))]).map(Ok).collect();
        let (known, gone) = reflect_topics(futures::stream::iter(told).chain(futures::stream::pending()));
        let controller =
            topics(&context.client, None, known, gone, looked_at, Arc::clone(&context), Metrics::default());
        timeout(PATIENCE, Box::pin(controller)).await.unwrap_err();
        uids.retain(|uid| context.backoff.failures(uid).is_none());
        assert_eq!(uids, ["same-name", "same-queue"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_that_cannot_be_read_hears_of_its_cluster() {
        let client = listing(&serde_json::to_string(&resource("{storage: {size: 1Gi}}")).unwrap());
        let context = Arc::new(context_with_topics(Vec::new()).0);
        // The list is never whole, so nothing is reconciled: only who is woken is rid of its failure.
        let (known, mut writer, _whole) = resources::<User>();
        for name in ["orders", "another"] {
            let later = serde_json::json!({"metadata": {"name": name, "namespace": "shop", "uid": name},
                "spec": {"cluster": name, "deletionPolicy": "Archive"}});
            writer.apply_watcher_event(&watcher::Event::Apply(serde_json::from_value(later).unwrap()));
            context.backoff.failed(name);
        }
        let told: Changed<User> = futures::stream::pending().boxed();
        let controller = users(&client, None, (known, told), Arc::clone(&context), Metrics::default());
        timeout(PATIENCE, Box::pin(controller)).await.unwrap_err();
        assert_eq!(["orders", "another"].map(|uid| context.backoff.failures(uid).is_none()), [true, false]);
    }

    #[test]
    fn topics_hear_of_the_mirrors_that_their_cluster_turns_out_to_have() {
        let with = |mirrors: Option<i32>| {
            let mut cluster = resource("{storage: {size: 1Gi}}");
            let formation = serde_json::json!({"clusterId": "c", "mirrors": mirrors, "time": "2026-11-22T12:00:00Z"});
            cluster.status.get_or_insert_default().formation = serde_json::from_value(formation).unwrap();
            what_others_depend_on(&Watched::Readable(Arc::new(cluster)))
        };
        assert_ne!(with(None), with(Some(1)));
    }

    #[test]
    fn users_hear_that_clients_are_led_to_another_listener() {
        let with = |protocol: &str, address: &str| {
            let mut cluster = resource("{storage: {size: 1Gi}}");
            let endpoints = serde_json::json!([{"name": "amqp", "protocol": protocol, "address": address}]);
            cluster.status.get_or_insert_default().endpoints = serde_json::from_value(endpoints).unwrap();
            what_others_depend_on(&Watched::Readable(Arc::new(cluster)))
        };
        assert_ne!(with("amqp", "orders.shop.svc:5672"), with("amqp", "orders.shop.svc:5673"));
        assert_ne!(with("amqp", "orders.shop.svc:5672"), with("amqps", "orders.shop.svc:5672"));
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_listed_starts_a_reconcile_only_once_that_can_find_it() {
        let client = listing(&serde_json::to_string(&user_resource("{cluster: orders}")).unwrap());
        let (known, told) = reflected::<User>(&client, None);
        let mut told = pin!(told);
        let user = timeout(PATIENCE, told.try_next()).await.unwrap().unwrap().unwrap();
        assert!(known.get("shop", &user.name_any()).is_some(), "it is passed over, and not told of again");
    }

    #[tokio::test(start_paused = true)]
    async fn however_deep_the_managed_fields_of_an_object_are_its_kind_is_watched() {
        let fields = ["{\"f:a\":".repeat(1_000), "{}".to_owned(), "}".repeat(1_000)].concat();
        let secret = serde_json::json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "deep",
            "labels": {CLUSTER_LABEL: "orders"}, "managedFields": [{"fieldsV1": "DEEP"}]}});
        let client = listing(&secret.to_string().replace("\"DEEP\"", &fields));
        let mut told = pin!(managed::<Secret>(&client, None));
        let secret = timeout(PATIENCE, told.try_next()).await.expect("the watch stands").unwrap().unwrap();
        assert_eq!(secret.name_any(), "deep");
        assert!(secret.labels().contains_key(CLUSTER_LABEL));
    }

    #[tokio::test(start_paused = true)]
    async fn however_many_brokers_hang_a_reconcile_waits_for_them_only_so_long_and_goes_on() {
        let hangs: InMemory = Arc::new(|_: InMemoryCall| -> InMemoryAnswer { Box::pin(std::future::pending()) });
        let client = Link::to_nobody(None).client.answered_by(hangs);
        let began = Instant::now();
        let reconcile = async {
            // As for the API server, which does not count.
            timeout(PATIENCE, std::future::pending::<()>()).await.unwrap_err();
            for _ in 0..99 {
                let answers = join_all([client.node(), client.node(), client.node()]).await;
                assert!(answers.iter().all(|answer| matches!(answer, Err(CallError::TimedOut { .. }))));
            }
        };
        with_patience(FOR_BROKERS, reconcile).await;
        assert_eq!(began.elapsed().as_secs(), (PATIENCE + FOR_BROKERS).as_secs());
    }
}
