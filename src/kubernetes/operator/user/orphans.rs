//! Removes orphans: users that a cluster still has although their resource is gone. The resource was deleted while the
//! cluster was away with its volumes retained, or its finalizer was removed by hand, or the volumes were restored to an
//! earlier state. The brokers do not know of the deletion, so the password would work for ever.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_admin_api::{Client as AdminClient, UserRemoval, UserView};
use ferrymq_api::{MessageQueue, User};
use kube::ResourceExt;
use tokio::time::{Instant, timeout};

use crate::{context::Context, error::chain, user::holders::wants};

/// How long to wait for the watch to list all users.
const PATIENCE: Duration = Duration::from_secs(2);

/// The interval between checks for orphans. There are usually none, and each check makes a broker list its users.
const EVERY: Duration = Duration::from_secs(1_800);

/// The retry delay after a failed check.
const AGAIN: Duration = Duration::from_secs(60);

/// The prefix of a user's password version if an earlier operator was interrupted while taking the user over. Such a
/// user has no owner, but was not retained.
const BETWEEN_OWNERS: &str = "between-owners/";

/// The time of the next check and the broker process that was asked last, by cluster uid. A freshly started operator
/// checks at once.
#[derive(Default)]
pub(crate) struct NextLooks(Mutex<HashMap<String, (Instant, String)>>);

impl NextLooks {
    /// Whether a check is due by time, or because `process` is not the one asked last: all volumes may have been
    /// restored in between. On `true`, the caller must check now.
    pub(crate) fn is_due(&self, cluster: &str, process: &str) -> bool {
        let (now, mut all) = (Instant::now(), self.all());
        // Expire the entries of deleted clusters, which nothing asks about any more.
        all.retain(|_, (next, _)| now < *next + EVERY);
        let is_due = all.get(cluster).is_none_or(|(next, asked)| now >= *next || asked != process);
        if is_due {
            all.insert(cluster.to_owned(), (now + AGAIN, process.to_owned()));
        }
        is_due
    }

    fn looked(&self, cluster: &str, process: &str) {
        self.all().insert(cluster.to_owned(), (Instant::now() + EVERY, process.to_owned()));
    }

    fn all(&self) -> MutexGuard<'_, HashMap<String, (Instant, String)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Removes the orphans through the broker that runs as `process`, or returns why it could not. Then wakes all other
/// users of the cluster: if volumes were restored, they have their old passwords and permissions.
pub(crate) async fn remove_orphans(
    resource: &MessageQueue,
    client: &AdminClient,
    process: &str,
    context: &Context,
) -> Result<(), String> {
    let (cluster, namespace) = (resource.name_any(), resource.namespace().unwrap_or_default());
    let known = client.users().await.map_err(|error| chain(&error))?;
    // No user can count as deleted until the watch has listed them all.
    let whole = timeout(PATIENCE, context.users.whole()).await;
    whole.map_err(|_| "the API server has yet to say which Users there are".to_owned())?;
    let mut living = context.users.state();
    living.retain(|user| user.spec.cluster == cluster && user.namespace().as_deref() == Some(namespace.as_str()));
    let unreadable = context.users.unreadable(&namespace);
    for removal in &orphans(&known, &living, &unreadable) {
        let view = known.iter().find(|view| view.name == removal.name);
        if let Some(owner) = view.and_then(|view| view.declared.as_ref()?.owner.as_ref()) {
            let wanting: Vec<_> = living.iter().filter(|user| wants(user, &removal.name)).cloned().collect();
            context.holders.note(&wanting, owner, &context.users);
        }
        client.remove_user(removal).await.map_err(|error| chain(&error))?;
        tracing::info!(%cluster, user = %removal.name, "removed, as its resource is gone, and told no broker");
    }
    context.user_links.forget(&namespace, &cluster);
    context.doubted.add(resource);
    context.orphans.looked(&resource.uid().unwrap_or_default(), process);
    Ok(())
}

/// Returns the owner uid under which to remove an orphan, which is empty if the user is between two owners. Returns
/// `None` if the user has a living owner, was retained, or belongs to the cluster.
pub(super) fn lost_owner(view: &UserView, is_there: impl Fn(&str) -> bool) -> Option<String> {
    let declared = view.declared.as_ref()?;
    let owner_uid = declared.owner.as_ref().map(|owner| owner.uid.clone()).unwrap_or_default();
    let is_retained = owner_uid.is_empty() && !declared.password_version.starts_with(BETWEEN_OWNERS);
    (!is_retained && !is_there(&owner_uid)).then_some(owner_uid)
}

fn is_there(uid: &str, living: &[Arc<User>], unreadable: &[String]) -> bool {
    unreadable.iter().any(|it| it == uid) || living.iter().any(|user| user.metadata.uid.as_deref() == Some(uid))
}

/// Returns removals for the users whose owner is gone, even if another resource wants the name: that one may wait for
/// long, and would remove the user before declaring it anyway. A removal names the old owner, so it does not affect a
/// user declared since.
fn orphans(known: &[UserView], living: &[Arc<User>], unreadable: &[String]) -> Vec<UserRemoval> {
    let orphan = |view: &UserView| {
        let owner_uid = lost_owner(view, |uid| is_there(uid, living, unreadable))?;
        Some(UserRemoval { name: view.name.clone(), owner_uid, delete: true })
    };
    known.iter().filter_map(orphan).collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ferrymq_admin_api::{InMemory, InMemoryAnswer, InMemoryCall, Owner, UserDeclared, UserList};
    use futures::StreamExt as _;

    use super::*;
    use crate::{
        fixture::{context_with_users, resource, user_resource},
        user::links::UserLink,
        waking::doubted_users,
    };

    fn known(name: &str, uid: Option<&str>) -> UserView {
        let owner = uid.map(|uid| Owner { name: format!("shop/{name}"), uid: uid.to_owned() });
        let declared = UserDeclared {
            owner,
            password_version: "u/1".to_owned(),
            permissions: Vec::new(),
            restrictions: Default::default(),
            tags: Vec::new(),
        };
        UserView { name: name.to_owned(), declared: Some(declared) }
    }

    #[test]
    fn who_was_let_in_by_a_resource_that_is_gone_is_removed_and_nobody_else() {
        let billing = Arc::new(user_resource("{cluster: orders}"));
        let all = [
            UserView { name: "user-1".to_owned(), declared: None },
            known("gone", Some("uid-of-gone")),
            known("given-up", None),
            known("other-name", Some("uid-of-billing")),
            known("later-version", Some("unreadable")),
        ];
        let removed = orphans(&all, &[billing], &["unreadable".to_owned()]);
        let removed: Vec<_> =
            removed.into_iter().map(|removal| (removal.name, removal.owner_uid, removal.delete)).collect();
        assert_eq!(removed, [("gone".to_owned(), "uid-of-gone".to_owned(), true)]);
    }

    #[test]
    fn a_user_that_was_taken_over_halfway_goes() {
        let mut halfway = [known("billing", None)];
        halfway[0].declared.as_mut().unwrap().password_version = "between-owners/u/1".to_owned();
        let removal = UserRemoval { name: "billing".to_owned(), owner_uid: String::new(), delete: true };
        assert_eq!(orphans(&halfway, &[], &[]), [removal]);
    }

    #[test]
    fn a_resource_that_is_being_deleted_takes_nothing_over_and_keeps_what_it_has() {
        let mut billing = user_resource("{cluster: orders}");
        billing.metadata.deletion_timestamp =
            serde_json::from_value(serde_json::json!("2026-11-22T12:00:00Z")).unwrap();
        let living = [Arc::new(billing)];
        for (owner, removed) in [("uid-before", 1), ("uid-of-billing", 0)] {
            assert_eq!(orphans(&[known("billing", Some(owner))], &living, &[]).len(), removed, "{owner}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_earlier_password_does_not_wait_for_a_resource_that_was_made_again() {
        for (owner, is_removed) in [("uid-before", true), ("uid-of-billing", false)] {
            let told = Arc::new(Mutex::new(Vec::<UserRemoval>::new()));
            let heard = Arc::clone(&told);
            let broker: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
                if call.method == http::Method::DELETE {
                    heard.lock().unwrap().push(serde_json::from_slice(&call.body).unwrap());
                    return Box::pin(std::future::ready(Some((http::StatusCode::NO_CONTENT, Bytes::new()))));
                }
                let list = UserList { users: vec![known("billing", Some(owner))], more: false };
                let body = Bytes::from(serde_json::to_vec(&list).unwrap());
                Box::pin(std::future::ready(Some((http::StatusCode::OK, body))))
            });
            let client = UserLink::to_nobody().client.answered_by(broker);
            let context = context_with_users(vec![user_resource("{cluster: orders}")]);
            assert!(context.orphans.is_due("uid-of-orders", "p"));
            remove_orphans(&resource("{storage: {size: 1Gi}}"), &client, "p", &context).await.unwrap();
            tokio::time::advance(AGAIN).await;
            assert!(!context.orphans.is_due("uid-of-orders", "p"), "{owner}");
            let removal = UserRemoval { name: "billing".to_owned(), owner_uid: owner.to_owned(), delete: true };
            assert_eq!(*told.lock().unwrap(), Vec::from_iter(is_removed.then_some(removal)), "{owner}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_that_may_have_earlier_passwords_has_the_users_of_its_cluster_looked_at_once() {
        let broker: InMemory = Arc::new(|_: InMemoryCall| -> InMemoryAnswer {
            let list = serde_json::to_vec(&UserList { users: Vec::new(), more: false }).unwrap();
            Box::pin(std::future::ready(Some((http::StatusCode::OK, Bytes::from(list)))))
        });
        let client = UserLink::to_nobody().client.answered_by(broker);
        let billing = user_resource("{cluster: orders}");
        let (mut stranger, mut elsewhere) = (billing.clone(), billing.clone());
        (stranger.metadata.name, stranger.spec.cluster) = (Some("stranger".to_owned()), "another".to_owned());
        elsewhere.metadata.namespace = Some("elsewhere".to_owned());
        let context = Arc::new(context_with_users(vec![billing, stranger, elsewhere]));
        remove_orphans(&resource("{storage: {size: 1Gi}}"), &client, "p", &context).await.unwrap();
        let mut woken = doubted_users(context).boxed();
        let user = timeout(PATIENCE, woken.next()).await.unwrap().unwrap();
        assert_eq!((user.namespace.as_deref(), user.name.as_str()), (Some("shop"), "billing"));
        assert!(timeout(EVERY, woken.next()).await.is_err());
    }

    #[tokio::test]
    async fn whose_a_user_was_is_known_after_it_is_removed() {
        let broker: InMemory = Arc::new(|call: InMemoryCall| -> InMemoryAnswer {
            if call.method == http::Method::DELETE {
                return Box::pin(std::future::ready(Some((http::StatusCode::NO_CONTENT, Bytes::new()))));
            }
            let list = UserList { users: vec![known("billing", Some("uid-before"))], more: false };
            let body = Bytes::from(serde_json::to_vec(&list).unwrap());
            Box::pin(std::future::ready(Some((http::StatusCode::OK, body))))
        });
        let client = UserLink::to_nobody().client.answered_by(broker);
        let mut waited = user_resource("{cluster: orders, name: billing}");
        (waited.metadata.name, waited.metadata.uid) = (Some("waited".to_owned()), Some("a".to_owned()));
        let context = context_with_users(vec![waited, user_resource("{cluster: orders}")]);
        remove_orphans(&resource("{storage: {size: 1Gi}}"), &client, "p", &context).await.unwrap();
        let last = context.holders.last(&context.users.state());
        assert_eq!(last.map(|owner| owner.uid).as_deref(), Some("uid-of-billing"));
    }

    #[tokio::test(start_paused = true)]
    async fn they_are_looked_for_as_soon_as_an_operator_starts_and_seldom_from_then_on() {
        let looks = NextLooks::default();
        assert!(
            looks.is_due("orders", "p") && looks.is_due("others", "p"),
            "whose finalizer was taken off gets in for ever"
        );
        assert!(!looks.is_due("orders", "p"));
        tokio::time::advance(AGAIN).await;
        assert!(looks.is_due("orders", "p"), "it did not go on");
        looks.looked("orders", "p");
        tokio::time::advance(EVERY / 2).await;
        assert!(!looks.is_due("orders", "p"));
        tokio::time::advance(EVERY / 2).await;
        assert!(looks.is_due("orders", "p"));
    }
}
