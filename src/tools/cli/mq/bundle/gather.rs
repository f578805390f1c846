//! Collects the bundle's content. Anything unavailable is listed with the reason: an incomplete bundle is better than
//! none.

use std::{io, time::Duration};

use ferrymq_admin_api::CallError;
use ferrymq_api::MessageQueue;
use k8s_openapi::{
    NamespaceResourceScope,
    api::{
        apps::v1::StatefulSet,
        core::v1::{ConfigMap, Event, PersistentVolumeClaim, Pod, Service, ServiceAccount},
        policy::v1::PodDisruptionBudget,
    },
};
use kube::{
    Resource, ResourceExt,
    api::{ListParams, LogParams},
};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    Entry,
    latest::{end_of, keep_latest},
};
use crate::mq::{
    access::Access,
    paint::Paint,
    status::draw,
    topics::{self, Row},
    view::View,
};
use crate::told::told;

/// The maximum bytes kept of one log.
const LOG_BYTES: usize = 4 << 20;

/// The maximum number of events kept.
const EVENTS: usize = 2_000;

/// How many events are asked for at a time.
const PAGE: u32 = 500;

/// The longest that one log, or all events, may take to be read.
const PATIENCE: Duration = Duration::from_secs(120);

/// Files, and what is missing.
#[derive(Default)]
struct Bundle {
    entries: Vec<Entry>,
    missing: Vec<String>,
    /// Files that were cut down to their latest content.
    shortened: Vec<String>,
}

pub(super) async fn gather(access: &Access, cluster: &MessageQueue) -> Vec<Entry> {
    let name = cluster.name_any();
    let mut bundle = Bundle::default();
    bundle.entries.push(Entry::new("status.txt", draw(&View::of(cluster), Paint::new(false))));
    bundle.json("resources/messagequeue.json", bare(cluster.clone()));
    match access.topics(Some(&name)).await {
        Ok(topics) => {
            bundle.entries.push(Entry::new("topics.txt", topics::draw(&Row::all(&topics))));
            bundle.json("resources/topics.json", topics.into_iter().map(bare).collect::<Vec<_>>());
        }
        Err(error) => bundle.lacks("resources/topics.json", &error),
    }
    bundle.kind::<StatefulSet>(access, &name, "statefulsets").await;
    bundle.kind::<Service>(access, &name, "services").await;
    bundle.kind::<ConfigMap>(access, &name, "configmaps").await;
    bundle.kind::<ServiceAccount>(access, &name, "serviceaccounts").await;
    bundle.kind::<PodDisruptionBudget>(access, &name, "poddisruptionbudgets").await;
    bundle.kind::<PersistentVolumeClaim>(access, &name, "persistentvolumeclaims").await;
    bundle.kind::<Pod>(access, &name, "pods").await;
    match in_time(events(access)).await {
        Ok((events, left_out)) => {
            bundle.json("events.json", events.into_iter().map(bare).collect::<Vec<_>>());
            bundle.leaves_out("events.json", left_out, "events");
        }
        Err(error) => bundle.lacks("events.json", &error),
    }
    match access.pods(&name).await {
        Ok(pods) => {
            for pod in pods {
                bundle.pod(access, &name, &pod.name_any()).await;
            }
        }
        Err(error) => bundle.lacks("logs", &error),
    }
    bundle.with_index(&name)
}

/// The latest events of the namespace, and how many others there are.
async fn events(access: &Access) -> io::Result<(Vec<Event>, usize)> {
    let api = access.api::<Event>();
    let mut wanted = ListParams::default().limit(PAGE);
    let (mut events, mut left_out) = (Vec::<Event>::new(), 0_usize);
    loop {
        let page = api.list(&wanted).await.map_err(io::Error::other)?;
        events.extend(page.items);
        left_out += keep_latest(&mut events, EVENTS);
        wanted.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if wanted.continue_token.is_none() {
            return Ok((events, left_out));
        }
    }
}

/// Returns the tail of a pod's log, or of its previous container's log, and the number of bytes omitted.
async fn log(access: &Access, pod: &str, previous: bool) -> io::Result<(String, usize)> {
    let (api, wanted) = (access.api::<Pod>(), LogParams { previous, ..LogParams::default() });
    let text = api.log_stream(pod, &wanted).await.map_err(io::Error::other)?;
    end_of(text, LOG_BYTES).await
}

async fn in_time<T>(reading: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    match tokio::time::timeout(PATIENCE, reading).await {
        Ok(read) => read,
        Err(_) => Err(io::Error::other(format!("it was not read within {} s", PATIENCE.as_secs()))),
    }
}

impl Bundle {
    fn json(&mut self, path: &str, what: impl Serialize) {
        match serde_json::to_string_pretty(&what) {
            Ok(text) => self.entries.push(Entry::new(path, text)),
            Err(error) => self.lacks(path, &error),
        }
    }

    fn lacks(&mut self, path: &str, error: &dyn std::error::Error) {
        self.missing.push(format!("{path}: {}", told(error)));
    }

    fn leaves_out(&mut self, path: &str, count: usize, what: &str) {
        if count > 0 {
            self.shortened.push(format!("{path}: {count} earlier {what} are left out"));
        }
    }

    async fn kind<K>(&mut self, access: &Access, cluster: &str, plural: &str)
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + std::fmt::Debug,
        K: DeserializeOwned + Serialize,
    {
        let path = format!("resources/{plural}.json");
        match access.of_cluster::<K>(plural, cluster).await {
            Ok(objects) => self.json(&path, objects.into_iter().map(bare).collect::<Vec<_>>()),
            Err(error) => self.lacks(&path, &error),
        }
    }

    /// Adds a pod's log, its previous container's log, and its broker's status.
    async fn pod(&mut self, access: &Access, cluster: &str, pod: &str) {
        for (previous, path) in [(false, format!("logs/{pod}.log")), (true, format!("logs/{pod}.previous.log"))] {
            match in_time(log(access, pod, previous)).await {
                Ok((text, left_out)) => {
                    self.leaves_out(&path, left_out, "bytes");
                    self.entries.push(Entry::new(path, text));
                }
                // Most pods have had one container only.
                Err(_) if previous => {}
                Err(error) => self.lacks(&path, &error),
            }
        }
        match access.broker(cluster, pod).await {
            Ok(broker) => {
                let client = &broker.client;
                self.view(&format!("brokers/{pod}/node.json"), client.node().await);
                self.view(&format!("brokers/{pod}/cluster.json"), client.cluster().await);
                self.view(&format!("brokers/{pod}/topics.json"), client.topics().await);
                self.view(&format!("brokers/{pod}/safe-to-stop.json"), client.safe_to_stop().await);
            }
            Err(error) => self.lacks(&format!("brokers/{pod}"), &error),
        }
    }

    fn view(&mut self, path: &str, answer: Result<impl Serialize, CallError>) {
        match answer {
            Ok(answer) => self.json(path, answer),
            Err(error) => self.lacks(path, &error),
        }
    }

    fn with_index(mut self, cluster: &str) -> Vec<Entry> {
        let mut text =
            format!("What there is of the cluster {cluster}. Begin with status.txt. No Secrets are in it.\n\n");
        for entry in &self.entries {
            text.push_str(&format!("{}\n", entry.path));
        }
        for (title, lines) in [("shortened", &self.shortened), ("missing", &self.missing)] {
            if !lines.is_empty() {
                text.push_str(&format!("\n{title}:\n{}\n", lines.join("\n")));
            }
        }
        self.entries.insert(0, Entry::new("index.txt", text));
        self.entries
    }
}

/// Strips the metadata that only machines read: managed fields and the last applied configuration.
fn bare<K: Resource>(mut object: K) -> K {
    let metadata = object.meta_mut();
    metadata.managed_fields = None;
    if let Some(annotations) = &mut metadata.annotations {
        annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
    }
    object
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_shortened_is_named() {
        let mut bundle = Bundle::default();
        bundle.leaves_out("events.json", 0, "events");
        bundle.leaves_out("logs/orders-0.log", 7, "bytes");
        let text = bundle.with_index("orders").remove(0).text;
        assert!(text.ends_with("\nshortened:\nlogs/orders-0.log: 7 earlier bytes are left out\n"), "{text}");
    }

    #[test]
    fn what_is_missing_is_named_with_its_reason() {
        let mut bundle = Bundle::default();
        bundle.json("events.json", [1]);
        bundle.lacks("logs/orders-0.log", &std::io::Error::other("the container is waiting to start"));
        let index = bundle.with_index("orders").remove(0);
        assert_eq!(index.path, "index.txt");
        assert!(index.text.contains("\nevents.json\n"), "{}", index.text);
        assert!(
            index.text.contains("missing:\nlogs/orders-0.log: the container is waiting to start"),
            "{}",
            index.text
        );
    }
}
