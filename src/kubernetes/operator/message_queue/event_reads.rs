//! Reads, for a reconcile, the latest events about missing volumes and about pods that were not created.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{Event, PersistentVolumeClaim, Pod},
    },
    jiff::Timestamp,
};
use kube::{Api, ResourceExt, api::ListParams};

use crate::{context::Context, error::ReconcileError, message_queue::dereference::Said, names};

/// Returns the latest events about unbound claims and missing pods. Queries only if there are any.
pub(crate) async fn events(
    context: &Context,
    namespace: &str,
    cluster: &str,
    stateful_set: Option<&StatefulSet>,
    pods: &BTreeMap<u32, Pod>,
    claims: &BTreeMap<u32, PersistentVolumeClaim>,
) -> Result<(BTreeMap<u32, Said>, Option<String>), ReconcileError> {
    let phase = |claim: &PersistentVolumeClaim| claim.status.as_ref().and_then(|status| status.phase.clone());
    let mut of_claims = BTreeMap::new();
    for (ordinal, claim) in claims.iter().filter(|(_, claim)| phase(claim).as_deref() != Some("Bound")) {
        let events = events_of(context, namespace, "PersistentVolumeClaim", claim).await?;
        if let Some(event) = events.into_iter().next_back() {
            let complaint =
                event.type_.as_deref() == Some("Warning") || event.reason.as_deref() == Some("FailedBinding");
            of_claims.insert(*ordinal, Said { message: event.message.unwrap_or_default(), complaint });
        }
    }
    let Some(set) = stateful_set else { return Ok((of_claims, None)) };
    let wanted = set.spec.as_ref().and_then(|spec| u32::try_from(spec.replicas?).ok()).unwrap_or_default();
    let missing: Vec<u32> =
        (0..wanted.min(names::MOST_BROKERS)).filter(|ordinal| !pods.contains_key(ordinal)).collect();
    if missing.is_empty() {
        return Ok((of_claims, None));
    }
    let events = events_of(context, namespace, "StatefulSet", set).await?;
    let refusal = missing.iter().find_map(|ordinal| last_refusal(&events, &names::pod(cluster, *ordinal)));
    Ok((of_claims, refusal))
}

/// Returns why a pod was not created, if that is the latest event about it.
fn last_refusal(events: &[Event], pod: &str) -> Option<String> {
    let of_pod = format!("Pod {pod} in");
    let last = events.iter().rev().find(|event| event.message.as_ref().is_some_and(|text| text.contains(&of_pod)))?;
    last.message.clone().filter(|_| last.reason.as_deref() == Some("FailedCreate"))
}

/// Returns an object's events from the last ten minutes, oldest first.
async fn events_of<K: ResourceExt>(
    context: &Context,
    namespace: &str,
    kind: &str,
    object: &K,
) -> Result<Vec<Event>, ReconcileError> {
    let name = object.name_any();
    let uid = object.uid().unwrap_or_default();
    let fields = format!("involvedObject.kind={kind},involvedObject.name={name},involvedObject.uid={uid}");
    let events = Api::<Event>::namespaced(context.client.clone(), namespace)
        .list(&ListParams::default().fields(&fields).limit(500))
        .await
        .map_err(|source| ReconcileError::Read { what: format!("the events of {kind} {name}"), source })?;
    let oldest = Timestamp::now().as_second().saturating_sub(600);
    let mut events: Vec<Event> = events.items.into_iter().filter(|event| event_second(event) >= oldest).collect();
    events.sort_by_key(event_second);
    Ok(events)
}

/// When an event was last seen, in Unix seconds. Different reporters use different fields for it.
fn event_second(event: &Event) -> i64 {
    let series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref()).map(|time| time.0);
    let last = event.last_timestamp.as_ref().map(|time| time.0);
    let first = event.event_time.as_ref().map(|time| time.0);
    let made = event.metadata.creation_timestamp.as_ref().map(|time| time.0);
    [series, last, first, made].into_iter().flatten().map(Timestamp::as_second).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn event(reason: &str, message: &str) -> Event {
        let event = json!({"metadata": {"name": "e"}, "involvedObject": {}, "reason": reason, "message": message});
        serde_json::from_value(event).unwrap()
    }

    #[test]
    fn a_pod_that_was_made_after_all_is_refused_no_more() {
        let mut events = vec![
            event("FailedCreate", "create Pod orders-2 in StatefulSet orders failed error: exceeded quota"),
            event("SuccessfulCreate", "create Pod orders-1 in StatefulSet orders successful"),
        ];
        assert!(last_refusal(&events, "orders-2").is_some_and(|why| why.ends_with("exceeded quota")));
        assert_eq!(last_refusal(&events, "orders-1"), None);
        events.push(event("SuccessfulCreate", "create Pod orders-2 in StatefulSet orders successful"));
        assert_eq!(last_refusal(&events, "orders-2"), None);
    }
}
