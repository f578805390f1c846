//! Computes a cluster's conditions, each with a reason and a message. Pure.

use std::collections::BTreeSet;

use ferrymq_admin_api::{Phase, ShardView};
use ferrymq_api::{Approval, Cluster, ConditionType, FormationRecord, Reason};
use k8s_openapi::jiff::Timestamp;

use crate::{
    message_queue::{
        act::Done,
        archive_claims, asked_size, backups, batches,
        dereference::Observed,
        endpoints,
        forming::{self, Forming},
        growth, majority,
        plan::Plan,
        restart,
        scale::{self, Step},
        scrubbing, shrink, stopping,
        trouble::{self, Trouble},
        update::{Gate, Update},
        volumes,
    },
    names,
};

/// A condition without its timestamp.
pub(crate) struct ConditionDraft {
    pub(crate) kind: ConditionType,
    pub(crate) status: Option<bool>,
    pub(crate) reason: Reason,
    pub(crate) message: String,
}

fn verdict(kind: ConditionType, status: bool, reason: Reason, message: impl Into<String>) -> ConditionDraft {
    ConditionDraft { kind, status: Some(status), reason, message: message.into() }
}

fn unknown(kind: ConditionType, message: impl Into<String>) -> ConditionDraft {
    ConditionDraft { kind, status: None, reason: Reason::Unknown, message: message.into() }
}

/// All conditions.
pub(crate) fn judge(
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    done: &Done,
    formation: Option<&FormationRecord>,
) -> Vec<ConditionDraft> {
    let of_claims = trouble::of_claims(cluster, observed);
    let mut troubles = trouble::of_pods(cluster, observed);
    // A volume problem is the reason why its pod is unscheduled, so it is reported first unless it resolves itself.
    troubles.splice(0..0, of_claims.iter().filter(|trouble| trouble.stalls).cloned());
    let replication = replication(observed);
    let scale = scale(cluster, observed, plan, done);
    let awaited_claim = plan.kept.as_ref().and_then(|kept| archive_claims::awaited(cluster, kept, observed));
    let update = update(cluster, plan, done, formation, awaited_claim.as_ref());
    let storage = with_fault(storage(cluster, plan, done, observed, &of_claims), cluster, observed);
    let storage = with_filling(storage, cluster, observed);
    let ready = ready(cluster, observed, plan, done, &troubles, &replication);
    let ready = with_refused_stop(ready, cluster, observed, plan);
    let certificates = certificates(plan);
    let exposed = endpoints::judge(&plan.as_led_to(cluster), observed, plan.scale.replicas);
    let of_archives = archive_claims::trouble(cluster, plan.kept.as_ref(), observed).or(awaited_claim);
    let stalled = stalled(plan, done, &troubles, &ready, &update, &storage, of_archives);
    let object_going = trouble::of_objects(observed);
    let reconciling = reconciling(cluster, done, &ready, &stalled, [&scale, &storage, &update, &exposed], object_going);
    let mut verdicts = vec![ready, reconciling, stalled, replication, scale, storage, update, certificates, exposed];
    verdicts.push(serving(observed));
    verdicts.extend(backups::judge(cluster, observed, Timestamp::now()));
    verdicts
}

fn ready(
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    done: &Done,
    troubles: &[Trouble],
    replication: &ConditionDraft,
) -> ConditionDraft {
    let not = |reason, message: String| verdict(ConditionType::Ready, false, reason, message);
    match &plan.forming {
        Forming::DataLost(sentence) => return not(Reason::DataLost, sentence.clone()),
        Forming::Foreign(sentence) => return not(Reason::ForeignCluster, sentence.clone()),
        _ => {}
    }
    if cluster.replicas == 0 {
        // The write that stops the brokers was not accepted.
        if let Some(setback) = done.setback.as_ref().filter(|_| observed.pods_to_keep() > 0) {
            return not(setback.reason, setback.message.clone());
        }
        let so_long = if observed.volumes_on_machines { " as long as their machines stay" } else { "" };
        let message = format!("no broker runs, as replicas is 0; the volumes keep what they hold{so_long}");
        return verdict(ConditionType::Ready, true, Reason::ScaledToZero, message);
    }
    // This takes precedence over pods that are unscheduled because their volumes are lost.
    if plan.forming == Forming::Done
        && let Some(sentence) = forming::few_left(cluster, observed)
    {
        return not(Reason::MostVolumesLost, sentence);
    }
    let all_serve = (0..cluster.replicas).all(|ordinal| observed.serves(ordinal));
    if let Some(setback) = done.setback.as_ref().filter(|setback| setback.stalls && !all_serve) {
        return not(setback.reason, setback.message.clone());
    }
    if let Some(worst) = troubles.first() {
        let more = troubles.len() - 1;
        let more = if more == 0 { String::new() } else { format!(" (and {more} more like it)") };
        // Nobody has asked for that broker, and it may never start.
        let unheard = observed.resource.as_ref().and_then(|it| forming::unheard_volume(it, cluster, observed));
        let unheard = match &plan.forming {
            Forming::Wait(why) if unheard.as_ref() == Some(why) => format!("; {why}"),
            _ => String::new(),
        };
        return not(worst.reason, format!("{}{more}{unheard}", worst.message));
    }
    if let Some((reason, message)) = restoring(observed) {
        return not(reason, message);
    }
    match (&plan.forming, &done.forming_refused) {
        (_, Some((reason, refused))) => {
            return not(*reason, format!("the cluster is not formed yet: {refused}"));
        }
        (Forming::Wait(sentence), _) if plan.awaits_room => return not(Reason::VolumeFills, sentence.clone()),
        (Forming::Wait(sentence), _) => return not(Reason::WaitingForBrokers, sentence.clone()),
        (Forming::Adopt(record), _) => {
            return not(Reason::Forming, format!("the volumes hold cluster {}, which goes on", record.cluster_id));
        }
        (Forming::Record(_) | Forming::Form(_), _) => {
            return not(Reason::Forming, "the brokers answer, and are being made one cluster".to_owned());
        }
        _ => {}
    }
    let absent: Vec<u32> = (0..cluster.replicas).filter(|ordinal| !observed.serves(*ordinal)).collect();
    let count = cluster.replicas as usize - absent.len();
    if !absent.is_empty() {
        let reason = match replication.reason {
            Reason::ShardsWithoutLeader => Reason::ShardsWithoutLeader,
            _ if count == 0 => Reason::WaitingForBrokers,
            _ => Reason::ReplicasBehind,
        };
        let excuses = absent.iter().map(|ordinal| excuse(cluster, observed, *ordinal));
        let what: Vec<String> = excuses.chain(batches::waiting(cluster, observed)).collect();
        return not(reason, format!("{count} of {} brokers serve; {}", cluster.replicas, what.join("; ")));
    }
    if observed.view.is_none() {
        let why = observed.view_error.clone().unwrap_or_else(|| "no broker was asked".to_owned());
        return not(Reason::ClusterUnreachable, format!("the brokers serve, but none says how its shards are: {why}"));
    }
    if replication.status != Some(true) {
        return not(replication.reason, format!("all {count} brokers serve; {}", replication.message));
    }
    let brokers = if count == 1 { "1 broker serves".to_owned() } else { format!("{count} brokers serve") };
    verdict(ConditionType::Ready, true, Reason::AllServing, format!("{brokers}, every shard is in sync"))
}

/// Adds a refused stop to `Ready`. The brokers' usual condition must not hide it, because a recovery begins with that
/// stop.
fn with_refused_stop(ready: ConditionDraft, cluster: &Cluster, observed: &Observed, plan: &Plan) -> ConditionDraft {
    match &plan.scale.step {
        Step::Refused { why, .. } if stopping::is_asked_for(cluster, observed) => match ready.status {
            Some(true) => verdict(ready.kind, false, Reason::ScaleDownRefused, why.clone()),
            _ => ConditionDraft { message: format!("{why}; besides, {}", ready.message), ..ready },
        },
        _ => ready,
    }
}

/// Whether any broker serves. Its transition time is the only record of an outage's length that outlives pods and
/// operators.
pub(crate) fn serving(observed: &Observed) -> ConditionDraft {
    let kind = ConditionType::Serving;
    if observed.pods.keys().any(|ordinal| restart::serves_clients(observed, *ordinal)) {
        verdict(kind, true, Reason::BrokersServe, "at least one broker serves clients")
    } else {
        verdict(kind, false, Reason::NoBrokerServes, "no broker serves clients; see Ready")
    }
}

/// Returns the progress of the restore, if it is incomplete.
fn restoring(observed: &Observed) -> Option<(Reason, String)> {
    let views = observed.brokers.values().filter_map(|answer| answer.as_ref().ok()?.restoration.as_ref());
    let view = views.filter(|view| view.left > 0).max_by_key(|view| view.problems.len())?;
    let far = format!("{} of {} shards are restored from {}", view.shards - view.left, view.shards, view.folder);
    match view.problems.first() {
        Some(problem) => Some((Reason::RestoreRefused, format!("{far}; {problem}"))),
        None if volumes::filling(observed).next().is_some() => {
            let room = "a volume is nearly full or too small, and the restore may wait for room: see StorageReady";
            Some((Reason::Restoring, format!("{far}; {room}")))
        }
        None => Some((Reason::Restoring, far)),
    }
}

/// Why a broker does not serve.
fn excuse(cluster: &Cluster, observed: &Observed, ordinal: u32) -> String {
    let name = names::pod(&cluster.name, ordinal);
    match (observed.brokers.get(&ordinal), observed.pods.get(&ordinal)) {
        (Some(Ok(node)), _) => {
            let message = node.message.trim_end_matches('.');
            let phase = match node.phase {
                Phase::Unformed => "waits to be taken in",
                Phase::Joining => "is being filled",
                Phase::Starting => "starts",
                Phase::Serving => return format!("{name} serves, and Kubernetes has yet to notice"),
                Phase::Stopping => "stops",
            };
            if message.is_empty() { format!("{name} {phase}") } else { format!("{name} {phase}: {message}") }
        }
        (Some(Err(error)), _) => format!("{name} does not answer: {error}"),
        (None, Some(pod)) if pod.metadata.deletion_timestamp.is_some() => format!("{name} stops"),
        (None, Some(pod)) => match pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()) {
            Some(machine) => format!("{name} is being started on {machine}"),
            None => format!("{name} waits for a machine"),
        },
        (None, None) => format!("{name} has no pod yet"),
    }
}

fn replication(observed: &Observed) -> ConditionDraft {
    let kind = ConditionType::ReplicationHealthy;
    let Some(view) = &observed.view else {
        return unknown(kind, observed.view_error.clone().unwrap_or_else(|| "no broker serves yet".to_owned()));
    };
    let total = view.shards.len();
    let without = view.shards_without_leader();
    if without > 0 {
        let message = format!(
            "{without} of {total} shards have no leader with a majority: they choose one, or too few of their mirrors \
             are there; where that stays, bring their brokers back, or see `ferrymq ctl give-up` where volumes are \
             gone for good"
        );
        return verdict(kind, false, Reason::ShardsWithoutLeader, message);
    }
    let behind: Vec<&ShardView> = view.shards.iter().filter(|shard| !shard.healthy).collect();
    if behind.is_empty() {
        return verdict(
            kind,
            true,
            Reason::AllServing,
            format!("all {total} shards have a leader and all of their mirrors"),
        );
    }
    let late: BTreeSet<u64> = behind
        .iter()
        .flat_map(|shard| shard.placed_on.iter().filter(|node| !shard.in_sync.contains(node)))
        .copied()
        .collect();
    let late: Vec<String> = late
        .into_iter()
        .map(|id| match view.nodes.iter().find(|node| node.id == id) {
            Some(node) if node.reachable => format!("broker {} catches up", node.ordinal),
            Some(node) => format!("broker {} is not reachable", node.ordinal),
            None => format!("node {id} is gone"),
        })
        .collect();
    let late = if late.is_empty() { "their membership changes".to_owned() } else { late.join(", ") };
    verdict(kind, false, Reason::ReplicasBehind, format!("{} of {total} shards miss mirrors: {late}", behind.len()))
}

/// Why the requested scale-down is refused.
fn scale_refused(plan: &Plan, done: &Done) -> Option<String> {
    match &plan.scale.step {
        Step::Refused { why, .. } => Some(why.clone()),
        _ => done.scale_refused.clone(),
    }
}

/// Describes the scale-down in progress.
fn going(cluster: &Cluster, observed: &Observed, plan: &Plan) -> Option<String> {
    let name = |ordinal: &u32| names::pod(&cluster.name, *ordinal);
    let goes = |ordinal: &u32| *ordinal >= cluster.replicas;
    let mut members = observed.view.iter().flat_map(|view| &view.nodes).map(|node| node.ordinal);
    // While volumes are replaced, the extra member may be the helper, and StorageReady reports on that.
    let is_to_go = members.any(|ordinal| goes(&ordinal)) && shrink::progress(cluster, observed).is_none();
    let lacks_majority = observed.view.as_ref().is_some_and(|view| !majority::is_catalogue_led(view));
    match &plan.scale.step {
        Step::None if is_to_go && lacks_majority && plan.scale.replicas > cluster.replicas => {
            Some("brokers are yet to go: that waits until the catalogue has a leader with a majority".to_owned())
        }
        Step::Await(why) if is_to_go => Some(format!("brokers are yet to go: {why}")),
        Step::Tell { ordinal, draining: true } if goes(ordinal) => {
            Some(format!("{} is to be emptied before it goes", name(ordinal)))
        }
        Step::Wait(waits) if waits.iter().any(|(ordinal, _)| goes(ordinal)) => {
            Some(scale::progress(cluster, observed, waits))
        }
        Step::Remove(ordinal) if goes(ordinal) => {
            Some(format!("{} holds nothing any more, and leaves the cluster", name(ordinal)))
        }
        _ => {
            let left: Vec<String> =
                observed.pods.keys().filter(|ordinal| **ordinal >= plan.scale.replicas).map(name).collect();
            (!left.is_empty()).then(|| format!("{} stops", left.join(", ")))
        }
    }
}

fn scale(cluster: &Cluster, observed: &Observed, plan: &Plan, done: &Done) -> ConditionDraft {
    let kind = ConditionType::ScaleComplete;
    if let Some(why) = scale_refused(plan, done) {
        return verdict(kind, false, Reason::ScaleDownRefused, why);
    }
    if let Some(going) = going(cluster, observed, plan) {
        return verdict(kind, false, Reason::ScalingDown, going);
    }
    if cluster.replicas == 0 {
        return verdict(kind, true, Reason::ScaledToZero, "no broker runs, as replicas is 0");
    }
    let joined = |ordinal: &u32| {
        observed.node(*ordinal).is_some_and(|node| node.cluster_id.is_some() && node.phase != Phase::Joining)
    };
    let joined = (0..cluster.replicas).filter(joined).count();
    if joined == cluster.replicas as usize {
        return verdict(kind, true, Reason::AllRunning, format!("{joined} of {joined} brokers belong to the cluster"));
    }
    let message = format!("{joined} of {} brokers belong to the cluster", cluster.replicas);
    verdict(kind, false, Reason::ScalingUp, message)
}

fn storage(cluster: &Cluster, plan: &Plan, done: &Done, observed: &Observed, troubles: &[Trouble]) -> ConditionDraft {
    let kind = ConditionType::StorageReady;
    let worst = troubles.iter().find(|trouble| trouble.stalls).or_else(|| troubles.first());
    // No other condition reports that a volume disappears with its pod. That comes last in the message, because it may
    // end with a command.
    if let Some(going) = trouble::of_going_claims(cluster, observed) {
        let other = worst.map(|trouble| format!("{}; besides, ", trouble.message)).unwrap_or_default();
        return verdict(kind, false, going.reason, format!("{other}{}", going.message));
    }
    if let Some(trouble) = worst {
        return verdict(kind, false, trouble.reason, trouble.message.clone());
    }
    let bound = observed.claims.len();
    if bound < plan.scale.replicas as usize {
        let message = format!("{bound} of {} volumes are there", plan.scale.replicas);
        return verdict(kind, false, Reason::VolumeNotBound, message);
    }
    if let Some(why) = &done.growth_refused {
        return verdict(kind, false, Reason::VolumeGrowthRefused, why.clone());
    }
    if let Some(growth) = growth::trouble(cluster, observed, Timestamp::now()) {
        return verdict(kind, false, growth.reason, growth.message);
    }
    if matches!(plan.scale.step, Step::Await(_))
        && let Some(why) = observed.claim_users.keys().find_map(|it| batches::used_claim(cluster, observed, *it))
    {
        return verdict(kind, false, Reason::VolumesShrinking, format!("a volume waits to be replaced: {why}"));
    }
    if let Some(going_on) = shrink::progress(cluster, observed) {
        return match &plan.scale.step {
            Step::TooFull { why, .. } => verdict(kind, false, Reason::VolumeShrinkRefused, why.clone()),
            _ => verdict(kind, false, Reason::VolumesShrinking, going_on),
        };
    }
    if let Some(fills) = volumes::fills(cluster, observed) {
        return verdict(kind, false, Reason::VolumeFills, fills);
    }
    let besides = asked_size::enlarged(cluster, observed).map(|enlarged| format!("; {enlarged}")).unwrap_or_default();
    verdict(kind, true, Reason::VolumesBound, format!("all {bound} volumes are bound{besides}"))
}

/// Adds scrubbing's findings to the message, once. Any other reason is kept, because people and the operator rely on
/// it, including for the repair.
fn with_fault(storage: ConditionDraft, cluster: &Cluster, observed: &Observed) -> ConditionDraft {
    match scrubbing::found(cluster, observed).filter(|found| !storage.message.contains(found.as_str())) {
        Some(found) if storage.status == Some(true) => verdict(storage.kind, false, Reason::ScrubbingFoundFault, found),
        Some(found) => ConditionDraft { message: format!("{found}; besides, {}", storage.message), ..storage },
        None => storage,
    }
}

/// Ensures that other storage messages do not hide a nearly full volume. That comes first, because the rest may end
/// with a command.
fn with_filling(storage: ConditionDraft, cluster: &Cluster, observed: &Observed) -> ConditionDraft {
    match volumes::how_full(cluster, observed).filter(|_| storage.reason != Reason::VolumeFills) {
        Some(full) => ConditionDraft { message: format!("{full}; besides, {}", storage.message), ..storage },
        None => storage,
    }
}

fn update(
    cluster: &Cluster,
    plan: &Plan,
    done: &Done,
    formation: Option<&FormationRecord>,
    awaited_claim: Option<&Trouble>,
) -> ConditionDraft {
    let kind = ConditionType::UpdateComplete;
    let names = |brokers: &[u32]| {
        brokers.iter().map(|ordinal| names::pod(&cluster.name, *ordinal)).collect::<Vec<_>>().join(", ")
    };
    if let Some(waits) = &done.restart_waits {
        if plan.overdue {
            let message = format!(
                "no broker is restarted any more: {waits}; mend what keeps it, or set the spec back to what it was"
            );
            return verdict(kind, false, Reason::UpdateStopped, message);
        }
        return verdict(kind, false, Reason::RestartWaits, waits.clone());
    }
    if let Some(Update { id, image, by_operator, brokers, gate }) = &plan.update {
        let to_be = format!(
            "{} are to be restarted one after the other, to run what is asked for with image {image}",
            names(brokers)
        );
        let approve = format!("`kubectl annotate mq/{} --overwrite {}={id}`", cluster.name, names::APPROVED_ANNOTATION);
        return match gate {
            Gate::Approval if *by_operator && cluster.upgrade.approval == Approval::Automatic => {
                let message = format!(
                    "the brokers stay on the image that they run; to move them, one after the other, to {image}, set \
                     spec.image to it, or approve it: {approve}"
                );
                verdict(kind, false, Reason::UpgradeWaits, message)
            }
            Gate::Approval => {
                verdict(kind, false, Reason::ApprovalAwaited, format!("{to_be}; somebody has to approve it: {approve}"))
            }
            Gate::Window(opens) => {
                let opens = opens.map_or_else(
                    || "and no maintenance window opens any more".to_owned(),
                    |opens| format!("when the next maintenance window opens, at {opens}"),
                );
                verdict(kind, false, Reason::WindowAwaited, format!("{to_be}, {opens}"))
            }
            Gate::Restore => {
                let message = format!(
                    "{to_be}, when all is restored that the cluster begins with: brokers were told of it when they started, \
                     and spec.restoreFrom is taken out already; put it back as it was where the restore needs this change"
                );
                verdict(kind, false, Reason::RestartWaits, message)
            }
            Gate::Certificate => {
                let why = &plan.certificates.judged.message;
                let message = format!("{to_be}, when the certificate that spec.tls asks for can be used: {why}");
                verdict(kind, false, Reason::RestartWaits, message)
            }
            Gate::Claim => {
                let why = awaited_claim.map(|claim| format!(": {}", claim.message)).unwrap_or_default();
                let message = format!("{to_be}, when the claim that the spec names can be used{why}");
                verdict(kind, false, Reason::RestartWaits, message)
            }
            Gate::Record => {
                let name = names::config_map(&cluster.name);
                let message = format!(
                    "{to_be}, when ConfigMap {name} is this MessageQueue's own again, or gone: what pods are made of is \
                     recorded there"
                );
                verdict(kind, false, Reason::RestartWaits, message)
            }
            Gate::Open => {
                let now = done.restarted.as_ref().map(|name| format!("; {name} restarts now")).unwrap_or_default();
                verdict(kind, false, Reason::RestartingBrokers, format!("{to_be}{now}"))
            }
        };
    }
    if let Some(name) = &done.restarted {
        return verdict(kind, false, Reason::RestartingBrokers, format!("{name} restarts now"));
    }
    if let Some(formed) = formation
        .and_then(|formation| formation.mirrors)
        .filter(|formed| cluster.replicas > 0 && *formed != i32::from(cluster.mirrors))
    {
        let message = format!(
            "a queue that says nothing of it is kept on {formed} brokers, as the cluster was formed; set mirrors on the \
             Topic where it should be {}",
            cluster.mirrors
        );
        return verdict(kind, true, Reason::MirrorsFixed, message);
    }
    verdict(kind, true, Reason::AllUpdated, "every broker runs what the spec asks for")
}

fn certificates(plan: &Plan) -> ConditionDraft {
    let judged = &plan.certificates.judged;
    verdict(ConditionType::CertificatesValid, judged.valid, judged.reason, judged.message.clone())
}

fn stalled(
    plan: &Plan,
    done: &Done,
    troubles: &[Trouble],
    ready: &ConditionDraft,
    update: &ConditionDraft,
    storage: &ConditionDraft,
    of_archives: Option<Trouble>,
) -> ConditionDraft {
    let kind = ConditionType::Stalled;
    if matches!(plan.forming, Forming::DataLost(_) | Forming::Foreign(_)) || ready.reason == Reason::MostVolumesLost {
        return verdict(kind, true, ready.reason, ready.message.clone());
    }
    if let Some(setback) = done.setback.as_ref().filter(|setback| setback.stalls) {
        return verdict(kind, true, setback.reason, setback.message.clone());
    }
    if let Some(trouble) = troubles.iter().find(|trouble| trouble.stalls) {
        return verdict(kind, true, trouble.reason, trouble.message.clone());
    }
    if let Some(why) = scale_refused(plan, done) {
        return verdict(kind, true, Reason::ScaleDownRefused, why);
    }
    if let Some(why) = &done.growth_refused {
        return verdict(kind, true, Reason::VolumeGrowthRefused, why.clone());
    }
    if let Step::TooFull { why, .. } = &plan.scale.step {
        return verdict(kind, true, Reason::VolumeShrinkRefused, why.clone());
    }
    if let Some(trouble) = of_archives.filter(|trouble| trouble.stalls) {
        return verdict(kind, true, trouble.reason, trouble.message);
    }
    if update.reason == Reason::UpdateStopped {
        return verdict(kind, true, update.reason, update.message.clone());
    }
    let judged = &plan.certificates.judged;
    if judged.stalls {
        return verdict(kind, true, judged.reason, judged.message.clone());
    }
    if storage.reason == Reason::VolumeGrowthRefused {
        return verdict(kind, true, storage.reason, storage.message.clone());
    }
    if ready.reason == Reason::VolumeFills && storage.reason != Reason::VolumesGrowing {
        return verdict(kind, true, ready.reason, ready.message.clone());
    }
    verdict(kind, false, Reason::NothingInTheWay, "nothing is in the way")
}

fn reconciling(
    cluster: &Cluster,
    done: &Done,
    ready: &ConditionDraft,
    stalled: &ConditionDraft,
    others: [&ConditionDraft; 4],
    object_going: Option<Trouble>,
) -> ConditionDraft {
    let kind = ConditionType::Reconciling;
    if cluster.paused {
        return verdict(kind, false, Reason::Paused, "spec.paused is true: nothing is changed until it is false");
    }
    if stalled.status == Some(true) {
        return verdict(kind, false, stalled.reason, "somebody has to help; see Stalled");
    }
    if let Some(setback) = &done.setback {
        return verdict(kind, true, setback.reason, setback.message.clone());
    }
    if let Some(going) = object_going {
        return verdict(kind, true, going.reason, going.message);
    }
    let busy = std::iter::once(ready)
        .chain(others)
        .find(|verdict| verdict.status != Some(true) && !waits_for_people(verdict.reason));
    match busy {
        Some(busy) => verdict(kind, true, Reason::Progressing, busy.message.clone()),
        None => verdict(kind, false, Reason::Settled, "there is nothing to do"),
    }
}

/// Whether the state is expected to last until a person acts or a scheduled time arrives.
fn waits_for_people(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::UpgradeWaits
            | Reason::ApprovalAwaited
            | Reason::WindowAwaited
            | Reason::VolumeFills
            | Reason::VolumeGoing
            | Reason::ScrubbingFoundFault
    )
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::{DiskUse, RestorationView};
    use serde_json::json;

    use super::restoring;
    use crate::fixture::rolling;

    #[test]
    fn a_restore_says_that_it_may_wait_for_room_where_a_volume_is_nearly_full_or_too_small() {
        let said = |used: u64, capacity: u64| {
            let mut observed = rolling(["new", "new", "new"]);
            let claim = json!({"metadata": {"name": "data-orders-0"},
                "status": {"phase": "Bound", "capacity": {"storage": "1Gi"}}});
            observed.claims.insert(0, serde_json::from_value(claim).unwrap());
            let Some(Ok(node)) = observed.brokers.get_mut(&0) else { panic!("there is no broker 0") };
            let (folder, what) = ("shop/old/uid".to_owned(), "the latest".to_owned());
            let (problems, missing) = (Vec::new(), Vec::new());
            node.restoration = Some(RestorationView { folder, what, shards: 13, left: 4, problems, missing });
            node.disk = Some(DiskUse { used_bytes: used << 20, capacity_bytes: capacity << 20 });
            restoring(&observed).unwrap().1
        };
        assert_eq!(said(500, 1000), "9 of 13 shards are restored from shop/old/uid");
        assert!(said(900, 1000).contains("may wait for room"));
        assert!(said(10, 300).contains("too small"));
    }
}
