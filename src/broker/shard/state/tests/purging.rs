//! A queue is purged at a leader that has not heard what the consumers of node 2 hold.

use super::*;

#[test]
fn a_purge_leaves_what_is_held_at_a_node_that_a_new_leader_hears_late() {
    for is_reached in [true, false] {
        let (mut state, _) = leader(&Arc::default(), &[&[(QUEUE, 1), (QUEUE, 1)]]);
        let mut purge = state.purge(QUEUE.get(), None).unwrap();
        if is_reached {
            state.lead(2, BTreeSet::from([2]));
            state.stop_waiting(2);
        } else {
            state.lead(2, BTreeSet::new());
            state.not_heard(BTreeSet::from([2]));
            state.node_gone(2);
        }
        assert_eq!(state.purge(QUEUE.get(), None), None);
        assert_eq!(state.purge_next(QUEUE, &mut purge), None, "nor does one go on that has begun in an earlier term");
        let held = vec![Claimed { holding: Unsettled { message: 1, returns: 0 }, given_back: false }];
        state.claim(2, 2, ResyncReport { held: vec![(QUEUE.get(), 7, held)], ..ResyncReport::default() });
        let mut purge = state.purge(QUEUE.get(), None).unwrap();
        assert_eq!((purge.messages, state.purge_next(QUEUE, &mut purge)), (1, Some(vec![2])));
    }
}

#[test]
fn a_purge_waits_for_a_node_that_is_dead_until_the_second_look_and_only_where_it_finds_something() {
    let (mut state, _) = leader(&Arc::default(), &[&[(QUEUE, 1)]]);
    apply(&mut state, 2, |commands| commands.create(QueueId::MAX));
    state.not_heard(BTreeSet::from([2]));
    state.node_gone(2);
    assert_eq!(state.purge(QueueId::MAX.get(), None).map(|purge| purge.messages), Some(0));
    for _ in 0..2 {
        assert_eq!(state.purge(QUEUE.get(), None), None);
        state.find_deserted();
    }
    assert_eq!(state.purge(QUEUE.get(), None).map(|purge| purge.messages), Some(1));
}

/// Node 2 was given up with the first of two messages, which a get or a cancelled consumer holds there; that is taken back.
fn held_without_a_consumer(told: &Arc<Told>, by_get: bool) -> ShardState {
    let (mut state, entries) = leader(told, &[&[(QUEUE, 1), (QUEUE, 1)]]);
    let key = ConsumerKey { node: 2, consumer: 7 };
    if by_get {
        assert!(state.get(key, QUEUE.get(), false, 1).is_some());
    } else {
        state.attach(2, &attachment(7)).unwrap();
        state.read(1, vec![(1, Some(entries[0].clone()))]);
        state.detach(key, QUEUE.get());
    }
    state.node_gone(2);
    apply(&mut state, 2, |commands| commands.take_back(QUEUE, 2, &[Unsettled { message: 1, returns: 0 }], 1));
    assert_eq!(state.count(&[QUEUE.get()]).unwrap()[0].ready, 2);
    state
}

#[test]
fn a_purge_leaves_what_a_get_or_a_cancelled_consumer_holds_at_a_node_that_was_given_up() {
    for by_get in [true, false] {
        let mut state = held_without_a_consumer(&Arc::default(), by_get);
        assert_eq!(state.purge(QUEUE.get(), None), None);
        assert_eq!(state.purge_next(QUEUE, &mut Purge { next: 1, last: 2, messages: 2 }), None);
        let held = vec![Claimed { holding: Unsettled { message: 1, returns: 0 }, given_back: false }];
        state.claim(2, 1, ResyncReport { held: vec![(QUEUE.get(), 7, held)], ..ResyncReport::default() });
        let mut purge = state.purge(QUEUE.get(), None).unwrap();
        assert_eq!((purge.messages, state.purge_next(QUEUE, &mut purge)), (1, Some(vec![2])));
    }
}

#[test]
fn a_purge_waits_for_a_node_that_only_held_messages_as_long_as_for_one_with_a_consumer() {
    for (running, looks) in [(BTreeSet::new(), 2), (BTreeSet::from([2]), 8)] {
        let mut state = held_without_a_consumer(&Arc::default(), true);
        for _ in 0..looks {
            assert_eq!(state.purge(QUEUE.get(), None), None);
            state.find_deserted_or_wait_for(&running);
        }
        assert_eq!(state.purge(QUEUE.get(), None).map(|purge| purge.messages), Some(2));
    }
}

#[test]
fn a_node_that_only_held_messages_keeps_no_queue_from_going_with_its_last_consumer() {
    let told = Arc::new(Told::default());
    let mut state = held_without_a_consumer(&told, true);
    state.attach(3, &attachment(8)).unwrap();
    apply(&mut state, 3, |commands| commands.passing(QUEUE));
    state.detach(ConsumerKey { node: 3, consumer: 8 }, QUEUE.get());
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
}
