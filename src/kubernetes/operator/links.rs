//! Watches the state of topics in the brokers. For each cluster that has topics, one task long-polls a broker and
//! triggers reconciles of the topics that changed. While nothing happens this makes no calls to the API server, however
//! many topics there are.
//!
//! ```text
//!   broker --pages of a list, when it changed--> follow --topics to be looked at--> reconciles
//!                                       |                                   |
//!                                       v                                   v
//!                                     Known <----- what a broker answered --+
//! ```

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_admin_api::{CallError, Client as AdminClient, ClientError, TopicName, TopicView};
use ferrymq_api::{CheckedTopic, MessageQueue, Topic};
use ferrymq_tls::{CA_FILE, Trust};
use futures::{SinkExt, channel::mpsc};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{Pod, Secret},
};
use kube::{Api, Client, ResourceExt, api::ListParams, runtime::reflector::ObjectRef};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use crate::{
    error::{ReconcileError, chain},
    message_queue::dereference::is_ready,
    names::{self, ADMIN_PORT},
    own_brokers::{self, recorded_id},
    topic::{self, is_neighbour, wanting_queues},
    topic_lists::{is_too_long, keep_what_fits, name_in_broker, weight},
    watched::{Resources, Watched},
};

/// How long a reconcile waits for a cluster that was not heard from yet.
const PATIENCE: Duration = Duration::from_secs(3);

/// The minimum and maximum delay between attempts.
const PAUSE: (Duration, Duration) = (Duration::from_millis(700), Duration::from_secs(10));

/// While topics are being declared, the next list is delayed by this multiple of the last list's duration. Otherwise
/// the operator and the brokers would list thousands of topics nonstop while they should be creating them.
const REST: u32 = 8;

/// For this long, a broker's direct answer to a reconcile overrides lists, which may be older.
const OWN_WORD: Duration = Duration::from_secs(2);

/// The capacity of the channel of topics to reconcile. Senders wait when it is full.
const WAITING: usize = 1024;

/// Returns the base URL of a pod's admin API, or `None` if the pod has no address.
pub(crate) fn admin_url(pod: &Pod) -> Option<String> {
    let ip = pod.status.as_ref()?.pod_ip.as_deref()?;
    Some(if ip.contains(':') { format!("https://[{ip}]:{ADMIN_PORT}") } else { format!("https://{ip}:{ADMIN_PORT}") })
}

/// Creates a client for the broker at `url`. The token grants full access, so it is sent only to a server that presents
/// a certificate from the cluster's own CA.
pub(crate) fn admin_client(url: &str, token: &str, trust: &Trust) -> Result<AdminClient, ClientError> {
    let client = AdminClient::over_tls(url, token, trust)?.wary();
    #[cfg(test)]
    let client = crate::model::reached_in_memory(client);
    Ok(client)
}

/// Builds the TLS trust for a cluster: any server with a certificate from its own CA counts as one of its brokers.
pub(crate) fn trust(authority: &Secret, cluster: &str, namespace: &str) -> Option<Trust> {
    let authorities = secret_text(authority, CA_FILE)?;
    Trust::new(authorities.as_bytes(), &names::internal_name(cluster, namespace)).ok()
}

/// What a Secret holds under a key, as text.
pub(crate) fn secret_text(secret: &Secret, key: &str) -> Option<String> {
    let bytes = secret.data.as_ref()?.get(key)?;
    String::from_utf8(bytes.0.clone()).ok().filter(|text| !text.is_empty())
}

/// Namespace and name of a cluster.
pub(crate) type ClusterKey = (String, String);

/// The topic watches, one for each cluster that has topics.
pub(crate) struct TopicWatches {
    client: Client,
    clusters: Resources<MessageQueue>,
    /// All topics, as the watch knows them.
    topics: Resources<Topic>,
    followed: Mutex<HashMap<ClusterKey, Arc<TopicWatch>>>,
    look: mpsc::Sender<ObjectRef<Topic>>,
}

/// The topic watch of one cluster.
struct TopicWatch {
    known: Mutex<Known>,
    /// Set once there is a result: the topics, or the reason why they are unknown.
    heard: watch::Sender<bool>,
    /// Signals that a reconcile is waiting for a result.
    wanted: Notify,
}

/// What is known of a cluster.
#[derive(Default)]
struct Known {
    /// The client of the broker that answered last.
    client: Option<AdminClient>,
    /// Why no broker answers.
    silence: String,
    /// The version of the last list.
    version: Option<String>,
    topics: BTreeMap<TopicName, Arc<TopicView>>,
    /// When a reconcile last got a direct answer about each topic, as opposed to a list.
    own: HashMap<TopicName, Instant>,
}

/// The range of one page of a list: from `after` (exclusive) to `last` (inclusive). `None` leaves that end open.
#[derive(Default)]
struct Part {
    after: Option<TopicName>,
    last: Option<TopicName>,
}

impl Part {
    fn has(&self, topic: &TopicName) -> bool {
        self.after.as_ref().is_none_or(|after| topic > after) && self.last.as_ref().is_none_or(|last| topic <= last)
    }
}

impl TopicWatch {
    fn new() -> Self {
        Self { known: Mutex::default(), heard: watch::Sender::new(false), wanted: Notify::new() }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a broker's list was read completely.
    fn heard_of(&self, client: AdminClient, version: String) {
        let mut known = self.known();
        known.silence.clear();
        known.client = Some(client);
        // After recent direct answers, keep no version. The next list then returns without waiting, and repeats what
        // may have been ignored in this one.
        known.version = known.own.is_empty().then_some(version);
        drop(known);
        self.heard.send_replace(true);
    }
}

/// A responsive broker, and its view of a topic.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) client: AdminClient,
    pub(crate) view: Option<Arc<TopicView>>,
}

impl Link {
    /// Returns a link for tests that check decisions and make no calls.
    #[cfg(test)]
    pub(crate) fn to_nobody(view: Option<TopicView>) -> Self {
        Self { client: AdminClient::new("http://127.0.0.1:9", "token").unwrap(), view: view.map(Arc::new) }
    }
}

impl TopicWatches {
    /// Also returns the stream of topics to reconcile.
    pub(crate) fn new(
        client: Client,
        clusters: Resources<MessageQueue>,
        topics: Resources<Topic>,
    ) -> (Self, mpsc::Receiver<ObjectRef<Topic>>) {
        let (look, looked_at) = mpsc::channel(WAITING);
        (Self { client, clusters, topics, followed: Mutex::default(), look }, looked_at)
    }

    /// Returns a broker of the topic's cluster with its view of the topic, or the reason why no broker answers.
    pub(crate) async fn to(self: &Arc<Self>, topic: &CheckedTopic) -> Result<Link, String> {
        let followed = self.followed(topic);
        let mut heard = followed.heard.subscribe();
        // An unresponsive cluster may have recovered by now.
        followed.wanted.notify_one();
        // On a timeout, the known state provides the reason.
        let _ = timeout(PATIENCE, heard.wait_for(|heard| *heard)).await;
        let known = followed.known();
        match &known.client {
            Some(client) => Ok(Link { client: client.clone(), view: known.topics.get(&key_of(topic)).cloned() }),
            None if known.silence.is_empty() => Err(format!("no broker of {} has answered yet", topic.cluster)),
            None => Err(known.silence.clone()),
        }
    }

    /// Returns the brokers' last known view of `topic`.
    pub(crate) fn view_of(self: &Arc<Self>, topic: &CheckedTopic) -> Option<Arc<TopicView>> {
        self.followed(topic).known().topics.get(&key_of(topic)).cloned()
    }

    /// Returns the brokers' views of the other topics that declare one of the queues of `topic`.
    pub(crate) fn sharing_queues(self: &Arc<Self>, topic: &CheckedTopic) -> Vec<Arc<TopicView>> {
        let wanted: BTreeSet<&String> = topic.queues.iter().map(|queue| &queue.name).collect();
        let followed = self.followed(topic);
        let known = followed.known();
        let sharing = known.topics.iter().filter(|(other, view)| {
            other.virtual_host == topic.virtual_host
                && other.name != topic.name
                && view.declaration.queues.iter().any(|queue| wanted.contains(&queue.name))
        });
        sharing.map(|(_, view)| Arc::clone(view)).collect()
    }

    /// Records a broker's answer to declaring or removing `topic`.
    pub(crate) fn learn(self: &Arc<Self>, topic: &CheckedTopic, view: Option<TopicView>) {
        let followed = self.followed(topic);
        let mut known = followed.known();
        let key = key_of(topic);
        known.own.insert(key.clone(), Instant::now());
        match view {
            Some(view) => drop(known.topics.insert(key, Arc::new(view))),
            None => drop(known.topics.remove(&key)),
        }
    }

    /// Called after `topic` was declared, with its previous view in `before`. Wakes the topics that name a queue it
    /// gave up, without waiting for their backoff: if the queue was empty, it may be gone until they recreate it.
    pub(crate) async fn hand_over(&self, topic: &CheckedTopic, before: &TopicView) {
        let had = before.declaration.queues.iter().map(|queue| queue.name.as_str());
        let given_up: Vec<&str> = had.filter(|name| topic.queues.iter().all(|kept| kept.name != *name)).collect();
        self.have_looked_at(wanting_queues(topic, &given_up, &self.topics)).await;
    }

    /// Called when the exchange of `topic` was created or recreated. Wakes the topics that bind to it, without waiting
    /// for their backoff: their queues get nothing from it until they are reconciled.
    pub(crate) async fn announce_exchange(&self, topic: &CheckedTopic) {
        let waiting = self.topics.naming([topic.name.as_str()], |other| {
            is_neighbour(other, topic)
                && other.spec.virtual_host == topic.virtual_host
                && other.spec.bindings.iter().any(|binding| binding.source == topic.name)
        });
        self.have_looked_at(waiting).await;
    }

    fn followed(self: &Arc<Self>, topic: &CheckedTopic) -> Arc<TopicWatch> {
        let key = (topic.namespace.clone(), topic.cluster.clone());
        let mut all = self.all();
        let followed = all.entry(key.clone()).or_insert_with(|| {
            let followed = Arc::new(TopicWatch::new());
            tokio::spawn(Arc::clone(self).follow(key, Arc::clone(&followed)));
            followed
        });
        Arc::clone(followed)
    }

    fn all(&self) -> MutexGuard<'_, HashMap<ClusterKey, Arc<TopicWatch>>> {
        self.followed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows a cluster as long as it has topics.
    async fn follow(self: Arc<Self>, key: ClusterKey, followed: Arc<TopicWatch>) {
        let (first, last) = PAUSE;
        let mut pause = first;
        while !self.topics_of(&key).is_empty() {
            match self.hear(&key, &followed).await {
                Ok(took) => {
                    pause = first;
                    if followed.known().version.is_none() {
                        sleep((took * REST).clamp(first, last)).await;
                    }
                }
                Err(silence) => {
                    if self.fall_silent(&followed, silence) {
                        self.have_looked_at(self.topics_of(&key)).await;
                    }
                    sleep(first).await;
                    // Ends early if a reconcile wants a result.
                    let _ = timeout(pause, followed.wanted.notified()).await;
                    pause = (pause * 2).min(last);
                }
            }
        }
        self.all().remove(&key);
    }

    fn topics_of(&self, (namespace, cluster): &ClusterKey) -> Vec<Arc<Topic>> {
        self.topics.select(|topic| {
            topic.spec.cluster == *cluster && topic.metadata.namespace.as_deref() == Some(namespace.as_str())
        })
    }

    async fn have_looked_at(&self, topics: Vec<Arc<Topic>>) {
        let mut look = self.look.clone();
        for topic in topics {
            if look.send(ObjectRef::from_obj(&*topic)).await.is_err() {
                return;
            }
        }
    }

    /// Fetches the next list of a cluster's topics from the broker that answered last, or else from any. The list is
    /// paged, so that thousands of topics need little memory on either side. Returns the time taken since the first
    /// page arrived.
    async fn hear(&self, key: &ClusterKey, followed: &TopicWatch) -> Result<Duration, String> {
        let (known, version) = {
            let known = followed.known();
            (known.client.clone(), known.version.clone().unwrap_or_default())
        };
        let first = known.is_none();
        let answered = match known {
            Some(client) => client.topics_after(version, None).await.ok().map(|list| (client, list)),
            None => None,
        };
        // A broker of an earlier build keeps answering when partitioned, but can change nothing. Check readiness after
        // the long poll, so that the API server is rarely called while no broker is ready.
        let is_unready = match &answered {
            Some((client, _)) => client.ready().await.is_ok_and(|ready| !ready),
            None => false,
        };
        let (client, mut list) = match answered {
            Some(answered) if !is_unready => answered,
            _ => {
                let ask = |client: AdminClient| async move { client.topics_after(String::new(), None).await };
                let Some(Watched::Readable(cluster)) = self.clusters.get(&key.0, &key.1) else {
                    return Err(format!("there is no MessageQueue {} that can be read", key.1));
                };
                find(&self.client, key, recorded_id(&cluster), ask).await.map_err(|error| chain(&error))?
            }
        };
        let (version, began) = (list.version.clone(), Instant::now());
        let (mut part, mut read) = (Part::default(), 0_usize);
        loop {
            read += list.topics.iter().map(weight).sum::<usize>();
            if is_too_long(read, || self.topics_of(key)) {
                followed.known().topics.clear();
                return Err(format!("a broker of {} lists far more of topics than its Topics declare", key.1));
            }
            part.last = list.next_after();
            let changed = self.take(key, followed, &part, list.topics, first);
            self.have_looked_at(changed).await;
            let Some(last) = part.last.take() else { break };
            let next = client.topics_after(String::new(), Some(last.clone())).await;
            list = next.map_err(|error| chain(&error))?;
            part.after = Some(last);
        }
        followed.heard_of(client, version);
        Ok(began.elapsed())
    }

    /// Stores one page of a broker's list. Returns the topics to reconcile.
    fn take(
        &self,
        key: &ClusterKey,
        followed: &TopicWatch,
        part: &Part,
        views: Vec<TopicView>,
        first: bool,
    ) -> Vec<Arc<Topic>> {
        let mut known = followed.known();
        let before = known.take(part, views);
        let mut topics = self.topics_of(key);
        keep_what_fits(&mut known.topics, &topics);
        topics.retain(|topic| {
            let name = name_in_broker(topic);
            if !part.has(&name) {
                return false;
            }
            let (before, now) = (before.get(&name), known.topics.get(&name));
            first || topic::is_to_be_looked_at(topic, before.map(Arc::as_ref), now.map(Arc::as_ref))
        });
        topics
    }

    /// Records that no broker answers. Returns whether one did before.
    fn fall_silent(&self, followed: &TopicWatch, silence: String) -> bool {
        let answered = {
            let mut known = followed.known();
            (known.silence, known.version) = (silence, None);
            known.client.take().is_some()
        };
        followed.heard.send_replace(true);
        answered
    }
}

/// Finds a broker of cluster `id` that answers `ask`, and returns its client and answer. A cluster without an id has no
/// brokers.
pub(crate) async fn find<T, F: Future<Output = Result<T, CallError>>>(
    kubernetes: &Client,
    key: &ClusterKey,
    id: Option<&str>,
    ask: impl Fn(AdminClient) -> F,
) -> Result<(AdminClient, T), LinkError> {
    let (_, client, answer) = find_with_pod(kubernetes, key, id, ask).await?;
    Ok((client, answer))
}

/// Like `find`, but also returns the broker's pod.
pub(crate) async fn find_with_pod<T, F: Future<Output = Result<T, CallError>>>(
    kubernetes: &Client,
    (namespace, cluster): &ClusterKey,
    id: Option<&str>,
    ask: impl Fn(AdminClient) -> F,
) -> Result<(Box<Pod>, AdminClient, T), LinkError> {
    let no_pods = || Silence::NoPods { cluster: cluster.clone() };
    let id = id.ok_or_else(no_pods)?;
    let set = Api::<StatefulSet>::namespaced(kubernetes.clone(), namespace)
        .get_metadata_opt(&names::stateful_set(cluster))
        .await
        .map_err(|source| ReconcileError::Read { what: format!("StatefulSet {cluster}"), source })?;
    let secret = async |name: String| {
        let secret = Api::<Secret>::namespaced(kubernetes.clone(), namespace).get_opt(&name).await;
        secret.map_err(|source| ReconcileError::Read { what: format!("Secret {name}"), source })
    };
    let set = set.and_then(|set| set.uid());
    let token = secret(names::token_secret(cluster)).await?;
    let token = token.and_then(|secret| secret_text(&secret, names::TOKEN_FILE)).ok_or_else(no_pods)?;
    let authority = secret(names::internal_authority(cluster)).await?;
    let trust = authority.and_then(|authority| trust(&authority, cluster, namespace)).ok_or_else(no_pods)?;
    let mut pods = Api::<Pod>::namespaced(kubernetes.clone(), namespace)
        .list(&ListParams::default().labels(&names::selector_text(cluster)))
        .await
        .map_err(|source| ReconcileError::Read { what: format!("the pods of {cluster}"), source })?;
    // Try ready pods first. A partitioned broker refuses or answers with stale data, and can change nothing.
    pods.items.sort_by_key(|pod| !is_ready(pod));
    let mut reason = None;
    let is_ours = |pod: &&Pod| own_brokers::ordinal(pod, cluster, set.as_deref()).is_some();
    for pod in pods.items.iter().filter(is_ours).filter(|pod| pod.metadata.deletion_timestamp.is_none()) {
        let Some(url) = admin_url(pod) else { continue };
        let client = admin_client(&url, &token, &trust).map_err(ReconcileError::from)?;
        let why = match client.node().await.map(|node| node.cluster_id) {
            Ok(of) if of.as_deref() == Some(id) => match ask(client.clone()).await {
                Ok(answer) => return Ok((Box::new(pod.clone()), client, answer)),
                Err(error) => chain(&error),
            },
            Ok(_) => format!("it does not belong to cluster {id}"),
            Err(error) => chain(&error),
        };
        reason = Some(format!("{}: {why}", pod.name_any()));
    }
    Err(reason.map_or_else(no_pods, |reason| Silence::NoAnswer { cluster: cluster.clone(), reason }).into())
}

impl Known {
    /// Stores one page of a list, except for topics with a recent direct answer. Returns the previous views in the
    /// page's range.
    fn take(&mut self, part: &Part, views: Vec<TopicView>) -> BTreeMap<TopicName, Arc<TopicView>> {
        self.own.retain(|_, at| at.elapsed() < OWN_WORD);
        let before: BTreeMap<_, _> = self.topics.extract_if(.., |name, _| part.has(name)).collect();
        for view in views {
            let name = name_of(&view);
            // Reuse the allocation of an unchanged view. Clone a changed one, to shed the spare capacity left by
            // deserialization.
            let same = before.get(&name).filter(|before| ***before == view).cloned();
            self.topics.insert(name, same.unwrap_or_else(|| Arc::new(view.clone())));
        }
        for name in self.own.keys().filter(|name| part.has(name)) {
            match before.get(name) {
                Some(view) => drop(self.topics.insert(name.clone(), Arc::clone(view))),
                None => drop(self.topics.remove(name)),
            }
        }
        before
    }
}

fn name_of(view: &TopicView) -> TopicName {
    TopicName { virtual_host: view.declaration.virtual_host.clone(), name: view.declaration.name.clone() }
}

fn key_of(topic: &CheckedTopic) -> TopicName {
    TopicName { virtual_host: topic.virtual_host.clone(), name: topic.name.clone() }
}

/// Why no broker was found to ask.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error(transparent)]
    Silent(#[from] Silence),
    #[error(transparent)]
    Reconcile(#[from] ReconcileError),
}

/// Why no broker of a cluster answers.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum Silence {
    #[error("{cluster} has no pod that runs yet")]
    NoPods { cluster: String },
    #[error("no broker of {cluster} answers: {reason}")]
    NoAnswer { cluster: String, reason: String },
}

#[cfg(test)]
mod tests;
