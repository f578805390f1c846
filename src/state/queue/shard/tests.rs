use std::{sync::mpsc, thread, time::Duration};

use bytes::BytesMut;
use ferrymq_wire::Write;

use super::*;
use crate::{
    CommandWriter, Request, encode_request,
    fixture::{Losing, message, restored, written},
    open_pages::OPEN_PAGES,
};

const QUEUE: QueueId = QueueId::MIN;
const TERM: u64 = 4;

struct Shard {
    machine: ShardMachine,
    log: Vec<Bytes>,
}

impl Shard {
    fn new() -> Self {
        Self { machine: ShardMachine::default(), log: Vec::new() }
    }

    fn apply(&mut self, entry: Bytes) -> Effects {
        self.answered(entry).0
    }

    fn outcomes(&mut self, entry: Bytes) -> Vec<Outcome> {
        crate::decode_outcomes(self.answered(entry).1).unwrap()
    }

    fn answered(&mut self, entry: Bytes) -> (Effects, Bytes) {
        let mut effects = Effects::default();
        let at = EntryMetadata { entry: self.log.len() as u64, term: TERM, time: 5 };
        let answer = self.machine.apply(at, entry.clone(), &mut effects);
        self.log.push(entry);
        (effects, answer)
    }

    fn write(&mut self, write: impl FnOnce(&mut CommandWriter)) -> Effects {
        let sequence = self.log.len() as u64 + 1;
        self.apply(entry([(sequence, write)]))
    }

    fn body(&self, number: u64) -> Option<String> {
        let place = self.machine.queue(QUEUE)?.place(number)?;
        let opened = self.machine.open(place.entry, self.log[place.entry as usize].clone());
        let message = crate::decode_message(opened.message(QUEUE, place.ordinal)?.clone()).unwrap();
        Some(String::from_utf8(message.body.to_vec()).unwrap())
    }
}

fn entry<W: FnOnce(&mut CommandWriter)>(requests: impl IntoIterator<Item = (u64, W)>) -> Bytes {
    let mut out = BytesMut::new();
    for (sequence, write) in requests {
        let mut writer = CommandWriter::default();
        write(&mut writer);
        encode_request(&Request { node: 1, session: 1, sequence, commands: writer.take() }, &mut out);
    }
    out.freeze()
}

fn put(text: &'static str) -> impl FnOnce(&mut CommandWriter) {
    move |commands| commands.enqueue(QUEUE, &message(text))
}

#[test]
fn a_request_that_comes_twice_takes_effect_once_and_what_follows_is_found() {
    let mut shard = Shard::new();
    shard.apply(entry([(1, put("a"))]));
    shard.apply(entry([(1, put("a")), (2, put("b")), (2, put("b")), (3, put("c"))]));
    assert_eq!(shard.machine.queue(QUEUE).unwrap().len(), 3);
    assert_eq!(["a", "b", "c"], [1, 2, 3].map(|number| shard.body(number).unwrap()).each_ref().map(String::as_str));
    shard.machine = restored(&shard.machine);
    assert_eq!(shard.body(3).as_deref(), Some("c"));
}

#[test]
fn a_shard_in_the_place_of_another_has_its_messages_and_takes_what_nodes_send_to_it_from_the_first_on() {
    let mut shard = Shard::new();
    shard.apply(entry([(1, put("a")), (2, put("b"))]));
    let state = crate::begin_anew(written(&shard.machine.save())).unwrap();
    shard.machine = ShardMachine::restore(&mut Reader::new(state), None).unwrap();
    assert_eq!(shard.outcomes(entry([(1, put("c"))])), [Outcome::Applied]);
    assert_eq!(["a", "b", "c"], [1, 2, 3].map(|number| shard.body(number).unwrap()).each_ref().map(String::as_str));
}

#[test]
fn a_message_that_comes_back_keeps_its_place_and_is_counted() {
    let mut shard = Shard::new();
    let effects = shard.write(put("m"));
    assert_eq!(effects.happened, [Effect::Enqueued { queue: QUEUE, first: 1, count: 1 }]);
    let held = [Unsettled { message: 1, returns: 0 }];
    let effects = shard.write(|commands| commands.requeue(QUEUE, 1, &held));
    assert_eq!(effects.happened, [Effect::Returned { queue: QUEUE, holding: held[0], node: 1 }]);
    shard.write(|commands| commands.requeue(QUEUE, 1, &held));
    assert_eq!(shard.machine.queue(QUEUE).unwrap().returns(1), 1);
}

#[test]
fn what_a_leader_takes_back_for_a_node_counts_in_its_own_term_only() {
    let mut shard = Shard::new();
    shard.write(put("m"));
    let held = [Unsettled { message: 1, returns: 0 }];
    let effects = shard.write(|commands| commands.take_back(QUEUE, 2, &held, TERM - 1));
    assert_eq!(effects.happened, [], "it was handed out anew by the leader that followed");
    let effects = shard.write(|commands| commands.take_back(QUEUE, 2, &held, TERM));
    assert_eq!(effects.happened, [Effect::Returned { queue: QUEUE, holding: held[0], node: 2 }]);
}

#[test]
fn what_is_settled_already_has_no_effect() {
    let mut shard = Shard::new();
    shard.write(put("m"));
    let effects = shard.write(|commands| commands.accept(QUEUE, &[1]));
    assert_eq!((effects.happened.len(), effects.freed), (1, vec![0]));
    assert_eq!(
        shard
            .write(|commands| commands.requeue(QUEUE, 1, &[1, 7].map(|message| Unsettled { message, returns: 0 })))
            .happened,
        []
    );
}

#[test]
fn an_entry_is_free_when_its_last_message_has_gone() {
    let mut shard = Shard::new();
    shard.write(|commands| ["a", "b", "c"].iter().for_each(|text| commands.enqueue(QUEUE, &message(text))));
    assert!(shard.machine.needs(0));
    let effects = shard.write(|commands| commands.accept(QUEUE, &[1, 2]));
    assert_eq!(effects.happened, [Effect::Removed { queue: QUEUE, first: 1, count: 2 }]);
    assert_eq!(effects.freed, Vec::<u64>::new());
    let kept = shard.machine.compact(0, shard.log[0].clone()).unwrap();
    assert!(kept.len() < shard.log[0].len());
    shard.log[0] = kept;
    assert_eq!(shard.body(3).as_deref(), Some("c"));
    assert_eq!(shard.write(|commands| commands.accept(QUEUE, &[3])).freed, [0]);
    assert!(!shard.machine.needs(0));
}

#[test]
fn an_entry_that_is_trimmed_as_it_is_read_gives_no_message_in_the_place_of_another() {
    let mut shard = Shard::new();
    shard.write(put("a"));
    shard.apply(entry([(1, put("a")), (2, put("b"))]));
    assert_eq!(shard.body(2).as_deref(), Some("b"));
    let place = shard.machine.queue(QUEUE).unwrap().place(2).unwrap();
    assert_eq!(shard.write(|commands| commands.trim(QUEUE, 2)).freed, [0, 1]);
    assert_eq!(shard.machine.open(place.entry, shard.log[1].clone()).message(QUEUE, place.ordinal), None);
}

#[test]
fn a_purge_spares_what_is_held() {
    let mut shard = Shard::new();
    shard.write(|commands| ["a", "b", "c"].iter().for_each(|text| commands.enqueue(QUEUE, &message(text))));
    shard.write(put("d"));
    let effects = shard.write(|commands| commands.purge(QUEUE, 3, &[2]));
    assert_eq!(effects.happened, [Effect::Purged { queue: QUEUE, upto: 3 }]);
    let queue = shard.machine.queue(QUEUE).unwrap();
    assert_eq!((queue.len(), queue.next(0), queue.next(3)), (2, Some(2), Some(4)));
}

#[test]
fn a_trimmed_log_lets_go_of_its_oldest_entries_and_its_numbers_stay() {
    let mut shard = Shard::new();
    for texts in [["a", "b"], ["c", "d"], ["e", "f"]] {
        shard.write(|commands| texts.iter().for_each(|text| commands.enqueue(QUEUE, &message(text))));
    }
    let effects = shard.write(|commands| commands.trim(QUEUE, 3));
    assert_eq!((effects.happened, effects.freed), (vec![Effect::Purged { queue: QUEUE, upto: 3 }], vec![0]));
    let kept = shard.machine.compact(1, shard.log[1].clone()).unwrap();
    shard.log[1] = kept;
    shard.machine = restored(&shard.machine);
    let log = shard.machine.queue(QUEUE).unwrap();
    assert_eq!((log.first(), log.last(), log.len()), (4, 6, 3));
    assert_eq!(shard.body(4).as_deref(), Some("d"));
    let effects = shard.write(|commands| commands.trim(QUEUE, u64::MAX));
    assert_eq!(effects.freed, [1, 2]);
    let log = shard.machine.queue(QUEUE).unwrap();
    assert_eq!((log.first(), log.len(), log.bytes()), (7, 0, 0));
}

#[test]
fn nothing_comes_into_a_queue_that_is_gone_and_who_sends_it_is_told() {
    let mut shard = Shard::new();
    let missed = Outcome::Missed { queues: vec![QUEUE] };
    let request = entry([(1, |commands: &mut CommandWriter| {
        commands.enqueue(QUEUE, &message("before"));
        commands.delete(QUEUE);
        commands.enqueue(QUEUE, &message("after"));
    })]);
    assert_eq!(shard.outcomes(request.clone()), std::slice::from_ref(&missed));
    shard.machine = restored(&shard.machine);
    assert_eq!(shard.outcomes(request), std::slice::from_ref(&missed), "also where it comes again");
    assert_eq!(shard.outcomes(entry([(2, put("late"))])), std::slice::from_ref(&missed));
    assert_eq!(
        shard.outcomes(entry([(3, |commands: &mut CommandWriter| commands.all_made(QUEUE))])),
        [Outcome::Applied]
    );
    assert_eq!(shard.machine.remembers_gone(), 0);
    shard.machine = restored(&shard.machine);
    assert_eq!(shard.outcomes(entry([(4, put("later"))])), [missed]);
    assert!(shard.machine.is_gone(QUEUE) && shard.machine.queue(QUEUE).is_none());
}

#[test]
fn a_queue_that_is_to_go_if_it_is_empty_stays_where_a_message_came_before() {
    let mut shard = Shard::new();
    shard.write(put("m"));
    let only = DeleteIf { empty: true, term: None };
    assert_eq!(shard.write(|commands| commands.delete_if(QUEUE, only)).happened, []);
    shard.write(|commands| commands.accept(QUEUE, &[1]));
    let effects = shard.write(|commands| commands.delete_if(QUEUE, only));
    assert_eq!(effects.happened, [Effect::Deleted { queue: QUEUE }]);
}

#[test]
fn what_a_leader_saw_of_consumers_deletes_a_queue_in_its_own_term_only() {
    let mut shard = Shard::new();
    shard.write(|commands| commands.create(QUEUE));
    let of = |term| DeleteIf { empty: false, term: Some(term) };
    let effects = shard.write(|commands| commands.delete_if(QUEUE, of(TERM - 1)));
    assert_eq!(effects.happened, [Effect::Kept { queue: QUEUE, term: TERM - 1 }]);
    let effects = shard.write(|commands| commands.delete_if(QUEUE, of(TERM)));
    assert_eq!(effects.happened, [Effect::Deleted { queue: QUEUE }]);
}

#[test]
fn a_long_queue_that_is_deleted_is_gone_at_once_and_its_entries_a_part_at_a_time() {
    let mut shard = Shard::new();
    for _ in 0..3 {
        shard.write(|commands| (0..CLEARED_AT_A_TIME / 2).for_each(|_| commands.enqueue(QUEUE, &message("m"))));
    }
    let effects = shard.write(|commands| commands.delete(QUEUE));
    assert_eq!((effects.happened, effects.freed), (vec![Effect::Deleted { queue: QUEUE }], vec![0, 1]));
    assert!(shard.machine.queue(QUEUE).is_none());
    assert_eq!(shard.machine.clearing(), Some(QUEUE));
    assert!(!restored(&shard.machine).needs(2));
    assert_eq!(shard.write(|commands| commands.delete(QUEUE)).freed, [2]);
    assert_eq!(shard.machine.clearing(), None);
}

/// Else a restore finds another digest than its backup has.
#[test]
fn a_state_that_was_saved_while_a_queue_was_cleared_goes_on_to_the_same_bytes() {
    let mut shard = Shard::new();
    for _ in 0..2 {
        shard.write(|commands| (0..CLEARED_AT_A_TIME).for_each(|_| commands.enqueue(QUEUE, &message("m"))));
    }
    // The first request of each comes a second time.
    shard.apply(entry([(2, put("m")), (3, put("m"))]));
    let to_both = |commands: &mut CommandWriter| {
        commands.enqueue(QUEUE, &message("m"));
        commands.enqueue(QueueId::MAX, &message("stays"));
    };
    shard.apply(entry([(3, to_both), (4, to_both)]));
    shard.write(|commands| commands.delete(QUEUE));
    let mut of_base = Shard { machine: restored(&shard.machine), log: shard.log.clone() };
    shard.write(|commands| commands.delete(QUEUE));
    of_base.write(|commands| commands.delete(QUEUE));
    assert_eq!(shard.machine.left_out(2), Some(&[0_u32][..]));
    assert_eq!(of_base.machine.left_out(3), Some(&[0_u32][..]));
    assert_eq!(written(&of_base.machine.save()), written(&shard.machine.save()));
}

#[test]
fn the_entry_that_deletes_a_queue_comes_to_its_end_though_a_page_is_lost() {
    let (tell, told) = mpsc::channel();
    thread::spawn(move || {
        let pages = Arc::new(Losing::default());
        let mut shard = Shard { machine: ShardMachine::new(Some(pages.clone())), log: Vec::new() };
        for _ in 0..1000 {
            shard.write(put("m"));
        }
        shard.write(|commands| commands.delete(QUEUE));
        tell.send(pages.is_broken()).unwrap();
    });
    assert_eq!(told.recv_timeout(Duration::from_secs(50)), Ok(true));
}

#[test]
fn a_command_of_a_newer_version_is_not_passed_over_and_one_that_makes_no_sense_is() {
    for (kind, is_newer) in [(0, false), (200, true)] {
        let (mut shard, mut commands) = (Shard::new(), CommandWriter::default());
        put("m")(&mut commands);
        let commands = [&commands.take()[..], &[kind]].concat().into();
        let mut entry = BytesMut::new();
        encode_request(&Request { node: 1, session: 1, sequence: 1, commands }, &mut entry);
        shard.apply(entry.freeze());
        assert_eq!((shard.machine.queue(QUEUE).unwrap().len(), shard.machine.is_outgrown()), (1, is_newer));
    }
}

#[test]
fn a_state_that_has_a_queue_twice_is_refused() {
    let with = |queues: u64| {
        let mut state = BytesMut::new();
        state.write_u8(saved::FORMAT);
        state.write_u32(0);
        state.write_u64(queues);
        for _ in 0..queues {
            [QUEUE.get(), 0].into_iter().for_each(|field| state.write_u64(field));
            state.write_u32(0);
            state.write_u64(0);
        }
        state.write_u64(0);
        ShardMachine::restore(&mut Reader::new(state.freeze()), None)
    };
    assert!(with(1).is_ok() && with(2).is_err());
}

#[test]
fn billions_of_numbers_that_a_queue_does_not_have_are_passed_over() {
    const LAST: u64 = 1 << 40;
    let mut state = BytesMut::new();
    state.write_u8(saved::FORMAT);
    state.write_u32(0);
    [1, QUEUE.get(), LAST].into_iter().for_each(|field| state.write_u64(field));
    state.write_u32(0);
    [0, 0].into_iter().for_each(|count| state.write_u64(count));
    let machine = ShardMachine::restore(&mut Reader::new(state.freeze()), None).unwrap();
    let mut shard = Shard { machine, log: Vec::new() };
    shard.write(put("m"));
    let mut claim = |kind: u8, upto: Option<u64>| {
        let mut commands = BytesMut::new();
        commands.write_u8(kind);
        commands.write_u64(QUEUE.get());
        upto.into_iter().for_each(|upto| commands.write_u64(upto));
        commands.write_u32(1);
        commands.write_u64(LAST - u64::from(u32::MAX) + 2);
        commands.write_u32(u32::MAX);
        let (sequence, mut entry) = (shard.log.len() as u64 + 1, BytesMut::new());
        encode_request(&Request { node: 1, session: 1, sequence, commands: commands.freeze() }, &mut entry);
        shard.apply(entry.freeze()).happened
    };
    let (purge, accept) = (7, 2);
    assert_eq!(claim(purge, Some(u64::MAX)), [Effect::Purged { queue: QUEUE, upto: u64::MAX }]);
    assert_eq!(claim(accept, None), [Effect::Removed { queue: QUEUE, first: LAST + 1, count: 1 }]);
}

#[test]
fn a_restored_state_goes_on_where_the_saved_one_was() {
    let mut shard = Shard::new();
    shard.write(put("m1"));
    shard.write(put("m2"));
    shard.write(|commands| commands.accept(QUEUE, &[2]));
    shard.machine = restored(&shard.machine);
    assert!(shard.machine.needs(0) && !shard.machine.needs(1));
    let effects = shard.write(put("m3"));
    assert_eq!(effects.happened, [Effect::Enqueued { queue: QUEUE, first: 3, count: 1 }]);
    assert_eq!(shard.machine.queue(QUEUE).unwrap().len(), 2);
    assert_eq!(shard.body(1).as_deref(), Some("m1"));
}

#[test]
fn the_queues_of_a_shard_together_have_few_pages_open() {
    let queues = || (1..=40).filter_map(QueueId::new);
    let unpacked = |machine: &ShardMachine| machine.queues().map(|(_, queue)| queue.unpacked_pages()).sum::<usize>();
    let mut shard = Shard::new();
    for _ in 0..2000 {
        shard.write(|commands| queues().for_each(|queue| commands.enqueue(queue, &message("m"))));
    }
    let settled: Vec<u64> = (50..2000).step_by(100).collect();
    let held: Vec<Unsettled> = settled.iter().map(|number| Unsettled { message: number + 1, returns: 0 }).collect();
    shard.write(|commands| queues().for_each(|queue| commands.accept(queue, &settled)));
    assert!((1..=OPEN_PAGES).contains(&unpacked(&shard.machine)));
    shard.write(|commands| queues().for_each(|queue| commands.requeue(queue, 1, &held)));
    assert!((1..=OPEN_PAGES).contains(&unpacked(&shard.machine)));
    let again = restored(&shard.machine);
    assert_eq!(unpacked(&again), 0);
    assert!(written(&again.save()) == written(&shard.machine.save()));
    for (_, queue) in shard.machine.queues() {
        assert_eq!((queue.len(), queue.next(50), queue.returns(51), queue.returns(52)), (1980, Some(51), 1, 0));
    }
}

#[test]
fn a_log_that_skips_numbers_keeps_what_it_has_and_is_read_across_them() {
    let (mut shard, upto) = (Shard::new(), *crate::SKIPPED_TO.start() + 7);
    shard.write(|commands| {
        commands.enqueue(QUEUE, &message("before"));
        commands.skip(QUEUE, upto);
        commands.enqueue(QUEUE, &message("behind"));
    });
    // It never goes back.
    shard.write(|commands| commands.skip(QUEUE, upto));
    shard.write(put("last"));
    shard.machine = restored(&shard.machine);
    let log = shard.machine.queue(QUEUE).unwrap();
    let from = |number: u64| -> Vec<Option<String>> {
        log.places_from(number, 10, 1000).into_iter().map(|(found, _)| shard.body(found)).collect()
    };
    let all = ["before", "behind", "last"].map(|body| Some(body.to_owned()));
    assert_eq!(from(1), all);
    assert_eq!(from(500), all[1..]);
    assert_eq!((log.last(), log.len(), log.len_upto(upto + 1)), (upto + 2, 3, 2));
    assert_eq!(log.passed(), 0, "a new leader would take the first for one that was handed out");
}
