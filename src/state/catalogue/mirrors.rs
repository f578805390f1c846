//! Whether the queues of a topic get, and have, as many mirrors as it asks for.

use super::{Catalogue, TopicLogSpec, TopicSpec, partition_name};

impl Catalogue {
    /// Returns why a topic has to wait, if a new queue or partition would permanently get fewer mirrors than the topic
    /// asks for.
    ///
    /// Call this before proposing the topic: the command creates such a queue, and must have the same effect in every
    /// version. Draining nodes do not count, as they may be gone by then. Queues and partitions that the topic had
    /// before are recreated on the available nodes, because the cluster may have been restored with fewer. The default
    /// mirror count always has its shards, and never waits.
    pub fn lacks_nodes_for(&self, topic: &TopicSpec, log: Option<TopicLogSpec>) -> Option<String> {
        let asked = usize::from(topic.mirrors?);
        if self.pool_for(asked) >= asked {
            return None;
        }
        let before = self.records.topics.get(&(topic.virtual_host.clone(), topic.name.clone()));
        let had = |name: &String| before.is_some_and(|before| before.spec.queues.iter().any(|had| had.name == *name));
        let queues = topic.queues.iter().map(|queue| queue.name.clone()).filter(|name| !had(name));
        let count = |log: Option<TopicLogSpec>| log.map_or(0, |log| log.partitions.get());
        let added = count(before.and(self.topic_log(topic)))..count(log);
        let partitions = added.map(|partition| partition_name(&topic.name, partition));
        let name = queues.chain(partitions).find(|name| self.queue(&topic.virtual_host, name).is_none())?;
        Some(format!(
            "queue '{name}' is to have {asked} mirrors, each on a broker of its own, and the cluster has brokers for {} now; \
             the topic waits until more have come in, or are not being emptied any more",
            self.homes().count()
        ))
    }

    /// Returns the lowest replica count among `shards`, which hold a topic's queues, if that is below what the topic
    /// asks for.
    pub fn fewer_mirrors(&self, topic: &TopicSpec, shards: impl Iterator<Item = u32>) -> Option<u8> {
        let fewest = shards.filter_map(|id| self.records.shards.get(&id)).map(|shard| shard.placed_on.len()).min()?;
        let asked = topic.mirrors.unwrap_or(self.records.default_mirrors);
        u8::try_from(fewest).ok().filter(|fewest| *fewest < asked)
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_core::{ExchangeKind, LogDeclaration};

    use super::*;
    use crate::{Command, NodeRecord, Retention, TopicQueueSpec};

    fn node(ordinal: u32) -> NodeRecord {
        let uuid = format!("u-{ordinal}");
        NodeRecord { ordinal, uuid, zone: None, version: String::new(), run: 1, replaced: false }
    }

    /// So many nodes, with one mirror by default.
    fn of(nodes: u32) -> Catalogue {
        let mut catalogue = Catalogue::default();
        let nodes = (0..nodes).map(node).collect();
        catalogue.apply(Command::Form { cluster_id: "c".into(), default_mirrors: 1, nodes, users: Vec::new() });
        catalogue
    }

    /// A topic that asks for three mirrors.
    fn topic(queues: &[&str]) -> TopicSpec {
        TopicSpec {
            mirrors: Some(3),
            ..TopicSpec::of(
                "life",
                ExchangeKind::Topic,
                queues.iter().map(|name| TopicQueueSpec { name: (*name).to_owned(), keys: Vec::new() }).collect(),
            )
        }
    }

    fn log(partitions: u32) -> TopicLogSpec {
        TopicLogSpec { partitions: partitions.try_into().unwrap(), retention: Retention::of(LogDeclaration::default()) }
    }

    #[test]
    fn a_topic_waits_until_there_is_a_node_for_each_of_its_mirrors() {
        let (mut catalogue, paid) = (of(1), topic(&["paid"]));
        assert_eq!(catalogue.lacks_nodes_for(&topic(&[]), None), None);
        assert!(catalogue.lacks_nodes_for(&topic(&[]), Some(log(1))).is_some());
        for ordinal in 1..3 {
            assert!(catalogue.lacks_nodes_for(&paid, None).is_some());
            catalogue.apply(Command::AddNode(node(ordinal)));
        }
        assert_eq!(catalogue.lacks_nodes_for(&paid, None), None);
        catalogue.apply(Command::SetDraining { ordinal: 2, draining: true });
        assert!(catalogue.lacks_nodes_for(&paid, None).unwrap().contains("brokers for 2 now"));
    }

    #[test]
    fn a_topic_with_fewer_mirrors_says_so_and_gets_back_what_it_had() {
        let (mut catalogue, paid) = (of(1), topic(&["paid"]));
        catalogue.apply(Command::DeclareTopicWithLog { topic: paid.clone(), empty: Vec::new(), log: log(1) });
        let shard = catalogue.queue("/", "paid").unwrap().shard;
        assert_eq!(catalogue.fewer_mirrors(&paid, [shard].into_iter()), Some(1));
        assert_eq!(catalogue.fewer_mirrors(&TopicSpec { mirrors: None, ..paid.clone() }, [shard].into_iter()), None);
        for name in ["paid", "life-0"] {
            assert!(catalogue.remove_queue("/", name).is_some());
        }
        assert_eq!(catalogue.lacks_nodes_for(&paid, Some(log(1))), None);
        assert!(catalogue.lacks_nodes_for(&paid, Some(log(2))).is_some());
        assert!(catalogue.lacks_nodes_for(&topic(&["paid", "sent"]), Some(log(1))).is_some());
    }
}
