//! Many queues that are behind at a time.

use super::*;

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
