//! The only consumer of an auto-delete queue was attached, and the link to its node broke before that heard of it.

use ferrymq_core::Memory;

use super::*;
use crate::gateway::{Consumers, NewConsumer};

/// The leader, the consumers of node 2, and that one among them.
fn unanswered(told: &Arc<Told>) -> (ShardState, Consumers, Attachment) {
    let (mut state, _) = leader(told, &[&[(QUEUE, 1)]]);
    let consumers = Consumers::default();
    let wanted = consumers.add(NewConsumer {
        session: 1,
        channel: 1,
        events: ferrymq_core::events().0,
        shard: 1,
        queue: QUEUE,
        prefetch: None,
        priority: 0,
        exclusive: false,
        memory: Memory::default(),
    });
    assert_eq!(state.attach(2, &wanted), Some(true));
    apply(&mut state, 2, |commands| commands.passing(QUEUE));
    (state, consumers, wanted)
}

fn link_anew(state: &mut ShardState, consumers: &Consumers, epoch: u64) {
    state.doubt(2, epoch);
    state.claim(2, 1, consumers.claims(1, 1, epoch).unwrap());
}

#[test]
fn a_queue_stays_for_a_consumer_that_has_not_heard_that_it_was_attached() {
    let told = Arc::new(Told::default());
    let (mut state, consumers, wanted) = unanswered(&told);
    // Once for each direction.
    link_anew(&mut state, &consumers, 1);
    link_anew(&mut state, &consumers, 2);
    state.find_deserted();
    assert!(told.deserted.lock().unwrap().is_empty());
    assert_eq!(state.attach(2, &wanted), Some(true));
}

#[test]
fn a_queue_goes_at_once_whose_last_consumer_left_while_the_link_was_broken() {
    let told = Arc::new(Told::default());
    let (mut state, consumers, wanted) = unanswered(&told);
    consumers.remove(wanted.consumer).unwrap();
    link_anew(&mut state, &consumers, 1);
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE], "who declares it again would lose what it publishes");
}
