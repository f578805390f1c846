//! Queues that are behind: their messages are read from the log first.

use super::*;
use crate::shard::entry_cache::TURNS_UNUSED;

#[test]
fn a_message_that_is_not_read_yet_is_nobodys() {
    let told = Arc::new(Told::default());
    let (mut state, entries) = leader(&told, &[&[(QUEUE, 1)]]);
    state.attach(2, &attachment(7)).unwrap();
    assert_eq!(*told.read.lock().unwrap(), [1]);
    assert!(state.node_gone(2).0.iter().all(|lost| lost.held.is_empty()));
    state.attach(3, &attachment(8)).unwrap();
    state.read(1, vec![(1, Some(entries[0].clone()))]);
    assert_eq!(*told.delivered.lock().unwrap(), [(3, 1, false)]);
}

#[test]
fn what_is_purged_while_it_is_read_takes_no_room_of_its_consumer() {
    let told = Arc::new(Told::default());
    let (mut state, entries) = leader(&told, &[&[(QUEUE, 1)]]);
    let mut purge = state.purge(QUEUE.get(), None).unwrap();
    assert_eq!((purge.messages, state.purge_next(QUEUE, &mut purge)), (1, Some(vec![1])));
    assert!(!purge.goes_on());
    let window = Window { deliveries: 1, bytes: 1000 };
    state.attach(2, &Attachment { prefetch: None, window, ..attachment(7) }).unwrap();
    apply(&mut state, 2, |commands| commands.accept(QUEUE, &[1]));
    state.read(1, vec![(1, Some(entries[0].clone()))]);
    apply(&mut state, 3, |commands| commands.enqueue(QUEUE, &message(1)));
    assert_eq!(*told.delivered.lock().unwrap(), [(2, 2, false)]);
}

#[test]
fn small_messages_that_lie_in_big_entries_are_handed_out() {
    let told = Arc::new(Told::default());
    let other = QueueId::new(2).unwrap();
    let (mut state, entries) = leader(&told, &[&[(QUEUE, 1), (other, 1_200_000)][..]; 4]);
    state.attach(2, &Attachment { prefetch: None, ..attachment(7) }).unwrap();
    // One of these is enough at a time.
    for entry in 1..=4 {
        let wanted = std::mem::take(&mut *told.read.lock().unwrap());
        assert_eq!(wanted.first(), Some(&entry));
        state.read(1, vec![(entry, Some(entries[entry as usize - 1].clone()))]);
    }
    assert_eq!(*told.delivered.lock().unwrap(), [1, 2, 3, 4].map(|message| (2, message, false)));
}

#[test]
fn more_entries_than_stay_in_memory_are_read_at_a_time_and_not_in_circles() {
    let told = Arc::new(Told::default());
    let other = QueueId::new(2).unwrap();
    let (mut state, entries) = leader(&told, &[&[(QUEUE, 1), (other, 1_200_000)][..]; 4]);
    state.attach(2, &Attachment { prefetch: None, ..attachment(7) }).unwrap();
    for _ in 0..4 {
        let wanted = std::mem::take(&mut *told.read.lock().unwrap());
        let read = wanted.into_iter().map(|entry| (entry, entries.get(entry as usize - 1).cloned()));
        state.read(1, read.collect());
    }
    assert_eq!(*told.delivered.lock().unwrap(), [1, 2, 3, 4].map(|message| (2, message, false)));
}

#[test]
fn queues_whose_messages_are_read_take_turns_and_one_that_is_nowhere_is_passed_over() {
    let told = Arc::new(Told::default());
    let other = QueueId::new(2).unwrap();
    let (mut state, entries) = leader(&told, &[&[(QUEUE, 1)], &[(other, 1)], &[(QUEUE, 1)]]);
    state.attach(2, &Attachment { prefetch: None, ..attachment(7) }).unwrap();
    state.attach(3, &Attachment { queue: 2, ..attachment(8) }).unwrap();
    assert_eq!(std::mem::take(&mut *told.read.lock().unwrap()), [1, 3]);
    state.read(1, vec![(1, None), (3, Some(entries[2].clone()))]);
    assert_eq!(std::mem::take(&mut *told.read.lock().unwrap()), [2]);
    state.read(1, vec![(2, Some(entries[1].clone()))]);
    assert_eq!(*told.delivered.lock().unwrap(), [(2, 2, false), (3, 1, false)]);
    assert_eq!(state.count(&[QUEUE.get()]).unwrap()[0].ready, 0);
}

#[test]
fn a_message_that_was_emptied_elsewhere_is_passed_over_and_takes_no_room_of_a_consumer() {
    let told = Arc::new(Told::default());
    // Another replica has settled the first message, and written the entry again without it.
    let (mut other, entries) = leader(&told, &[&[(QUEUE, 1), (QUEUE, 1)]]);
    apply(&mut other, 2, |commands| commands.accept(QUEUE, &[1]));
    let compacted = other.compact(1, entries[0].clone());
    let (mut state, _) = leader(&told, &[&[(QUEUE, 1), (QUEUE, 1)]]);
    state.attach(2, &attachment(7)).unwrap();
    state.read(1, vec![(1, Some(compacted))]);
    assert_eq!(*told.delivered.lock().unwrap(), [(2, 2, false)]);
}

#[test]
fn an_entry_is_read_once_for_all_queues_that_wait_for_it() {
    let told = Arc::new(Told::default());
    // No two of these entries stay in memory together.
    let copies: Vec<(QueueId, usize)> = (1..=20).map(|queue| (QueueId::new(queue).unwrap(), 60_000)).collect();
    let (mut state, entries) = leader(&told, &[copies.as_slice(); 4]);
    let window = Window { deliveries: 10, bytes: 1 << 20 };
    for queue in 1..=20 {
        state.attach(2, &Attachment { queue, prefetch: None, window, ..attachment(queue) }).unwrap();
    }
    for (entry, bytes) in (1_u64..).zip(entries) {
        let wanted = std::mem::take(&mut *told.read.lock().unwrap());
        assert_eq!(wanted.first(), Some(&entry));
        state.read(1, vec![(entry, Some(bytes))]);
        assert_eq!(std::mem::take(&mut *told.delivered.lock().unwrap()), [(2, entry, false); 20]);
    }
    assert!(told.read.lock().unwrap().is_empty());
}

#[test]
fn a_large_entry_stays_in_memory_while_it_is_used_and_is_read_again_for_a_consumer_that_is_slower() {
    let told = Arc::new(Told::default());
    let (mut state, _) = leader(&told, &[]);
    let entry = apply(&mut state, 1, |commands| {
        (0..3).for_each(|_| commands.enqueue(QUEUE, &message(1)));
        commands.enqueue(QueueId::new(2).unwrap(), &message(3 << 20));
    });
    for (consumer, turns) in [(7, TURNS_UNUSED), (8, TURNS_UNUSED), (9, TURNS_UNUSED + 1)] {
        (0..turns).for_each(|_| state.shrink());
        state.attach(2, &attachment(consumer)).unwrap();
    }
    assert_eq!(*told.delivered.lock().unwrap(), [(2, 1, false), (2, 2, false)]);
    assert_eq!(*told.read.lock().unwrap(), [1]);
    state.read(1, vec![(1, Some(entry))]);
    assert_eq!(told.delivered.lock().unwrap().last(), Some(&(2, 3, false)));
}

#[test]
fn a_mirror_lets_go_of_a_large_entry_of_a_log_that_nobody_reads_any_more() {
    let mut state = ShardState::new(1, Box::new(drop), None);
    apply(&mut state, 1, |commands| commands.create(QUEUE));
    let _changes = state.changes_of_log(QUEUE).unwrap();
    let entry = apply(&mut state, 2, |commands| commands.enqueue(QUEUE, &message(3 << 20)));
    assert!(!entry.is_unique());
    (0..=TURNS_UNUSED).for_each(|_| state.shrink());
    assert!(entry.is_unique());
}
