//! Decodes a log entry into the messages that it added to queues.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use ferrymq_wire::{Malformed, Reader};

use crate::{
    Publish, QueueId, TransactionId,
    command::{Command, decode_request, encode_emptied, encode_enqueue, encode_operation, encode_put},
    operation::Operation,
};

/// The messages of an entry, by queue and ordinal. They are slices of the entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OpenedEntry {
    /// By queue, each queue's messages in their order.
    queues: Vec<(QueueId, Vec<Bytes>)>,
    prepared: BTreeMap<TransactionId, Vec<Publish>>,
}

impl OpenedEntry {
    /// Opens what clients have published in one request, without forwarded messages and those of transactions.
    #[must_use]
    pub fn of_request(commands: Bytes) -> Self {
        Self::of(Commands(Reader::new(commands)).filter(|command| !matches!(command, Command::Operation { .. })))
    }

    /// Opens an entry, skipping the requests in `left_out`, which were not applied: see
    /// [`ShardMachine::left_out`](crate::ShardMachine::left_out).
    #[must_use]
    pub fn new(entry: Bytes, left_out: &[u32]) -> Self {
        let taken = requests(entry).filter(|(request, _)| !left_out.contains(request));
        Self::of(taken.flat_map(|(_, commands)| Commands(Reader::new(commands))))
    }

    fn of(commands: impl Iterator<Item = Command>) -> Self {
        let (mut found, mut prepared) = (Vec::new(), BTreeMap::new());
        commands.for_each(|command| match command {
            Command::Enqueue { queue, message } => collect(queue, message, &mut found),
            Command::Put(publish) => collect_all(&publish, &mut found),
            Command::Operation { operation, publishes } => match *operation {
                Operation::Prepare { id, .. } => {
                    prepared.entry(id).or_insert(publishes);
                }
                _ => publishes.iter().for_each(|publish| collect_all(publish, &mut found)),
            },
            _ => {}
        });
        Self { queues: by_queue(found), prepared }
    }

    /// Returns the publishes of a transaction that this entry has prepared, for [`CommandWriter::finish`](crate::CommandWriter::finish).
    #[must_use]
    pub fn prepared(&self, id: TransactionId) -> Option<&[Publish]> {
        self.prepared.get(&id).map(Vec::as_slice)
    }

    /// Returns a message. In a compacted entry, a dropped message is empty, or absent if no other message of its queue
    /// follows.
    #[must_use]
    pub fn message(&self, queue: QueueId, ordinal: u32) -> Option<&Bytes> {
        let at = self.queues.binary_search_by_key(&queue, |(queue, _)| *queue).ok()?;
        self.queues.get(at)?.1.get(ordinal as usize)
    }
}

fn collect(queue: QueueId, message: Bytes, found: &mut Vec<(QueueId, Vec<Bytes>)>) {
    match found.last_mut().filter(|(last, _)| *last == queue) {
        Some((_, messages)) => messages.push(message),
        None => found.push((queue, vec![message])),
    }
}

fn collect_all(publish: &Publish, found: &mut Vec<(QueueId, Vec<Bytes>)>) {
    publish.targets.iter().for_each(|target| collect(target.queue, publish.message.clone(), found));
}

/// Groups the messages by queue, keeping their order.
fn by_queue(mut found: Vec<(QueueId, Vec<Bytes>)>) -> Vec<(QueueId, Vec<Bytes>)> {
    if found.len() > 1 {
        found.sort_by_key(|(queue, _)| *queue);
        found.dedup_by(|next, one| {
            let same = next.0 == one.0;
            if same {
                one.1.append(&mut next.1);
            }
            same
        });
    }
    found
}

/// Returns the position and commands of each request in an entry. Stops at the first that cannot be decoded, as every
/// replica does.
fn requests(entry: Bytes) -> impl Iterator<Item = (u32, Bytes)> {
    let mut from = Reader::new(entry);
    (0..).map_while(move |position| {
        if from.is_empty() {
            return None;
        }
        Some((position, decode_request(&mut from).ok()?.commands))
    })
}

/// Commands, up to the first that cannot be read.
pub(crate) struct Commands(pub(crate) Reader);

impl Iterator for Commands {
    type Item = Command;

    fn next(&mut self) -> Option<Command> {
        if self.0.is_empty() { None } else { Command::decode(&mut self.0).ok() }
    }
}

/// Returns the entry with only the wanted or prepared messages. Earlier messages of the same queue become empty
/// placeholders, so that ordinals do not change. Everything else is dropped.
pub(crate) fn compact(
    entry: Bytes,
    left_out: &[u32],
    mut wanted: impl FnMut(QueueId, u32) -> bool,
    is_prepared: impl Fn(TransactionId) -> bool,
) -> Result<Bytes, Malformed> {
    let mut out = BytesMut::with_capacity(entry.len());
    let mut queues: BTreeMap<QueueId, Compacted> = BTreeMap::new();
    // Counts a queue's next message. If it is wanted, writes the placeholders that precede it.
    let mut keeps = |queue: QueueId, out: &mut BytesMut| {
        let Compacted { seen, put } = queues.entry(queue).or_default();
        *seen += 1;
        let is_wanted = wanted(queue, *seen - 1);
        if is_wanted {
            (*put + 1..*seen).for_each(|_| encode_enqueue(queue, &[], out));
            *put = *seen;
        }
        is_wanted
    };
    let mut end = 0;
    for (request, commands) in requests(entry) {
        let length_at = encode_emptied(&mut out);
        if !left_out.contains(&request) {
            for command in Commands(Reader::new(commands)) {
                let publishes = match command {
                    Command::Enqueue { queue, message } => {
                        if keeps(queue, &mut out) {
                            encode_enqueue(queue, &message, &mut out);
                        }
                        continue;
                    }
                    Command::Put(publish) => vec![publish],
                    Command::Operation { operation, publishes } => match *operation {
                        Operation::Prepare { id, .. } => {
                            if is_prepared(id) {
                                encode_operation(&operation, &publishes, &mut out);
                            }
                            continue;
                        }
                        _ => publishes,
                    },
                    _ => continue,
                };
                for mut publish in publishes {
                    publish.targets.retain(|target| keeps(target.queue, &mut out));
                    if !publish.targets.is_empty() {
                        encode_put(&publish, &mut out);
                    }
                }
            }
        }
        let length = u32::try_from(out.len() - length_at - 4).unwrap_or(u32::MAX);
        out.get_mut(length_at..length_at + 4)
            .ok_or(Malformed::Short { field: "entry", wanted: 4, left: 0 })?
            .copy_from_slice(&length.to_le_bytes());
        if length > 0 {
            end = out.len();
        }
    }
    // Trailing empty requests are not needed to preserve positions.
    out.truncate(end);
    Ok(out.freeze())
}

/// How many of an entry's messages for one queue were seen, and how many were written, including placeholders.
#[derive(Default)]
struct Compacted {
    seen: u32,
    put: u32,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        CommandWriter, Request, encode_request,
        fixture::{message, processor_time},
    };

    const A: QueueId = QueueId::MIN;

    fn body(opened: &OpenedEntry, queue: QueueId, ordinal: u32) -> String {
        let bytes = opened.message(queue, ordinal).unwrap().clone();
        String::from_utf8(crate::decode_message(bytes).unwrap().body.to_vec()).unwrap()
    }

    fn entry(requests: &[&[(QueueId, &str)]]) -> Bytes {
        let mut out = BytesMut::new();
        for (sequence, messages) in (1..).zip(requests) {
            let mut writer = CommandWriter::default();
            for (queue, text) in *messages {
                writer.enqueue(*queue, &message(text));
                writer.accept(*queue, &[99]);
            }
            encode_request(&Request { node: 1, session: 1, sequence, commands: writer.take() }, &mut out);
        }
        out.freeze()
    }

    #[test]
    fn messages_are_found_by_queue_and_ordinal_without_what_was_left_out() {
        let b = QueueId::new(2).unwrap();
        let entry = entry(&[&[(A, "a0"), (b, "b0"), (A, "a1")], &[(A, "twice")], &[(b, "b1"), (A, "a2")]]);
        let opened = OpenedEntry::new(entry, &[1]);
        assert_eq!(["a0", "a1", "a2"], [0, 1, 2].map(|ordinal| body(&opened, A, ordinal)));
        assert_eq!(["b0", "b1"], [0, 1].map(|ordinal| body(&opened, b, ordinal)));
        assert_eq!(opened.message(b, 2), None);
    }

    #[test]
    fn a_compacted_entry_has_what_is_wanted_in_its_place() {
        let whole = entry(&[&[(A, "a0"), (A, "a1")], &[(A, "twice")], &[(A, "a2")]]);
        let compacted = compact(whole.clone(), &[1], |_, ordinal| ordinal == 2, |_| false).unwrap();
        assert!(compacted.len() < whole.len());
        let opened = OpenedEntry::new(compacted.clone(), &[1]);
        assert_eq!(body(&opened, A, 2), "a2");
        assert!(opened.message(A, 0).unwrap().is_empty());
        assert_eq!(compact(compacted.clone(), &[1], |_, ordinal| ordinal == 2, |_| false), Ok(compacted));
    }

    /// Beside one that waits for long may have been any number that did not.
    #[test]
    fn of_what_is_not_wanted_nothing_is_left_behind_the_last_that_is() {
        let b = QueueId::new(2).unwrap();
        let busy = vec![(b, "busy"); 1000];
        let first = [&busy[..], &[(A, "waits")][..], &busy[..]].concat();
        let whole = entry(&[&first[..], &busy[..]]);
        let compacted = compact(whole, &[], |queue, _| queue == A, |_| false).unwrap();
        assert_eq!(body(&OpenedEntry::new(compacted.clone(), &[]), A, 0), "waits");
        assert!(compacted.len() < 200, "{} bytes", compacted.len());
        assert!(compact(compacted, &[], |_, _| false, |_| false).unwrap().is_empty());
    }

    /// It is done with the shard locked.
    #[test]
    fn to_distil_an_entry_takes_as_long_as_it_is_and_not_the_square_of_its_queues() {
        let fastest = |queues: u64| {
            let messages: Vec<_> = (1..=queues).map(|queue| (QueueId::new(queue).unwrap(), "message")).collect();
            let whole = entry(&[&messages[..]]);
            let runs = (0..5).map(|_| {
                let begun = processor_time();
                compact(whole.clone(), &[], |_, _| true, |_| false).unwrap();
                processor_time() - begun
            });
            runs.min().unwrap()
        };
        let (few, many) = (fastest(500), fastest(32_000));
        // 64 times as much, and not 4,096 times.
        assert!(many < few * 300, "500 queues took {few:?}, 32,000 took {many:?}");
    }
}
