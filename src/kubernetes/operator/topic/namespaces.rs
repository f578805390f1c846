//! Caches whether a topic's namespace is being deleted, so that its thousands of topics do not each call the API
//! server.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_api::Topic;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Client, ResourceExt};
use tokio::time::Instant;

use crate::{cluster_state, error::ReconcileError};

/// How long the state of a namespace is cached.
const KEPT: Duration = Duration::from_secs(2);

/// The recently read state of namespaces, by name.
#[derive(Default)]
pub(crate) struct Namespaces(Mutex<HashMap<String, Heard>>);

struct Heard {
    at: Instant,
    going_since: Option<Time>,
}

impl Namespaces {
    /// Whether a topic's namespace is being deleted or is gone. `false` never comes from the cache, because it leads to
    /// deletions in the brokers.
    pub(super) async fn is_going(&self, topic: &Topic, client: &Client) -> Result<bool, ReconcileError> {
        if self.remembered(topic) == Some(true) {
            return Ok(true);
        }
        let name = topic.namespace().unwrap_or_default();
        let Some(namespace) = cluster_state::namespace(&name, client).await? else { return Ok(true) };
        let going_since = namespace.metadata.deletion_timestamp;
        let is_going = going_since.is_some();
        let mut heard = self.heard();
        heard.retain(|_, heard| heard.at.elapsed() < KEPT);
        heard.insert(name, Heard { at: Instant::now(), going_since });
        Ok(is_going)
    }

    /// Like `is_going`, for callers that can afford to learn of the deletion a little later, or not at all.
    pub(super) async fn is_known_to_go(&self, topic: &Topic, client: &Client) -> bool {
        match self.remembered(topic) {
            Some(is_going) => is_going,
            None => self.is_going(topic, client).await.unwrap_or(false),
        }
    }

    fn remembered(&self, topic: &Topic) -> Option<bool> {
        let all = self.heard();
        let heard = all.get(topic.metadata.namespace.as_deref()?).filter(|heard| heard.at.elapsed() < KEPT)?;
        let Some(since) = &heard.going_since else { return Some(false) };
        // A topic created since then may be in a new namespace with the same name.
        (topic.metadata.creation_timestamp.as_ref()? < since).then_some(true)
    }

    fn heard(&self) -> MutexGuard<'_, HashMap<String, Heard>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
