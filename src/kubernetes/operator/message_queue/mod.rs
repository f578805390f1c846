//! A reconcile of a `MessageQueue`.

mod access;
pub(crate) mod act;
mod admitted;
pub(crate) mod apply;
pub(crate) mod archive_claims;
pub(crate) mod archive_mark;
mod asked_size;
mod backup_reads;
mod backups;
mod batches;
mod broker_reads;
mod budget_check;
pub(crate) mod build;
pub(crate) mod certificates;
pub(crate) mod claim_users;
mod condition_draft;
pub(crate) mod connections;
pub(crate) mod dereference;
mod drills;
pub(crate) mod endpoints;
mod event_reads;
mod eviction;
mod foreign;
pub(crate) mod forming;
mod going_volumes;
mod growth;
mod machine_reads;
pub(crate) mod machines;
mod majority;
mod orphans;
mod outgrown;
pub(crate) mod plan;
pub(crate) mod recipe;
mod reclaim;
pub(crate) mod refusals;
pub(crate) mod remembered;
pub(crate) mod restart;
mod room;
pub(crate) mod scale;
mod scaling;
mod scrubbing;
mod second_owner;
mod set_aside;
pub(crate) mod setback;
mod shrink;
pub(crate) mod snapshots;
pub(crate) mod stale_keys;
mod status;
mod stopping;
mod strays;
pub(crate) mod trial;
pub(crate) mod trouble;
mod unclaimed;
mod unformed;
mod unlabelled;
mod unnamed_image;
pub(crate) mod update;
mod validate;
mod virtual_hosts;
mod volumes;
mod widening;
mod writers;
mod zones;

pub(crate) use reclaim::let_go;
#[cfg(test)]
pub(crate) use status::{of as status_of, of_setback as status_of_setback};

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use ferrymq_api::{Cluster, ConditionType, MessageQueue, MessageQueueStatus, Reason};
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};
use kube::{
    ResourceExt,
    runtime::{controller::Action, events::EventType, reflector::ObjectRef},
};

use crate::{
    context::Context,
    error::{ReconcileError, chain},
    links::secret_text,
    message_queue::{
        act::Done,
        apply::Written,
        dereference::Observed,
        plan::Plan,
        restart::Restart,
        scale::Step,
        trouble::Trouble,
        validate::{Checked, Obstacle},
    },
    names,
    objects::{Kind, Object},
};

/// The reconcile interval of a healthy cluster. No watch reports what its brokers know about each other.
const SLOW: Duration = Duration::from_secs(10);

/// The reconcile interval while a change is in progress.
const QUICK: Duration = Duration::from_millis(700);

/// The delay if the cluster must be read again before the next action.
const AT_ONCE: Duration = Duration::from_millis(50);

/// The interval for a paused cluster without brokers. A watch reports when that changes.
const UNTOUCHED: Duration = Duration::from_secs(300);

/// The number of consecutive failures after which a transient error is reported.
const TOLD_FROM: u32 = 3;

/// The interval for a cluster that has made no progress for a while.
const STEADY: Duration = Duration::from_secs(4);

/// Brings one `MessageQueue` a step closer to its spec. Idempotent: may be stopped at any line and run again.
pub(crate) async fn reconcile(resource: Arc<MessageQueue>, context: Arc<Context>) -> Result<Action, ReconcileError> {
    let mut observed = match dereference::read(&resource, &context).await {
        Ok(observed) => observed,
        Err(error) => return Err(not_read(&resource, error, &context).await),
    };
    let key = ObjectRef::from_obj(&*resource);
    let mut done = Done::default();
    if let Some(resource) = &observed.resource {
        done.setback = reclaim::release(resource, &observed, &context).await;
    }
    done.setback = done.setback.take().or(reclaim::hold(&mut observed, &context).await);
    let living = observed.resource.as_ref().filter(|resource| resource.metadata.deletion_timestamp.is_none());
    let Some(resource) = living else {
        context.snapshots.forget(&key);
        context.backoff.went_on(&uid(&resource));
        // Owned objects are deleted with it. Volumes follow their own policy, which `let_go` applies.
        return Ok(Action::await_change());
    };
    let Checked { cluster, withheld } = match validate::check(resource, &observed) {
        Ok(checked) => checked,
        Err(obstacle) => return refuse(resource, &obstacle, &observed, &context).await,
    };
    // Pods use the objects of these names, whoever owns them. Other foreign objects are never advertised to clients.
    observed.objects.retain(|object, _| object.0.carries_pods() || !withheld.contains_key(object));
    done.setback = done.setback.take().or_else(|| withheld.values().next().map(Obstacle::trouble));
    let mut plan = plan::next(resource, &cluster, &observed, &context.settings, Timestamp::now());
    let made = certificates::make(&cluster, &observed, &plan.certificates, SystemTime::now())?;
    let mut objects = build::objects(&cluster, &plan, &observed, &made)?;
    objects.retain(|object| !withheld.contains_key(&(object.kind, object.name.clone())));
    if !cluster.paused {
        if outgrown::is_to_be_renewed(resource, &cluster, &observed, &plan, &context).await {
            plan.scale.step = Step::Retemplate;
        }
        if observed.is_kept && plan.takes_away(&objects, &observed) {
            // A watch may be late in reporting a reason not to, such as a deleted claim.
            context.snapshots.forget(&key);
            return Ok(Action::requeue(AT_ONCE));
        }
        match write_and_act(resource, &cluster, &observed, &plan, &objects, &context, &mut done).await {
            Ok(written) if !written.is_empty() => {
                report_renewals(resource, &cluster, &plan, &context).await;
                report_recreated(resource, &observed, &written, &context).await;
                // Read back what was just written before building on it.
                context.snapshots.forget(&key);
                let status = status::of(resource, &cluster, &observed, &plan, &done);
                publish(resource, status, &context).await?;
                return Ok(Action::requeue(AT_ONCE));
            }
            Ok(_) => {}
            Err(error) => {
                // Stale reads may have caused the failure, and a watch may be late in reporting the change.
                context.snapshots.forget(&key);
                done.setback = to_be_told(resource, &error, &context).or(done.setback);
                publish(resource, status::of(resource, &cluster, &observed, &plan, &done), &context).await?;
                return Err(error);
            }
        }
    }
    let status = status::of(resource, &cluster, &observed, &plan, &done);
    let next = if is_left_alone(&cluster, &observed) { UNTOUCHED } else { look_again(resource, &status, &plan, &done) };
    if next < SLOW {
        context.snapshots.forget(&key);
    }
    publish(resource, status, &context).await?;
    context.backoff.went_on(&uid(resource));
    Ok(Action::requeue(next))
}

/// Emits an event for each certificate that was just renewed.
async fn report_renewals(resource: &MessageQueue, cluster: &Cluster, plan: &Plan, context: &Context) {
    for note in plan.certificates.renewed(cluster) {
        context.tell(resource, EventType::Normal, "CertificateRenewed", "Renew", note).await;
    }
}

/// Writes the objects that differ or, if none does, takes the planned action. Returns what was written. If writing
/// fails, running brokers are still maintained.
async fn write_and_act(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    objects: &[Object],
    context: &Context,
    done: &mut Done,
) -> Result<Vec<Written>, ReconcileError> {
    // Do this first, whatever happens to the writes: withdrawing a listener's exposure must not wait.
    done.setback = orphans::remove(Kind::Service, resource, observed, objects, context).await.or(done.setback.take());
    let awaited = widening::awaited(&plan.listeners, objects, observed);
    let written = match apply::write(cluster, objects, &awaited, observed, context, &mut done.setback).await {
        Ok(written) => written,
        Err(error) => {
            act::look_after(resource, cluster, observed, plan, context, done).await;
            return Err(error);
        }
    };
    if written.is_empty() {
        // Without a policy, everybody could connect through a Service that has yet to be restricted.
        let policy_stays = cluster.network_policy.is_none()
            && widening::lagging(widening::Opening::ToEverybody, objects, observed).next().is_some();
        if !policy_stays {
            let refused = orphans::remove(Kind::NetworkPolicy, resource, observed, objects, context).await;
            done.setback = refused.or(done.setback.take());
        }
        act::carry_out(resource, cluster, observed, plan, context, done).await?;
    }
    Ok(written)
}

/// Emits events for objects that were missing from a running cluster.
async fn report_recreated(resource: &MessageQueue, observed: &Observed, written: &[Written], context: &Context) {
    let formation = resource.status.as_ref().and_then(|status| status.formation.as_ref());
    if !formation.is_some_and(|formation| formation.complete) {
        return;
    }
    for Written { title, .. } in written.iter().filter(|written| written.is_new) {
        let note = format!("{title} was not there, and is made");
        context.tell(resource, EventType::Normal, "ObjectMade", "Heal", note).await;
    }
    // Whoever removes the token may want a new one. None is generated: it may equally be an accident, and brokers would
    // not answer the operator until all are restarted.
    let name = names::token_secret(&resource.name_any());
    let had_token = observed.secret(&name).is_some_and(|secret| secret_text(&secret, names::TOKEN_FILE).is_some());
    let title = format!("{} {name}", Kind::Secret.as_str());
    if !had_token && written.iter().any(|written| written.title == title) {
        let note = format!(
            "{title} was emptied or deleted, and the token of before is put back; an operator that has started since makes \
             another, which brokers do not know. To change it, write another one into the Secret and restart all brokers \
             together; see \"After a leak\" in docs/operating.md"
        );
        context.tell(resource, EventType::Warning, "TokenPutBack", "Heal", note).await;
    }
}

fn uid(resource: &MessageQueue) -> String {
    resource.uid().unwrap_or_default()
}

/// Whether there is nothing to see of a cluster, and nothing to do.
fn is_left_alone(cluster: &Cluster, observed: &Observed) -> bool {
    cluster.paused && observed.stateful_set.is_none() && observed.pods.is_empty()
}

/// Returns when to reconcile again, unless a watch triggers it sooner.
fn look_again(resource: &MessageQueue, status: &MessageQueueStatus, plan: &Plan, done: &Done) -> Duration {
    if done.formation.is_some() || done.virtual_hosts == virtual_hosts::Outcome::RecordFirst {
        return AT_ONCE;
    }
    let holds = |kind: ConditionType| {
        status.conditions.iter().any(|condition| condition.type_ == kind.as_str() && condition.status == "True")
    };
    let scaling =
        !matches!(plan.scale.step, Step::None | Step::Refused { undo: None, .. } | Step::TooFull { undo: None, .. });
    let says = |kind: ConditionType, reason: Reason| {
        let mut conditions = status.conditions.iter();
        conditions.any(|condition| condition.type_ == kind.as_str() && condition.reason == reason.as_str())
    };
    let growing = says(ConditionType::StorageReady, Reason::VolumesGrowing)
        || says(ConditionType::StorageReady, Reason::VolumesShrinking);
    let restarting = scaling
        || growing
        || done.restarted.is_some()
        || done.restart_waits.is_some()
        || !matches!(plan.restart, Restart::None | Restart::Hold);
    // A restart may wait a long time in a healthy cluster, for example for somebody else's budget.
    let waits = done.restart_waits.is_some() && !scaling && !growing;
    if holds(ConditionType::Ready) && !waits {
        return if restarting { QUICK } else { SLOW };
    }
    // Back off when there is no progress, even during restarts: a bad image may stay for a weekend.
    let since = status.conditions.iter().find(|condition| condition.type_ == ConditionType::Ready.as_str());
    let since = since.map(|condition| condition.last_transition_time.0);
    let since = since.or_else(|| resource.creation_timestamp().map(|time| time.0));
    let waited = since.map_or(0, |since| Timestamp::now().as_second() - since.as_second());
    match waited {
        ..=120 => QUICK,
        121..=900 => STEADY,
        _ => SLOW,
    }
}

/// Writes the status if it changed, and emits an event for a new reason.
async fn publish(resource: &MessageQueue, new: MessageQueueStatus, context: &Context) -> Result<(), ReconcileError> {
    let old = resource.status.clone().unwrap_or_default();
    if old == new {
        return Ok(());
    }
    if !status::differs_but_for_counters(&old, &new) && !context.counters_are_due(&uid(resource)) {
        return Ok(());
    }
    const TOLD: [ConditionType; 3] = [ConditionType::Ready, ConditionType::Stalled, ConditionType::ScaleComplete];
    let [ready, stalled, scale] = TOLD.map(|kind| says(&new, kind));
    let [was_ready, was_stalled, was_scale] = TOLD.map(|kind| says(&old, kind));
    let written = status::write(resource, new, context).await?;
    let stalls = stalled.as_ref().is_some_and(|stalled| stalled.status == "True");
    let is_new = |now: &Condition, before: &Option<Condition>| {
        before.as_ref().is_none_or(|before| (&before.reason, &before.status) != (&now.reason, &now.status))
    };
    if let Some(now) = ready.as_ref().filter(|now| is_new(now, &was_ready)) {
        let kind = if stalls { EventType::Warning } else { EventType::Normal };
        context.tell(&written, kind, &now.reason, "Reconcile", now.message.clone()).await;
        if now.reason == Reason::AllServing.as_str() {
            budget_check::warn(&written, context).await;
        }
    }
    let told = ready.map(|ready| ready.reason);
    if let Some(now) = stalled.filter(|now| stalls && Some(&now.reason) != told.as_ref() && is_new(now, &was_stalled)) {
        context.tell(&written, EventType::Warning, &now.reason, "Reconcile", now.message).await;
    }
    if let Some(now) = scale.filter(|now| was_scale.as_ref().is_some_and(|before| before.reason != now.reason)) {
        let refused = now.reason == Reason::ScaleDownRefused.as_str();
        let kind = if refused { EventType::Warning } else { EventType::Normal };
        context.tell(&written, kind, &now.reason, "Scale", now.message).await;
    }
    Ok(())
}

fn says(status: &MessageQueueStatus, kind: ConditionType) -> Option<Condition> {
    status.conditions.iter().find(|condition| condition.type_ == kind.as_str()).cloned()
}

async fn refuse(
    resource: &MessageQueue,
    obstacle: &Obstacle,
    observed: &Observed,
    context: &Context,
) -> Result<Action, ReconcileError> {
    let mut trouble = obstacle.trouble();
    let mut done = Done::default();
    act::look_after_users(resource, observed, context, &mut done).await;
    let told = status::credentials_told(resource, observed, &done);
    if let Some(setback) = done.setback {
        trouble.message = format!("{}; besides, {}", trouble.message, setback.message);
    }
    let status = MessageQueueStatus { credentials_version: told, ..status::of_obstacle(resource, observed, trouble) };
    publish(resource, status, context).await?;
    context.backoff.went_on(&uid(resource));
    Ok(Action::requeue(SLOW))
}

/// Returns what the status should say about an error: at once if it needs a person, and after a while if it is
/// transient but persists.
fn to_be_told(resource: &MessageQueue, error: &ReconcileError, context: &Context) -> Option<Trouble> {
    let before = context.backoff.failures(&uid(resource)).map_or(0, |(failures, _)| failures);
    setback::of(error).filter(|setback| setback.stalls || before + 1 >= TOLD_FROM)
}

/// Handles a failure to read the cluster. The status keeps the last known state.
async fn not_read(resource: &MessageQueue, error: ReconcileError, context: &Context) -> ReconcileError {
    if let Some(setback) = to_be_told(resource, &error, context) {
        let status = status::of_setback(resource, &setback);
        if let Err(error) = publish(resource, status, context).await {
            tracing::debug!(error = %chain(&error), "what the API server does not give cannot be said either");
        }
    }
    error
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fixture::{cluster, plan, resource};

    #[test]
    fn restarts_that_have_stopped_for_long_cost_no_more_than_all_else_that_waits() {
        let spec = "{storage: {size: 1Gi}}";
        let plan = Plan { restart: Restart::Wait("orders-2 must serve again".to_owned()), ..plan(&cluster(spec)) };
        let done = Done { restart_waits: Some("orders-2 must serve again".to_owned()), ..Done::default() };
        let next = |ready: &str, since: &str| {
            let ready =
                json!({"type": "Ready", "status": ready, "reason": "", "message": "", "lastTransitionTime": since});
            let status: MessageQueueStatus = serde_json::from_value(json!({"conditions": [ready]})).unwrap();
            look_again(&resource(spec), &status, &plan, &done)
        };
        for ready in ["True", "False"] {
            assert_eq!(next(ready, &Timestamp::now().to_string()), QUICK);
            assert_eq!(next(ready, "2020-01-01T00:00:00Z"), SLOW, "twenty calls a second, for each such cluster");
        }
    }
}
