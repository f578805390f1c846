//! Reconciles a `Backup`: asks a broker of its cluster to make the backup, and polls until it completes or fails. A
//! backup that has ended is never restarted. A complete one may be verified by a test restore (`verification.rs`).

mod line;
mod status;
mod turns;
mod verification;

use std::{sync::Arc, time::Duration};

use ferrymq_admin_api::{BackupRemoval, BackupRequest, BackupState, BackupView, Client as AdminClient};
use ferrymq_api::{Backup, BackupDeletionPolicy, CheckedBackup, ConditionType};
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};
use kube::{
    Api, ResourceExt,
    runtime::{controller::Action, events::EventType},
};

use crate::{
    cluster_state::{self, NotUsable, Parting},
    context::{Context, Step},
    error::{ReconcileError, chain},
    finalizers,
    links::{LinkError, find_with_pod},
    message_queue::archive_mark,
    names::BACKUP_FINALIZER,
    own_brokers::recorded_id,
    times::since,
};

pub(crate) use turns::Turns;
pub(crate) use verification::{ended as verified, is_under_way as is_being_verified};

/// The interval for polling a broker for progress.
const QUICK: Duration = Duration::from_secs(1);

/// The requeue delay while a verification waits for its cluster or for a person.
const SLOW: Duration = Duration::from_secs(5);

/// The requeue delay right after a write to the resource.
const AT_ONCE: Duration = Duration::from_millis(20);

/// How long a backup may wait to start, for any reason.
const LIMIT: Duration = Duration::from_secs(24 * 3600);

/// The current stage of a backup.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Stage {
    /// A person has to change something.
    Stuck(ferrymq_api::Reason, String),
    /// Waiting; will continue without intervention.
    Waits(ferrymq_api::Reason, String),
    /// A broker is making the backup.
    Runs(BackupView),
    /// The backup is archived. Carries the mark of that archive, if known.
    Complete(BackupView, Option<String>),
    /// It was given up.
    Failed(String),
}

/// Returns the backup's condition of type `kind`.
pub(crate) fn condition_of(resource: &Backup, kind: ConditionType) -> Option<&Condition> {
    resource.status.as_ref()?.conditions.iter().find(|condition| condition.type_ == kind.as_str())
}

/// Whether a broker has reported that it started the backup.
fn has_begun(resource: &Backup) -> bool {
    resource.status.as_ref().is_some_and(|status| status.start_time.is_some())
}

/// Returns `true` if the backup is complete, `false` if it failed, and `None` if it has not ended.
pub(crate) fn ended(resource: &Backup) -> Option<bool> {
    let complete = condition_of(resource, ConditionType::Complete)?;
    match complete.status.as_str() {
        "True" => Some(true),
        "False" if complete.reason == ferrymq_api::Reason::BackupFailed.as_str() => Some(false),
        _ => None,
    }
}

/// Whether a backup is in progress. One that waits for a person, for example because its name is taken, is not.
pub(crate) fn is_under_way(backup: &Backup) -> bool {
    let is_stalled = condition_of(backup, ConditionType::Stalled).is_some_and(|it| it.status == "True");
    ended(backup).is_none() && !is_stalled && backup.metadata.deletion_timestamp.is_none()
}

/// Returns when a backup was requested, by the API server's clock, which all backups share.
pub(crate) fn asked_at(backup: &Backup) -> Timestamp {
    backup.creation_timestamp().map(|time| time.0).unwrap_or_default()
}

/// Brings one `Backup` a step closer to its end. Idempotent: may be stopped at any line and run again.
pub(crate) async fn reconcile(resource: Arc<Backup>, context: Arc<Context>) -> Result<Action, ReconcileError> {
    let step = step(&resource, &context).await?;
    Ok(context.after_step(&*resource, step))
}

async fn step(resource: &Backup, context: &Context) -> Result<Step, ReconcileError> {
    let name = resource.name_any();
    let api = Api::<Backup>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default());
    // Read from the API server, because the watch may be stale.
    let current = api.get_opt(&name).await;
    let current = current.map_err(|source| ReconcileError::Read { what: format!("Backup {name}"), source })?;
    let Some(resource) = &current else { return Ok(Step::Done(Action::await_change())) };
    if resource.metadata.deletion_timestamp.is_some() {
        return let_go(resource, context).await;
    }
    if !finalizers::has(resource, BACKUP_FINALIZER) {
        // Add the finalizer before anything is archived, and again after `kubectl replace`. Otherwise deleting the
        // resource could leave its data in the archive.
        finalizers::add(resource, BACKUP_FINALIZER, context).await?;
        return Ok(Step::Done(Action::requeue(AT_ONCE)));
    }
    match ended(resource) {
        Some(true) => return verification::step(resource, context).await.map(Step::Done),
        Some(false) => return Ok(Step::Done(Action::await_change())),
        None => {}
    }
    let stage = match CheckedBackup::check(resource) {
        Ok(backup) => {
            let made_at = resource.creation_timestamp().map_or_else(Timestamp::now, |time| time.0);
            in_time(stage(resource, &backup, context).await?, has_begun(resource), since(made_at, Timestamp::now()))
        }
        Err(invalid) => Stage::Stuck(ferrymq_api::Reason::Invalid, invalid.to_string()),
    };
    status::publish(resource, &stage, context).await?;
    Ok(match stage {
        // It may be verified now.
        Stage::Complete(..) => Step::Done(Action::requeue(AT_ONCE)),
        Stage::Failed(_) => Step::Done(Action::await_change()),
        Stage::Runs(_) => Step::Done(Action::requeue(QUICK)),
        Stage::Stuck(..) | Stage::Waits(..) => Step::Waits,
    })
}

/// Fails a backup that has waited too long to start. A started backup has no such limit: it may take days on low
/// bandwidth, and the brokers abort it themselves if it makes no progress.
fn in_time(stage: Stage, has_begun: bool, age: Duration) -> Stage {
    match stage {
        Stage::Stuck(_, why) | Stage::Waits(_, why) if !has_begun && age > LIMIT => {
            Stage::Failed(format!("it was not begun within {} hours: {why}", LIMIT.as_secs() / 3600))
        }
        stage => stage,
    }
}

async fn stage(resource: &Backup, backup: &CheckedBackup, context: &Context) -> Result<Stage, ReconcileError> {
    use ferrymq_api::Reason;
    let (cluster, of) = cluster_state::read(&backup.namespace, &backup.cluster, context);
    match cluster.usable("Backup", &backup.cluster, &backup.namespace) {
        Ok(formed) if formed.paused => {
            return Ok(Stage::Waits(Reason::Paused, "the cluster is paused: nothing is begun until it is not".into()));
        }
        Ok(_) => {}
        Err(NotUsable::NotFound(why)) => return Ok(Stage::Stuck(Reason::ClusterNotFound, why)),
        Err(NotUsable::Going(why)) => return Ok(Stage::Waits(Reason::ClusterGoing, why)),
        Err(NotUsable::NotReady(why)) => return Ok(Stage::Waits(Reason::ClusterNotReady, why)),
    }
    let Some(of) = of.filter(|cluster| cluster.spec.backup.is_some()) else {
        let why = format!("MessageQueue {} has no spec.backup, which says where it is archived", backup.cluster);
        return Ok(Stage::Stuck(Reason::NotArchived, why));
    };
    if let Some(why) = line::why_it_waits(resource, &context.backups) {
        return Ok(Stage::Waits(Reason::Progressing, why));
    }
    let key = (backup.namespace.clone(), backup.cluster.clone());
    let uid = resource.uid();
    let request = BackupRequest { name: backup.name.clone(), made_for: uid.clone() };
    let ask = |client: AdminClient| {
        let request = request.clone();
        async move { client.back_up(&request).await }
    };
    let (pod, view) = match find_with_pod(&context.client, &key, recorded_id(&of), ask).await {
        Ok((pod, _, view)) => (pod, view),
        Err(LinkError::Reconcile(error)) => return Err(error),
        Err(error) => return Ok(Stage::Waits(Reason::ClusterNotReady, chain(&error))),
    };
    if view.made_for.is_some() && view.made_for != uid {
        let why = format!(
            "the archive has a backup {} already, which was made for another resource; give this one another name",
            backup.name
        );
        return Ok(Stage::Stuck(Reason::BackupNameTaken, why));
    }
    Ok(match view.state {
        BackupState::Running => Stage::Runs(view),
        BackupState::Completed => Stage::Complete(view, archive_mark::of_pod(&of, &pod)),
        BackupState::Failed => Stage::Failed(view.message),
    })
}

/// Handles deletion: applies the deletion policy to the archived data and removes the finalizer. The data stays if the
/// cluster or the whole namespace is gone or being deleted, since it is all that remains of the cluster. It also stays
/// if the cluster is no longer archived.
async fn let_go(resource: &Backup, context: &Context) -> Result<Step, ReconcileError> {
    if !finalizers::has(resource, BACKUP_FINALIZER) {
        return Ok(Step::Done(Action::await_change()));
    }
    if let Ok(backup) = CheckedBackup::check(resource)
        && backup.deletion_policy == BackupDeletionPolicy::Delete
        && !cluster_state::is_namespace_going(&backup.namespace, context).await?
        && let Err(why) = remove(resource, &backup, context).await?
    {
        let why = format!("the deletion waits: {why}");
        status::publish(resource, &Stage::Waits(ferrymq_api::Reason::ClusterNotReady, why), context).await?;
        return Ok(Step::Waits);
    }
    finalizers::drop(resource, BACKUP_FINALIZER, context).await?;
    Ok(Step::Done(Action::await_change()))
}

/// Asks a broker to remove the backup made for this exact resource. A resource that was refused because its name was
/// taken in the archive removes nothing. Returns the reason if the removal has to wait.
async fn remove(
    resource: &Backup,
    backup: &CheckedBackup,
    context: &Context,
) -> Result<Result<(), String>, ReconcileError> {
    let (cluster, of) = cluster_state::for_parting(&backup.namespace, &backup.cluster, context).await?;
    match cluster.parting(&backup.cluster) {
        Parting::Free => return Ok(Ok(())),
        Parting::Wait(why) => return Ok(Err(why)),
        Parting::Tell => {}
    }
    if of.as_ref().is_some_and(|cluster| cluster.spec.backup.is_none()) {
        // No broker knows any more where the archive is.
        return Ok(Ok(()));
    }
    let key = (backup.namespace.clone(), backup.cluster.clone());
    let removal = BackupRemoval { name: backup.name.clone(), made_for: resource.uid() };
    let ask = |client: AdminClient| {
        let removal = removal.clone();
        async move { client.remove_backup(&removal).await }
    };
    match find_with_pod(&context.client, &key, of.as_deref().and_then(recorded_id), ask).await {
        Ok((pod, ..)) => {
            let made_at = resource.status.as_ref().and_then(|status| status.archive.as_deref());
            let removed_at = of.and_then(|cluster| archive_mark::of_pod(&cluster, &pod));
            let (kind, reason, note) = removal_event(&backup.name, made_at, removed_at.as_deref());
            context.tell(resource, kind, reason, "Remove", note).await;
            Ok(Ok(()))
        }
        Err(LinkError::Reconcile(error)) => Err(error),
        Err(error) => Ok(Err(chain(&error))),
    }
}

/// Builds the event for a removal. `made_at` is the mark of the archive the backup was made in, `removed_at` that of
/// the brokers' current archive.
fn removal_event(name: &str, made_at: Option<&str>, removed_at: Option<&str>) -> (EventType, &'static str, String) {
    if made_at.zip(removed_at).is_some_and(|(then, now)| then != now) {
        let note = format!(
            "backup {name} was made at another destination, or of an earlier cluster, and may still be there: \
             `ferrymq ctl backup list` shows that. Delete its object below backups/ if it is not wanted"
        );
        return (EventType::Warning, "BackupLeft", note);
    }
    let note = format!("what backup {name} had in the archive is gone, but for what others need");
    (EventType::Normal, "BackupRemoved", note)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_not_said_to_be_gone_from_an_archive_that_the_brokers_have_no_more() {
        let reason = |made_at, removed_at| removal_event("nightly", made_at, removed_at).1;
        assert_eq!(reason(Some("first"), Some("second")), "BackupLeft");
        assert_eq!(reason(Some("first"), Some("first")), "BackupRemoved");
        assert_eq!(reason(None, Some("first")), "BackupRemoved");
    }

    #[test]
    fn what_is_not_begun_within_a_day_is_given_up_and_what_takes_longer_is_not() {
        let later = LIMIT + Duration::from_secs(1);
        let waits = Stage::Waits(ferrymq_api::Reason::Paused, "the cluster is paused".to_owned());
        assert_eq!(in_time(waits.clone(), false, LIMIT), waits);
        let given_up = "it was not begun within 24 hours: the cluster is paused";
        assert_eq!(in_time(waits.clone(), false, later), Stage::Failed(given_up.to_owned()));
        // Its cluster may be paused while it is made.
        assert_eq!(in_time(waits.clone(), true, later), waits);
        let runs = Stage::Runs(BackupView {
            name: "nightly".to_owned(),
            made_for: None,
            state: BackupState::Running,
            shards_done: 3,
            shards: 13,
            bytes: 1 << 40,
            began_at: 0,
            ended_at: None,
            message: "3 of 13 shards are in the archive".to_owned(),
        });
        assert_eq!(in_time(runs.clone(), false, later), runs);
    }
}
