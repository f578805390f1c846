//! Declares, removes and inspects topics for the admin API.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    num::NonZeroU32,
    time::Duration,
};

use ferrymq_catalogue::{
    Answer, Catalogue, Command, Denied, MOST_OF_A_TOPIC, Retention, TopicAttributes, TopicBindingSpec, TopicLogSpec,
    TopicQueueSpec, TopicSpec,
};
use ferrymq_core::{ExchangeKind, LogDeclaration, QueueAttributes, Refusal};
use futures::future::{join_all, try_join_all};
use tokio::time::timeout;

use super::{Admin, QueueView, topic_names::check_names};
use crate::{
    gateway::{Deletion, Only},
    metadata::QueueLocation,
    refusal::refusal_of,
};

/// How long a removal waits for a count. The caller's timeout is longer, because the topic may need repair afterwards.
const COUNTED_WITHIN: Duration = Duration::from_secs(2);

/// A topic, as it is declared.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    /// Its virtual host.
    pub virtual_host: String,
    /// Its name, and its exchange's.
    pub name: String,
    /// The owner's display name.
    pub owner_name: String,
    /// The owner's unique id.
    pub owner_uid: String,
    /// Adopts existing objects if they match the declaration.
    pub adopt: bool,
    /// How its exchange routes.
    pub kind: ExchangeKind,
    /// Mirrors of its queues.
    pub mirrors: Option<u8>,
    /// Bindings from other exchanges to its queues.
    pub bindings: Vec<Binding>,
    /// Its queues.
    pub queues: Vec<QueueInTopic>,
    /// The log that retains its published messages, if any.
    pub log: Option<TopicLog>,
}

/// How a topic retains its published messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicLog {
    /// The number of logs over which messages are spread by key. Each is a queue `<topic>-<number>`, counted from 0.
    pub partitions: NonZeroU32,
    /// The age and size limits of each partition.
    pub retention: LogDeclaration,
}

/// Messages of another exchange that go to a topic's queues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Binding {
    /// The exchange.
    pub source: String,
    /// The key or pattern.
    pub routing_key: String,
}

/// A queue of a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueueInTopic {
    /// Its name.
    pub name: String,
    /// The keys or patterns by which it is bound to the topic's exchange.
    pub routing_keys: Vec<String>,
    /// The attributes that the topic gives it.
    pub attributes: QueueAttributes,
}

/// The current state of a topic.
#[derive(Debug, Clone)]
pub struct TopicView {
    /// The latest declaration.
    pub topic: Topic,
    /// A sentence on how the actual state differs from the declaration; empty if it does not.
    pub drift: String,
    /// Every shard of its queues has a leader, and all of its mirrors.
    pub replicated: bool,
    /// The lowest mirror count among its queues and partitions, if that is below the requested count.
    pub fewer_mirrors: Option<u8>,
    /// Its queues.
    pub queues: Vec<QueueView>,
    /// Its partitions.
    pub partitions: Vec<QueueView>,
}

/// Why a topic was not declared or removed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TopicRefusal {
    /// The request is invalid, or needs more memory than is available.
    #[error("{0}")]
    Invalid(String),
    /// Another owner has it.
    #[error("it belongs to {owner}")]
    Owned {
        /// The current owner.
        owner: String,
    },
    /// An object already exists, and it differs or adoption is not allowed.
    #[error("{0}")]
    Incompatible(String),
    /// A required object does not exist. If it is the source exchange of a binding, the rest of the topic is still
    /// declared.
    #[error("{0}")]
    NotFound(String),
    /// It has messages.
    #[error("queue '{queue}' has {messages} messages")]
    NotEmpty {
        /// The queue.
        queue: String,
        /// How many.
        messages: u64,
    },
    /// Temporarily impossible.
    #[error("{0}")]
    Unavailable(String),
}

impl From<Refusal> for TopicRefusal {
    fn from(refusal: Refusal) -> Self {
        Self::Unavailable(refusal.to_string())
    }
}

impl Admin {
    pub(crate) async fn declare_topic_as(
        &self,
        topic: Topic,
        moving: &[String],
        mut seen: Option<u64>,
    ) -> Result<TopicView, TopicRefusal> {
        check_names(&topic)?;
        // The previous declaration determines what is deleted now.
        self.catalogue.catch_up().await?;
        let (spec, missing) = self.catalogue.read(|catalogue| catalogue.without_missing_sources(&spec_of(&topic)))?;
        let (log, attributes) = (topic.log.map(log_of), attributes_of(&topic));
        let key = (spec.virtual_host.clone(), spec.name.clone());
        let (current, kept) = self.catalogue.read(|catalogue| {
            let same = catalogue.records.topics.get(&key).is_some_and(|record| record.spec == spec)
                && *catalogue.topic_attributes(&spec) == attributes;
            let kept = catalogue.topic_log(&spec);
            (same && kept == log && catalogue.drift(&spec).is_empty(), kept)
        })?;
        if let (Some(kept), None) = (kept, log) {
            let (name, partitions) = (topic.name.clone(), kept.partitions.get());
            return Err(topic_refusal(Denied::FewerPartitions { name, partitions }, &topic));
        }
        if !current {
            if let Some(owner) = self.catalogue.read(|catalogue| catalogue.owner_of_missing_queue(&spec))? {
                return Err(TopicRefusal::Owned { owner });
            }
            if let Some(why) = self.catalogue.read(|catalogue| catalogue.adopts_other_retention(&spec, log?))? {
                return Err(TopicRefusal::Incompatible(why));
            }
            if let Some(why) = self.catalogue.read(|catalogue| catalogue.lacks_nodes_for(&spec, log))? {
                return Err(TopicRefusal::Unavailable(why));
            }
            self.delete_left_out(&spec, log, attributes.clone(), moving, &mut seen)
                .await?
                .map_err(|why| topic_refusal(why, &topic))?;
            self.declare_spec(spec.clone(), log, attributes, &mut seen)
                .await?
                .map_err(|why| topic_refusal(why, &topic))?;
        }
        if let Some(source) = missing {
            return Err(TopicRefusal::NotFound(format!(
                "exchange '{source}' of the topic's bindings is not there; make it, or take the binding out. Until then the \
                 topic keeps the bindings that it had, and is otherwise as declared"
            )));
        }
        self.topic_view(&spec).await
    }

    async fn declare_spec(
        &self,
        spec: TopicSpec,
        log: Option<TopicLogSpec>,
        attributes: TopicAttributes,
        seen: &mut Option<u64>,
    ) -> Result<Result<(), Denied>, TopicRefusal> {
        self.take_room_for(&spec)?;
        let command = Command::declare_topic(spec.clone(), log, attributes);
        let answer = self.catalogue.propose_as_seen(command, seen).await?;
        self.topic_room.give_back(&spec);
        if let Answer::Denied(why) = answer {
            return Ok(Err(why));
        }
        self.create_queues_of(&spec).await.map(Ok).map_err(TopicRefusal::from)
    }

    /// Deletes the queues that the new declaration drops, if they are empty, nobody else has bound them, and they are
    /// not `moving` to another topic. The others stay, without an owner.
    ///
    /// The rest of the new declaration is applied first: it may be refused, and concurrent publishes need its queues.
    /// The dropped queues belong to the topic until they are deleted, so no other topic adopts them, and declaring it
    /// again finishes an interrupted deletion.
    async fn delete_left_out(
        &self,
        spec: &TopicSpec,
        log: Option<TopicLogSpec>,
        mut attributes: TopicAttributes,
        moving: &[String],
        seen: &mut Option<u64>,
    ) -> Result<Result<(), Denied>, TopicRefusal> {
        let left_out = self.catalogue.read(|catalogue| {
            let names = catalogue.left_out(spec).into_iter();
            names.filter_map(|name| place_of(catalogue, &spec.virtual_host, &name)).collect::<Vec<_>>()
        })?;
        if left_out.is_empty() {
            return Ok(Ok(()));
        }
        let mut both = spec.clone();
        both.queues.extend(left_out.iter().map(|queue| TopicQueueSpec { name: queue.name.clone(), keys: Vec::new() }));
        both.queues.truncate(MOST_OF_A_TOPIC);
        // A queue that stays behind keeps its attributes.
        let mut before = self.catalogue.read(|catalogue| catalogue.topic_attributes(spec).clone())?;
        attributes.extend(both.queues.iter().skip(spec.queues.len()).filter_map(|it| before.remove_entry(&it.name)));
        if let Err(why) = self.declare_spec(both, log, attributes, seen).await? {
            return Ok(Err(why));
        }
        let counted = self.messages_in(&left_out).await;
        for queue in left_out {
            if !moving.contains(&queue.name) && !self.stays(spec, &queue, &counted)? {
                self.shards.delete_queue(&queue, Only { if_empty: true, if_unused: false }).await?;
            }
        }
        Ok(Ok(()))
    }

    /// Whether a queue that is dropped from a topic stays, because it has messages or somebody else's routing depends
    /// on it.
    ///
    /// Consumers do not keep it: they are notified of a deletion, but would not learn that nothing routes to it any
    /// more.
    fn stays(&self, spec: &TopicSpec, queue: &QueueLocation, counted: &HashMap<u64, u64>) -> Result<bool, Refusal> {
        let has_messages = counted.get(&queue.id.get()).is_some_and(|messages| *messages > 0);
        self.catalogue.read(|catalogue| has_messages || catalogue.is_bound_by_others(spec, queue.id))
    }

    /// Returns message counts by queue id, omitting queues whose leader does not answer in time. Sends one request per
    /// shard, concurrently: each attempt starts over, and would never finish with a request, or a denied deletion, per
    /// queue.
    async fn messages_in(&self, queues: &[QueueLocation]) -> HashMap<u64, u64> {
        let mut asked = Vec::new();
        for (shard, ids) in by_shard(queues.iter().map(|queue| (queue.shard, queue.id.get()))) {
            asked.push(async move {
                // As for a client: a leader that has paused would count the queues, and not delete them.
                let counts = timeout(COUNTED_WITHIN, self.shards.count(shard, ids.clone(), true)).await;
                let counts = counts.ok().and_then(Result::ok).unwrap_or_default();
                ids.into_iter().zip(counts).map(|(id, counts)| (id, counts.messages)).collect::<Vec<_>>()
            });
        }
        let answers = join_all(asked).await;
        answers.into_iter().flatten().collect()
    }

    /// Sends one request per shard, concurrently. The caller waits only a few seconds and each attempt starts over, so
    /// with sequential commits no attempt would reach the later steps.
    async fn create_queues_of(&self, spec: &TopicSpec) -> Result<(), Refusal> {
        let mut created = Vec::new();
        for (shard, queues) in by_shard(self.queues_of_topic(spec)?.iter().map(|queue| (queue.shard, queue.id))) {
            created.push(async move {
                // An earlier attempt's requests may still be waiting for a leader. Do not pile up more behind them.
                self.shards.until_taken_effect(shard).await?;
                self.shards.create_in_shard(shard, &queues).await
            });
        }
        try_join_all(created).await.map(|_| ())
    }

    /// Returns a topic's existing queues and partitions.
    fn queues_of_topic(&self, spec: &TopicSpec) -> Result<Vec<QueueLocation>, Refusal> {
        self.catalogue.read(|catalogue| {
            let names = catalogue.own_queues(spec).into_iter().chain(catalogue.own_partitions(spec));
            names.filter_map(|name| place_of(catalogue, &spec.virtual_host, &name)).collect()
        })
    }

    async fn topic_view(&self, spec: &TopicSpec) -> Result<TopicView, TopicRefusal> {
        let view = self.topic_views(vec![spec.clone()]).await?.pop();
        view.ok_or_else(|| TopicRefusal::Unavailable("the topic was not looked at".into()))
    }

    /// Returns the current state of the topics. Asks each node and each shard once, regardless of the number of topics.
    pub(super) async fn topic_views(&self, specs: Vec<TopicSpec>) -> Result<Vec<TopicView>, TopicRefusal> {
        let found: Vec<Found> =
            self.catalogue.read(|catalogue| specs.into_iter().map(|spec| Found::of(catalogue, spec)).collect())?;
        let by_shard = by_shard(found.iter().flat_map(Found::places).map(|place| (place.shard, place.id.get())));
        let reports = self.queue_reports(by_shard).await?;
        let view = |place| self.queue_view(place, &reports);
        let views = found.into_iter().map(|found| {
            let replicated = found.places().all(|place| reports.is_replicated(place));
            TopicView {
                replicated,
                fewer_mirrors: found.fewer_mirrors,
                topic: topic_of(found.spec, found.log, found.attributes),
                drift: found.drift,
                queues: found.queues.into_iter().map(view).collect(),
                partitions: found.partitions.into_iter().map(view).collect(),
            }
        });
        Ok(views.collect())
    }

    pub(crate) async fn remove_topic_of(
        &self,
        host: &str,
        name: &str,
        owner_uid: &str,
        delete: bool,
        only_if_empty: bool,
        queues: Option<&[String]>,
    ) -> Result<(), TopicRefusal> {
        // A topic that this node does not know yet must not count as gone, because the caller then forgets it for good.
        self.catalogue.catch_up().await?;
        let key = (host.to_owned(), name.to_owned());
        let found = self.catalogue.read(|catalogue| {
            let spec = &catalogue.records.topics.get(&key)?.spec;
            (spec.owner_uid == owner_uid).then(|| spec.clone())
        })?;
        if let Some(spec) = found.filter(|_| delete) {
            let declared = spec.queues.iter().map(|queue| queue.name.clone());
            let left_out: BTreeSet<String> =
                declared.filter(|queue| queues.is_some_and(|wanted| !wanted.contains(queue))).collect();
            let deleted = self.delete_queues_of(&spec, only_if_empty, &left_out).await;
            if only_if_empty && deleted.is_err() {
                self.make_whole(&spec).await?;
            }
            deleted?;
            self.unbind_left_out(&spec, &left_out).await?;
            // Delete the exchange after the queues, so that no publish becomes unroutable while one of them remains.
            if self.catalogue.read(|catalogue| catalogue.has_own_exchange(&spec))? {
                let (virtual_host, name) = (host.to_owned(), name.to_owned());
                self.catalogue.propose(Command::DeleteExchange { virtual_host, name, if_unused: false }).await?;
            }
        }
        // Propose this even if the topic does not exist, so that a delayed declaration is refused after it.
        let (virtual_host, name, owner_uid) = (host.to_owned(), name.to_owned(), owner_uid.to_owned());
        match self.catalogue.propose(Command::RemoveTopic { virtual_host, name, owner_uid, delete: false }).await? {
            Answer::Denied(why) => Err(TopicRefusal::Unavailable(refusal_of(why, host).to_string())),
            _ => Ok(()),
        }
    }

    /// Repairs a topic that stays: recreates the empty queues that this removal, or an interrupted one, has deleted.
    async fn make_whole(&self, spec: &TopicSpec) -> Result<(), TopicRefusal> {
        // Another removal may have finished meanwhile.
        self.catalogue.catch_up().await?;
        let mut seen = Some(self.catalogue.applied_index());
        let key = (spec.virtual_host.clone(), spec.name.clone());
        let (lacks_some, log) = self.catalogue.read(|catalogue| {
            let stays = catalogue.records.topics.get(&key).is_some_and(|record| record.spec == *spec);
            let mut names = spec.queues.iter().map(|queue| queue.name.clone()).chain(catalogue.partitions_of(spec));
            (stays && names.any(|name| catalogue.queue(&spec.virtual_host, &name).is_none()), catalogue.topic_log(spec))
        })?;
        if !lacks_some {
            return Ok(());
        }
        // A missing exchange, such as one that was removed with a deleted queue's binding, would get the whole
        // declaration denied.
        let (possible, _) = self.catalogue.read(|catalogue| catalogue.without_missing_sources(spec))?;
        let attributes = self.catalogue.read(|catalogue| catalogue.topic_attributes(spec).clone())?;
        if let Err(why) = self.declare_spec(possible, log, attributes, &mut seen).await? {
            tracing::warn!(topic = spec.name, ?why, "the queues of a topic that stays are not there again");
        }
        Ok(())
    }

    /// Deletes the queues of a topic. With `if_empty`, it starts only if all are empty. Queues in `left_out` may
    /// [stay](Self::stays) without blocking the removal.
    async fn delete_queues_of(
        &self,
        spec: &TopicSpec,
        if_empty: bool,
        left_out: &BTreeSet<String>,
    ) -> Result<(), TopicRefusal> {
        let queues = self.queues_of_topic(spec)?;
        let mut to_count = queues.clone();
        to_count.retain(|queue| if_empty || left_out.contains(&queue.name));
        let counted = self.messages_in(&to_count).await;
        if if_empty {
            for queue in &queues {
                let Some(&messages) = counted.get(&queue.id.get()) else {
                    let why = format!(
                        "queue '{}' has no leader, or that did not count it within {} s; see that a majority of its brokers run",
                        queue.name,
                        COUNTED_WITHIN.as_secs()
                    );
                    return Err(TopicRefusal::Unavailable(why));
                };
                if messages > 0 && !left_out.contains(&queue.name) {
                    return Err(TopicRefusal::NotEmpty { queue: queue.name.clone(), messages });
                }
            }
        }
        for queue in queues {
            let may_stay = left_out.contains(&queue.name);
            if may_stay && self.stays(spec, &queue, &counted)? {
                continue;
            }
            // Each deletion may take long. If the topic was released meanwhile, the remaining queues may belong to its
            // successor.
            if !self.catalogue.read(|catalogue| catalogue.has_topic(spec))? {
                break;
            }
            let deletion =
                self.shards.delete_queue(&queue, Only { if_empty: if_empty || may_stay, if_unused: false }).await?;
            if !may_stay && let Deletion::NotEmpty { messages } = deletion {
                // A message arrived after the count.
                return Err(TopicRefusal::NotEmpty { queue: queue.name, messages });
            }
        }
        Ok(())
    }

    /// Removes the topic's bindings from the queues that outlive it, because nobody else would ever remove them.
    async fn unbind_left_out(&self, spec: &TopicSpec, left_out: &BTreeSet<String>) -> Result<(), Refusal> {
        for binding in self.catalogue.read(|catalogue| catalogue.bindings_from_others(spec, left_out))? {
            if !self.catalogue.read(|catalogue| catalogue.has_topic(spec))? {
                break;
            }
            // This is denied only if the queue or the exchange is gone, and the binding with it.
            self.catalogue.propose(Command::Unbind { virtual_host: spec.virtual_host.clone(), binding }).await?;
        }
        Ok(())
    }
}

/// Groups `queues` by shard, keeping their order.
fn by_shard<Id>(queues: impl Iterator<Item = (u32, Id)>) -> BTreeMap<u32, Vec<Id>> {
    let mut by_shard: BTreeMap<u32, Vec<Id>> = BTreeMap::new();
    for (shard, id) in queues {
        by_shard.entry(shard).or_default().push(id);
    }
    by_shard
}

fn place_of(catalogue: &Catalogue, host: &str, name: &str) -> Option<QueueLocation> {
    QueueLocation::of(host, name, catalogue.queue(host, name)?)
}

/// A topic, as the catalogue has it.
struct Found {
    spec: TopicSpec,
    log: Option<TopicLogSpec>,
    drift: String,
    fewer_mirrors: Option<u8>,
    attributes: TopicAttributes,
    queues: Vec<QueueLocation>,
    partitions: Vec<QueueLocation>,
}

impl Found {
    fn of(catalogue: &Catalogue, spec: TopicSpec) -> Self {
        let place = |name: &String| place_of(catalogue, &spec.virtual_host, name);
        let queues: Vec<_> = spec.queues.iter().filter_map(|queue| place(&queue.name)).collect();
        let partitions: Vec<_> = catalogue.partitions_of(&spec).iter().filter_map(place).collect();
        let (log, attributes) = (catalogue.topic_log(&spec), catalogue.topic_attributes(&spec).clone());
        let fewer_mirrors = catalogue.fewer_mirrors(&spec, queues.iter().chain(&partitions).map(|place| place.shard));
        Self { log, attributes, drift: catalogue.drift(&spec), fewer_mirrors, queues, partitions, spec }
    }

    fn places(&self) -> impl Iterator<Item = &QueueLocation> {
        self.queues.iter().chain(&self.partitions)
    }
}

fn topic_refusal(why: Denied, topic: &Topic) -> TopicRefusal {
    match why {
        Denied::Owned { owner } => TopicRefusal::Owned { owner },
        Denied::NotAdopted { name, .. } => TopicRefusal::Incompatible(format!(
            "'{name}' is there already, and the topic's adoption is Refuse; set that to AdoptIfCompatible once, or \
             remove '{name}', which deletes its bindings, and a queue's messages"
        )),
        Denied::Precondition { reason } => TopicRefusal::Incompatible(reason),
        why @ (Denied::Inequivalent { .. } | Denied::Locked { .. } | Denied::FewerPartitions { .. }) => {
            TopicRefusal::Incompatible(refusal_of(why, &topic.virtual_host).to_string())
        }
        why @ Denied::NotFound { .. } => TopicRefusal::NotFound(refusal_of(why, &topic.virtual_host).to_string()),
        why => TopicRefusal::Unavailable(refusal_of(why, &topic.virtual_host).to_string()),
    }
}

fn spec_of(topic: &Topic) -> TopicSpec {
    let topic = topic.clone();
    TopicSpec {
        virtual_host: topic.virtual_host,
        name: topic.name,
        owner_name: topic.owner_name,
        owner_uid: topic.owner_uid,
        adopt: topic.adopt,
        kind: topic.kind,
        mirrors: topic.mirrors,
        bindings: topic
            .bindings
            .into_iter()
            .map(|binding| TopicBindingSpec { source: binding.source, key: binding.routing_key })
            .collect(),
        queues: topic
            .queues
            .into_iter()
            .map(|queue| TopicQueueSpec { name: queue.name, keys: queue.routing_keys })
            .collect(),
    }
}

fn attributes_of(topic: &Topic) -> TopicAttributes {
    let with_any = topic.queues.iter().filter(|queue| !queue.attributes.is_empty());
    with_any.map(|queue| (queue.name.clone(), queue.attributes.clone())).collect()
}

fn log_of(log: TopicLog) -> TopicLogSpec {
    TopicLogSpec { partitions: log.partitions, retention: Retention::of(log.retention) }
}

fn topic_of(spec: TopicSpec, log: Option<TopicLogSpec>, mut attributes: TopicAttributes) -> Topic {
    Topic {
        virtual_host: spec.virtual_host,
        name: spec.name,
        owner_name: spec.owner_name,
        owner_uid: spec.owner_uid,
        adopt: spec.adopt,
        kind: spec.kind,
        mirrors: spec.mirrors,
        bindings: spec
            .bindings
            .into_iter()
            .map(|binding| Binding { source: binding.source, routing_key: binding.key })
            .collect(),
        queues: spec
            .queues
            .into_iter()
            .map(|queue| QueueInTopic {
                attributes: attributes.remove(&queue.name).unwrap_or_default(),
                name: queue.name,
                routing_keys: queue.keys,
            })
            .collect(),
        log: log.map(|log| TopicLog { partitions: log.partitions, retention: log.retention.declaration() }),
    }
}
