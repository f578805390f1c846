//! Obstacles before a cluster exists: a volume lost with its machine, or pods beyond `replicas` that occupy capacity
//! which others need. Forming waits, so no broker will ever serve and confirm that they are dispensable. They are given
//! up if they are certain to hold no data. See docs/decisions/0014-machines-that-are-gone.md. Pure.

use ferrymq_admin_api::NodeStatus;
use ferrymq_api::{Cluster, FormationRecord};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;

use crate::{
    message_queue::{
        dereference::{Observed, is_ready},
        forming::{is_empty, is_unformed, is_unheard, unchanged_members},
        machines::{LostVolume, command_to_give_up},
        reclaim::{was_given, was_made_empty},
        volumes::is_bound,
    },
    names,
};

/// Decides about the lost volume of broker `ordinal`. Returns `None` if the status or a broker knows of a cluster that
/// is formed, or can be formed without that broker.
pub(super) fn lost_volume(cluster: &Cluster, observed: &Observed, ordinal: u32) -> Option<LostVolume> {
    let resource = observed.resource.as_ref()?;
    let recorded = resource.status.as_ref().and_then(|status| status.formation.as_ref());
    // Forming that this resource started continues with a majority. Forming that an earlier resource started waits for
    // all brokers, because its members are unknown.
    let knows_members = recorded.is_some_and(|recorded| !recorded.members.is_empty());
    let waits = |node: &NodeStatus| if knows_members { is_unformed(node) } else { is_empty(node) };
    if recorded.is_some_and(|recorded| recorded.complete) || !observed.brokers.values().flatten().all(waits) {
        return None;
    }
    let silent: Vec<String> = (0..cluster.replicas)
        .filter(|other| !observed.lost_volumes.contains_key(other) && observed.node(*other).is_none())
        .map(|other| names::pod(&cluster.name, other))
        .collect();
    if !silent.is_empty() {
        let why = format!("it is not given up before {} answers", silent.join(", "));
        return Some(LostVolume::Wait { ordinal, why, stalls: false });
    }
    // A cluster is recorded before it is formed, and is formed by a majority of the recorded members.
    let was_not_formed = |recorded: &FormationRecord| {
        unchanged_members(recorded, |member| observed.node(member)) * 2 > recorded.members.len()
    };
    // Also check other volumes whose brokers do not answer: this broker may have joined a cluster on them.
    let mut unknown =
        observed.claims.iter().filter(|(other, claim)| **other == ordinal || is_unheard(observed, **other, claim));
    if recorded.is_none_or(was_not_formed) && unknown.all(|(_, claim)| was_made_empty(resource, claim)) {
        return Some(LostVolume::GiveUp(ordinal));
    }
    let why = format!(
        "no cluster is formed without it, and it may hold one; bring the machine back, or give the volume up: {}",
        command_to_give_up(cluster, ordinal)
    );
    Some(LostVolume::Wait { ordinal, why, stalls: true })
}

/// Whether no broker can be a member of any cluster: none is recorded, which precedes forming, and no volume brings one
/// along. A ready pod serves in a cluster, even if the status was lost and the operator reaches no broker.
pub(super) fn is_nothing_begun(observed: &Observed) -> bool {
    let Some(resource) = observed.resource.as_ref() else { return false };
    let is_new = |claim: &PersistentVolumeClaim| {
        if is_bound(claim) { was_made_empty(resource, claim) } else { !was_given(resource, claim) }
    };
    resource.status.as_ref().is_none_or(|status| status.formation.is_none())
        && observed.brokers.values().flatten().all(is_unformed)
        && observed.pods.iter().all(|(ordinal, pod)| !is_ready(pod) && observed.claims.contains_key(ordinal))
        && observed.claims.values().all(is_new)
}

#[cfg(test)]
mod tests {
    use std::{
        collections::BTreeMap,
        sync::{Arc, Mutex},
    };

    use ferrymq_admin_api::Phase;
    use kube::{Client, client::Body};
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::{
        fixture::{cluster, context_with_client, node, resource, rolling, settings},
        message_queue::{
            act::{self, Done},
            machines::OnLostMachine,
            plan::{self, Plan},
            scale,
        },
    };

    const THREE: &str = "{replicas: 3, storage: {size: 1Gi}}";

    const MADE: &str = "2026-11-22T12:00:00Z";

    const EARLIER: &str = "2026-11-21T12:00:00Z";

    fn claim(made: &str, volume: &str) -> PersistentVolumeClaim {
        let metadata = json!({"name": "data-orders-2", "uid": "u", "creationTimestamp": made,
            "annotations": {"pv.kubernetes.io/bound-by-controller": "yes"}});
        from_value(json!({"metadata": metadata, "spec": {"volumeName": volume}, "status": {"phase": "Bound"}})).unwrap()
    }

    /// Two brokers are empty, and the new volume of the third went with its machine.
    fn lost(formation: Value) -> Observed {
        let mut resource = resource(THREE);
        resource.metadata.creation_timestamp = from_value(json!(MADE)).unwrap();
        resource.status.get_or_insert_default().formation = from_value(formation).unwrap();
        let mut observed = Observed { resource: Some(resource), view: None, ..rolling(["new", "new", "new"]) };
        observed.brokers = (0..2).map(|ordinal| (ordinal, Ok(node(ordinal, Phase::Unformed, None)))).collect();
        observed.claims.insert(2, claim(MADE, "pvc-u"));
        let lost = OnLostMachine { hosts: vec!["worker-2".to_owned()], waiting_since: MADE.parse().unwrap() };
        observed.lost_volumes.insert(2, lost);
        observed
    }

    fn planned(observed: &Observed) -> Plan {
        let now = "2026-11-22T12:10:00Z".parse().unwrap();
        plan::next(observed.resource.as_ref().unwrap(), &cluster(THREE), observed, &settings(), now)
    }

    /// Whether a person has to decide, where the volume stays.
    fn stalls(observed: &Observed) -> Option<bool> {
        match planned(observed).lost_volume.unwrap() {
            LostVolume::Wait { stalls, .. } => Some(stalls),
            LostVolume::GiveUp(_) => None,
        }
    }

    #[tokio::test]
    async fn a_new_volume_that_went_with_its_machine_is_given_up_while_forming_waits_for_it() {
        let deleted = Arc::new(Mutex::new(Vec::<String>::new()));
        let noted = Arc::clone(&deleted);
        let server = move |request: http::Request<Body>| {
            if *request.method() == http::Method::DELETE {
                noted.lock().unwrap().push(request.uri().path().to_owned());
            }
            let done = json!({"kind": "Status", "status": "Success"});
            let answer = http::Response::new(Body::from(done.to_string().into_bytes()));
            std::future::ready(Ok::<_, tower::BoxError>(answer))
        };
        let context = context_with_client(Client::new(tower::service_fn(server), "shop"));
        let observed = lost(Value::Null);
        let (resource, plan) = (observed.resource.as_ref().unwrap(), planned(&observed));
        act::carry_out(resource, &cluster(THREE), &observed, &plan, &context, &mut Done::default()).await.unwrap();
        assert_eq!(
            *deleted.lock().unwrap(),
            ["/api/v1/namespaces/shop/persistentvolumeclaims/data-orders-2", "/api/v1/namespaces/shop/pods/orders-2"]
        );
    }

    #[test]
    fn pods_beyond_replicas_make_room_where_no_cluster_can_have_been_begun() {
        // Of five that were asked for at first, the third and the fifth have no machine, and so no volume.
        let crowded = |formation: Value| {
            let mut observed = lost(formation);
            observed.lost_volumes.clear();
            for pod in observed.pods.values_mut() {
                pod.status = None;
            }
            let set = observed.stateful_set.as_mut().unwrap();
            set.spec = from_value(json!({"replicas": 5, "selector": {}, "template": {}})).unwrap();
            observed.claims = [0, 1, 3].into_iter().map(|ordinal| (ordinal, claim(MADE, "pvc-u"))).collect();
            observed.claims.extend([2, 4].map(|ordinal| (ordinal, PersistentVolumeClaim::default())));
            observed
        };
        let pods = |observed: &Observed| scale::decide(&cluster(THREE), observed).replicas;
        assert_eq!(pods(&crowded(Value::Null)), 3);
        assert_eq!(pods(&crowded(json!({"clusterId": "c", "time": MADE}))), 5, "they may be members");
        for (made, volume) in [(EARLIER, "pvc-u"), (MADE, "disk-7")] {
            let mut observed = crowded(Value::Null);
            observed.claims.insert(3, claim(made, volume));
            assert_eq!(pods(&observed), 5, "it may hold a cluster: {made} {volume}");
        }
        let mut observed = crowded(Value::Null);
        observed.claims.remove(&1);
        assert_eq!(pods(&observed), 5, "nothing is known of its volume");
        let mut observed = crowded(Value::Null);
        observed.brokers.insert(1, Ok(node(1, Phase::Starting, Some("c"))));
        assert_eq!(pods(&observed), 5, "there is a cluster");
        let mut observed = crowded(Value::Null);
        (observed.pods, observed.brokers) = (rolling(["new", "new", "new"]).pods, BTreeMap::new());
        assert_eq!(pods(&observed), 5, "they serve, though neither the status nor a broker says so");
    }

    #[test]
    fn a_claim_beyond_replicas_of_the_same_second_as_the_resource_goes_where_it_brought_nothing_along() {
        let mut observed = Observed { resource: lost(Value::Null).resource, ..rolling(["new", "new", "new"]) };
        let pending = |made: &str, spec: Value| PersistentVolumeClaim {
            spec: from_value(spec).unwrap(),
            status: None,
            ..claim(made, "")
        };
        let mut doubted = claim(MADE, "pvc-u");
        doubted.metadata.annotations.get_or_insert_default().insert(names::FOREIGN_ANNOTATION.into(), "true".into());
        for (surplus, goes) in [
            (claim(MADE, "pvc-u"), true),
            (pending(MADE, json!({})), true),
            (claim(MADE, "disk-7"), false),
            (pending(MADE, json!({"volumeName": "disk-7"})), false),
            (pending(MADE, json!({"dataSource": {"kind": "PersistentVolumeClaim", "name": "other"}})), false),
            (pending(MADE, json!({"selector": {"matchLabels": {"restored": "3"}}})), false),
            (doubted, false),
            (claim(EARLIER, "pvc-u"), false),
            (pending(EARLIER, json!({})), false),
        ] {
            observed.claims.insert(3, surplus);
            let step = if goes { scale::Step::Clear(3) } else { scale::Step::None };
            assert_eq!(scale::decide(&cluster(THREE), &observed).step, step, "{:?}", observed.claims[&3]);
        }
    }

    #[test]
    fn a_lost_volume_that_may_hold_a_cluster_is_left_to_a_person() {
        for (ordinal, made, volume) in [(2, EARLIER, "pvc-u"), (2, MADE, "disk-7"), (3, EARLIER, "pvc-u")] {
            let mut observed = lost(Value::Null);
            observed.claims.insert(ordinal, claim(made, volume));
            assert_eq!(stalls(&observed), Some(true), "{ordinal} {made} {volume}");
        }
        let mut observed = lost(Value::Null);
        observed.brokers.remove(&1);
        assert_eq!(stalls(&observed), Some(false), "one has yet to say what it has");
        observed.brokers.insert(1, Ok(node(1, Phase::Starting, Some("c"))));
        assert_eq!(stalls(&observed), Some(false), "there is a cluster");
        let formed = lost(json!({"clusterId": "c", "time": MADE, "complete": true}));
        assert_eq!(stalls(&formed), Some(false), "it has all that is left");
    }

    #[test]
    fn a_person_is_asked_about_a_lost_volume_where_the_others_hold_a_cluster_that_was_only_begun() {
        let mut observed = lost(json!({"clusterId": "begun", "time": MADE}));
        for (formed, asks) in [(Some(false), true), (None, false)] {
            observed.brokers.insert(0, Ok(NodeStatus { formed, ..node(0, Phase::Starting, Some("begun")) }));
            assert_eq!(stalls(&observed), Some(asks), "{formed:?}");
        }
    }

    #[test]
    fn once_forming_was_begun_a_majority_must_prove_that_a_lost_volume_holds_nothing() {
        let members: Vec<Value> =
            (0..3).map(|ordinal| json!({"ordinal": ordinal, "uuid": format!("uuid-{ordinal}")})).collect();
        let mut observed = lost(json!({"clusterId": "c", "time": MADE, "members": members}));
        assert_eq!(stalls(&observed), None);
        let Some(Ok(renewed)) = observed.brokers.get_mut(&1) else { panic!("broker 1 answers") };
        renewed.uuid = "another".to_owned();
        assert_eq!(stalls(&observed), Some(true));
    }
}
