//! What is kept of queues and bindings.

use std::{collections::BTreeSet, convert::Infallible, path::Path};

use bytes::{Bytes, BytesMut};
use ferrymq_broker::fuzz::from_hex;
use ferrymq_core::{ExchangeKind, ExchangeName, MAX_NAME_BYTES, Message, Properties, RoutingKey};
use ferrymq_journal::Disk as _;
use ferrymq_queue::{
    CommandWriter, Effects, EntryMetadata, Exchange, OpenedEntry, QueueId, Request, ShardMachine, Unsettled,
    begin_anew, decode_message, decode_outcomes, encode_message, encode_request,
};
use ferrymq_replication::StateReader;
use ferrymq_testkit::SimulatedDisk;

use crate::{of_parts, of_texts, parts};

/// The first queue of all.
const QUEUE: QueueId = QueueId::MIN;
/// Together these logs have every command of level 9. Each line ends with an entry of one request.
const LEVEL_9: [&str; 2] = [
    include_str!("../../state/queue/tests/recorded/level-9.log"),
    include_str!("../../state/queue/tests/recorded/level-9-extensions.log"),
];
/// The term of those logs, the time of their first entry, and the time between two: their commands depend on these.
const TERM: u64 = 3;
const TIME: u64 = 1_700_000_000_010;
const TICK: u64 = 10;

/// A shard's log, an entry a part. Where the first byte of one is 0, the rest is the entry; else it is the commands of the next
/// request. What is live must be found in its entry, also once that was written again, and by who begins from the saved state.
pub(crate) fn commands(input: &[u8]) {
    let mut machine = ShardMachine::default();
    let (mut log, mut requests) = (Vec::new(), 0);
    for part in parts(input) {
        let entry = if let [0, entry @ ..] = part {
            Bytes::copy_from_slice(entry)
        } else {
            requests += 1;
            request(1, requests, Bytes::copy_from_slice(part))
        };
        apply(&mut machine, log.len() as u64, entry.clone());
        log.push(entry);
    }
    let live = messages(&machine, &log);
    let compacted: Vec<Bytes> =
        (0..).zip(&log).map(|(at, entry)| machine.compact(at, entry.clone()).unwrap_or_default()).collect();
    assert_eq!(messages(&machine, &compacted), live, "a message is another one once its entry was written again");
    let restored = restored(&machine);
    assert_eq!(messages(&restored, &log), live, "a message is another one once the state was restored");
    let moving = in_transit(&machine, &log);
    assert_eq!(in_transit(&restored, &compacted), moving, "a prepared or routed message has changed");
    assert_eq!(saved(&restored), saved(&self::restored(&restored)));
}

/// Logs in which all is done that can be done with messages.
pub(crate) fn logs() -> Vec<Vec<u8>> {
    let message = Message {
        exchange: ExchangeName::default_exchange(),
        routing_key: RoutingKey::new("q").expect("a letter is a key"),
        properties: Properties::default(),
        body: Bytes::from_static(b"hello"),
        annotations: None,
    };
    let writes: [&dyn Fn(&mut CommandWriter); 7] = [
        &|commands| (0..3).for_each(|_| commands.enqueue(QUEUE, &message)),
        &|commands| commands.requeue(QUEUE, 1, &[Unsettled { message: 2, returns: 0 }]),
        &|commands| commands.accept(QUEUE, &[1]),
        &|commands| commands.enqueue(QUEUE, &message),
        &|commands| commands.purge(QUEUE, 3, &[2]),
        &|commands| commands.trim(QUEUE, 2),
        &|commands| commands.delete(QUEUE),
    ];
    let written = writes.map(|write| {
        let mut commands = CommandWriter::default();
        write(&mut commands);
        commands.take().to_vec()
    });
    let head = request(1, 1, Bytes::new()).len();
    // Each ends in another state: with letters that are scheduled or routed, with locks, with a decision.
    let beginnings = LEVEL_9.into_iter().flat_map(|log| {
        let entries = log.lines().filter_map(|line| line.rsplit(' ').next());
        let recorded: Vec<Vec<u8>> = entries.map(|entry| from_hex(entry).split_off(head)).collect();
        (1..=recorded.len()).map(move |length| of_parts(&recorded[..length]))
    });
    [of_parts(&written), of_parts(&written[..5])].into_iter().chain(beginnings).collect()
}

/// A snapshot's file with the state of a shard, as it lies on the disk behind its checksum. It must be the same once it was
/// written again, and what is done with it must come to an end.
pub(crate) fn snapshot(input: &[u8]) {
    let (disk, directory) = (SimulatedDisk::new(0), Path::new("/snapshots"));
    disk.create_directory(directory).expect("the disk has room");
    let Some(mut state) = ferrymq_replication::fuzz::snapshot(&disk, directory, input) else { return };
    let Ok(mut machine) = ShardMachine::restore(&mut state, None) else { return };
    assert_eq!(saved(&machine), saved(&restored(&machine)));
    let anew = begin_anew(saved(&machine)).expect("it was saved a line above");
    assert!(ShardMachine::restore(&mut StateReader::of(anew), None).is_ok(), "nobody can take its place");
    let mut last = 0;
    for (_, queue) in machine.queues() {
        let first = queue.first();
        let found = queue.places_from(first, 10, 1000);
        assert!(found.iter().all(|(number, place)| queue.place(*number) == Some(*place)));
        assert!(queue.at_time(TIME) >= first && queue.last_run() >= first);
        assert!(queue.surplus(TIME, Some(TIME), Some(0), usize::MAX).is_none_or(|(upto, _)| upto <= queue.last()));
        last = queue.entries_from(0).map(|(entry, _)| entry).fold(last, u64::max);
    }
    let _ = machine.needed_bytes();
    let queue = machine.queues().next().map_or(QUEUE, |(id, _)| id);
    let first = machine.queue(queue).map_or(1, |queue| queue.first());
    let mut commands = CommandWriter::default();
    machine.prepared().for_each(|(id, _)| commands.decide(id, &[], &[]));
    machine.flows().filter_map(|flow| machine.pending(flow)).for_each(|batch| commands.complete(batch.gone()));
    commands.accept(queue, &[first]);
    commands.discard(queue, &[first.saturating_add(1)]);
    commands.purge(queue, first.saturating_add(9), &[]);
    // With rules a trim goes through its messages as a purge does, and a snapshot may claim billions.
    let has_rules = machine.queue(queue).is_some_and(|queue| queue.has_rules());
    commands.trim(queue, if has_rules { first.saturating_add(99) } else { u64::MAX });
    // Another entry than those that there are: each is applied once.
    if let Some(next) = last.checked_add(1) {
        apply(&mut machine, next, request(u64::MAX, 1, commands.take()));
    }
}

/// Snapshots of the states that [`logs`] end with.
pub(crate) fn snapshots() -> Vec<Vec<u8>> {
    let states = logs().into_iter().map(|log| {
        let mut machine = ShardMachine::default();
        for (at, commands) in (0..).zip(parts(&log)) {
            apply(&mut machine, at, request(1, at + 1, Bytes::copy_from_slice(commands)));
        }
        ferrymq_replication::fuzz::snapshot_of(&saved(&machine))
    });
    states.collect()
}

/// An entry with one request of a node's run.
fn request(session: u64, sequence: u64, commands: Bytes) -> Bytes {
    let mut entry = BytesMut::new();
    encode_request(&Request { node: 1, session, sequence, commands }, &mut entry);
    entry.freeze()
}

fn apply(machine: &mut ShardMachine, entry: u64, bytes: Bytes) {
    let answer = machine.apply(
        EntryMetadata { entry, term: TERM, time: TIME + entry % 11 * TICK },
        bytes,
        &mut Effects::default(),
    );
    decode_outcomes(answer).expect("whoever asked can read the answer");
}

/// Every message that is live: its queue, its number and its bytes.
fn messages(machine: &ShardMachine, log: &[Bytes]) -> Vec<(QueueId, u64, Bytes)> {
    let entries: Vec<OpenedEntry> = (0..).zip(log).map(|(at, entry)| machine.open(at, entry.clone())).collect();
    let mut messages = Vec::new();
    for (id, queue) in machine.queues() {
        for number in std::iter::successors(queue.next(0), |number| queue.next(number + 1)) {
            let place = queue.place(number).expect("a message that is live lies somewhere");
            let found = entries.get(place.entry as usize).and_then(|entry| entry.message(id, place.ordinal));
            let bytes = found.expect("a message that is live is in its entry").clone();
            if let Ok(message) = decode_message(bytes.clone()) {
                let mut written = Vec::new();
                encode_message(&message, &mut written);
                assert_eq!(decode_message(written.into()), Ok(message));
            }
            messages.push((id, number, bytes));
        }
    }
    messages
}

/// Returns the commands that would carry the prepared and the routed messages on.
fn in_transit(machine: &ShardMachine, log: &[Bytes]) -> Bytes {
    let entries: Vec<OpenedEntry> = (0..).zip(log).map(|(at, entry)| machine.open(at, entry.clone())).collect();
    let mut commands = CommandWriter::default();
    for (id, prepared) in machine.prepared() {
        let publishes = entries.get(prepared.entry as usize).and_then(|entry| entry.prepared(id));
        commands.decide(id, &[], publishes.expect("a prepared transaction is in its entry"));
    }
    for mut batch in machine.flows().filter_map(|flow| machine.pending(flow)) {
        (0..).zip(&entries).for_each(|(at, entry)| batch.supply(at, entry));
        if let Some(shipment) = batch.ship(false) {
            commands.forward(&shipment);
        }
    }
    commands.take()
}

fn saved(machine: &ShardMachine) -> Bytes {
    let mut out = Vec::new();
    let Ok(()) = machine.save().write::<Infallible>(&mut |piece| {
        out.extend_from_slice(piece);
        Ok(())
    });
    out.into()
}

fn restored(machine: &ShardMachine) -> ShardMachine {
    ShardMachine::restore(&mut StateReader::of(saved(machine)), None).expect("what was saved can be restored")
}

/// A routing key, and patterns that are bound, a part each. Two of them share a queue each time. Whatever is bound and unbound, a
/// message goes where a matcher leads it that looks at each pattern alone.
pub(crate) fn routing(input: &[u8]) {
    // Clients can send no longer ones.
    let texts = parts(input).into_iter().filter(|part| part.len() <= MAX_NAME_BYTES);
    let texts: Vec<String> = texts.map(|part| String::from_utf8_lossy(part).into_owned()).collect();
    let Some((key, patterns)) = texts.split_first() else { return };
    let mut bound: BTreeSet<(&str, usize)> = BTreeSet::new();
    let mut exchange = Exchange::new(ExchangeKind::Topic);
    let patterns = || patterns.iter().map(String::as_str).enumerate();
    for (at, pattern) in patterns() {
        assert_eq!(exchange.bind(pattern, at / 2), bound.insert((pattern, at / 2)));
    }
    is_routed(&exchange, key, &bound);
    for (at, pattern) in patterns().step_by(3) {
        assert_eq!(exchange.unbind(pattern, at / 2), bound.remove(&(pattern, at / 2)));
    }
    is_routed(&exchange, key, &bound);
    for (pattern, queue) in std::mem::take(&mut bound) {
        assert!(exchange.unbind(pattern, queue));
    }
    is_routed(&exchange, key, &bound);
    assert!(exchange.is_unused());
}

fn is_routed(exchange: &Exchange<usize>, key: &str, bound: &BTreeSet<(&str, usize)>) {
    let mut found = Vec::new();
    exchange.route(key, &mut found);
    found.sort_unstable();
    let wanted: BTreeSet<usize> =
        bound.iter().filter(|(pattern, _)| takes(pattern, key)).map(|(_, queue)| *queue).collect();
    assert_eq!(found, Vec::from_iter(wanted), "'{key}' by {bound:?}");
}

/// Whether a pattern takes a key: word by word of the pattern, to where in the key it may be by then.
fn takes(pattern: &str, key: &str) -> bool {
    if !pattern.split('.').any(|word| word == "*" || word == "#") {
        return pattern == key;
    }
    // The empty key has no words.
    let words: Vec<&str> = key.split('.').filter(|_| !key.is_empty()).collect();
    let mut may_be = vec![false; words.len() + 1];
    may_be[0] = true;
    for wanted in pattern.split('.') {
        let first = may_be.iter().position(|may| *may).unwrap_or(may_be.len());
        may_be = (0..may_be.len())
            .map(|at| match wanted {
                "#" => at >= first,
                _ => at > 0 && may_be[at - 1] && (wanted == "*" || wanted == words[at - 1]),
            })
            .collect();
    }
    may_be.ends_with(&[true])
}

/// Keys and patterns of a stock exchange, and of somebody who makes it hard.
pub(crate) fn bindings() -> Vec<Vec<u8>> {
    vec![
        of_texts(&["stock.usd.nyse", "stock.*.nyse", "stock.#", "#", "*.*", "stock.usd.nyse", "#.nyse", "#.usd.#"]),
        of_texts(&["a.a.a.b", "#.a.#.a.#", "*.#.b", "#.*.#", "a.#.#.b", "", "#.a"]),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seeds_lead_to_routed_letters_and_to_prepared_transactions() {
        let (mut flows, mut prepared) = (0, 0);
        for log in logs() {
            let mut machine = ShardMachine::default();
            for (at, commands) in (0..).zip(parts(&log)) {
                apply(&mut machine, at, request(1, at + 1, Bytes::copy_from_slice(commands)));
                flows += machine.flows().count();
                prepared += machine.prepared().count();
            }
        }
        assert!(flows > 0 && prepared > 0, "{flows} flows, {prepared} prepared");
    }
}
