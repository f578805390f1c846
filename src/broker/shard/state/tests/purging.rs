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
        let held = vec![Claimed { holding: Holding { message: 1, returns: 0 }, given_back: false }];
        state.claim(2, 2, Claims { held: vec![(QUEUE.get(), 7, held)], ..Claims::default() });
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
