//! What a restore takes of the log between a backup's cut and its end, and what it adds: docs/decisions/0055 and 0064.

use std::{collections::BTreeSet, mem};

use bytes::{Bytes, BytesMut};
use ferrymq_core::QueueAttributes;
use ferrymq_wire::Reader;

use crate::{
    CommandWriter, QueueConfig, QueueId, Request, ShardMachine, Step,
    command::{Command, decode_request, encode_enqueue, encode_put},
    encode_request,
    opened::Commands,
    operation::Operation,
};

/// The sender of the request that ends a restore. No node has this number, and 0 sends the requests that have logs skip.
const RESTORER: u64 = u64::MAX;
/// The most queues that this request configures. That bounds its entry to a few mebibytes.
const MOST_CORRECTIONS: usize = 4096;

/// Returns the entry that lets restored queues keep what exceeds their limits; none where no queue needs it, as below level 9.
///
/// `entries` is the length of the restored log. It numbers the request's run, as it grows from one restore of a shard to the next.
///
/// `corrections` are the configurations that the first leader would write, as the restored catalogue has other attributes than the
/// shard. Those whose limits a queue may exceed come first, so that its allowance fits them.
#[must_use]
pub fn end_of_restore(machine: &ShardMachine, entries: u64, corrections: &[(QueueId, QueueConfig)]) -> Option<Bytes> {
    let exceeded = corrections.iter().filter(|(queue, config)| may_exceed(machine, *queue, &config.attributes));
    let exceeded: Vec<_> = exceeded.take(MOST_CORRECTIONS).collect();
    (!exceeded.is_empty() || !machine.over_limit_when_ready().is_empty()).then(|| {
        let (mut commands, mut out) = (CommandWriter::default(), BytesMut::new());
        for (queue, config) in exceeded {
            commands.configure(*queue, config, None);
        }
        commands.operation(&Operation::Restored, &[]);
        encode_request(&Request { node: RESTORER, session: entries, sequence: 1, commands: commands.take() }, &mut out);
        out.freeze()
    })
}

/// Whether a queue may be over the limits of these attributes. Its bytes are not counted until it has a limit for them.
fn may_exceed(machine: &ShardMachine, queue: QueueId, attributes: &QueueAttributes) -> bool {
    let most = if attributes.max_length_bytes.is_some() { Some(0) } else { attributes.max_length };
    most.is_some_and(|most| machine.remaining_in(queue) > most)
}

/// How much of a shard's log a backup has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupExtent {
    /// What the shard forwarded after this entry is left out at its targets. It was the last committed one after all cuts, and
    /// before any end.
    pub forwarded: u64,
    /// The last entry whose publishes are restored.
    pub end: u64,
}

/// Returns an entry with only those commands that add or keep: nothing is settled, purged, trimmed or deleted by it. Its requests
/// keep their numbers, so the same ones take effect. No queue refuses its messages, as the settlements that made room are missing.
///
/// `extent_of` returns none for a shard that the backup does not know, which then counts as complete. A transaction with a step
/// beyond the end of a shard is aborted, in all of its shards alike. Messages that were forwarded while the ends were taken are left
/// out: their source forwards them again, unless they belong to such a transaction.
///
/// `attributes_of` returns the attributes of a queue in the restored catalogue, and none where that lacks the queue.
///
/// `skip_of` returns an offset that a log had not reached by the end of the backup, and none for other queues. A log skips to it
/// if one of its messages is left out. Later ones would otherwise get lower offsets than they had, and a reader would miss them.
#[must_use]
pub fn only_published(
    entry: Bytes,
    extent_of: impl Fn(u32) -> Option<BackupExtent>,
    attributes_of: impl Fn(QueueId) -> Option<QueueAttributes>,
    skip_of: impl Fn(QueueId) -> Option<u64>,
) -> Bytes {
    let (mut requests, mut incomplete) = (Vec::new(), BTreeSet::new());
    let mut from = Reader::new(entry.clone());
    while let Ok(request) = decode_request(&mut from) {
        let (mut kept, mut is_marked, mut is_late) = (CommandWriter::default(), false, false);
        for command in Commands(Reader::new(request.commands.clone())) {
            // The marker itself needs level 9, so only requests of that level get it.
            if matches!(command, Command::Put(_) | Command::Operation { .. }) && !mem::replace(&mut is_marked, true) {
                kept.operation(&Operation::Replayed, &[]);
            }
            match command {
                Command::Enqueue { queue, message } => encode_enqueue(queue, &message, &mut kept.out),
                Command::Put(publish) => encode_put(&publish, &mut kept.out),
                Command::Operation { operation, publishes } => {
                    let operation = match *operation {
                        Operation::PendingAt { shard, entry } => {
                            is_late = extent_of(shard).is_some_and(|extent| entry > extent.forwarded);
                            None
                        }
                        Operation::Forward { .. } if mem::take(&mut is_late) => None,
                        operation => kept_of(operation, &extent_of, &attributes_of),
                    };
                    if matches!(operation, None | Some(Operation::Abort(_))) {
                        incomplete.extend(publishes.iter().flat_map(|it| &it.targets).map(|target| target.queue));
                    }
                    if let Some(operation) = operation {
                        kept.operation(&operation, &publishes);
                    }
                }
                Command::Create { queue } => kept.create(queue),
                Command::Skip { queue, upto } => kept.skip(queue, upto),
                // Otherwise an auto-delete queue would be deleted with the messages that arrived for its new consumer.
                Command::Renew { queue, term } => kept.renew(queue, term),
                // A replica that applies the entry stops at this command.
                Command::Unknown => return entry,
                Command::Accept { .. }
                | Command::Requeue { .. }
                | Command::Discard { .. }
                | Command::Delete { .. }
                | Command::Passing { .. }
                | Command::AllMade { .. }
                | Command::Purge { .. }
                | Command::Trim { .. } => {}
            }
        }
        requests.push(Request { commands: kept.take(), ..request });
    }
    // The messages of one entry have consecutive offsets, so the skips precede them all. Any request may be a duplicate.
    let skips: Vec<_> = incomplete.into_iter().filter_map(|queue| Some((queue, skip_of(queue)?))).collect();
    let mut out = BytesMut::with_capacity(entry.len());
    for request in requests {
        let mut commands = CommandWriter::default();
        for &(queue, upto) in &skips {
            commands.skip(queue, upto);
        }
        commands.out.extend_from_slice(&request.commands);
        encode_request(&Request { commands: commands.take(), ..request }, &mut out);
    }
    out.freeze()
}

fn kept_of(
    operation: Operation,
    extent_of: &impl Fn(u32) -> Option<BackupExtent>,
    attributes_of: &impl Fn(QueueId) -> Option<QueueAttributes>,
) -> Option<Operation> {
    let has = |step: &Step| extent_of(step.address.shard).is_none_or(|extent| step.entry <= extent.end);
    match operation {
        Operation::Commit { id, .. } => Some(Operation::Commit { id, settlements: Vec::new() }),
        Operation::Prepare { id, home, .. } => Some(Operation::Prepare { id, home, settlements: Vec::new() }),
        Operation::Decide { id, votes } if !votes.iter().all(has) => Some(Operation::Abort(id)),
        Operation::Finish(decision) if !(has(&decision.home) && decision.votes.iter().all(has)) => {
            Some(Operation::Abort(decision.id))
        }
        Operation::Decide { .. }
        | Operation::Finish(_)
        | Operation::Abort(_)
        | Operation::Forward { .. }
        | Operation::Rewind { .. } => Some(operation),
        // Other attributes may be newer than the restored catalogue, which could not take back the times of expiry that they set.
        Operation::Configure { queue, ref config, .. } => {
            let is_kept = attributes_of(queue).is_some_and(|attributes| attributes == config.attributes);
            is_kept.then_some(operation)
        }
        Operation::Fail { .. }
        | Operation::Remove { .. }
        | Operation::Withdraw { .. }
        | Operation::Held { .. }
        | Operation::SkipSequences
        | Operation::Route(_)
        | Operation::Complete(_)
        | Operation::Inquire(_)
        | Operation::Forget(_)
        | Operation::Replayed
        | Operation::Retries(_)
        | Operation::PendingAt { .. }
        | Operation::Restored => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_published_is_left_of_an_entry_in_requests_of_the_same_numbers() {
        let queue = QueueId::MIN;
        let entry = |removes: bool| {
            let (mut writer, mut out) = (CommandWriter::default(), BytesMut::new());
            for sequence in 1..=2 {
                if removes {
                    writer.accept(queue, &[1]);
                    writer.trim(queue, 7);
                    writer.delete(queue);
                }
                if sequence == 2 {
                    writer.skip(queue, 9);
                    writer.renew(queue, 2);
                    encode_enqueue(queue, b"message", &mut writer.out);
                }
                encode_request(&Request { node: 3, session: 4, sequence, commands: writer.take() }, &mut out);
            }
            out.freeze()
        };
        assert_eq!(only_published(entry(true), |_| None, |_| Some(QueueAttributes::default()), |_| None), entry(false));
    }
}
