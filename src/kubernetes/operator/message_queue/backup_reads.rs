//! Reads a cluster's backups for a reconcile.

use std::{sync::Arc, time::Duration};

use ferrymq_api::{Backup, ConditionType, MessageQueue};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Api, ResourceExt, api::ListParams};
use tokio::time::timeout;

use crate::{
    backup::{condition_of, ended},
    context::Context,
    error::ReconcileError,
    watched::Watched,
};

/// How long to wait for the watch to list all backups.
const PATIENCE: Duration = Duration::from_secs(2);

/// Returns a cluster's backups from the watch cache.
pub(super) async fn backups(resource: &MessageQueue, context: &Context) -> Option<Vec<Arc<Backup>>> {
    resource.spec.backup.as_ref()?;
    timeout(PATIENCE, context.backups.whole()).await.ok()?;
    Some(context.backups.select(|backup| is_of(backup, resource)))
}

/// Returns a cluster's backups directly from the API server.
pub(super) async fn current_backups(
    resource: &MessageQueue,
    context: &Context,
) -> Result<Vec<Arc<Backup>>, ReconcileError> {
    let all = Api::<Watched<Backup>>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default())
        .list(&ListParams::default())
        .await
        .map_err(|source| ReconcileError::Read { what: format!("the backups of {}", resource.name_any()), source })?;
    Ok(all.items.iter().filter_map(Watched::readable).filter(|backup| is_of(backup, resource)).collect())
}

fn is_of(backup: &Backup, resource: &MessageQueue) -> bool {
    backup.spec.cluster == resource.name_any()
        && backup.metadata.namespace == resource.metadata.namespace
        && !is_of_earlier_cluster(backup, resource)
}

/// Whether a backup is older than the resource and ended before the cluster began to form. A cluster found on its
/// volumes is the earlier cluster and keeps its backups; until that is known, none of them counts.
fn is_of_earlier_cluster(backup: &Backup, resource: &MessageQueue) -> bool {
    let formation = resource.status.as_ref().and_then(|status| status.formation.as_ref());
    let end = condition_of(backup, ConditionType::Complete).filter(|_| ended(backup).is_some());
    let is_before = |end: &Time| formation.is_none_or(|it| !it.members.is_empty() && end.0 < it.time.0);
    backup.creation_timestamp().zip(resource.creation_timestamp()).is_some_and(|(asked, since)| asked < since)
        && end.is_some_and(|end| is_before(&end.last_transition_time))
}
