//! Caches how topics differ from the actual state. A topic can have tens of thousands of bindings, and comparing locks
//! the catalogue, so a topic is compared again only after a part of it has changed. None of this is saved. No command
//! depends on the results, only on which topics declare a queue, which is derived from the records.

use std::{
    collections::{BTreeSet, HashMap},
    hash::{DefaultHasher, Hash, Hasher},
    sync::{Mutex, MutexGuard, PoisonError},
};

use super::{Catalogue, TopicSpec};

/// One call compares no further topic after this many bindings, which take a few milliseconds.
const BINDINGS_AT_ONCE: usize = 10_000;

/// Virtual host and name of a topic.
type Key = (String, String);

/// The comparisons that are still valid. Any change to a topic, its exchange, its queues, their bindings or its
/// partitions invalidates that topic's entry.
#[derive(Default)]
pub(crate) struct Comparisons {
    /// Virtual host, a queue, and a topic that declares it, whether the queue is there or not.
    declared: BTreeSet<(String, String, String)>,
    /// Filled by readers of the catalogue.
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    topics: HashMap<Key, Comparison>,
    /// A hash over all topics.
    version: Option<u64>,
}

struct Comparison {
    drift: String,
    /// A hash of the declaration and the drift.
    version: u64,
}

impl Comparisons {
    /// Registers a topic's declaration. An earlier declaration of it must be removed first.
    pub(crate) fn add(&mut self, topic: &TopicSpec) {
        self.declared.extend(declared_by(topic));
        self.known().version = None;
    }

    /// Unregisters a topic's declaration.
    pub(crate) fn remove(&mut self, topic: &TopicSpec) {
        for queue in declared_by(topic) {
            self.declared.remove(&queue);
        }
        self.forget(&topic.virtual_host, &topic.name);
    }

    /// Invalidates the comparison of `topic`, if there is one.
    pub(crate) fn forget(&self, host: &str, topic: &str) {
        let mut known = self.known();
        // While there is a version, every topic has its comparison.
        if known.topics.remove(&(host.to_owned(), topic.to_owned())).is_some() {
            known.version = None;
        }
    }

    /// Invalidates the topics that declare `queue`, after it or one of its bindings was added or removed.
    pub(crate) fn forget_those_with(&self, host: &str, queue: &str) {
        for topic in self.declaring(host, queue) {
            self.forget(host, topic);
        }
    }

    /// The topics that declare a queue, in the order of their names.
    pub(crate) fn declaring(&self, host: &str, queue: &str) -> impl Iterator<Item = &String> {
        let from = self.declared.range((host.to_owned(), queue.to_owned(), String::new())..);
        from.take_while(move |(of_host, name, _)| of_host == host && name == queue).map(|(_, _, topic)| topic)
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn declared_by(topic: &TopicSpec) -> impl Iterator<Item = (String, String, String)> {
    topic.queues.iter().map(|queue| (topic.virtual_host.clone(), queue.name.clone(), topic.name.clone()))
}

impl Known {
    /// Returns the comparison for `topic`, which must be the catalogue's current declaration. Computes it if it is not
    /// cached.
    fn of(&mut self, catalogue: &Catalogue, topic: &TopicSpec) -> &Comparison {
        self.topics.entry((topic.virtual_host.clone(), topic.name.clone())).or_insert_with(|| {
            let (drift, mut hasher) = (catalogue.compare(topic), DefaultHasher::new());
            (&topic.virtual_host, &topic.name, &topic.owner_uid, &drift).hash(&mut hasher);
            (topic.adopt, topic.mirrors, &topic.bindings, &topic.queues).hash(&mut hasher);
            catalogue.topic_log(topic).hash(&mut hasher);
            catalogue.topic_attributes(topic).iter().for_each(|of_queue| of_queue.hash(&mut hasher));
            Comparison { drift, version: hasher.finish() }
        })
    }
}

impl Catalogue {
    /// Returns a number that changes when a topic is declared, is removed, or drifts. Compares all changed topics: if
    /// there may be many, call [`Self::compare_topics_from`] first.
    pub fn topics_version(&self) -> u64 {
        let mut known = self.comparisons.known();
        if let Some(version) = known.version {
            return version;
        }
        let mut hasher = DefaultHasher::new();
        for record in self.records.topics.values() {
            known.of(self, &record.spec).version.hash(&mut hasher);
        }
        *known.version.insert(hasher.finish())
    }

    /// Compares some of the changed topics, starting at `first`. Returns the topic to resume from, if any are left.
    pub fn compare_topics_from(&self, first: Key) -> Option<Key> {
        let mut known = self.comparisons.known();
        if known.version.is_some() {
            return None;
        }
        let mut bindings = 0;
        for (key, record) in self.records.topics.range(first..) {
            if known.topics.contains_key(key) {
                continue;
            }
            if bindings >= BINDINGS_AT_ONCE {
                return Some(key.clone());
            }
            let topic = &record.spec;
            known.of(self, topic);
            bindings += topic.queues.iter().map(|queue| queue.keys.len() + topic.bindings.len()).sum::<usize>();
        }
        None
    }

    /// Describes how a topic differs from its declaration; empty if it does not.
    pub fn drift(&self, topic: &TopicSpec) -> String {
        let record = self.records.topics.get(&(topic.virtual_host.clone(), topic.name.clone()));
        // The caller's declaration may have been replaced since.
        if record.is_none_or(|record| record.spec != *topic) {
            return self.compare(topic);
        }
        self.comparisons.known().of(self, topic).drift.clone()
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_core::ExchangeKind;

    use super::*;
    use crate::{
        Answer, BindingRecord, Command, ExchangeRecord, Retention, TopicBindingSpec, TopicLogSpec, TopicQueueSpec,
        lost::tests::of, timing::fastest,
    };

    /// A topic whose one queue, `<name>.in`, is bound to its exchange by so many keys.
    fn topic(name: &str, keys: usize) -> TopicSpec {
        let keys = (0..keys).map(|key| key.to_string()).collect();
        TopicSpec::of(name, ExchangeKind::Direct, vec![TopicQueueSpec { name: format!("{name}.in"), keys }])
    }

    fn declare(catalogue: &mut Catalogue, topic: TopicSpec) {
        let answer = catalogue.apply(Command::DeclareTopic { topic, empty: Vec::new() });
        assert_eq!(answer, Answer::Gone { queues: Vec::new() });
    }

    fn binding(exchange: &str, queue: &str, key: &str) -> BindingRecord {
        BindingRecord { exchange: exchange.into(), queue: queue.into(), key: key.into() }
    }

    fn bind(exchange: &str, queue: &str, key: &str) -> Command {
        Command::Bind { virtual_host: "/".into(), binding: binding(exchange, queue, key) }
    }

    /// The same catalogue, of which nothing was compared yet.
    fn anew(catalogue: &Catalogue) -> Catalogue {
        let Catalogue { records, logs, draining, users, .. } = catalogue;
        Catalogue::of(records.clone(), logs.clone(), draining.clone(), users.clone())
    }

    #[test]
    fn a_look_at_topics_costs_nothing_for_the_bindings_of_those_that_have_not_changed() {
        let look = |keys| {
            let mut catalogue = of(1, 1);
            declare(&mut catalogue, topic("large", keys));
            declare(&mut catalogue, topic("small", 1));
            catalogue.declare_queue("/", "clients", true, false, None, None);
            let change = |catalogue: &mut Catalogue, turn: u32| {
                catalogue.apply(bind("large", "clients", &turn.to_string()));
                catalogue.apply(bind("amq.direct", "small.in", &turn.to_string()));
            };
            fastest(&mut catalogue, change, |catalogue| {
                catalogue.topics_version();
            })
        };
        let (few, many) = (look(10), look(10_000));
        assert!(many < few * 10, "with 10 bindings it took {few:?}, with 10,000 {many:?}");
    }

    #[test]
    fn what_is_kept_of_a_topic_is_what_a_comparison_finds_after_each_kind_of_change() {
        let host = || "/".to_owned();
        let bindings = vec![TopicBindingSpec { source: "other".into(), key: "k".into() }];
        let (bare, bound) = (topic("life", 0), TopicSpec { bindings, ..topic("life", 1) });
        let log = TopicLogSpec { partitions: 1.try_into().unwrap(), retention: Retention::default() };
        let declared =
            |topic: &TopicSpec| Command::DeclareTopicWithLog { topic: topic.clone(), empty: Vec::new(), log };
        let exchange =
            ExchangeRecord { kind: ExchangeKind::Direct, durable: true, auto_delete: false, internal: false };
        let make_exchange = |name: &str| Command::DeclareExchange { virtual_host: host(), name: name.into(), exchange };
        let delete_exchange =
            |name: &str| Command::DeleteExchange { virtual_host: host(), name: name.into(), if_unused: false };
        let make_log = |name: &str| Command::DeclareLog {
            virtual_host: host(),
            name: name.into(),
            mirrors: None,
            retention: Retention::default(),
        };
        let delete_queue = |name: &str| Command::DeleteQueue { virtual_host: host(), name: name.into(), id: None };
        let changes = [
            declared(&bound),
            bind("life", "life.in", "more"),
            Command::Unbind { virtual_host: host(), binding: binding("life", "life.in", "0") },
            delete_exchange("other"),
            declared(&bare),
            delete_exchange("life"),
            make_exchange("life"),
            delete_queue("life-0"),
            make_log("life-0"),
            delete_queue("life.in"),
            make_log("life.in"),
            Command::RemoveTopic { virtual_host: host(), name: "life".into(), owner_uid: "o".into(), delete: false },
        ];
        let mut catalogue = of(1, 1);
        catalogue.apply(make_exchange("other"));
        for (step, change) in changes.into_iter().enumerate() {
            // One has applied all commands, the other begins with a snapshot.
            let mut restored = anew(&catalogue);
            for copy in [&mut catalogue, &mut restored] {
                let before = copy.topics_version();
                copy.apply(change.clone());
                assert_ne!(copy.topics_version(), before, "step {step}");
                assert_eq!(copy.topics_version(), anew(copy).topics_version(), "step {step}");
                for spec in [&bare, &bound] {
                    assert_eq!(copy.drift(spec), copy.compare(spec), "step {step}");
                }
            }
        }
        assert!(catalogue.comparisons.declared.is_empty());
        assert!(catalogue.comparisons.known().topics.is_empty());
    }

    #[test]
    fn topics_of_many_bindings_are_not_all_compared_at_one_time() {
        let mut catalogue = of(1, 1);
        declare(&mut catalogue, topic("a", BINDINGS_AT_ONCE));
        declare(&mut catalogue, topic("b", 1));
        let second = ("/".to_owned(), "b".to_owned());
        assert_eq!(catalogue.compare_topics_from(Key::default()), Some(second.clone()));
        assert_eq!(catalogue.comparisons.known().topics.len(), 1);
        assert_eq!(catalogue.compare_topics_from(second), None);
        assert_eq!(catalogue.comparisons.known().topics.len(), 2);
    }
}
