//! A replica answers reads of logs, and the leader trims them by their retention.

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use bytes::Bytes;
use ferrymq_catalogue::Retention;
use ferrymq_core::LogPosition;
use ferrymq_queue::QueueId;
use ferrymq_replication::NodeId;
use tokio::{
    sync::oneshot::{self, error::TryRecvError},
    time::{Instant, timeout_at},
};

use super::{LogBatch, LogRead, Replicas};
use crate::timeouts::TO_READ;

/// How long a reader waits at a replica before it checks again that the replica and the log still exist.
pub(crate) const WAIT: Duration = Duration::from_secs(2);
/// How much longer than `WAIT` an answer may take, unless the link delays it.
pub(crate) const DISTANCE: Duration = Duration::from_secs(5);
/// The minimum time that a read has left to begin once it has its room. A refused read makes its node switch to another
/// replica.
const TO_BEGIN: Duration = Duration::from_millis(500);
/// The error for another node's read that did not get its turn in time.
const BUSY: &str = "too many reads wait for the disk of this node";
/// The maximum number of entries whose messages are trimmed from a log at a time: every mirror locks the shard
/// meanwhile, and lists them in memory. The limit is per log, because one entry can put messages into all logs of a
/// shard, which would outgrow a shared limit.
const TRIMMED_AT_A_TIME: usize = 10_000;
/// The longest time that a topic's owner gets to redeclare it after a start.
const LONGEST_GRACE: Duration = Duration::from_secs(5 * 60);

/// Trim commands that were put into a shard and may not be applied yet.
pub(crate) struct Trimming {
    taken_effect: oneshot::Receiver<()>,
    /// More may be left to trim after them.
    has_more: bool,
}

/// Returns how long after a start a partition with a retention of `age` milliseconds is not trimmed by age. The volumes
/// may have been rolled back to before the retention was raised. The partition grows at most by what arrives in a tenth
/// of `age`: docs/decisions/0053-a-partition-waits-for-its-retention.md.
fn grace(age: u64) -> Duration {
    Duration::from_millis(age / 10).min(LONGEST_GRACE)
}

impl Replicas {
    /// Finds a position in a log of a shard that this node leads. `None` means retry at the current leader.
    pub(crate) async fn find_in_log_here(&self, shard: u32, queue: u64, position: LogPosition) -> Option<u64> {
        let (replica, queue) = (self.get(shard)?, QueueId::new(queue)?);
        let find = || replica.group.machine().find_in_log(queue, position);
        let found = find()?;
        let depends_on_end = match position {
            LogPosition::First => false,
            // Numbers count from 1, offsets from 0: this one is beyond the end.
            LogPosition::Offset(offset) => found <= offset,
            LogPosition::Last | LogPosition::Next | LogPosition::Time(_) => true,
        };
        if !depends_on_end {
            return Some(found);
        }
        // Another node may lead by now, and the log may have grown there.
        replica.catch_up().await?;
        // A log that was deleted meanwhile looks like an empty one.
        find().filter(|_| !self.is_gone(shard, queue))
    }

    /// Answers another node's read. If a large answer gets no room in time, the answer is empty, and the node retries.
    ///
    /// # Errors
    ///
    /// Also fails if the journal read does not begin in time. Unlike an empty answer, this makes the node switch to
    /// another replica. It would otherwise soon time out and send a duplicate read.
    pub(crate) async fn read_log_here(
        &self,
        asker: NodeId,
        shard: u32,
        queue: u64,
        from: u64,
        wait: u32,
    ) -> Result<Bytes, String> {
        let replica = self.get(shard).ok_or_else(|| format!("shard {shard} is not on this node"))?;
        let queue = QueueId::new(queue).ok_or("no log has the number 0")?;
        let wait = Duration::from_millis(wait.into()).min(WAIT);
        let begin_by = Instant::now() + WAIT + DISTANCE - TO_READ;
        let mut found = replica.until_found(&LogRead { queue, from, wait }).await;
        // A node that rereads a message of an ordinary queue has reserved memory for it, and releases that after a few
        // empty answers.
        let is_log = || matches!(self.catalogue.read(|catalogue| catalogue.log(queue).is_some()), Ok(true));
        let Some(bytes) = replica.bytes_if_large(queue, &found).filter(|_| is_log()) else {
            return Ok(replica.read_found(&self.reader, queue, found, Some(begin_by)).await.ok_or(BUSY)?.encode());
        };
        let mut room = self.log_answers.try_take(asker, bytes);
        if room.is_none() {
            found.let_go();
            room = timeout_at(begin_by - TO_BEGIN, self.log_answers.take(asker, bytes)).await.ok().flatten();
        }
        let Some(room) = room else { return Ok(LogBatch::default().encode()) };
        let answer = replica.read_found(&self.reader, queue, found, Some(begin_by)).await.ok_or(BUSY)?.encode();
        Ok(room.around(answer))
    }

    /// Trims the logs that this node leads by age and size. Every replica removes the same messages, because the leader
    /// names the last one.
    ///
    /// Skips a shard until its commands in `under_way` are applied. If its leader is reachable but commits nothing,
    /// each call would otherwise add the same commands, and they would pile up.
    ///
    /// Returns whether more may be left than one call trims. If so, call this again soon.
    pub(crate) fn trim_logs(&self, under_way: &mut BTreeMap<u32, Trimming>) -> bool {
        under_way.retain(|_, trimming| matches!(trimming.taken_effect.try_recv(), Err(TryRecvError::Empty)));
        // The retention may have been raised: after a start, this copy of the catalogue is as old as its snapshot.
        let Some(open) = self.catalogue.replica.get().filter(|open| open.currency.is_current()) else { return false };
        let since_start = open.currency.since_first();
        let publishers_wait = self.shards.blocked.borrow().is_some();
        let may_spare = since_start < LONGEST_GRACE && !publishers_wait;
        let bounded = self.catalogue.read(|catalogue| {
            // Only the retention of a partition can be raised.
            let spared = if may_spare { catalogue.all_partitions() } else { HashSet::new() };
            let bounded = catalogue.logs.queues.iter().filter(|(_, kept)| **kept != Retention::default());
            let found = bounded.filter_map(|(id, kept)| {
                let id = QueueId::new(*id)?;
                let age = kept.age.filter(|age| since_start >= grace(*age) || !spared.contains(&id));
                Some((id, catalogue.queue_by_id(id)?.2.shard, Retention { age, ..*kept }))
            });
            found.collect::<Vec<_>>()
        });
        let time = self.peers.time_to_trim_by();
        // Otherwise a backup that is older than the retention would be trimmed entirely before anybody can read it:
        // docs/decisions/0029-the-age-of-a-restored-log.md.
        let by_last_message = self.local.settings.restore_from.is_some()
            && matches!(self.catalogue.read(|catalogue| catalogue.restoration.is_some()), Ok(true));
        // No message arrives while publishers are blocked, and they may be waiting for old messages to age out. So logs
        // that are in use then age by the clock.
        let in_use_from = if by_last_message && publishers_wait {
            self.catalogue.read(|catalogue| catalogue.logs_restored_by()).ok().flatten()
        } else {
            None
        };
        let mut trimmed: BTreeMap<u32, bool> = BTreeMap::new();
        for (queue, shard, kept) in bounded.unwrap_or_default() {
            if under_way.contains_key(&shard) {
                continue;
            }
            let Some(replica) = self.get(shard).filter(|replica| replica.takes_upkeep()) else {
                continue;
            };
            let surplus = {
                let state = replica.group.machine();
                state.machine().queue(queue).and_then(|log| {
                    let last = if by_last_message { log.last_time() } else { None };
                    let last = last.filter(|last| in_use_from.is_none_or(|from| *last < from));
                    let before = kept.age.zip(time).map(|(age, now)| now.min(last.unwrap_or(now)).saturating_sub(age));
                    log.surplus(time.unwrap_or(0), before, kept.bytes, TRIMMED_AT_A_TIME)
                })
            };
            if let Some((upto, entries)) = surplus {
                *trimmed.entry(shard).or_default() |= entries >= TRIMMED_AT_A_TIME;
                tracing::debug!(shard, queue, upto, "a log is trimmed");
                self.shards.put(shard, None, |commands| commands.trim(queue, upto));
            }
        }
        let has_more = trimmed.values().any(|has_more| *has_more) || under_way.values().any(|it| it.has_more);
        for (shard, has_more) in trimmed {
            if let Some(taken_effect) = self.shards.outbox(shard).behind_all() {
                under_way.insert(shard, Trimming { taken_effect, has_more });
            }
        }
        has_more
    }
}

#[cfg(test)]
mod tests {
    use std::{
        cell::OnceCell,
        collections::BTreeSet,
        num::{NonZeroU16, NonZeroU32},
        pin::pin,
        sync::Arc,
    };

    use bytes::BytesMut;
    use ferrymq_catalogue::{Answer, Command, TopicLogSpec, TopicSpec};
    use ferrymq_core::{
        ConsumerId, Event, ExchangeKind, ExchangeName, LogDeclaration, Message, Properties, QueueDeclaration,
        QueueName, Refusal, RoutingKey, Session as _,
    };
    use ferrymq_queue::{CommandWriter, ConsumerKey, Outcome, Request, encode_request};
    use ferrymq_testkit::SimulatedDisk;
    use futures::FutureExt as _;
    use tokio::time::timeout;

    use super::*;
    use crate::{
        clients::{LogConsumers, NewLogConsumer},
        metadata::QueueLocation,
        node::{
            Parts,
            fixture::{lead_catalogue, leader, leader_with, session_at, settings, until},
        },
        shard::log_answers::ROOM,
        timeouts::ATTEMPT,
    };

    #[test]
    fn a_partition_waits_for_minutes_at_most_and_for_a_small_part_of_its_age() {
        assert_eq!(grace(60_000), Duration::from_secs(6));
        assert_eq!(grace(u64::MAX), LONGEST_GRACE);
    }

    /// Gives a queue more than its retention allows, and has the node find that its catalogue is current.
    async fn overfill(node: &Parts, queue: &QueueLocation) {
        overfill_with(node, queue, Bytes::from_static(b"message")).await;
    }

    /// The same, by two messages with this body.
    async fn overfill_with(node: &Parts, queue: &QueueLocation, body: Bytes) {
        let catalogue = lead_catalogue(node).await;
        catalogue.machine().catalogue.logs.queues.insert(queue.id.get(), Retention { age: None, bytes: Some(1) });
        let message = Message {
            exchange: ExchangeName::default_exchange(),
            routing_key: RoutingKey::new("q").unwrap(),
            properties: Properties::default(),
            body,
            annotations: None,
        };
        let replica = node.replicas.get(queue.shard).unwrap();
        for sequence in 1..=2 {
            let (mut commands, mut entry) = (CommandWriter::default(), BytesMut::new());
            commands.enqueue(queue.id, &message);
            encode_request(&Request { node: 2, session: 1, sequence, commands: commands.take() }, &mut entry);
            replica.group.propose(entry.freeze()).await.unwrap().applied().await.unwrap();
        }
        node.catalogue.catch_up().await.unwrap();
    }

    #[tokio::test]
    async fn a_log_is_trimmed_and_requests_are_sent_again_while_the_removal_of_another_shard_waits_for_a_full_disk() {
        let disk = SimulatedDisk::new(1);
        let (node, queue, _) = leader_with(settings(&disk)).await;
        overfill(&node, &queue).await;
        let (outbox, current) = (node.shards.outbox(queue.shard), node.clone());
        let (replaced, _) =
            node.catalogue.shard_records().into_iter().find(|(shard, _)| *shard != queue.shard).unwrap();
        node.lifecycle.open_replica(replaced, Some(BTreeSet::from([1]))).await.unwrap();
        until(|| node.replicas.get(replaced).unwrap().serves().is_some()).await;
        node.catalogue.replica.get().unwrap().group.machine().catalogue.records.shards.remove(&replaced);
        assert!(outbox.is_idle());

        disk.cut_writes(u64::MAX);
        node.local.spawn(async move { current.sessions.stay_current().await });
        node.local.spawn(node.lifecycle.clone().reconcile());
        until(|| node.replicas.get(replaced).is_none() && !outbox.is_idle()).await;
        // When the oldest request was sent last. With so much on its way, to ask sends nothing.
        let last_sent = || {
            let oldest = OnceCell::new();
            outbox.nudge(node.shards.as_ref(), usize::MAX, |sent| {
                oldest.get_or_init(|| sent);
                false
            });
            oldest.into_inner().unwrap()
        };
        let first = last_sent();
        until(|| last_sent() > first).await;
        assert!(node.local.store.holds(replaced), "its removal waits for the disk");
        disk.mend();
    }

    #[tokio::test]
    async fn large_answers_that_wait_to_go_out_to_a_node_are_no_more_than_its_room() {
        const BODY: usize = 300 << 10;
        let (node, queue, _) = leader().await;
        let read = |asker| node.replicas.read_log_here(asker, queue.shard, queue.id.get(), 1, 0);
        // From now on what comes is kept in memory, so that a read waits for nothing but room.
        assert!(read(2).await.unwrap().is_empty());
        overfill_with(&node, &queue, vec![7; BODY].into()).await;

        let mut waiting: Vec<Bytes> = (0..200).map_while(|_| read(2).now_or_never()?.ok()).collect();
        assert_eq!(waiting.len(), ROOM as usize / BODY);
        assert!(read(3).now_or_never().is_some(), "another node has its own");
        let mut next = Box::pin(read(2));
        assert!(next.as_mut().now_or_never().is_none());
        let written = waiting.pop().unwrap().to_vec();
        assert!(next.await.unwrap() == written, "it gets the same from the journal");
    }

    #[tokio::test]
    async fn a_read_whose_message_came_late_waits_for_room_only_while_it_could_still_begin() {
        let (node, queue, _) = leader().await;
        let _all = node.replicas.log_answers.try_take(2, u64::MAX).unwrap();
        let mut read = Box::pin(node.replicas.read_log_here(2, queue.shard, queue.id.get(), 1, u32::MAX));
        assert!(read.as_mut().now_or_never().is_none());
        let begin_by = Instant::now() + WAIT + DISTANCE - TO_READ;
        overfill_with(&node, &queue, vec![7; 300 << 10].into()).await;
        tokio::time::pause();
        // As long as it may have waited for the message, and for its turn.
        tokio::time::advance(2 * WAIT).await;
        assert_eq!(timeout_at(begin_by, read).await, Ok(Ok(LogBatch::default().encode())));
    }

    /// Keeps a node from reading its journal for anybody, until what this gives is dropped.
    fn hold_reads(node: &Parts) -> std::sync::mpsc::Sender<()> {
        let (release, held) = std::sync::mpsc::channel::<()>();
        node.replicas.reader.read(move || held.recv().unwrap_or_default());
        release
    }

    #[tokio::test]
    async fn a_read_that_has_no_turn_is_refused_before_its_node_asks_again_beside_it() {
        for body in [7, 300 << 10] {
            let (node, queue, _) = leader().await;
            overfill_with(&node, &queue, vec![7; body].into()).await;
            let read = || node.replicas.read_log_here(2, queue.shard, queue.id.get(), 1, 0);
            let held = hold_reads(&node);
            tokio::time::pause();
            assert_eq!(timeout(WAIT + DISTANCE, read()).await, Ok(Err(BUSY.to_owned())));
            tokio::time::resume();
            drop(held);
            assert_eq!(LogBatch::decode(read().await.unwrap()).unwrap().messages[0].0, 1);
        }
    }

    #[tokio::test]
    async fn a_get_of_another_node_that_has_no_turn_is_to_ask_again_and_keeps_its_message() {
        let (node, queue, term) = leader().await;
        overfill(&node, &queue).await;
        // A new leader has no message in memory.
        node.replicas.get(queue.shard).unwrap().group.machine().lead(term, BTreeSet::new());
        let get = |from: NodeId, again: bool| {
            node.replicas.get_here(ConsumerKey { node: from, consumer: 1 }, queue.shard, queue.id.get(), again, 0)
        };
        let held = hold_reads(&node);
        tokio::time::pause();
        assert!(matches!(timeout(ATTEMPT, get(2, false)).await, Ok(None)));
        assert!(timeout(ATTEMPT, get(node.local.id(), false)).await.is_err(), "one of its own keeps its place");
        tokio::time::resume();
        drop(held);
        assert_eq!(get(2, true).await.flatten().map(|got| got.holding.message), Some(1));
    }

    #[tokio::test]
    async fn a_large_message_is_known_for_one_before_it_is_read_from_the_journal() {
        let (node, queue, _) = leader().await;
        overfill_with(&node, &queue, vec![7; 300 << 10].into()).await;
        let replica = node.replicas.get(queue.shard).unwrap();
        let found = replica.until_found(&LogRead { queue: queue.id, from: 1, wait: Duration::ZERO }).await;
        assert_eq!(replica.bytes_if_large(queue.id, &found).map(|bytes| bytes >> 10), Some(300));
    }

    #[tokio::test]
    async fn a_reader_gets_nothing_more_once_deliveries_are_stopped() {
        let (node, queue, _) = leader().await;
        overfill(&node, &queue).await;
        let (readers, consumer) = (LogConsumers::default(), ConsumerId(1));
        let (events, mut told) = ferrymq_core::events();
        let new = NewLogConsumer {
            consumer,
            shard: queue.shard,
            queue: queue.id,
            from: 1,
            filter: None,
            prefetch: NonZeroU16::MIN,
            channel: 1,
            events,
            memory: node.local.memory().clone(),
        };
        readers.add(&node.sessions, new);
        assert!(matches!(told.recv().await, Some(Event::Deliveries { .. })));

        node.shards.stop_deliveries();
        readers.taken(consumer, 1);
        readers.settled(consumer);
        assert!(told.recv().await.is_none(), "it has ended without the second message");
    }

    #[tokio::test]
    async fn no_trims_gather_for_a_shard_that_does_not_take_them() {
        let (node, queue, _) = leader().await;
        overfill(&node, &queue).await;
        let outbox = node.shards.outbox(queue.shard);

        let mut under_way = BTreeMap::new();
        node.replicas.trim_logs(&mut under_way);
        let one = outbox.under_way();
        assert!(one > 0, "the first message is to go");
        node.replicas.trim_logs(&mut under_way);
        assert_eq!(outbox.under_way(), one, "that has not taken effect");
        node.shards.on_outcomes(queue.shard, node.local.run(), vec![(1, Outcome::Applied)]);
        assert!(outbox.is_idle());
        node.replicas.trim_logs(&mut under_way);
        assert_eq!(outbox.under_way(), one, "behind the answer it is looked again");
    }

    #[tokio::test]
    async fn two_clocks_of_five_that_are_ahead_make_nothing_old_while_two_others_are_not_known() {
        const HOUR: u64 = 3_600_000;
        let (node, queue, _) = leader().await;
        overfill(&node, &queue).await;
        let kept = Retention { age: Some(HOUR), bytes: None };
        node.catalogue.replica.get().unwrap().group.machine().catalogue.logs.queues.insert(queue.id.get(), kept);
        node.peers.link_to(BTreeMap::from([(2, 1), (3, 2), (4, 3), (5, 4)]));
        let (outbox, ahead) = (node.shards.outbox(queue.shard), ferrymq_replication::task::time_of_day() + 2 * HOUR);
        for (other, stays) in [(2, true), (3, true), (4, false)] {
            node.peers.clocks.learn(other, ahead);
            node.replicas.trim_logs(&mut BTreeMap::new());
            assert_eq!(outbox.is_idle(), stays, "once node {other} has told its time");
        }
    }

    #[tokio::test]
    async fn a_leader_that_has_paused_lets_nobody_wait_for_the_end_of_a_log() {
        let (node, queue, term) = leader().await;
        node.replicas.get(queue.shard).unwrap().group.machine().pause(term);
        let find = |position| node.replicas.find_in_log_here(queue.shard, queue.id.get(), position).now_or_never();
        assert_eq!(find(LogPosition::Next), Some(None));
        assert_eq!(find(LogPosition::First), Some(Some(1)));
    }

    /// Changes a node's copy of the catalogue, without an entry.
    fn apply(node: &Parts, command: Command) {
        let answer = node.catalogue.replica.get().unwrap().group.machine().catalogue.apply(command);
        assert!(!matches!(answer, Answer::Denied(_)), "{answer:?}");
    }

    fn delete(node: &Parts, name: &str) {
        apply(node, Command::DeleteQueue { virtual_host: "/".into(), name: name.into(), id: None });
    }

    /// A node without queues, which leads the shard that the next one goes to.
    async fn without_queues() -> Arc<Parts> {
        let (node, ..) = leader().await;
        delete(&node, "q");
        node
    }

    /// Declares the topic `life` with one partition, which keeps so many bytes.
    fn declare_life(node: &Parts, bytes: u64) {
        let log = TopicLogSpec { partitions: NonZeroU32::MIN, retention: Retention { age: None, bytes: Some(bytes) } };
        let topic = TopicSpec::of("life", ExchangeKind::Topic, Vec::new());
        apply(node, Command::DeclareTopicWithLog { topic, empty: Vec::new(), log });
    }

    /// The first partition of that topic, as a client declares it to keep so many bytes.
    fn partition(bytes: u64) -> QueueDeclaration {
        let (name, log) = (QueueName::new("life-0").unwrap(), Some(LogDeclaration { age: None, bytes: Some(bytes) }));
        QueueDeclaration {
            name,
            durable: true,
            exclusive: false,
            auto_delete: false,
            mirrors: None,
            log,
            attributes: <_>::default(),
        }
    }

    #[tokio::test]
    async fn a_partition_is_declared_as_before_its_topic_changed_the_retention() {
        // Nobody leads the catalogue: nothing is to be asked of it.
        let node = without_queues().await;
        let session = session_at(&node);
        declare_life(&node, 1);
        declare_life(&node, 2);
        session.declare_queue(partition(1)).await.unwrap();
        let aged = Some(LogDeclaration { age: Some(Duration::from_secs(1)), bytes: None });
        session.declare_queue(QueueDeclaration { log: aged, ..partition(1) }).await.unwrap();
        let (virtual_host, name, owner_uid) = ("/".into(), "life".into(), "o".into());
        apply(&node, Command::RemoveTopic { virtual_host, name, owner_uid, delete: false });
        session.declare_queue(partition(1)).await.unwrap();
    }

    #[tokio::test]
    async fn a_partition_that_a_node_has_not_heard_of_is_declared_with_any_retention() {
        let node = without_queues().await;
        lead_catalogue(&node).await;
        let session = session_at(&node);
        let mut declaring = pin!(session.declare_queue(partition(1)));
        assert!(declaring.as_mut().now_or_never().is_none(), "it waits for the catalogue");
        declare_life(&node, 2);
        declaring.await.unwrap();
    }

    #[tokio::test]
    async fn a_partition_is_no_other_queue_and_a_log_that_a_client_made_has_its_retention_compared() {
        let node = without_queues().await;
        lead_catalogue(&node).await;
        let session = session_at(&node);
        declare_life(&node, 2);
        let refused = session.declare_queue(QueueDeclaration { log: None, ..partition(2) }).await;
        assert!(matches!(refused, Err(Refusal::Inequivalent { argument: "x-queue-type", .. })), "{refused:?}");
        // One that a client has made anew, and one beyond the partitions.
        delete(&node, "life-0");
        for (name, bytes) in [("life-0", 3), ("life-1", 2)] {
            let retention = Retention { age: None, bytes: Some(bytes) };
            apply(&node, Command::DeclareLog { virtual_host: "/".into(), name: name.into(), mirrors: None, retention });
            let other = QueueDeclaration { name: QueueName::new(name).unwrap(), ..partition(1) };
            let refused = session.declare_queue(other).await;
            assert!(matches!(refused, Err(Refusal::Inequivalent { .. })), "{name}: {refused:?}");
        }
    }
}
