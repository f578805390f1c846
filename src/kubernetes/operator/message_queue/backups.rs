//! A cluster's backups: creates the scheduled one that is due, applies retention, and reports the health of backups and
//! archive.

use std::{sync::Arc, time::Duration};

use ferrymq_admin_api::Phase;
use ferrymq_api::{
    Backup, BackupDeletionPolicy, BackupPlan, BackupSpec, BackupSummary, Cluster, ConditionType, MessageQueue, Reason,
};
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, PostParams, Preconditions},
    runtime::{events::EventType, reflector::ObjectRef},
};

use crate::{
    backup::{self, asked_at, is_under_way},
    context::Context,
    error::{ReconcileError, is_conflict},
    message_queue::{
        archive_mark,
        backup_reads::current_backups,
        condition_draft::ConditionDraft,
        dereference::{self, Observed},
        drills,
    },
    names::{self, SCHEDULED_LABEL},
    times::since,
};

/// How late a scheduled backup may be.
pub(super) const LATE: Duration = Duration::from_secs(3600);
/// How long the schedule waits for each of its backups that has not ended.
const WAITS_FOR_EACH: Duration = Duration::from_secs(24 * 3600);
/// How long confirmed data may wait to be archived.
const BEHIND: Duration = Duration::from_secs(60);
/// How many failed scheduled backups are kept regardless of age, to show what went wrong.
const FAILED_KEPT: usize = 3;
/// How many of the other failed backups are deleted at a time. A broker of an earlier build prunes the archive for
/// each.
const FAILED_AT_A_TIME: usize = 16;

/// Makes the backup that is due, and deletes those that are not to be kept.
pub(crate) async fn carry_out(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    now: Timestamp,
    context: &Context,
) -> Result<(), ReconcileError> {
    let (Some(plan), Some(backups)) = (&cluster.backup, &observed.backups) else { return Ok(()) };
    let api = Api::<Backup>::namespaced(context.client.clone(), &cluster.namespace);
    let began = resource.creation_timestamp().map_or(now, |time| time.0);
    let mut made = Ok(());
    if let Some(due) = due(plan, backups, began, now) {
        let backup = scheduled(cluster, due);
        let name = backup.name_any();
        match api.create(&PostParams::default(), &backup).await {
            Ok(_) => {
                let note = format!("backup {name} is made, as the schedule says");
                context.tell(resource, EventType::Normal, "BackupDue", "BackUp", note).await;
            }
            // It exists, but the watch has not reported it yet.
            Err(error) if is_conflict(&error) => {}
            Err(source) => made = Err(ReconcileError::Write { what: format!("Backup {name}"), source }),
        }
    }
    // A refusal does not block the later steps: retention may free the quota that is lacking.
    let outcome = made.and(drills::carry_out(resource, cluster, plan, backups, now, context).await);
    if surplus(plan, backups, now).is_empty() {
        return outcome;
    }
    if observed.is_kept {
        // The spec comes from the watch cache, and may by now retain more or be paused. Read it here: deferring to the
        // next reconcile would count as success, so every other attempt would forget a refused deletion.
        let current = dereference::current(context, &cluster.namespace, &cluster.name).await?;
        let living = current.filter(|it| it.uid() == resource.uid() && it.metadata.deletion_timestamp.is_none());
        if living.is_none_or(|it| it.spec != resource.spec) {
            context.snapshots.forget(&ObjectRef::from_obj(resource));
            return outcome;
        }
    }
    // The watch may lag: the backup that supersedes these may have been deleted, or have failed verification.
    let mut backups = current_backups(resource, context).await?;
    let going = surplus(plan, &backups, now);
    backups.retain(|backup| going.contains(&backup.name_any()));
    for backup in backups {
        let name = backup.name_any();
        let preconditions = Some(Preconditions { uid: backup.uid(), resource_version: backup.resource_version() });
        match api.delete(&name, &DeleteParams { preconditions, ..DeleteParams::default() }).await {
            Ok(_) => {
                let note = format!("backup {name} goes, as retention says");
                context.tell(resource, EventType::Normal, "BackupExpired", "Expire", note).await;
            }
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
            Err(source) => {
                return Err(ReconcileError::Write { what: format!("the deletion of Backup {name}"), source });
            }
        }
    }
    outcome
}

/// Returns the time of the backup that is due now: the latest scheduled time since the last backup was created.
fn due(plan: &BackupPlan, backups: &[Arc<Backup>], began: Timestamp, now: Timestamp) -> Option<Timestamp> {
    let schedule = plan.schedule.as_ref()?;
    // A backup with a future time was created while a clock was ahead, and must not halt the schedule.
    let made = backups.iter().filter_map(|backup| Some((scheduled_at(backup)?, &**backup)));
    let mut made: Vec<(Timestamp, &Backup)> = made.filter(|(at, _)| *at <= now).collect();
    made.sort_by_key(|(at, _)| std::cmp::Reverse(*at));
    let last = made.first().map_or(began, |(at, _)| *at);
    // A new backup would share bandwidth with the running ones. The wait is bounded because one may hang, and grows
    // with their number because each may take days.
    let under_way = made.iter().take_while(|(_, it)| is_under_way(it)).count();
    if since(last, now) < WAITS_FOR_EACH.saturating_mul(u32::try_from(under_way).unwrap_or(u32::MAX)) {
        return None;
    }
    let mut due = schedule.next_after(last).filter(|due| *due <= now)?;
    // Of the missed backups, only the latest is created.
    const MOST_MISSED: usize = 100_000;
    for _ in 0..MOST_MISSED {
        match schedule.next_after(due).filter(|next| *next <= now) {
            Some(next) => due = next,
            None => break,
        }
    }
    Some(due)
}

fn scheduled_at(backup: &Backup) -> Option<Timestamp> {
    let seconds = backup.labels().get(SCHEDULED_LABEL)?.parse().ok()?;
    Timestamp::from_second(seconds).ok()
}

fn scheduled(cluster: &Cluster, due: Timestamp) -> Backup {
    let name = format!("{}-{}", cluster.name, due.strftime("%Y%m%d-%H%M%S"));
    let spec = BackupSpec { cluster: cluster.name.clone(), deletion_policy: BackupDeletionPolicy::Delete };
    let mut labels = names::labels(cluster);
    labels.insert(SCHEDULED_LABEL.to_owned(), due.as_second().to_string());
    let mut backup = Backup::new(&name, spec);
    backup.metadata.labels = Some(labels);
    backup
}

fn completed_at(resource: &Backup) -> Option<Timestamp> {
    let is_complete = backup::ended(resource) == Some(true);
    resource.status.as_ref().filter(|_| is_complete)?.completion_time.as_ref().map(|time| time.0)
}

/// Returns the completed backups with their completion time by a broker's clock, most recently requested first.
pub(super) fn completed(backups: &[Arc<Backup>]) -> Vec<(Timestamp, &Backup)> {
    let mut all: Vec<_> = backups.iter().filter_map(|backup| Some((completed_at(backup)?, &**backup))).collect();
    all.sort_by_key(|(_, backup)| std::cmp::Reverse(asked_at(backup)));
    all
}

/// Returns when the backup after `last` was due, if it is overdue.
fn overdue(plan: &BackupPlan, last: &Backup, now: Timestamp) -> Option<Timestamp> {
    plan.schedule.as_ref()?.next_after(asked_at(last)).filter(|due| since(*due, now) > LATE)
}

/// Returns the scheduled backups that retention deletes. It always keeps the latest completed one, the latest good one,
/// those needed by a verification, and manual ones. While a backup is overdue, or there is no schedule, ages are
/// measured at the latest backup, so none expires while no backups are made or this machine's clock is ahead. Failed
/// backups are deleted along with a later one.
fn surplus(plan: &BackupPlan, backups: &[Arc<Backup>], now: Timestamp) -> Vec<String> {
    let mut completed = completed(backups);
    completed.retain(|(_, backup)| backup.metadata.deletion_timestamp.is_none());
    let last = completed.first().map(|(_, last)| *last);
    let aged_until =
        last.filter(|last| plan.schedule.is_none() || overdue(plan, last, now).is_some()).map_or(now, asked_at);
    let is_old = |backup: &Backup| plan.keep_for.is_some_and(|most| since(asked_at(backup), aged_until) > most);
    // Backups that failed verification are counted separately, so they neither displace good ones nor pile up.
    let (mut good, mut refused, mut has_later_good) = (0, 0, false);
    let (mut surplus, mut expired_until) = (Vec::new(), None);
    for (place, (_, it)) in completed.iter().enumerate() {
        let is_refused = backup::verified(it).is_some_and(|(_, restored)| !restored);
        // A new verification request clears the previous result from the status.
        let is_good = !is_refused && !backup::is_being_verified(it);
        if scheduled_at(it).is_some() {
            let too_many = plan.keep_last.is_some_and(|most| good >= most || (is_refused && refused >= most));
            let may_go = if is_refused { place > 0 } else { has_later_good };
            if may_go && (too_many || is_old(it)) && !drills::keeps(it, backups, now) {
                surplus.push(it.name_any());
                // A backup that failed verification may be deleted before older ones.
                expired_until = expired_until.or((!is_refused).then(|| asked_at(it)));
            } else if is_good {
                good += 1;
            } else if is_refused {
                refused += 1;
            }
        }
        has_later_good |= is_good;
    }
    surplus.extend(expired_until.into_iter().flat_map(|until| failed_before(until, backups)));
    surplus
}

/// Returns the failed scheduled backups to delete along with the backup requested at `until`. Not sooner, because
/// deletion prunes the archive, and another broker may have completed such a backup after all. By now it would expire
/// even if it were complete.
fn failed_before(until: Timestamp, backups: &[Arc<Backup>]) -> Vec<String> {
    let mut failed: Vec<_> = backups.iter().filter(|it| backup::ended(it) == Some(false)).collect();
    failed.retain(|it| scheduled_at(it).is_some() && it.metadata.deletion_timestamp.is_none());
    failed.sort_by_key(|it| asked_at(it));
    failed.truncate(failed.len().saturating_sub(FAILED_KEPT));
    failed.into_iter().filter(|it| asked_at(it) < until).take(FAILED_AT_A_TIME).map(|it| it.name_any()).collect()
}

/// Returns the backups relevant to the archive in the spec. Excludes those known to be in another archive, and those
/// that failed before one of these was requested. Schedule and retention use all backups.
fn of_this_archive(cluster: &Cluster, observed: &Observed, backups: &[Arc<Backup>]) -> Vec<Arc<Backup>> {
    let here = observed.resource.as_ref().and_then(|resource| archive_mark::of_spec(resource, cluster));
    let is_elsewhere = |it: &Backup| {
        let mark = it.status.as_ref().and_then(|status| status.archive.as_ref());
        mark.is_some() && mark != here.as_ref()
    };
    let last_elsewhere = backups.iter().filter(|it| is_elsewhere(it)).map(|it| asked_at(it)).max();
    let is_made_up_for =
        |it: &Backup| backup::ended(it) == Some(false) && last_elsewhere.is_some_and(|last| asked_at(it) <= last);
    backups.iter().filter(|it| !is_elsewhere(it) && !is_made_up_for(it)).cloned().collect()
}

/// Returns the backup summary for the status. If there is no backup, keeps `before` unless that may describe another
/// archive.
pub(crate) fn summary(cluster: &Cluster, observed: &Observed, before: Option<BackupSummary>) -> Option<BackupSummary> {
    let Some(all) = &observed.backups else { return before };
    let backups = of_this_archive(cluster, observed, all);
    summary_of(&backups).or(before.filter(|_| backups.len() == all.len()))
}

fn summary_of(backups: &[Arc<Backup>]) -> Option<BackupSummary> {
    let completed = completed(backups);
    let (last_time, last) = completed.first()?;
    let (oldest, _) = completed.last()?;
    let verified = backups.iter().filter_map(|it| backup::verified(it));
    Some(BackupSummary {
        last: last.name_any(),
        last_time: Time(*last_time),
        // It was completed somewhere within that second, and a restore to a time before that is refused.
        recoverable_from: Time(oldest.saturating_add(Duration::from_secs(1)).unwrap_or(*oldest)),
        verified_time: verified.filter(|(_, good)| *good).map(|(at, _)| Time(at)).max_by_key(|time| time.0),
    })
}

/// The conditions of a cluster that is archived.
pub(crate) fn judge(cluster: &Cluster, observed: &Observed, now: Timestamp) -> Vec<ConditionDraft> {
    let Some(plan) = &cluster.backup else { return Vec::new() };
    let Some(backups) = &observed.backups else {
        let message = "the API server has not said yet which backups there are".to_owned();
        let unknown =
            ConditionDraft { kind: ConditionType::BackupHealthy, status: None, reason: Reason::Unknown, message };
        return vec![unknown, archiving(cluster, observed)];
    };
    let mut verdicts =
        vec![healthy(plan, &of_this_archive(cluster, observed, backups), now), archiving(cluster, observed)];
    verdicts.extend(drills::judge(plan, backups, now));
    verdicts
}

fn healthy(plan: &BackupPlan, backups: &[Arc<Backup>], now: Timestamp) -> ConditionDraft {
    let says = |status, reason, message: String| ConditionDraft {
        kind: ConditionType::BackupHealthy,
        status,
        reason,
        message,
    };
    let completed = completed(backups);
    let last = completed.first();
    let failed = backups.iter().filter(|it| backup::ended(it) == Some(false));
    let failed = failed.max_by_key(|backup| backup.creation_timestamp().map(|time| time.0));
    if let Some(failed) = failed
        && last.is_none_or(|(_, last)| last.creation_timestamp() < failed.creation_timestamp())
    {
        let why = backup::condition_of(failed, ConditionType::Complete);
        let why = why.map(|condition| condition.message.clone()).unwrap_or_default();
        return says(Some(false), Reason::BackupFailed, format!("backup {} was given up: {why}", failed.name_any()));
    }
    let Some((_, last)) = last else {
        let next = plan.schedule.as_ref().and_then(|schedule| schedule.next_after(now));
        let next = next.map(|next| format!("; the next one is due at {}", next.strftime("%FT%TZ")));
        return says(None, Reason::NoBackup, format!("there is no backup yet{}", next.unwrap_or_default()));
    };
    if let Some(due) = overdue(plan, last, now) {
        let message =
            format!("a backup was due at {}, and the last one is {}", due.strftime("%FT%TZ"), last.name_any());
        return says(Some(false), Reason::BackupOverdue, message);
    }
    says(Some(true), Reason::BackupCompleted, format!("backup {} is in the archive", last.name_any()))
}

fn archiving(cluster: &Cluster, observed: &Observed) -> ConditionDraft {
    let kind = ConditionType::ContinuousArchiving;
    let says = |status, reason, message: String| ConditionDraft { kind, status, reason, message };
    let views: Vec<_> = observed
        .brokers
        .keys()
        // A broker beyond `replicas` leads shards until it is emptied.
        .filter(|ordinal| **ordinal < cluster.replicas || observed.serves(**ordinal))
        .filter_map(|ordinal| Some((names::pod(&cluster.name, *ordinal), observed.node(*ordinal)?.archive.as_ref()?)))
        .collect();
    let failing = views.iter().find_map(|(name, view)| Some((name, view.problem.as_ref()?)));
    if let Some((name, problem)) = failing {
        return says(Some(false), Reason::ArchiveUnreachable, format!("{name} archives nothing: {problem}"));
    }
    let last = observed.backups.as_ref().and_then(|backups| completed(backups).first().map(|(_, last)| *last));
    let secured = last.and_then(|backup| backup.status.as_ref()?.start_time.clone());
    let secured = secured.and_then(|time| u64::try_from(time.0.as_second()).ok()).unwrap_or(0);
    // The status has whole seconds. A backup that began just before a gap ended is also past the gap, because it waits
    // for the shard's log.
    let is_open = |at: u64| observed.backups.is_some() && at / 1000 > secured;
    let gap = views.iter().find(|(_, view)| view.last_gap_at.is_some_and(is_open));
    if let Some((name, _)) = gap {
        let message = format!(
            "the archive lacks something that {name} confirmed, as it was out of reach for too long, or is damaged: no \
             restore leads to a time in that gap; make a Backup, or wait for the next one"
        );
        return says(Some(false), Reason::ArchiveGap, message);
    }
    let behind = views.iter().find(|(_, view)| u128::from(view.lag_milliseconds) > BEHIND.as_millis());
    if let Some((name, _)) = behind {
        let message = format!("what {name} confirmed waits for more than {} s to be archived", BEHIND.as_secs());
        return says(Some(false), Reason::ArchiveBehind, message);
    }
    if let Some(message) = awaits_restart(cluster, observed) {
        return says(None, Reason::Unknown, message);
    }
    if views.is_empty() || views.iter().any(|(_, view)| !view.reached) {
        return says(None, Reason::Unknown, "not every broker has reached the archive yet".to_owned());
    }
    if let Some(shard) = unheard_shard(observed) {
        let message =
            format!("shard {shard} has no leader that answers, and only that one knows how far it is archived");
        return says(None, Reason::Unknown, message);
    }
    // Not False: that would persist and mask the only alert that signals an outage.
    let but = match views.iter().any(|(_, view)| view.writes_over) {
        true => {
            ", but the store ignores conditional writes (If-None-Match): a write that comes late can leave a hole that no \
             restore gets past; upgrade the store and restart the brokers, or give spec.backup another destination"
        }
        false => "",
    };
    says(Some(true), Reason::Archived, format!("what the brokers confirm is archived within seconds{but}"))
}

/// Returns a shard that no responding broker reports on. Each broker reports only the shards that it leads.
fn unheard_shard(observed: &Observed) -> Option<u32> {
    let answers = |leader: u64| observed.brokers.values().flatten().any(|node| node.node_id == Some(leader));
    observed.view.as_ref()?.shards.iter().find(|shard| !shard.leader.is_some_and(answers)).map(|shard| shard.id)
}

/// Returns a message naming a broker that does not archive to the spec's destination, if any. Each broker archives only
/// the shards that it leads.
fn awaits_restart(cluster: &Cluster, observed: &Observed) -> Option<String> {
    observed.pods.iter().find_map(|(ordinal, pod)| {
        let node = observed.node(*ordinal);
        let does = if node.is_some_and(|node| node.phase == Phase::Serving && node.archive.is_none()) {
            "has no archive"
        } else if observed.resource.as_ref().is_some_and(|resource| archive_mark::differs(resource, cluster, pod)) {
            "does not archive at spec.backup.destination"
        } else {
            return None;
        };
        Some(format!(
            "{} {does} until it is restarted, so the new archive lacks what the shards that it leads confirm; see status.plan for the \
             restarts that are to come",
            names::pod(&cluster.name, *ordinal)
        ))
    })
}

#[cfg(test)]
mod tests;
