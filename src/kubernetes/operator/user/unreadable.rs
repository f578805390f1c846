//! A `User` that this version of the operator cannot read. Its deletion needs only three fields of its spec, and does not wait for
//! the others: whoever has its password would get in so long.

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

/// What of a spec says which user it is, and whether that goes with its resource.
const NEEDED: [&str; 3] = ["cluster", "name", "deletionPolicy"];

/// Reconciles a `User`, removes the user of one that cannot be read and is deleted, or says that it cannot be read.
pub(crate) async fn reconcile_watched(
    mut watched: Arc<Watched<User>>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    let is_deleted = watched.meta().deletion_timestamp.is_some() && finalizers::has(&*watched, USER_FINALIZER);
    if is_deleted && watched.readable().is_none() {
        // No user goes by a policy that only the watch still has.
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

/// As much of a resource as the removal of its user needs. None unless the policy is `Delete`: a user that is retained is first
/// told its last edit, which takes all of the spec.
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
