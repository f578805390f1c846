//! Whether there is memory for the bindings of a topic: docs/decisions/0019-one-budget-of-memory.md. The catalogue cannot refuse
//! them by itself: it does the same on all nodes, whatever memory each has.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_catalogue::TopicSpec;
use tokio::time::Instant;

use super::{Admin, TopicRefusal};

/// The part of the memory of a node beyond which topics add only little to the bindings: twice that of clients, who cannot use it up.
const FOR_TOPICS: u64 = 2;
/// The part of that memory up to which what a declaration adds is little: some 7,000 plain bindings for each GiB.
const LITTLE: u64 = 256;
/// The part of it that there is beyond [`FOR_TOPICS`] for those that add little: a few large topics are not to keep all others from
/// being made or replaced. With the exchanges and queues of clients, it is all still below the high-water mark.
const RESERVE: u64 = 8;
/// How long a declaration keeps its room where it gets no answer: it may be in the log though nobody waits for it any more.
const KEPT_FOR: Duration = Duration::from_secs(60);
const MIB: u64 = 1 << 20;

/// By virtual host and name of a topic: bytes, and since when.
type Taken = BTreeMap<(String, String), (u64, Instant)>;

/// The room of declarations that are on their way to the catalogue, which counts the others.
#[derive(Default)]
pub(crate) struct TopicRoom(Mutex<Taken>);

impl TopicRoom {
    /// The catalogue has answered a declaration.
    pub(crate) fn give_back(&self, topic: &TopicSpec) {
        self.taken().remove(&key_of(topic));
    }

    fn taken(&self) -> MutexGuard<'_, Taken> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Admin {
    /// Sets memory aside for what a declaration adds, in the place of what an earlier attempt has.
    pub(super) fn take_room_for(&self, topic: &TopicSpec) -> Result<(), TopicRefusal> {
        // Held while the catalogue is read: no other declaration is missed in both.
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
