//! Declares and removes topics atomically.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use ferrymq_queue::QueueId;

use super::{
    Catalogue, Destination,
    apply::{denied, exchange_differs, no_virtual_host},
    command::{Answer, Denied, KindName},
    records::{BindingRecord, ExchangeRecord, QueueRecord, TopicBindingSpec, TopicRecord, TopicSpec},
};

/// The maximum number of a topic's queues, and of its bindings: every binding applies to every queue.
pub const MOST_OF_A_TOPIC: usize = 256;

/// The maximum number of differences that a topic's drift lists. There can be any number, and an operator that cannot
/// read one topic in the list reconciles none of that cluster's topics.
const MOST_NAMED: usize = 8;

impl Catalogue {
    pub(crate) fn declare_topic(&mut self, topic: TopicSpec, empty: &[String]) -> Answer {
        let before = match self.may_declare(&topic) {
            Ok(before) => before,
            Err(answer) => return *answer,
        };
        let host = topic.virtual_host.clone();
        if self.exchange(&host, &topic.name).is_none() {
            self.add_exchange(&host, &topic.name, exchange_of(&topic));
        }
        for queue in &topic.queues {
            if let Answer::Denied(why) = self.declare_queue(&host, &queue.name, true, false, None, topic.mirrors) {
                return denied(why);
            }
        }
        let wanted = topic.wanted_bindings();
        // Add bindings before removing any, so that an auto-delete exchange survives for the new ones.
        for binding in &wanted {
            if let Some(queue) = self.queue(&host, &binding.queue).and_then(|queue| QueueId::new(queue.id)) {
                self.add_binding(&host, binding.clone(), queue);
            }
        }
        let mut gone = Vec::new();
        if let Some(before) = before {
            self.comparisons.remove(&before);
            for binding in before.wanted_bindings().difference(&wanted) {
                self.drop_binding(&host, binding);
            }
            let kept: BTreeSet<&String> = topic.queues.iter().map(|queue| &queue.name).collect();
            for queue in before.queues.iter().filter(|queue| !kept.contains(&queue.name)) {
                if empty.contains(&queue.name) {
                    gone.extend(self.remove_queue(&host, &queue.name).map(|queue| (queue.id, queue.shard)));
                }
            }
        }
        // Also drop bindings that no topic, or an abandoned one, declared: a topic owns all bindings from its exchange
        // to its queues.
        for binding in self.undeclared_bindings(&topic, &wanted) {
            self.drop_binding(&host, &binding);
        }
        self.comparisons.add(&topic);
        self.records.topics.insert((host, topic.name.clone()), TopicRecord { spec: topic });
        Answer::Gone { queues: gone }
    }

    /// Validates everything before any change. Returns the previous declaration.
    fn may_declare(&self, topic: &TopicSpec) -> Result<Option<TopicSpec>, Box<Answer>> {
        let host = &topic.virtual_host;
        if !self.records.virtual_hosts.contains_key(host) {
            return Err(Box::new(no_virtual_host(host)));
        }
        if topic.queues.len().max(topic.bindings.len()) > MOST_OF_A_TOPIC {
            let reason = format!("a topic may have at most {MOST_OF_A_TOPIC} queues, and as many bindings");
            return Err(Box::new(denied(Denied::Not { reason })));
        }
        let before = self.records.topics.get(&(host.clone(), topic.name.clone())).map(|record| &record.spec);
        let has_another = |before: &&TopicSpec| !before.owner_uid.is_empty() && before.owner_uid != topic.owner_uid;
        if let Some(other) = before.filter(has_another) {
            return Err(Box::new(denied(Denied::Owned { owner: other.owner_name.clone() })));
        }
        let adopted = |kind, name: &String| {
            if topic.adopt {
                return Ok(());
            }
            Err(Box::new(denied(Denied::NotAdopted { kind, name: name.clone() })))
        };
        if let Some(current) = self.exchange(host, &topic.name) {
            if before.is_none() {
                adopted(KindName::Exchange, &topic.name)?;
            }
            if let Some(answer) = exchange_differs(&topic.name, &exchange_of(topic), current) {
                return Err(Box::new(answer));
            }
        }
        let owners = self.other_owners(topic);
        for queue in &topic.queues {
            let known = before.is_some_and(|before| before.queues.iter().any(|known| known.name == queue.name));
            let Some(current) = self.queue(host, &queue.name) else { continue };
            if let Some(owner) = owners.get(&queue.name) {
                return Err(Box::new(denied(Denied::Owned { owner: (*owner).clone() })));
            }
            if !known {
                adopted(KindName::Queue, &queue.name)?;
            }
            if let Some(answer) = self.is_log_instead(&queue.name, current.id) {
                return Err(Box::new(answer));
            }
            if let Some(what) = unfit_property(current) {
                return Err(Box::new(denied(Denied::Inequivalent {
                    kind: KindName::Queue,
                    name: queue.name.clone(),
                    argument: what.to_owned(),
                    received: (what == "durable").to_string(),
                    current: (what != "durable").to_string(),
                })));
            }
        }
        if let Some(binding) = topic.bindings.iter().find(|binding| !self.has_source(topic, binding)) {
            let name = binding.source.clone();
            return Err(Box::new(denied(Denied::NotFound { kind: KindName::Exchange, name })));
        }
        Ok(before.cloned())
    }

    /// Whether the binding's source exchange exists, or is the topic's own.
    fn has_source(&self, topic: &TopicSpec, binding: &TopicBindingSpec) -> bool {
        binding.source == topic.name || self.exchange(&topic.virtual_host, &binding.source).is_some()
    }

    /// Returns the part of `topic` that can be declared now, and the first missing source exchange, which would get the
    /// whole declaration denied.
    ///
    /// While a source is missing, the topic keeps its existing bindings: the binding that cannot be created may be
    /// meant to replace them.
    pub fn without_missing_sources(&self, topic: &TopicSpec) -> (TopicSpec, Option<String>) {
        let Some(missing) = topic.bindings.iter().find(|binding| !self.has_source(topic, binding)) else {
            return (topic.clone(), None);
        };
        let before = self.records.topics.get(&(topic.virtual_host.clone(), topic.name.clone()));
        let had = before.map(|record| record.spec.bindings.as_slice()).unwrap_or_default();
        let all = had.iter().chain(topic.bindings.iter().filter(|binding| !had.contains(binding)));
        let bindings = all.filter(|binding| self.has_source(topic, binding)).take(MOST_OF_A_TOPIC).cloned().collect();
        (TopicSpec { bindings, ..topic.clone() }, Some(missing.source.clone()))
    }

    /// Returns the queues of `topic` that another topic declares, each with that topic's owner.
    fn other_owners<'a>(&'a self, topic: &'a TopicSpec) -> BTreeMap<&'a String, &'a String> {
        let host = &topic.virtual_host;
        let owner_of = |queue: &'a String| {
            let other = self.comparisons.declaring(host, queue).filter(|other| **other != topic.name).last()?;
            Some((queue, &self.records.topics.get(&(host.clone(), other.clone()))?.spec.owner_name))
        };
        topic.queues.iter().filter_map(|queue| owner_of(&queue.name)).collect()
    }

    /// Returns the owner of another topic that declares one of this topic's queues, if that queue is missing.
    ///
    /// Call this before proposing the topic: the command creates such a queue, and must have the same effect in every
    /// version.
    pub fn owner_of_missing_queue(&self, topic: &TopicSpec) -> Option<String> {
        let mut owners = self.other_owners(topic).into_iter();
        let (_, owner) = owners.find(|(queue, _)| self.queue(&topic.virtual_host, queue).is_none())?;
        Some(owner.clone())
    }

    /// Returns the topic of this name, if a resource owns it.
    pub fn owned_topic(&self, host: &str, name: &str) -> Option<&TopicSpec> {
        let record = self.records.topics.get(&(host.to_owned(), name.to_owned()))?;
        Some(&record.spec).filter(|spec| !spec.owner_uid.is_empty())
    }

    /// Returns the owned topic that declares an existing queue or partition.
    pub fn topic_of_queue(&self, host: &str, name: &str) -> Option<&TopicSpec> {
        if self.keeps_as_its_topic(host, name) {
            return self.owned_topic(host, crate::logs::partition_named(name)?.0);
        }
        self.queue(host, name).filter(|queue| self.fits_a_topic(queue))?;
        self.comparisons.declaring(host, name).find_map(|topic| self.owned_topic(host, topic))
    }

    /// Returns the topic's current queues that the declaration `topic` omits.
    pub fn left_out(&self, topic: &TopicSpec) -> Vec<String> {
        let key = (topic.virtual_host.clone(), topic.name.clone());
        let Some(TopicRecord { spec: before }) = self.records.topics.get(&key) else { return Vec::new() };
        let kept: BTreeSet<&String> = topic.queues.iter().map(|queue| &queue.name).collect();
        self.own_queues(before).into_iter().filter(|name| !kept.contains(name)).collect()
    }

    /// Returns the topic's existing queues. Excludes queues of the same name that another topic or a client created, as
    /// far as that is detectable.
    pub fn own_queues(&self, topic: &TopicSpec) -> Vec<String> {
        let owners = self.other_owners(topic);
        let is_as_declared = |name: &str| self.queue(&topic.virtual_host, name).is_some_and(|it| self.fits_a_topic(it));
        let own = topic.queues.iter().filter(|queue| !owners.contains_key(&queue.name) && is_as_declared(&queue.name));
        own.map(|queue| queue.name.clone()).collect()
    }

    /// Whether a queue is of the kind that a topic creates or adopts.
    pub(crate) fn fits_a_topic(&self, queue: &QueueRecord) -> bool {
        let is_log = self.logs.queues.contains_key(&queue.id);
        unfit_property(queue).is_none() && !is_log
    }

    /// Returns the existing bindings that the topic declares from other exchanges to those of its own queues that are
    /// in `queues`.
    pub fn bindings_from_others(&self, topic: &TopicSpec, queues: &BTreeSet<String>) -> Vec<BindingRecord> {
        let Some(content) = self.records.virtual_hosts.get(&topic.virtual_host) else { return Vec::new() };
        let own: BTreeSet<String> = self.own_queues(topic).into_iter().filter(|name| queues.contains(name)).collect();
        let wanted = topic.wanted_bindings();
        let there = wanted.intersection(&content.bindings);
        there.filter(|binding| binding.exchange != topic.name && own.contains(&binding.queue)).cloned().collect()
    }

    /// Whether a topic's queue has a binding that is neither from the topic's exchange nor listed in its `bindings`.
    pub fn is_bound_by_others(&self, topic: &TopicSpec, queue: QueueId) -> bool {
        let Some((host, name, _)) = self.queue_by_id(queue) else { return false };
        let Some(content) = self.records.virtual_hosts.get(host) else { return false };
        if self.sources_of(host, &Destination::Queue(name.to_owned())).next().is_some() {
            return true;
        }
        let others = self.exchanges_of(queue).filter(|exchange| *exchange != topic.name);
        let mut bindings = others.flat_map(|exchange| content.bindings_between(exchange, name));
        bindings.any(|there| !topic.bindings.iter().any(|own| own.source == there.exchange && own.key == there.key))
    }

    /// Whether the topic exists and still has the owner named in `topic`.
    pub fn has_topic(&self, topic: &TopicSpec) -> bool {
        let record = self.records.topics.get(&(topic.virtual_host.clone(), topic.name.clone()));
        record.is_some_and(|record| record.spec.owner_uid == topic.owner_uid)
    }

    /// Whether the topic's own exchange exists. That of a later topic with the same name does not count, nor does one
    /// that a client created, as far as that is detectable.
    pub fn has_own_exchange(&self, topic: &TopicSpec) -> bool {
        self.has_topic(topic)
            && self.exchange(&topic.virtual_host, &topic.name) == Some(&exchange_of(topic))
            && self.delay_queue(&topic.virtual_host, &topic.name).is_none()
    }

    pub(crate) fn remove_topic(&mut self, host: &str, name: &str, owner_uid: &str, delete: bool) -> Answer {
        let key = (host.to_owned(), name.to_owned());
        if self.records.topics.get(&key).is_none_or(|record| record.spec.owner_uid != owner_uid) {
            return Answer::Gone { queues: Vec::new() };
        }
        let Some(record) = self.records.topics.remove(&key) else { return Answer::Gone { queues: Vec::new() } };
        self.comparisons.remove(&record.spec);
        self.extensions.topics.remove(&key);
        if !delete {
            if self.exchange(host, name).is_none() {
                self.forget_topic_log(host, name);
            }
            return Answer::Gone { queues: Vec::new() };
        }
        let partitions = self.partitions_of(&record.spec);
        let queues = record.spec.queues.iter().map(|queue| &queue.name).chain(&partitions);
        let queues = queues.filter_map(|name| self.remove_queue(host, name));
        let queues = queues.map(|queue| (queue.id, queue.shard)).collect();
        self.remove_exchange(host, name);
        Answer::Gone { queues }
    }

    fn drop_binding(&mut self, host: &str, binding: &BindingRecord) {
        if let Some(queue) = self.queue(host, &binding.queue).and_then(|queue| QueueId::new(queue.id)) {
            self.remove_binding(host, binding, queue);
        }
    }

    /// Returns the bindings from a topic's exchange to its queues that are not in `wanted`.
    fn undeclared_bindings(&self, topic: &TopicSpec, wanted: &BTreeSet<BindingRecord>) -> Vec<BindingRecord> {
        let Some(content) = self.records.virtual_hosts.get(&topic.virtual_host) else { return Vec::new() };
        // Clients may have bound any number of queues to it.
        let bindings = topic.queues.iter().flat_map(|queue| content.bindings_between(&topic.name, &queue.name));
        bindings.filter(|binding| !wanted.contains(binding)).cloned().collect()
    }

    /// Computes the [drift](Self::drift) of a topic. This examines all of its bindings.
    pub(crate) fn compare(&self, topic: &TopicSpec) -> String {
        let host = &topic.virtual_host;
        let (mut wrong, mut more) = (Vec::new(), 0_usize);
        let mut note = |difference: fmt::Arguments<'_>| {
            if wrong.len() < MOST_NAMED {
                wrong.push(difference.to_string());
            } else {
                more += 1;
            }
        };
        match self.exchange(host, &topic.name) {
            None => note(format_args!("exchange {} is missing", topic.name)),
            Some(current)
                if exchange_differs(&topic.name, &exchange_of(topic), current).is_some()
                    || self.delay_queue(host, &topic.name).is_some() =>
            {
                note(format_args!("exchange {} is another one", topic.name));
            }
            Some(_) => {}
        }
        let attributes = self.topic_attributes(topic);
        for queue in &topic.queues {
            match self.queue(host, &queue.name) {
                None => note(format_args!("queue {} is missing", queue.name)),
                Some(current) if !self.fits_a_topic(current) => {
                    note(format_args!("queue {} is another one", queue.name))
                }
                Some(current) if !self.has_topic_attributes(current.id, attributes.get(&queue.name)) => {
                    note(format_args!("queue {} has other attributes", queue.name))
                }
                Some(_) => {}
            }
        }
        for partition in self.missing_partitions(topic) {
            note(format_args!("partition {partition} is missing"));
        }
        let wanted = topic.wanted_bindings();
        let Some(content) = self.records.virtual_hosts.get(host) else { return "the virtual host is missing".into() };
        for binding in wanted.difference(&content.bindings) {
            note(format_args!("queue {} is not bound to {} by '{}'", binding.queue, binding.exchange, binding.key));
        }
        for binding in self.undeclared_bindings(topic, &wanted) {
            note(format_args!("queue {} is bound to {} by '{}' too", binding.queue, binding.exchange, binding.key));
        }
        if more > 0 {
            wrong.push(format!("and {more} more"));
        }
        wrong.join("; ")
    }
}

/// Returns the first property in which `queue` differs from the queues that a topic creates.
fn unfit_property(queue: &QueueRecord) -> Option<&'static str> {
    let unfit =
        [("durable", !queue.durable), ("auto_delete", queue.auto_delete), ("exclusive", queue.exclusive.is_some())];
    unfit.into_iter().find_map(|(what, differs)| differs.then_some(what))
}

fn exchange_of(topic: &TopicSpec) -> ExchangeRecord {
    ExchangeRecord { kind: topic.kind, durable: true, auto_delete: false, internal: false }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use ferrymq_core::ExchangeKind;

    use super::*;
    use crate::{Command, NodeRecord, Owner, Retention, Routed, TopicQueueSpec, timing::fastest};

    fn formed() -> Catalogue {
        let mut catalogue = Catalogue::default();
        let node =
            NodeRecord { ordinal: 0, uuid: "u".into(), zone: None, version: String::new(), run: 1, replaced: false };
        catalogue.apply(Command::Form {
            cluster_id: "c".into(),
            default_mirrors: 1,
            nodes: vec![node],
            users: Vec::new(),
        });
        catalogue
    }

    fn topic(owner: &str, queue: &str, keys: &[&str]) -> TopicSpec {
        let keys = keys.iter().map(|key| (*key).to_owned()).collect();
        TopicSpec {
            virtual_host: "/".into(),
            name: "life".into(),
            owner_name: owner.into(),
            owner_uid: owner.into(),
            adopt: true,
            kind: ExchangeKind::Topic,
            mirrors: None,
            bindings: Vec::new(),
            queues: vec![TopicQueueSpec { name: queue.into(), keys }],
        }
    }

    fn declare(catalogue: &mut Catalogue, topic: &TopicSpec) -> Answer {
        catalogue.apply(Command::DeclareTopic { topic: topic.clone(), empty: Vec::new() })
    }

    #[test]
    fn a_topic_that_takes_over_what_another_left_has_no_binding_too_many() {
        let mut catalogue = formed();
        declare(&mut catalogue, &topic("first", "paid", &["paid.*"]));
        let (virtual_host, name) = ("/".to_owned(), "life".to_owned());
        catalogue.apply(Command::RemoveTopic { virtual_host, name, owner_uid: "first".into(), delete: false });
        let second = topic("second", "paid", &["billed.*"]);
        declare(&mut catalogue, &second);
        assert_eq!(catalogue.drift(&second), "");
    }

    #[test]
    fn a_topic_has_one_owner() {
        let mut catalogue = formed();
        declare(&mut catalogue, &topic("first", "paid", &[]));
        let answer = declare(&mut catalogue, &topic("second", "paid", &[]));
        assert_eq!(answer, Answer::Denied(Denied::Owned { owner: "first".into() }));
    }

    #[test]
    fn a_topic_cannot_ask_for_more_bindings_than_there_is_room_for() {
        let mut catalogue = formed();
        let binding = |number: usize| TopicBindingSpec { source: "life".into(), key: number.to_string() };
        let queue = |number: usize| TopicQueueSpec { name: format!("q{number}"), keys: Vec::new() };
        let with = |queues, bindings| TopicSpec {
            queues: (0..queues).map(queue).collect(),
            bindings: (0..bindings).map(binding).collect(),
            ..topic("first", "paid", &[])
        };
        for (queues, bindings) in [(MOST_OF_A_TOPIC + 1, 1), (1, MOST_OF_A_TOPIC + 1)] {
            let answer = declare(&mut catalogue, &with(queues, bindings));
            assert!(matches!(answer, Answer::Denied(Denied::Not { .. })), "{answer:?}");
        }
        assert_eq!(declare(&mut catalogue, &with(MOST_OF_A_TOPIC, 1)), Answer::Gone { queues: Vec::new() });
    }

    #[test]
    fn what_was_changed_behind_a_topic_is_drift_and_is_mended() {
        let mut catalogue = formed();
        let spec = topic("first", "paid", &["paid.*"]);
        declare(&mut catalogue, &spec);
        let binding = BindingRecord { exchange: "life".into(), queue: "paid".into(), key: "paid.*".into() };
        catalogue.apply(Command::Unbind { virtual_host: "/".into(), binding });
        assert_eq!(catalogue.drift(&spec), "queue paid is not bound to life by 'paid.*'");
        declare(&mut catalogue, &spec);
        assert_eq!(catalogue.drift(&spec), "");
    }

    #[test]
    fn another_kind_of_queue_in_the_place_of_a_topics_is_drift_until_it_is_deleted() {
        let (host, name) = (|| "/".to_owned(), || "paid".to_owned());
        let queue = |durable, auto_delete| Command::DeclareQueue {
            virtual_host: host(),
            name: name(),
            durable,
            auto_delete,
            exclusive: None,
            mirrors: None,
        };
        let log =
            Command::DeclareLog { virtual_host: host(), name: name(), mirrors: None, retention: Retention::default() };
        let delete = || Command::DeleteQueue { virtual_host: host(), name: name(), id: None };
        let mut catalogue = formed();
        let spec = topic("first", "paid", &["paid.*"]);
        declare(&mut catalogue, &spec);
        for instead in [queue(true, true), queue(false, false), log] {
            catalogue.apply(delete());
            catalogue.apply(instead);
            let binding = BindingRecord { exchange: "life".into(), queue: name(), key: "paid.*".into() };
            catalogue.apply(Command::Bind { virtual_host: host(), binding });
            let refused = declare(&mut catalogue, &spec);
            assert!(matches!(refused, Answer::Denied(Denied::Inequivalent { .. })), "{refused:?}");
            assert_eq!(catalogue.drift(&spec), "queue paid is another one");
            catalogue.apply(delete());
            declare(&mut catalogue, &spec);
            assert_eq!(catalogue.drift(&spec), "");
        }
    }

    #[test]
    fn a_topic_is_told_that_a_durable_queue_is_exclusive() {
        let mut catalogue = formed();
        catalogue.declare_queue("/", "paid", true, false, Some(Owner { node: 1, run: 1, session: 1 }), None);
        let why = Denied::Inequivalent {
            kind: KindName::Queue,
            name: "paid".into(),
            argument: "exclusive".into(),
            received: "false".into(),
            current: "true".into(),
        };
        assert_eq!(declare(&mut catalogue, &topic("first", "paid", &[])), Answer::Denied(why));
    }

    #[test]
    fn whether_a_topic_is_as_declared_costs_the_same_however_many_clients_have_bound_queues_to_it() {
        let look = |clients: u32| {
            let mut catalogue = formed();
            let spec = topic("first", "paid", &["paid.*"]);
            declare(&mut catalogue, &spec);
            catalogue.declare_queue("/", "clients", true, false, None, None);
            for client in 0..clients {
                let binding =
                    BindingRecord { exchange: "life".into(), queue: "clients".into(), key: client.to_string() };
                catalogue.apply(Command::Bind { virtual_host: "/".into(), binding });
            }
            fastest(&mut catalogue, |_, _| {}, |catalogue| assert_eq!(catalogue.compare(&spec), ""))
        };
        let (few, many) = (look(10), look(30_000));
        assert!(many < few * 10, "with 10 bindings it took {few:?}, with 30,000 {many:?}");
    }

    #[test]
    fn whose_a_queue_is_is_found_as_quickly_among_thousands_of_topics() {
        let look = |others: u32| {
            let mut catalogue = formed();
            for number in 0..others {
                let other = topic("other", &format!("queue-{number}"), &[]);
                declare(&mut catalogue, &TopicSpec { name: format!("topic-{number}"), ..other });
            }
            let spec = topic("first", "queue-7", &[]);
            fastest(&mut catalogue, |_, _| {}, |catalogue| assert_eq!(catalogue.other_owners(&spec).len(), 1))
        };
        let (few, many) = (look(10), look(5_000));
        assert!(many < few * 10, "among 10 topics it took {few:?}, among 5,000 {many:?}");
    }

    #[test]
    fn topics_have_another_version_when_one_is_not_what_it_was_and_not_for_other_queues() {
        let mut catalogue = formed();
        let spec = topic("first", "paid", &["paid.*"]);
        declare(&mut catalogue, &spec);
        let declared = catalogue.topics_version();
        catalogue.declare_queue("/", "somebody-else's", true, false, None, None);
        assert_eq!(catalogue.topics_version(), declared);
        catalogue.apply(Command::DeleteQueue { virtual_host: "/".into(), name: "paid".into(), id: None });
        assert_ne!(catalogue.topics_version(), declared);
        declare(&mut catalogue, &spec);
        assert_eq!(catalogue.topics_version(), declared);
        declare(&mut catalogue, &topic("first", "paid", &["billed.*"]));
        assert_ne!(catalogue.topics_version(), declared);
    }

    #[test]
    fn an_exchange_that_goes_with_its_last_binding_stays_for_a_topic_that_wants_another_one() {
        let mut catalogue = formed();
        let exchange = ExchangeRecord { kind: ExchangeKind::Topic, durable: true, auto_delete: true, internal: false };
        catalogue.apply(Command::DeclareExchange { virtual_host: "/".into(), name: "passing".into(), exchange });
        for key in ["a", "b"] {
            let bindings = vec![TopicBindingSpec { source: "passing".into(), key: key.into() }];
            declare(&mut catalogue, &TopicSpec { bindings, ..topic("first", "paid", &[]) });
            let routed = catalogue.route(("/", "passing", key), None, &AtomicU32::new(0));
            assert!(
                matches!(&routed, Routed::To(queues) if queues.find_within(usize::MAX, key).unwrap().len() == 1),
                "{routed:?}"
            );
        }
    }

    #[test]
    fn a_topic_that_cannot_have_one_of_its_queues_leaves_nothing_behind() {
        let mut catalogue = formed();
        let (virtual_host, name, retention) = ("/".to_owned(), "history".to_owned(), Retention::default());
        catalogue.apply(Command::DeclareLog { virtual_host, name, mirrors: None, retention });
        let refused = declare(&mut catalogue, &topic("first", "history", &[]));
        assert!(matches!(refused, Answer::Denied(Denied::Inequivalent { .. })), "{refused:?}");
        assert!(catalogue.exchange("/", "life").is_none());
    }
}
