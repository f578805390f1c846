//! Hand-outs of a queue, as its leader makes them.

use super::*;
use crate::{InFlight, Location, Window, fixture::processor_time};

const A: ConsumerKey = ConsumerKey { node: 1, consumer: 1 };
const B: ConsumerKey = ConsumerKey { node: 2, consumer: 1 };

fn queue(messages: u64) -> Queue {
    let mut queue = Queue::default();
    (0..messages).for_each(|entry| {
        queue.push(Location { entry, ordinal: 0 }, 0, 1);
    });
    queue
}

fn unreturned(message: u64) -> Unsettled {
    Unsettled { message, returns: 0 }
}

fn consumer(key: ConsumerKey, prefetch: u16) -> Consumer {
    let window = Window { deliveries: 100, bytes: 1000 };
    Consumer { key, prefetch: Some(prefetch), window, priority: 0, exclusive: false }
}

/// Who was handed which message, where each message has as many bytes as its place says.
fn handed_by(dispatcher: &mut Dispatcher, queue: &Queue, bytes: impl Fn(Location) -> usize) -> Vec<(u64, u64)> {
    let mut out = Vec::new();
    assert_eq!(dispatcher.dispatch(queue, |place| Some(vec![0; bytes(place)].into()), &mut out), None);
    out.iter().map(|handed| (handed.to.node, handed.holding.message)).collect()
}

fn handed(dispatcher: &mut Dispatcher, queue: &Queue) -> Vec<(u64, u64)> {
    handed_by(dispatcher, queue, |_| 1)
}

fn attach(dispatcher: &mut Dispatcher, consumer: Consumer) {
    assert!(dispatcher.attach(consumer, InFlight::default()));
}

#[test]
fn consumers_take_turns_up_to_their_prefetch() {
    let queue = queue(10);
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, consumer(A, 2));
    attach(&mut dispatcher, consumer(B, 3));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 1), (2, 2), (1, 3), (2, 4), (2, 5)]);
    assert_eq!(dispatcher.ready(&queue), 5);
}

#[test]
fn a_settled_message_makes_room_for_the_next() {
    let mut queue = queue(3);
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, consumer(A, 1));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 1)]);
    queue.remove(1);
    dispatcher.removed(1);
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 2)]);
}

#[test]
fn a_consumer_that_may_hold_more_gets_more() {
    let queue = queue(4);
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, consumer(A, 1));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 1)]);
    dispatcher.limit(A, Some(3));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 2), (1, 3)]);
    dispatcher.limit(A, Some(2));
    assert_eq!(handed(&mut dispatcher, &queue), []);
    dispatcher.limit(A, None);
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 4)]);
}

#[test]
fn a_window_is_full_at_its_deliveries_or_at_its_bytes() {
    let queue = queue(8);
    let bytes = |place: Location| [1, 1, 1, 1, 500, 100, 400, 1][place.entry as usize];
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, Consumer { window: Window { deliveries: 3, bytes: 500 }, ..consumer(A, 100) });
    assert_eq!(handed_by(&mut dispatcher, &queue, bytes), [(1, 1), (1, 2), (1, 3)]);
    dispatcher.grant(A, 1);
    assert_eq!(handed_by(&mut dispatcher, &queue, bytes), [(1, 4)]);
    dispatcher.grant(A, 3);
    assert_eq!(handed_by(&mut dispatcher, &queue, bytes), [(1, 5)]);
    dispatcher.grant(A, 1);
    assert_eq!(handed_by(&mut dispatcher, &queue, bytes), [(1, 6), (1, 7)]);
    dispatcher.grant(A, 1);
    assert_eq!(handed_by(&mut dispatcher, &queue, bytes), [(1, 8)]);
    dispatcher.grant(A, 9);
    assert_eq!(handed_by(&mut dispatcher, &queue, bytes), []);
}

#[test]
fn a_message_that_is_not_at_hand_is_waited_for_and_takes_no_room() {
    let mut queue = queue(3);
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, consumer(A, 1));
    let mut out = Vec::new();
    let wanted = dispatcher.dispatch(&queue, |_| None, &mut out);
    assert_eq!((wanted, &out[..]), (Some(Wanted { message: 1, place: Location { entry: 0, ordinal: 0 } }), &[][..]));
    assert_eq!(dispatcher.ready(&queue), 3);
    // It is purged meanwhile.
    queue.remove(1);
    dispatcher.purged(&queue, 1);
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 2)]);
}

#[test]
fn what_is_nowhere_keeps_nothing_back() {
    let queue = queue(2);
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, consumer(A, 2));
    dispatcher.pass_over(1);
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 2)]);
}

#[test]
fn what_is_to_be_purged_goes_to_nobody_and_what_is_held_stays() {
    let mut queue = queue(4);
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, consumer(A, 1));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 1)]);
    assert_eq!(dispatcher.purge(&queue, 0, 3, 2), (vec![2], 3));
    assert_eq!(dispatcher.purge(&queue, 3, 3, 2), (vec![3], 4));
    attach(&mut dispatcher, consumer(B, 9));
    assert_eq!(handed(&mut dispatcher, &queue), [(2, 4)]);
    assert!(dispatcher.returned(unreturned(1), 1), "it comes back before the others are gone");
    [2, 3].into_iter().for_each(|message| {
        queue.remove(message);
        dispatcher.removed(message);
    });
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 1)]);
}

#[test]
fn what_a_purge_spared_at_an_earlier_leader_is_handed_out_by_the_one_that_goes_on_with_it() {
    // The first two were held, one of them by a consumer that went with that leader.
    let mut queue = queue(5);
    queue.remove(3);
    let mut dispatcher = Dispatcher::default();
    dispatcher.claim(&queue, B, unreturned(2), false);
    assert_eq!(dispatcher.orphans(&queue, 100), [unreturned(1)]);
    assert!(dispatcher.returned(unreturned(1), 0));
    assert_eq!(dispatcher.purge(&queue, 4, 4, 9), (vec![4], 5));
    attach(&mut dispatcher, consumer(A, 9));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 1), (1, 5)]);
}

/// An earlier leader had it purged, and did not know of who got it since.
#[test]
fn a_message_that_is_purged_while_it_is_held_makes_room_for_the_next() {
    let mut queue = queue(3);
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, consumer(A, 1));
    for message in 1..=3 {
        assert_eq!(handed(&mut dispatcher, &queue), [(1, message)]);
        queue.remove(message);
        dispatcher.purged(&queue, message);
    }
}

#[test]
fn a_returned_message_goes_out_before_later_ones() {
    let mut queue = queue(3);
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, consumer(A, 2));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 1), (1, 2)]);
    assert!(!dispatcher.returned(unreturned(1), 2), "another node holds it");
    assert!(dispatcher.returned(unreturned(1), 1));
    queue.count_return(1, 0);
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 1)]);
    assert!(!dispatcher.returned(unreturned(1), 1), "it was handed out since");
    assert_eq!(handed(&mut dispatcher, &queue), []);
}

#[test]
fn a_message_comes_back_from_a_get_that_was_answered_after_its_node_claimed_it_for_another() {
    let (mut queue, mut dispatcher) = (queue(1), Dispatcher::default());
    let [first, again] = [A, ConsumerKey { consumer: 2, ..A }].map(|key| {
        let taken = dispatcher.take(&queue, key).unwrap();
        assert_eq!(dispatcher.node_gone(1, 9), [taken]);
        assert!(queue.count_return(1, taken.returns) && dispatcher.returned(taken, 1));
        taken
    });
    dispatcher.claim(&queue, A, first, false);
    // The answer comes: from now on its node knows the message only as it was handed out last.
    assert!(dispatcher.returned(again, 1));
    assert_eq!(dispatcher.take(&queue, B), Some(Unsettled { message: 1, returns: 2 }));
}

#[test]
fn a_higher_priority_is_served_first() {
    let queue = queue(3);
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, consumer(A, 10));
    attach(&mut dispatcher, Consumer { priority: 5, ..consumer(B, 2) });
    assert_eq!(handed(&mut dispatcher, &queue), [(2, 1), (2, 2), (1, 3)]);
}

#[test]
fn what_a_consumer_claims_after_a_change_of_leader_is_not_handed_out_again() {
    let queue = queue(4);
    let mut dispatcher = Dispatcher::default();
    [2, 3, 9].into_iter().for_each(|message| dispatcher.claim(&queue, B, unreturned(message), false));
    attach(&mut dispatcher, consumer(A, 10));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 1), (1, 4)]);
    dispatcher.claim(&queue, B, unreturned(1), false);
    assert_eq!(dispatcher.held_on(2).count(), 2, "it is another's by now");
}

#[test]
fn what_an_earlier_leader_handed_out_and_nobody_holds_is_marked_when_it_comes_again() {
    let mut queue = queue(9);
    queue.remove(3);
    queue.count_return(4, 0);
    let mut dispatcher = Dispatcher::default();
    dispatcher.claim(&queue, B, unreturned(2), false);
    dispatcher.claim(&queue, B, unreturned(6), false);
    assert_eq!(dispatcher.orphans(&queue, 100), [1, 5].map(unreturned));
    assert_eq!(dispatcher.orphans(&queue, 100), []);
    attach(&mut dispatcher, consumer(A, 1));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 4)]);
    assert!(dispatcher.returned(unreturned(1), 0));
    attach(&mut dispatcher, consumer(B, 4));
    assert_eq!(handed(&mut dispatcher, &queue), [(2, 1), (2, 7)]);
    assert_eq!(Dispatcher::default().orphans(&queue, 100), [1, 2].map(unreturned));
}

#[test]
fn what_is_in_doubt_is_so_until_it_is_claimed_or_comes_back() {
    let mut queue = queue(5);
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, consumer(A, 4));
    handed(&mut dispatcher, &queue);
    dispatcher.doubt(1);
    dispatcher.claim(&queue, A, unreturned(2), false);
    queue.remove(4);
    dispatcher.removed(4);
    assert!(dispatcher.returned(unreturned(3), 1));
    queue.count_return(3, 0);
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 3), (1, 5)]);
    let doubted: Vec<_> = dispatcher.doubted_on(1).collect();
    assert_eq!(doubted, [(unreturned(1), A)]);
    assert_eq!((dispatcher.held_on(1).count(), dispatcher.doubted_on(2).count()), (4, 0));
}

/// It is done with the shard locked, whenever a connection breaks.
#[test]
fn to_doubt_what_a_node_holds_goes_through_none_of_it() {
    let queue = queue(100_000);
    let mut dispatcher = Dispatcher::default();
    while dispatcher.take(&queue, A).is_some() {}
    let begun = processor_time();
    (0..10_000).for_each(|_| dispatcher.doubt(1));
    assert!(processor_time() - begun < std::time::Duration::from_secs(1));
    assert_eq!(dispatcher.doubted_on(1).count(), 100_000);
}

#[test]
fn what_is_being_given_back_is_not_handed_out_before_it_is_back() {
    let mut queue = queue(2);
    queue.count_return(2, 0);
    let mut dispatcher = Dispatcher::default();
    [1, 2].into_iter().for_each(|message| dispatcher.claim(&queue, B, unreturned(message), true));
    attach(&mut dispatcher, consumer(A, 10));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 2)]);
    assert!(dispatcher.returned(unreturned(1), 2));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 1)]);
}

/// A queue whose only message has come back as often as is counted, and that message as it is handed out.
fn counted_out() -> (Queue, Unsettled) {
    let mut queue = queue(1);
    queue.set_returns(1, u32::MAX);
    (queue, Unsettled { message: 1, returns: u32::MAX })
}

#[test]
fn what_was_given_back_more_often_than_is_counted_is_ready_at_the_next_leader() {
    let (mut queue, holding) = counted_out();
    assert!(queue.count_return(1, holding.returns));
    let mut dispatcher = Dispatcher::default();
    dispatcher.claim(&queue, B, holding, true);
    assert_eq!(dispatcher.ready(&queue), 1);
    dispatcher.claim(&queue, B, holding, false);
    assert_eq!(dispatcher.ready(&queue), 0, "who has not given it back keeps it");
}

#[test]
fn a_return_that_is_not_counted_does_not_tell_that_the_next_delivery_has_come() {
    let (mut queue, holding) = counted_out();
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, consumer(A, 1));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 1)]);
    assert!(queue.count_return(1, holding.returns) && dispatcher.returned(holding, 1));
    // A link loses this, and the answer to the return.
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 1)]);
    dispatcher.doubt(1);
    dispatcher.claim(&queue, A, holding, true);
    assert_eq!(dispatcher.doubted_on(1).collect::<Vec<_>>(), [(holding, A)]);
}

#[test]
fn what_a_lost_node_held_comes_back_when_it_is_returned() {
    let queue = queue(2);
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, consumer(A, 2));
    handed(&mut dispatcher, &queue);
    assert_eq!(dispatcher.node_gone(1, 9), [1, 2].map(unreturned));
    assert!(dispatcher.node_gone(1, 9).is_empty(), "they are being returned");
    assert!(dispatcher.returned(unreturned(1), 1) && dispatcher.returned(unreturned(2), 1));
    attach(&mut dispatcher, consumer(B, 5));
    assert_eq!(handed(&mut dispatcher, &queue), [(2, 1), (2, 2)]);
}

/// Each is done with the shard locked.
#[test]
fn what_a_lost_node_held_is_given_in_parts_that_cost_what_is_in_them() {
    let queue = queue(100_000);
    let mut dispatcher = Dispatcher::default();
    while dispatcher.take(&queue, A).is_some() {}
    let begun = processor_time();
    let parts = (0..10_000).map(|_| dispatcher.node_gone(1, 10).len());
    assert_eq!(parts.sum::<usize>(), 100_000);
    assert!(processor_time() - begun < std::time::Duration::from_secs(1));
    assert!(dispatcher.node_gone(1, 10).is_empty() && dispatcher.ready(&queue) == 0);
}

#[test]
fn an_exclusive_consumer_is_alone() {
    let mut dispatcher = Dispatcher::default();
    attach(&mut dispatcher, Consumer { exclusive: true, ..consumer(A, 1) });
    assert!(!dispatcher.attach(consumer(B, 1), InFlight::default()));
}

/// All of it is done with the shard locked.
#[test]
fn thousands_of_consumers_come_and_go_and_are_served_at_little_cost() {
    const MANY: u64 = 20_000;
    let (queue, mut dispatcher) = (queue(MANY), Dispatcher::default());
    let key = |consumer| ConsumerKey { node: 1, consumer };
    let begun = processor_time();
    (0..MANY).for_each(|number| attach(&mut dispatcher, consumer(key(number), 1)));
    assert_eq!(handed(&mut dispatcher, &queue).len() as u64, MANY);
    assert!((0..MANY).all(|number| dispatcher.detach(key(number))));
    assert!(processor_time() - begun < std::time::Duration::from_secs(1));
}

/// Both are done with the shard locked: a get each time, a consumer also when the leader changes.
#[test]
fn who_comes_is_served_without_going_through_all_that_others_hold() {
    let queue = queue(100_000);
    let mut dispatcher = Dispatcher::default();
    while dispatcher.take(&queue, A).is_some() {}
    let begun = processor_time();
    for _ in 0..10_000 {
        assert_eq!(dispatcher.taken(B), None);
        attach(&mut dispatcher, consumer(B, 1));
        assert!(dispatcher.detach(B));
    }
    assert!(processor_time() - begun < std::time::Duration::from_secs(1));
}

#[test]
fn what_one_holds_is_found_among_all_that_others_hold() {
    let queue = queue(1000);
    let mut dispatcher = Dispatcher::default();
    let window = Window { deliveries: u32::MAX, bytes: u64::MAX };
    attach(&mut dispatcher, Consumer { prefetch: None, window, ..consumer(A, 1) });
    assert_eq!(handed(&mut dispatcher, &queue).len(), 1000);
    assert_eq!(dispatcher.taken(B), None);
    assert!(dispatcher.returned(unreturned(700), 1));
    let taken = dispatcher.take(&queue, B);
    assert_eq!((taken, dispatcher.taken(B)), (Some(unreturned(700)), taken));
    attach(&mut dispatcher, consumer(B, 1));
    assert!(dispatcher.returned(unreturned(5), 1));
    assert_eq!(handed(&mut dispatcher, &queue), [(1, 5)], "the other one holds as much as it may");
}
