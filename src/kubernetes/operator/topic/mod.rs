//! A reconcile of a `Topic`.

mod apply;
mod attributes;
mod dereference;
mod farewell;
mod heirs;
mod leftovers;
mod moves;
mod namespaces;
mod plan;
mod queue_type;
mod status;

pub(crate) use dereference::{is_neighbour, successors, wanting_queues};
pub(crate) use namespaces::Namespaces;
pub(crate) use status::is_to_be_looked_at;
#[cfg(test)]
pub(crate) use {plan::Plan as TopicPlan, status::of as status_of};

use std::{sync::Arc, time::Duration};

use ferrymq_api::{CheckedTopic, DeletionPolicy, Topic};
use kube::runtime::controller::Action;

use crate::{
    cluster_state::Parting,
    context::{Context, Step},
    error::ReconcileError,
    finalizers,
    names::TOPIC_FINALIZER,
    topic::{dereference::Observed, plan::Plan},
};

/// The requeue delay for a topic that is in sync. It can be long, because brokers report changes.
const SLOW: Duration = Duration::from_secs(300);

/// The requeue delay after a write to the resource, unless the watch reports the write sooner.
const QUICK: Duration = Duration::from_secs(1);

/// Brings one `Topic` a step closer to its spec, or handles its deletion. Idempotent: may be stopped at any line and
/// run again.
pub(crate) async fn reconcile(resource: Arc<Topic>, context: Arc<Context>) -> Result<Action, ReconcileError> {
    let step = step(&resource, &context).await?;
    Ok(context.after_step(&*resource, step))
}

async fn step(resource: &Topic, context: &Context) -> Result<Step, ReconcileError> {
    if resource.metadata.deletion_timestamp.is_some() {
        return let_go(resource, context).await;
    }
    let is_held = finalizers::has(resource, TOPIC_FINALIZER);
    if !is_held && status::tells_of_a_topic(resource) {
        return hold(resource, context).await;
    }
    let topic = match CheckedTopic::check(resource) {
        Ok(topic) => topic,
        Err(invalid) => {
            status::publish(resource, None, &Plan::Invalid(invalid.to_string()), context).await?;
            return Ok(Step::Done(Action::requeue(SLOW)));
        }
    };
    let observed = dereference::read(&topic, context).await;
    let plan = plan::next(&topic, &observed);
    if !is_held && plan.needs_finalizer(&topic, &observed) {
        return hold(resource, context).await;
    }
    let plan = moves::checked(plan, &topic, &observed, context);
    let outcome = apply::carry_out(resource, &topic, &observed, plan, context).await;
    let settled = status::publish(resource, Some(&topic), &outcome, context).await?;
    Ok(if settled { Step::Done(Action::requeue(SLOW)) } else { Step::Waits })
}

/// Adds the finalizer. This happens before anything is created in the broker, and again after `kubectl replace`
/// regardless of other problems. Otherwise deleting the resource could leave its topic behind.
async fn hold(resource: &Topic, context: &Context) -> Result<Step, ReconcileError> {
    finalizers::add(resource, TOPIC_FINALIZER, context).await?;
    Ok(Step::Done(Action::requeue(QUICK)))
}

/// Handles deletion: applies the deletion policy to the topic and removes the finalizer. If the cluster or the whole
/// namespace is gone or being deleted, there is nothing to do or wait for.
async fn let_go(resource: &Topic, context: &Context) -> Result<Step, ReconcileError> {
    if !finalizers::has(resource, TOPIC_FINALIZER) {
        return Ok(Step::Done(Action::await_change()));
    }
    // The brokers identify the topic by its name, which is unchanged even if the rest of the spec has become invalid.
    let mut named = resource.clone();
    (named.spec.mirrors, named.spec.partitions, named.spec.retention) = (None, 0, None);
    (named.spec.bindings, named.spec.queues) = (Vec::new(), Vec::new());
    let Ok(mut topic) = CheckedTopic::check(&named) else {
        finalizers::drop(resource, TOPIC_FINALIZER, context).await?;
        return Ok(Step::Done(Action::await_change()));
    };
    let observed: Observed = dereference::for_removal(resource, &topic, context).await?;
    // Reread from the API server: while the deletion waited, the policy may have changed or the finalizer been removed.
    let current = match observed.cluster.parting(&topic.cluster) {
        Parting::Tell => finalizers::current(resource, TOPIC_FINALIZER, context).await?,
        Parting::Free | Parting::Wait(_) => Some(resource.clone()),
    };
    // Heirs come from the watch. Until it has reported the current policy, it may also lack an heir that was created
    // earlier.
    let watched = resource.spec.deletion_policy;
    let deletes_more = |it: &Topic| match it.spec.deletion_policy {
        DeletionPolicy::Retain => false,
        DeletionPolicy::DeleteIfEmpty => watched == DeletionPolicy::Retain,
        DeletionPolicy::Delete => watched != DeletionPolicy::Delete,
    };
    if current.as_ref().is_some_and(deletes_more) {
        return Ok(Step::Waits);
    }
    let Some(resource) = &current else {
        return Ok(Step::Done(Action::await_change()));
    };
    topic.deletion_policy = resource.spec.deletion_policy;
    match apply::remove(resource, &topic, &observed, context).await? {
        None => {
            finalizers::drop(resource, TOPIC_FINALIZER, context).await?;
            Ok(Step::Done(Action::await_change()))
        }
        Some(waits) => {
            status::publish(resource, Some(&topic), &waits, context).await?;
            Ok(Step::Waits)
        }
    }
}
