//! A consumer at node 2, with a prefetch of two, gives back what it gets.

use super::*;
use crate::shard::leader_state::LOOKS_OF_REST;

/// What it gets before it rests: its prefetch and 16 more.
const BEFORE_REST: usize = 18;
/// Batches that it gives back, at most.
const BATCHES: usize = 50;

struct Backlog {
    state: ShardState,
    told: Arc<Told>,
    index: u64,
}

impl Backlog {
    fn new(is_short: bool) -> Self {
        let told = Arc::new(Told::default());
        let (mut state, _) = leader(&told, &[]);
        apply(&mut state, 1, |commands| (0..200).for_each(|_| commands.enqueue(QUEUE, &message(1))));
        state.pace(is_short);
        let window = Window { deliveries: 1000, bytes: 1 << 20 };
        assert_eq!(state.attach(2, &Attachment { prefetch: Some(2), window, ..attachment(7) }), Some(true));
        Self { state, told, index: 1 }
    }

    /// Gives back each batch that comes, but for the messages that it takes. Returns how many deliveries that were.
    fn consume(&mut self, takes: impl Fn(u64) -> bool) -> usize {
        let mut deliveries = 0;
        for _ in 0..BATCHES {
            let batch = std::mem::take(&mut *self.told.delivered.lock().unwrap());
            deliveries += batch.len();
            let queue = self.state.machine().queue(QUEUE).unwrap();
            let held = |message| Unsettled { message, returns: queue.returns(message) };
            let batch: Vec<(u64, Unsettled)> =
                batch.into_iter().map(|(node, message, _)| (node, held(message))).collect();
            if !batch.is_empty() {
                self.index += 1;
                apply(&mut self.state, self.index, |commands| {
                    for (node, holding) in &batch {
                        if takes(holding.message) {
                            commands.accept(QUEUE, &[holding.message]);
                        } else {
                            commands.requeue(QUEUE, *node, &[*holding]);
                        }
                    }
                });
            }
        }
        deliveries
    }

    /// Each of these consumers ends, what it held comes back, and the next one begins. Returns how many of them held something.
    fn crash(&mut self, consumers: std::ops::Range<u64>) -> usize {
        let mut served = 0;
        for consumer in consumers {
            self.state.detach(ConsumerKey { node: 2, consumer }, QUEUE.get());
            served += usize::from(self.consume(|_| false) > 0);
            assert_eq!(self.state.attach(2, &attachment(consumer + 1)), Some(true));
        }
        served
    }

    fn look(&mut self, times: u32) {
        (0..times).for_each(|_| self.state.pace(true));
    }
}

#[test]
fn who_gives_all_back_is_served_only_now_and_then_while_a_disk_is_short() {
    assert_eq!(Backlog::new(false).consume(|_| false), 2 * BATCHES);
    let mut backlog = Backlog::new(true);
    assert_eq!(backlog.consume(|_| false), BEFORE_REST);
    backlog.look(LOOKS_OF_REST - 1);
    assert_eq!(backlog.consume(|_| false), 0);
    backlog.look(1);
    assert_eq!(backlog.consume(|_| false), 2);
    backlog.state.pace(false);
    assert_eq!(backlog.consume(|_| false), 2 * BATCHES);
}

#[test]
fn who_works_again_after_a_rest_goes_on_though_it_never_takes_the_first_message() {
    let mut backlog = Backlog::new(true);
    assert_eq!(backlog.consume(|_| false), BEFORE_REST);
    backlog.look(LOOKS_OF_REST);
    assert_eq!(backlog.consume(|message| message > 1), 2 * BATCHES);
}

#[test]
fn messages_that_nobody_takes_do_not_bring_one_consumer_after_the_other_to_rest() {
    let mut backlog = Backlog::new(true);
    let window = Window { deliveries: 1000, bytes: 1 << 20 };
    assert_eq!(backlog.state.attach(3, &Attachment { window, ..attachment(8) }), Some(true));
    // Together they have room for one more than those.
    assert_eq!(backlog.consume(|message| message > 2), 3 * BATCHES);
}

#[test]
fn who_is_paused_and_gives_back_once_what_it_holds_does_not_rest() {
    let mut backlog = Backlog::new(true);
    let (state, key) = (&mut backlog.state, ConsumerKey { node: 2, consumer: 7 });
    state.limit(key, QUEUE.get(), Some(100));
    state.limit(key, QUEUE.get(), Some(0));
    apply(state, 2, |commands| commands.accept(QUEUE, &[1]));
    let back: Vec<Unsettled> = (2..=100).map(|message| Unsettled { message, returns: 0 }).collect();
    apply(state, 3, |commands| commands.requeue(QUEUE, 2, &back));
    backlog.told.delivered.lock().unwrap().clear();
    state.limit(key, QUEUE.get(), Some(100));
    assert_eq!(backlog.told.delivered.lock().unwrap().len(), 100);
}

#[test]
fn what_a_resting_consumer_gave_back_goes_to_another_at_once() {
    let mut backlog = Backlog::new(true);
    assert_eq!(backlog.consume(|_| false), BEFORE_REST);
    assert_eq!(backlog.state.attach(3, &attachment(8)), Some(true));
    assert_eq!(*backlog.told.delivered.lock().unwrap(), [(3, 1, true)]);
}

#[test]
fn who_crashes_again_and_again_is_served_only_now_and_then_while_a_disk_is_short() {
    assert_eq!(Backlog::new(false).crash(7..207), 200);
    let mut backlog = Backlog::new(true);
    assert_eq!(backlog.crash(7..207), 101);
    backlog.look(LOOKS_OF_REST);
    assert_eq!(backlog.crash(207..217), 1);
    backlog.state.pace(false);
    assert_eq!(backlog.crash(217..227), 10);
}

#[test]
fn new_consumers_are_served_at_once_again_when_a_message_was_settled() {
    let mut backlog = Backlog::new(true);
    backlog.crash(7..207);
    backlog.look(LOOKS_OF_REST);
    assert!(backlog.consume(|_| true) > 1, "who works goes on");
    backlog.crash(207..208);
    assert_eq!(backlog.crash(208..218), 10);
}
