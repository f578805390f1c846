//! What keeps brokers from running, as far as Kubernetes says it: which object, why, and what to do. Pure.

use ferrymq_api::{Cluster, ConditionType, Reason};
use k8s_openapi::{
    api::core::v1::{ContainerStatus, PersistentVolumeClaim, Pod},
    jiff::Timestamp,
};
use kube::ResourceExt;

use crate::{
    message_queue::{
        archive_claims::no_start,
        batches,
        broker_reads::broker_container,
        dereference::Observed,
        machines, majority,
        plan::COMES_BACK_WITHIN,
        restart,
        scale::is_emptied,
        scrubbing,
        trial::{CLAIM_GOES, why_refused},
        volumes::is_bound,
    },
    names,
};

/// A damaged broker counts as in sync, but exits when it reads the damaged data to fill another broker. It reports the
/// damage only once it has reached it since its start.
const OTHERS_ARE_SOUND: &str = "the scrubbing of the others has ended a pass and found no fault (the operator does not see \
                                whether a pass has ended: docs/troubleshooting.md, \"Before a volume is given up\")";

/// Something that keeps a broker from running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Trouble {
    pub(crate) reason: Reason,
    pub(crate) message: String,
    /// It will not go away by itself.
    pub(crate) stalls: bool,
}

/// What keeps brokers from running; the most telling first.
pub(crate) fn of_pods(cluster: &Cluster, observed: &Observed) -> Vec<Trouble> {
    let mut troubles = Vec::new();
    if let Some(refusal) = &observed.pod_refusal {
        let advice = if refusal.contains(CLAIM_GOES) {
            "where that claim stays, see what keeps it: a finalizer, or another pod"
        } else {
            "raise the quota, or change the policy that refuses them"
        };
        let behind = batches::waiting(cluster, observed).map(|why| format!("; {why}")).unwrap_or_default();
        troubles.push(Trouble {
            reason: Reason::PodsRefused,
            message: format!(
                "StatefulSet {} may not make its pods: {}; {advice}{behind}",
                names::stateful_set(&cluster.name),
                shortened(refusal)
            ),
            stalls: true,
        });
    }
    for (ordinal, pod) in &observed.pods {
        let name = names::pod(&cluster.name, *ordinal);
        let trouble = machines::trouble(cluster, observed, *ordinal);
        troubles.extend(trouble.or_else(|| of_container(&name, pod)).or_else(|| of_scheduling(&name, pod)));
    }
    troubles.extend(of_strangers(cluster, observed));
    troubles
}

/// Whether a broker cannot start as it is, as far as Kubernetes says so.
pub(crate) fn cannot_start(pod: &Pod) -> bool {
    of_container("", pod).is_some_and(|trouble| trouble.stalls)
}

/// Whether the current template fails to run: one of its pods cannot start, and none serves. A quota, an unreachable
/// machine or one broken disk is no evidence against the template.
pub(crate) fn is_of_template(observed: &Observed) -> bool {
    let made_of_it = || restart::current(observed);
    made_of_it().any(|(_, pod)| cannot_start(pod)) && !made_of_it().any(|(ordinal, _)| observed.serves(ordinal))
}

/// Returns the time since which no broker has served, according to the status. `Ready` cannot tell: it turned False
/// when the first broker went down, however long the others kept serving.
fn none_serves_since(observed: &Observed) -> Option<Timestamp> {
    let conditions = &observed.resource.as_ref()?.status.as_ref()?.conditions;
    let serving = conditions.iter().find(|condition| condition.type_ == ConditionType::Serving.as_str())?;
    (serving.status == "False").then_some(serving.last_transition_time.0)
}

/// Whether a broker has been unready for longer than a restart takes. A pod created during a full outage has no record
/// of its predecessors, so the cluster's status counts for it. An older pod's own time is more reliable: it may have
/// served while no operator was watching.
pub(crate) fn is_long_unready(observed: &Observed, pod: &Pod, now: Timestamp) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let since = match conditions.find(|condition| condition.type_ == "Ready") {
        Some(ready) if ready.status == "True" => return false,
        Some(ready) => ready.last_transition_time.as_ref(),
        // No machine has started it yet.
        None => pod.metadata.creation_timestamp.as_ref(),
    };
    let outage =
        none_serves_since(observed).filter(|began| pod.creation_timestamp().is_some_and(|made| made.0 >= *began));
    // The pod's time is its machine's, whose clock may be years ahead.
    since.is_some_and(|since| now.duration_since(since.0).abs() > COMES_BACK_WITHIN)
        || outage.is_some_and(|began| now.duration_since(began) > COMES_BACK_WITHIN)
}

/// Whether no pod of the current template has served for a long time although their machines are up. The pods may be
/// unschedulable, or hang. The template must then be replaced.
pub(crate) fn none_gets_on(observed: &Observed, now: Timestamp) -> bool {
    let mut made_of_it = restart::current(observed).peekable();
    let is_away = |ordinal| machines::is_away(observed, ordinal);
    made_of_it.peek().is_some()
        && made_of_it.all(|(ordinal, pod)| {
            is_long_unready(observed, pod, now) && !restart::serves_clients(observed, ordinal) && !is_away(ordinal)
        })
}

/// Whether pods are refused and no broker has served for a long time. There may be no pod to show that, so the status
/// is used.
pub(crate) fn is_long_refused(observed: &Observed, now: Timestamp) -> bool {
    why_refused(observed).is_some()
        && none_serves_since(observed).is_some_and(|began| now.duration_since(began) > COMES_BACK_WITHIN)
        && observed
            .pods
            .iter()
            .all(|(ordinal, pod)| is_long_unready(observed, pod, now) && !restart::serves_clients(observed, *ordinal))
}

/// Why users must not be advised to stop this broker: it would get no new pod, or one that does not start.
pub(super) fn no_return(cluster: &Cluster, observed: &Observed, ordinal: u32) -> Option<String> {
    no_start(cluster, observed).map(|first| first.message).or_else(|| batches::keeps_away(cluster, observed, ordinal))
}

/// Reports brokers that reject the operator's token.
fn of_strangers(cluster: &Cluster, observed: &Observed) -> Option<Trouble> {
    if observed.strangers.is_empty() {
        return None;
    }
    let all: Vec<String> = observed.strangers.iter().map(|ordinal| names::pod(&cluster.name, *ordinal)).collect();
    let going = observed.strangers.iter().filter(|ordinal| restart::loses_volume(observed, **ordinal));
    let going: Vec<String> = going.map(|ordinal| names::claim(&cluster.name, *ordinal)).collect();
    let advice = if let Some(first) = observed.strangers.iter().find_map(|it| no_return(cluster, observed, *it)) {
        format!("or see to this first: {first}")
    } else if going.is_empty() {
        format!(
            "or restart them all together, as brokers with different tokens refuse each other; clients are not served until \
             they are back: kubectl delete pod {} --namespace {}",
            all.join(" "),
            cluster.namespace
        )
    } else {
        format!(
            "or restart them all together only when their messages are consumed: somebody deleted {}, and a volume goes when \
             its broker stops",
            going.join(", ")
        )
    };
    Some(Trouble {
        reason: Reason::TokenUnknown,
        message: format!(
            "{} do not know the token in Secret {}, which was changed, or made anew; they serve clients, and read it when \
             they start. Meanwhile changes of users do not reach them, so old passwords and deleted users still log in: put \
             the old token back unless it has leaked, {advice}",
            all.join(", "),
            names::token_secret(&cluster.name)
        ),
        stalls: true,
    })
}

/// Objects that somebody deleted, and that are not gone yet.
pub(crate) fn of_objects(observed: &Observed) -> Option<Trouble> {
    let going = observed.objects.iter().filter(|(_, object)| object.metadata.deletion_timestamp.is_some());
    let going: Vec<String> = going
        .map(|((kind, name), object)| match object.finalizers() {
            [] => format!("{} {name}", kind.as_str()),
            finalizers => format!("{} {name} (which waits for {})", kind.as_str(), finalizers.join(", ")),
        })
        .collect();
    (!going.is_empty()).then(|| Trouble {
        reason: Reason::BeingDeleted,
        message: format!("somebody deleted {}; it is made again as soon as it is gone", going.join(", ")),
        stalls: false,
    })
}

/// Reports deleted claims that last only while their brokers run. An unbound claim has no volume to lose.
pub(crate) fn of_going_claims(cluster: &Cluster, observed: &Observed) -> Option<Trouble> {
    let going = observed.claims.iter().filter(|(ordinal, claim)| {
        claim.metadata.deletion_timestamp.is_some()
            && is_bound(claim)
            && !is_emptied(claim)
            && **ordinal < cluster.replicas
            && observed.pods.get(ordinal).is_some_and(|pod| pod.metadata.deletion_timestamp.is_none())
            && !observed.lost_volumes.contains_key(ordinal)
    });
    let going: Vec<u32> = going.map(|(ordinal, _)| *ordinal).collect();
    // A broker with a fault goes first: the others wait for that.
    let next = *going.iter().find(|ordinal| scrubbing::is_faulty(observed, **ordinal)).or(going.first())?;
    let first = names::pod(&cluster.name, next);
    let claims: Vec<String> = going.iter().map(|ordinal| names::claim(&cluster.name, *ordinal)).collect();
    // The broker of a `Lost` claim may keep running and be in sync, but cannot be counted on.
    let is_one_lost =
        observed.pods.keys().filter_map(|ordinal| observed.claims.get(ordinal)).any(|claim| phase(claim) == "Lost");
    let advice = match going.iter().find(|ordinal| restart::takes_majority_along(observed, **ordinal)) {
        Some(needed) => format!(
            "and {} has what no majority of the others has: do not stop it before that is consumed, or its mirrors are there",
            names::pod(&cluster.name, *needed)
        ),
        None if no_start(cluster, observed).is_some() => {
            "so do not stop it while its new pod may lack the claim of an archive".to_owned()
        }
        None if is_one_lost => {
            "so do not stop it before the broker whose volume is gone has one again, and is in sync".to_owned()
        }
        None => match scrubbing::keeps_volume(cluster, observed, next)
            .or_else(|| batches::keeps_away(cluster, observed, next))
        {
            Some(why) => format!("so do not stop it now: {why}"),
            None => format!(
                "which comes back empty and is filled by the others; have it done while every shard is in sync and \
                 {OTHERS_ARE_SOUND}, one broker at a time: kubectl delete pod/{first} --namespace {}",
                cluster.namespace
            ),
        },
    };
    Some(Trouble {
        reason: Reason::VolumeGoing,
        message: format!("somebody deleted {}: a volume goes when its broker stops, {advice}", claims.join(", ")),
        stalls: false,
    })
}

/// Returns the reasons why volumes are missing.
pub(crate) fn of_claims(cluster: &Cluster, observed: &Observed) -> Vec<Trouble> {
    let mut troubles = Vec::new();
    for (ordinal, claim) in &observed.claims {
        let name = names::claim(&cluster.name, *ordinal);
        let said = observed.claim_events.get(ordinal).cloned().unwrap_or_default();
        match phase(claim) {
            "Bound" => {}
            "Lost" => troubles.push(Trouble {
                reason: Reason::VolumeLost,
                message: format!(
                    "the PersistentVolume of PersistentVolumeClaim {name} is gone; where its disk is still there, make \
                     it again under its name, and delete nothing; {}",
                    without_volume(cluster, observed, *ordinal)
                ),
                stalls: true,
            }),
            _ => {
                let class = claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref());
                let class = class.map_or_else(
                    || "the default storage class (there is none, or it was not set in time)".to_owned(),
                    |class| format!("storage class {class}"),
                );
                let why =
                    if said.message.is_empty() { String::new() } else { format!(": {}", shortened(&said.message)) };
                troubles.push(Trouble {
                    reason: Reason::VolumeNotBound,
                    message: format!("PersistentVolumeClaim {name} of {class} is not bound{why}"),
                    // A volume that waits for its pod, or is being provisioned, needs no help.
                    stalls: said.complaint,
                });
            }
        }
    }
    troubles
}

/// Returns advice for a broker whose volume will not come back. It may still be running on it, with the only copy of
/// some data.
fn without_volume(cluster: &Cluster, observed: &Observed, ordinal: u32) -> String {
    let pod = names::pod(&cluster.name, ordinal);
    if observed.current_view().is_some_and(|view| majority::lost_without(view, &[ordinal]).is_empty()) {
        match scrubbing::keeps_volume(cluster, observed, ordinal).or_else(|| no_return(cluster, observed, ordinal)) {
            Some(first) => format!("else see to this first: {first}"),
            None => format!(
                "else delete the claim and then the pod {pod}, and the broker fetches its data from the others; where it \
                 still runs, only while the others are in sync in every shard and {OTHERS_ARE_SOUND}, one broker at a time"
            ),
        }
    } else {
        format!(
            "{pod} may have what no majority of the others has: before you stop it or give that up, see what \
             docs/troubleshooting.md says for VolumeLost"
        )
    }
}

pub(super) fn phase(claim: &PersistentVolumeClaim) -> &str {
    claim.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or_default()
}

fn of_container(name: &str, pod: &Pod) -> Option<Trouble> {
    let container = broker_container(pod)?;
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    let said = waiting.message.as_deref().map(shortened).unwrap_or_default();
    match waiting.reason.as_deref()? {
        reason @ ("ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull"
        | "ImageInspectError") => {
            Some(Trouble {
                reason: Reason::ImageUnavailable,
                message: format!(
                    "{name} cannot start: image {} cannot be pulled ({reason}: {said}); check spec.image and \
                     spec.imagePullSecrets",
                    container.image
                ),
                // The first attempt may have hit a transient registry error.
                stalls: reason != "ErrImagePull",
            })
        }
        "CrashLoopBackOff" => Some(Trouble {
            reason: Reason::CrashLooping,
            message: format!("{name} stops again and again ({}); see `kubectl logs {name}`", last_end(container)),
            stalls: true,
        }),
        reason @ ("CreateContainerConfigError" | "CreateContainerError" | "RunContainerError") => Some(Trouble {
            reason: Reason::ContainerRefused,
            message: format!("the container of {name} cannot be made ({reason}: {said})"),
            stalls: true,
        }),
        _ => None,
    }
}

/// How a container ended last.
fn last_end(container: &ContainerStatus) -> String {
    let ended = container.last_state.as_ref().and_then(|state| state.terminated.as_ref());
    let Some(ended) = ended else { return "it is not known why".to_owned() };
    let reason = ended.reason.as_deref().unwrap_or("Error");
    let said = ended.message.as_deref().map(last_line).unwrap_or_default();
    let said = if said.is_empty() { String::new() } else { format!(": {said}") };
    format!("{reason}, exit code {}, {} restarts{said}", ended.exit_code, container.restart_count)
}

fn of_scheduling(name: &str, pod: &Pod) -> Option<Trouble> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let scheduled = conditions.iter().find(|condition| condition.type_ == "PodScheduled")?;
    if scheduled.status != "False" || scheduled.reason.as_deref() != Some("Unschedulable") {
        return None;
    }
    let said = scheduled.message.as_deref().map(shortened).unwrap_or_default();
    Some(Trouble { reason: Reason::Unschedulable, message: format!("no machine takes {name}: {said}"), stalls: false })
}

/// Returns the first line, truncated if it is long.
pub(crate) fn shortened(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default().trim();
    clip(line)
}

fn last_line(text: &str) -> String {
    clip(text.lines().rev().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default())
}

fn clip(line: &str) -> String {
    match line.char_indices().nth(300) {
        Some((end, _)) => format!("{}…", line.get(..end).unwrap_or(line)),
        None => line.trim_end_matches(['.', ';']).to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::Phase;
    use serde_json::json;

    use super::*;
    use crate::{
        fixture::{cluster, node, rolling, shard, view},
        message_queue::{archive_claims::Unusable, dereference::Said},
        objects::Kind,
    };

    fn with_pod(status: serde_json::Value) -> Vec<Trouble> {
        let pod = serde_json::from_value(json!({"metadata": {"name": "orders-1"}, "status": status})).unwrap();
        let observed = Observed { pods: [(1, pod)].into(), ..Observed::default() };
        of_pods(&cluster("{storage: {size: 1Gi}}"), &observed)
    }

    fn with_claim(status: serde_json::Value, said: &str, complaint: bool) -> Vec<Trouble> {
        let claim =
            json!({"metadata": {"name": "data-orders-1"}, "spec": {"storageClassName": "fast"}, "status": status});
        let observed = Observed {
            claims: [(1, serde_json::from_value(claim).unwrap())].into(),
            claim_events: [(1, Said { message: said.to_owned(), complaint })].into(),
            ..Observed::default()
        };
        of_claims(&cluster("{storage: {size: 1Gi}}"), &observed)
    }

    fn container(state: serde_json::Value) -> serde_json::Value {
        json!({"containerStatuses": [{
            "name": "broker", "image": "ferrymq:typo", "imageID": "", "ready": false, "restartCount": 4, "state": state,
            "lastState": {"terminated": {"exitCode": 1, "reason": "Error", "message": "starting\ncannot read /x\n"}},
        }]})
    }

    #[test]
    fn an_image_that_cannot_be_pulled_is_named_with_its_pod() {
        let state = json!({"waiting": {"reason": "ImagePullBackOff", "message": "Back-off pulling image"}});
        let trouble = with_pod(container(state)).remove(0);
        assert_eq!((trouble.reason, trouble.stalls), (Reason::ImageUnavailable, true));
        assert!(
            trouble.message.starts_with("orders-1 cannot start: image ferrymq:typo cannot be pulled"),
            "{}",
            trouble.message
        );
    }

    #[test]
    fn a_broker_that_crashes_is_told_with_its_last_words() {
        let trouble = with_pod(container(json!({"waiting": {"reason": "CrashLoopBackOff"}}))).remove(0);
        assert!(trouble.message.contains("exit code 1, 4 restarts: cannot read /x"), "{}", trouble.message);
    }

    #[test]
    fn what_pods_are_made_of_is_blamed_where_none_that_has_it_serves() {
        let crashing = json!({"metadata": {"name": "orders-1", "labels": {"controller-revision-hash": "new"}},
            "status": container(json!({"waiting": {"reason": "CrashLoopBackOff"}}))});
        let of = |revisions| {
            let mut observed = rolling(revisions);
            assert!(!is_of_template(&observed));
            observed.pods.insert(1, serde_json::from_value(crashing.clone()).unwrap());
            is_of_template(&observed)
        };
        assert!(of(["old", "new", "old"]));
        assert!(!of(["old", "new", "new"]), "another one runs with it");
    }

    #[test]
    fn a_pod_that_no_machine_takes_is_told_with_the_schedulers_words() {
        let status = json!({"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable",
            "message": "0/3 nodes are available: 3 Insufficient cpu."}]});
        let trouble = with_pod(status).remove(0);
        assert_eq!(trouble.message, "no machine takes orders-1: 0/3 nodes are available: 3 Insufficient cpu");
    }

    #[test]
    fn a_volume_that_cannot_be_made_is_told_with_the_provisioners_words() {
        let trouble =
            with_claim(json!({"phase": "Pending"}), "storageclass.storage.k8s.io \"fast\" not found", true).remove(0);
        assert_eq!((trouble.reason, trouble.stalls), (Reason::VolumeNotBound, true));
        assert!(
            trouble.message.contains("data-orders-1 of storage class fast is not bound: storageclass"),
            "{}",
            trouble.message
        );
        assert!(
            !with_claim(json!({"phase": "Pending"}), "waiting for first consumer to be created before binding", false)
                [0]
            .stalls
        );
        assert!(with_claim(json!({"phase": "Bound"}), "", false).is_empty());
    }

    #[test]
    fn a_claim_that_somebody_deleted_is_told_with_the_command_that_ends_it() {
        let mut observed = rolling(["new", "new", "new"]);
        let cluster = cluster("{storage: {size: 1Gi}}");
        assert_eq!(of_going_claims(&cluster, &observed), None);
        for ordinal in [1, 2] {
            let claim = json!({"metadata": {"name": format!("data-orders-{ordinal}"),
                "deletionTimestamp": "2026-11-22T12:00:00Z", "finalizers": ["kubernetes.io/pvc-protection"]},
                "status": {"phase": "Bound"}});
            observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
        }
        let trouble = of_going_claims(&cluster, &observed).unwrap();
        assert!(trouble.message.starts_with("somebody deleted data-orders-1, data-orders-2: "), "{}", trouble.message);
        assert!(trouble.message.ends_with("kubectl delete pod/orders-1 --namespace shop"), "{}", trouble.message);
        assert!(trouble.message.contains(OTHERS_ARE_SOUND), "{}", trouble.message);
        observed.view = Some(view(vec![shard(1, &[2], &[2])]));
        let message = of_going_claims(&cluster, &observed).unwrap().message;
        assert!(message.contains("orders-1 has what no majority") && !message.contains("kubectl delete"), "{message}");
    }

    #[test]
    fn no_second_broker_is_to_be_stopped_while_the_first_one_stops_with_its_volume() {
        let mut observed = rolling(["new", "new", "new"]);
        let cluster = cluster("{storage: {size: 1Gi}}");
        let deleted = || serde_json::from_value(json!("2026-11-22T12:00:00Z")).unwrap();
        observed.claims.get_mut(&2).unwrap().metadata.deletion_timestamp = deleted();
        observed.pods.get_mut(&1).unwrap().metadata.deletion_timestamp = deleted();
        let message = of_going_claims(&cluster, &observed).unwrap().message;
        assert!(message.contains("kubectl delete pod/orders-2"), "the first one keeps its volume: {message}");
        observed.claims.get_mut(&1).unwrap().metadata.deletion_timestamp = deleted();
        let message = of_going_claims(&cluster, &observed).unwrap().message;
        assert!(message.contains("orders-2 has what no majority") && !message.contains("kubectl delete"), "{message}");
    }

    #[test]
    fn a_claim_without_its_volume_is_to_be_deleted_only_where_the_others_can_fill_its_broker() {
        let told = |seen| {
            let mut observed = Observed { view: seen, ..rolling(["new", "new", "new"]) };
            let claim = json!({"metadata": {"name": "data-orders-1"}, "status": {"phase": "Lost"}});
            observed.claims.insert(1, serde_json::from_value(claim).unwrap());
            of_claims(&cluster("{storage: {size: 1Gi}}"), &observed).remove(0).message
        };
        let message = told(Some(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])])));
        assert!(message.contains("delete the claim and then the pod orders-1"), "{message}");
        assert!(message.contains("in sync in every shard") && message.contains(OTHERS_ARE_SOUND), "{message}");
        let (alone, behind) = (shard(1, &[2], &[2]), shard(1, &[1, 2, 3], &[2, 3]));
        for seen in [None, Some(view(vec![alone])), Some(view(vec![behind]))] {
            let message = told(seen);
            assert!(message.contains("make it again") && !message.contains("delete the claim"), "{message}");
        }
    }

    #[test]
    fn no_claim_is_to_be_deleted_on_the_word_of_a_broker_that_starts() {
        let mut observed = Observed { teller: Some(0), ..rolling(["new", "new", "new"]) };
        let cluster = cluster("{storage: {size: 1Gi}}");
        assert!(without_volume(&cluster, &observed, 1).contains("delete the claim"));
        observed.brokers.insert(0, Ok(node(0, Phase::Starting, Some("c"))));
        let advice = without_volume(&cluster, &observed, 1);
        assert!(!advice.contains("delete the claim"), "its view may lack a shard that only orders-1 has: {advice}");
    }

    #[test]
    fn no_claim_is_to_be_deleted_while_the_new_pod_would_lack_the_claim_of_an_archive() {
        let mut observed = rolling(["new", "new", "new"]);
        let cluster = cluster("{storage: {size: 1Gi}, backup: {destination: {volumeClaim: {name: a}}}}");
        assert!(without_volume(&cluster, &observed, 1).contains("delete the claim"));
        observed.unusable_claims.insert("a".to_owned(), Unusable::Terminating);
        let advice = without_volume(&cluster, &observed, 1);
        assert!(advice.contains("Claim a is being deleted") && !advice.contains("delete the claim"), "{advice}");
    }

    #[test]
    fn an_object_that_does_not_go_is_told_with_what_it_waits_for() {
        let object = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "orders",
            "deletionTimestamp": "2026-11-22T12:00:00Z", "finalizers": ["example.com/balancer"]}});
        let mut observed = Observed::default();
        observed.objects.insert((Kind::Service, "orders".to_owned()), serde_json::from_value(object).unwrap());
        let message = of_objects(&observed).unwrap().message;
        assert!(message.contains("Service orders (which waits for example.com/balancer)"), "{message}");
    }

    #[test]
    fn brokers_with_another_token_are_told() {
        let observed = Observed { strangers: vec![0, 2], ..Observed::default() };
        let trouble = of_pods(&cluster("{storage: {size: 1Gi}}"), &observed).remove(0);
        assert_eq!((trouble.reason, trouble.stalls), (Reason::TokenUnknown, true));
        assert!(trouble.message.starts_with("orders-0, orders-2 do not know the token in Secret orders-token"));
        assert!(trouble.message.contains("kubectl delete pod orders-0 orders-2 --namespace"), "{}", trouble.message);
        assert!(trouble.message.contains("changes of users do not reach them"), "{}", trouble.message);
    }

    #[test]
    fn brokers_with_another_token_are_not_to_be_restarted_where_their_volumes_would_go() {
        let claim = json!({"metadata": {"name": "data-orders-2", "deletionTimestamp": "2026-11-22T12:00:00Z"}});
        let claims = [(2, serde_json::from_value(claim).unwrap())].into();
        let observed = Observed { strangers: vec![0, 1, 2], claims, ..Observed::default() };
        let message = of_pods(&cluster("{storage: {size: 1Gi}}"), &observed).remove(0).message;
        assert!(message.contains("deleted data-orders-2") && !message.contains("kubectl delete"), "{message}");
    }

    #[test]
    fn pods_that_a_quota_refuses_are_told() {
        let observed = Observed {
            pod_refusal: Some(
                "create Pod orders-2 in StatefulSet orders failed error: exceeded quota: small".to_owned(),
            ),
            ..Observed::default()
        };
        let trouble = of_pods(&cluster("{storage: {size: 1Gi}}"), &observed).remove(0);
        assert!(trouble.message.contains("exceeded quota: small"), "{}", trouble.message);
    }
}
