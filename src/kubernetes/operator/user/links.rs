//! Picks the broker to ask about a cluster's users, and briefly caches its answer or failure, so that a thousand users
//! cost it one list. A list can take 32 MiB, so only one per cluster is read at a time, and a reconcile keeps only its
//! own user.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ferrymq_admin_api::{CallError, Client as AdminClient, UserView};
use kube::Client;
use tokio::time::Instant;

use crate::{
    error::ReconcileError,
    links::{ClusterKey, LinkError, Silence, find},
};

/// How long an answer is shared.
const FRESH: Duration = Duration::from_millis(1_500);

/// The broker client and cached user list of each cluster.
pub(crate) struct UserLinks {
    client: Client,
    clusters: Mutex<HashMap<ClusterKey, Arc<CacheEntry>>>,
}

/// The cache entry of one cluster.
#[derive(Default)]
struct CacheEntry {
    /// Held while the list is fetched, so that all callers wait for the same list.
    asking: tokio::sync::Mutex<()>,
    /// How often the cached list was invalidated.
    changes: AtomicU64,
    /// The last answer, with its arrival time and the value of `changes` when it was requested.
    heard: Mutex<Option<(Instant, u64, Heard)>>,
}

/// A broker that answered, and its users. The list is `None` if it is too large to read.
type Heard = Result<(AdminClient, Option<Arc<Vec<UserView>>>), Silence>;

/// A broker that answered.
#[derive(Clone)]
pub(crate) struct UserLink {
    pub(crate) client: AdminClient,
    /// The user list is too large to read. Users can still be removed, or it could never shrink.
    pub(crate) has_too_many: bool,
}

impl UserLink {
    /// Returns a link for tests that check decisions and make no calls.
    #[cfg(test)]
    pub(crate) fn to_nobody() -> Self {
        Self { client: AdminClient::new("http://127.0.0.1:9", "token").unwrap(), has_too_many: false }
    }
}

impl CacheEntry {
    fn heard(&self) -> MutexGuard<'_, Option<(Instant, u64, Heard)>> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn changes(&self) -> u64 {
        self.changes.load(Ordering::SeqCst)
    }

    fn fresh(&self, changes: u64) -> Option<Heard> {
        let heard = self.heard();
        let (at, after, heard) = heard.as_ref()?;
        (at.elapsed() < FRESH && *after >= changes).then(|| heard.clone())
    }

    fn silence(&self, changes: u64) -> Option<Silence> {
        let heard = self.heard();
        let (_, after, heard) = heard.as_ref()?;
        heard.as_ref().err().filter(|_| *after >= changes).cloned()
    }
}

impl UserLinks {
    pub(crate) fn new(client: Client) -> Self {
        Self { client, clusters: Mutex::default() }
    }

    /// Returns a responsive broker of cluster `id`, and its recent view of `user`.
    pub(crate) async fn to(
        &self,
        namespace: &str,
        cluster: &str,
        id: Option<&str>,
        user: &str,
    ) -> Result<(UserLink, Option<UserView>), LinkError> {
        let (client, users) = self.hear((namespace.to_owned(), cluster.to_owned()), id).await??;
        let view = users.as_deref().and_then(|users| users.iter().find(|view| view.name == user)).cloned();
        Ok((UserLink { client, has_too_many: users.is_none() }, view))
    }

    async fn hear(&self, key: ClusterKey, id: Option<&str>) -> Result<Heard, ReconcileError> {
        let place = Arc::clone(self.clusters().entry(key.clone()).or_default());
        let changes = place.changes();
        if let Some(heard) = place.fresh(changes) {
            return Ok(heard);
        }
        let _asking = match (place.asking.try_lock(), place.silence(changes)) {
            (Ok(asking), _) => asking,
            // One caller checks whether the cluster has recovered. If the others waited, they would only delay the
            // users of other clusters.
            (Err(_), Some(silence)) => return Ok(Err(silence)),
            (Err(_), None) => place.asking.lock().await,
        };
        if let Some(heard) = place.fresh(changes) {
            return Ok(heard);
        }
        // Free the old list before reading the next.
        place.heard().take_if(|(_, _, heard)| heard.is_ok());
        // Reread the counter, so that this list serves all callers that have arrived by now.
        let changes = place.changes();
        let users = |client: AdminClient| async move {
            match client.users().await {
                Err(CallError::TooLarge { .. }) => Ok(None),
                answer => answer.map(Some),
            }
        };
        let heard = match find(&self.client, &key, id, users).await {
            Ok((client, users)) => Ok((client, users.map(Arc::new))),
            Err(LinkError::Silent(silence)) => Err(silence),
            Err(LinkError::Reconcile(error)) => return Err(error),
        };
        *place.heard() = Some((Instant::now(), changes, heard.clone()));
        Ok(heard)
    }

    /// Invalidates a cluster's cached users, after a user or the cluster has changed.
    pub(crate) fn forget(&self, namespace: &str, cluster: &str) {
        let mut clusters = self.clusters();
        if let Some(place) = clusters.get(&(namespace.to_owned(), cluster.to_owned())) {
            place.changes.fetch_add(1, Ordering::SeqCst);
        }
        // An entry that is in use is dropped by a later change. Otherwise the next caller would read a second list
        // concurrently.
        clusters.retain(|_, place| place.changes() == 0 || Arc::strong_count(place) > 1);
    }

    fn clusters(&self) -> MutexGuard<'_, HashMap<ClusterKey, Arc<CacheEntry>>> {
        self.clusters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use bytes::Bytes;
    use ferrymq_admin_api::{InMemory, InMemoryAnswer, InMemoryCall, UsersAfter, routes};
    use http::StatusCode;
    use kube::client::Body;
    use serde_json::{Value, json};

    use super::*;

    fn client(answer: impl Fn(&InMemoryCall) -> (StatusCode, Value) + Send + Sync + 'static) -> AdminClient {
        let broker: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
            let (status, said) = answer(&call);
            Box::pin(std::future::ready(Some((status, Bytes::from(said.to_string())))))
        });
        UserLink::to_nobody().client.wary().answered_by(broker)
    }

    /// A user of 200 kB, whose name is its number.
    fn large(number: usize) -> Value {
        let permissions = json!([{"virtualHost": "/", "read": "x".repeat(200_000)}]);
        json!({"name": format!("{number:04}"), "declared": {"passwordVersion": "1", "permissions": permissions}})
    }

    #[tokio::test]
    async fn users_that_are_too_large_for_one_answer_come_in_parts() {
        let client = client(|call| {
            let asked: UsersAfter = serde_json::from_slice(&call.body).unwrap();
            let first = asked.after.map_or(0, |name| name.parse::<usize>().unwrap() + 1);
            let end = (first + asked.limit.unwrap().get()).min(24);
            (StatusCode::OK, json!({"users": (first..end).map(large).collect::<Vec<_>>(), "more": end < 24}))
        });
        let users = client.users().await.unwrap();
        assert!(users.iter().map(|user| user.name.parse::<usize>().unwrap()).eq(0..24));
    }

    #[tokio::test]
    async fn a_list_of_users_that_never_ends_is_given_up() {
        for (step, why) in [(0, "again and again"), (1, "more than 33554432 bytes")] {
            let next = AtomicUsize::new(0);
            let client = client(move |_| {
                let user = large(next.fetch_add(step, Ordering::Relaxed));
                (StatusCode::OK, json!({"users": [user], "more": true}))
            });
            let error = client.users().await.unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    }

    #[tokio::test]
    async fn a_broker_that_knows_no_parts_gives_all_users_at_once() {
        let client = client(|call| match call.route {
            routes::USERS => (StatusCode::OK, json!([{"name": "billing"}])),
            _ => (StatusCode::NOT_FOUND, json!({"reason": "NotFound", "message": "it is not served here"})),
        });
        assert_eq!(client.users().await.unwrap(), [UserView { name: "billing".to_owned(), declared: None }]);
    }

    #[tokio::test(start_paused = true)]
    async fn who_comes_after_a_change_waits_for_the_list_that_is_under_way_and_does_not_take_it() {
        let nobody = |_: http::Request<Body>| async { Err::<http::Response<Body>, tower::BoxError>("gone".into()) };
        let links = UserLinks::new(Client::new(tower::service_fn(nobody), "shop"));
        let key = ("shop".to_owned(), "orders".to_owned());
        let place = Arc::clone(links.clusters().entry(key.clone()).or_default());
        links.forget("shop", "orders");
        assert!(Arc::ptr_eq(&place, &links.clusters()[&key]), "each would read a list of its own");
        *place.heard() = Some((Instant::now(), 0, Err(Silence::NoPods { cluster: "orders".to_owned() })));
        assert!(place.fresh(0).is_some() && place.fresh(place.changes()).is_none());
        drop(place);
        links.forget("shop", "others");
        assert!(links.clusters().is_empty());
    }

    #[tokio::test]
    async fn that_no_broker_answers_is_shared_as_an_answer_is() {
        let asked = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&asked);
        let nothing = move |_: http::Request<Body>| {
            count.fetch_add(1, Ordering::Relaxed);
            async {
                let said = br#"{"kind": "Status", "code": 404, "reason": "NotFound", "message": "there is none"}"#;
                let answer = http::Response::builder().status(404).body(Body::from(said.to_vec()))?;
                Ok::<http::Response<Body>, tower::BoxError>(answer)
            }
        };
        let links = UserLinks::new(Client::new(tower::service_fn(nothing), "default"));
        for _ in 0..100 {
            assert!(links.to("shop", "orders", Some("c"), "billing").await.is_err());
        }
        let asked = asked.load(Ordering::Relaxed);
        assert!(asked < 10, "asked {asked} times for 100 users");
    }
}
