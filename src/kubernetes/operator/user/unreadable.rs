//! A `User` that this version of the operator cannot parse. Its deletion needs only three fields of the spec and does
//! not wait for the others, because the password would keep working meanwhile.

use std::sync::Arc;

use ferrymq_api::{User, UserDeletionPolicy, UserSpec, UserStatus};
use kube::{Resource, runtime::controller::Action};
use serde_json::Value;

use crate::{
    context::Context,
    error::ReconcileError,
    finalizers,
    names::USER_FINALIZER,
    user::{let_go, reconcile},
    watched::{Unreadable, Watched, say_unreadable},
};

/// The spec fields that identify the user and say whether it is deleted with its resource.
const NEEDED: [&str; 3] = ["cluster", "name", "deletionPolicy"];

/// Reconciles a readable `User`. For an unreadable one, removes its user if it is being deleted, or else reports that
/// it is unreadable.
pub(crate) async fn reconcile_watched(
    mut watched: Arc<Watched<User>>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    let is_deleted = watched.meta().deletion_timestamp.is_some() && finalizers::has(&*watched, USER_FINALIZER);
    if is_deleted && watched.readable().is_none() {
        // Reread the resource, so that no user is removed under a stale policy from the watch.
        let Some(current) = finalizers::current(&*watched, USER_FINALIZER, &context).await? else {
            return Ok(Action::await_change());
        };
        watched = Arc::new(current);
    }
    let unreadable = match &*watched {
        Watched::Readable(resource) => return reconcile(Arc::clone(resource), context).await,
        Watched::Unreadable(unreadable) => Arc::clone(unreadable),
    };
    let Some(resource) = to_be_removed(&unreadable).filter(|_| is_deleted) else {
        return say_unreadable(&*watched, &unreadable, &context).await;
    };
    let step = let_go(&resource, &context).await?;
    Ok(context.after_step(&resource, step))
}

/// Returns the part of a resource needed to remove its user. `None` unless the policy is `Delete`: retaining a user
/// first declares its last edit, which needs the whole spec.
fn to_be_removed(unreadable: &Unreadable) -> Option<User> {
    let mut fields = unreadable.spec.as_object()?.clone();
    fields.retain(|field, _| NEEDED.contains(&field.as_str()));
    let spec: UserSpec = serde_json::from_value(Value::Object(fields)).ok()?;
    if spec.deletion_policy != UserDeletionPolicy::Delete {
        return None;
    }
    let status = UserStatus {
        observed_generation: unreadable.observed_generation,
        binding: None,
        conditions: unreadable.conditions.clone(),
    };
    Some(User { metadata: unreadable.metadata.clone(), spec, status: Some(status) })
}
