//! Computes the cluster's status. Pure, except for the single write at the end.

use std::collections::BTreeSet;

use ferrymq_admin_api::{ClusterStatus, DiskUse, NodeStatus, Phase};
use ferrymq_api::{
    Binding, Cluster, ConditionType, FormationRecord, MessageQueue, MessageQueueStatus, NodeState, NodeSummary,
    PlanWaitsFor, Reason, RestoredSummary, ShardSummary, UpdatePlan, condition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Api, ResourceExt, api::PostParams};

use crate::{
    context::Context,
    error::ReconcileError,
    message_queue::{
        act::{self, Done},
        backups,
        condition_draft::{self, ConditionDraft, judge},
        dereference::Observed,
        endpoints,
        plan::Plan,
        stopping,
        trouble::Trouble,
        update::{Gate, Update},
        virtual_hosts,
    },
    names,
};

/// The status of a cluster that could be reconciled.
pub(crate) fn of(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    done: &Done,
) -> MessageQueueStatus {
    let before = resource.status.clone().unwrap_or_default();
    let nodes = nodes(cluster, observed, plan.scale.replicas);
    let serving = (0..plan.scale.replicas).filter(|ordinal| observed.serves(*ordinal)).count();
    let formation =
        done.formation.clone().or_else(|| before.formation.clone()).map(|record| with_told_mirrors(record, observed));
    let mut verdicts = judge(cluster, observed, plan, done, formation.as_ref());
    virtual_hosts::report(resource, cluster, &done.virtual_hosts, &mut verdicts);
    let versions: BTreeSet<&str> = nodes.iter().filter_map(|node| node.version.as_deref()).collect();
    let version = versions.into_iter().collect::<Vec<_>>().join(", ");
    let view = observed.view.as_ref();
    MessageQueueStatus {
        observed_generation: resource.metadata.generation,
        replicas: count(observed.pods.len()),
        ready_replicas: count(serving),
        selector: Some(names::selector_text(&cluster.name)),
        version: if version.is_empty() { before.version.clone() } else { Some(version) },
        formation,
        credentials_version: credentials_told(resource, observed, done),
        nodes,
        plan: plan.update.as_ref().map(|update| update_plan(cluster, update)),
        shards: view.map(shards).or(before.shards),
        messages: view.map_or(before.messages, messages),
        queues: view.map(|view| big(view.queues)).or(before.queues),
        backup: backups::summary(cluster, observed, before.backup),
        restored: restored(observed).or(before.restored),
        endpoints: endpoints::of(&plan.as_led_to(cluster), observed, plan.scale.replicas),
        binding: Some(Binding { name: names::default_user_secret(&cluster.name) }),
        conditions: verdicts
            .into_iter()
            .map(|verdict| {
                let ConditionDraft { kind, status, reason, message } = verdict;
                // The transition time of `Ready` shows how long brokers have been down, and must not include the days
                // of a refused stop.
                let is_anew = kind == ConditionType::Ready
                    && reason != Reason::ScaleDownRefused
                    && stopping::was_only_refused(resource);
                let dated: &[_] = if is_anew { &[] } else { before.conditions.as_slice() };
                condition(dated, kind, status, reason, message, resource.metadata.generation)
            })
            .collect(),
    }
}

/// Returns the record with the mirror count that its cluster reports. A cluster found on its volumes keeps the count
/// that it was formed with, whatever the spec says. The count never changes, so the recorded value stays while no
/// broker reports one.
fn with_told_mirrors(record: FormationRecord, observed: &Observed) -> FormationRecord {
    let view = observed.view.as_ref().filter(|view| view.cluster_id == record.cluster_id);
    let mirrors = view.and_then(|view| view.default_mirrors).map(i32::from).or(record.mirrors);
    FormationRecord { mirrors, ..record }
}

/// Returns the version of the credentials that the brokers are known to have.
pub(crate) fn credentials_told(resource: &MessageQueue, observed: &Observed, done: &Done) -> Option<String> {
    let before = resource.status.as_ref().and_then(|status| status.credentials_version.clone());
    // If none serves, they may come back without the update: recovered from a lagging broker, or on older volumes.
    let still_told = before.filter(|_| !act::own_serving(resource, observed).is_empty());
    done.credentials_version.clone().or(still_told)
}

/// The status of a resource that cannot be reconciled. It keeps the last known broker state but updates the count,
/// which a deletion relies on if the brokers were never found. Backups are neither made nor checked, so only failing
/// backup conditions stay, to keep their alerts firing. `Serving` stays accurate, or two short outages would count as
/// one long one. The status no longer says that mirrors and volumes are healthy, or that one is dispensable, because
/// people stop brokers on that basis.
pub(crate) fn of_obstacle(resource: &MessageQueue, observed: &Observed, obstacle: Trouble) -> MessageQueueStatus {
    let Trouble { reason, message, stalls } = obstacle;
    let says = [(ConditionType::Ready, false), (ConditionType::Reconciling, !stalls), (ConditionType::Stalled, stalls)];
    let mut status = changed(resource, &says, reason, &message);
    let of_backups =
        "no scheduled backup is made or verified, and the archive is not looked at, for the reason that Ready gives";
    let of_mirrors = "mirrors and volumes are not looked at, for the reason that Ready gives: mend that before you stop a \
                      broker or delete a claim";
    let of_certificates = "the operator neither looks at certificates nor renews them, for the reason that Ready gives";
    let unseen = [
        (ConditionType::CertificatesValid, of_certificates),
        (ConditionType::BackupHealthy, of_backups),
        (ConditionType::ContinuousArchiving, of_backups),
        (ConditionType::RestoreVerified, of_backups),
        (ConditionType::ReplicationHealthy, of_mirrors),
        (ConditionType::StorageReady, of_mirrors),
        (ConditionType::VirtualHostsInSync, "virtual hosts are not looked at, for the reason that Ready gives"),
    ];
    for (kind, why) in unseen {
        let unknown = condition(&status.conditions, kind, None, Reason::Unknown, why, resource.metadata.generation);
        if let Some(said) = status.conditions.iter_mut().find(|it| it.type_ == kind.as_str() && it.status != "False") {
            *said = unknown;
        }
    }
    // Their messages say whether the others can do without that volume.
    let advising = [Reason::VolumeGoing, Reason::VolumeLost].map(Reason::as_str);
    for said in status.conditions.iter_mut().filter(|it| advising.contains(&it.reason.as_str())) {
        said.message = format!("a volume is gone, or goes when its broker stops; {of_mirrors}");
    }
    let ConditionDraft { kind, status: serves, reason, message } = condition_draft::serving(observed);
    let serving = condition(&status.conditions, kind, serves, reason, message, resource.metadata.generation);
    if let Some(said) = status.conditions.iter_mut().find(|it| it.type_ == kind.as_str()) {
        *said = serving;
    }
    let replicas = count(observed.pods.len());
    MessageQueueStatus { replicas, ready_replicas: status.ready_replicas.min(replicas), shards: None, ..status }
}

/// The status of a resource whose state cannot be read from the API server. It keeps the last known state: brokers
/// serve whether or not the operator sees them.
pub(crate) fn of_setback(resource: &MessageQueue, setback: &Trouble) -> MessageQueueStatus {
    let known = resource.status.iter().flat_map(|status| &status.conditions);
    let was_told = known.into_iter().any(|condition| condition.type_ == ConditionType::Ready.as_str());
    let mut says = vec![(ConditionType::Reconciling, !setback.stalls), (ConditionType::Stalled, setback.stalls)];
    if !was_told {
        says.push((ConditionType::Ready, false));
    }
    changed(resource, &says, setback.reason, &setback.message)
}

/// Returns the previous status with the conditions in `says` replaced.
fn changed(
    resource: &MessageQueue,
    says: &[(ConditionType, bool)],
    reason: Reason,
    message: &str,
) -> MessageQueueStatus {
    let before = resource.status.clone().unwrap_or_default();
    let generation = resource.metadata.generation;
    let mut conditions = before.conditions.clone();
    for (kind, status) in says {
        let new = condition(&before.conditions, *kind, Some(*status), reason, message, generation);
        conditions.retain(|old| old.type_ != new.type_);
        conditions.push(new);
    }
    MessageQueueStatus { observed_generation: generation, conditions, ..before }
}

/// Returns the restore summary from the broker that reports the most progress.
fn restored(observed: &Observed) -> Option<RestoredSummary> {
    const MOST: usize = 20;
    let views = observed.brokers.values().filter_map(|answer| answer.as_ref().ok()?.restoration.as_ref());
    let view = views.min_by_key(|view| view.left)?;
    let missing = view.missing.iter().take(MOST).cloned().collect();
    let shards_left = (view.left > 0).then(|| count(view.left as usize));
    Some(RestoredSummary { folder: view.folder.clone(), what: view.what.clone(), missing, shards_left })
}

fn update_plan(cluster: &Cluster, update: &Update) -> UpdatePlan {
    let (waits_for, next_window) = match update.gate {
        Gate::Open | Gate::Restore | Gate::Certificate | Gate::Claim | Gate::Record => (None, None),
        Gate::Approval => (Some(PlanWaitsFor::Approval), None),
        Gate::Window(opens) => (Some(PlanWaitsFor::MaintenanceWindow), opens.map(Time)),
    };
    UpdatePlan {
        id: update.id.clone(),
        restarts: update.brokers.iter().map(|ordinal| names::pod(&cluster.name, *ordinal)).collect(),
        image: update.image.clone(),
        waits_for,
        next_window,
    }
}

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

fn big(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn nodes(cluster: &Cluster, observed: &Observed, replicas: u32) -> Vec<NodeSummary> {
    (0..replicas)
        .map(|ordinal| {
            let answer = observed.node(ordinal);
            let seen = observed.view.as_ref().and_then(|view| {
                view.nodes.iter().find(|node| match answer {
                    Some(answer) => node.uuid == answer.uuid,
                    None => node.ordinal == ordinal,
                })
            });
            NodeSummary {
                name: names::pod(&cluster.name, ordinal),
                id: seen.map(|node| big(node.id)),
                zone: observed.zones.get(&ordinal).cloned().or_else(|| seen.and_then(|node| node.zone.clone())),
                state: match seen {
                    Some(node) if node.draining => NodeState::Draining,
                    _ => state(observed, ordinal, answer),
                },
                leaders: seen.map(|node| i32::try_from(node.leaders).unwrap_or(i32::MAX)),
                replicas: seen.map(|node| i32::try_from(node.replicas).unwrap_or(i32::MAX)),
                version: answer.map(|node| node.version.clone()),
                disk_used_percent: answer.and_then(|node| node.disk).map(percent),
            }
        })
        .collect()
}

fn percent(disk: DiskUse) -> i32 {
    i32::try_from(disk.used_bytes.saturating_mul(100) / disk.capacity_bytes.max(1)).unwrap_or(100)
}

fn state(observed: &Observed, ordinal: u32, answer: Option<&NodeStatus>) -> NodeState {
    match answer.map(|node| node.phase) {
        Some(Phase::Unformed) => NodeState::Unformed,
        Some(Phase::Joining) => NodeState::Joining,
        Some(Phase::Starting) => NodeState::Starting,
        Some(Phase::Serving) => NodeState::Serving,
        Some(Phase::Stopping) => NodeState::Stopping,
        None if observed.brokers.contains_key(&ordinal) => NodeState::Silent,
        None => NodeState::Absent,
    }
}

/// `None` while a shard has no leader, because only the leader counts its messages.
fn messages(view: &ClusterStatus) -> Option<i64> {
    view.shards.iter().all(|shard| shard.leader.is_some()).then(|| big(view.messages))
}

fn shards(view: &ClusterStatus) -> ShardSummary {
    let shards = &view.shards;
    let healthy = shards.iter().filter(|shard| shard.healthy).count();
    let without_leader = view.shards_without_leader();
    ShardSummary {
        total: count(shards.len()),
        healthy: count(healthy),
        under_replicated: count(shards.len().saturating_sub(healthy + without_leader)),
        without_leader: count(without_leader),
    }
}

/// Whether two statuses differ, ignoring counters that change all the time.
pub(crate) fn differs_but_for_counters(one: &MessageQueueStatus, other: &MessageQueueStatus) -> bool {
    let without = |status: &MessageQueueStatus| {
        let mut status = status.clone();
        status.messages = None;
        status.queues = None;
        for node in &mut status.nodes {
            (node.leaders, node.replicas, node.disk_used_percent) = (None, None, None);
        }
        status
    };
    without(one) != without(other)
}

/// Writes the status, provided that the resource has not changed since it was read.
pub(crate) async fn write(
    resource: &MessageQueue,
    status: MessageQueueStatus,
    context: &Context,
) -> Result<MessageQueue, ReconcileError> {
    let name = resource.name_any();
    let api = Api::<MessageQueue>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default());
    let mut resource = resource.clone();
    resource.status = Some(status);
    resource.metadata.managed_fields = None;
    api.replace_status(&name, &PostParams::default(), &resource)
        .await
        .map_err(|source| ReconcileError::Status { what: format!("the status of MessageQueue {name}"), source })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        fixture::{cluster, node, plan, resource, rolling, shard, view},
        message_queue::{forming::Forming, scale},
    };

    const THREE: &str = "{replicas: 3, storage: {size: 1Gi}}";

    fn status(observed: &Observed, change: impl FnOnce(&mut Plan)) -> MessageQueueStatus {
        let cluster = cluster(THREE);
        let mut plan = Plan { forming: Forming::Done, ..plan(&cluster) };
        change(&mut plan);
        of(&resource(THREE), &cluster, observed, &plan, &Done::default())
    }

    fn says(status: &MessageQueueStatus, kind: ConditionType) -> (String, String, String) {
        let condition = status.conditions.iter().find(|condition| condition.type_ == kind.as_str()).unwrap();
        (condition.status.clone(), condition.reason.clone(), condition.message.clone())
    }

    fn serving() -> Observed {
        rolling(["new", "new", "new"])
    }

    #[test]
    fn three_brokers_that_serve_are_ready() {
        let status = status(&serving(), |_| {});
        assert_eq!(says(&status, ConditionType::Ready).0, "True");
        assert_eq!(says(&status, ConditionType::Stalled).0, "False");
        assert_eq!(says(&status, ConditionType::ReplicationHealthy).0, "True");
        assert_eq!((status.ready_replicas, status.nodes.len()), (3, 3));
        assert_eq!(status.endpoints.first().map(|one| one.address.as_str()), Some("orders.shop.svc:5672"));
    }

    #[test]
    fn a_broker_that_is_missing_is_named() {
        let mut observed = serving();
        observed.brokers.insert(1, Err("connection refused".to_owned()));
        let status = status(&observed, |_| {});
        let (held, reason, message) = says(&status, ConditionType::Ready);
        assert_eq!((held.as_str(), reason.as_str()), ("False", "ReplicasBehind"));
        assert_eq!(message, "2 of 3 brokers serve; orders-1 does not answer: connection refused");
        assert_eq!(says(&status, ConditionType::Reconciling).0, "True");
    }

    #[test]
    fn a_shard_that_catches_up_says_on_which_broker() {
        let mut observed = serving();
        observed.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 3])]));
        let (held, _, message) = says(&status(&observed, |_| {}), ConditionType::ReplicationHealthy);
        assert_eq!((held.as_str(), message.as_str()), ("False", "1 of 1 shards miss mirrors: broker 1 catches up"));
    }

    #[test]
    fn a_shard_whose_leader_has_no_majority_is_not_said_to_go_on() {
        let said = |reachable: bool| {
            let mut seen = view(vec![shard(1, &[2, 3], &[2])]);
            seen.nodes[2].reachable = reachable;
            let status = status(&Observed { view: Some(seen), ..serving() }, |_| {});
            (says(&status, ConditionType::ReplicationHealthy).1, status.shards.unwrap().without_leader)
        };
        assert_eq!(said(false), ("ShardsWithoutLeader".to_owned(), 1));
        assert_eq!(said(true), ("ReplicasBehind".to_owned(), 0));
    }

    #[test]
    fn brokers_that_stay_for_want_of_a_majority_are_not_said_to_have_gone() {
        let spec = "{replicas: 1, storage: {size: 1Gi}}";
        let mut seen = view(vec![shard(0, &[1, 2], &[1])]);
        seen.nodes.truncate(2);
        seen.nodes[1].reachable = false;
        let mut observed = Observed { view: Some(seen), ..serving() };
        observed.pods.remove(&2);
        observed.claims.remove(&2);
        observed.brokers.retain(|ordinal, _| *ordinal == 0);
        let one = cluster(spec);
        let plan = Plan { forming: Forming::Done, scale: scale::decide(&one, &observed), ..plan(&one) };
        let status = of(&resource(spec), &one, &observed, &plan, &Done::default());
        assert_eq!(says(&status, ConditionType::ScaleComplete).1, "ScalingDown");
    }

    #[test]
    fn lost_data_stalls_the_cluster_and_says_what_to_do() {
        let status =
            status(&Observed::default(), |plan| plan.forming = Forming::DataLost("bring the volumes back".to_owned()));
        assert_eq!(says(&status, ConditionType::Ready).1, "DataLost");
        assert_eq!(says(&status, ConditionType::Stalled).0, "True");
        assert_eq!(says(&status, ConditionType::Reconciling).0, "False");
    }

    #[test]
    fn backups_are_not_said_to_be_well_while_the_spec_is_refused() {
        let refused = |before: MessageQueueStatus| {
            let mut resource = resource(THREE);
            resource.status = Some(before);
            let invalid = Trouble { reason: Reason::Invalid, message: "no such hour".to_owned(), stalls: true };
            of_obstacle(&resource, &serving(), invalid)
        };
        for kind in [ConditionType::BackupHealthy, ConditionType::ContinuousArchiving, ConditionType::RestoreVerified] {
            let mut before = status(&serving(), |_| {});
            assert!(refused(before.clone()).conditions.iter().all(|it| it.type_ != kind.as_str()), "it has no archive");
            for (was, is) in [(true, "Unknown"), (false, "False")] {
                before.conditions = vec![condition(&[], kind, Some(was), Reason::Archived, "", Some(1))];
                let after = refused(before.clone());
                assert_eq!(says(&after, kind).0, is);
                assert_eq!(refused(after.clone()), after, "it is written once");
            }
        }
    }

    #[test]
    fn certificates_are_not_said_to_be_renewed_while_the_spec_is_refused() {
        let (kind, mut resource) = (ConditionType::CertificatesValid, resource(THREE));
        resource.status.get_or_insert_default().conditions =
            vec![condition(&[], kind, Some(true), Reason::Unknown, "", Some(1))];
        let invalid = Trouble { reason: Reason::Invalid, message: "no such hour".to_owned(), stalls: true };
        let (held, _, message) = says(&of_obstacle(&resource, &serving(), invalid), kind);
        assert_eq!(held, "Unknown");
        assert!(message.contains("nor renews them"), "{message}");
    }

    #[test]
    fn nobody_is_told_to_stop_a_broker_with_a_deleted_claim_while_the_spec_is_refused() {
        let mut observed = serving();
        let claim = observed.claims.get_mut(&1).unwrap();
        claim.metadata.deletion_timestamp = Some(Time("2026-11-22T12:00:00Z".parse().unwrap()));
        let before = status(&observed, |_| {});
        assert!(says(&before, ConditionType::StorageReady).2.contains("kubectl delete pod/orders-1"));
        let mut resource = resource(THREE);
        resource.status = Some(before);
        observed.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 2])]));
        let invalid = Trouble { reason: Reason::Invalid, message: "no such hour".to_owned(), stalls: true };
        let (held, reason, message) = says(&of_obstacle(&resource, &observed, invalid), ConditionType::StorageReady);
        assert_eq!((held.as_str(), reason.as_str()), ("False", "VolumeGoing"));
        assert!(!message.contains("kubectl delete"), "{message}");
    }

    #[test]
    fn a_claim_that_is_pending_or_lost_does_not_hide_that_another_one_goes() {
        for (phase, reason, stalled) in
            [("Pending", "VolumeNotBound", "NothingInTheWay"), ("Lost", "VolumeLost", "VolumeLost")]
        {
            let with_deleted = |ordinal: u32| {
                let mut observed = serving();
                observed.claims.get_mut(&2).unwrap().status.as_mut().unwrap().phase = Some(phase.to_owned());
                let claim = observed.claims.get_mut(&ordinal).unwrap();
                claim.metadata.deletion_timestamp = Some(Time("2026-11-22T12:00:00Z".parse().unwrap()));
                status(&observed, |_| {})
            };
            let (_, said, message) = says(&with_deleted(1), ConditionType::StorageReady);
            assert_eq!(said, "VolumeGoing");
            assert!(message.contains("data-orders-2") && message.contains("deleted data-orders-1"), "{message}");
            assert_eq!(message.contains("kubectl delete pod/orders-1"), phase != "Lost", "{message}");
            assert_eq!(says(&with_deleted(1), ConditionType::Stalled).1, stalled);
            assert_eq!(says(&with_deleted(2), ConditionType::StorageReady).1, reason, "it has no volume that could go");
        }
    }

    #[test]
    fn whether_any_broker_serves_is_said_also_while_the_spec_is_refused() {
        let mut observed = serving();
        (0..3)
            .for_each(|ordinal| drop(observed.brokers.insert(ordinal, Ok(node(ordinal, Phase::Starting, Some("c"))))));
        let mut resource = resource(THREE);
        resource.status = Some(status(&observed, |_| {}));
        assert_eq!(says(resource.status.as_ref().unwrap(), ConditionType::Serving).0, "False");
        observed.brokers.insert(1, Ok(node(1, Phase::Serving, Some("c"))));
        assert_eq!(says(&status(&observed, |_| {}), ConditionType::Serving).0, "True");
        let invalid = Trouble { reason: Reason::Invalid, message: "no such hour".to_owned(), stalls: true };
        assert_eq!(says(&of_obstacle(&resource, &observed, invalid), ConditionType::Serving).0, "True");
    }

    #[test]
    fn brokers_that_may_come_back_with_an_old_password_are_told_the_user_again() {
        let (cluster, mut resource) = (cluster(THREE), resource(THREE));
        let before = status(&serving(), |_| {});
        let record = serde_json::json!({"clusterId": "c", "time": "2026-11-22T12:00:00Z", "complete": true});
        let formation = serde_json::from_value(record).unwrap();
        resource.status = Some(MessageQueueStatus { formation, credentials_version: Some("7".to_owned()), ..before });
        let plan = Plan { forming: Forming::Done, ..plan(&cluster) };
        let told = |observed: &Observed| of(&resource, &cluster, observed, &plan, &Done::default()).credentials_version;
        let mut observed = serving();
        observed.brokers.insert(0, Ok(node(0, Phase::Starting, Some("c"))));
        assert_eq!(told(&observed).as_deref(), Some("7"));
        // The two that heard of the new password lose their volumes, and the cluster is recovered by the third.
        for ordinal in [1, 2] {
            observed.brokers.insert(ordinal, Ok(node(ordinal, Phase::Unformed, None)));
        }
        assert_eq!(told(&observed), None, "the password of before gets in for ever");
    }

    #[test]
    fn a_newer_operator_says_what_it_would_run_and_is_content() {
        let status = status(&serving(), |plan| {
            plan.update = Some(Update {
                id: "7".to_owned(),
                image: "ferrymq:2".to_owned(),
                by_operator: true,
                brokers: vec![2, 1, 0],
                gate: Gate::Approval,
            });
        });
        assert_eq!(says(&status, ConditionType::UpdateComplete).1, "UpgradeWaits");
        assert_eq!(says(&status, ConditionType::Ready).0, "True");
        assert_eq!(says(&status, ConditionType::Reconciling).0, "False");
    }

    #[test]
    fn a_cluster_that_was_found_has_the_mirrors_that_its_brokers_tell() {
        let after = |id: &str, recorded: Option<i32>, told: Option<u8>| {
            let (cluster, mut found, mut observed) = (cluster(THREE), resource(THREE), serving());
            let record = serde_json::json!({"clusterId": id, "mirrors": recorded, "time": "2026-11-22T12:00:00Z", "complete": true});
            found.status.get_or_insert_default().formation = serde_json::from_value(record).unwrap();
            observed.view.as_mut().unwrap().default_mirrors = told;
            of(&found, &cluster, &observed, &Plan { forming: Forming::Done, ..plan(&cluster) }, &Done::default())
        };
        let mirrors = |status: MessageQueueStatus| status.formation.unwrap().mirrors;
        assert_eq!(says(&after("c", None, Some(1)), ConditionType::UpdateComplete).1, "MirrorsFixed");
        assert_eq!(mirrors(after("c", None, Some(1))), Some(1));
        assert_eq!(mirrors(after("c", Some(3), Some(1))), Some(1));
        assert_eq!(mirrors(after("c", Some(1), None)), Some(1), "a broker of an earlier build answers");
        assert_eq!(mirrors(after("c", None, None)), None);
        assert_eq!(mirrors(after("another", Some(3), Some(1))), Some(3));
    }

    #[test]
    fn messages_are_not_counted_while_a_shard_has_no_leader() {
        let mut observed = serving();
        assert_eq!(status(&observed, |_| {}).messages, Some(0));
        observed.view.as_mut().unwrap().shards.push(shard(2, &[1, 2, 3], &[]));
        assert_eq!(status(&observed, |_| {}).messages, None);
    }

    #[test]
    fn messages_that_come_and_go_are_no_other_status() {
        let one = status(&serving(), |_| {});
        let other = MessageQueueStatus { messages: Some(77), ..one.clone() };
        assert!(!differs_but_for_counters(&one, &other));
        assert!(differs_but_for_counters(&one, &MessageQueueStatus { ready_replicas: 2, ..one.clone() }));
    }
}
