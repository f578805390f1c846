//! A reconcile of a `User`.

mod apply;
mod binding;
mod dereference;
mod holders;
mod links;
mod orphans;
mod plan;
mod status;
mod unreadable;
mod withheld;

pub(crate) use holders::Holders;
pub(crate) use links::UserLinks;
pub(crate) use orphans::{NextLooks, remove_orphans};
pub(crate) use unreadable::reconcile_watched;

use std::{sync::Arc, time::Duration};

use ferrymq_api::{CheckedUser, User, UserDeletionPolicy};
use kube::runtime::controller::Action;

use crate::{
    cluster_state::ClusterState,
    context::{Context, Step},
    error::ReconcileError,
    finalizers,
    message_queue::setback,
    names::USER_FINALIZER,
    user::{dereference::Observed, plan::Plan},
};

/// The requeue delay for a user that is in sync. It can be long, because watches report changes to its dependencies.
const SLOW: Duration = Duration::from_secs(300);

/// The requeue delay right after a write.
const AT_ONCE: Duration = Duration::from_millis(20);

/// Brings one `User` a step closer to its spec, or handles its deletion. Idempotent: may be stopped at any line and run
/// again.
pub(crate) async fn reconcile(resource: Arc<User>, context: Arc<Context>) -> Result<Action, ReconcileError> {
    let step = step(&resource, &context).await?;
    Ok(context.after_step(&*resource, step))
}

async fn step(resource: &User, context: &Context) -> Result<Step, ReconcileError> {
    let Some(resource) = dereference::current(resource, context).await? else {
        return Ok(Step::Done(Action::await_change()));
    };
    if resource.metadata.deletion_timestamp.is_some() {
        return let_go(&resource, context).await;
    }
    let is_held = finalizers::has(&resource, USER_FINALIZER);
    if !is_held && status::tells_of_a_user(&resource) {
        return hold(&resource, context).await;
    }
    let user = match CheckedUser::check(&resource) {
        Ok(user) => user,
        Err(invalid) => {
            status::publish(&resource, None, &Plan::Invalid(invalid.to_string()), context).await?;
            return follow_password(&resource, context).await;
        }
    };
    let observed = dereference::read(&user, context).await?;
    let Some((plan, refusal)) = bind(&resource, &user, &observed, context).await? else {
        return Ok(Step::Done(Action::requeue(AT_ONCE)));
    };
    if !is_held && plan.needs_finalizer(&user, &observed) {
        return hold(&resource, context).await;
    }
    let outcome = apply::carry_out(&resource, &user, &observed, plan, context).await;
    let outcome = plan::awaiting_hosts(outcome, &user, &observed);
    let settled = status::publish(&resource, Some(&user), &outcome, context).await?;
    if let Some(error) = refusal {
        return Err(error);
    }
    Ok(if settled { Step::Done(Action::requeue(SLOW)) } else { Step::Waits })
}

/// Adds the finalizer. This happens before anything is created in the broker, and again after `kubectl replace`
/// regardless of other problems. Otherwise deleting the resource could leave its user behind.
async fn hold(resource: &User, context: &Context) -> Result<Step, ReconcileError> {
    finalizers::add(resource, USER_FINALIZER, context).await?;
    Ok(Step::Done(Action::requeue(AT_ONCE)))
}

/// Writes the client Secret if needed, and then returns `None`. Otherwise returns the plan, along with the error if the
/// write failed.
async fn bind(
    resource: &User,
    user: &CheckedUser,
    observed: &Observed,
    context: &Context,
) -> Result<Option<(Plan, Option<ReconcileError>)>, ReconcileError> {
    match plan::next(user, observed) {
        Plan::WriteBinding(secret) => {
            let Err(error) = apply::write_binding(resource, user, &secret, observed, context).await else {
                return Ok(None);
            };
            // Somebody just wrote the Secret, perhaps with another password, so reread it first.
            let is_overtaken = error.is_conflict() && context.backoff.failures(&user.uid).is_none();
            let Some(trouble) = setback::of(&error).filter(|_| !is_overtaken) else { return Err(error) };
            Ok(Some((plan::despite(user, observed, Plan::BindingRefused(trouble)), Some(error))))
        }
        plan => Ok(Some((plan, None))),
    }
}

/// Handles an invalid spec. If only the permissions are invalid, an existing user keeps its old permissions but gets
/// its new password: replacing a leaked password cannot wait.
async fn follow_password(resource: &User, context: &Context) -> Result<Step, ReconcileError> {
    let rest = Step::Done(Action::requeue(SLOW));
    let Some(user) = without_permissions(resource) else { return Ok(rest) };
    let observed = dereference::read(&user, context).await?;
    if plan::has_it(&user, &observed) && !finalizers::has(resource, USER_FINALIZER) {
        return hold(resource, context).await;
    }
    let Some(user) = plan::as_permitted(&user, &observed) else {
        let is_silent = matches!(observed.cluster, ClusterState::Formed(_)) && observed.link.is_none();
        return Ok(if is_silent { Step::Waits } else { rest });
    };
    let Some((plan, refusal)) = bind(resource, &user, &observed, context).await? else {
        return Ok(Step::Done(Action::requeue(AT_ONCE)));
    };
    let outcome = apply::carry_out(resource, &user, &observed, plan, context).await;
    if let Some(error) = refusal {
        return Err(error);
    }
    Ok(if outcome.is_settled() { rest } else { Step::Waits })
}

/// Returns the user without its permissions, tags and limits, if the rest is valid.
fn without_permissions(resource: &User) -> Option<CheckedUser> {
    let mut named = resource.clone();
    named.spec.tags.clear();
    named.spec.permissions.clear();
    (named.spec.topic_permissions, named.spec.limits) = (Vec::new(), None);
    CheckedUser::check(&named).ok()
}

/// Handles deletion: applies the deletion policy to the user and removes the finalizer. If the cluster or the whole
/// namespace is gone or being deleted, there is nothing to do or wait for.
async fn let_go(resource: &User, context: &Context) -> Result<Step, ReconcileError> {
    if !finalizers::has(resource, USER_FINALIZER) {
        return Ok(Step::Done(Action::await_change()));
    }
    // The password works until the brokers are informed, even if the spec has become invalid since the user was
    // declared. Its cluster and name are unchanged.
    let mut named = resource.clone();
    named.spec.tags.clear();
    (named.spec.permissions, named.spec.password_secret) = (Vec::new(), None);
    (named.spec.topic_permissions, named.spec.limits) = (Vec::new(), None);
    if let Ok(user) = CheckedUser::check(&named) {
        let mut observed = dereference::for_removal(&user, context).await?;
        let mut waits = None;
        if user.deletion_policy == UserDeletionPolicy::Retain && plan::has_it(&user, &observed) {
            waits = declare_last_edit(resource, &mut observed, context).await?;
        }
        if waits.is_none() {
            waits = apply::remove(resource, &user, &observed, context).await;
        }
        if let Some(waits) = waits {
            status::publish(resource, Some(&user), &waits, context).await?;
            return Ok(Step::Waits);
        }
    }
    finalizers::drop(resource, USER_FINALIZER, context).await?;
    Ok(Step::Done(Action::await_change()))
}

/// Declares the password and permissions of a user that is about to be released, since nothing would do so later.
/// Returns why the resource must stay for now. It waits only for brokers that cannot accept the change now, never for
/// something that a person would have to fix.
async fn declare_last_edit(
    resource: &User,
    observed: &mut Observed,
    context: &Context,
) -> Result<Option<Plan>, ReconcileError> {
    let checked = CheckedUser::check(resource).ok();
    let Some(user) = checked.or_else(|| plan::as_permitted(&without_permissions(resource)?, observed)) else {
        return Ok(None);
    };
    dereference::read_password(&user, context, observed).await?;
    // Plan as if the client Secret could not be written: it is deleted with the resource, so a password generated now
    // would be lost.
    let plan = plan::despite(&user, observed, Plan::Settled);
    Ok(match apply::carry_out(resource, &user, observed, plan, context).await {
        Plan::ClusterNotReady(why) => Some(apply::deletion_waits(&why)),
        Plan::Invalid(why) | Plan::VirtualHostNotFound(why) => {
            tracing::warn!(cluster = %user.cluster, user = %user.name, %why, "a retained user keeps the permissions of before");
            None
        }
        _ => None,
    })
}
