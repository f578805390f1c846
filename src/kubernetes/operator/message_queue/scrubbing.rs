//! Brokers whose scrubbing has stopped at a fault. Such a broker counts as in sync, but exits when it reads the damaged
//! data to fill a new volume, which leaves one of three mirrors. So the other brokers' volumes are kept. Its own may be
//! deleted, which is the fix. Pure.

use ferrymq_api::Cluster;

use crate::{
    message_queue::{dereference::Observed, going_volumes, trouble},
    names,
};

/// The brokers that report a fault, each with the affected shard.
fn faults(observed: &Observed) -> impl Iterator<Item = (u32, u32)> + '_ {
    observed.brokers.keys().filter_map(|ordinal| Some((*ordinal, observed.node(*ordinal)?.faulty_shard?)))
}

/// Whether broker `ordinal` reports a fault.
pub(super) fn is_faulty(observed: &Observed, ordinal: u32) -> bool {
    faults(observed).any(|(other, _)| other == ordinal)
}

/// Whether a broker other than `ordinal` reports a fault.
pub(super) fn is_another_faulty(observed: &Observed, ordinal: u32) -> bool {
    faults(observed).any(|(other, _)| other != ordinal)
}

/// Whether a broker must keep running because another has a fault and its own volume would disappear with its pod.
/// False if it cannot start as it is: it would stay down for good, because the faulty broker does not set its data
/// aside until every mirror is in sync.
pub(super) fn keeps_running(observed: &Observed, ordinal: u32) -> bool {
    going_volumes::goes(observed, ordinal)
        && is_another_faulty(observed, ordinal)
        && !observed.pods.get(&ordinal).is_some_and(trouble::cannot_start)
}

/// Describes the faults and what to do, or returns `None` if no broker reports one.
pub(super) fn found(cluster: &Cluster, observed: &Observed) -> Option<String> {
    let places: Vec<String> = faults(observed)
        .map(|(ordinal, shard)| format!("{} (shard {shard})", names::pod(&cluster.name, ordinal)))
        .collect();
    (!places.is_empty()).then(|| {
        format!(
            "scrubbing has found a fault at {}: such a broker ends when that place is read, as to fill a new volume, so keep \
             the volumes of all others, and see what docs/troubleshooting.md says for ScrubbingFoundFault",
            places.join(", ")
        )
    })
}

/// Why users must not be advised to give up this broker's volume.
pub(super) fn keeps_volume(cluster: &Cluster, observed: &Observed, ordinal: u32) -> Option<String> {
    found(cluster, observed).filter(|_| is_another_faulty(observed, ordinal))
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::{NodeStatus, Phase};
    use ferrymq_api::{ConditionType, Reason};
    use k8s_openapi::jiff::Timestamp;
    use serde_json::json;

    use super::*;
    use crate::{
        fixture::{cluster, node, plan, rolling, shard, view},
        message_queue::{
            act::Done,
            condition_draft::{ConditionDraft, judge},
            machines::{LostVolume, OnLostMachine, lost_volume},
            restart::{Restart, decide, takes_data_along},
            trouble::of_claims,
            update::Gate,
        },
    };

    const FOUND: &str = "scrubbing has found a fault at orders-2 (shard 1)";

    fn three() -> Cluster {
        cluster("{replicas: 3, storage: {size: 1Gi}}")
    }

    /// Three brokers, the last of which tells of a fault; somebody deleted the claims of those ordinals.
    fn faulty(revisions: [&str; 3], deleted: &[u32]) -> Observed {
        let mut observed = rolling(revisions);
        observed.brokers.insert(2, Ok(NodeStatus { faulty_shard: Some(1), ..node(2, Phase::Serving, Some("c")) }));
        for ordinal in deleted {
            let since = serde_json::from_value(json!("2026-11-22T12:00:00Z")).unwrap();
            observed.claims.get_mut(ordinal).unwrap().metadata.deletion_timestamp = since;
        }
        observed
    }

    fn storage(observed: &Observed) -> ConditionDraft {
        let verdicts = judge(&three(), observed, &plan(&three()), &Done::default(), None);
        verdicts.into_iter().find(|it| it.kind == ConditionType::StorageReady).unwrap()
    }

    fn restart(revisions: [&str; 3], deleted: &[u32]) -> Restart {
        decide(&three(), &faulty(revisions, deleted), Gate::Open, Timestamp::MAX)
    }

    #[test]
    fn a_fault_is_told_with_its_broker() {
        assert_eq!(storage(&rolling(["new"; 3])).reason, Reason::VolumesBound);
        let ConditionDraft { status, reason, message, .. } = storage(&faulty(["new"; 3], &[]));
        assert_eq!((status, reason), (Some(false), Reason::ScrubbingFoundFault));
        assert!(message.starts_with(FOUND), "{message}");
    }

    #[test]
    fn only_the_faulty_broker_is_to_be_stopped_with_its_volume() {
        let ConditionDraft { reason, message, .. } = storage(&faulty(["new"; 3], &[1]));
        assert_eq!((reason, message.matches(FOUND).count()), (Reason::VolumeGoing, 1), "{message}");
        assert!(message.contains("do not stop it") && !message.contains("kubectl delete"), "{message}");
        for observed in [faulty(["new"; 3], &[2]), faulty(["new"; 3], &[1, 2])] {
            let ConditionDraft { reason, message, .. } = storage(&observed);
            assert!(reason == Reason::VolumeGoing && message.starts_with(FOUND), "{message}");
            assert!(message.ends_with("kubectl delete pod/orders-2 --namespace shop"), "{message}");
        }
    }

    #[test]
    fn nobody_is_told_to_give_up_the_lost_volume_of_another_broker() {
        let told = |ordinal: u32| {
            let mut observed = faulty(["new"; 3], &[]);
            let claim = json!({"metadata": {}, "status": {"phase": "Lost"}});
            observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
            of_claims(&three(), &observed).remove(0).message
        };
        assert!(told(1).contains(FOUND) && !told(1).contains("delete the claim"), "{}", told(1));
        assert!(told(2).contains("delete the claim"), "{}", told(2));

        let mut observed = faulty(["new"; 3], &[]);
        observed.view = Some(view(vec![shard(1, &[2], &[2])]));
        let lost = OnLostMachine { hosts: vec!["worker-1".to_owned()], waiting_since: Timestamp::UNIX_EPOCH };
        observed.lost_volumes.insert(1, lost);
        let Some(LostVolume::Wait { why, .. }) = lost_volume(&three(), &observed, Timestamp::MAX) else {
            panic!("it is given up")
        };
        assert!(why.contains(FOUND) && !why.contains("kubectl delete"), "{why}");
    }

    #[test]
    fn no_restart_or_eviction_takes_the_volume_of_another_broker() {
        assert!(takes_data_along(&faulty(["new"; 3], &[1]), 1), "the budget goes by that");
        let held = restart(["new", "old", "new"], &[1]);
        assert!(matches!(&held, Restart::Wait(why) if why.contains(FOUND)), "{held:?}");
        assert_eq!(restart(["old"; 3], &[1]), Restart::Ask(0), "that one keeps its volume");
    }

    #[test]
    fn no_restart_or_eviction_takes_the_mount_of_another_broker_whose_claim_is_lost() {
        let mut observed = faulty(["new", "old", "new"], &[]);
        observed.claims.get_mut(&1).unwrap().status.as_mut().unwrap().phase = Some("Lost".to_owned());
        assert!(takes_data_along(&observed, 1), "the budget goes by that");
        let held = decide(&three(), &observed, Gate::Open, Timestamp::MAX);
        let is_told = |why: &str| why.starts_with("data-orders-1 is Lost") && why.contains(FOUND);
        assert!(matches!(&held, Restart::Wait(why) if is_told(why)), "{held:?}");
    }

    #[test]
    fn a_broker_that_cannot_start_does_not_wait_for_a_faulty_one_that_waits_for_it() {
        let mut observed = faulty(["new", "old", "new"], &[1]);
        let crashes = json!({"containerStatuses": [{"name": "broker", "image": "x", "imageID": "", "ready": false,
            "restartCount": 7, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]});
        observed.pods.get_mut(&1).unwrap().status = serde_json::from_value(crashes).unwrap();
        observed.brokers.remove(&1);
        assert_eq!(decide(&three(), &observed, Gate::Open, Timestamp::MAX), Restart::Replace(1));
    }

    #[test]
    fn a_faulty_broker_is_restarted_unless_a_volume_would_go_once_it_has_forgotten_its_fault() {
        let held = restart(["new", "old", "old"], &[1]);
        assert!(matches!(&held, Restart::Wait(why) if why.contains(FOUND)), "{held:?}");
        assert_eq!(restart(["new", "old", "old"], &[]), Restart::Ask(2));
        assert_eq!(restart(["new", "new", "old"], &[1]), Restart::Ask(2), "no restart that is left takes a volume");
        assert_eq!(restart(["new", "old", "old"], &[1, 2]), Restart::Ask(2), "the fault goes with its volume");
    }
}
