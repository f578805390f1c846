//! Verifies a backup by restoring it in a pod, which reports the result through its exit code and termination message.
//! Only one backup of a cluster has a pod at a time; the others wait for their turn (`turns.rs`).

use std::time::Duration;

use ferrymq_api::{
    Backup, BackupVerification, CheckedBackup, Cluster, ConditionType, Reason, condition, to_the_second,
};
use k8s_openapi::{
    api::core::v1::{ContainerStateTerminated, PersistentVolumeClaim, Pod},
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::Timestamp,
};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, ListParams, PostParams, Preconditions},
    runtime::{controller::Action, events::EventType},
};

use super::{QUICK, SLOW, condition_of, status};
use crate::{
    cluster_state,
    context::Context,
    error::{ReconcileError, is_conflict},
    message_queue::{
        build::{keep_beside_broker, verification_pod},
        plan::pull_policy,
    },
    names::{self, VERIFY_ANNOTATION},
    objects::controller,
    times::since,
};

/// Retry delays: after a pod could not run the check, and after a backup proved not restorable.
const AGAIN: Duration = Duration::from_secs(60);
const AGAIN_REFUSED: Duration = Duration::from_secs(3600);

/// When a pod counts as abandoned: this long after it ended or was due to be deleted, or this long after it started,
/// which is past its six-hour deadline.
const LEFT_AFTER_END: Duration = Duration::from_secs(600);
const LEFT_AFTER_START: Duration = Duration::from_secs(7 * 3600);

/// The exit code for a restore that does not match what was backed up.
const NOT_RESTORABLE: i32 = 1;

/// The current stage of a verification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Stage {
    /// Waiting; will continue without intervention.
    Waits(String),
    /// The restored data matched the backup.
    Verified(String),
    /// The verification failed.
    Refused(String),
}

/// Returns when the verification ended and whether it passed. `None` if it has not ended or was never requested.
pub(crate) fn ended(resource: &Backup) -> Option<(Timestamp, bool)> {
    let at = resource.status.as_ref()?.verification.as_ref()?.time.as_ref()?.0;
    let verdict = condition_of(resource, ConditionType::RestoreVerified);
    Some((at, verdict.is_some_and(|verdict| verdict.status == "True")))
}

/// Whether a verification was requested and has not ended yet.
pub(crate) fn is_under_way(resource: &Backup) -> bool {
    let asked = resource.annotations().get(VERIFY_ANNOTATION);
    let known = resource.status.as_ref().and_then(|status| status.verification.as_ref());
    asked.is_some_and(|asked| known.is_none_or(|known| known.request != *asked || known.time.is_none()))
}

/// Advances the verification of a complete backup by one step, if one was requested.
pub(super) async fn step(resource: &Backup, context: &Context) -> Result<Action, ReconcileError> {
    let api = Api::<Pod>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default());
    let Some(request) = resource.annotations().get(VERIFY_ANNOTATION) else {
        // The request was withdrawn. Remove the pod, or other backups would wait for a pod that nobody monitors.
        if resource.status.as_ref().is_some_and(|status| status.verification.is_some()) {
            remove(&api, resource).await?;
        }
        return Ok(Action::await_change());
    };
    if !is_under_way(resource)
        && let Some((at, verified)) = ended(resource)
    {
        let since = since(at, Timestamp::now());
        if verified || since < AGAIN_REFUSED {
            remove(&api, resource).await?;
            return Ok(if verified { Action::await_change() } else { Action::requeue(AGAIN_REFUSED - since) });
        }
    }
    let (stage, next) = match there(&api, resource).await? {
        None => begin(&api, resource, context).await?,
        Some(pod) if !is_of(&pod, resource) => {
            let name = pod.name_any();
            (Stage::Waits(format!("there is a pod {name} that was not made for this backup; delete it")), SLOW)
        }
        Some(pod) if pod.metadata.deletion_timestamp.is_some() => {
            (Stage::Waits("an earlier pod ends".to_owned()), QUICK)
        }
        // The pod may have read the archive before the change that prompted the new request.
        Some(pod) if pod.annotations().get(VERIFY_ANNOTATION).is_some_and(|made_for| made_for != request) => {
            remove(&api, resource).await?;
            (Stage::Waits("an earlier pod ends".to_owned()), QUICK)
        }
        Some(pod) => {
            let stage = judge(&pod);
            if matches!(stage, Stage::Waits(_)) && finished(&pod).is_some_and(|since| since > AGAIN) {
                remove(&api, resource).await?;
            }
            (stage, QUICK * 2)
        }
    };
    publish(resource, request, &stage, context).await?;
    Ok(Action::requeue(next))
}

/// Returns the pod that has the name of this backup's verification pod, if any.
async fn there(api: &Api<Pod>, resource: &Backup) -> Result<Option<Pod>, ReconcileError> {
    let name = names::verification_pod(&resource.name_any());
    api.get_opt(&name).await.map_err(|source| ReconcileError::Read { what: format!("Pod {name}"), source })
}

/// Whether `pod` was created for this exact backup. The right to create a `Backup` must not allow deleting other
/// people's pods or reading their messages. And the pod of an earlier backup with the same name says nothing about this
/// one.
fn is_of(pod: &Pod, resource: &Backup) -> bool {
    controller(pod).is_some_and(|owner| resource.metadata.uid.as_ref() == Some(&owner.uid))
}

async fn begin(api: &Api<Pod>, resource: &Backup, context: &Context) -> Result<(Stage, Duration), ReconcileError> {
    let waits = |why: String| Ok((Stage::Waits(why), SLOW));
    let backup = match CheckedBackup::check(resource) {
        Ok(backup) => backup,
        Err(invalid) => return waits(invalid.to_string()),
    };
    let (_, of) = cluster_state::read(&backup.namespace, &backup.cluster, context);
    let Some(of) = of else {
        return waits(format!("there is no MessageQueue {} that says where the archive is", backup.cluster));
    };
    let cluster = match Cluster::check(&of) {
        Ok(cluster) if cluster.paused => {
            return waits("the cluster is paused: nothing is begun until it is not".into());
        }
        Ok(cluster) => cluster_state::as_recorded(&cluster, &of),
        Err(invalid) => return waits(invalid.to_string()),
    };
    let image = cluster.pods.image.clone().unwrap_or_else(|| context.settings.broker_image.clone());
    let pull_policy = pull_policy(&cluster, &context.settings);
    let Some(mut pod) = verification_pod(&cluster, resource, &image, pull_policy.as_deref()) else {
        return waits(format!("MessageQueue {} has no spec.backup, which says where it is archived", backup.cluster));
    };
    let one_at_a_time = "it waits for its turn, as one backup of a cluster is restored at a time";
    if !context.turns.ask(resource) {
        return waits(one_at_a_time.to_owned());
    }
    if let Some(other) = alike(api, &pod).await?.iter().find(|other| !is_left(other, Timestamp::now())) {
        return waits(format!("{one_at_a_time}: it is next, after pod {}", other.name_any()));
    }
    if is_archive_on_one_machine(&cluster, context).await? {
        keep_beside_broker(&mut pod, &cluster);
    }
    match api.create(&PostParams::default(), &pod).await {
        Ok(_) => {
            // Leave the line only now, so that the next backup finds the pod. A backup whose pod is refused stays
            // first, and keeps reporting why.
            context.turns.leave(resource);
            Ok((Stage::Waits(format!("pod {} is made, which restores it", pod.name_any())), QUICK))
        }
        Err(error) if is_conflict(&error) => waits("an earlier pod ends".to_owned()),
        // A quota, or a policy: somebody may change it.
        Err(kube::Error::Api(status)) if status.code == 403 || status.code == 422 => {
            waits(format!("the API server refuses the pod that would restore it: {}", status.message))
        }
        Err(source) => Err(ReconcileError::Write { what: format!("Pod {}", pod.name_any()), source }),
    }
}

/// Whether a single broker archives to a claim that is not known to be `ReadWriteMany`. On another machine the pod
/// would wait for that volume, and could take it when the broker releases it. The broker then could not start.
async fn is_archive_on_one_machine(cluster: &Cluster, context: &Context) -> Result<bool, ReconcileError> {
    let name = cluster.backup.as_ref().and_then(|backup| backup.source.claim());
    let Some(name) = name.filter(|name| cluster.replicas == 1 && names::is_plain(name)) else { return Ok(false) };
    let claim = Api::<PersistentVolumeClaim>::namespaced(context.client.clone(), &cluster.namespace)
        .get_opt(name)
        .await
        .map_err(|source| ReconcileError::Read { what: format!("PersistentVolumeClaim {name}"), source })?;
    let modes = claim.and_then(|claim| claim.spec?.access_modes).unwrap_or_default();
    Ok(!modes.iter().any(|mode| mode == "ReadWriteMany"))
}

/// Lists the verification pods of the same cluster as `pod`, directly from the API server.
async fn alike(api: &Api<Pod>, pod: &Pod) -> Result<Vec<Pod>, ReconcileError> {
    let listed = api.list(&ListParams::default().labels(&selector(pod))).await;
    let what = "the pods that restore backups".to_owned();
    Ok(listed.map_err(|source| ReconcileError::Read { what, source })?.items)
}

/// Builds a selector from the operator's own labels on `pod`. Its identity labels come from the spec, which may have
/// changed since another pod was created.
fn selector(pod: &Pod) -> String {
    let own = pod.labels().iter().filter(|(key, _)| key.starts_with("app.kubernetes.io/"));
    own.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

/// Whether a pod is long overdue and may stay for ever: it cannot be scheduled, its machine is lost, or no backup
/// manages it.
fn is_left(pod: &Pod, now: Timestamp) -> bool {
    let is_over = |time: Option<&Time>, limit: Duration| time.is_some_and(|time| since(time.0, now) > limit);
    let started = pod.status.as_ref().and_then(|status| status.start_time.as_ref());
    is_over(pod.metadata.deletion_timestamp.as_ref(), LEFT_AFTER_END)
        || is_over(terminated(pod).and_then(|ended| ended.finished_at.as_ref()), LEFT_AFTER_END)
        || is_over(started.or(pod.metadata.creation_timestamp.as_ref()), LEFT_AFTER_START)
}

fn judge(pod: &Pod) -> Stage {
    let name = pod.name_any();
    let status = pod.status.clone().unwrap_or_default();
    match outcome(pod) {
        Some(true) => Stage::Verified(took(pod)),
        Some(false) if status.reason.as_deref() == Some("DeadlineExceeded") => {
            Stage::Refused(format!("pod {name} was not done in time; look at `kubectl describe pod {name}`"))
        }
        Some(false) => {
            let ended = terminated(pod);
            let said = ended.and_then(|ended| ended.message.as_deref()).map(last_line);
            let said = said.or(status.message.as_deref()).or(status.reason.as_deref()).unwrap_or("it said nothing");
            match ended.map(|ended| ended.exit_code) {
                Some(NOT_RESTORABLE) => Stage::Refused(said.to_owned()),
                _ => Stage::Waits(format!("pod {name} could not look, and is made again: {said}")),
            }
        }
        None => {
            let waits =
                status.conditions.iter().flatten().find(|it| it.type_ == "PodScheduled" && it.status == "False");
            let waits = waits.and_then(|it| it.message.clone());
            let container =
                status.container_statuses.iter().flatten().find_map(|it| it.state.as_ref()?.waiting.clone());
            let waits = waits.or_else(|| container.and_then(|it| it.message));
            let pod = format!("pod {name} restores it");
            Stage::Waits(waits.map_or(pod, |why| format!("pod {name} does not start: {why}")))
        }
    }
}

/// Returns whether the pod succeeded, or `None` if it has not ended. The container's exit code takes precedence over
/// the pod's phase, because a mesh sidecar may keep the pod running until its deadline, or fail on its own.
fn outcome(pod: &Pod) -> Option<bool> {
    match (terminated(pod), pod.status.as_ref()?.phase.as_deref()) {
        (Some(ended), _) => Some(ended.exit_code == 0),
        (None, Some("Succeeded")) => Some(true),
        (None, Some("Failed")) => Some(false),
        (None, _) => None,
    }
}

fn terminated(pod: &Pod) -> Option<&ContainerStateTerminated> {
    let mut containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    containers.find(|it| it.name == names::VERIFY_CONTAINER)?.state.as_ref()?.terminated.as_ref()
}

fn finished(pod: &Pod) -> Option<Duration> {
    if outcome(pod) != Some(false) {
        return None;
    }
    let at =
        terminated(pod).and_then(|ended| ended.finished_at.as_ref()).or(pod.metadata.creation_timestamp.as_ref())?;
    Some(since(at.0, Timestamp::now()))
}

fn took(pod: &Pod) -> String {
    let seconds = terminated(pod)
        .and_then(|ended| Some(ended.finished_at.as_ref()?.0.duration_since(ended.started_at.as_ref()?.0).as_secs()));
    seconds.map_or_else(String::new, |seconds| format!(" in {seconds} s"))
}

fn last_line(said: &str) -> &str {
    said.lines().rev().map(str::trim).find(|line| !line.is_empty()).unwrap_or(said)
}

/// Deletes the backup's verification pod, if it exists.
async fn remove(api: &Api<Pod>, resource: &Backup) -> Result<(), ReconcileError> {
    let Some(pod) = there(api, resource).await?.filter(|pod| is_of(pod, resource)) else { return Ok(()) };
    let name = pod.name_any();
    let preconditions = Some(Preconditions { uid: pod.uid(), resource_version: None });
    match api.delete(&name, &DeleteParams { preconditions, ..DeleteParams::default() }).await {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(source) => Err(ReconcileError::Write { what: format!("the deletion of Pod {name}"), source }),
    }
}

async fn publish(resource: &Backup, request: &str, stage: &Stage, context: &Context) -> Result<(), ReconcileError> {
    let before = resource.status.clone().unwrap_or_default();
    let is_new = before.verification.as_ref().is_none_or(|known| known.request != request);
    let known = before.verification.as_ref().and_then(|known| known.time.clone()).filter(|_| !is_new);
    let ended_at = Some(Time(to_the_second(Timestamp::now())));
    let (status, reason, message, time) = match stage {
        // What is known stays while it is tried again.
        Stage::Waits(_) if known.is_some() => return Ok(()),
        Stage::Waits(why) => (None, Reason::Progressing, why.clone(), None),
        Stage::Verified(took) => {
            let message = format!("it was restored{took}, and is as it was backed up");
            (Some(true), Reason::Verified, message, ended_at)
        }
        Stage::Refused(why) => (Some(false), Reason::NotRestorable, why.clone(), ended_at),
    };
    let kind = ConditionType::RestoreVerified;
    let verdict = condition(&before.conditions, kind, status, reason, message, resource.metadata.generation);
    let mut new = before;
    new.conditions.retain(|condition| condition.type_ != kind.as_str());
    new.conditions.push(verdict);
    new.verification = Some(BackupVerification { request: request.to_owned(), time });
    if !status::write(resource, new, context).await? {
        return Ok(());
    }
    let name = resource.name_any();
    match stage {
        Stage::Verified(took) => {
            let note = format!("backup {name} was restored{took}, and is as it was backed up");
            context.tell(resource, EventType::Normal, Reason::Verified.as_str(), "Verify", note).await;
        }
        Stage::Refused(why) => {
            let reason = Reason::NotRestorable.as_str();
            context.tell(resource, EventType::Warning, reason, "Verify", why.clone()).await;
        }
        Stage::Waits(_) => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(status: serde_json::Value) -> Pod {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "nightly-verify"}, "status": status});
        serde_json::from_value(pod).unwrap()
    }

    fn failed(code: i32, message: &str) -> Pod {
        let ended = json!({"exitCode": code, "message": message, "finishedAt": "2026-11-28T02:00:00Z"});
        let container = json!({
            "name": "verify", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": {"terminated": ended},
        });
        pod(json!({"phase": "Failed", "containerStatuses": [container]}))
    }

    #[test]
    fn how_the_pod_ended_says_whether_the_backup_is_good() {
        let ended = json!({"exitCode": 0, "startedAt": "2026-11-28T02:00:00Z", "finishedAt": "2026-11-28T02:01:05Z"});
        let container = json!({
            "name": "verify", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": {"terminated": ended},
        });
        let good = pod(json!({"phase": "Succeeded", "containerStatuses": [container]}));
        assert_eq!(judge(&good), Stage::Verified(" in 65 s".to_owned()));
        let said = "restore: 3 of 5 shards are there\nobject a/b: it is damaged\n";
        assert_eq!(judge(&failed(1, said)), Stage::Refused("object a/b: it is damaged".to_owned()));
        // Whether the backup is good is not known.
        for (code, said) in [(2, "no route to host"), (137, "")] {
            assert!(matches!(judge(&failed(code, said)), Stage::Waits(_)), "{code}");
            assert!(finished(&failed(code, said)).is_some());
        }
        let waits = json!([{"type": "PodScheduled", "status": "False", "message": "0/3 nodes are available"}]);
        let pending = pod(json!({"phase": "Pending", "conditions": waits}));
        assert!(matches!(judge(&pending), Stage::Waits(why) if why.contains("0/3 nodes")));
        assert_eq!(finished(&pending), None);
    }

    #[test]
    fn a_pod_is_waited_for_only_while_it_may_be_at_work_or_about_to_go() {
        let at = |time: &str| format!("2026-11-28T{time}:00Z").parse::<Timestamp>().unwrap();
        assert_eq!(["02:05", "02:15"].map(|now| is_left(&failed(1, ""), at(now))), [false, true]);
        let mut late = pod(json!({"phase": "Running", "startTime": "2026-11-28T10:00:00Z"}));
        late.metadata.creation_timestamp = Some(Time(at("00:00")));
        assert_eq!(["16:00", "17:05"].map(|now| is_left(&late, at(now))), [false, true]);
        late.status = pod(json!({"phase": "Pending"})).status;
        assert_eq!(["06:55", "07:05"].map(|now| is_left(&late, at(now))), [false, true]);
    }

    #[test]
    fn the_pods_of_a_cluster_are_found_whatever_identity_they_were_given() {
        let backup = json!({"apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "metadata": {"name": "nightly"},
            "spec": {"cluster": "orders"}});
        let backup: Backup = serde_json::from_value(backup).unwrap();
        let cluster = crate::fixture::cluster(
            "{storage: {size: 1Gi}, backup: {destination: {volumeClaim: {name: backups}}}, \
             podTemplate: {labels: {aadpodidbinding: archivist}}}",
        );
        assert_eq!(
            selector(&verification_pod(&cluster, &backup, "ferrymq:1", None).unwrap()),
            "app.kubernetes.io/instance=orders,app.kubernetes.io/managed-by=ferrymq-operator,\
             app.kubernetes.io/name=ferrymq-verification"
        );
    }

    #[test]
    fn a_sidecar_says_nothing_of_the_backup() {
        let runs = json!({"running": {}});
        let ended = |code: i32| json!({"terminated": {"exitCode": code, "message": "damaged", "finishedAt": "2026-11-28T02:00:00Z"}});
        let meshed = |phase: &str, sidecar: &serde_json::Value, verify: &serde_json::Value| {
            let containers = [("istio-proxy", sidecar), ("verify", verify)].map(|(name, state)| {
                json!({"name": name, "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": state})
            });
            pod(json!({"phase": phase, "containerStatuses": containers}))
        };
        assert_eq!(judge(&meshed("Running", &runs, &ended(0))), Stage::Verified(String::new()));
        assert_eq!(judge(&meshed("Failed", &ended(1), &ended(0))), Stage::Verified(String::new()));
        assert_eq!(judge(&meshed("Running", &runs, &ended(1))), Stage::Refused("damaged".to_owned()));
        let could_not_look = meshed("Running", &runs, &ended(2));
        assert!(matches!(judge(&could_not_look), Stage::Waits(_)));
        assert!(finished(&could_not_look).is_some(), "it is made again");
        let restores = meshed("Running", &ended(1), &runs);
        assert!(matches!(judge(&restores), Stage::Waits(_)));
        assert_eq!(finished(&restores), None);
    }
}
