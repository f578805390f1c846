//! A shard's state on one node, without a cluster around it.

mod backlog;
mod cut_off;
mod locking;
mod lost_answers;
mod meter;
mod pacing;
mod purging;
mod rules;

use std::sync::{OnceLock, Weak};

use bytes::BytesMut;
use ferrymq_core::{ExchangeName, Message, Properties, RoutingKey};
use ferrymq_pages::Slot;
use ferrymq_queue::{CommandWriter, DeleteIf, Request, Window, encode_request};
use ferrymq_replication::in_memory;

use super::*;
use crate::{
    link::{Claimed, ResyncReport},
    shard::action::Action,
};

const QUEUE: QueueId = QueueId::MIN;
const IF_UNUSED: Only = Only { if_unused: true, if_empty: false };

#[derive(Default)]
struct Told {
    delivered: Mutex<Vec<(u64, u64, bool)>>,
    read: Mutex<Vec<u64>>,
    deserted: Mutex<Vec<QueueId>>,
    expired: Mutex<Vec<u64>>,
    activated: Mutex<Vec<ConsumerKey>>,
    gone: Mutex<Vec<ConsumerKey>>,
}

/// Returns a closure that records a leader's actions.
fn recording(told: Arc<Told>) -> Box<Act> {
    Box::new(move |action| match action {
        Action::Deliver { to, messages, .. } => {
            let delivered = messages.into_iter().map(|(held, _)| (to.node, held.message, held.returns > 0));
            told.delivered.lock().unwrap().extend(delivered);
        }
        Action::Activate { to, .. } => told.activated.lock().unwrap().push(to),
        Action::Enforce { found, .. } => told.expired.lock().unwrap().extend(found.expired),
        Action::Cancel { to } => told.gone.lock().unwrap().push(to),
        Action::Forward { .. } | Action::Count { .. } => {}
        Action::ReadEntries { entries, .. } => told.read.lock().unwrap().extend(entries),
        Action::DeleteUnused { queue, .. } => told.deserted.lock().unwrap().push(queue),
    })
}

fn apply(state: &mut ShardState, index: u64, write: impl FnOnce(&mut CommandWriter)) -> Bytes {
    let (mut writer, mut out) = (CommandWriter::default(), BytesMut::new());
    write(&mut writer);
    encode_request(&Request { node: 1, session: 1, sequence: index, commands: writer.take() }, &mut out);
    let command = out.freeze();
    state.apply(Applied { index, term: 1, time: 1 }, command.clone(), &mut Vec::new());
    command
}

/// Takes no page, and notes whether a shard could be asked when one was to be put there.
#[derive(Debug, Default)]
struct Asking {
    shard: OnceLock<Weak<Mutex<ShardState>>>,
    answered: Mutex<Vec<bool>>,
}

impl PageStore for Asking {
    fn put(&self, _: &[u8]) -> Option<Slot> {
        let shard = self.shard.get().and_then(Weak::upgrade);
        self.answered.lock().unwrap().extend(shard.map(|shard| shard.try_lock().is_ok()));
        None
    }

    fn get(&self, _: Slot) -> Option<Bytes> {
        None
    }

    fn free(&self, _: Slot) {}

    fn is_broken(&self) -> bool {
        false
    }
}

#[test]
fn a_shard_answers_while_another_state_is_read_for_it() {
    let pages = Arc::new(Asking::default());
    let shard = Arc::new(Mutex::new(ShardState::new(1, Box::new(drop), Some(pages.clone()))));
    for index in 1..=1000 {
        apply(&mut shard.lock().unwrap(), index, |commands| commands.enqueue(QUEUE, &message(1)));
    }
    let saved = in_memory(&*shard.lock().unwrap().snapshot()).unwrap();
    pages.shard.set(Arc::downgrade(&shard)).unwrap();
    ShardState::restore_shared(&shard, &mut StateReader::of(saved)).unwrap();
    let answered = pages.answered.lock().unwrap();
    assert!(!answered.is_empty() && answered.iter().all(|answered| *answered));
    assert_eq!(shard.lock().unwrap().machine().queue(QUEUE).unwrap().len(), 1000);
}

fn attachment(consumer: u64) -> Attachment {
    Attachment {
        queue: QUEUE.get(),
        consumer,
        prefetch: Some(1),
        window: Window { deliveries: 10, bytes: 1000 },
        priority: 0,
        exclusive: false,
    }
}

#[test]
fn nobody_begins_to_consume_a_queue_of_which_it_is_decided_whether_it_goes_with_its_last_consumer() {
    let told = Arc::new(Told::default());
    let mut state = ShardState::new(1, recording(told.clone()), None);
    apply(&mut state, 1, |commands| commands.create(QUEUE));
    state.lead(1, BTreeSet::new());
    let key = ConsumerKey { node: 2, consumer: 7 };
    assert_eq!(state.attach(2, &attachment(7)), Some(true));
    state.detach(key, QUEUE.get());
    assert!(told.deserted.lock().unwrap().is_empty(), "it is one that stays");
    assert_eq!(state.attach(2, &attachment(7)), Some(true));
    apply(&mut state, 2, |commands| commands.passing(QUEUE));
    state.detach(key, QUEUE.get());
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
    assert_eq!((state.attach(2, &attachment(8)), state.count(&[QUEUE.get()])), (None, None));
    // Decided by a leader who leads no more: it stays, and whoever asks again is let in.
    apply(&mut state, 3, |commands| commands.delete_if(QUEUE, DeleteIf { empty: false, term: Some(9) }));
    assert_eq!(state.attach(2, &attachment(8)), None, "another decision than that one is awaited");
    apply(&mut state, 4, |commands| commands.delete_if(QUEUE, DeleteIf { empty: true, term: Some(1) }));
    assert!(state.machine().is_gone(QUEUE));
    assert_eq!(state.attach(2, &attachment(8)), None);
}

#[test]
fn a_queue_whose_last_consumer_went_with_a_leader_goes_when_nobody_comes_back_for_it() {
    let told = Arc::new(Told::default());
    let mut state = ShardState::new(1, recording(told.clone()), None);
    apply(&mut state, 1, |commands| {
        commands.create(QUEUE);
        commands.passing(QUEUE);
    });
    state.lead(1, BTreeSet::from([2]));
    state.find_deserted();
    state.stop_waiting(1);
    state.find_deserted();
    assert!(told.deserted.lock().unwrap().is_empty());
    state.find_deserted();
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
}

#[test]
fn a_queue_whose_consumer_was_back_between_two_looks_has_all_of_its_time_again() {
    let told = Arc::new(Told::default());
    let (mut state, _) = leader(&told, &[&[(QUEUE, 1)]]);
    apply(&mut state, 2, |commands| commands.passing(QUEUE));
    state.find_deserted();
    state.claim(2, 1, ResyncReport { attachments: vec![attachment(7)], ..ResyncReport::default() });
    state.node_gone(2);
    state.find_deserted();
    assert_eq!(state.attach(3, &attachment(8)), Some(true));
    state.node_gone(3);
    state.find_deserted();
    assert!(told.deserted.lock().unwrap().is_empty());
    state.find_deserted();
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
}

#[test]
fn a_queue_is_renewed_in_one_term_and_only_where_no_consumer_is_within_reach() {
    let told = Arc::new(Told::default());
    let (mut state, _) = leader(&told, &[&[(QUEUE, 1)]]);
    assert_eq!(state.renew(QUEUE, |_| true), Some(Renewal::Needless), "it has had no consumer");
    state.attach(2, &attachment(7)).unwrap();
    apply(&mut state, 2, |commands| commands.passing(QUEUE));
    apply(&mut state, 3, |commands| commands.renew(QUEUE, 9));
    assert_eq!(state.renew(QUEUE, |_| true), Some(Renewal::Needless));
    assert_eq!(state.renew(QUEUE, |_| false), Some(Renewal::Begun { term: 1 }));
    assert_eq!((state.attach(3, &attachment(8)), state.renew(QUEUE, |_| false)), (None, None));
    apply(&mut state, 4, |commands| commands.renew(QUEUE, 1));
    assert!(state.consumed_and_staying(|_| false).is_empty());
    assert_eq!(state.consumed_and_staying(|_| true), [QUEUE], "its consumer is back");
    state.node_gone(2);
    state.find_deserted();
    state.find_deserted();
    assert!(told.deserted.lock().unwrap().is_empty());
    assert_eq!(state.attach(3, &attachment(8)), Some(true));
}

#[test]
fn a_new_leader_waits_for_a_node_that_has_begun_to_tell_as_long_as_more_comes() {
    let told = Arc::new(Told::default());
    let (mut state, entries) = leader(&told, &[&[(QUEUE, 1), (QUEUE, 1), (QUEUE, 1)]]);
    let some = |message| {
        let claimed = Claimed { holding: Unsettled { message, returns: 0 }, given_back: false };
        vec![(QUEUE.get(), 7, vec![claimed])]
    };
    state.lead(2, BTreeSet::from([2, 3]));
    state.claim_some(2, 2, Vec::new());
    for message in [1, 2] {
        // The other one has told nothing the first time.
        assert!(state.stop_waiting(2).is_none());
        assert!(state.stop_waiting(2).is_none());
        assert_eq!(state.attach(4, &attachment(9)), None);
        state.claim_some(2, 2, some(message));
    }
    state.claim(2, 2, ResyncReport::default());
    assert!(state.stop_waiting(2).is_some());
    state.attach(4, &Attachment { prefetch: None, ..attachment(9) }).unwrap();
    state.read(2, vec![(1, Some(entries[0].clone()))]);
    assert_eq!(*told.delivered.lock().unwrap(), [(4, 3, false)]);

    state.lead(3, BTreeSet::from([2]));
    state.claim_some(2, 3, some(1));
    let waited = (0..1000).take_while(|_| state.stop_waiting(3).is_none()).count();
    assert!((1..100).contains(&waited), "nothing more comes: {waited}");
}

#[test]
fn a_queue_stays_that_a_node_may_consume_which_has_not_told_a_new_leader_in_time() {
    let told = Arc::new(Told::default());
    let mut state = ShardState::new(1, recording(told.clone()), None);
    apply(&mut state, 1, |commands| {
        commands.create(QUEUE);
        commands.passing(QUEUE);
    });
    let of = |consumer| ResyncReport { attachments: vec![attachment(consumer)], ..ResyncReport::default() };
    let leaves = |state: &mut ShardState, consumer| state.detach(ConsumerKey { node: 2, consumer }, QUEUE.get());
    state.lead(1, BTreeSet::from([2, 3]));
    state.claim(2, 1, of(7));
    state.stop_waiting(1);
    leaves(&mut state, 7);
    assert!(told.deserted.lock().unwrap().is_empty());
    assert!(state.close(QUEUE, IF_UNUSED).is_none());
    assert!(state.nodes().eq([2, 3]), "one that is out of reach is given up");
    state.attach(2, &attachment(8)).unwrap();
    state.claim(3, 1, ResyncReport::default());
    assert!(told.deserted.lock().unwrap().is_empty());
    leaves(&mut state, 8);
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
}

#[test]
fn nobody_begins_to_consume_until_every_deletion_with_a_condition_is_decided() {
    let (mut state, _) = leader(&Arc::new(Told::default()), &[&[(QUEUE, 1)]]);
    state.lead(1, BTreeSet::new());
    for if_unused in [false, true] {
        assert!(state.close(QUEUE, Only { if_unused, if_empty: true }).is_some());
    }
    for index in [2, 3] {
        assert_eq!(state.attach(2, &attachment(7)), None);
        apply(&mut state, index, |commands| commands.delete_if(QUEUE, DeleteIf { empty: true, term: Some(1) }));
    }
    assert_eq!(state.attach(2, &attachment(7)), Some(true));
}

#[test]
fn a_queue_that_a_leader_has_not_heard_of_is_not_taken_for_deleted() {
    let mut state = ShardState::new(1, Box::new(drop), None);
    state.lead(1, BTreeSet::new());
    assert_eq!(state.left_in(QUEUE, 1), None);
    assert!(state.close(QUEUE, IF_UNUSED).is_some());
    apply(&mut state, 1, |commands| commands.delete_if(QUEUE, DeleteIf { empty: true, term: None }));
    assert_eq!(state.left_in(QUEUE, 1), Some(None));
    assert!(state.count(&[QUEUE.get()]).is_some(), "it is decided");
}

#[test]
fn a_queue_is_not_unused_before_a_node_is_gone_that_a_new_leader_does_not_reach() {
    let mut state = ShardState::new(1, Box::new(drop), None);
    apply(&mut state, 1, |commands| commands.create(QUEUE));
    state.lead(1, BTreeSet::from([1]));
    state.not_heard(BTreeSet::from([2]));
    state.claim(1, 1, ResyncReport::default());
    assert!(state.count(&[QUEUE.get()]).is_some(), "it serves meanwhile");
    assert!(state.close(QUEUE, IF_UNUSED).is_none());
    assert!(state.nodes().eq([2]));
    state.node_gone(2);
    state.find_deserted();
    assert!(state.close(QUEUE, IF_UNUSED).is_none(), "it may only be cut off");
    state.find_deserted();
    assert!(matches!(state.close(QUEUE, IF_UNUSED), Some(Closing::Begun { .. })));
}

#[test]
fn a_queue_is_not_unused_while_the_node_of_its_consumer_may_only_be_cut_off() {
    let (mut state, _) = leader(&Arc::new(Told::default()), &[&[(QUEUE, 1)]]);
    state.attach(2, &attachment(8)).unwrap();
    assert!(matches!(state.close(QUEUE, IF_UNUSED), Some(Closing::InUse)));
    state.node_gone(2);
    state.find_deserted();
    assert!(state.close(QUEUE, IF_UNUSED).is_none(), "its consumer is still connected");
    state.find_deserted();
    assert!(matches!(state.close(QUEUE, IF_UNUSED), Some(Closing::Begun { .. })));
}

#[test]
fn a_look_from_before_the_leader_paused_does_not_count_against_a_node_that_has_not_told() {
    let (mut state, _) = leader(&Arc::new(Told::default()), &[&[(QUEUE, 1)]]);
    state.not_heard(BTreeSet::from([2]));
    state.find_deserted();
    state.pause(1);
    state.resume(1);
    state.find_deserted();
    assert!(state.close(QUEUE, IF_UNUSED).is_none(), "it may have a consumer");
    state.find_deserted();
    assert!(matches!(state.close(QUEUE, IF_UNUSED), Some(Closing::Begun { .. })));
}

#[test]
fn nobody_is_told_that_a_queue_is_there_which_goes_once_the_last_node_has_told() {
    let told = Arc::new(Told::default());
    let (mut state, _) = leader(&told, &[&[(QUEUE, 1)]]);
    apply(&mut state, 2, |commands| commands.passing(QUEUE));
    state.lead(2, BTreeSet::from([3]));
    state.stop_waiting(2);
    state.attach(2, &attachment(7)).unwrap();
    state.detach(ConsumerKey { node: 2, consumer: 7 }, QUEUE.get());
    assert_eq!(state.count(&[QUEUE.get()]), None, "who declares it again would lose what it publishes");
    state.claim(3, 2, ResyncReport::default());
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
}

#[test]
fn a_node_that_never_tells_a_new_leader_who_consumes_keeps_no_queue_from_being_deleted_for_long() {
    let mut state = ShardState::new(1, Box::new(drop), None);
    apply(&mut state, 1, |commands| commands.create(QUEUE));
    state.lead(1, BTreeSet::from([2]));
    state.stop_waiting(1);
    state.find_deserted();
    state.claim_some(2, 1, Vec::new());
    state.find_deserted();
    assert!(state.close(QUEUE, IF_UNUSED).is_none(), "it has begun to tell");
    state.find_deserted();
    assert!(matches!(state.close(QUEUE, IF_UNUSED), Some(Closing::Begun { .. })));
}

#[test]
fn a_queue_goes_with_its_last_consumer_only_when_a_new_leader_has_heard_of_all_others() {
    let told = Arc::new(Told::default());
    let mut state = ShardState::new(1, recording(told.clone()), None);
    apply(&mut state, 1, |commands| {
        commands.create(QUEUE);
        commands.passing(QUEUE);
    });
    let of = |consumer| ResyncReport { attachments: vec![attachment(consumer)], ..ResyncReport::default() };
    state.lead(1, BTreeSet::from([2, 3]));
    state.claim(2, 1, of(7));
    state.detach(ConsumerKey { node: 2, consumer: 7 }, QUEUE.get());
    assert_eq!(state.count(&[QUEUE.get()]), None);
    state.claim(3, 1, of(8));
    assert!(told.deserted.lock().unwrap().is_empty());

    state.lead(2, BTreeSet::from([2, 3]));
    state.claim(2, 2, of(7));
    state.detach(ConsumerKey { node: 2, consumer: 7 }, QUEUE.get());
    state.claim(3, 2, ResyncReport::default());
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
}

#[test]
fn what_a_node_does_not_have_comes_back_and_what_it_was_handed_since_it_was_asked_does_not() {
    let told = Arc::new(Told::default());
    let mut state = ShardState::new(1, recording(told.clone()), None);
    state.lead(1, BTreeSet::new());
    apply(&mut state, 1, |commands| commands.create(QUEUE));
    state.attach(2, &Attachment { prefetch: None, ..attachment(7) }).unwrap();
    apply(&mut state, 2, |commands| (0..3).for_each(|_| commands.enqueue(QUEUE, &message(1))));
    state.doubt(2, 1);
    apply(&mut state, 3, |commands| commands.enqueue(QUEUE, &message(1)));
    assert_eq!(told.delivered.lock().unwrap().len(), 4);
    let claimed = |message| Claimed { holding: Unsettled { message, returns: 0 }, given_back: false };
    let claims = |epoch, held: &[u64]| ResyncReport {
        epoch,
        attachments: vec![attachment(7)],
        held: vec![(QUEUE.get(), 7, held.iter().copied().map(claimed).collect())],
        ..ResyncReport::default()
    };
    let lost = |lost: Vec<Lost>| lost.into_iter().flat_map(|lost| lost.held).collect::<Vec<_>>();
    assert_eq!(lost(state.claim(2, 1, claims(0, &[2]))), [], "it did not hear the question yet");
    let missing = [1, 3].map(|message| Unsettled { message, returns: 0 });
    assert_eq!(lost(state.claim(2, 1, claims(1, &[2]))), [(QUEUE, missing.to_vec())]);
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

/// A leader that has no entry in memory: it leads only now.
fn leader(told: &Arc<Told>, entries: &[&[(QueueId, usize)]]) -> (ShardState, Vec<Bytes>) {
    let mut state = ShardState::new(1, recording(told.clone()), None);
    let put = |(index, messages): (u64, &&[(QueueId, usize)])| {
        apply(&mut state, index, |commands| {
            messages.iter().for_each(|(queue, bytes)| commands.enqueue(*queue, &message(*bytes)));
        })
    };
    let entries = (1..).zip(entries).map(put).collect();
    state.lead(1, BTreeSet::new());
    (state, entries)
}

#[test]
fn a_leader_that_has_paused_hands_out_nothing_and_leaves_no_consumer_silent_when_it_resumes() {
    let told = Arc::new(Told::default());
    let (mut state, entries) = leader(&told, &[&[(QUEUE, 1)]]);
    state.attach(2, &attachment(7)).unwrap();
    state.pause(1);
    state.read(1, vec![(1, Some(entries[0].clone()))]);
    assert!(state.get(ConsumerKey { node: 2, consumer: 8 }, QUEUE.get(), false, 1).is_none());
    assert_eq!(state.purge(QUEUE.get(), None), None);
    assert_eq!(state.count(&[QUEUE.get()]).unwrap()[0].ready, 1, "status and metrics go on");
    state.resume(2);
    assert!(told.delivered.lock().unwrap().is_empty());
    state.resume(1);
    assert_eq!(*told.delivered.lock().unwrap(), [(2, 1, false)]);
}

#[test]
fn a_leader_that_has_paused_counts_a_queue_whose_deletion_it_cannot_decide() {
    let (mut state, _) = leader(&Arc::new(Told::default()), &[&[(QUEUE, 1)]]);
    assert!(state.close(QUEUE, Only { if_unused: false, if_empty: true }).is_some());
    assert_eq!(state.count(&[QUEUE.get()]), None);
    state.pause(1);
    assert!(state.count(&[QUEUE.get()]).is_some(), "no topic of the cluster is listed until its majority is back");
    state.resume(1);
    assert_eq!(state.count(&[QUEUE.get()]), None);
}

#[test]
fn nothing_is_purged_before_it_is_known_what_consumers_hold() {
    let mut state = ShardState::new(1, Box::new(drop), None);
    apply(&mut state, 1, |commands| commands.enqueue(QUEUE, &message(1)));
    state.lead(2, BTreeSet::from([2]));
    assert_eq!(state.purge(QUEUE.get(), None), None);
    let held = vec![Claimed { holding: Unsettled { message: 1, returns: 0 }, given_back: false }];
    state.claim(2, 2, ResyncReport { held: vec![(QUEUE.get(), 7, held)], ..ResyncReport::default() });
    assert_eq!(state.purge(QUEUE.get(), None).map(|purge| purge.messages), Some(0));
}

#[test]
fn a_long_queue_is_purged_in_parts_and_what_comes_meanwhile_stays() {
    let mut state = ShardState::new(1, Box::new(drop), None);
    let small = message(0);
    apply(&mut state, 1, |commands| (0..PURGED_AT_A_TIME + 5).for_each(|_| commands.enqueue(QUEUE, &small)));
    state.lead(1, BTreeSet::new());
    let mut purge = state.purge(QUEUE.get(), None).unwrap();
    let mut left = Vec::new();
    for index in 2.. {
        if !purge.goes_on() {
            break;
        }
        let ready = state.purge_next(QUEUE, &mut purge).unwrap();
        apply(&mut state, index, |commands| {
            commands.enqueue(QUEUE, &small);
            commands.accept(QUEUE, &ready);
        });
        left.push(state.machine().queue(QUEUE).unwrap().len());
    }
    assert_eq!((left, purge.messages), (vec![6, 2], PURGED_AT_A_TIME as u64 + 5));
}

#[test]
fn a_purge_goes_on_at_another_leader_and_takes_nothing_that_came_since_it_began() {
    let mut state = ShardState::new(1, Box::new(drop), None);
    let (small, last) = (message(0), PURGED_AT_A_TIME as u64 + 2);
    apply(&mut state, 1, |commands| (0..last).for_each(|_| commands.enqueue(QUEUE, &small)));
    state.lead(1, BTreeSet::new());
    let mut purge = state.purge(QUEUE.get(), Some((0, u64::MAX))).unwrap();
    let ready = state.purge_next(QUEUE, &mut purge).unwrap();
    apply(&mut state, 2, |commands| {
        commands.accept(QUEUE, &ready);
        commands.enqueue(QUEUE, &small);
    });
    state.lead(2, BTreeSet::new());
    let mut purge = state.purge(QUEUE.get(), Some(purge.left())).unwrap();
    assert_eq!(state.purge_next(QUEUE, &mut purge), Some(vec![last - 1, last]));
    assert!(!purge.goes_on());
}

#[test]
fn what_a_get_took_that_was_given_up_goes_back_and_nothing_else() {
    let (mut state, _) = leader(&Arc::default(), &[&[(QUEUE, 1), (QUEUE, 1)]]);
    let get = |consumer| ConsumerKey { node: 2, consumer };
    for number in [5, 6] {
        assert!(matches!(state.get(get(number), QUEUE.get(), false, 1), Some(Taken::Elsewhere(..))));
    }
    let lost = state.given_up(get(6), QUEUE.get()).unwrap();
    assert_eq!((lost.node, lost.held), (2, vec![(QUEUE, vec![Unsettled { message: 2, returns: 0 }])]));
    assert!(state.given_up(get(6), QUEUE.get()).is_none(), "it is on its way back");
    assert!(state.given_up(get(7), QUEUE.get()).is_none(), "it took nothing");
}

#[test]
fn a_get_that_was_meant_for_an_earlier_term_takes_nothing() {
    let (mut state, _) = leader(&Arc::default(), &[&[(QUEUE, 1), (QUEUE, 1)]]);
    state.lead(3, BTreeSet::from([2]));
    state.stop_waiting(3);
    // The last is of an earlier version.
    for (consumer, term, ready) in [(5, 1, 2), (6, 3, 1), (7, 0, 0)] {
        state.get(ConsumerKey { node: 2, consumer }, QUEUE.get(), false, term);
        assert_eq!(state.count(&[QUEUE.get()]).unwrap()[0].ready, ready, "term {term}");
    }
}

#[test]
fn a_purge_costs_what_there_is_and_not_what_there_was() {
    let mut state = ShardState::new(1, Box::new(drop), None);
    state.lead(1, BTreeSet::new());
    state.attach(2, &attachment(7)).unwrap();
    let (small, last) = (message(0), 3 * PURGED_AT_A_TIME as u64);
    apply(&mut state, 1, |commands| (0..last).for_each(|_| commands.enqueue(QUEUE, &small)));
    apply(&mut state, 2, |commands| commands.accept(QUEUE, &(2..last).collect::<Vec<_>>()));
    // The first is held.
    let mut purge = state.purge(QUEUE.get(), None).unwrap();
    assert_eq!((purge.messages, state.purge_next(QUEUE, &mut purge)), (1, Some(vec![last])));
    assert!(!purge.goes_on());
}

#[test]
fn who_has_a_queue_for_itself_keeps_it_when_another_comes_first_to_a_new_leader() {
    let told = Arc::new(Told::default());
    let (mut state, _) = leader(&told, &[&[(QUEUE, 1)]]);
    state.lead(2, BTreeSet::from([2]));
    assert_eq!(state.attach(3, &attachment(9)), None);
    let alone = Attachment { exclusive: true, ..attachment(7) };
    state.claim(2, 2, ResyncReport { attachments: vec![alone], ..ResyncReport::default() });
    assert_eq!(state.attach(3, &attachment(9)), Some(false));
    assert!(told.gone.lock().unwrap().is_empty());
}

#[test]
fn a_consumer_has_a_queue_for_itself_that_an_earlier_one_of_its_node_had() {
    let told = Arc::new(Told::default());
    let (mut state, _) = leader(&told, &[]);
    apply(&mut state, 1, |commands| commands.create(QUEUE));
    let alone = |consumer| Attachment { exclusive: true, ..attachment(consumer) };
    assert_eq!(state.attach(2, &alone(7)), Some(true));
    // That one goes and the next comes while the node is out of reach.
    state.doubt(2, 1);
    state.claim(2, 1, ResyncReport { epoch: 1, attachments: vec![alone(8)], ..ResyncReport::default() });
    // Whoever comes from elsewhere by then is told that it is not there.
    state.claim(3, 1, ResyncReport { attachments: vec![attachment(9)], ..ResyncReport::default() });
    assert_eq!(*told.gone.lock().unwrap(), [ConsumerKey { node: 3, consumer: 9 }]);
    apply(&mut state, 2, |commands| commands.enqueue(QUEUE, &message(1)));
    assert_eq!(*told.delivered.lock().unwrap(), [(2, 1, false)]);
}

#[test]
fn nobody_is_refused_for_a_consumer_that_may_have_left_while_a_link_was_broken() {
    let (mut state, _) = leader(&Arc::new(Told::default()), &[&[(QUEUE, 1)]]);
    let alone = |consumer| Attachment { exclusive: true, ..attachment(consumer) };
    assert_eq!(state.attach(2, &alone(7)), Some(true));
    state.doubt(3, 1);
    for (epoch, attachments, is_free) in [(1, vec![alone(7)], false), (2, Vec::new(), true)] {
        assert_eq!(state.attach(3, &alone(9)), Some(false));
        state.doubt(2, epoch);
        assert_eq!(state.attach(3, &alone(9)), None);
        state.claim(2, 1, ResyncReport { epoch, attachments, ..ResyncReport::default() });
        assert_eq!(state.attach(3, &alone(9)), Some(is_free));
    }
    // Node 3 never tells.
    assert_eq!(state.attach(2, &attachment(8)), None);
    state.node_gone(3);
    assert_eq!(state.attach(2, &attachment(8)), Some(true));
}

#[test]
fn a_leader_looks_for_spare_room_only_where_much_was_settled() {
    let (mut state, _) = leader(&Arc::new(Told::default()), &[&[(QUEUE, 1); 60]]);
    assert!((1..=60).all(|consumer| state.get(ConsumerKey { node: 2, consumer }, QUEUE.get(), false, 1).is_some()));
    apply(&mut state, 2, |commands| commands.accept(QUEUE, &[1]));
    assert!(state.lead.as_ref().unwrap().roomy.is_empty());
    apply(&mut state, 3, |commands| commands.accept(QUEUE, &(2..60).collect::<Vec<u64>>()));
    assert!(state.lead.as_ref().unwrap().dispatchers[&QUEUE].has_spare_room());
    state.shrink();
    assert!(state.lead.is_some_and(|lead| lead.roomy.is_empty() && !lead.dispatchers[&QUEUE].has_spare_room()));
}
