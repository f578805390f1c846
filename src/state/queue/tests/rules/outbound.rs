//! Dead letters and delayed messages between two shards.

use crate::*;

fn with_dead_letters() -> Shard {
    let mut source = Shard::with(A, at_least_once);
    source.put(A, &["a", "b"].map(message));
    source.write(|commands| commands.discard(A, &[1, 2]));
    source
}

fn route(source: &mut Shard, to: &[Target]) {
    let routes = source.routes(A, 0, to).unwrap();
    source.write(|commands| {
        commands.skip_sequences();
        (0..2).for_each(|_| commands.route(routes.clone()));
    });
}

fn send(source: &Shard, target: &mut Shard, queue: QueueId) -> Receipt {
    let shipment = source.shipment(source.machine.flows().find(|flow| flow.queue() == queue).unwrap());
    let Some(CommandResult::Forwarded(receipt)) = target.write(|commands| commands.forward(&shipment)).pop() else {
        panic!("no receipt")
    };
    receipt
}

fn forward(source: &mut Shard, target: &mut Shard, queue: QueueId) {
    let receipt = send(source, target, queue);
    source.write(|commands| commands.complete(receipt));
}

fn readdress(source: &mut Shard, exchange: &str, key: Option<&str>) {
    source.configure(A, |it| {
        at_least_once(it);
        (it.dead_letter_exchange, it.dead_letter_routing_key) = (Some(exchange.into()), key.map(Into::into));
    });
}

fn addresses(target: &Shard, queue: QueueId) -> Vec<String> {
    let messages = target.messages(queue);
    messages.iter().map(|(_, it)| format!("{} {}", it.exchange.as_str(), it.routing_key.as_str())).collect()
}

#[test]
fn dead_letters_go_out_with_the_exchange_and_key_that_routed_them() {
    let (mut source, mut target) = (with_dead_letters(), Shard::new());
    route(&mut source, &[B.into()]);
    // Epochs whose letters have arrived take no room.
    for number in 3..80 {
        readdress(&mut source, "dlx", Some(&number.to_string()));
        source.put(A, &[message("c")]);
        source.write(|commands| commands.discard(A, &[number]));
        if number == 3 {
            route(&mut source, &[B.into()]);
        } else {
            route(&mut source, &[C.into()]);
            forward(&mut source, &mut target, C);
        }
    }
    source.machine = ShardMachine::restore(&mut Reader::new(saved(&source.machine)), None).unwrap();
    forward(&mut source, &mut target, B);
    assert_eq!(addresses(&target, B), ["dlx q", "dlx q", "dlx 3"]);
}

#[test]
fn routes_from_before_a_change_of_the_exchange_have_no_effect() {
    let (mut source, mut target) = (with_dead_letters(), Shard::new());
    let stale = source.routes(A, 0, &[B.into()]).unwrap();
    readdress(&mut source, "new", None);
    source.write(|commands| commands.route(stale));
    assert_eq!(source.machine.flows().count(), 0);
    let incarnation = Incarnation { cluster: ClusterTag::of("c"), shard: 0 };
    let mut router = source.read(source.machine.due(A, source.time).unwrap()).into_router(incarnation);
    assert_eq!(router.next_message().unwrap().0.exchange.as_str(), "new");
    route(&mut source, &[C.into()]);
    forward(&mut source, &mut target, C);
    assert_eq!(addresses(&target, C), ["new q", "new q"]);
}

#[test]
fn a_refused_dead_letter_keeps_its_exchange_and_key_only_where_it_keeps_its_target() {
    let both = [B, C].map(Target::from);
    for (targets, address) in [(&both[..], "dlx q"), (&both[..1], "new key")] {
        let (mut source, mut target) = (with_dead_letters(), Shard::with(B, room_for_one));
        route(&mut source, targets);
        targets.iter().for_each(|to| forward(&mut source, &mut target, to.queue));
        target.write(|commands| commands.accept(B, &[1]));
        readdress(&mut source, "new", Some("key"));
        source.time += 30_000;
        route(&mut source, &[B.into()]);
        forward(&mut source, &mut target, B);
        assert_eq!(addresses(&target, B), [address]);
    }
}

#[test]
fn dead_letters_outlive_their_queue_and_one_target_does_not_wait_for_another() {
    let (mut source, mut target) = (with_dead_letters(), Shard::new());
    source.write(|commands| commands.delete(A));
    route(&mut source, &[B.into(), C.into()]);
    forward(&mut source, &mut target, C);
    assert_eq!(target.bodies(C), ["a", "b"]);
    target.write(|commands| commands.delete(B));
    forward(&mut source, &mut target, B);
    assert_eq!((source.dropped, source.machine.outbound(), source.kept.len()), (2, 0, 0));
}

#[test]
fn a_target_tells_new_dead_letters_from_repeated_ones_after_their_source_was_brought_back() {
    let mut target = Shard::new();
    // Both sources have the same history up to the first routes.
    for (time, body) in [(2000, "forgotten"), (3000, "new")] {
        let mut source = with_dead_letters();
        route(&mut source, &[B.into()]);
        source.time = time;
        source.put(A, &[message(body)]);
        source.write(|commands| commands.discard(A, &[3]));
        route(&mut source, &[B.into()]);
        forward(&mut source, &mut target, B);
    }
    assert_eq!(target.bodies(B), ["a", "b", "forgotten", "new"]);
}

#[test]
fn a_refusal_is_learnt_again_and_retried_for_that_target_alone() {
    let (mut source, mut target) = (with_dead_letters(), Shard::with(B, room_for_one));
    route(&mut source, &[B.into(), C.into()]);
    let receipt = send(&source, &mut target, B);
    target.write(|commands| commands.accept(B, &[1]));
    target.machine =
        ShardMachine::restore(&mut Reader::new(begin_anew(saved(&target.machine)).unwrap()), None).unwrap();
    target.follower = ShardMachine::restore(&mut Reader::new(saved(&target.machine)), None).unwrap();
    target.sequence = 0;
    assert_eq!(send(&source, &mut target, B), receipt);
    [B, C].into_iter().for_each(|queue| forward(&mut source, &mut target, queue));
    assert!(source.machine.scheduled().eq([(A, 31_000)]));
    source.time = 31_000;
    route(&mut source, &[B.into(), C.into()]);
    forward(&mut source, &mut target, B);
    assert!(target.bodies(B) == ["b"] && source.kept.is_empty());
}

#[test]
fn an_unroutable_dead_letter_is_kept_only_while_its_queue_says_at_least_once() {
    let mut source = with_dead_letters();
    route(&mut source, &[]);
    assert_eq!((source.dropped, source.machine.outbound()), (0, 2));
    source.time += 30_000;
    source.configure(A, |_| {});
    route(&mut source, &[]);
    assert_eq!((source.dropped, source.kept.len()), (2, 0));
}

#[test]
fn a_queue_is_not_empty_until_the_dead_letters_that_it_keeps_have_arrived() {
    let (mut source, mut target) = (with_dead_letters(), Shard::new());
    let stays = |shard: &mut Shard| {
        shard.write(|commands| commands.delete_if(A, DeleteIf { empty: true, term: None }));
        shard.machine.queue(A).is_some()
    };
    route(&mut source, &[]);
    assert_eq!((source.bodies(A).len(), source.machine.kept_dead_letters(A)), (0, 2));
    assert!(stays(&mut source), "they have no route");
    source.time += 30_000;
    route(&mut source, &[B.into()]);
    assert!(stays(&mut source), "they are on their way");
    forward(&mut source, &mut target, B);
    assert!(!stays(&mut source));
}

#[test]
fn after_a_rewind_dead_letters_stay_due_and_retries_wait_for_what_they_had_left() {
    let (mut source, mut target) = (Shard::with(A, at_least_once), Shard::new());
    source.time = 3_600_000;
    source.put(A, &["retried", "a", "b"].map(message));
    source.write(|commands| commands.discard(A, &[1]));
    route(&mut source, &[]);
    source.write(|commands| commands.discard(A, &[2, 3]));
    source.time = 2000;
    source.write(|commands| commands.rewind(1, 2000));
    assert!(source.machine.scheduled().eq([(A, 0)]));
    route(&mut source, &[B.into()]);
    forward(&mut source, &mut target, B);
    assert_eq!(target.bodies(B), ["a", "b"]);
    assert!(source.machine.scheduled().eq([(A, 32_000)]));
}

#[test]
fn reject_publish_dlx_refuses_and_dead_letters() {
    let mut source = Shard::with(A, |it| {
        at_least_once(it);
        (it.max_length, it.overflow) = (Some(1), Some(Overflow::RejectPublishDlx));
    });
    assert_eq!(source.put(A, &["a", "b"].map(message)).len(), 1);
    let mut target = Shard::new();
    route(&mut source, &[B.into()]);
    forward(&mut source, &mut target, B);
    let (_, letter) = target.messages(B).remove(0);
    assert_eq!((letter.body, letter.annotations.unwrap().deaths[0].reason), ("b".into(), DeathReason::MaxLength));
}

#[test]
fn a_full_target_dead_letters_only_what_its_source_does_not_retry() {
    let mut source = with_dead_letters();
    route(&mut source, &[B.into()]);
    // A queue without `at-least-once` shares the flow.
    source.configure(C, |it| it.dead_letter_exchange = Some("dlx".into()));
    source.put(C, &[message("c")]);
    source.write(|commands| commands.discard(C, &[1]));
    let routes = source.routes(C, 0, &[B.into()]).unwrap();
    source.write(|commands| commands.route(routes));
    let mut target = Shard::with(B, |it| {
        it.dead_letter_exchange = Some("dlx".into());
        (it.max_length, it.overflow) = (Some(1), Some(Overflow::RejectPublishDlx));
    });
    forward(&mut source, &mut target, B);
    assert_eq!((source.machine.kept_dead_letters(A), source.dropped, target.machine.outbound()), (1, 0, 1));
    target.write(|commands| commands.accept(B, &[1]));
    source.time += 30_000;
    route(&mut source, &[B.into()]);
    forward(&mut source, &mut target, B);
    assert!(target.bodies(B) == ["b"] && source.kept.is_empty());
}

#[test]
fn a_full_target_dead_letters_what_its_source_has_stopped_retrying() {
    let mut source = with_dead_letters();
    route(&mut source, &[B.into()]);
    source.configure(A, |_| {});
    let mut target = Shard::with(B, |it| {
        it.dead_letter_exchange = Some("dlx".into());
        (it.max_length, it.overflow) = (Some(1), Some(Overflow::RejectPublishDlx));
    });
    forward(&mut source, &mut target, B);
    assert_eq!((source.machine.outbound(), source.dropped, target.machine.outbound()), (0, 0, 1));
}

#[test]
fn delayed_messages_go_out_when_due_and_are_deleted_with_their_queue() {
    let (mut source, mut target) = (Shard::new(), Shard::new());
    let messages = [("year", u64::MAX), ("c", 20), ("a", 10), ("b", 10)];
    source.put(
        Target { queue: A, is_delayed: true },
        &messages.map(|(body, delay)| annotated(body, |it| it.delay = Some(delay))),
    );
    assert!(source.machine.due(A, 1009).is_none());
    source.time = 1020;
    source.write(|commands| commands.create(A));
    assert!(source.machine.due(A, 1009).is_none(), "a stamp that is ahead releases nothing");
    assert!(!source.machine.has_unrouted(1020, 1009) && source.machine.has_unrouted(0, 1010));
    route(&mut source, &[B.into()]);
    assert!(source.bodies(A) == ["year"] && source.machine.scheduled().eq([(A, 1000 + MAX_DELAY)]));
    source.write(|commands| commands.delete(A));
    assert!(source.has_outbound, "a backup may wait for them");
    forward(&mut source, &mut target, B);
    assert_eq!(target.bodies(B), ["a", "b", "c"]);
    assert_eq!(target.messages(B)[0].1, annotated("a", |it| it.was_delayed = true));
    assert_eq!((source.machine.scheduled().count(), source.kept.len()), (0, 0));
}

#[test]
fn a_large_expiry_goes_out_in_few_bounded_batches_and_in_order() {
    let mut source = Shard::with(A, |it| {
        at_least_once(it);
        it.message_ttl = Some(0);
    });
    let (mut target, mut batches) = (Shard::new(), 0);
    let bodies: Vec<String> = (0..21_000).map(|number| number.to_string()).collect();
    source.put(A, &bodies.iter().map(|body| message(body)).collect::<Vec<_>>());
    assert_eq!([(); 2].map(|()| source.enforce().expired.len()), [20_000, 1000]);
    while source.machine.outbound() > 0 {
        route(&mut source, &[B.into()]);
        forward(&mut source, &mut target, B);
        batches += 1;
    }
    let last = decode_message(target.open(2).message(B, 20_999 - 2 * 8192).unwrap().clone()).unwrap();
    assert_eq!((batches, target.machine.queue(B).unwrap().len(), last.body), (3, 21_000, "20999".into()));
}

#[test]
fn a_restored_log_that_lacks_a_late_dead_letter_gives_no_message_a_lower_offset() {
    let (mut source, mut target) = (with_dead_letters(), Shard::new());
    target.put(LOG, &[message("before")]);
    route(&mut source, &[LOG.into()]);
    let shipment = source.shipment(source.machine.flows().next().unwrap());
    target.write(|commands| {
        commands.put(&[LOG.into()], &message("ahead"));
        commands.pending_at(0, 3);
        commands.forward(&shipment);
        commands.put(&[LOG.into()], &message("behind"));
    });

    let restored = target.restored(&[3, 1], 1, &[4, 2]);
    assert_eq!(restored.bodies(LOG), ["before", "ahead", "behind"]);
    let offsets: Vec<u64> = restored.messages(LOG).into_iter().map(|(offset, _)| offset).collect();
    assert_eq!(offsets, [1, SKIPPED_TO.start() + 1, SKIPPED_TO.start() + 2]);
}

#[test]
fn a_backup_can_wait_for_the_present_dead_letters_and_not_for_later_ones() {
    let (mut source, mut target) = (with_dead_letters(), Shard::new());
    let (before, died_by) = (source.machine.last_sequence(), source.machine.now(0));
    assert!(source.machine.has_unrouted(died_by, 0));
    source.write(|commands| commands.delete(A));

    route(&mut source, &[B.into()]);
    let after = source.machine.last_sequence();
    assert!(!source.machine.has_unrouted(died_by, 0));
    assert!(source.machine.has_pending_upto(after) && !source.machine.has_pending_upto(before));
    assert!(source.machine.dead_letter_sources().eq([A]));
    forward(&mut source, &mut target, B);
    assert!(!source.machine.has_pending_upto(after));
    assert_eq!(source.machine.dead_letter_sources().count(), 0);
}

#[test]
fn a_letter_that_waits_for_a_retry_is_not_unrouted_and_has_not_arrived() {
    let mut source = with_dead_letters();
    route(&mut source, &[]);
    assert!(!source.machine.has_unrouted(source.machine.now(0), u64::MAX));
    assert!(source.machine.dead_letter_sources().eq([A]));
}
