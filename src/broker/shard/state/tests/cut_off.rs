//! The last consumer of a queue leaves at node 2, and node 3 was given up.

use super::*;

fn consuming(consumer: u64) -> ResyncReport {
    ResyncReport { attachments: vec![attachment(consumer)], ..ResyncReport::default() }
}

/// The leader has heard of a consumer at node 3, or nothing of that node.
fn left_at(told: &Arc<Told>, of_node_3: Option<ResyncReport>) -> ShardState {
    let (mut state, _) = leader(told, &[&[(QUEUE, 1)]]);
    apply(&mut state, 2, |commands| commands.passing(QUEUE));
    state.not_heard(BTreeSet::from([3]));
    state.claim(2, 1, consuming(7));
    if let Some(claims) = of_node_3 {
        state.claim(3, 1, claims);
    }
    state.node_gone(3);
    state.detach(ConsumerKey { node: 2, consumer: 7 }, QUEUE.get());
    state
}

/// Does this where the leader knew of a consumer at node 3, and where it is new and could not.
fn in_both_cases(check: impl Fn(ShardState, &Told)) {
    for of_node_3 in [Some(consuming(8)), None] {
        let told = Arc::new(Told::default());
        check(left_at(&told, of_node_3), &told);
    }
}

#[test]
fn a_queue_stays_for_a_consumer_that_was_cut_off_as_the_last_other_one_left() {
    in_both_cases(|mut state, told| {
        state.find_deserted();
        assert_eq!(state.count(&[QUEUE.get()]), None, "nobody is told that it is there while it may go");
        state.claim(3, 1, consuming(8));
        state.find_deserted();
        assert!(told.deserted.lock().unwrap().is_empty());
        state.detach(ConsumerKey { node: 3, consumer: 8 }, QUEUE.get());
        assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
    });
}

#[test]
fn a_queue_waits_for_a_consumer_that_is_cut_off_until_the_second_look() {
    in_both_cases(|mut state, told| {
        state.find_deserted();
        assert!(state.nodes().eq([2]), "it is not given up again and again");
        assert!(told.deserted.lock().unwrap().is_empty());
        state.find_deserted();
        assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
    });
}

#[test]
fn a_queue_waits_longer_for_a_consumer_at_a_node_that_others_reach_and_not_for_ever() {
    for (reached, looks) in [(3, 8), (4, 2)] {
        in_both_cases(|mut state, told| {
            for _ in 0..looks {
                assert!(told.deserted.lock().unwrap().is_empty());
                state.find_deserted_or_wait_for(&BTreeSet::from([reached]));
            }
            assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
        });
    }
}

#[test]
fn a_look_from_before_the_leader_paused_does_not_count_against_a_consumer() {
    in_both_cases(|mut state, told| {
        state.find_deserted();
        state.pause(1);
        state.resume(1);
        state.find_deserted();
        assert!(told.deserted.lock().unwrap().is_empty());
        state.find_deserted();
        assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
    });
}

#[test]
fn a_queue_goes_as_soon_as_a_node_that_was_cut_off_is_back_without_a_consumer() {
    in_both_cases(|mut state, told| {
        assert!(told.deserted.lock().unwrap().is_empty());
        state.claim(3, 1, ResyncReport::default());
        assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
    });
}

#[test]
fn a_queue_that_waits_for_a_consumer_that_is_cut_off_stays_when_it_is_declared_again() {
    in_both_cases(|mut state, told| {
        assert_eq!(state.renew(QUEUE, |_| true), Some(Renewal::Begun { term: 1 }));
        state.claim(3, 1, ResyncReport::default());
        apply(&mut state, 3, |commands| commands.renew(QUEUE, 1));
        state.find_deserted();
        state.find_deserted();
        assert!(told.deserted.lock().unwrap().is_empty());
        assert_eq!(state.count(&[QUEUE.get()]).unwrap()[0].messages, 1);
    });
}

#[test]
fn a_queue_does_not_wait_for_a_node_that_is_known_to_have_had_no_consumer_of_it() {
    let told = Arc::new(Told::default());
    left_at(&told, Some(ResyncReport::default()));
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
}
