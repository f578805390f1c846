//! Each rule of a queue.

use crate::*;

fn with_priority(priority: Option<u8>) -> Message {
    annotated("m", |it| it.priority = priority)
}

fn attach(shard: &mut Shard, consumer: u64, priority: i32) {
    let window = Window { deliveries: 100, bytes: 10_000 };
    let consumer = Consumer { key: key(consumer), prefetch: Some(1), window, priority, exclusive: false };
    assert!(shard.dispatcher.attach(consumer, InFlight::default()));
}

/// Returns consumer, message and delivery count.
fn dispatch(shard: &mut Shard) -> Vec<(u64, u64, u32)> {
    let (mut out, mut dispatcher) = (Vec::new(), std::mem::take(&mut shard.dispatcher));
    dispatcher.advance(shard.time);
    dispatcher.dispatch(
        shard.machine.queue(A).unwrap(),
        |at| shard.open(at.entry).message(A, at.ordinal).cloned(),
        &mut out,
    );
    shard.dispatcher = dispatcher;
    let count = |bytes| decode_message(bytes).unwrap().annotations.map_or(0, |it| it.delivery_count);
    out.into_iter().map(|it| (it.to.consumer, it.holding.message, count(it.message))).collect()
}

#[test]
fn a_body_is_stored_once_and_a_shard_without_rules_keeps_its_format() {
    let (mut shard, body) = (Shard::new(), "x".repeat(1000));
    shard.write(|commands| commands.put(&[A, B, C, B].map(Target::from), &message(&body)));
    shard.write(|commands| commands.accept(A, &[1]));
    shard.write(|commands| commands.enqueue(A, &annotated("m", |it| it.ttl = Some(1))));
    assert!(shard.kept[&0].len() < 1200 && shard.bodies(B) == [body.as_str()] && shard.bodies(C) == [body.as_str()]);
    assert_eq!(saved(&shard.machine)[0], 2);
}

#[test]
fn an_older_configuration_changes_nothing_unless_it_names_the_one_that_it_replaces() {
    let mut shard = Shard::new();
    for (revision, replaces, then) in [(5, None, 5), (4, None, 5), (3, Some(4), 5), (3, Some(5), 3)] {
        shard.write(|commands| commands.configure(A, &config(revision), replaces));
        assert_eq!(shard.machine.queue(A).unwrap().config().unwrap().revision, then);
    }
}

#[test]
fn priorities_and_order_change_live_and_strand_nothing() {
    let mut shard = Shard::with(A, |it| it.max_priority = Some(5));
    shard.put(A, &[None, Some(5), Some(1), Some(9), Some(0), Some(3), Some(1)].map(with_priority));
    assert_eq!(shard.get(3), [2, 4, 6]);
    shard.write(|commands| commands.requeue(A, 1, &[held(4, 0)]));
    shard.configure(A, |it| (it.max_priority, it.order) = (Some(1), Some(Order::Lifo)));
    assert_eq!(shard.get(2), [7, 4]);
    shard.configure(A, |_| {});
    assert_eq!(shard.get(9), [1, 3, 5]);
}

#[test]
fn a_quorum_queue_ranks_none_as_four_and_a_new_leader_marks_only_what_was_delivered() {
    let mut shard = Shard::with(A, |it| it.queue_type = Some(QueueType::Quorum));
    shard.put(A, &[Some(3), None, Some(4), Some(31), Some(200)].map(with_priority));
    assert_eq!(shard.get(9), [4, 5, 2, 3, 1]);
    shard.change_leader();
    let queue = shard.machine.queue(A).unwrap();
    shard.dispatcher.claim(queue, key(1), held(5, 0), false);
    assert_eq!(shard.dispatcher.orphans(queue, 9), [held(4, 0)]);
}

#[test]
fn lifo_finds_what_was_left_under_newer_messages() {
    let mut shard = Shard::with(A, |it| it.order = Some(Order::Lifo));
    for round in 1..=70 {
        shard.put(A, &["a", "b"].map(message));
        assert_eq!(shard.get(1), [round * 2]);
        shard.write(|commands| commands.accept(A, &[round * 2]));
    }
    assert!(shard.get(99).into_iter().eq((0..70).rev().map(|round| round * 2 + 1)));
}

#[test]
fn the_lower_ttl_counts_at_the_head_and_never_while_held() {
    let mut shard = Shard::with(A, |it| it.message_ttl = Some(100));
    shard.put(A, &[None, Some(10), Some(500)].map(|ttl| annotated("m", |it| it.ttl = ttl)));
    assert_eq!(shard.get(1), [1]);
    assert_eq!(shard.enforce().deadline, Some(1010));
    shard.time = 1100;
    assert!(shard.get(1).is_empty());
    assert_eq!(shard.enforce().expired, [2, 3]);
    shard.time = 5;
    shard.change_leader();
    assert_eq!(shard.enforce().expired, [1], "time does not run back");
    assert!(shard.kept.is_empty());
}

#[test]
fn a_ttl_of_zero_lets_a_message_go_only_to_a_consumer_that_has_room() {
    let mut shard = Shard::with(A, |it| it.message_ttl = Some(0));
    attach(&mut shard, 1, 0);
    shard.put(A, &["a", "b"].map(message));
    shard.time += 5;
    assert_eq!(dispatch(&mut shard), [(1, 1, 0)]);
    assert_eq!(shard.enforce().expired, [2]);
}

#[test]
fn a_ttl_of_zero_lets_a_message_be_read_for_a_consumer_that_has_room() {
    let mut shard = Shard::with(A, |it| (it.delay, it.message_ttl) = (Some(50), Some(0)));
    attach(&mut shard, 1, 0);
    shard.put(A, &["a", "b"].map(message));
    shard.time = 1050;
    shard.dispatcher.advance(shard.time);
    assert!(shard.dispatcher.dispatch(shard.machine.queue(A).unwrap(), |_| None, &mut Vec::new()).is_some());
    let found = shard.enforce();
    assert!(found.is_empty());
    assert_eq!(found.deadline, Some(2050));
    shard.time += 5;
    assert_eq!(dispatch(&mut shard), [(1, 1, 0)]);
    assert_eq!(shard.enforce().expired, [2]);
}

#[test]
fn the_first_ttl_dates_earlier_messages_and_a_removal_counts_in_its_term_only() {
    let mut shard = Shard::new();
    shard.put(A, &[message("a")]);
    shard.configure(A, |it| it.message_ttl = Some(10));
    shard.dispatcher.advance(1010);
    let found = shard.dispatcher.enforce(shard.machine.queue(A).unwrap());
    shard.change_leader();
    shard.write(|commands| commands.enforce(A, 1, &found));
    assert_eq!((found.expired, shard.bodies(A).len()), (vec![1], 1));
}

#[test]
fn a_message_waits_for_the_delay_of_its_queue_and_counts_towards_its_length() {
    let mut shard = Shard::with(A, |it| (it.delay, it.message_ttl, it.max_length) = (Some(50), Some(10), Some(1)));
    shard.put(A, &["a", "b"].map(message));
    shard.time = 1049;
    assert!(shard.get(1).is_empty());
    let found = shard.enforce();
    assert_eq!((found.dropped, found.deadline), (vec![1], Some(1050)));
    shard.time = 1050;
    assert_eq!(shard.get(2), [2]);
}

#[test]
fn a_longer_delay_does_not_hold_earlier_messages_until_they_expire() {
    let mut shard = Shard::new();
    for delay in [None, Some(50), Some(500)] {
        shard.configure(A, |it| (it.delay, it.message_ttl) = (delay, Some(10)));
        shard.put(A, &[message("m")]);
    }
    for (time, number, deadline) in [(1000, 1, Some(1050)), (1050, 2, Some(1500)), (1500, 3, None)] {
        shard.time = time;
        shard.change_leader();
        assert_eq!(shard.get(3), [number]);
        assert_eq!(shard.enforce().deadline, deadline);
        shard.write(|commands| commands.accept(A, &[number]));
    }
}

#[test]
fn delay_and_time_to_live_go_by_the_right_time_after_a_rewind() {
    let mut shard = Shard::with(A, |it| (it.delay, it.message_ttl) = (Some(50), Some(10)));
    shard.time = 3_600_000;
    shard.put(A, &[message("stamped ahead")]);
    shard.time = 2000;
    shard.write(|commands| commands.rewind(2, 2000));
    assert_eq!(shard.machine.now(0), 3_600_000, "that is of another term");
    shard.write(|commands| commands.rewind(1, 1500));
    assert_eq!(shard.machine.now(0), 2000, "the entry's stamp is later");
    assert_eq!(shard.restored(&[0], 0, &[shard.log.len()]).machine.now(0), 2000);
    shard.put(A, &[message("new")]);
    shard.time = 2049;
    assert!(shard.get(1).is_empty());
    shard.time = 2050;
    assert_eq!(shard.get(1), [1]);
    assert_eq!(shard.enforce().deadline, Some(2060));
}

#[test]
fn drop_head_counts_the_bodies_of_ready_messages() {
    let mut shard = Shard::with(A, |it| it.max_length_bytes = Some(5));
    shard.put(A, &["held", "a", "bb", "ccc"].map(message));
    assert_eq!(shard.get(1), [1]);
    assert_eq!(shard.enforce().dropped, [2]);
    shard.write(|commands| commands.requeue(A, 1, &[held(1, 0)]));
    assert_eq!(shard.enforce().dropped, [1]);
    assert_eq!(shard.bodies(A), ["bb", "ccc"]);
}

#[test]
fn a_refused_publish_stays_refused_and_what_is_held_takes_no_room() {
    let mut shard = Shard::with(A, room_for_one);
    let full = [CommandResult::Full { queue: A, ordinals: Numbers::of(&[1]) }];
    assert_eq!(shard.put(A, &["a", "b"].map(message)), full);
    assert_eq!(shard.get(1), [1]);
    assert!(!shard.enforce().is_empty());
    assert_eq!(shard.put(A, &["c", "d"].map(message)), full);
    assert_eq!(shard.bodies(A), ["a", "c"]);
    shard.write(|commands| commands.accept(A, &[1, 2]));
    assert_eq!(shard.restored(&[1], 0, &[5]).bodies(A).len(), 4, "the tail of a backup refuses nothing");
    assert_eq!(shard.apply(shard.log[1].1.clone()), full);
    assert_eq!(shard.put(A, &["e", "f"].map(message)), full);
}

#[test]
fn a_restored_queue_keeps_its_messages_under_the_lower_limit_of_an_earlier_catalogue() {
    for limits in [(Some(1), None), (None, Some(1))] {
        let mut shard = Shard::with(A, |it| it.max_length = Some(100));
        shard.put(A, &["a", "b", "c"].map(message));
        let mut earlier = config(1 << 20);
        (earlier.attributes.max_length, earlier.attributes.max_length_bytes) = limits;
        if let Some(entry) = end_of_restore(&shard.machine, 2, &[(A, earlier.clone())]) {
            shard.apply(entry.repeat(2).into());
        }
        shard.write(|commands| commands.configure(A, &earlier, None));
        let _ = shard.enforce();
        assert_eq!(shard.bodies(A), ["a", "b", "c"]);
    }
}

#[test]
fn a_restored_queue_keeps_its_surplus_until_it_drains() {
    for limits in [(Some(1), None), (None, Some(1))] {
        let mut shard = Shard::with(A, |it| (it.max_length, it.max_length_bytes) = limits);
        shard.put(A, &[message("a")]);
        assert_eq!(end_of_restore(&shard.machine, 2, &[]), None);
        assert_eq!(shard.get(1), [1]);
        shard.put(A, &[message("b")]);
        shard.write(|commands| commands.accept(A, &[2]));
        shard.put(A, &[message("c")]);

        let mut shard = shard.restored(&[2], 0, &[5]);
        shard.end_restore();
        shard.put(A, &[message("d")]);
        assert!(shard.enforce().is_empty());
        shard.put(A, &[message("e")]);
        assert_eq!(shard.enforce().dropped, [1]);
        assert!(shard.enforce().is_empty(), "one drop leads to no other");
        shard.write(|commands| commands.accept(A, &[2, 3, 4, 5]));
        shard.put(A, &["f", "g"].map(message));
        assert_eq!(shard.enforce().dropped, [6]);
    }
}

#[test]
fn what_was_held_leaves_room_in_a_restored_queue_that_refuses_publishes() {
    let mut shard = Shard::with(A, room_for_one);
    shard.put(A, &[message("a")]);
    assert_eq!(shard.get(1), [1]);
    assert!(!shard.enforce().is_empty());
    shard.put(A, &[message("b")]);

    let mut shard = shard.restored(&[4], 0, &[4]);
    shard.end_restore();
    assert!(!shard.enforce().is_empty(), "nothing is held any more");
    shard.put(A, &["c", "d"].map(message));
    assert_eq!(shard.bodies(A), ["a", "b", "c"]);
}

#[test]
fn what_follows_a_refused_message_in_its_entry_is_found() {
    let mut shard = Shard::with(A, |it| (it.max_length_bytes, it.overflow) = (Some(2), Some(Overflow::RejectPublish)));
    shard.put(A, &["a", "large", "b"].map(message));
    shard.write(|_| {});
    assert_eq!(shard.bodies(A), ["a", "b"]);
}

#[test]
fn only_failures_count_against_the_delivery_limit_and_each_once() {
    let mut shard = Shard::with(A, |it| it.delivery_limit = Some(1));
    shard.put(A, &[message("a")]);
    shard.write(|commands| {
        commands.requeue(A, 1, &[held(1, 0)]);
        commands.take_back(A, 0, &[held(1, 1)], 1);
        commands.fail(A, 1, &[held(1, 2); 2], None);
        commands.fail(A, 1, &[held(1, 3)], Some(9));
    });
    attach(&mut shard, 1, 0);
    assert_eq!(dispatch(&mut shard), [(1, 1, 1)]);
    shard.write(|commands| commands.fail(A, 1, &[held(1, 3)], None));
    assert!(shard.bodies(A).is_empty());
}

#[test]
fn one_consumer_is_active_and_the_next_waits_for_what_that_holds() {
    let mut shard = Shard::with(A, |it| it.single_active_consumer = Some(true));
    shard.put(A, &["a", "b", "c"].map(message));
    attach(&mut shard, 2, 0);
    attach(&mut shard, 1, 0);
    assert_eq!(dispatch(&mut shard), [(2, 1, 0)]);
    attach(&mut shard, 3, 5);
    assert!(dispatch(&mut shard).is_empty());
    shard.write(|commands| commands.accept(A, &[1]));
    assert_eq!(dispatch(&mut shard), [(3, 2, 0)]);
    shard.dispatcher.detach(key(3));
    assert!(dispatch(&mut shard).is_empty());
    shard.time = shard.enforce().deadline.unwrap();
    assert_eq!(dispatch(&mut shard), [(2, 3, 0)]);
}

#[test]
fn a_purge_makes_no_dead_letters_and_goes_on_where_rules_come_meanwhile() {
    let mut shard = Shard::new();
    shard.put(A, &["a", "b", "c"].map(message));
    assert_eq!(shard.dispatcher.purge(shard.machine.queue(A).unwrap(), 0, 2, 1).0, [1]);
    shard.configure(A, at_least_once);
    assert_eq!(shard.dispatcher.purge(shard.machine.queue(A).unwrap(), 2, 2, 1).0, [2]);
    assert_eq!(shard.get(9), [3]);
    shard.write(|commands| commands.accept(A, &[1, 2]));
    assert_eq!(shard.machine.outbound(), 0);
}

#[test]
fn the_tail_of_a_backup_configures_a_queue_only_as_the_restored_catalogue_has_it() {
    let mut shard = Shard::with(A, |it| it.message_ttl = Some(10));
    shard.configure(A, |it| it.max_priority = Some(5));
    shard.put(A, &[with_priority(None)]);
    shard.configure(A, |it| it.message_ttl = Some(1));
    shard.put(A, &[with_priority(Some(5))]);
    let attributes = QueueAttributes { max_priority: Some(5), ..QueueAttributes::default() };
    let mut restored = shard.restored_with(&[1], 0, &[shard.log.len()], Some(&attributes));
    restored.time += 100;
    assert!(restored.enforce().expired.is_empty());
    assert_eq!(restored.get(2), [2, 1]);
}
