//! The steps of a transaction in one shard.

use TransactionState::{Aborted, Committed, Finished, Refused};

use crate::*;

const HOME: ShardAddress = ShardAddress { shard: 0, queue: A };

fn part(number: u64, to: QueueId, bodies: &[&str]) -> Part {
    Part {
        publishes: bodies.iter().map(|body| Publish::new(vec![to.into()], &message(body))).collect(),
        settlements: vec![Settle { queue: A, held: held(number, 0), settlement: Settlement::Accept }],
    }
}

fn state(shard: &mut Shard, write: impl FnOnce(&mut CommandWriter)) -> TransactionState {
    let Some(CommandResult::Transaction { state, .. }) = shard.write(write).pop() else { panic!("no state") };
    state
}

#[test]
fn a_transaction_of_one_shard_is_whole_or_nothing_in_one_entry() {
    let mut shard = Shard::with(B, room_for_one);
    shard.put(A, &[message("a")]);
    shard.write(|commands| commands.delete(C));
    for (part, then) in [
        (part(1, B, &["x", "y"]), Refused(Obstacle::Full(B))),
        (part(1, C, &["x"]), Refused(Obstacle::Gone(C))),
        (part(2, B, &["x"]), Refused(Obstacle::NotHeld(A))),
        (part(1, B, &["z"]), Finished),
    ] {
        assert_eq!(state(&mut shard, |commands| commands.commit(transaction(1), &part)), then);
    }
    assert!(shard.bodies(A).is_empty() && shard.bodies(B) == ["z"]);
}

#[test]
fn a_transaction_that_settles_a_message_twice_is_refused() {
    let (mut shard, mut twice) = (Shard::new(), part(1, B, &["x", "x"]));
    twice.settlements.extend_from_within(..);
    shard.put(A, &[message("a")]);
    let refused = Refused(Obstacle::NotHeld(A));
    assert_eq!(state(&mut shard, |commands| commands.commit(transaction(1), &twice)), refused);
    assert_eq!(state(&mut shard, |commands| commands.prepare(transaction(2), HOME, &twice)), refused);
    assert!(shard.get(9) == [1] && shard.bodies(B).is_empty());
}

#[test]
fn what_happens_to_a_locked_message_takes_effect_on_abort() {
    let mut shard = Shard::new();
    shard.put(A, &["a", "b"].map(message));
    assert_eq!(shard.get(2), [1, 2]);
    shard.write(|commands| {
        (1..=2).for_each(|number| commands.prepare(transaction(number), HOME, &part(number, B, &["x"])));
        commands.requeue(A, 1, &[held(1, 0)]);
        commands.accept(A, &[2]);
    });
    shard.configure(A, |it| it.max_length = Some(0));
    assert!(shard.get(1).is_empty() && shard.enforce().is_empty() && shard.bodies(A) == ["a", "b"]);
    assert!(shard.dispatcher.purge(shard.machine.queue(A).unwrap(), 0, 9, 9).0.is_empty());
    shard.write(|commands| (1..=2).for_each(|number| commands.abort(transaction(number))));
    assert!(shard.get(9) == [1] && shard.bodies(A) == ["a"] && shard.bodies(B).is_empty());
}

#[test]
fn a_queue_is_not_empty_while_messages_are_prepared_for_it() {
    let (mut shard, only) = (Shard::new(), DeleteIf { empty: true, term: None });
    let (committed, aborted) = (part(1, B, &["x", "y"]), part(2, C, &["z"]));
    shard.put(A, &["a", "b"].map(message));
    shard.write(|commands| {
        commands.create(B);
        commands.prepare(transaction(1), HOME, &committed);
        commands.prepare(transaction(2), HOME, &aborted);
    });
    shard.write(|commands| [B, C].into_iter().for_each(|queue| commands.delete_if(queue, only)));
    assert_eq!([B, C].map(|queue| shard.machine.remaining_in(queue)), [2, 1]);
    shard.write(|commands| {
        commands.decide(transaction(1), &[], &committed.publishes);
        commands.abort(transaction(2));
        commands.delete_if(C, only);
    });
    assert!(shard.bodies(B) == ["x", "y"] && shard.machine.is_gone(C));
}

#[test]
fn a_transaction_that_is_finished_after_a_restore_drops_nothing_that_was_held() {
    for limits in [(Some(1), None), (None, Some(1))] {
        let mut shard = Shard::with(A, |it| (it.max_length, it.max_length_bytes) = limits);
        shard.put(A, &[message("a")]);
        assert_eq!(shard.get(1), [1]);
        let (id, part) = (transaction(1), Part { settlements: Vec::new(), ..part(1, A, &["b"]) });
        shard.write(|commands| commands.prepare(id, HOME, &part));

        let mut shard = shard.restored(&[2], 0, &[3]);
        shard.end_restore();
        shard.write(|commands| commands.decide(id, &[], &part.publishes));
        assert!(shard.enforce().is_empty());
        assert_eq!(shard.bodies(A), ["a", "b"]);
    }
}

#[test]
fn a_restore_has_no_dead_letter_of_a_transaction_that_it_aborts() {
    let (mut home, mut target) = (Shard::with(A, at_least_once), Shard::with(B, |_| {}));
    let (id, part) = (transaction(1), Part { settlements: Vec::new(), ..part(1, A, &["a"]) });
    let vote = Step { address: ShardAddress { shard: 2, queue: C }, entry: 1 };
    home.write(|commands| commands.prepare(id, HOME, &part));
    home.write(|commands| commands.decide(id, &[vote], &part.publishes));
    home.write(|commands| commands.discard(A, &[1]));
    let routes = home.routes(A, 0, &[B.into()]).unwrap();
    home.write(|commands| commands.route(routes));
    let shipment = home.shipment(home.machine.flows().next().unwrap());
    target.write(|commands| {
        commands.pending_at(0, 4);
        commands.forward(&shipment);
    });

    // The third shard ends before its vote.
    let (cuts, ends) = ([1, 1, 1], [5, 2, 1]);
    assert!(home.restored(&cuts, 0, &ends).bodies(A).is_empty());
    assert!(target.restored(&cuts, 1, &ends).bodies(B).is_empty());
    assert_eq!(target.restored(&[5, 1, 1], 1, &[5, 2, 2]).bodies(B), ["a"], "an earlier dead letter is kept");
}

#[test]
fn the_first_decision_holds() {
    let (mut shard, part) = (Shard::new(), Part::default());
    let [early, late, committed] = [1, 2, 3].map(transaction);
    shard.write(|commands| commands.abort(early));
    assert_eq!(state(&mut shard, |commands| commands.prepare(early, HOME, &part)), Aborted);
    shard.write(|commands| [late, committed].into_iter().for_each(|id| commands.prepare(id, HOME, &part)));
    shard.write(|commands| commands.abort(late));
    assert_eq!(state(&mut shard, |commands| commands.decide(late, &[], &[])), Aborted);
    shard.write(|commands| commands.decide(committed, &[], &[]));
    assert!(matches!(state(&mut shard, |commands| commands.abort(committed)), Committed(_)));
}

#[test]
fn a_home_without_messages_is_needed_until_it_forgets_its_decision() {
    let (mut shard, id) = (Shard::new(), transaction(1));
    shard.write(|commands| commands.prepare(id, HOME, &Part::default()));
    shard.write(|commands| commands.create(A));
    assert_eq!(shard.machine.remaining(), 1, "it has an empty queue");
    shard.write(|commands| [A, B, C].into_iter().for_each(|queue| commands.delete(queue)));
    assert_eq!(shard.machine.remaining(), 1);
    shard.write(|commands| commands.decide(id, &[], &[]));
    assert_eq!(shard.machine.remaining(), 1);
    shard.write(|commands| commands.forget(id));
    assert_eq!(shard.machine.remaining(), 0);
}
