//! Estimates the memory use of declared objects: docs/decisions/0019-one-budget-of-memory.md. No command's effect
//! depends on this.

use std::collections::{BTreeMap, BTreeSet};

use super::{BindingRecord, Catalogue, Command, ExtendedBinding, TopicSpec, texts};

/// The approximate bytes of an exchange, without its name and bindings.
const EXCHANGE_BYTES: usize = 512;
/// The approximate bytes of an empty queue without its name: in the catalogue, in its shard, and at the shard's leader.
const QUEUE_BYTES: usize = 2048;
/// A name is in the records, in an index, and in a snapshot.
const COPIES_OF_A_NAME: usize = 3;

/// An object that a client adds to the catalogue.
#[derive(Debug, Clone, Copy)]
pub enum Declared<'a> {
    /// An exchange, by name.
    Exchange(&'a str),
    /// A queue, by name.
    Queue(&'a str),
    /// A binding of a queue.
    Binding(&'a BindingRecord),
    /// A binding with arguments, or between exchanges.
    ExtendedBinding(&'a ExtendedBinding),
}

impl<'a> Declared<'a> {
    /// Returns what a client's command may add.
    pub fn added_by(command: &'a Command) -> Option<Self> {
        match command {
            Command::DeclareExchange { name, .. } | Command::DeclareExchangeWithArguments { name, .. } => {
                Some(Self::Exchange(name))
            }
            Command::DeclareQueue { name, .. } | Command::DeclareLog { name, .. } => Some(Self::Queue(name)),
            Command::DeclareQueueWithArguments { queue, .. } => Some(Self::Queue(&queue.name)),
            Command::Bind { binding, .. } => Some(Self::Binding(binding)),
            Command::BindExtended { binding, .. } => Some(Self::ExtendedBinding(binding)),
            _ => None,
        }
    }

    /// Returns its approximate memory use on each node, if it shares none.
    pub fn bytes(self) -> u64 {
        match self {
            Self::Exchange(name) => (EXCHANGE_BYTES + COPIES_OF_A_NAME * name.len()) as u64,
            Self::Queue(name) => (QUEUE_BYTES + COPIES_OF_A_NAME * name.len()) as u64,
            Self::ExtendedBinding(binding) => binding.bytes(),
            Self::Binding(binding) => binding.own_bytes() + BindingRecord::bytes_of_key(&binding.key),
        }
    }
}

impl Catalogue {
    /// Whether `declared` already exists, or the objects that share its budget use less than `most` bytes of memory.
    pub fn has_room_for(&self, host: &str, declared: Declared<'_>, most: u64) -> bool {
        match declared {
            Declared::Exchange(name) => self.named_bytes < most || self.exchange(host, name).is_some(),
            Declared::Queue(name) => self.named_bytes < most || self.queue(host, name).is_some(),
            Declared::ExtendedBinding(binding) => {
                self.binding_bytes < most || self.unless_extended_changes(host, binding, true).is_some()
            }
            Declared::Binding(binding) => {
                self.binding_bytes < most
                    || self.records.virtual_hosts.get(host).is_some_and(|content| content.bindings.contains(binding))
            }
        }
    }

    /// Whether a text fits into `most` bytes, together with the exchanges and queues whose budget it shares.
    pub fn has_room_for_text(&self, text: &str, most: u64) -> bool {
        self.named_bytes + texts::bytes(text) <= most
    }

    /// Returns by how many bytes declaring `topic` would grow the bindings; 0 if it frees as much as it adds. Bindings
    /// that the topic declared before do not count, even if they are missing: they are repaired however little room
    /// there is.
    pub fn growth_by(&self, topic: &TopicSpec) -> u64 {
        let host = &topic.virtual_host;
        let Some(content) = self.records.virtual_hosts.get(host) else { return 0 };
        let before = self.records.topics.get(&(host.clone(), topic.name.clone()));
        let mut had = before.map(|before| named_by(&before.spec)).unwrap_or_default();
        // Unwanted bindings from its exchange to its queues are removed too, whoever created them (an abandoned topic,
        // for example).
        let to_its_own = topic.queues.iter().flat_map(|queue| content.bindings_between(&topic.name, &queue.name));
        had.extend(to_its_own.map(|it| (it.exchange.as_str(), it.queue.as_str(), it.key.as_str())));
        let wanted = named_by(topic);
        let (mut added, mut freed) = (0_u64, 0_u64);
        // By exchange and key: how many queues are bound, and how many unbound.
        let mut keys: BTreeMap<(&str, &str), (usize, usize)> = BTreeMap::new();
        for &(exchange, queue, key) in wanted.symmetric_difference(&had) {
            let binding = BindingRecord { exchange: exchange.to_owned(), queue: queue.to_owned(), key: key.to_owned() };
            match (wanted.contains(&(exchange, queue, key)), content.bindings.contains(&binding)) {
                (true, false) => {
                    added += binding.own_bytes();
                    keys.entry((exchange, key)).or_default().0 += 1;
                }
                (false, true) => {
                    freed += binding.own_bytes();
                    keys.entry((exchange, key)).or_default().1 += 1;
                }
                _ => {}
            }
        }
        for ((exchange, key), (come, go)) in keys {
            let bound = self.queues_bound_by(host, exchange, key);
            if bound == 0 {
                added += BindingRecord::bytes_of_key(key);
            } else if come == 0 && go == bound {
                freed += BindingRecord::bytes_of_key(key);
            }
        }
        added.saturating_sub(freed)
    }
}

/// Returns the exchange, queue and key of each of [`TopicSpec::wanted_bindings`] without copying them, as there may be
/// no memory for copies.
fn named_by(topic: &TopicSpec) -> BTreeSet<(&str, &str, &str)> {
    let mut named = BTreeSet::new();
    for queue in &topic.queues {
        let name = queue.name.as_str();
        named.extend(queue.keys.iter().map(|key| (topic.name.as_str(), name, key.as_str())));
        named.extend(topic.bindings.iter().map(|binding| (binding.source.as_str(), name, binding.key.as_str())));
    }
    named
}

#[cfg(test)]
mod tests {
    use ferrymq_core::ExchangeKind;

    use super::*;
    use crate::{Answer, TopicBindingSpec, TopicQueueSpec, lost::tests::of};

    /// Each of its queues is bound by all of these keys, to its own exchange and to `amq.topic`.
    fn topic(name: &str, queues: &[&str], keys: &[&str]) -> TopicSpec {
        let keys: Vec<String> = keys.iter().map(|key| (*key).to_owned()).collect();
        let from = |key: &String| TopicBindingSpec { source: "amq.topic".into(), key: key.clone() };
        let queue = |name: &&str| TopicQueueSpec { name: (*name).to_owned(), keys: keys.clone() };
        TopicSpec {
            bindings: keys.iter().map(from).collect(),
            ..TopicSpec::of(name, ExchangeKind::Topic, queues.iter().map(queue).collect())
        }
    }

    fn declare(catalogue: &mut Catalogue, topic: TopicSpec) {
        let answer = catalogue.apply(Command::DeclareTopic { topic, empty: Vec::new() });
        assert_eq!(answer, Answer::Gone { queues: Vec::new() });
    }

    #[test]
    fn what_a_declaration_adds_is_known_before_it_is_made() {
        let mut catalogue = of(1, 1);
        for spec in [
            topic("life", &["a", "b"], &["paid.*", "paid.*", "sent"]),
            topic("life", &["a", "b"], &["paid.*", "sent"]),
            topic("life", &["a", "b", "c"], &["paid.*", "sent"]),
            topic("other", &["d"], &["paid.*"]),
            topic("life", &["a", "b", "c"], &["billed.*.*.*.#", "sent"]),
            topic("life", &["e", "f", "g", "h"], &["billed.*.*.*.#", "sent"]),
            topic("life", &["e"], &["#"]),
        ] {
            let (before, growth) = (catalogue.binding_bytes, catalogue.growth_by(&spec));
            declare(&mut catalogue, spec.clone());
            assert_eq!(growth, catalogue.binding_bytes.saturating_sub(before), "{spec:?}");
        }
    }

    #[test]
    fn a_topic_needs_no_room_to_be_mended_or_to_take_over_what_another_left() {
        let mut catalogue = of(1, 1);
        let spec = topic("life", &["a", "b"], &["paid.*"]);
        declare(&mut catalogue, spec.clone());
        catalogue.apply(Command::DeleteQueue { virtual_host: "/".into(), name: "a".into(), id: None });
        assert_eq!(catalogue.growth_by(&spec), 0);
        declare(&mut catalogue, spec.clone());
        let (virtual_host, name) = ("/".to_owned(), "life".to_owned());
        catalogue.apply(Command::RemoveTopic { virtual_host, name, owner_uid: "o".into(), delete: false });
        assert_eq!(catalogue.growth_by(&spec), 0);
    }

    #[test]
    fn what_a_topic_drops_of_one_that_was_given_up_makes_room_for_it() {
        let mut catalogue = of(1, 1);
        let own = |key: &str| TopicSpec { bindings: Vec::new(), ..topic("life", &["a", "b"], &[key]) };
        declare(&mut catalogue, own("paid.*"));
        let (virtual_host, name) = ("/".to_owned(), "life".to_owned());
        catalogue.apply(Command::RemoveTopic { virtual_host, name, owner_uid: "o".into(), delete: false });
        assert_eq!(catalogue.growth_by(&own("sent.*")), 0);
        let (before, growth) = (catalogue.binding_bytes, catalogue.growth_by(&own("billed.*.#")));
        declare(&mut catalogue, own("billed.*.#"));
        assert_eq!(growth, catalogue.binding_bytes - before);
    }
}
