//! What a leader measures.

use std::time::Duration;

use ferrymq_overseer::QueueFigures;

use super::*;

const PERIOD: Duration = Duration::from_secs(5);

fn leader_of(messages: usize) -> ShardState {
    let mut state = ShardState::new(1, Box::new(drop), None);
    state.lead(1, BTreeSet::new());
    apply(&mut state, 1, |commands| (0..messages).for_each(|_| commands.enqueue(QUEUE, &message(1))));
    state
}

fn sample(state: &mut ShardState, now: u64) -> Option<QueueFigures> {
    state.sample(1, QueueId::MIN, now, PERIOD).unwrap().0.pop().map(|reading| reading.figures)
}

#[test]
fn a_queue_is_sampled_only_while_it_has_messages_or_traffic() {
    let mut state = leader_of(1);
    state.attach(2, &attachment(7));
    apply(&mut state, 2, |commands| commands.accept(QUEUE, &[1]));
    let traffic = sample(&mut state, 5).unwrap().traffic;
    assert_eq!([traffic.published.rate, traffic.delivered.rate, traffic.acknowledged.rate], [0.2; 3]);
    assert_eq!(sample(&mut state, 10), None);

    apply(&mut state, 3, |commands| commands.enqueue(QUEUE, &message(1)));
    let traffic = sample(&mut state, 15).unwrap().traffic;
    assert_eq!((traffic.delivered.total, traffic.delivered.rate, traffic.acknowledged.rate), (2, 0.2, 0.0));
}

#[test]
fn a_queue_is_unconsumed_until_a_consumer_comes_and_stuck_until_it_settles() {
    let mut state = leader_of(3);
    sample(&mut state, 5);
    assert_eq!(sample(&mut state, 10).unwrap().unconsumed_since, Some(5));
    state.attach(2, &attachment(7));
    sample(&mut state, 15);
    sample(&mut state, 20);
    let (figures, _) = state.figures(1, QUEUE, 21).unwrap();
    assert_eq!((figures.unconsumed_since, figures.stuck_since), (None, Some(15)));
    assert_eq!((figures.ready, figures.unacknowledged, figures.consumers_full), (2, 1, 1));
    apply(&mut state, 2, |commands| commands.accept(QUEUE, &[1]));
    assert_eq!(state.figures(1, QUEUE, 22).unwrap().0.stuck_since, None);
}

#[test]
fn a_new_leader_finds_old_messages_and_does_not_take_them_for_traffic() {
    let mut state = ShardState::new(1, Box::new(drop), None);
    apply(&mut state, 1, |commands| {
        (1..=600).filter_map(QueueId::new).for_each(|id| commands.enqueue(id, &message(1)))
    });
    state.lead(1, BTreeSet::from([2]));
    assert!(state.figures(1, QUEUE, 5).is_none(), "a node has not resynced");
    state.lead(2, BTreeSet::new());
    for now in [5, 10] {
        let (first, next) = state.sample(2, QueueId::MIN, now, PERIOD).unwrap();
        let (rest, end) = state.sample(2, next.unwrap(), now, PERIOD).unwrap();
        assert_eq!((first.len() + rest.len(), end), (600, None));
        assert!(first.iter().all(|reading| reading.figures.traffic.published.rate == 0.0));
    }
}
