//! An entry of the log, opened: the messages that it put into queues.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use ferrymq_wire::{Malformed, Reader};

use crate::{
    Command, QueueId,
    command::{decode_request, encode_emptied, encode_enqueue},
};

/// The messages of an entry, by queue and ordinal. They are slices of the entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OpenedEntry {
    /// By queue, each queue's messages in their order.
    queues: Vec<(QueueId, Vec<Bytes>)>,
}

impl OpenedEntry {
    /// Opens the commands of one request.
    #[must_use]
    pub fn of_request(commands: Bytes) -> Self {
        let mut found = Vec::new();
        collect(commands, &mut found);
        Self { queues: by_queue(found) }
    }

    /// Opens an entry, of which these requests were not taken: see [`ShardMachine::left_out`](crate::ShardMachine::left_out).
    #[must_use]
    pub fn new(entry: Bytes, left_out: &[u32]) -> Self {
        let mut found: Vec<(QueueId, Vec<Bytes>)> = Vec::new();
        for (request, commands) in requests(entry) {
            if left_out.contains(&request) {
                continue;
            }
            collect(commands, &mut found);
        }
        Self { queues: by_queue(found) }
    }

    /// A message. An entry that was written again without what is not needed has empty ones in the place of those, or none
    /// where no other of their queue follows.
    #[must_use]
    pub fn message(&self, queue: QueueId, ordinal: u32) -> Option<&Bytes> {
        let at = self.queues.binary_search_by_key(&queue, |(queue, _)| *queue).ok()?;
        self.queues.get(at)?.1.get(ordinal as usize)
    }
}

fn collect(commands: Bytes, found: &mut Vec<(QueueId, Vec<Bytes>)>) {
    for command in Commands(Reader::new(commands)) {
        let Command::Enqueue { queue, message } = command else { continue };
        match found.last_mut().filter(|(last, _)| *last == queue) {
            Some((_, messages)) => messages.push(message),
            None => found.push((queue, vec![message])),
        }
    }
}

/// Puts what belongs to the same queue together, in its order.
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

/// The requests of an entry: position, and commands. Ends where it cannot be read, as on every replica.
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

/// The entry with only those messages that are wanted. Before each of them, others of its queue are empty, so that ordinals
/// stay what they are; nothing else is left of it.
pub(crate) fn compact(
    entry: Bytes,
    left_out: &[u32],
    mut wanted: impl FnMut(QueueId, u32) -> bool,
) -> Result<Bytes, Malformed> {
    let mut out = BytesMut::with_capacity(entry.len());
    let mut queues: BTreeMap<QueueId, Compacted> = BTreeMap::new();
    let mut end = 0;
    for (request, commands) in requests(entry) {
        let length_at = encode_emptied(&mut out);
        if !left_out.contains(&request) {
            for command in Commands(Reader::new(commands)) {
                let Command::Enqueue { queue, message } = command else { continue };
                let Compacted { seen, put } = queues.entry(queue).or_default();
                *seen += 1;
                if wanted(queue, *seen - 1) {
                    (*put + 1..*seen).for_each(|_| encode_enqueue(queue, &[], &mut out));
                    encode_enqueue(queue, &message, &mut out);
                    *put = *seen;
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
    // Requests behind the last one of which something is left have no place to keep.
    out.truncate(end);
    Ok(out.freeze())
}

/// How far an entry's messages for one queue were gone through, and how many of them were put, empty ones included.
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
        let compacted = compact(whole.clone(), &[1], |_, ordinal| ordinal == 2).unwrap();
        assert!(compacted.len() < whole.len());
        let opened = OpenedEntry::new(compacted.clone(), &[1]);
        assert_eq!(body(&opened, A, 2), "a2");
        assert!(opened.message(A, 0).unwrap().is_empty());
        assert_eq!(compact(compacted.clone(), &[1], |_, ordinal| ordinal == 2), Ok(compacted));
    }

    /// Beside one that waits for long may have been any number that did not.
    #[test]
    fn of_what_is_not_wanted_nothing_is_left_behind_the_last_that_is() {
        let b = QueueId::new(2).unwrap();
        let busy = vec![(b, "busy"); 1000];
        let first = [&busy[..], &[(A, "waits")][..], &busy[..]].concat();
        let whole = entry(&[&first[..], &busy[..]]);
        let compacted = compact(whole, &[], |queue, _| queue == A).unwrap();
        assert_eq!(body(&OpenedEntry::new(compacted.clone(), &[]), A, 0), "waits");
        assert!(compacted.len() < 200, "{} bytes", compacted.len());
        assert!(compact(compacted, &[], |_, _| false).unwrap().is_empty());
    }

    /// It is done with the shard locked.
    #[test]
    fn to_distil_an_entry_takes_as_long_as_it_is_and_not_the_square_of_its_queues() {
        let fastest = |queues: u64| {
            let messages: Vec<_> = (1..=queues).map(|queue| (QueueId::new(queue).unwrap(), "message")).collect();
            let whole = entry(&[&messages[..]]);
            let runs = (0..5).map(|_| {
                let begun = processor_time();
                compact(whole.clone(), &[], |_, _| true).unwrap();
                processor_time() - begun
            });
            runs.min().unwrap()
        };
        let (few, many) = (fastest(500), fastest(32_000));
        // 64 times as much, and not 4,096 times.
        assert!(many < few * 300, "500 queues took {few:?}, 32,000 took {many:?}");
    }
}
