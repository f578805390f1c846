//! All reads of a reconcile: the cluster's state in Kubernetes, and what its brokers report.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ferrymq_admin_api::{ClusterStatus, NodeStatus, Phase};
use ferrymq_api::{Backup, Cluster, MessageQueue, NetworkPolicyMode, TlsMode};
use ferrymq_tls::Trust;
use futures::future::join_all;
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{PersistentVolumeClaim, Pod, Secret},
};
use kube::{
    Api, ResourceExt,
    api::{DynamicObject, ListParams},
    runtime::reflector::ObjectRef,
};
use serde::de::DeserializeOwned;

use crate::{
    context::Context,
    error::{ReconcileError, chain},
    links::{secret_text, trust},
    message_queue::{
        archive_claims::{self, Unusable},
        backup_reads::backups,
        broker_reads::{address, broker_container, brokers, view},
        certificates::was_made_for_clients,
        claim_users::{self, ClaimUser},
        event_reads::events,
        machine_reads::{addresses, machines, may_lie_on_machines, zones},
        machines::{Machine, OnLostMachine},
        orphans::{self, OrphanedObject},
        recipe::{Recipe, can_be_recorded},
        scale::{led_to_while_stopped, pods_for},
        volumes::is_bound,
        writers::{SentClaim, SentCluster, SentPod, without_idle_fields},
    },
    names,
    objects::{Kind, controller},
    own_brokers,
};

/// The maximum number of listeners that are still routed to after their removal from the spec: twice what a spec has.
const MOST_LEFT: usize = 32;

/// Objects that are read at a time: each read may take a connection of its own.
const AT_A_TIME: usize = 32;

/// The observed state of a cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Observed {
    /// The resource itself, as the API server has it now.
    pub(crate) resource: Option<MessageQueue>,
    /// The Kubernetes state comes from a snapshot, and was not read for this reconcile.
    pub(crate) is_kept: bool,
    /// The objects that have the cluster's object names. The StatefulSet omits admission's changes to its template
    /// (`admitted.rs`).
    pub(crate) objects: BTreeMap<(Kind, String), DynamicObject>,
    pub(crate) stateful_set: Option<StatefulSet>,
    /// The Secret that the spec names for the listeners, or that cert-manager makes for them.
    pub(crate) given_certificate: Option<Secret>,
    /// The names and passwords that the cluster has, or is to get.
    pub(crate) credentials: Credentials,
    /// The brokers' pods, by ordinal.
    pub(crate) pods: BTreeMap<u32, Pod>,
    /// Their volumes' claims, by ordinal.
    pub(crate) claims: BTreeMap<u32, PersistentVolumeClaim>,
    /// The latest event of each unbound claim.
    pub(crate) claim_events: BTreeMap<u32, Said>,
    /// Other users of a claim that disappears when its broker stops, by ordinal.
    pub(crate) claim_users: BTreeMap<u32, ClaimUser>,
    /// Claims of archives that a new pod cannot count on, by name.
    pub(crate) unusable_claims: BTreeMap<String, Unusable>,
    /// The latest refusal to create a pod, if pods are missing.
    pub(crate) pod_refusal: Option<String>,
    /// Brokers whose pods have been missing for longer than a restart takes.
    pub(crate) long_missing: BTreeSet<u32>,
    /// Objects of the cluster's that its spec does not ask for any more.
    pub(crate) surplus: Vec<OrphanedObject>,
    /// Zones of the machines that brokers run on, by ordinal.
    pub(crate) zones: BTreeMap<u32, String>,
    /// Addresses of these machines, if clients connect through them.
    pub(crate) addresses: BTreeMap<u32, String>,
    /// Unhealthy machines of broker pods, by ordinal.
    pub(crate) machines: BTreeMap<u32, Machine>,
    /// Volumes that lay on machines that are gone, by ordinal.
    pub(crate) lost_volumes: BTreeMap<u32, OnLostMachine>,
    /// Unready brokers whose machines are cordoned or draining.
    pub(crate) drained: BTreeSet<u32>,
    /// Some broker's volume is machine-local and can disappear with its machine, or this is unknown for some volume.
    pub(crate) volumes_on_machines: bool,
    /// Brokers that do not know the operator's token.
    pub(crate) strangers: Vec<u32>,
    /// Each broker's node status, or the error from asking for it, by ordinal.
    pub(crate) brokers: BTreeMap<u32, Result<NodeStatus, String>>,
    /// The cluster status from a serving broker or, if none answers, from a stopping or starting one.
    pub(crate) view: Option<ClusterStatus>,
    /// The broker whose view that is.
    pub(crate) teller: Option<u32>,
    /// Why there is no view, if a serving broker was asked.
    pub(crate) view_error: Option<String>,
    /// The cluster's backups, if known.
    pub(crate) backups: Option<Vec<Arc<Backup>>>,
    /// The last known content of deleted CA Secrets, by name.
    pub(crate) lost_authorities: BTreeMap<String, Secret>,
    /// The remembered pod recipe, if somebody deleted or changed its record, or removed the record's owner.
    pub(crate) lost_recipe: Option<Recipe>,
}

/// A Kubernetes event about an object.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Said {
    pub(crate) message: String,
    /// It reports a problem rather than progress.
    pub(crate) complaint: bool,
}

/// A cluster's secrets: the existing values, and generated ones for those that are missing.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Credentials {
    pub(crate) username: String,
    pub(crate) password: String,
    pub(crate) token: String,
    /// Verifies the certificates of the cluster's brokers.
    pub(crate) trust: Option<Trust>,
    /// The version of the user's Secret; `None` if it does not exist yet.
    pub(crate) version: Option<String>,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").field("username", &self.username).finish_non_exhaustive()
    }
}

impl Observed {
    /// Returns a Secret of the cluster, if it exists and parses.
    pub(crate) fn secret(&self, name: &str) -> Option<Secret> {
        typed(&self.objects, Kind::Secret, name).ok().flatten()
    }

    /// The Secret of one of the cluster's authorities: as it is, or as it was before somebody deleted it.
    pub(crate) fn authority(&self, name: &str) -> Option<Secret> {
        self.secret(name).or_else(|| self.lost_authorities.get(name).cloned())
    }

    /// Returns a broker's node status, if it answered.
    pub(crate) fn node(&self, ordinal: u32) -> Option<&NodeStatus> {
        self.brokers.get(&ordinal).and_then(|answer| answer.as_ref().ok())
    }

    /// Whether a broker serves, and Kubernetes sends clients to it.
    pub(crate) fn serves(&self, ordinal: u32) -> bool {
        self.node(ordinal).is_some_and(|node| node.phase == Phase::Serving)
            && self.pods.get(&ordinal).is_some_and(is_ready)
    }

    /// Whether the view comes from a broker that does not serve. Its catalogue may be as old as its snapshot, even if
    /// it names a leader, which it learns from its peers.
    pub(crate) fn may_view_be_old(&self) -> bool {
        self.teller.and_then(|ordinal| self.node(ordinal)).is_some_and(|node| node.phase != Phase::Serving)
    }

    /// The view, unless it [may be old](Self::may_view_be_old).
    pub(crate) fn current_view(&self) -> Option<&ClusterStatus> {
        self.view.as_ref().filter(|_| !self.may_view_be_old())
    }

    /// The StatefulSet's replica count, capped at the maximum number of brokers.
    pub(crate) fn replicas(&self) -> u32 {
        let replicas = self.stateful_set.as_ref().and_then(|set| set.spec.as_ref()?.replicas);
        replicas.and_then(|replicas| u32::try_from(replicas).ok()).unwrap_or_default().min(names::MOST_BROKERS)
    }

    /// The replica count that stops no pod. Pods keep running while the StatefulSet is recreated, and the new one stops
    /// those beyond its count.
    pub(crate) fn pods_to_keep(&self) -> u32 {
        match self.stateful_set {
            Some(_) => self.replicas(),
            None => pods_for(&self.pods.keys().copied().collect()),
        }
    }

    /// A broker's address, if it has one.
    pub(crate) fn address(&self, ordinal: u32) -> Option<String> {
        self.pods.get(&ordinal).and_then(address)
    }

    /// Uniquely identifies a broker's process, even among earlier processes of the same pod.
    pub(crate) fn process(&self, ordinal: u32) -> String {
        let Some(pod) = self.pods.get(&ordinal) else { return String::new() };
        let container = broker_container(pod).and_then(|broker| broker.container_id.as_deref());
        format!("{}/{}", pod.uid().unwrap_or_default(), container.unwrap_or_default())
    }
}

pub(crate) async fn read(resource: &MessageQueue, context: &Context) -> Result<Observed, ReconcileError> {
    let cluster = ObjectRef::from_obj(resource);
    let formed = resource.status.as_ref().and_then(|status| status.formation.as_ref()).is_some_and(|it| it.complete);
    // Which objects are wanted or surplus depends on the spec's generation.
    let generation = |resource: &MessageQueue| resource.metadata.generation;
    let is_of_spec = |kept: &Observed| kept.resource.as_ref().is_some_and(|of| generation(of) == generation(resource));
    let mut observed = match context.snapshots.get(&cluster).filter(|kept| formed && is_of_spec(kept)) {
        Some(observed) => Observed { resource: Some(resource.clone()), is_kept: true, ..observed },
        None => {
            let began = context.snapshots.begin(&cluster);
            let observed = kubernetes(resource, context).await?;
            if is_calm(&observed) {
                context.snapshots.keep(&cluster, began, observed.clone());
            }
            observed
        }
    };
    if let Some(resource) = &observed.resource {
        observed.backups = backups(resource, context).await;
        let (pods, credentials, connections) = (&observed.pods, &observed.credentials, &context.connections);
        (observed.brokers, observed.strangers) = brokers(pods, credentials, connections).await;
        (observed.view, observed.teller, observed.view_error) =
            view(pods, &observed.brokers, credentials, connections).await;
    }
    Ok(observed)
}

/// Reads the cluster's state from Kubernetes.
async fn kubernetes(resource: &MessageQueue, context: &Context) -> Result<Observed, ReconcileError> {
    let name = resource.name_any();
    let namespace = resource.namespace().unwrap_or_default();
    let Some(current) = current(context, &namespace, &name).await? else { return Ok(Observed::default()) };
    // All other reads follow the spec that is applied. With a lagging watch, a foreign object could be missed and taken
    // over.
    let resource = &current;
    let claims = claims(context, &namespace, &name).await?;
    let wanted = wanted(resource, led_to_while_stopped(&claims));
    let (mut objects, surplus, given_certificate) = futures::try_join!(
        objects(context, &namespace, &wanted),
        orphans::read(context, resource, &wanted),
        given_certificate(context, &namespace, resource)
    )?;
    let uid = resource.uid().unwrap_or_default();
    let set = objects.get_mut(&(Kind::StatefulSet, names::stateful_set(&name)));
    if let Some((set, admitted)) = set.zip(context.remembered.admitted(&uid)) {
        admitted.show_as_written(set);
    }
    let stateful_set: Option<StatefulSet> = typed(&objects, Kind::StatefulSet, &names::stateful_set(&name))?;
    let lost_authorities = lost_authorities(resource, &objects, context)?;
    let credentials = remembered_credentials(resource, &objects, &lost_authorities, context)?;
    let pods = pods(context, &namespace, &name, stateful_set.as_ref()).await?;
    objects.extend(still_mounted(context, resource, &wanted, &pods).await?);
    // Events are only informational, and a large Kubernetes keeps them in a separate store, so nothing waits for them.
    let events = events(context, &namespace, &name, stateful_set.as_ref(), &pods, &claims).await;
    let events = events.inspect_err(|error| {
        tracing::debug!(cluster = name, error = %chain(error), "what Kubernetes said last is not known");
    });
    let (claim_events, pod_refusal) = events.unwrap_or_default();
    let claim_users = claim_users::read(context, &namespace, &name, &pods, &claims).await;
    let unusable_claims = archive_claims::read(context, resource, stateful_set.as_ref()).await;
    let zones = zones(context, resource, &pods).await;
    let addresses = addresses(context, resource, &pods).await;
    let (machines, lost_volumes, drained) = machines(context, &pods, &claims).await;
    let volumes_on_machines = may_lie_on_machines(context, &uid, &claims).await;
    let mut observed = Observed {
        resource: Some(current),
        objects,
        stateful_set,
        given_certificate,
        credentials,
        pods,
        claims,
        claim_events,
        claim_users,
        unusable_claims,
        pod_refusal,
        surplus,
        zones,
        addresses,
        machines,
        lost_volumes,
        drained,
        volumes_on_machines,
        lost_authorities,
        ..Observed::default()
    };
    let missing = (0..observed.replicas()).filter(|ordinal| !observed.pods.contains_key(ordinal)).collect();
    observed.long_missing = context.remembered.long_missing(&uid, missing, &context.clusters);
    // A record that the cluster does not own may be an old copy, which must not be restored when it is deleted.
    match Recipe::kept(&name, &observed).filter(|_| can_be_recorded(&name, &uid, &observed)) {
        Some(recipe) => context.remembered.keep_recipe(&uid, recipe, &context.clusters),
        None => observed.lost_recipe = context.remembered.recipe(&uid),
    }
    Ok(observed)
}

/// Whether no change is pending that the watches would miss: all pods are ready, all volumes are bound, and all Secrets
/// exist.
fn is_calm(observed: &Observed) -> bool {
    let replicas = observed.stateful_set.as_ref().and_then(|set| set.spec.as_ref()?.replicas);
    replicas.and_then(|replicas| usize::try_from(replicas).ok()) == Some(observed.pods.len())
        && observed.pods.values().all(|pod| pod.metadata.deletion_timestamp.is_none() && is_ready(pod))
        && observed.claims.values().all(is_bound)
        && observed.claim_users.is_empty()
        && observed.unusable_claims.is_empty()
        && observed.credentials.version.is_some()
}

pub(super) async fn current(
    context: &Context,
    namespace: &str,
    name: &str,
) -> Result<Option<MessageQueue>, ReconcileError> {
    // Bypass the watch cache: whether the cluster is already formed must never be a stale read.
    Api::<SentCluster>::namespaced(context.client.clone(), namespace)
        .get_opt(name)
        .await
        .map(|resource| resource.map(MessageQueue::from))
        .map_err(|source| ReconcileError::Read { what: format!("MessageQueue {name}"), source })
}

/// Returns the objects that the spec asks for. While no broker runs, `stopped` brokers have Services of their own.
fn wanted(resource: &MessageQueue, stopped: u32) -> BTreeSet<(Kind, String)> {
    let cluster = resource.name_any();
    let cluster = cluster.as_str();
    let mut wanted = BTreeSet::from([
        (Kind::ServiceAccount, names::service_account(cluster)),
        (Kind::Secret, names::default_user_secret(cluster)),
        (Kind::Secret, names::token_secret(cluster)),
        (Kind::Secret, names::internal_authority(cluster)),
        (Kind::Secret, names::internal_certificate(cluster)),
        (Kind::ConfigMap, names::config_map(cluster)),
        (Kind::Service, names::nodes_service(cluster)),
        (Kind::Service, names::client_service(cluster)),
        (Kind::PodDisruptionBudget, names::pod_disruption_budget(cluster)),
        (Kind::StatefulSet, names::stateful_set(cluster)),
    ]);
    // In other modes, anybody may use these names.
    match resource.spec.tls.as_ref().map(|tls| tls.mode) {
        Some(TlsMode::Generated) => wanted.extend([
            (Kind::Secret, names::client_authority(cluster)),
            (Kind::Secret, names::client_certificate(cluster)),
        ]),
        Some(TlsMode::CertManager) => {
            wanted.insert((Kind::Certificate, names::issued_certificate(cluster)));
        }
        Some(TlsMode::Secret | TlsMode::Disabled) | None => {}
    }
    if resource.spec.network_policy.as_ref().is_none_or(|policy| policy.mode == NetworkPolicyMode::Managed) {
        wanted.insert((Kind::NetworkPolicy, names::network_policy(cluster)));
    }
    // Brokers that are being removed keep their Services until they are gone.
    let running = resource.status.as_ref().map_or(0, |status| status.nodes.len());
    let there = if running == 0 { stopped } else { u32::try_from(running).unwrap_or_default() };
    let brokers = u32::try_from(resource.spec.replicas).unwrap_or_default().max(there).min(names::MOST_BROKERS);
    let listeners = Cluster::check(resource).map(|cluster| cluster.listeners).unwrap_or_default();
    let exposed =
        listeners.iter().filter_map(|listener| Some((&listener.name, listener.exposure.as_ref()?.each_broker)));
    // A listener that was removed from the spec is still routed to while brokers run it.
    let is_left = |name: &String| names::is_plain(name) && listeners.iter().all(|listener| listener.name != *name);
    let led_to = resource.status.iter().flat_map(|status| &status.endpoints).filter(|led_to| is_left(&led_to.name));
    let left = led_to.take(MOST_LEFT).map(|led_to| (&led_to.name, !led_to.brokers.is_empty()));
    for (listener, each_broker) in exposed.chain(left) {
        let services = names::exposed_services(cluster, listener, each_broker, brokers);
        wanted.extend(services.map(|(_, name)| (Kind::Service, name)));
    }
    wanted
}

pub(super) async fn objects(
    context: &Context,
    namespace: &str,
    wanted: &BTreeSet<(Kind, String)>,
) -> Result<BTreeMap<(Kind, String), DynamicObject>, ReconcileError> {
    let wanted: Vec<&(Kind, String)> = wanted.iter().collect();
    let mut objects = BTreeMap::new();
    for some in wanted.chunks(AT_A_TIME) {
        let reads = some.iter().map(|(kind, name)| async move {
            match kind.api(&context.client, namespace).get_opt(name).await {
                Ok(object) => Ok(object.map(|object| ((*kind, name.clone()), without_idle_fields(*kind, object)))),
                // cert-manager is not installed. The API server says so in plain text, which is an error for `get_opt`.
                Err(kube::Error::Api(status)) if *kind == Kind::Certificate && status.code == 404 => Ok(None),
                Err(source) => Err(ReconcileError::Read { what: format!("{} {name}", kind.as_str()), source }),
            }
        });
        for read in join_all(reads).await {
            objects.extend(read?);
        }
    }
    Ok(objects)
}

/// Returns the generated listener Secrets, if the spec no longer asks for them but a broker has yet to be restarted.
async fn still_mounted(
    context: &Context,
    resource: &MessageQueue,
    wanted: &BTreeSet<(Kind, String)>,
    pods: &BTreeMap<u32, Pod>,
) -> Result<BTreeMap<(Kind, String), DynamicObject>, ReconcileError> {
    let (name, namespace) = (resource.name_any(), resource.namespace().unwrap_or_default());
    let certificate = names::client_certificate(&name);
    let is_mounted = pods.values().any(|pod| mounts(pod, &certificate));
    let mut secrets = BTreeSet::from([(Kind::Secret, names::client_authority(&name)), (Kind::Secret, certificate)]);
    secrets.retain(|secret| is_mounted && !wanted.contains(secret));
    let mut there = objects(context, &namespace, &secrets).await?;
    there.retain(|_, secret| controls(resource, &*secret));
    Ok(there)
}

fn mounts(pod: &Pod, secret: &str) -> bool {
    let mut volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    volumes.any(|volume| volume.secret.as_ref().is_some_and(|it| it.secret_name.as_deref() == Some(secret)))
}

/// Reads the externally provided Secret for the listeners.
async fn given_certificate(
    context: &Context,
    namespace: &str,
    resource: &MessageQueue,
) -> Result<Option<Secret>, ReconcileError> {
    let Some(tls) = &resource.spec.tls else { return Ok(None) };
    let name = match (tls.mode, &tls.secret_name) {
        (TlsMode::Secret, Some(name)) if names::is_plain(name) => name.clone(),
        (TlsMode::CertManager, _) => names::issued_certificate(&resource.name_any()),
        _ => return Ok(None),
    };
    Api::<Secret>::namespaced(context.client.clone(), namespace)
        .get_opt(&name)
        .await
        .map_err(|source| ReconcileError::Read { what: format!("Secret {name}"), source })
}

fn typed<T: DeserializeOwned>(
    objects: &BTreeMap<(Kind, String), DynamicObject>,
    kind: Kind,
    name: &str,
) -> Result<Option<T>, ReconcileError> {
    let malformed = |source| ReconcileError::Malformed { what: format!("{} {name}", kind.as_str()), source };
    let Some(object) = objects.get(&(kind, name.to_owned())) else { return Ok(None) };
    let value = serde_json::to_value(object).map_err(malformed)?;
    serde_json::from_value(value).map(Some).map_err(malformed)
}

/// Whether the cluster uses a Secret's content. A formed cluster uses the Secrets of these names, whoever owns them. A
/// new cluster waits until a foreign Secret, or an earlier cluster's, is gone: whoever knows its content must not get
/// access.
fn is_in_use(resource: &MessageQueue, secret: &Secret) -> bool {
    resource.status.as_ref().and_then(|status| status.formation.as_ref()).is_some_and(|it| it.complete)
        || controls(resource, secret)
}

/// Whether an object is the cluster's own.
pub(super) fn controls(resource: &MessageQueue, object: &impl ResourceExt) -> bool {
    controller(object).is_some_and(|owner| Some(&owner.uid) == resource.metadata.uid.as_ref())
}

/// Remembers the existing CAs, and returns the deleted ones that it remembers. A new CA would lock out everybody with a
/// copy of `ca.crt`, and brokers would no longer trust each other.
fn lost_authorities(
    resource: &MessageQueue,
    objects: &BTreeMap<(Kind, String), DynamicObject>,
    context: &Context,
) -> Result<BTreeMap<String, Secret>, ReconcileError> {
    let (name, uid) = (resource.name_any(), resource.uid().unwrap_or_default());
    let mut lost = BTreeMap::new();
    // An existing cluster may start to need this name, which anybody could use until then.
    let of_clients = names::client_authority(&name);
    let is_foreign = |secret: &Secret| !controls(resource, secret) && !was_made_for_clients(&name, secret);
    for authority in [names::internal_authority(&name), of_clients.clone()] {
        match typed::<Secret>(objects, Kind::Secret, &authority)? {
            Some(secret) if authority == of_clients && is_foreign(&secret) => {}
            Some(secret) if is_in_use(resource, &secret) => {
                context.remembered.keep_authority(&uid, authority, secret, &context.clusters);
            }
            Some(_) => {}
            None => lost.extend(context.remembered.authority(&uid, &authority).map(|secret| (authority, secret))),
        }
    }
    Ok(lost)
}

/// Returns the credentials. Deleted values are restored if they are remembered.
fn remembered_credentials(
    resource: &MessageQueue,
    objects: &BTreeMap<(Kind, String), DynamicObject>,
    lost_authorities: &BTreeMap<String, Secret>,
    context: &Context,
) -> Result<Credentials, ReconcileError> {
    let (name, uid) = (resource.name_any(), resource.uid().unwrap_or_default());
    let user: Option<Secret> = typed(objects, Kind::Secret, &names::default_user_secret(&name))?;
    let token: Option<Secret> = typed(objects, Kind::Secret, &names::token_secret(&name))?;
    let authority = names::internal_authority(&name);
    let authority = typed(objects, Kind::Secret, &authority)?.or_else(|| lost_authorities.get(&authority).cloned());
    let trust = authority.and_then(|authority| trust(&authority, &name, &resource.namespace().unwrap_or_default()));
    let are_there = [&user, &token].iter().all(|secret| secret.as_ref().is_some_and(|it| is_in_use(resource, it)));
    let credentials = credentials(user, token, trust, context.remembered.get(&uid));
    if are_there {
        context.remembered.keep(&uid, &credentials, &context.clusters);
    }
    Ok(credentials)
}

/// Returns the existing credentials. Missing values come from `before` or are generated; `apply` writes them before
/// anything uses them.
fn credentials(
    user: Option<Secret>,
    token: Option<Secret>,
    trust: Option<Trust>,
    before: Option<Credentials>,
) -> Credentials {
    let text = |secret: &Option<Secret>, key| secret.as_ref().and_then(|secret| secret_text(secret, key));
    let before = |part: fn(&Credentials) -> &String| before.as_ref().map(part).cloned();
    // Name and password belong together, so never mix a remembered one with a current one. Removing them while leaving
    // the other entries requests new ones.
    let (name, password) = if user.iter().flat_map(|secret| &secret.data).all(BTreeMap::is_empty) {
        (before(|it| &it.username), before(|it| &it.password))
    } else {
        (text(&user, "username"), text(&user, "password"))
    };
    Credentials {
        username: name.unwrap_or_else(|| format!("user-{}", random(8))),
        password: password.unwrap_or_else(|| random(32)),
        token: text(&token, names::TOKEN_FILE).or_else(|| before(|it| &it.token)).unwrap_or_else(|| random(48)),
        trust,
        version: user.and_then(|secret| secret.metadata.resource_version),
    }
}

/// Returns random letters and digits, of 5.95 bits each, from a cryptographic generator that the operating system
/// seeds.
pub(crate) fn random(count: usize) -> String {
    use rand::RngExt;
    rand::rng().sample_iter(rand::distr::Alphanumeric).take(count).map(char::from).collect()
}

async fn pods(
    context: &Context,
    namespace: &str,
    cluster: &str,
    stateful_set: Option<&StatefulSet>,
) -> Result<BTreeMap<u32, Pod>, ReconcileError> {
    let pods = Api::<SentPod>::namespaced(context.client.clone(), namespace)
        .list(&ListParams::default().labels(&names::selector_text(cluster)))
        .await
        .map_err(|source| ReconcileError::Read { what: format!("the pods of {cluster}"), source })?;
    let uid = stateful_set.and_then(ResourceExt::uid);
    let ours = |pod: Pod| Some((own_brokers::ordinal(&pod, cluster, uid.as_deref())?, pod));
    Ok(pods.items.into_iter().map(Pod::from).filter_map(ours).collect())
}

pub(super) async fn claims(
    context: &Context,
    namespace: &str,
    cluster: &str,
) -> Result<BTreeMap<u32, PersistentVolumeClaim>, ReconcileError> {
    let claims = Api::<SentClaim>::namespaced(context.client.clone(), namespace)
        .list(&ListParams::default().labels(&names::selector_text(cluster)))
        .await
        .map_err(|source| ReconcileError::Read { what: format!("the volume claims of {cluster}"), source })?;
    let prefix = format!("data-{cluster}");
    Ok(claims
        .items
        .into_iter()
        .filter_map(|claim| Some((names::ordinal(&prefix, &claim.name_any())?, claim.into())))
        .collect())
}

pub(crate) fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    conditions.into_iter().flatten().any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

#[cfg(test)]
mod tests;
