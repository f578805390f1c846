//! Applies changes to a user: writes its Secret, and calls the broker's admin API.

use ferrymq_admin_api::{CallError, Reason as Refusal, UserDeclaration, UserRemoval, UserView};
use ferrymq_api::{CheckedUser, User, UserDeletionPolicy};
use k8s_openapi::api::core::v1::Secret;
use kube::{ResourceExt, runtime::events::EventType};

use crate::{
    cluster_state::Parting,
    context::Context,
    error::{ReconcileError, chain},
    message_queue,
    objects::{Kind, Object},
    user::{
        dereference::Observed,
        links::UserLink,
        orphans::lost_owner,
        plan::{Declare, Plan, Why, has_it, only_password},
    },
};

/// Writes the Secret for the user's clients.
pub(crate) async fn write_binding(
    resource: &User,
    user: &CheckedUser,
    secret: &Secret,
    observed: &Observed,
    context: &Context,
) -> Result<(), ReconcileError> {
    let object = Object::new(Kind::Secret, secret.name_any(), secret)?;
    let there = match &observed.binding {
        Some(there) => Some(
            serde_json::to_value(there).map_err(|source| ReconcileError::Serialize { what: object.title(), source })?,
        ),
        None => None,
    };
    message_queue::apply::one(&user.namespace, &object, there.as_ref(), context).await?;
    let note = format!("{} has what clients of user {} need", object.title(), user.name);
    context.tell(resource, EventType::Normal, "SecretWritten", "Bind", note).await;
    Ok(())
}

/// Carries out a `Declare` plan and returns the outcome. Returns any other plan unchanged.
pub(crate) async fn carry_out(
    resource: &User,
    user: &CheckedUser,
    observed: &Observed,
    plan: Plan,
    context: &Context,
) -> Plan {
    let Plan::Declare(declare) = plan else { return plan };
    let Some(link) = &observed.link else { return Plan::ClusterNotReady(observed.silence.clone()) };
    let outcome = declare_whole(user, link, &declare).await;
    context.user_links.forget(&user.namespace, &user.cluster);
    match outcome {
        Ok(()) => {
            let (name, cluster) = (&user.name, &user.cluster);
            let (reason, note) = match declare.why {
                Why::New => ("UserDeclared", format!("cluster {cluster} has user {name} as it is asked for")),
                Why::Password => ("PasswordChanged", format!("user {name} of cluster {cluster} has its new password")),
                Why::Permissions => {
                    ("PermissionsChanged", format!("user {name} of cluster {cluster} has its new permissions"))
                }
            };
            context.tell(resource, EventType::Normal, reason, "Declare", note).await;
            declare.then
        }
        Err(outcome) => {
            if matches!(outcome, Plan::Invalid(_) | Plan::VirtualHostNotFound(_) | Plan::BrokersTooOld)
                && let Some(declaration) = only_password(user, observed, &declare.declaration)
            {
                send_password(resource, user, link, &declaration, context).await;
            }
            outcome
        }
    }
}

/// Updates the password of a user whose permissions were refused. The status still reports that refusal, and the full
/// declaration is retried.
async fn send_password(
    resource: &User,
    user: &CheckedUser,
    link: &UserLink,
    declaration: &UserDeclaration,
    context: &Context,
) {
    let (name, cluster) = (&user.name, &user.cluster);
    let outcome = link.client.declare_user(declaration).await;
    context.user_links.forget(&user.namespace, cluster);
    match outcome {
        Ok(_) => {
            let note = format!("user {name} of cluster {cluster} has its new password, and the permissions of before");
            context.tell(resource, EventType::Normal, "PasswordChanged", "Declare", note).await;
        }
        Err(error) => tracing::warn!(%cluster, user = %name, error = %chain(&error), "the old password still counts"),
    }
}

/// Declares a user with its restrictions or not at all. An old broker would ignore them, and let the user do more than
/// the spec allows. Such a broker is detected by its lack of the virtual host list, which came in the same version.
async fn declare_whole(user: &CheckedUser, link: &UserLink, declare: &Declare) -> Result<(), Plan> {
    let restrictions = &declare.declaration.restrictions;
    if !restrictions.is_empty() {
        match link.client.virtual_hosts().await {
            Ok(_) | Err(CallError::TooLarge { .. }) => {}
            Err(CallError::Refused(refusal)) if refusal.reason == Refusal::NotFound => return Err(Plan::BrokersTooOld),
            Err(error) => return Err(refused(user, &error)),
        }
    }
    let view = declare_user(user, link, declare).await.map_err(|error| refused(user, &error))?;
    let (taken, tags) = view.declared.map(|declared| (declared.restrictions, declared.tags)).unwrap_or_default();
    if taken != *restrictions {
        return Err(Plan::BrokersTooOld);
    }
    // Tags only add rights, so the rest of the declaration may be in force without them.
    if tags == declare.declaration.tags { Ok(()) } else { Err(Plan::TagsIgnored) }
}

async fn declare_user(user: &CheckedUser, link: &UserLink, declare: &Declare) -> Result<UserView, CallError> {
    if let Some(stale) = &declare.stale_owner {
        // The user was created by a resource that is gone, and was not retained. Only removal closes its connections,
        // which would otherwise get this resource's permissions. If the declaration then fails, nobody can log in. If
        // this resource owns the user by now, nothing is removed.
        link.client.remove_user(&removal(user, stale, true)).await?;
    }
    link.client.declare_user(&declare.declaration).await
}

fn refused(user: &CheckedUser, error: &CallError) -> Plan {
    let said = chain(error);
    match error.refusal().map(|refusal| refusal.reason) {
        Some(Refusal::Owned | Refusal::Incompatible) => Plan::Conflict(said),
        Some(Refusal::Invalid) => Plan::Invalid(said),
        Some(Refusal::NotFound) => Plan::VirtualHostNotFound(said),
        _ => Plan::ClusterNotReady(format!("cluster {} does not take the user now: {said}", user.cluster)),
    }
}

fn removal(user: &CheckedUser, owner: &str, delete: bool) -> UserRemoval {
    UserRemoval { name: user.name.clone(), owner_uid: owner.to_owned(), delete }
}

fn owner_that_is_gone(observed: &Observed) -> Option<String> {
    lost_owner(observed.view.as_ref()?, |uid| observed.living.iter().any(|it| it == uid))
}

async fn remove_user(user: &CheckedUser, observed: &Observed, link: &UserLink, delete: bool) -> Result<(), CallError> {
    // If this resource has not taken the user over yet, a removal under its own uid would succeed and do nothing. Never
    // release a user on behalf of another owner: that owner's password would stay valid for ever.
    if delete
        && observed.rival.is_none()
        && let Some(lost) = owner_that_is_gone(observed)
    {
        link.client.remove_user(&removal(user, &lost, true)).await?;
    }
    link.client.remove_user(&removal(user, &user.uid, delete)).await
}

/// Returns the plan that reports a deletion that has to wait.
pub(crate) fn deletion_waits(why: &str) -> Plan {
    Plan::ClusterNotReady(format!("the deletion waits: {why}"))
}

/// Applies the deletion policy to a user. Returns why the resource must stay for now, or `None` if it may be deleted.
pub(crate) async fn remove(
    resource: &User,
    user: &CheckedUser,
    observed: &Observed,
    context: &Context,
) -> Option<Plan> {
    let delete = user.deletion_policy == UserDeletionPolicy::Delete;
    // Wait for a retained user too: while a deleted resource still owns it, it counts as an orphan to be removed.
    let waits = |why: &str| Some(deletion_waits(why));
    match observed.cluster.parting(&user.cluster) {
        _ if observed.namespace_going => return None,
        Parting::Free => return None,
        Parting::Wait(why) => return waits(&why),
        Parting::Tell => {}
    }
    let Some(link) = &observed.link else { return waits(&observed.silence) };
    let outcome = remove_user(user, observed, link, delete).await;
    context.user_links.forget(&user.namespace, &user.cluster);
    if let Err(error) = outcome {
        return waits(&chain(&error));
    }
    let (reason, note) = farewell(user, observed, delete);
    context.tell(resource, EventType::Normal, reason, "Remove", note).await;
    None
}

/// Returns the reason and note of the event for a deleted resource. Removing a user that the resource does not own does
/// nothing but still succeeds, so only the state observed beforehand tells the cases apart.
fn farewell(user: &CheckedUser, observed: &Observed, delete: bool) -> (&'static str, String) {
    let (name, cluster) = (&user.name, &user.cluster);
    let not_owned =
        |fate: &str| ("UserNotOwned", format!("user {name} of cluster {cluster} was not this User's: {fate}"));
    let is_anothers = observed.view.is_some() && !has_it(user, observed);
    if is_anothers && owner_that_is_gone(observed).is_none() {
        return not_owned("it stays as it is, with its connections, and who could log in still can");
    }
    if is_anothers && (!delete || observed.rival.is_some()) {
        return not_owned("its own User is gone, and it is removed within half an hour");
    }
    let (reason, mut note) = match delete {
        true => ("UserRemoved", format!("user {name} is gone from cluster {cluster}, and its connections are closed")),
        false => ("UserRetained", format!("user {name} stays in cluster {cluster}, and belongs to nobody")),
    };
    if observed.link.as_ref().is_some_and(|link| link.has_too_many) {
        note.push_str(", if it was this User's: the cluster has more users than the operator reads");
    }
    (reason, note)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use bytes::Bytes;
    use ferrymq_admin_api::{AdminError, InMemory, InMemoryAnswer, InMemoryCall, Owner, UserDeclared, routes};
    use http::{Method, StatusCode};
    use serde_json::json;

    use super::*;
    use crate::fixture::{context_with_users, formed, user, user_resource};

    /// The owner of a user, and whether who was connected to it still is, when `next` has tried to take it over from `gone`. The
    /// broker has it in the name of this owner, and takes declarations or not.
    async fn taken_over(owner: &str, takes_declarations: bool) -> (Option<String>, bool) {
        let kept = Arc::new(Mutex::new((Some(owner.to_owned()), true)));
        let of_broker = Arc::clone(&kept);
        let broker: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
            if call.method == Method::GET {
                return Box::pin(std::future::ready(Some((StatusCode::OK, Bytes::from_static(br#"{"entry":1}"#)))));
            }
            let mut kept = of_broker.lock().unwrap();
            let (status, body) = if call.method == Method::DELETE {
                let removal: UserRemoval = serde_json::from_slice(&call.body).unwrap();
                if kept.0.as_ref() == Some(&removal.owner_uid) {
                    *kept = if removal.delete { (None, false) } else { (Some(String::new()), true) };
                }
                (StatusCode::OK, serde_json::to_vec(&()))
            } else if takes_declarations {
                let declared: UserDeclaration = serde_json::from_slice(&call.body).unwrap();
                assert!(kept.0.as_ref().is_none_or(|owner| owner.is_empty() || *owner == declared.owner.uid));
                kept.0 = Some(declared.owner.uid);
                (StatusCode::OK, serde_json::to_vec(&UserView { name: declared.name, declared: None }))
            } else {
                (StatusCode::BAD_REQUEST, serde_json::to_vec(&AdminError::new(Refusal::Invalid, "it cannot be")))
            };
            Box::pin(std::future::ready(Some((status, Bytes::from(body.unwrap())))))
        });
        let link = UserLink { client: UserLink::to_nobody().client.answered_by(broker), has_too_many: false };
        let declaration = UserDeclaration {
            name: "billing".to_owned(),
            owner: Owner { name: "shop/billing".to_owned(), uid: "next".to_owned() },
            password: "new".to_owned(),
            password_version: "u/1".to_owned(),
            permissions: Vec::new(),
            restrictions: Default::default(),
            tags: Vec::new(),
        };
        let declare = Declare { declaration, why: Why::New, stale_owner: Some("gone".to_owned()), then: Plan::Settled };
        let outcome = declare_user(&user("{cluster: orders}"), &link, &declare).await;
        assert_eq!(outcome.is_ok(), takes_declarations);
        kept.lock().unwrap().clone()
    }

    #[tokio::test]
    async fn who_was_connected_as_the_user_of_a_resource_that_is_gone_is_let_go_when_that_is_taken_over() {
        let next = Some("next".to_owned());
        assert_eq!(taken_over("gone", true).await, (next.clone(), false));
        assert_eq!(taken_over("gone", false).await, (None, false), "it breaks off, and the old password counts");
        assert_eq!(taken_over("next", true).await, (next, true), "it was taken over since it was seen");
    }

    #[tokio::test]
    async fn a_user_goes_with_the_resource_that_had_yet_to_take_it_over() {
        for (policy, owner, version, older, is_removed) in [
            ("Delete", "gone", "u/1", None, true),
            ("Delete", "", "between-owners/u/1", None, true),
            ("Delete", "uid-of-billing", "u/1", None, true),
            ("Delete", "", "u/1", None, false),
            ("Delete", "living", "u/1", None, false),
            ("Delete", "gone", "u/1", Some("shop/older"), false),
            ("Retain", "gone", "u/1", None, false),
        ] {
            let told = Arc::new(Mutex::new(Vec::new()));
            let heard = Arc::clone(&told);
            let broker: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
                heard.lock().unwrap().push(serde_json::from_slice::<UserRemoval>(&call.body).unwrap());
                Box::pin(std::future::ready(Some((StatusCode::NO_CONTENT, Bytes::new()))))
            });
            let declared = UserDeclared {
                owner: (!owner.is_empty()).then(|| Owner { name: "shop/billing".to_owned(), uid: owner.to_owned() }),
                password_version: version.to_owned(),
                permissions: Vec::new(),
                restrictions: Default::default(),
                tags: Vec::new(),
            };
            let observed = Observed {
                cluster: formed(),
                rival: older.map(str::to_owned),
                living: vec!["uid-of-billing".to_owned(), "living".to_owned()],
                link: Some(UserLink { client: UserLink::to_nobody().client.answered_by(broker), has_too_many: false }),
                view: Some(UserView { name: "billing".to_owned(), declared: Some(declared) }),
                ..Observed::default()
            };
            let spec = format!("{{cluster: orders, deletionPolicy: {policy}}}");
            let context = context_with_users(Vec::new());
            assert!(remove(&user_resource(&spec), &user(&spec), &observed, &context).await.is_none());
            // A broker heeds only what is in the name of the owner.
            let heeded = told.lock().unwrap().iter().find(|it| it.owner_uid == owner).map(|it| it.delete);
            assert_eq!(heeded, is_removed.then_some(true), "{policy}, of '{owner}' at {version}, {older:?}");
            let (reason, note) = farewell(&user(&spec), &observed, policy == "Delete");
            assert_eq!(reason, if is_removed { "UserRemoved" } else { "UserNotOwned" }, "{note}");
            assert_eq!(note.contains("it stays"), !is_removed && owner != "gone", "{note}");
        }
    }

    #[tokio::test]
    async fn a_restricted_user_is_not_declared_to_brokers_that_would_ignore_its_restrictions() {
        let user = user("{cluster: orders, permissions: [{write: .*}], topicPermissions: [{exchange: events}]}");
        for is_old in [true, false] {
            let broker: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
                let (status, body) = match call.route {
                    routes::VIRTUAL_HOSTS if is_old => {
                        (StatusCode::NOT_FOUND, json!(AdminError::new(Refusal::NotFound, "no such call")))
                    }
                    routes::VIRTUAL_HOSTS => (StatusCode::OK, json!([])),
                    routes::CATALOGUE => (StatusCode::OK, json!({"entry": 1})),
                    _ => {
                        assert!(!is_old, "it could publish with every key");
                        let told: UserDeclaration = serde_json::from_slice(&call.body).unwrap();
                        (StatusCode::OK, json!({"name": told.name, "declared": told.declared()}))
                    }
                };
                Box::pin(std::future::ready(Some((status, Bytes::from(body.to_string())))))
            });
            let link = UserLink { client: UserLink::to_nobody().client.answered_by(broker), has_too_many: false };
            let declare = Declare {
                declaration: user.declaration("secret", "1"),
                why: Why::New,
                stale_owner: None,
                then: Plan::Settled,
            };
            assert!(declare_whole(&user, &link, &declare).await.err() == is_old.then_some(Plan::BrokersTooOld));
        }
    }

    #[tokio::test]
    async fn a_user_is_not_settled_by_brokers_that_ignore_its_tags() {
        let user = user("{cluster: orders, tags: [monitoring]}");
        for is_old in [true, false] {
            let broker: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
                let body = match call.route {
                    routes::CATALOGUE => json!({"entry": 1}),
                    _ => {
                        let mut told: UserDeclaration = serde_json::from_slice(&call.body).unwrap();
                        if is_old {
                            told.tags.clear();
                        }
                        json!({"name": told.name, "declared": told.declared()})
                    }
                };
                Box::pin(std::future::ready(Some((StatusCode::OK, Bytes::from(body.to_string())))))
            });
            let link = UserLink { client: UserLink::to_nobody().client.answered_by(broker), has_too_many: false };
            let declaration = user.declaration("secret", "1");
            let declare = Declare { declaration, why: Why::New, stale_owner: None, then: Plan::Settled };
            assert!(declare_whole(&user, &link, &declare).await.err() == is_old.then_some(Plan::TagsIgnored));
        }
    }
}
