//! A routed transaction, by shard and within its bounds.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ferrymq_core::{Message, Refusal};
use ferrymq_queue::{Part, Publish, QueueId, ShardAddress, Target};

use super::Deliveries;
use crate::timeouts::PATIENCE;

/// The most bytes in all shards together: they are in the outboxes at once.
const MOST_BYTES: usize = 64 << 20;
/// The most settlements and copies of messages in one shard, which is locked while they take effect.
const MOST_OPERATIONS: usize = 1 << 17;
/// The most bytes that a settlement takes in a command.
const SETTLEMENT_BYTES: usize = 26;
/// A step may take a second longer for each so many bytes, as links may be slow.
const BYTES_A_SECOND: usize = 256 << 10;

/// A shard of a transaction.
pub(super) struct Participant {
    pub(super) address: ShardAddress,
    pub(super) part: Part,
    pub(super) bytes: usize,
    operations: usize,
}

/// What a transaction does in each of its shards.
pub(crate) struct Plan {
    pub(super) participants: BTreeMap<u32, Participant>,
    /// The queues that get messages, with their shards.
    pub(super) targets: BTreeSet<(QueueId, u32)>,
    bytes: usize,
    most_part_bytes: usize,
}

impl Plan {
    /// Begins with the settlements. Each part is one command, and must fit into a segment of the journal.
    pub(crate) fn new(deliveries: &Deliveries, segment_bytes: u64) -> Result<Self, Refusal> {
        let most_part_bytes = usize::try_from(segment_bytes / 2).unwrap_or(usize::MAX);
        let mut plan = Self { participants: BTreeMap::new(), targets: BTreeSet::new(), bytes: 0, most_part_bytes };
        for (shard, settle) in deliveries.settlements() {
            plan.grow(ShardAddress { shard, queue: settle.queue }, SETTLEMENT_BYTES, 1)?.settlements.push(settle);
        }
        Ok(plan)
    }

    /// Adds a message for these targets, each with its shard. It is encoded once.
    pub(crate) fn publish(&mut self, message: &Message, mut targets: Vec<(u32, Target)>) -> Result<(), Refusal> {
        let encoded = Publish::new(Vec::new(), message);
        targets.sort_unstable();
        for of_shard in targets.chunk_by(|one, next| one.0 == next.0) {
            let Some(&(shard, Target { queue, .. })) = of_shard.first() else { continue };
            let publish = encoded.with_targets(of_shard.iter().map(|(_, target)| *target).collect());
            self.grow(ShardAddress { shard, queue }, publish.size(), of_shard.len())?.publishes.push(publish);
        }
        self.targets.extend(targets.into_iter().map(|(shard, target)| (target.queue, shard)));
        Ok(())
    }

    /// Returns the shards that get messages.
    pub(crate) fn published_to(&self) -> Vec<u32> {
        self.participants.values().filter(|it| !it.part.publishes.is_empty()).map(|it| it.address.shard).collect()
    }

    /// Returns how long the shards may take to prepare.
    pub(super) fn patience(&self) -> Duration {
        PATIENCE + Duration::from_secs((self.bytes / BYTES_A_SECOND) as u64)
    }

    fn grow(&mut self, address: ShardAddress, bytes: usize, operations: usize) -> Result<&mut Part, Refusal> {
        let new = || Participant { address, part: Part::default(), bytes: 0, operations: 0 };
        let participant = self.participants.entry(address.shard).or_insert_with(new);
        participant.bytes += bytes;
        participant.operations += operations;
        self.bytes += bytes;
        let bound = if participant.operations > MOST_OPERATIONS {
            format!("{MOST_OPERATIONS} settlements and copies of messages in one shard")
        } else if participant.bytes > self.most_part_bytes {
            format!("{} bytes in one shard", self.most_part_bytes)
        } else if self.bytes > MOST_BYTES {
            format!("{MOST_BYTES} bytes, where a message counts once for each shard that it goes to")
        } else {
            return Ok(&mut participant.part);
        };
        Err(Refusal::Precondition { reason: format!("a transaction takes at most {bound}; commit more often") })
    }
}
