//! Checks that there is memory for a topic's bindings: docs/decisions/0019-one-budget-of-memory.md. The catalogue
//! cannot refuse them itself, because it must act the same on all nodes, whatever memory each has.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_catalogue::TopicSpec;
use tokio::time::Instant;

use super::{Admin, TopicRefusal};

/// Divisor of a node's memory. Once bindings exceed that share, topics may make only small additions. It is twice the
/// clients' share, so they cannot use it up.
const FOR_TOPICS: u64 = 2;
/// Divisor of that memory up to which an addition counts as small: about 7,000 plain bindings per GiB.
const LITTLE: u64 = 256;
/// Divisor for the share beyond [`FOR_TOPICS`] that is reserved for small additions, so that a few large topics cannot
/// keep all others from being created or replaced. With the clients' exchanges and queues, the total is still below the
/// high-water mark.
const RESERVE: u64 = 8;
/// How long an unanswered declaration keeps its reservation. It may be in the log although nobody waits for it any
/// more.
const KEPT_FOR: Duration = Duration::from_secs(60);
const MIB: u64 = 1 << 20;

/// Reserved bytes and the time of reservation, by virtual host and topic name.
type Taken = BTreeMap<(String, String), (u64, Instant)>;

/// Memory reserved for declarations in flight. The catalogue accounts for the applied ones.
#[derive(Default)]
pub(crate) struct TopicRoom(Mutex<Taken>);

impl TopicRoom {
    /// Releases a reservation once the catalogue has answered the declaration.
    pub(crate) fn give_back(&self, topic: &TopicSpec) {
        self.taken().remove(&key_of(topic));
    }

    fn taken(&self) -> MutexGuard<'_, Taken> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Admin {
    /// Reserves memory for what a declaration adds, replacing an earlier attempt's reservation.
    pub(super) fn take_room_for(&self, topic: &TopicSpec) -> Result<(), TopicRefusal> {
        // Hold the lock while reading the catalogue, so that every other declaration is counted in at least one of the
        // two.
        let mut taken = self.topic_room.taken();
        let (growth, there) = self.catalogue.read(|catalogue| (catalogue.growth_by(topic), catalogue.binding_bytes))?;
        if growth == 0 {
            return Ok(());
        }
        let mark = self.local.settings.memory_high_water;
        let (most, part) = if growth <= mark / LITTLE {
            (mark / FOR_TOPICS + mark / RESERVE, "five eighths")
        } else {
            (mark / FOR_TOPICS, "half")
        };
        let Some(left) = most.checked_sub(there + growth) else {
            return Err(TopicRefusal::Invalid(format!(
                "no memory for the topic's new bindings, so it is not declared: they would take {} MiB more, those of the \
                 cluster take {} MiB, and all may take {} MiB, {part} of memoryHighWater; use fewer or shorter keys and \
                 patterns, remove other bindings, or give the brokers more memory",
                growth.div_ceil(MIB),
                there.div_ceil(MIB),
                most / MIB
            )));
        };
        let key = key_of(topic);
        taken.retain(|_, (_, since)| since.elapsed() < KEPT_FOR);
        let of_others: u64 = taken.iter().filter(|(other, _)| **other != key).map(|(_, (bytes, _))| *bytes).sum();
        if of_others > left {
            let why = "other topics that are being declared may need the memory that is left for bindings; try again";
            return Err(TopicRefusal::Unavailable(why.to_owned()));
        }
        taken.insert(key, (growth, Instant::now()));
        Ok(())
    }
}

fn key_of(topic: &TopicSpec) -> (String, String) {
    (topic.virtual_host.clone(), topic.name.clone())
}

#[cfg(test)]
mod tests {
    use ferrymq_catalogue::{Command, TopicQueueSpec};
    use ferrymq_core::ExchangeKind;

    use super::*;
    use crate::node::fixture::{catalogue_of, form_with_queue, node};

    /// With so many patterns, of which the fixture's node has room for five.
    fn topic(name: &str, patterns: u32) -> TopicSpec {
        let keys = (0..patterns).map(|number| format!("{number}{}*", ".".repeat(250))).collect();
        TopicSpec::of(name, ExchangeKind::Topic, vec![TopicQueueSpec { name: name.into(), keys }])
    }

    #[tokio::test]
    async fn topics_that_are_declared_at_once_do_not_get_the_same_room() {
        let node = node().await;
        catalogue_of(&node).await;
        form_with_queue(&node, None);
        let (first, second) = (topic("first", 3), topic("second", 3));
        node.admin.take_room_for(&first).unwrap();
        node.admin.take_room_for(&first).expect("another attempt has the room of the one before");
        assert!(matches!(node.admin.take_room_for(&second), Err(TopicRefusal::Unavailable(_))));
        node.admin.topic_room.give_back(&first);
        node.admin.take_room_for(&second).unwrap();
    }

    #[tokio::test]
    async fn a_topic_that_has_more_than_there_is_room_for_is_declared_again_and_shrunk() {
        let node = node().await;
        let group = catalogue_of(&node).await;
        form_with_queue(&node, None);
        group.machine().catalogue.apply(Command::DeclareTopic { topic: topic("life", 9), empty: Vec::new() });
        node.admin.take_room_for(&topic("life", 9)).unwrap();
        let mut fewer = topic("life", 8);
        fewer.queues[0].keys.push("#".to_owned());
        node.admin.take_room_for(&fewer).unwrap();
        assert!(matches!(node.admin.take_room_for(&topic("life", 10)), Err(TopicRefusal::Invalid(_))));
    }

    #[tokio::test]
    async fn beyond_the_limit_a_topic_that_adds_little_is_declared_until_the_reserve_is_used_up() {
        let node = node().await;
        let group = catalogue_of(&node).await;
        form_with_queue(&node, None);
        let with_keys = |count: u32| {
            let mut heir = topic("heir", 0);
            heir.queues[0].keys.extend((0..count).map(|number| format!("paid.{number}")));
            heir
        };
        group.machine().catalogue.apply(Command::DeclareTopic { topic: topic("life", 6), empty: Vec::new() });
        node.admin.take_room_for(&with_keys(1)).unwrap();
        assert!(
            matches!(node.admin.take_room_for(&with_keys(20)), Err(TopicRefusal::Invalid(_))),
            "that is not little"
        );
        group.machine().catalogue.apply(Command::DeclareTopic { topic: topic("life", 7), empty: Vec::new() });
        assert!(matches!(node.admin.take_room_for(&with_keys(1)), Err(TopicRefusal::Invalid(_))));
    }
}
