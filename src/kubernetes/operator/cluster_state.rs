//! The cluster that a `Topic` or a `User` belongs to, as far as that matters to them.

use std::sync::Arc;

use ferrymq_api::{Cluster, ConditionType, MessageQueue, MessageQueueStatus, Reason};
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, Client, ResourceExt};

use crate::{context::Context, error::ReconcileError, watched::Watched};

/// What there is of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum ClusterState {
    /// There is none, and no other in the namespace.
    #[default]
    Absent,
    /// There is none of that name, but others are.
    AbsentAmong(Vec<String>),
    /// It is being deleted.
    Going,
    /// It is there, and this version of the operator cannot read what it is.
    Unreadable,
    /// It is there, and was not formed yet.
    Unformed,
    /// It has recorded no cluster, and brokers of one may serve under its name all the same.
    Unfound,
    /// It was found on volumes that had been retained, and its brokers start with what they knew.
    Returning,
    /// It is there.
    Formed(Formed),
}

/// What matters of a cluster that is there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Formed {
    /// How many brokers it is to have.
    pub(crate) brokers: u32,
    /// Mirrors of a queue that says nothing of it, where that is known: the spec of a cluster that was found does not say it.
    pub(crate) mirrors: Option<i32>,
    /// The operator changes nothing of it.
    pub(crate) paused: bool,
}

/// What the end of a resource asks of its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Parting {
    /// Nothing: the cluster is gone or going, or knows nothing yet.
    Free,
    /// Its brokers are to be told.
    Tell,
    /// Its brokers are to be told, but not now, for this reason.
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
    /// The cluster, where something can be declared in it. The kind is that of the resource that asks.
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

    /// What is to be done before a resource of this cluster may go.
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

/// The first few names, as many as anybody reads.
fn some_of(names: &[String]) -> String {
    const FEW: usize = 5;
    let few = names.iter().take(FEW).map(String::as_str).collect::<Vec<_>>().join(", ");
    if names.len() > FEW { format!("{few} and {} more", names.len() - FEW) } else { few }
}

/// A cluster as the watch knows it, and its resource where it is there.
pub(crate) fn read(namespace: &str, name: &str, context: &Context) -> (ClusterState, Option<Arc<MessageQueue>>) {
    if let Some(cluster) = context.clusters.get(namespace, name) {
        return state_of(cluster);
    }
    let others = context.clusters.state();
    let others = others.iter().filter(|other| other.metadata.namespace.as_deref() == Some(namespace));
    let names: Vec<String> = others.map(|other| other.name_any()).collect();
    (if names.is_empty() { ClusterState::Absent } else { ClusterState::AbsentAmong(names) }, None)
}

/// The same, for a resource that goes. Brokers are told of that only by what the API server has now: the watch may not have heard
/// yet that the cluster was deleted or paused before. Where nobody would be told, it is not asked: thousands go with a cluster.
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
        // Whoever forms one anew writes down its members.
        Some(formation) if formation.members.is_empty() => ClusterState::Returning,
        None if cluster.status.as_ref().is_none_or(may_have_brokers) => ClusterState::Unfound,
        _ => ClusterState::Unformed,
    };
    (state, Some(cluster))
}

/// Whether brokers may serve under a resource that has recorded no cluster: nobody has looked yet, some do, or it has pods and is
/// kept from finding theirs.
fn may_have_brokers(status: &MessageQueueStatus) -> bool {
    let obstacles = [Reason::NameTaken, Reason::ForeignCluster, Reason::Invalid];
    let ready = status.conditions.iter().find(|condition| condition.type_ == ConditionType::Ready.as_str());
    // The API server gives a resource that was just made a status, and no conditions.
    let Some(ready) = ready else { return true };
    let is_kept = obstacles.iter().any(|reason| ready.reason == reason.as_str());
    status.ready_replicas > 0 || (status.replicas > 0 && is_kept)
}

/// How many brokers are to run, for who has only the resource. Where it asks for none and that is refused, its status lists them.
pub(crate) fn brokers_to_run(resource: &MessageQueue) -> u32 {
    let listed = resource.status.as_ref().map_or(0, |status| status.nodes.len());
    match resource.spec.replicas {
        0 => u32::try_from(listed).unwrap_or_default(),
        asked => u32::try_from(asked).unwrap_or_default(),
    }
}

/// A cluster with the brokers that are to run, and the mirrors that it has.
pub(crate) fn as_recorded(cluster: &Cluster, resource: &MessageQueue) -> Cluster {
    let mut cluster = with_recorded_mirrors(cluster, Some(resource));
    cluster.replicas = brokers_to_run(resource);
    cluster
}

/// A cluster with the mirrors that its status has recorded, where it has: its spec may say others.
pub(crate) fn with_recorded_mirrors(cluster: &Cluster, resource: Option<&MessageQueue>) -> Cluster {
    let recorded = resource.and_then(|resource| resource.status.as_ref()?.formation.as_ref()?.mirrors);
    let mut cluster = cluster.clone();
    cluster.mirrors = recorded.and_then(|mirrors| u8::try_from(mirrors).ok()).unwrap_or(cluster.mirrors);
    cluster
}

/// Whether a whole namespace goes, or is gone.
pub(crate) async fn is_namespace_going(name: &str, context: &Context) -> Result<bool, ReconcileError> {
    Ok(namespace(name, &context.client).await?.is_none_or(|namespace| namespace.metadata.deletion_timestamp.is_some()))
}

/// A namespace as it is now, where it is there.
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
