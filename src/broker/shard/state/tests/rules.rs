//! Rules of queues under wrong clocks, and with nodes that are not heard.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use ferrymq_core::{QueueAttributes, QueueName, VirtualHostName};
use ferrymq_queue::{ClusterTag, Part, Publish, QueueConfig, ShardAddress, TransactionId};

use super::*;
use crate::link::{Activation, ActiveConsumer};

/// Returns a shard with one message that came at time 1, what its leader does, and its clock; 0 is an unknown time.
fn shard_with(attributes: QueueAttributes) -> (ShardState, Arc<Told>, Arc<AtomicU64>) {
    let (told, clock) = (Arc::new(Told::default()), Arc::new(AtomicU64::new(1)));
    let time = clock.clone();
    let time = move || Some(time.load(Ordering::Relaxed)).filter(|time| *time > 0);
    let mut state = ShardState::new(1, recording(told.clone()), None).with_time(Arc::new(time));
    let (virtual_host, name) = (VirtualHostName::root(), QueueName::new("q").unwrap());
    apply(&mut state, 1, |commands| {
        commands.configure(QUEUE, &QueueConfig { revision: 1, virtual_host, name, attributes }, None);
        commands.put(&[QUEUE.into()], &message(1));
    });
    state.lead(2, BTreeSet::from([1]));
    (state, told, clock)
}

async fn pass(state: &mut ShardState, seconds: u64) {
    for _ in 0..seconds {
        tokio::time::advance(Duration::from_secs(1)).await;
        state.fire_timer(true);
    }
}

#[tokio::test(start_paused = true)]
async fn neither_a_stamp_from_a_wrong_clock_nor_an_unknown_time_expires_a_message() {
    let (mut state, told, clock) = shard_with(QueueAttributes { message_ttl: Some(1000), ..<_>::default() });
    state.apply(Applied { index: 2, term: 1, time: 3_600_000 }, Bytes::new(), &mut Vec::new());
    state.claim(1, 2, ResyncReport::default());
    for (time, expired) in [(0, 0), (1000, 0), (1001, 1)] {
        clock.store(time, Ordering::Relaxed);
        pass(&mut state, 2).await;
        assert_eq!(told.expired.lock().unwrap().len(), expired, "at {time}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_does_not_expire_while_a_node_runs_that_has_not_told_of_its_consumers() {
    let (mut state, told, _) = shard_with(QueueAttributes { expires: Some(3000), ..<_>::default() });
    state.not_heard(BTreeSet::from([2]));
    state.claim(1, 2, ResyncReport::default());
    for _ in 0..20 {
        pass(&mut state, 5).await;
        state.find_deserted_or_wait_for(&BTreeSet::from([2]));
    }
    state.claim(2, 2, ResyncReport::default());
    for _ in 0..3 {
        pass(&mut state, 2).await;
        state.note_use(QUEUE.get());
    }
    assert!(told.deserted.lock().unwrap().is_empty());
    pass(&mut state, 10).await;
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
}

#[tokio::test(start_paused = true)]
async fn a_prepared_transaction_keeps_its_queue_from_expiring_only_if_it_is_stalled() {
    let (mut state, told, _) = shard_with(QueueAttributes { expires: Some(3000), ..<_>::default() });
    state.claim(1, 2, ResyncReport::default());
    let id = TransactionId { cluster: ClusterTag::of("c"), node: 1, run: 1, number: 1 };
    let part = Part { publishes: vec![Publish::new(vec![QUEUE.into()], &message(1))], settlements: Vec::new() };
    apply(&mut state, 2, |commands| commands.prepare(id, ShardAddress { shard: 1, queue: QUEUE }, &part));
    for is_stalled in [true, false] {
        for _ in 0..10 {
            state.keep_queues_of(|_| is_stalled);
            pass(&mut state, 1).await;
        }
        assert_eq!(told.deserted.lock().unwrap().is_empty(), is_stalled);
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_has_all_its_time_after_an_outage_that_ends_before_its_timer() {
    let (mut state, told, _) = shard_with(QueueAttributes { expires: Some(10_000), ..<_>::default() });
    state.claim(1, 2, ResyncReport::default());
    tokio::time::advance(Duration::from_secs(9)).await;
    state.fire_timer(false);
    pass(&mut state, 9).await;
    assert!(told.deserted.lock().unwrap().is_empty());
    pass(&mut state, 2).await;
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
}

#[tokio::test(start_paused = true)]
async fn messages_that_expire_with_their_queue_are_removed_before_it_is_deleted() {
    let attributes = QueueAttributes { message_ttl: Some(900), expires: Some(900), ..<_>::default() };
    let (mut state, _, clock) = shard_with(attributes);
    state.claim(1, 2, ResyncReport::default());
    let (tell, actions) = std::sync::mpsc::channel::<Action>();
    state.act = Box::new(move |action| assert!(tell.send(action).is_ok()));
    clock.store(1001, Ordering::Relaxed);
    pass(&mut state, 1).await;
    let actions: Vec<Action> = actions.try_iter().collect();
    assert!(matches!(actions.as_slice(), [Action::Enforce { .. }, Action::DeleteUnused { .. }]));
}

#[tokio::test(start_paused = true)]
async fn a_queue_does_not_expire_before_all_its_dead_letters_are_found() {
    let (message_ttl, expires, dead_letter_exchange) = (Some(900), Some(900), Some("dlx".into()));
    let (mut state, told, clock) =
        shard_with(QueueAttributes { message_ttl, expires, dead_letter_exchange, ..<_>::default() });
    apply(&mut state, 2, |commands| (0..20_000).for_each(|_| commands.put(&[QUEUE.into()], &message(1))));
    state.claim(1, 2, ResyncReport::default());
    for (time, expired) in [(0, 0), (1001, 20_000)] {
        clock.store(time, Ordering::Relaxed);
        pass(&mut state, 2).await;
        assert_eq!(told.expired.lock().unwrap().len(), expired);
        assert!(told.deserted.lock().unwrap().is_empty());
    }
    apply(&mut state, 3, |commands| commands.accept(QUEUE, &[1, 2]));
    pass(&mut state, 2).await;
    assert_eq!(told.expired.lock().unwrap().len(), 20_001);
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
}

#[tokio::test(start_paused = true)]
async fn a_queue_outlasts_the_shorter_ttl_of_a_message_that_was_stamped_ahead() {
    let (message_ttl, expires, dead_letter_exchange) = (Some(1000), Some(2000), Some("dlx".into()));
    let (mut state, told, clock) =
        shard_with(QueueAttributes { message_ttl, expires, dead_letter_exchange, ..<_>::default() });
    state.claim(1, 2, ResyncReport::default());
    state.apply(Applied { index: 2, term: 1, time: 3001 }, Bytes::new(), &mut Vec::new());
    apply(&mut state, 2, |commands| commands.put(&[QUEUE.into()], &message(1)));
    for _ in 0..6 {
        clock.fetch_add(1000, Ordering::Relaxed);
        pass(&mut state, 1).await;
        assert!(told.deserted.lock().unwrap().is_empty() || *told.expired.lock().unwrap() == [1, 2]);
    }
    assert_eq!(*told.deserted.lock().unwrap(), [QUEUE]);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_removes_nothing_before_it_has_compared_the_attributes() {
    let (mut state, told, clock) = shard_with(QueueAttributes { message_ttl: Some(900), ..<_>::default() });
    state.rules_in(2).unwrap().unverified.insert(QUEUE);
    clock.store(1001, Ordering::Relaxed);
    state.claim(1, 2, ResyncReport::default());
    for (term, expired) in [(1, 0), (2, 1)] {
        state.set_verified(QUEUE, term);
        assert_eq!(told.expired.lock().unwrap().len(), expired);
    }
}

#[test]
fn a_new_leader_keeps_the_consumer_that_was_activated_last() {
    let (mut state, told, _) = shard_with(QueueAttributes { single_active_consumer: Some(true), ..<_>::default() });
    let active =
        |consumer, number| ActiveConsumer { queue: QUEUE.get(), consumer, activation: Activation { term: 1, number } };
    state.were_active(1, 2, vec![active(8, 2), active(9, 1)]);
    state.claim(1, 2, ResyncReport { attachments: (7..=9).map(attachment).collect(), ..ResyncReport::default() });
    assert_eq!(*told.activated.lock().unwrap(), [ConsumerKey { node: 1, consumer: 8 }]);
}
