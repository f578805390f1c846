//! Queues that are logs, and the partitions of topics.

use std::{
    collections::{BTreeMap, HashSet},
    fmt,
    num::NonZeroU32,
    time::Duration,
};

use ferrymq_core::LogDeclaration;
use ferrymq_queue::QueueId;
use serde::{Deserialize, Serialize};

use super::{
    Catalogue,
    apply::{denied, no_virtual_host},
    command::{Answer, Denied, KindName},
    partitions::Partition,
    records::TopicSpec,
};

/// The maximum number of partitions of a topic. Each costs work and memory, however small the request for them is.
pub const MOST_PARTITIONS: NonZeroU32 = NonZeroU32::new(1024).expect("1024 is not 0");

/// How long and how much of a log is kept.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Retention {
    /// The maximum age in milliseconds.
    pub age: Option<u64>,
    /// The maximum size in bytes.
    pub bytes: Option<u64>,
}

impl Retention {
    /// Returns the retention that a client declared.
    pub fn of(log: LogDeclaration) -> Self {
        let age = log.age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        Self { age, bytes: log.bytes }
    }

    /// Returns it as a client would declare it.
    pub fn declaration(self) -> LogDeclaration {
        LogDeclaration { age: self.age.map(Duration::from_millis), bytes: self.bytes }
    }
}

impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.age.map(|age| age / 1000), self.bytes) {
            (None, None) => f.write_str("everything"),
            (Some(seconds), None) => write!(f, "messages for {seconds}s"),
            (None, Some(bytes)) => write!(f, "{bytes} bytes"),
            (Some(seconds), Some(bytes)) => write!(f, "{bytes} bytes for {seconds}s"),
        }
    }
}

/// How a topic retains the messages published to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TopicLogSpec {
    /// The number of partitions.
    pub partitions: NonZeroU32,
    /// The retention of each partition.
    pub retention: Retention,
}

/// The stored records of logs. They were added later than [`Records`](super::records::Records), and are saved after
/// them.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct LogRecords {
    /// By the queue's number.
    pub queues: BTreeMap<u64, Retention>,
    /// By virtual host and name, including topics that no longer have an owner.
    pub topics: BTreeMap<(String, String), TopicLogSpec>,
}

impl LogRecords {
    /// Returns whether there is no log.
    pub fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.topics.is_empty()
    }
}

/// The name of a topic's partition.
pub fn partition_name(topic: &str, partition: u32) -> String {
    format!("{topic}-{partition}")
}

/// The inverse of [`partition_name`]: returns the topic and the partition number.
pub(crate) fn partition_named(name: &str) -> Option<(&str, u32)> {
    let (topic, number) = name.rsplit_once('-')?;
    Some((topic, number.parse::<u32>().ok().filter(|number| partition_name(topic, *number) == name)?))
}

impl Catalogue {
    /// Returns a queue's retention, if it is a log.
    pub fn log(&self, queue: QueueId) -> Option<Retention> {
        self.logs.queues.get(&queue.get()).copied()
    }

    /// Returns a topic's log settings, if it has partitions.
    pub fn topic_log(&self, topic: &TopicSpec) -> Option<TopicLogSpec> {
        self.logs.topics.get(&(topic.virtual_host.clone(), topic.name.clone())).copied()
    }

    /// Whether one of these queues is a partition of a topic.
    pub fn has_partition_among(&self, host: &str, topic: &str, queues: &HashSet<QueueId>) -> bool {
        self.partitions.of(host, topic).iter().flatten().any(|(queue, _)| queues.contains(queue))
    }

    /// Whether `exchange` belongs to a topic that has a partition.
    pub fn feeds_partitions(&self, host: &str, exchange: &str) -> bool {
        self.exchange(host, exchange).is_some() && self.partitions.of(host, exchange).iter().any(Option::is_some)
    }

    /// Returns the partition queues of all topics.
    pub fn all_partitions(&self) -> HashSet<QueueId> {
        self.partitions.all().collect()
    }

    pub(crate) fn declare_log(&mut self, host: &str, name: &str, mirrors: Option<u8>, retention: Retention) -> Answer {
        if let Some(current) = self.queue(host, name) {
            let kept = self.logs.queues.get(&current.id).copied();
            return match self.log_differs(name, retention, kept) {
                Some(answer) => answer,
                None => Answer::Queue { id: current.id, shard: current.shard, made: false },
            };
        }
        let answer = self.declare_queue(host, name, true, false, None, mirrors);
        if let Answer::Queue { id, .. } = answer {
            self.logs.queues.insert(id, retention);
            self.index_partition(host, name);
        }
        answer
    }

    /// Updates the index after a log was created or deleted. A log with the name of a topic's partition is that
    /// partition, whoever created it.
    fn index_partition(&mut self, host: &str, name: &str) {
        let now = self.partition(host, name);
        if let Some(topic) = self.partitions.replace(host, name, now) {
            self.comparisons.forget(host, topic);
        }
    }

    pub(crate) fn log_differs(&self, name: &str, wanted: Retention, current: Option<Retention>) -> Option<Answer> {
        let Some(current) = current else {
            return Some(self.differs(name, "x-queue-type", "stream".to_owned(), "classic".to_owned()));
        };
        let text = |limit: Option<u64>| limit.map_or("none".to_owned(), |limit| limit.to_string());
        if wanted.age != current.age {
            let seconds = |age: Option<u64>| age.map_or("none".to_owned(), |age| format!("{}s", age / 1000));
            return Some(self.differs(name, "x-max-age", seconds(wanted.age), seconds(current.age)));
        }
        (wanted.bytes != current.bytes)
            .then(|| self.differs(name, "x-max-length-bytes", text(wanted.bytes), text(current.bytes)))
    }

    /// Returns the denial for declaring an ordinary queue, if the existing one is a log.
    pub(crate) fn is_log_instead(&self, name: &str, id: u64) -> Option<Answer> {
        let is_log = self.logs.queues.contains_key(&id);
        is_log.then(|| self.differs(name, "x-queue-type", "classic".to_owned(), "stream".to_owned()))
    }

    fn differs(&self, name: &str, argument: &str, received: String, current: String) -> Answer {
        let (name, argument) = (name.to_owned(), argument.to_owned());
        denied(Denied::Inequivalent { kind: KindName::Queue, name, argument, received, current })
    }

    /// Declares a topic that has partitions: all of it, or nothing.
    pub(crate) fn declare_topic_with_log(&mut self, topic: TopicSpec, empty: &[String], log: TopicLogSpec) -> Answer {
        if let Err(answer) = self.may_have_log(&topic, log) {
            return *answer;
        }
        let (host, name, mirrors) = (topic.virtual_host.clone(), topic.name.clone(), topic.mirrors);
        let answer = self.declare_topic(topic, empty);
        if matches!(answer, Answer::Denied(_)) {
            return answer;
        }
        for partition in 0..log.partitions.get() {
            let queue = partition_name(&name, partition);
            match self.queue(&host, &queue).map(|queue| queue.id) {
                Some(id) => {
                    self.logs.queues.insert(id, log.retention);
                }
                None => {
                    // The checks above ensure that this succeeds.
                    self.declare_log(&host, &queue, mirrors, log.retention);
                }
            }
        }
        self.logs.topics.insert((host.clone(), name.clone()), log);
        self.index_partitions(&host, &name);
        answer
    }

    fn may_have_log(&self, topic: &TopicSpec, log: TopicLogSpec) -> Result<(), Box<Answer>> {
        let host = &topic.virtual_host;
        if !self.records.virtual_hosts.contains_key(host) {
            return Err(Box::new(no_virtual_host(host)));
        }
        if log.partitions > MOST_PARTITIONS {
            let reason = format!("a topic may have at most {MOST_PARTITIONS} partitions");
            return Err(Box::new(denied(Denied::Not { reason })));
        }
        let before = self.topic_log(topic).map_or(0, |log| log.partitions.get());
        if log.partitions.get() < before {
            let (name, partitions) = (topic.name.clone(), before);
            return Err(Box::new(denied(Denied::FewerPartitions { name, partitions })));
        }
        for partition in 0..log.partitions.get() {
            let name = partition_name(&topic.name, partition);
            if topic.queues.iter().any(|queue| queue.name == name) {
                return Err(Box::new(self.differs(&name, "x-queue-type", "classic".to_owned(), "stream".to_owned())));
            }
            let Some(current) = self.queue(host, &name) else { continue };
            if !self.logs.queues.contains_key(&current.id) {
                return Err(Box::new(self.differs(&name, "x-queue-type", "stream".to_owned(), "classic".to_owned())));
            }
            if partition >= before && !topic.adopt {
                return Err(Box::new(denied(Denied::NotAdopted { kind: KindName::Queue, name })));
            }
        }
        Ok(())
    }

    /// Whether a log is a partition with its topic's retention, even if the topic was abandoned. A log that a client
    /// has recreated may retain less or more.
    pub fn keeps_as_its_topic(&self, host: &str, name: &str) -> bool {
        let Some((topic, partition)) = partition_named(name) else { return false };
        let kept = self.queue(host, name).and_then(|queue| self.logs.queues.get(&queue.id));
        let log = self.logs.topics.get(&(host.to_owned(), topic.to_owned()));
        log.is_some_and(|log| partition < log.partitions.get() && kept == Some(&log.retention))
    }

    /// Returns why a topic cannot adopt a log as a partition, if that log has a different retention.
    ///
    /// Call this before proposing the topic: the command gives such a log the topic's retention, and must have the same
    /// effect in every version. The partitions of an abandoned topic are not adopted: they belong to whoever declares
    /// that topic next. A log without that topic's retention was recreated by a client, and is not one of them.
    pub fn adopts_other_retention(&self, topic: &TopicSpec, log: TopicLogSpec) -> Option<String> {
        if !topic.adopt {
            return None;
        }
        let before = self.topic_log(topic);
        let given_up = !self.records.topics.contains_key(&(topic.virtual_host.clone(), topic.name.clone()));
        (0..log.partitions.get()).find_map(|partition| {
            let name = partition_name(&topic.name, partition);
            let kept = *self.logs.queues.get(&self.queue(&topic.virtual_host, &name)?.id)?;
            let had = before.filter(|before| partition < before.partitions.get());
            let is_its_own = had.is_some_and(|had| !given_up || kept == had.retention);
            (!is_its_own && kept != log.retention).then(|| {
                format!(
                    "stream '{name}' is there already and keeps {kept}, but as a partition of the topic it would keep {}; \
                     give the topic the stream's retention, or delete the stream",
                    log.retention
                )
            })
        })
    }

    /// The names of a topic's partitions.
    pub fn partitions_of(&self, topic: &TopicSpec) -> Vec<String> {
        let partitions = self.topic_log(topic).map_or(0, |log| log.partitions.get());
        (0..partitions).map(|partition| partition_name(&topic.name, partition)).collect()
    }

    /// Returns the names of a topic's existing partitions.
    pub fn own_partitions(&self, topic: &TopicSpec) -> Vec<String> {
        let names = self.partitions_of(topic).into_iter();
        names.filter(|name| self.partition(&topic.virtual_host, name).is_some()).collect()
    }

    /// Returns the names of a topic's missing partitions.
    pub(crate) fn missing_partitions(&self, topic: &TopicSpec) -> Vec<String> {
        let partitions = self.partitions.of(&topic.virtual_host, &topic.name);
        let missing = (0..).zip(partitions).filter(|(_, partition)| partition.is_none());
        missing.map(|(partition, _)| partition_name(&topic.name, partition)).collect()
    }

    /// Looks up a partition by name. A queue of that name only counts if it is a log.
    fn partition(&self, host: &str, name: &str) -> Partition {
        let queue = self.queue(host, name).filter(|queue| self.logs.queues.contains_key(&queue.id))?;
        Some((QueueId::new(queue.id)?, queue.shard))
    }

    /// Rebuilds the partition index of a topic.
    fn index_partitions(&mut self, host: &str, topic: &str) {
        let log = self.logs.topics.get(&(host.to_owned(), topic.to_owned()));
        let partitions = 0..log.map_or(0, |log| log.partitions.get());
        let partitions: Vec<Partition> =
            partitions.map(|partition| self.partition(host, &partition_name(topic, partition))).collect();
        self.partitions.insert(host, topic, partitions);
    }

    /// Rebuilds the partition index of all topics.
    pub(crate) fn index_all_partitions(&mut self) {
        let topics: Vec<(String, String)> = self.logs.topics.keys().cloned().collect();
        topics.into_iter().for_each(|(host, topic)| self.index_partitions(&host, &topic));
    }

    /// Forgets the log state of a deleted queue.
    pub(crate) fn forget_log(&mut self, host: &str, name: &str, id: QueueId) {
        self.skipped.remove(&id.get());
        if self.logs.queues.remove(&id.get()).is_some() {
            self.index_partition(host, name);
        }
    }

    /// Forgets the partitions of a topic once both it and its exchange are gone.
    pub(crate) fn forget_topic_log(&mut self, host: &str, topic: &str) {
        self.logs.topics.remove(&(host.to_owned(), topic.to_owned()));
        self.partitions.remove(host, topic);
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::atomic::AtomicU32, time::Instant};

    use ferrymq_core::ExchangeKind;
    use ferrymq_queue::partition_of;

    use super::*;
    use crate::{BindingRecord, Command, NodeRecord, Routed, StateMachine, TopicQueueSpec, timing::fastest};

    fn formed() -> StateMachine {
        let mut machine = StateMachine::default();
        let node =
            NodeRecord { ordinal: 0, uuid: "u".into(), zone: None, version: String::new(), run: 1, replaced: false };
        machine.catalogue.apply(Command::Form {
            cluster_id: "c".into(),
            default_mirrors: 1,
            nodes: vec![node],
            users: Vec::new(),
        });
        machine
    }

    fn topic(queues: &[&str]) -> TopicSpec {
        TopicSpec {
            virtual_host: "/".into(),
            name: "life".into(),
            owner_name: "owner".into(),
            owner_uid: "owner".into(),
            adopt: true,
            kind: ExchangeKind::Topic,
            mirrors: None,
            bindings: Vec::new(),
            queues: queues.iter().map(|name| TopicQueueSpec { name: (*name).into(), keys: vec!["#".into()] }).collect(),
        }
    }

    fn declare(catalogue: &mut Catalogue, partitions: u32) -> Answer {
        let log = TopicLogSpec { partitions: partitions.try_into().unwrap(), retention: Retention::default() };
        catalogue.apply(Command::DeclareTopicWithLog { topic: topic(&["paid"]), empty: Vec::new(), log })
    }

    /// The queues that a message goes to, by name.
    fn routed(catalogue: &Catalogue, key: &str, partition: Option<u32>, turn: &AtomicU32) -> Vec<String> {
        let Routed::To(queues) = catalogue.route(("/", "life", key), partition, turn) else { panic!("not routed") };
        queues
            .find_within(usize::MAX, key)
            .unwrap()
            .into_iter()
            .map(|(id, _)| catalogue.queue_by_id(id).unwrap().1.to_owned())
            .collect()
    }

    #[test]
    fn a_message_goes_to_its_queues_and_to_one_partition() {
        let mut machine = formed();
        let catalogue = &mut machine.catalogue;
        declare(catalogue, 4);
        let turn = AtomicU32::new(0);
        let of_key = routed(catalogue, "order-7", None, &turn);
        assert_eq!(of_key, ["paid", &format!("life-{}", partition_of(b"order-7", 4.try_into().unwrap()))]);
        assert_eq!(routed(catalogue, "order-7", None, &turn), of_key);
        assert_eq!(routed(catalogue, "order-7", Some(3), &turn), ["paid", "life-3"]);
        let in_turns = (0..5).map(|_| routed(catalogue, "", None, &turn).pop().unwrap());
        assert_eq!(in_turns.collect::<Vec<_>>(), ["life-0", "life-1", "life-2", "life-3", "life-0"]);
        let refused = catalogue.route(("/", "life", "k"), Some(4), &turn);
        assert!(matches!(refused, Routed::NoPartition { partitions: 4 }), "{refused:?}");
    }

    /// A topic of four partitions, of which `life-1` and the queue `paid` are bound by a key that belongs to another one.
    fn with_bound_partition(kind: ExchangeKind) -> (StateMachine, String) {
        let mut machine = formed();
        let catalogue = &mut machine.catalogue;
        let log = TopicLogSpec { partitions: 4.try_into().unwrap(), retention: Retention::default() };
        let topic = TopicSpec { kind, ..topic(&["paid"]) };
        catalogue.apply(Command::DeclareTopicWithLog { topic, empty: Vec::new(), log });
        // One that was made again counts as well.
        catalogue.apply(Command::DeleteQueue { virtual_host: "/".into(), name: "life-1".into(), id: None });
        let (virtual_host, name) = ("/".into(), "life-1".into());
        catalogue.apply(Command::DeclareLog { virtual_host, name, mirrors: None, retention: log.retention });
        let key = (0..100).map(|key| key.to_string()).find(|key| partition_of(key.as_bytes(), log.partitions) == 2);
        let key = key.unwrap();
        for queue in ["paid", "life-1"] {
            let binding = BindingRecord { exchange: "life".into(), queue: queue.into(), key: key.clone() };
            assert_eq!(catalogue.apply(Command::Bind { virtual_host: "/".into(), binding }), Answer::Done);
        }
        (machine, key)
    }

    #[test]
    fn at_a_direct_exchange_a_message_is_in_one_partition_also_where_one_is_bound() {
        let (machine, key) = with_bound_partition(ExchangeKind::Direct);
        let (catalogue, turn) = (&machine.catalogue, AtomicU32::new(0));
        assert_eq!(routed(catalogue, &key, None, &turn), ["paid", "life-1"]);
        assert_eq!(routed(catalogue, &key, Some(1), &turn), ["paid", "life-1"]);
        assert_eq!(routed(catalogue, &key, Some(3), &turn), ["paid", "life-3"]);
        // Only `paid` is bound by that.
        let of_key = format!("life-{}", partition_of(b"#", 4.try_into().unwrap()));
        assert_eq!(routed(catalogue, "#", None, &turn), ["paid", of_key.as_str()]);
    }

    #[test]
    fn a_message_that_is_in_a_partition_is_not_routed_anew_to_one_that_was_bound_since() {
        let (machine, key) = with_bound_partition(ExchangeKind::Direct);
        let routed = machine.catalogue.route(("/", "life", key.as_str()), None, &AtomicU32::new(0));
        let Routed::To(queues) = routed else { panic!("not routed") };
        let found = queues.without_partition().find_within(usize::MAX, &key).unwrap();
        let names: Vec<&str> = found.iter().map(|(id, _)| machine.catalogue.queue_by_id(*id).unwrap().1).collect();
        assert_eq!(names, ["paid"]);
    }

    #[test]
    fn at_other_exchanges_a_partition_that_is_bound_takes_nothing_from_the_others() {
        for kind in [ExchangeKind::Topic, ExchangeKind::Fanout] {
            let (machine, key) = with_bound_partition(kind);
            let mut queues = routed(&machine.catalogue, &key, None, &AtomicU32::new(0));
            queues.sort();
            assert_eq!(queues, ["life-1", "life-2", "paid"], "{kind}");
        }
    }

    #[test]
    fn partitions_are_added_and_never_taken_away() {
        let mut machine = formed();
        declare(&mut machine.catalogue, 2);
        declare(&mut machine.catalogue, 3);
        let answer = declare(&mut machine.catalogue, 1);
        assert_eq!(answer, Answer::Denied(Denied::FewerPartitions { name: "life".into(), partitions: 3 }));
        assert_eq!(machine.catalogue.partitions_of(&topic(&[])), ["life-0", "life-1", "life-2"]);
    }

    #[test]
    fn a_partition_that_was_deleted_is_drift_and_keeps_the_others_in_place() {
        let mut machine = formed();
        let catalogue = &mut machine.catalogue;
        declare(catalogue, 3);
        catalogue.apply(Command::DeleteQueue { virtual_host: "/".into(), name: "life-1".into(), id: None });
        let turn = AtomicU32::new(0);
        assert_eq!(routed(catalogue, "k", Some(1), &turn), ["paid"]);
        assert_eq!(routed(catalogue, "k", Some(2), &turn), ["paid", "life-2"]);
        assert_eq!(catalogue.drift(&topic(&["paid"])), "partition life-1 is missing");
        declare(catalogue, 3);
        assert_eq!(routed(catalogue, "k", Some(1), &turn), ["paid", "life-1"]);
    }

    #[test]
    fn partitions_that_are_made_again_cost_what_they_did_at_first() {
        let measured = (0..5).map(|_| {
            let mut machine = formed();
            let catalogue = &mut machine.catalogue;
            let begun = Instant::now();
            declare(catalogue, 1024);
            let first = begun.elapsed();
            for name in catalogue.partitions_of(&topic(&[])) {
                catalogue.apply(Command::DeleteQueue { virtual_host: "/".into(), name, id: None });
            }
            let begun = Instant::now();
            declare(catalogue, 1024);
            let again = begun.elapsed();
            assert_eq!(catalogue.drift(&topic(&["paid"])), "");
            (first, again)
        });
        let (first, again): (Vec<_>, Vec<_>) = measured.unzip();
        let (first, again) = (first.into_iter().min().unwrap(), again.into_iter().min().unwrap());
        assert!(again < first * 8, "at first it took {first:?}, then {again:?}");
    }

    #[test]
    fn a_topic_of_many_partitions_is_compared_about_as_fast_as_one_of_few() {
        let look = |partitions| {
            let mut machine = formed();
            declare(&mut machine.catalogue, partitions);
            fastest(&mut machine.catalogue, |_, _| {}, |catalogue| assert_eq!(catalogue.compare(&topic(&["paid"])), ""))
        };
        let (few, many) = (look(1), look(1024));
        assert!(many < few * 10, "with 1 partition it took {few:?}, with 1,024 {many:?}");
    }

    #[test]
    fn a_log_and_another_queue_are_not_taken_for_each_other() {
        let mut machine = formed();
        let catalogue = &mut machine.catalogue;
        declare(catalogue, 1);
        let classic = Command::DeclareQueue {
            virtual_host: "/".into(),
            name: "life-0".into(),
            durable: true,
            auto_delete: false,
            exclusive: None,
            mirrors: None,
        };
        let Answer::Denied(Denied::Inequivalent { argument, current, .. }) = catalogue.apply(classic) else {
            panic!("it was taken");
        };
        assert_eq!((argument.as_str(), current.as_str()), ("x-queue-type", "stream"));
        let log = Command::DeclareLog {
            virtual_host: "/".into(),
            name: "paid".into(),
            mirrors: None,
            retention: Retention::default(),
        };
        assert!(matches!(catalogue.apply(log), Answer::Denied(Denied::Inequivalent { .. })));
    }

    #[test]
    fn a_snapshot_has_the_logs_and_one_without_any_is_as_it_was_before_there_were_logs() {
        let mut machine = formed();
        assert_eq!(machine.saved().first(), Some(&1));
        let before = machine.saved();
        declare(&mut machine.catalogue, 2);
        let saved = machine.saved();
        machine.take(&before).unwrap();
        assert_eq!(machine.catalogue.partitions_of(&topic(&[])), Vec::<String>::new());
        machine.take(&saved).unwrap();
        assert_eq!(routed(&machine.catalogue, "k", Some(1), &AtomicU32::new(0)), ["paid", "life-1"]);
    }

    #[test]
    fn partitions_without_end_are_refused_in_a_command_and_in_a_snapshot() {
        let mut machine = formed();
        assert!(matches!(declare(&mut machine.catalogue, u32::MAX), Answer::Denied(Denied::Not { .. })));
        let log = TopicLogSpec { partitions: NonZeroU32::MAX, retention: Retention::default() };
        machine.catalogue.logs.topics.insert(("/".into(), "life".into()), log);
        assert!(formed().take(&machine.saved()).unwrap_err().contains("partitions"));
    }

    #[test]
    fn a_partition_that_somebody_deleted_and_made_again_gets_its_messages() {
        let mut machine = formed();
        let catalogue = &mut machine.catalogue;
        declare(catalogue, 3);
        let delete = || Command::DeleteQueue { virtual_host: "/".into(), name: "life-1".into(), id: None };
        catalogue.apply(delete());
        // One that is no log is not the partition, whatever it is called.
        catalogue.declare_queue("/", "life-1", true, false, None, None);
        assert_eq!(catalogue.drift(&topic(&["paid"])), "partition life-1 is missing");
        assert_eq!(routed(catalogue, "k", Some(1), &AtomicU32::new(0)), ["paid"]);
        catalogue.apply(delete());
        let (virtual_host, name) = ("/".into(), "life-1".into());
        catalogue.apply(Command::DeclareLog { virtual_host, name, mirrors: None, retention: Retention::default() });
        assert_eq!(catalogue.drift(&topic(&["paid"])), "");
        assert_eq!(routed(catalogue, "k", Some(1), &AtomicU32::new(0)), ["paid", "life-1"]);
    }

    #[test]
    fn a_topic_that_is_removed_with_its_data_takes_its_partitions_along() {
        let mut machine = formed();
        let catalogue = &mut machine.catalogue;
        declare(catalogue, 2);
        let (virtual_host, name, owner_uid) = ("/".into(), "life".into(), "owner".into());
        let answer = catalogue.apply(Command::RemoveTopic { virtual_host, name, owner_uid, delete: true });
        assert!(matches!(answer, Answer::Gone { queues } if queues.len() == 3));
        assert!(catalogue.logs.is_empty());
    }

    #[test]
    fn a_topic_keeps_its_partitions_when_somebody_deletes_its_exchange() {
        let mut machine = formed();
        let catalogue = &mut machine.catalogue;
        let refusing = || {
            let log = TopicLogSpec { partitions: 2.try_into().unwrap(), retention: Retention::default() };
            let topic = TopicSpec { adopt: false, ..topic(&["paid"]) };
            Command::DeclareTopicWithLog { topic, empty: Vec::new(), log }
        };
        let delete_exchange =
            || Command::DeleteExchange { virtual_host: "/".into(), name: "life".into(), if_unused: false };
        catalogue.apply(refusing());
        catalogue.apply(delete_exchange());
        assert_eq!(catalogue.partitions_of(&topic(&[])), ["life-0", "life-1"]);
        assert_eq!(catalogue.apply(refusing()), Answer::Gone { queues: Vec::new() }, "they are its own");
        assert_eq!(routed(catalogue, "k", Some(1), &AtomicU32::new(0)), ["paid", "life-1"]);
        // As a topic is removed with its data: the exchange goes first.
        catalogue.apply(delete_exchange());
        let (virtual_host, name, owner_uid) = ("/".into(), "life".into(), "owner".into());
        catalogue.apply(Command::RemoveTopic { virtual_host, name, owner_uid, delete: false });
        assert!(catalogue.logs.topics.is_empty());
    }
}
