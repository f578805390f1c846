//! Tests of an outbox.

use std::{cell::RefCell, sync::Weak};

use bytes::BytesMut;
use ferrymq_core::{Confirmation, ExchangeName, Message, Properties, RoutingKey, VirtualHostName};
use ferrymq_queue::{Effects, EntryMetadata, Outcome, QueueId, ShardMachine, decode_outcomes, encode_request};
use tokio::sync::Semaphore;

use super::*;
use crate::gateway::{Consumers, Publisher, Several, complete};

#[derive(Default)]
struct Seen(RefCell<Vec<u64>>);

impl Submit for Seen {
    fn submit(&self, _shard: u32, request: Request) {
        self.0.borrow_mut().push(request.sequence);
    }
}

fn push(outbox: &Outbox, seen: &Seen) {
    outbox.push(seen, None, |commands| commands.create(QueueId::MIN));
}

#[test]
fn what_comes_while_enough_is_on_its_way_goes_together() {
    let (outbox, seen) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Seen::default());
    (0..10).for_each(|_| push(&outbox, &seen));
    assert_eq!(*seen.0.borrow(), [1, 2, 3, 4]);
    outbox.took_effect(&seen, 1, 1);
    assert_eq!(*seen.0.borrow(), [1, 2, 3, 4, 5]);
}

#[test]
fn what_has_not_taken_effect_is_sent_again_in_order() {
    let (outbox, seen) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Seen::default());
    (0..3).for_each(|_| push(&outbox, &seen));
    outbox.took_effect(&seen, 1, 1);
    outbox.send_again(&seen, 0);
    assert_eq!(*seen.0.borrow(), [1, 2, 3, 2, 3]);
}

#[test]
fn a_shard_that_wants_what_was_let_go_of_is_not_sent_the_rest_without_end() {
    let (outbox, seen) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Seen::default());
    (0..2).for_each(|_| push(&outbox, &seen));
    outbox.took_effect(&seen, 1, 1);
    (0..3).for_each(|_| outbox.wanted(&seen, 1));
    assert_eq!(seen.0.take(), [1, 2, 2]);
    (0..2).for_each(|_| outbox.wanted(&seen, 2));
    assert_eq!(seen.0.take(), [2, 2]);
}

#[test]
fn who_waits_for_all_that_was_put_is_told_with_the_last_of_it() {
    // The last is on its way, or gathered.
    for last in [2, 5] {
        let (outbox, seen) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Seen::default());
        assert!(outbox.behind_all().is_none());
        (0..last).for_each(|_| push(&outbox, &seen));
        let mut told = outbox.behind_all().unwrap();
        for sequence in 1..=last {
            assert!(told.try_recv().is_err());
            let (_, waiters) = outbox.took_effect(&seen, 1, sequence).unwrap();
            complete(waiters, Confirmation::Stored, &Consumers::default());
        }
        assert_eq!(told.try_recv(), Ok(()));
    }
}

#[test]
fn who_waits_in_vain_again_and_again_leaves_nothing_behind() {
    let (outbox, seen) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Seen::default());
    push(&outbox, &seen);
    let mut patient = outbox.behind_all().unwrap();
    (0..1000).for_each(|_| drop(outbox.behind_all()));
    let (_, waiters) = outbox.took_effect(&seen, 1, 1).unwrap();
    assert!(outbox.is_idle());
    assert_eq!(waiters.len(), 2, "who still waits, and the last who gave up");
    complete(waiters, Confirmation::Stored, &Consumers::default());
    assert_eq!(patient.try_recv(), Ok(()));
}

/// Bytes of commands in each request.
#[derive(Default)]
struct Sizes(RefCell<Vec<usize>>);

impl Submit for Sizes {
    fn submit(&self, _shard: u32, request: Request) {
        self.0.borrow_mut().push(request.commands.len());
    }
}

fn publish(outbox: &Outbox, by: &impl Submit, bytes: usize) {
    publish_for(None, outbox, by, bytes);
}

fn publish_for(waiter: Option<Waiter>, outbox: &Outbox, by: &impl Submit, bytes: usize) {
    let message = Message {
        exchange: ExchangeName::default_exchange(),
        routing_key: RoutingKey::new("q").unwrap(),
        properties: Properties::default(),
        body: Bytes::from(vec![0; bytes]),
        annotations: None,
    };
    outbox.push(by, waiter, |commands| commands.enqueue(QueueId::MIN, &message));
}

#[test]
fn what_settles_many_messages_in_few_bytes_goes_in_several_requests() {
    let (outbox, sizes) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Sizes::default());
    let all: Vec<u64> = (1..=REQUEST_SETTLES as u64).collect();
    (0..10).for_each(|_| outbox.push(&sizes, None, |commands| commands.accept(QueueId::MIN, &all)));
    (1..=6).for_each(|sequence| drop(outbox.took_effect(&sizes, 1, sequence)));
    let sizes = sizes.0.take();
    assert!(sizes.len() > 6 && sizes.iter().all(|bytes| *bytes <= 2 * sizes[0]), "{sizes:?}");
}

/// Takes each request at once, and answers later: run, sequence, and what became of it.
#[derive(Default)]
struct Shard {
    machine: RefCell<ShardMachine>,
    answers: RefCell<VecDeque<(u64, u64, Outcome)>>,
}

impl Submit for Shard {
    fn submit(&self, _shard: u32, request: Request) {
        let (mut entry, mut answers) = (BytesMut::new(), self.answers.borrow_mut());
        encode_request(&request, &mut entry);
        let at = EntryMetadata { entry: answers.len() as u64, term: 1, time: 1 };
        let reply = self.machine.borrow_mut().apply(at, entry.freeze(), &mut Effects::default());
        let outcomes = decode_outcomes(reply).unwrap().into_iter();
        answers.extend(outcomes.map(|outcome| (request.session, request.sequence, outcome)));
    }
}

#[test]
fn what_is_published_comes_once_though_the_shard_knows_of_a_later_start() {
    let (shard, outbox) = (Shard::default(), Outbox::new(1, 1, 5, Backlog::new(64 << 20)));
    publish(&Outbox::new(1, 1, 9, Backlog::new(64 << 20)), &shard, 1);
    (0..2).for_each(|_| publish(&outbox, &shard, 1));
    assert_eq!(shard.machine.borrow().queue(QueueId::MIN).unwrap().len(), 1);
    for answered in 0.. {
        let Some((run, sequence, outcome)) = shard.answers.borrow().get(answered).cloned() else { break };
        match outcome {
            Outcome::Earlier { than } => outbox.begin_anew(&shard, run, than),
            outcome => {
                assert_eq!(outcome, Outcome::Applied);
                outbox.took_effect(&shard, run, sequence);
            }
        }
    }
    assert!(outbox.is_idle());
    assert_eq!(shard.machine.borrow().queue(QueueId::MIN).unwrap().len(), 3);
}

#[test]
fn what_is_put_after_a_shard_was_given_up_is_not_taken_for_an_earlier_request() {
    let (shard, outbox) = (Shard::default(), Outbox::new(1, 1, 1, Backlog::new(64 << 20)));
    publish(&outbox, &shard, 1);
    outbox.give_up();
    publish(&outbox, &shard, 1);
    assert!(outbox.took_effect(&shard, 1, 1).is_none(), "the answer to the first comes late");
    assert_eq!(shard.machine.borrow().queue(QueueId::MIN).unwrap().len(), 2);
}

#[test]
fn what_gathers_while_nobody_leads_goes_in_small_requests_and_a_big_message_alone() {
    let (outbox, sizes) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Sizes::default());
    (0..4).for_each(|_| publish(&outbox, &sizes, 1));
    (0..60).for_each(|_| publish(&outbox, &sizes, 100_000));
    publish(&outbox, &sizes, 5 << 20);
    publish(&outbox, &sizes, 1);
    let mut sequence = 0;
    while !outbox.is_idle() {
        sequence += 1;
        outbox.took_effect(&sizes, 1, sequence);
    }
    let mut sizes = sizes.0.take().split_off(4);
    assert_eq!(sizes.len(), 8);
    assert!(sizes.pop().unwrap() < 100);
    assert!(sizes.pop().unwrap() > 5 << 20);
    assert!(sizes.iter().all(|bytes| (900_000..=REQUEST_BYTES).contains(bytes)), "{sizes:?}");
}

/// After how many seconds without an answer a message of so many bytes is sent again.
async fn sent_again_after(bytes: usize) -> u32 {
    let (outbox, sizes) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Sizes::default());
    publish(&outbox, &sizes, bytes);
    let mut seconds = 0;
    while sizes.0.borrow().len() == 1 {
        seconds += 1;
        tokio::time::advance(Duration::from_secs(1)).await;
        outbox.nudge(&sizes, outbox.under_way(), |_| false);
    }
    seconds
}

#[tokio::test(start_paused = true)]
async fn a_large_message_is_not_sent_again_while_a_slow_link_may_carry_it() {
    assert!(sent_again_after(1).await <= 2);
    assert!(sent_again_after(16 << 20).await > 60);
}

#[tokio::test(start_paused = true)]
async fn a_request_is_sent_again_only_when_the_leader_has_got_it_and_is_silent() {
    let (outbox, seen) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Seen::default());
    let first = Instant::now();
    for _ in 0..2 {
        push(&outbox, &seen);
        tokio::time::advance(60 * SILENCE).await;
        outbox.nudge(&seen, 0, |_| true);
    }
    assert_eq!(seen.0.take(), [1, 2]);
    // The first has come there, and the second is still on its way.
    for copies in [vec![], vec![1_u64], vec![], vec![]] {
        tokio::time::advance(SILENCE).await;
        outbox.nudge(&seen, 0, |sent| sent > first);
        assert_eq!(seen.0.take(), copies);
    }
}

#[tokio::test]
async fn publishers_wait_while_too_much_has_not_taken_effect() {
    let (outbox, sizes) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Sizes::default());
    outbox.until_room().await;
    publish(&outbox, &sizes, ENOUGH_BYTES);
    publish(&outbox, &sizes, 1);
    let room = outbox.until_room();
    tokio::pin!(room);
    assert!(futures::poll!(&mut room).is_pending());
    outbox.took_effect(&sizes, 1, 1);
    room.await;
}

fn publisher() -> Arc<Publisher> {
    Arc::new(Publisher {
        virtual_host: VirtualHostName::root(),
        events: Weak::new(),
        room: Semaphore::new(0),
        reroutes: true,
    })
}

/// The bytes that count for each message of one byte, by how many are taken while nobody leads. Each has these waiters.
fn counted_for(waiters: impl Fn() -> Vec<Waiter>) -> usize {
    let (all, sizes) = (Backlog::new(4 << 20), Sizes::default());
    let (outbox, mut taken) = (Outbox::new(1, 1, 1, all.clone()), 0);
    while outbox.has_room() {
        waiters().into_iter().for_each(|waiter| publish_for(Some(waiter), &outbox, &sizes, 1));
        taken += 1;
    }
    let mut sequence = 1;
    while outbox.took_effect(&sizes, 1, sequence).is_some() {
        sequence += 1;
    }
    assert_eq!([&outbox.bytes, &all.bytes].map(|bytes| bytes.load(Ordering::Relaxed)), [0, 0]);
    all.enough / taken
}

#[test]
fn who_waits_for_a_message_counts_and_a_session_once_for_those_in_a_row() {
    let by =
        |publisher| vec![Waiter::Published { queue: QueueId::MIN, publisher, tag: None, room: 1, partition: None }];
    let same = publisher();
    let (of_one, of_many) = (counted_for(|| by(same.clone())), counted_for(|| by(publisher())));
    assert!((size_of::<Waiter>()..120).contains(&of_one), "{of_one}");
    assert!(of_many > of_one + size_of::<Publisher>(), "{of_many}");
}

#[test]
fn the_list_of_the_queues_of_a_message_counts_once_in_a_shard() {
    // Five of them are in this shard.
    let queues: Vec<(QueueId, u32)> = (1..=500).filter_map(QueueId::new).zip((0..100).cycle()).collect();
    let counted = counted_for(|| {
        let numbers = queues.iter().map(|(queue, _)| *queue).collect();
        let several = Arc::new(Several::new(numbers, publisher(), None, 1, None));
        let here = (0..queues.len()).filter(|copy| queues[*copy].1 == 1);
        here.map(|copy| several.waiter(queues[copy], &queues[..copy])).collect()
    });
    let list = queues.len() * size_of::<QueueId>();
    assert!((list..2 * list).contains(&counted), "{counted}");
}

#[tokio::test]
async fn a_shard_that_nobody_leads_leaves_the_others_their_share() {
    let (all, sizes) = (Backlog::new(4 << 20), Sizes::default());
    let [stuck, other] = [1, 2].map(|shard| Outbox::new(shard, 1, 1, all.clone()));
    publish(&stuck, &sizes, all.enough);
    assert!(!stuck.has_room() && other.has_room());
    publish(&other, &sizes, all.share);
    assert!(!other.has_room());
    stuck.give_up();
    assert!(other.has_room());
}
