//! Whether the namespace of a topic goes. Thousands of topics go with one, and the API server is not asked for each.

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

/// For how long what was heard of a namespace is kept.
const KEPT: Duration = Duration::from_secs(2);

/// What was heard of namespaces a moment ago, by name.
#[derive(Default)]
pub(crate) struct Namespaces(Mutex<HashMap<String, Heard>>);

struct Heard {
    at: Instant,
    going_since: Option<Time>,
}

impl Namespaces {
    /// Whether a topic's namespace goes, or is gone. That it does not is of now: brokers are told to delete by that.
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

    /// The same, where it does no harm to hear of it a moment later, or not at all.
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
        // One that was made since may be in the next namespace of that name.
        (topic.metadata.creation_timestamp.as_ref()? < since).then_some(true)
    }

    fn heard(&self) -> MutexGuard<'_, HashMap<String, Heard>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
