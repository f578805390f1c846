//! Queue rules, outbound messages and transactions, driven as a broker drives them.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails where something is not as it should be")]

mod model;
mod outbound;
mod queues;
mod transactions;

use std::{collections::BTreeMap, convert::Infallible, iter::successors};

use bytes::{Bytes, BytesMut};
use ferrymq_core::*;
use ferrymq_queue::*;
use ferrymq_wire::Reader;

const A: QueueId = QueueId::MIN;
const B: QueueId = QueueId::new(2).unwrap();
const C: QueueId = QueueId::new(3).unwrap();
/// A restore treats it as a stream.
const LOG: QueueId = QueueId::new(8).unwrap();

/// A shard with its log, and its leader's dispatcher of queue `A`.
#[derive(Default)]
struct Shard {
    machine: ShardMachine,
    /// Applies the same, and is saved and restored behind each entry.
    follower: ShardMachine,
    log: Vec<(EntryMetadata, Bytes)>,
    /// The entries that were not freed, compacted.
    kept: BTreeMap<u64, Bytes>,
    dispatcher: Dispatcher,
    sequence: u64,
    term: u64,
    time: u64,
    dropped: u64,
    /// Whether the last entry has changed outbound messages.
    has_outbound: bool,
}

impl Shard {
    fn new() -> Self {
        Self { term: 1, time: 1000, ..Self::default() }
    }

    fn with(queue: QueueId, set: impl FnOnce(&mut QueueAttributes)) -> Self {
        let mut shard = Self::new();
        shard.configure(queue, set);
        shard
    }

    fn configure(&mut self, queue: QueueId, set: impl FnOnce(&mut QueueAttributes)) {
        let mut config = config(self.sequence);
        set(&mut config.attributes);
        self.write(|commands| commands.configure(queue, &config, None));
    }

    fn write(&mut self, write: impl FnOnce(&mut CommandWriter)) -> Vec<CommandResult> {
        self.submit(commands(write))
    }

    /// Each request comes twice.
    fn submit(&mut self, commands: Bytes) -> Vec<CommandResult> {
        self.sequence += 1;
        let (request, mut entry) =
            (Request { node: 1, session: 1, sequence: self.sequence, commands }, BytesMut::new());
        (0..2).for_each(|_| encode_request(&request, &mut entry));
        self.apply(entry.freeze())
    }

    fn apply(&mut self, entry: Bytes) -> Vec<CommandResult> {
        let at = EntryMetadata { entry: self.log.len() as u64, term: self.term, time: self.time };
        let mut effects = Effects::default();
        let answer = self.machine.apply(at, entry.clone(), &mut effects);
        assert_eq!(self.follower.apply(at, entry.clone(), &mut Effects::default()), answer);
        self.has_outbound = effects.has_outbound;
        let state = saved(&self.follower);
        assert_eq!(state, saved(&self.machine));
        self.follower = ShardMachine::restore(&mut Reader::new(state), None).unwrap();
        self.kept.extend(self.machine.needs(at.entry).then(|| (at.entry, entry.clone())));
        self.kept.retain(|entry, _| !effects.freed.contains(entry));
        for (entry, bytes) in self.kept.iter_mut().filter(|(entry, _)| **entry < at.entry) {
            *bytes = self.follower.compact(*entry, bytes.clone()).unwrap();
        }
        self.log.push((at, entry));
        self.dropped += effects.dropped;
        for effect in effects.happened {
            match effect {
                Effect::Removed { queue: A, first, count } => {
                    (first..first + u64::from(count)).for_each(|message| self.dispatcher.removed(message));
                }
                Effect::Returned { queue: A, holding, node } => _ = self.dispatcher.returned(holding, node),
                Effect::Unlocked { queue: A, message } => self.dispatcher.unlocked(message),
                _ => {}
            }
        }
        let outcomes = decode_outcomes(answer).unwrap();
        assert_eq!(outcomes[0], outcomes[1]);
        if let Outcome::Answered { results, .. } = &outcomes[0] { results.clone() } else { Vec::new() }
    }

    /// Returns the shard as it is restored: so many entries as a whole, and then what was published up to its end.
    fn restored(&self, cuts: &[usize], shard: usize, ends: &[usize]) -> Self {
        self.restored_with(cuts, shard, ends, Some(&QueueAttributes::default()))
    }

    /// The same, where the restored catalogue has these attributes for every queue, or has no queue.
    fn restored_with(
        &self,
        cuts: &[usize],
        shard: usize,
        ends: &[usize],
        attributes: Option<&QueueAttributes>,
    ) -> Self {
        let mut restored = Self { sequence: ends[shard] as u64, ..Self::new() };
        let last = |lengths: &[usize], shard: u32| lengths[shard as usize].saturating_sub(1) as u64;
        let extent_of = |shard| Some(BackupExtent { forwarded: last(cuts, shard), end: last(ends, shard) });
        for (position, (at, entry)) in self.log[..ends[shard]].iter().cloned().enumerate() {
            (restored.term, restored.time) = (at.term, at.time);
            restored.apply(if position < cuts[shard] {
                entry
            } else {
                only_published(
                    entry,
                    extent_of,
                    |_| attributes.cloned(),
                    |queue| (queue == LOG).then_some(*SKIPPED_TO.start()),
                )
            });
        }
        restored
    }

    fn end_restore(&mut self) {
        let entry = end_of_restore(&self.machine, self.log.len() as u64, &[]).unwrap();
        self.apply(entry.repeat(2).into());
    }

    fn put(&mut self, queue: impl Into<Target>, messages: &[Message]) -> Vec<CommandResult> {
        let targets = [queue.into()];
        self.write(|commands| messages.iter().for_each(|message| commands.put(&targets, message)))
    }

    fn open(&self, entry: u64) -> OpenedEntry {
        self.follower.open(entry, self.kept[&entry].clone())
    }

    fn messages(&self, id: QueueId) -> Vec<(u64, Message)> {
        let Some(queue) = self.machine.queue(id) else { return Vec::new() };
        let read = |number| {
            let place = queue.place(number).unwrap();
            (number, decode_message(self.open(place.entry).message(id, place.ordinal).unwrap().clone()).unwrap())
        };
        successors(queue.next(0), |number| queue.next(number + 1)).map(read).collect()
    }

    fn bodies(&self, id: QueueId) -> Vec<Bytes> {
        self.messages(id).into_iter().map(|(_, message)| message.body).collect()
    }

    /// Gets so many messages at most.
    fn get(&mut self, most: usize) -> Vec<u64> {
        self.dispatcher.advance(self.machine.now(self.time));
        let queue = self.machine.queue(A).unwrap();
        (0..most).map_while(|_| self.dispatcher.take(queue, key(0))).map(|held| held.message).collect()
    }

    fn enforce(&mut self) -> Enforcement {
        self.dispatcher.advance(self.machine.now(self.time));
        let (found, term) = (self.dispatcher.enforce(self.machine.queue(A).unwrap()), self.term);
        self.write(|commands| commands.enforce(A, term, &found));
        found
    }

    fn change_leader(&mut self) {
        (self.term, self.dispatcher) = (self.term + 1, Dispatcher::default());
    }

    fn read<K>(&self, mut batch: Batch<K>) -> Batch<K> {
        let wanted: Vec<u64> = batch.wanted().collect();
        wanted.into_iter().for_each(|entry| batch.supply(entry, &self.open(entry)));
        batch
    }

    fn routes(&self, origin: QueueId, shard: u32, to: &[Target]) -> Option<Routes> {
        let source = Incarnation { cluster: ClusterTag::of("c"), shard };
        let mut router = self.read(self.machine.due(origin, self.time)?).into_router(source);
        while router.next_message().is_some() {
            router.assign(to.to_vec());
        }
        router.finish()
    }

    fn shipment(&self, flow: Flow) -> Shipment {
        self.read(self.machine.pending(flow).unwrap()).ship(false).unwrap()
    }
}

fn commands(write: impl FnOnce(&mut CommandWriter)) -> Bytes {
    let mut commands = CommandWriter::default();
    write(&mut commands);
    commands.take()
}

fn saved(machine: &ShardMachine) -> Bytes {
    let mut out = Vec::new();
    let Ok(()) = machine.save().write::<Infallible>(&mut |piece| {
        out.extend_from_slice(piece);
        Ok(())
    });
    out.into()
}

fn config(revision: u64) -> QueueConfig {
    QueueConfig {
        revision,
        virtual_host: VirtualHostName::root(),
        name: QueueName::new("q").unwrap(),
        attributes: QueueAttributes::default(),
    }
}

fn at_least_once(rules: &mut QueueAttributes) {
    rules.dead_letter_exchange = Some("dlx".into());
    rules.dead_letter_strategy = Some(DeadLetterStrategy::AtLeastOnce);
}

fn room_for_one(rules: &mut QueueAttributes) {
    (rules.max_length, rules.overflow) = (Some(1), Some(Overflow::RejectPublish));
}

fn message(body: &str) -> Message {
    annotated(body, |_| {})
}

fn annotated(body: &str, set: impl FnOnce(&mut Annotations)) -> Message {
    let mut annotations = Annotations::default();
    set(&mut annotations);
    Message {
        exchange: ExchangeName::default_exchange(),
        routing_key: RoutingKey::new("q").unwrap(),
        properties: Properties::default(),
        body: Bytes::copy_from_slice(body.as_bytes()),
        annotations: annotations.boxed(),
    }
}

fn key(consumer: u64) -> ConsumerKey {
    ConsumerKey { node: 1, consumer }
}

fn held(message: u64, returns: u32) -> Unsettled {
    Unsettled { message, returns }
}

fn transaction(number: u64) -> TransactionId {
    TransactionId { cluster: ClusterTag::of("c"), node: 1, run: 1, number }
}
