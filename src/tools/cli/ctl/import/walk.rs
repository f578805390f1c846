//! Reads a queue's messages in FerryMQ and requeues them.

use super::{
    Errand, ImportError, digest::Digest, link::AmqpClient, message::Message, reader::Reader, rules::Rules,
    state::QueueProgress, window::Window, writer::may_be_imported,
};

/// Why fewer messages are read than a queue has.
pub(super) const CUT_SHORT: &str = "FerryMQ hands out only as many messages that are not acknowledged as it has memory for: one \
                                    for each 2 KiB of spec.config.memoryHighWater, and fewer while memory is short";

/// Why a queue is not read at all.
pub(super) const NOT_READ: &str =
    "is not read, as a lost connection could take its messages beyond their delivery limit";

/// What the queue holds after the messages that it had before the import.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Found {
    /// Messages that were read in all.
    pub(super) messages: u64,
    /// The digest over as many messages as were moved.
    pub(super) digest: Digest,
    /// The digests and body sizes of the first messages after the moved ones, except those known to be from other
    /// publishers.
    pub(super) behind: Vec<(Digest, u64)>,
}

impl Found {
    /// Returns whether the moved messages are present, intact and in order.
    pub(super) fn holds(&self, reached: &QueueProgress) -> bool {
        self.messages >= reached.there_before + reached.moved && self.digest == reached.digest
    }
}

/// Reads the messages of a queue, and lists up to `most_behind` that follow the moved ones. Because none is settled,
/// FerryMQ may deliver only the start of a long queue: [`Found::messages`] says how many. Returns `None` if the queue
/// is [`NOT_READ`].
///
/// # Errors
///
/// Fails if the connection is lost or consuming is refused.
pub(super) async fn walk(
    errand: &Errand,
    link: &AmqpClient,
    reached: &mut QueueProgress,
    rules: &Rules,
    most_behind: u64,
) -> Result<Option<Found>, ImportError> {
    if rules.delivery_limit.is_some_and(|limit| reached.broken_walks >= limit.div_ceil(2)) {
        return Ok(None);
    }
    reached.broken_walks += 1;
    errand.folder.write(reached, true)?;
    let mut window = Window::new(errand.window, 0);
    let mut reader = Reader::new(link, &reached.queue).await?;
    let mut found = Found { messages: 0, digest: Digest::default(), behind: Vec::new() };
    let end = reached.there_before + reached.moved;
    let last = end + most_behind;
    while found.messages < last && !reader.is_stalled() {
        let most = u16::try_from(last - found.messages).unwrap_or(u16::MAX).min(window.size());
        let slice = reader.slice(most, |_| Ok(())).await?;
        if slice.is_empty() {
            break;
        }
        let (count, mut bytes) = (slice.len(), 0);
        for delivery in slice {
            let message = Message::new(delivery, errand.user(), true);
            bytes += message.bytes();
            // The digest cannot decide this, because another client may publish the same bytes.
            let is_ours = may_be_imported(&message, &reached.queue);
            if is_ours && found.messages >= end {
                found.behind.push((message.digest, message.bytes()));
            } else if is_ours && found.messages >= reached.there_before {
                found.digest = found.digest.followed_by(&message.digest);
            }
            found.messages += 1;
        }
        window.learn(count, bytes);
    }
    reader.give_back().await;
    reached.broken_walks -= 1;
    errand.folder.write(reached, false)?;
    Ok(Some(found))
}
