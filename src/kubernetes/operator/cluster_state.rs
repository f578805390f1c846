//! The cluster that a `Topic` or a `User` belongs to, as far as that matters to them.

use std::sync::Arc;

use ferrymq_api::{Cluster, ConditionType, MessageQueue, MessageQueueStatus, Reason};
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, Client, ResourceExt};

use crate::{context::Context, error::ReconcileError, watched::Watched};

/// The state of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum ClusterState {
    /// The namespace has no cluster at all.
    #[default]
    Absent,
    /// The namespace has other clusters, but none with this name.
    AbsentAmong(Vec<String>),
    /// It is being deleted.
    Going,
    /// It exists, but this version of the operator cannot parse it.
    Unreadable,
    /// It exists, but is not formed yet.
    Unformed,
    /// The resource has recorded no cluster, yet brokers may be serving under its name.
    Unfound,
    /// It was found on retained volumes, and its brokers are starting with their earlier data.
    Returning,
    /// It exists and is formed.
    Formed(Formed),
}

/// The relevant properties of a formed cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Formed {
    /// The desired number of brokers.
    pub(crate) brokers: u32,
    /// The default number of mirrors of a queue, if known. For a cluster that was found on its volumes, the spec does
    /// not determine it.
    pub(crate) mirrors: Option<i32>,
    /// The operator makes no changes to the cluster.
    pub(crate) paused: bool,
}

/// What the deletion of a resource requires of its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Parting {
    /// Nothing: the cluster is gone, is being deleted, or has no state yet.
    Free,
    /// The brokers must be informed.
    Tell,
    /// The brokers must be informed, but that has to wait for the given reason.
    Wait(String),
}

/// Why nothing can be declared in a cluster, as a sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NotUsable {
    NotFound(String),
    Going(String),
    NotReady(String),
}

impl ClusterState {
    /// Returns the cluster if it accepts declarations. `kind` is the kind of the calling resource.
    pub(crate) fn usable(&self, kind: &str, cluster: &str, namespace: &str) -> Result<Formed, NotUsable> {
        match self {
            Self::Absent => Err(NotUsable::NotFound(format!(
                "there is no MessageQueue {cluster} in namespace {namespace}, which has none; make it, or name another \
                 namespace"
            ))),
            Self::AbsentAmong(others) => Err(NotUsable::NotFound(format!(
                "there is no MessageQueue {cluster} in namespace {namespace}, which has {}; make it, or make the {kind} \
                 again with the right cluster",
                some_of(others)
            ))),
            Self::Going => Err(NotUsable::Going(format!("MessageQueue {cluster} is being deleted"))),
            Self::Unreadable => Err(NotUsable::NotReady(unreadable(cluster))),
            Self::Unformed | Self::Unfound => {
                Err(NotUsable::NotReady(format!("cluster {cluster} is not formed yet; see its own status")))
            }
            Self::Returning => Err(NotUsable::NotReady(returning(cluster))),
            Self::Formed(formed) => Ok(*formed),
        }
    }

    /// Returns what must happen before a resource of this cluster can be deleted.
    pub(crate) fn parting(&self, cluster: &str) -> Parting {
        match self {
            Self::Absent | Self::AbsentAmong(_) | Self::Going | Self::Unformed => Parting::Free,
            Self::Unreadable => Parting::Wait(unreadable(cluster)),
            Self::Unfound => Parting::Wait(format!(
                "brokers may serve under MessageQueue {cluster}, and cannot be told before it has found them; see its status"
            )),
            Self::Returning => Parting::Wait(returning(cluster)),
            Self::Formed(Formed { paused: true, .. }) => Parting::Wait(format!(
                "MessageQueue {cluster} is paused, and nothing of it is changed until spec.paused is false"
            )),
            Self::Formed(_) => Parting::Tell,
        }
    }
}

fn unreadable(cluster: &str) -> String {
    format!("this version of the operator cannot read MessageQueue {cluster}; see its status")
}

fn returning(cluster: &str) -> String {
    format!("cluster {cluster} was found on its volumes, and its brokers have yet to serve; see its own status")
}

/// Lists only the first few names, to keep the message readable.
fn some_of(names: &[String]) -> String {
    const FEW: usize = 5;
    let few = names.iter().take(FEW).map(String::as_str).collect::<Vec<_>>().join(", ");
    if names.len() > FEW { format!("{few} and {} more", names.len() - FEW) } else { few }
}

/// Returns a cluster's state from the watch cache, and its resource if available.
pub(crate) fn read(namespace: &str, name: &str, context: &Context) -> (ClusterState, Option<Arc<MessageQueue>>) {
    if let Some(cluster) = context.clusters.get(namespace, name) {
        return state_of(cluster);
    }
    let others = context.clusters.state();
    let others = others.iter().filter(|other| other.metadata.namespace.as_deref() == Some(namespace));
    let names: Vec<String> = others.map(|other| other.name_any()).collect();
    (if names.is_empty() { ClusterState::Absent } else { ClusterState::AbsentAmong(names) }, None)
}

/// Like `read`, for a resource that is being deleted. Checks with the API server before brokers are informed, because
/// the watch may not show yet that the cluster was deleted or paused. Skips that call if no broker would be informed:
/// thousands of resources may be deleted along with a cluster.
pub(crate) async fn for_parting(
    namespace: &str,
    name: &str,
    context: &Context,
) -> Result<(ClusterState, Option<Arc<MessageQueue>>), ReconcileError> {
    let (state, resource) = read(namespace, name, context);
    if state.parting(name) != Parting::Tell {
        return Ok((state, resource));
    }
    let current = Api::<Watched<MessageQueue>>::namespaced(context.client.clone(), namespace).get_opt(name).await;
    let current = current.map_err(|source| ReconcileError::Read { what: format!("MessageQueue {name}"), source })?;
    Ok(current.map_or((ClusterState::Absent, None), state_of))
}

fn state_of(cluster: Watched<MessageQueue>) -> (ClusterState, Option<Arc<MessageQueue>>) {
    let Watched::Readable(cluster) = cluster else { return (ClusterState::Unreadable, None) };
    if cluster.metadata.deletion_timestamp.is_some() {
        return (ClusterState::Going, None);
    }
    let state = match cluster.status.as_ref().and_then(|status| status.formation.as_ref()) {
        Some(formation) if formation.complete => ClusterState::Formed(Formed {
            brokers: brokers_to_run(&cluster),
            mirrors: formation.mirrors,
            paused: cluster.spec.paused,
        }),
        // Forming a new cluster always records its members.
        Some(formation) if formation.members.is_empty() => ClusterState::Returning,
        None if cluster.status.as_ref().is_none_or(may_have_brokers) => ClusterState::Unfound,
        _ => ClusterState::Unformed,
    };
    (state, Some(cluster))
}

/// Whether brokers may be serving under a resource that has recorded no cluster: it was not reconciled yet, some
/// brokers are ready, or it has pods but something prevents it from finding their cluster.
fn may_have_brokers(status: &MessageQueueStatus) -> bool {
    let obstacles = [Reason::NameTaken, Reason::ForeignCluster, Reason::Invalid];
    let ready = status.conditions.iter().find(|condition| condition.type_ == ConditionType::Ready.as_str());
    // The API server gives a newly created resource a status without conditions.
    let Some(ready) = ready else { return true };
    let is_kept = obstacles.iter().any(|reason| ready.reason == reason.as_str());
    status.ready_replicas > 0 || (status.replicas > 0 && is_kept)
}

/// Returns the desired number of brokers from the resource alone. If the spec asks for zero and that is refused, the
/// status lists the brokers.
pub(crate) fn brokers_to_run(resource: &MessageQueue) -> u32 {
    let listed = resource.status.as_ref().map_or(0, |status| status.nodes.len());
    match resource.spec.replicas {
        0 => u32::try_from(listed).unwrap_or_default(),
        asked => u32::try_from(asked).unwrap_or_default(),
    }
}

/// Returns `cluster` with the desired number of brokers and the recorded number of mirrors.
pub(crate) fn as_recorded(cluster: &Cluster, resource: &MessageQueue) -> Cluster {
    let mut cluster = with_recorded_mirrors(cluster, Some(resource));
    cluster.replicas = brokers_to_run(resource);
    cluster
}

/// Returns `cluster` with the number of mirrors recorded in its status, if any. The spec may differ.
pub(crate) fn with_recorded_mirrors(cluster: &Cluster, resource: Option<&MessageQueue>) -> Cluster {
    let recorded = resource.and_then(|resource| resource.status.as_ref()?.formation.as_ref()?.mirrors);
    let mut cluster = cluster.clone();
    cluster.mirrors = recorded.and_then(|mirrors| u8::try_from(mirrors).ok()).unwrap_or(cluster.mirrors);
    cluster
}

/// Whether a namespace is being deleted or is gone.
pub(crate) async fn is_namespace_going(name: &str, context: &Context) -> Result<bool, ReconcileError> {
    Ok(namespace(name, &context.client).await?.is_none_or(|namespace| namespace.metadata.deletion_timestamp.is_some()))
}

/// Reads a namespace from the API server, if it exists.
pub(crate) async fn namespace(name: &str, client: &Client) -> Result<Option<Namespace>, ReconcileError> {
    let namespace = Api::<Namespace>::all(client.clone()).get_opt(name).await;
    namespace.map_err(|source| ReconcileError::Read { what: format!("Namespace {name}"), source })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fixture::{cluster, formed, resource};

    #[test]
    fn brokers_that_run_on_though_none_is_asked_for_count_for_topics_and_verifications() {
        let none = "{replicas: 0, storage: {size: 1Gi}}";
        let mut resource = resource(none);
        assert_eq!(brokers_to_run(&resource), 0);
        let nodes = [0, 1, 2].map(|ordinal| json!({"name": format!("orders-{ordinal}"), "state": "Serving"}));
        let formation = json!({"clusterId": "c", "time": "2026-11-22T12:00:00Z", "complete": true, "mirrors": 3});
        resource.status = serde_json::from_value(json!({"formation": formation, "nodes": nodes})).unwrap();
        assert_eq!(as_recorded(&cluster(none), &resource).replicas, 3);
        assert_eq!(state_of(Watched::Readable(Arc::new(resource))).0, formed());
    }
}
