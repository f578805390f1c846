//! Validates a topic's names and counts, independently of the cluster's state.

use ferrymq_catalogue::{MOST_OF_A_TOPIC, MOST_PARTITIONS, partition_name};
use ferrymq_core::{ExchangeName, QueueName, RoutingKey};

use super::{Binding, Topic, TopicRefusal};

pub(super) fn check_names(topic: &Topic) -> Result<(), TopicRefusal> {
    let invalid = |what: &str, name: &str, why: &dyn std::fmt::Display| {
        TopicRefusal::Invalid(format!("{what} '{name:.255}' of topic '{:.255}': {why}", topic.name))
    };
    let reserved = |name: &str| name.is_empty() || name.starts_with("amq.");
    ExchangeName::new(topic.name.clone()).map_err(|error| invalid("name", &topic.name, &error))?;
    if reserved(&topic.name) {
        return Err(invalid("name", &topic.name, &"it must not be empty, nor begin with 'amq.'"));
    }
    for (what, count) in [("queues", topic.queues.len()), ("bindings", topic.bindings.len())] {
        if count > MOST_OF_A_TOPIC {
            return Err(invalid(what, &count.to_string(), &format!("there may be at most {MOST_OF_A_TOPIC}")));
        }
    }
    for Binding { source, routing_key: key } in &topic.bindings {
        ExchangeName::new(source.clone()).map_err(|error| invalid("source", source, &error))?;
        RoutingKey::new(key.clone()).map_err(|error| invalid("routing key", key, &error))?;
    }
    for queue in &topic.queues {
        QueueName::new(queue.name.clone()).map_err(|error| invalid("queue", &queue.name, &error))?;
        if reserved(&queue.name) {
            return Err(invalid("queue", &queue.name, &"it must not be empty, nor begin with 'amq.'"));
        }
        for key in &queue.routing_keys {
            RoutingKey::new(key.clone()).map_err(|error| invalid("routing key", key, &error))?;
        }
    }
    if let Some(log) = topic.log {
        if log.partitions > MOST_PARTITIONS {
            let why = format!("there may be at most {MOST_PARTITIONS}");
            return Err(invalid("partitions", &log.partitions.to_string(), &why));
        }
        for name in (0..log.partitions.get()).map(|partition| partition_name(&topic.name, partition)) {
            if topic.queues.iter().any(|queue| queue.name == name) {
                return Err(invalid("queue", &name, &"a partition has that name"));
            }
            QueueName::new(name.clone()).map_err(|error| invalid("partition", &name, &error))?;
        }
    }
    Ok(())
}
