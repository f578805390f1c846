//! What becomes of unsettled deliveries when their channel or their connection ends.

use ferrymq_core::{Session, Settlement, Share};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{channel::Channel, connection::Connection, fault::Stop, unread::LITTLE, wire::Wire};

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Requeues the deliveries of closed channels in queue order, because another consumer may be waiting for them.
    ///
    /// A delivery counts against the delivery limit only if the socket has taken some of it, and not where the broker has
    /// forced the end or blocks the client: restarts, outages and a lack of memory must not use up that limit.
    pub(crate) fn requeue(&mut self, channels: &[Box<Channel>], is_forced: bool) {
        let failed_before = if is_forced || self.alarm.told || self.is_shutting_down() { 0 } else { self.wire.sent() };
        let mut back = Vec::new();
        for channel in channels {
            let failed_before = if channel.unsettled.is_excused { 0 } else { failed_before };
            back.extend(channel.unsettled.iter().map(|sent| (sent.id, sent.position < failed_before)));
            back.extend(channel.held.iter().map(|(_, delivery)| (delivery.id, false)));
        }
        // Log messages are never requeued.
        back.retain(|(id, _)| id.reader.is_none());
        back.sort_unstable();
        for (id, has_failed) in back {
            self.settle_later(if has_failed { Settlement::Fail } else { Settlement::Requeue }, |ids| ids.push(id));
        }
    }

    /// Stops using the session, and requeues what the client did not settle. Deliveries in flight are requeued when the
    /// session is dropped. Returns the socket and, if memory is available, a reservation for the unwritten output.
    pub(crate) fn release(mut self, stop: &Stop) -> (Wire<T>, Option<Share>) {
        let channels = self.channels.take_open();
        if channels.iter().any(|channel| channel.kept() > 0) {
            // Pause the consumers, or they would get the requeued messages again.
            channels.iter().flat_map(|channel| channel.consumers.keys()).for_each(|id| self.session.pause(*id));
        }
        let is_forced = match stop {
            Stop::Exception(exception) => exception.code.is_caused_by_broker(),
            // The dropped frames may include acknowledgements.
            Stop::CutShort => true,
            // The broker needs the memory.
            Stop::Stuck => true,
            // Requests go on for a while after their client has left, so one that still waits is held up by the broker.
            _ => self.has_waiting(),
        };
        self.requeue(&channels, is_forced);
        self.settle_now();
        let (waits, mut memory) = (self.wire.output.len().saturating_sub(LITTLE) as u64, self.unread.memory);
        let has_memory = waits <= memory.taken() || memory.try_take(waits - memory.taken());
        (self.wire, has_memory.then_some(memory))
    }
}
