//! The attributes that a topic gives its queues. Each declaration replaces them, even one that has none.

use std::collections::BTreeMap;

use ferrymq_core::QueueAttributes;

use crate::{
    Answer, Catalogue, Command, MOST_PARTITIONS, TopicLogSpec, TopicSpec, apply::precondition,
    attributes::check_attributes, partition_name,
};

/// Attributes by the name of the queue.
pub type TopicAttributes = BTreeMap<String, QueueAttributes>;

impl Command {
    /// Returns the command of the lowest level that declares this topic.
    pub fn declare_topic(topic: TopicSpec, log: Option<TopicLogSpec>, mut attributes: TopicAttributes) -> Self {
        attributes.retain(|_, attributes| !attributes.is_empty());
        match log {
            _ if !attributes.is_empty() => Self::DeclareTopicWithAttributes { topic, log, attributes },
            Some(log) => Self::DeclareTopicWithLog { topic, empty: Vec::new(), log },
            None => Self::DeclareTopic { topic, empty: Vec::new() },
        }
    }
}

impl Catalogue {
    /// Returns the attributes that a topic was last declared with. Queues without any are left out.
    pub fn topic_attributes(&self, topic: &TopicSpec) -> &TopicAttributes {
        static NONE: TopicAttributes = BTreeMap::new();
        self.extensions.topics.get(&(topic.virtual_host.clone(), topic.name.clone())).unwrap_or(&NONE)
    }

    /// Declares a topic with its partitions and attributes: all of it, or nothing.
    pub(crate) fn declare_whole_topic(
        &mut self,
        topic: TopicSpec,
        empty: &[String],
        log: Option<TopicLogSpec>,
        attributes: TopicAttributes,
    ) -> Answer {
        if let Some(answer) = self.denies_topic(&topic, log, &attributes) {
            return answer;
        }
        let (host, name, last_queue) = (topic.virtual_host.clone(), topic.name.clone(), self.records.next_queue);
        let queues: Vec<String> = topic.queues.iter().map(|queue| queue.name.clone()).collect();
        let answer = match log {
            Some(log) => self.declare_topic_with_log(topic, empty, log),
            None => self.declare_topic(topic, empty),
        };
        if matches!(answer, Answer::Denied(_)) {
            return answer;
        }
        for queue in &queues {
            let Some(id) = self.queue(&host, queue).map(|queue| queue.id) else { continue };
            if id > last_queue {
                self.record_arguments(&host, queue, QueueAttributes::default());
            }
            self.set_topic_attributes(&host, queue, id, attributes.get(queue));
        }
        if attributes.is_empty() {
            self.extensions.topics.remove(&(host, name));
        } else {
            self.extensions.topics.insert((host, name), attributes);
        }
        answer
    }

    /// Gives a queue that a client has recreated the attributes of its topic. The client uses the queue before the topic
    /// is declared again.
    pub(crate) fn inherit_topic_attributes(&mut self, host: &str, name: &str) {
        let Some(id) = self.queue(host, name).filter(|queue| self.fits_a_topic(queue)).map(|queue| queue.id) else {
            return;
        };
        let wanted = self
            .comparisons
            .declaring(host, name)
            .find_map(|topic| self.extensions.topics.get(&(host.to_owned(), topic.clone()))?.get(name).cloned());
        self.set_topic_attributes(host, name, id, wanted.as_ref());
    }

    fn set_topic_attributes(&mut self, host: &str, name: &str, id: u64, wanted: Option<&QueueAttributes>) {
        if self.has_topic_attributes(id, wanted) {
            return;
        }
        self.change_queue_rules(id, |rules| {
            rules.of_topic = wanted.cloned().unwrap_or_default();
            rules.ever_of_topic = rules.of_topic.clone().or(std::mem::take(&mut rules.ever_of_topic));
        });
        self.comparisons.forget_those_with(host, name);
    }

    /// Returns whether the attributes that a topic has given `queue` equal `wanted`.
    pub(crate) fn has_topic_attributes(&self, queue: u64, wanted: Option<&QueueAttributes>) -> bool {
        let none = QueueAttributes::default();
        self.extensions.queues.get(&queue).map_or(&none, |rules| &rules.of_topic) == wanted.unwrap_or(&none)
    }

    fn denies_topic(
        &self,
        topic: &TopicSpec,
        log: Option<TopicLogSpec>,
        attributes: &TopicAttributes,
    ) -> Option<Answer> {
        let (host, names) = (&topic.virtual_host, || topic.queues.iter().map(|queue| &queue.name));
        for (queue, attributes) in attributes {
            if !names().any(|name| name == queue) {
                return Some(precondition(format!("'{queue}' has attributes, but is no queue of the topic")));
            }
            if let Err(why) = check_attributes(attributes) {
                return Some(precondition(format!("queue '{queue}': {why}")));
            }
        }
        if let Some(name) = names().find(|name| self.queue(host, name).is_some_and(|it| self.is_internal_queue(it.id)))
        {
            return Some(precondition(format!("queue '{name}' belongs to a delayed exchange")));
        }
        // A topic would count as empty while messages wait in the exchange, and would recreate the exchange without its
        // delay.
        if self.delay_queue(host, &topic.name).is_some() {
            return Some(precondition(format!(
                "'{}' is a delayed exchange; give the topic another name, and name the exchange in its bindings",
                topic.name
            )));
        }
        let partitions = 0..log.map_or(0, |log| log.partitions.min(MOST_PARTITIONS).get());
        self.over_queue_limit(
            host,
            names().cloned().chain(partitions.map(|number| partition_name(&topic.name, number))),
        )
    }
}
