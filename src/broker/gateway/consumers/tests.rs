use std::iter::once;

use bytes::{Bytes, BytesMut};
use ferrymq_core::{ExchangeName, Message, Properties, RoutingKey};
use ferrymq_queue::{
    CommandWriter, Consumer, ConsumerKey, Dispatcher, Effects, EntryMetadata, Request, ShardMachine, encode_message,
    encode_request,
};

use super::*;
use crate::link::Claimed;

const GRANT_AT: Window = Window { deliveries: WINDOW.deliveries / GRANTS, bytes: WINDOW.bytes / GRANTS as u64 };

/// A session settles a message that had never come back. Gives it as it is held, where that counts.
fn settle(consumers: &Consumers, session: u64, shard: u32, message: u64, how: Settlement) -> Option<Vec<Unsettled>> {
    let handed = once(Unsettled { message, returns: 0 });
    consumers.settling(session, (shard, QueueId::MIN), handed, how).map(|(_, held)| held)
}

#[test]
fn an_answer_to_giving_back_leaves_alone_what_came_again() {
    let (consumers, queue) = (Consumers::default(), QueueId::MIN);
    let take = |session| {
        let number = consumers.get_begins(1);
        assert!(consumers.took(number, 5, queue, Unsettled { message: 7, returns: 0 }, session));
    };
    take(3);
    let given_back = settle(&consumers, 3, 1, 7, Settlement::Requeue).unwrap();
    take(4);
    consumers.release(queue, &given_back);
    assert_eq!(settle(&consumers, 4, 1, 7, Settlement::Requeue), Some(given_back));
    assert_eq!(settle(&consumers, 3, 1, 7, Settlement::Requeue), None, "another session has it by now");
    let accepted = settle(&consumers, 4, 1, 7, Settlement::Accept).unwrap();
    consumers.release(queue, &accepted);
    assert_eq!(settle(&consumers, 4, 1, 7, Settlement::Requeue), None);
}

#[test]
fn a_session_that_ends_leaves_a_message_with_who_got_it_meanwhile() {
    let (consumers, queue) = (Consumers::default(), QueueId::MIN);
    let take = |session, message, returns| {
        assert!(consumers.took(consumers.get_begins(1), 1, queue, Unsettled { message, returns }, session));
    };
    take(3, 1, 0);
    take(3, 2, 0);
    assert_eq!(consumers.remove_session(3).held, [(1, queue, vec![1, 2])]);
    take(4, 1, 1);
    assert_eq!(consumers.giving_back(3, (1, queue), &[1, 2]), Some(vec![Unsettled { message: 2, returns: 0 }]));
    assert_eq!(consumers.remove_session(4).held, [(1, queue, vec![1])]);
}

#[test]
fn what_is_held_of_a_lost_shard_settles_nothing_in_the_one_in_its_place() {
    let (consumers, queue) = (Consumers::default(), QueueId::MIN);
    let take = |shard, message| {
        let number = consumers.get_begins(shard);
        assert!(consumers.took(number, 1, queue, Unsettled { message, returns: 0 }, 3));
    };
    take(5, 1);
    take(5, 2);
    take(13, 1);
    assert!(settle(&consumers, 3, 13, 1, Settlement::Requeue).is_some(), "the new one may be settled first");
    assert_eq!(settle(&consumers, 3, 5, 2, Settlement::Accept), None, "it was lost");
    assert_eq!(settle(&consumers, 3, 5, 1, Settlement::Requeue), None);
    assert_eq!(consumers.giving_back(3, (5, queue), &[1]), None);
}

/// Its leader took it for lost, and takes it back only as it was handed out last.
#[test]
fn what_comes_late_leaves_a_message_with_who_got_it_since() {
    let (consumers, queue) = (Consumers::default(), QueueId::MIN);
    let [first, again] = [0, 1].map(|returns| Unsettled { message: 1, returns });
    let late = consumers.get_begins(1);
    assert!(consumers.took(consumers.get_begins(1), 1, queue, again, 2));
    assert!(!consumers.took(late, 1, queue, first, 3));
    deliver(&consumers, consumer(&consumers, queue), 1, 1);
    assert_eq!(consumers.settling(2, (1, queue), once(again), Settlement::Requeue), Some((vec![1], vec![again])));
}

#[test]
fn of_a_message_that_a_session_got_twice_the_first_delivery_can_only_be_acknowledged() {
    for settlement in [Settlement::Requeue, Settlement::Discard] {
        let (consumers, queue) = (Consumers::default(), QueueId::MIN);
        let consumer = consumer(&consumers, queue);
        let (events, mut told) = ferrymq_core::events();
        consumers.state().consumers.get_mut(&consumer).unwrap().events = events;
        let mut bytes = BytesMut::new();
        encode_message(&message(1), &mut bytes);
        let [first, again] = [0, 1].map(|returns| {
            let handed = vec![(Unsettled { message: 1, returns }, bytes.clone().freeze())];
            consumers.deliver(1, 1, consumer, queue, handed);
            let Ok(Event::Deliveries { deliveries, .. }) = told.try_recv() else { panic!("nothing came") };
            Unsettled { message: deliveries[0].id.message, returns: deliveries[0].id.returns }
        });
        let settles = |handed: Unsettled, how| consumers.settling(1, (1, queue), once(handed), how);
        assert_eq!(settles(first, settlement), None);
        assert!(consumers.state().holds.is_with(consumer, queue, again), "a new leader hears that it is held");
        let counts = Some((vec![1], vec![again]));
        assert_eq!(settles(again, settlement), counts);
        assert_eq!(settles(first, Settlement::Accept), counts);
    }
}

fn wants_to_consume(consumers: &Consumers, queue: QueueId) -> u64 {
    let (events, _events) = ferrymq_core::events();
    let new = NewConsumer {
        session: 1,
        channel: 1,
        events,
        shard: 1,
        queue,
        prefetch: None,
        priority: 0,
        exclusive: false,
        memory: Memory::default(),
    };
    consumers.add(new).consumer
}

fn consumer(consumers: &Consumers, queue: QueueId) -> u64 {
    let consumer = wants_to_consume(consumers, queue);
    assert!(consumers.is_attached(consumer, consumers.told(1)));
    consumer
}

#[test]
fn no_consumer_or_get_has_the_number_of_one_of_an_earlier_run() {
    let [earlier, later] = [7, 8].map(|run| {
        let consumers = Consumers::default();
        consumers.begin(run);
        consumers
    });
    for _ in 0..5000 {
        earlier.get_begins(1);
    }
    assert!(earlier.get_begins(1) < later.get_begins(1));
    assert!(earlier.get_begins(1) < wants_to_consume(&later, QueueId::MIN));
}

#[test]
fn a_new_leader_hears_of_consumers_that_are_attached_and_not_of_one_that_wants_to_be() {
    let consumers = Consumers::default();
    let waiting = wants_to_consume(&consumers, QueueId::MIN);
    let hears = |term| consumers.claims(1, term, 0).unwrap().attachments.len();
    let asked = consumers.told(1);
    assert_eq!(hears(2), 0);
    assert!(!consumers.is_attached(waiting, asked), "that leader does not know of it");
    assert!(consumers.is_attached(waiting, consumers.told(1)));
    assert_eq!(hears(3), 1);
}

fn message(bytes: usize) -> Message {
    Message {
        exchange: ExchangeName::default_exchange(),
        routing_key: RoutingKey::new("q").unwrap(),
        properties: Properties::default(),
        body: Bytes::from(vec![0; bytes]),
        annotations: None,
    }
}

fn deliver(consumers: &Consumers, consumer: u64, size: u64, count: u32) {
    let mut bytes = BytesMut::new();
    encode_message(&message(usize::try_from(size).unwrap()), &mut bytes);
    let handed = |message| (Unsettled { message, returns: 0 }, bytes.clone().freeze());
    consumers.deliver(1, 1, consumer, QueueId::MIN, (1..=u64::from(count)).map(handed).collect());
}

#[test]
fn what_was_passed_on_is_granted_by_its_bytes_or_by_its_deliveries() {
    let (consumers, queue) = (Consumers::default(), QueueId::MIN);
    let consumer = consumer(&consumers, queue);
    deliver(&consumers, consumer, GRANT_AT.bytes / 2, 2);
    assert_eq!(consumers.passed_on(consumer, 1), None);
    assert_eq!(consumers.passed_on(consumer, 1), Some((1, queue.get(), 2)));
    deliver(&consumers, consumer, 1, GRANT_AT.deliveries);
    assert_eq!(consumers.passed_on(consumer, GRANT_AT.deliveries - 1), None);
    assert_eq!(consumers.passed_on(consumer, 1), Some((1, queue.get(), GRANT_AT.deliveries)));
}

#[test]
fn many_consumers_have_small_windows_and_get_all_the_same() {
    let windows = Memory::new(64 * WINDOW.bytes);
    let consumers = Consumers::new(windows.clone());
    let all: Vec<u64> = (0..1000).map(|_| consumer(&consumers, QueueId::MIN)).collect();
    let attached = consumers.claims(1, 1, 1).unwrap().attachments;
    let of = |consumer: &u64| attached.iter().find(|it| it.consumer == *consumer).unwrap().window.bytes;
    assert_eq!((of(&all[0]), of(&all[999])), (WINDOW.bytes, LEAST_BYTES));
    let sum: u64 = all.iter().map(of).sum();
    assert!(sum <= windows.most() + 1000 * LEAST_BYTES, "{sum} bytes");
    deliver(&consumers, all[999], LEAST_BYTES, 1);
    assert!(consumers.passed_on(all[999], 1).is_some(), "its leader waits for that");
    for consumer in all {
        consumers.remove(consumer);
    }
    assert_eq!(windows.taken(), 0);
}

/// Else a thousand empty messages fit into it, and take twenty times its memory as they wait for a client.
#[test]
fn a_small_window_has_few_deliveries() {
    let consumers = Consumers::new(Memory::new(0));
    let consumer = consumer(&consumers, QueueId::MIN);
    let window = consumers.claims(1, 1, 1).unwrap().attachments[0].window;
    assert_eq!(window, Window { deliveries: 32, bytes: LEAST_BYTES });
    deliver(&consumers, consumer, 0, window.deliveries);
    assert!(consumers.passed_on(consumer, window.deliveries).is_some(), "its leader waits for that");
}

#[test]
fn a_window_that_is_kept_stays_taken_when_its_consumer_has_gone() {
    let windows = Memory::new(64 * WINDOW.bytes);
    let consumers = Consumers::new(windows.clone());
    let gone = consumer(&consumers, QueueId::MIN);
    let kept = consumers.window(gone);
    consumers.remove(gone);
    assert_eq!(windows.taken(), WINDOW.bytes);
    drop(kept);
    assert_eq!(windows.taken(), 0);
}

#[test]
fn a_new_leader_is_told_what_is_under_way_and_not_what_was_passed_on_before() {
    let consumers = Consumers::default();
    let consumer = consumer(&consumers, QueueId::MIN);
    deliver(&consumers, consumer, 0, 3);
    assert_eq!(consumers.passed_on(consumer, 1), None);
    let claims = consumers.claims(1, 2, 0).unwrap();
    let [(of, all)] = claims.under_way[..] else { panic!("{claims:?}") };
    assert_eq!((of, all.deliveries), (consumer, 2));
    deliver(&consumers, consumer, GRANT_AT.bytes, 1);
    assert_eq!(consumers.passed_on(consumer, 3), None, "it came from an earlier leader");
}

#[test]
fn a_leader_hears_that_what_came_for_a_consumer_that_is_gone_is_on_its_way_back() {
    let consumers = Consumers::default();
    let consumer = consumer(&consumers, QueueId::MIN);
    consumers.remove(consumer).unwrap();
    let holding = Unsettled { message: 7, returns: 0 };
    assert_eq!(consumers.deliver(1, 1, consumer, QueueId::MIN, vec![(holding, Bytes::new())]).0, [holding]);
    let claimed = vec![Claimed { holding, given_back: true }];
    assert_eq!(consumers.claims(1, 2, 0).unwrap().held, [(QueueId::MIN.get(), consumer, claimed)]);
}

#[test]
fn who_leads_after_a_broker_that_stops_hears_what_its_consumers_hold_and_delivers_nothing_more() {
    let consumers = Consumers::default();
    let consumer = consumer(&consumers, QueueId::MIN);
    deliver(&consumers, consumer, 1, 2);
    assert_eq!(consumers.stop(), [(consumer, 1, QueueId::MIN.get())]);
    let claims = consumers.claims(1, 2, 0).unwrap();
    assert_eq!((claims.attachments.len(), claims.held.len()), (0, 1));
}

#[test]
fn a_leader_is_answered_whenever_it_asks_and_one_that_is_followed_by_another_is_not() {
    let consumers = Consumers::default();
    let consumer = consumer(&consumers, QueueId::MIN);
    let answers = |term, epoch| consumers.claims(1, term, epoch).is_some();
    assert!(answers(2, 1) && !answers(2, 1));
    assert!(answers(2, 2) && !answers(2, 1), "that question came late");
    assert!(!answers(1, 3));
    deliver(&consumers, consumer, 1, 1);
    let still_held = settle(&consumers, 1, 1, 1, Settlement::Requeue);
    assert_eq!(still_held, None, "the next leader gives it to somebody else");
}

#[test]
fn a_big_message_comes_also_behind_small_ones_of_its_entry() {
    let (consumers, queue) = (Consumers::default(), QueueId::MIN);
    let consumer = consumer(&consumers, queue);
    let mut commands = CommandWriter::default();
    [1, 1, 1, 1, 1, 3 << 20].into_iter().for_each(|bytes| commands.enqueue(queue, &message(bytes)));
    let mut entry = BytesMut::new();
    encode_request(&Request { node: 1, session: 1, sequence: 1, commands: commands.take() }, &mut entry);
    let entry = entry.freeze();
    let mut shard = ShardMachine::default();
    shard.apply(EntryMetadata { entry: 1, term: 1, time: 1 }, entry.clone(), &mut Effects::default());
    let (stored, opened) = (shard.queue(queue).unwrap(), shard.open(1, entry));

    let (mut dispatcher, key) = (Dispatcher::default(), ConsumerKey { node: 1, consumer });
    let attached = Consumer { key, prefetch: None, window: WINDOW, priority: 0, exclusive: false };
    assert!(dispatcher.attach(attached, InFlight::default()));
    let mut came = 0;
    while came < 6 {
        let mut handed = Vec::new();
        dispatcher.dispatch(stored, |place| opened.message(queue, place.ordinal).cloned(), &mut handed);
        assert!(!handed.is_empty(), "it is silent after {came}");
        came += handed.len();
        let messages = handed.into_iter().map(|handed| (handed.holding, handed.message));
        let count = messages.len() as u32;
        consumers.deliver(1, 1, consumer, queue, messages.collect());
        // The client takes all at once.
        if let Some((_, _, granted)) = consumers.passed_on(consumer, count) {
            dispatcher.grant(key, granted);
        }
    }
}
