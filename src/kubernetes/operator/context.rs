//! State shared by all reconciles.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex},
    time::Duration,
};

use ferrymq_api::{Backup, MessageQueue, Topic, User};
use futures::channel::mpsc;
use kube::{
    Client, Resource, ResourceExt,
    runtime::{
        controller::Action,
        events::{Event, EventType, Recorder, Reporter},
        reflector::ObjectRef,
    },
};
use tokio::time::Instant;

use crate::{
    backoff::{Backoff, pause},
    backup::Turns,
    error::{ReconcileError, chain},
    links::TopicWatches,
    message_queue::{connections::Connections, refusals::Refusals, remembered::Remembered, snapshots::Snapshots},
    metrics::Stores,
    settings::Settings,
    topic::Namespaces,
    user::{Holders, NextLooks, UserLinks},
    waking::Doubted,
    watched::Resources,
};

/// The outcome of a reconcile step.
pub(crate) enum Step {
    /// It made progress, or there is nothing more to do.
    Done(Action),
    /// It waits for something that may take its time, or for a person.
    Waits,
}

/// State shared by all reconciles.
pub(crate) struct Context {
    pub(crate) client: Client,
    pub(crate) settings: Settings,
    pub(crate) links: Arc<TopicWatches>,
    /// Cached Kubernetes objects of clusters in a steady state.
    pub(crate) snapshots: Snapshots,
    /// Connections for polling the state of brokers.
    pub(crate) connections: Connections,
    /// Names and passwords of clusters.
    pub(crate) remembered: Remembered,
    /// All clusters, as the watch knows them.
    pub(crate) clusters: Resources<MessageQueue>,
    /// All topics, as the watch knows them.
    pub(crate) topics: Resources<Topic>,
    /// Whether the namespaces of topics are being deleted.
    pub(crate) namespaces: Namespaces,
    /// All users, as the watch knows them.
    pub(crate) users: Resources<User>,
    pub(crate) user_links: UserLinks,
    pub(crate) orphans: NextLooks,
    pub(crate) doubted: Doubted,
    pub(crate) holders: Holders,
    /// All backups, as the watch knows them.
    pub(crate) backups: Resources<Backup>,
    /// Backups that wait to be verified.
    pub(crate) turns: Turns,
    /// Backoff for reconciles that failed or are waiting, by resource uid.
    pub(crate) backoff: Backoff,
    /// Objects that the API server refused, and that brokers can do without.
    pub(crate) refusals: Refusals,
    /// Backoff for objects that keep being overwritten, keyed by the intended content.
    pub(crate) overwritten: Backoff,
    /// Claims that were read, and are not to be labelled.
    pub(crate) passed_over: Backoff,
    recorder: Mutex<(Recorder, u32)>,
    reporter: Reporter,
    /// When the counters of a resource were last written into its status.
    counted: Mutex<HashMap<String, Instant>>,
    /// When the recent routine events were written: those that only repeat a status.
    routine: Mutex<VecDeque<Instant>>,
}

impl Context {
    /// Also returns a stream of the topics for which brokers report a change.
    pub(crate) fn new(
        client: Client,
        settings: Settings,
        Stores { clusters, topics, users, backups }: Stores,
    ) -> (Self, mpsc::Receiver<ObjectRef<Topic>>) {
        let (links, looked_at) = TopicWatches::new(client.clone(), clusters.clone(), topics.clone());
        let reporter = Reporter {
            controller: "ferrymq.io/operator".to_owned(),
            instance: settings.lease.as_ref().map(|lease| lease.holder.clone()),
        };
        let context = Self {
            recorder: Mutex::new((Recorder::new(client.clone(), reporter.clone()), 0)),
            reporter,
            links: Arc::new(links),
            snapshots: Snapshots::default(),
            connections: Connections::default(),
            user_links: UserLinks::new(client.clone()),
            orphans: NextLooks::default(),
            doubted: Doubted::default(),
            holders: Holders::default(),
            namespaces: Namespaces::default(),
            remembered: Remembered::default(),
            client,
            settings,
            clusters,
            topics,
            users,
            backups,
            turns: Turns::default(),
            backoff: Backoff::default(),
            refusals: Refusals::default(),
            overwritten: Backoff::default(),
            passed_over: Backoff::default(),
            counted: Mutex::default(),
            routine: Mutex::default(),
        };
        (context, looked_at)
    }

    /// Publishes an event on `resource` about what was done or refused. A failure to write it is only logged.
    pub(crate) async fn tell<K>(&self, resource: &K, type_: EventType, reason: &str, action: &str, note: String)
    where
        K: Resource<DynamicType = ()>,
    {
        let note = Some(cut_to_fit(note));
        let event = Event { type_, reason: reason.to_owned(), note, action: action.to_owned(), secondary: None };
        let recorder = self.recorder();
        if let Err(error) = recorder.publish(&event, &resource.object_ref(&())).await {
            tracing::debug!(%error, reason, "an event could not be written");
        }
    }

    /// Returns the event recorder, which remembers the last few minutes of events to merge repetitions. With thousands
    /// of resources that takes much memory, so it is replaced every `REMEMBERED` events.
    fn recorder(&self) -> Recorder {
        const REMEMBERED: u32 = 256;
        let mut recorder = self.recorder.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        recorder.1 += 1;
        if recorder.1 > REMEMBERED {
            *recorder = (Recorder::new(self.client.clone(), self.reporter.clone()), 1);
        }
        recorder.0.clone()
    }

    /// Returns the action to take after a step. A waiting resource is requeued with backoff, so that a thousand that
    /// wait for an unavailable cluster cost little. A watch triggers a reconcile as soon as something changes.
    pub(crate) fn after_step<K: ResourceExt>(&self, resource: &K, step: Step) -> Action {
        let uid = resource.uid().unwrap_or_default();
        match step {
            Step::Done(action) => {
                self.backoff.went_on(&uid);
                action
            }
            Step::Waits => Action::requeue(pause(self.backoff.failed(&uid), Duration::from_secs(1), None)),
        }
    }

    /// Returns the action to take after a failed reconcile: a retry with backoff.
    pub(crate) fn after_error<K>(&self, resource: &K, error: &ReconcileError) -> Action
    where
        K: Resource<DynamicType = ()>,
    {
        let failures = self.backoff.failed(&resource.uid().unwrap_or_default());
        let pause = error.pause(failures);
        tracing::warn!(
            kind = %K::kind(&()),
            name = %resource.name_any(),
            namespace = resource.namespace(),
            error = %chain(error),
            failures,
            again_in_ms = pause.as_millis(),
            "a reconcile did not go on; it is tried again"
        );
        Action::requeue(pause)
    }

    /// Whether a resource's counters may be written again. They change constantly, and each update costs the API server
    /// a write. The limits are one write every five seconds per resource, and twenty a second overall.
    pub(crate) fn counters_are_due(&self, uid: &str) -> bool {
        const EVERY: Duration = Duration::from_secs(5);
        const MOST: usize = 100;
        let mut counted = self.counted.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let now = Instant::now();
        counted.retain(|_, at| now.duration_since(*at) < EVERY);
        if counted.len() >= MOST || counted.contains_key(uid) {
            return false;
        }
        counted.insert(uid.to_owned(), now);
        true
    }

    /// Whether an event that only repeats a status may be written. The limit is a hundred a minute: thousands would
    /// each cost the API server a write, and bury the warnings in event lists.
    pub(crate) fn routine_event_is_due(&self) -> bool {
        const WITHIN: Duration = Duration::from_secs(60);
        const MOST: usize = 100;
        let mut written = self.routine.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        written.retain(|at| at.elapsed() < WITHIN);
        let is_due = written.len() < MOST;
        if is_due {
            written.push_back(Instant::now());
        }
        is_due
    }
}

/// The API server refuses an event whose note has more than 1,024 bytes.
fn cut_to_fit(mut note: String) -> String {
    note.truncate(note.floor_char_boundary(1_024));
    note
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::context_with_users;

    #[test]
    fn a_note_is_cut_by_its_bytes_and_between_characters() {
        assert_eq!(cut_to_fit("注文".repeat(500)).len(), 1_023);
        assert_eq!(cut_to_fit("short".to_owned()), "short");
    }

    #[tokio::test(start_paused = true)]
    async fn of_thousands_of_routine_events_a_hundred_a_minute_are_written() {
        let context = context_with_users(Vec::new());
        let written = || (0..1_000).filter(|_| context.routine_event_is_due()).count();
        assert_eq!(written(), 100);
        tokio::time::advance(Duration::from_secs(59)).await;
        assert_eq!(written(), 0);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(written(), 100);
    }
}
