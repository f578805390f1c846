//! A channel's state. The operations on it are in `methods/` and `deliver.rs`.

use std::{
    collections::{HashMap, VecDeque},
    num::NonZeroU16,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use ferrymq_core::{ByteString, ConsumerId, Delivery, Event, QueueName, Share, is_mostly_empty};
use ferrymq_overseer::ConsumerRegistration;

use crate::{
    body::Body,
    codec::{BasicCancel, BasicPublish, ChannelClose, Frame, FrameKind, Method},
    confirms::Confirms,
    counts::OpenChannel,
    held::UnsettledDeliveries,
    keeping::Keeping,
    listed::{self, Listed},
    replies::ReplyConsumer,
    slots::Slots,
    transaction::OpenTransaction,
    unsettled::Unsettled,
    wire::kept,
};

/// The memory that a queued frame uses beyond its payload.
pub(crate) const FRAME_OVERHEAD: usize = 64;
/// The number of incomplete messages per connection whose properties are not charged to the budget.
const UNCOUNTED: usize = 16;

/// A consumer of a channel.
#[derive(Debug)]
pub(crate) struct Consumer {
    pub(crate) tag: ByteString,
    pub(crate) queue: QueueName,
    /// The client does not acknowledge, so the front end settles what it sends.
    pub(crate) no_ack: bool,
    /// Its `basic.cancel` is queued behind a pending request. Some clients discard deliveries that arrive meanwhile,
    /// which matters only with `no_ack`.
    pub(crate) is_cancelled: bool,
    /// The deliveries held back from its queue are being requeued. It stays paused meanwhile, or later messages would
    /// overtake them.
    pub(crate) is_giving_back: bool,
    /// Its own limit of unsettled deliveries, independent of other consumers.
    pub(crate) prefetch: Option<NonZeroU16>,
    /// Replaces the consumer timeout of its queue.
    pub(crate) timeout: Option<Duration>,
    /// When the consumer is removed, its deliveries that the client has not read yet keep this alive.
    pub(crate) room: Arc<Room>,
    pub(crate) registration: ConsumerRegistration,
}

/// The memory reserved for a consumer.
#[derive(Debug)]
pub(crate) struct Room {
    /// The consumer's fixed overhead. It bounds the number of consumers, and thus also the minimum-size windows, which
    /// reserve no other memory.
    pub(crate) _memory: Share,
    pub(crate) _window: Option<Arc<Share>>,
}

/// An incomplete publish: its method has arrived, but not all of its header and body.
#[derive(Debug)]
pub(crate) struct Incoming {
    pub(crate) publish: BasicPublish,
    pub(crate) content: Option<IncomingContent>,
}

/// The state of an incomplete publish once its content header has arrived.
#[derive(Debug)]
pub(crate) struct IncomingContent {
    pub(crate) properties: Bytes,
    /// Bytes reserved from the memory budget for the properties, and for the spare capacity of a body whose first piece
    /// was small.
    pub(crate) kept: u64,
    /// The received part of a multi-frame body.
    pub(crate) body: Body,
    /// The value of `gathered` at the last progress check.
    pub(crate) seen: Option<u64>,
}

impl IncomingContent {
    /// Returns the bytes reserved from the memory budget for this message.
    pub(crate) fn gathered(&self) -> u64 {
        self.body.came() as u64 + self.kept
    }
}

/// An open channel.
#[derive(Debug, Default)]
pub(crate) struct Channel {
    pub(crate) incoming: Option<Incoming>,
    pub(crate) confirms: Option<Confirms>,
    /// Always set after `tx.select`.
    pub(crate) transaction: Option<Box<OpenTransaction>>,
    pub(crate) replies: Option<Box<ReplyConsumer>>,
    pub(crate) consumers: HashMap<ConsumerId, Consumer>,
    pub(crate) by_tag: HashMap<ByteString, ConsumerId>,
    /// The prefetch limit for each new consumer.
    pub(crate) prefetch: Option<NonZeroU16>,
    /// The prefetch limit shared by all consumers.
    pub(crate) shared_prefetch: Option<NonZeroU16>,
    /// The shared prefetch is used up, and the consumers that acknowledge are paused.
    pub(crate) is_paused: bool,
    /// Deliveries held back because `shared_prefetch` is used up, or there is no memory to track them. Bounded by each
    /// consumer's window.
    pub(crate) held: UnsettledDeliveries<Delivery>,
    pub(crate) unsettled: Unsettled,
    pub(crate) keeping: Keeping,
    pub(crate) last_delivery_tag: u64,
    /// The queue that an empty queue name refers to.
    pub(crate) last_queue: Option<QueueName>,
    /// Events that arrived for a consumer before its subscribe call returned. `None` if no subscription is in flight.
    pub(crate) early: Option<Vec<Event>>,
    /// A publish, or a commit with publishes, is pending.
    pub(crate) publishing: bool,
    /// The client closed the channel or disconnected while a request is pending. From then on deliveries are held back,
    /// and finally requeued: the client would discard them, and `no_ack` ones would be lost.
    pub(crate) is_abandoned: bool,
    pub(crate) listed: Listed,
    /// Counts it while it is open.
    pub(crate) counted: Option<OpenChannel>,
    /// The reservation for the channel's fixed overhead. The first few channels need none.
    pub(crate) _memory: Option<Share>,
}

impl Channel {
    pub(crate) fn next_delivery_tag(&mut self) -> u64 {
        self.last_delivery_tag += 1;
        self.last_delivery_tag
    }

    /// Whether the client has something to settle or to commit, or waits for a confirm.
    pub(crate) fn has_under_way(&self) -> bool {
        self.unsettled.len() > 0
            || self.incoming.is_some()
            || self.confirms.as_ref().is_some_and(Confirms::is_waiting)
            || self.transaction.as_deref().is_some_and(OpenTransaction::has_publishes)
    }

    /// Returns whether its consumer of direct replies has this tag.
    pub(crate) fn is_reply_tag(&self, tag: &str) -> bool {
        self.replies.as_ref().is_some_and(|replies| replies.tag == tag)
    }

    /// Whether its shared prefetch is used up.
    pub(crate) fn is_full(&self) -> bool {
        self.shared_prefetch.is_some_and(|most| self.unsettled.len() >= usize::from(most.get()))
    }

    /// Whether one more delivery may go out.
    pub(crate) fn has_room(&self) -> bool {
        !self.is_abandoned && !self.is_full() && self.keeping.allows(self.unsettled.len() + 1)
    }

    /// Returns the number of unsettled deliveries, whether sent to the client or held back.
    pub(crate) fn kept(&self) -> usize {
        self.unsettled.len() + self.held.len()
    }

    /// Whether a held-back delivery uses budget memory: a large message, or one from a log.
    pub(crate) fn holds_memory(&self) -> bool {
        self.held.iter().any(|(_, delivery)| delivery.memory.is_some() || delivery.id.reader.is_some())
    }

    /// Returns the effective limit for a consumer with `prefetch`. Messages beyond the channel's shared prefetch, or
    /// beyond the memory to track them, are left to other consumers.
    pub(crate) fn limit(&self, prefetch: Option<NonZeroU16>) -> Option<NonZeroU16> {
        [prefetch, self.shared_prefetch, self.keeping.most].into_iter().flatten().min()
    }

    /// Marks the channel or consumer that `method` will end, while that method is still queued behind a request.
    fn foresee(&mut self, method: &Bytes) {
        self.is_abandoned |= method.starts_with(&ChannelClose::PREFIX);
        if method.starts_with(&BasicCancel::PREFIX)
            && let Ok(Method::BasicCancel(cancel)) = Method::decode(method)
            && let Some(id) = self.by_tag.get(&cancel.consumer_tag)
            && let Some(consumer) = self.consumers.get_mut(id)
        {
            consumer.is_cancelled = true;
        }
    }

    pub(crate) fn remove_consumer(&mut self, consumer: ConsumerId) -> Option<Consumer> {
        let removed = self.consumers.remove(&consumer)?;
        self.by_tag.remove(&removed.tag);
        if is_mostly_empty(self.consumers.len(), self.consumers.capacity()) {
            self.consumers.shrink_to_fit();
            self.by_tag.shrink_to_fit();
        }
        Some(removed)
    }
}

/// The current state of a channel number.
#[derive(Debug, Default)]
pub(crate) enum ChannelState {
    #[default]
    Free,
    Open(Box<Channel>),
    /// The broker has sent `channel.close`, and the client has not answered.
    Closing,
}

/// The channels of a connection, by number.
#[derive(Debug, Default)]
pub(crate) struct Channels {
    slots: Slots,
    /// How many are open.
    count: usize,
    /// Bytes of the frames queued behind pending requests.
    behind_bytes: usize,
    /// The channels whose queued frames can be processed again.
    resumed: VecDeque<u16>,
    /// The channel on which a message last began. Its properties may still point into the input buffer.
    pub(crate) begun: Option<u16>,
    /// The channels with messages whose properties are not charged to the budget. These messages may be complete by
    /// now.
    uncounted: Vec<u16>,
    /// The channels that may have changed since [`Self::report`].
    touched: Vec<u16>,
}

impl Channels {
    /// How many are open.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn state(&self, number: u16) -> &ChannelState {
        self.slots.state(number)
    }

    /// Returns an open channel, and includes it in the next report.
    pub(crate) fn get(&mut self, number: u16) -> Option<&mut Channel> {
        match &mut self.slots.get_mut(number)?.state {
            ChannelState::Open(channel) => {
                if channel.listed.touch() {
                    self.touched.push(number);
                }
                Some(channel)
            }
            ChannelState::Free | ChannelState::Closing => None,
        }
    }

    /// Updates the register. Idle channels cost nothing here, and a connection may have thousands.
    pub(crate) fn report(&mut self) {
        for number in self.touched.drain(..) {
            if let Some(ChannelState::Open(channel)) = self.slots.get_mut(number).map(|slot| &mut slot.state) {
                listed::report(channel);
            }
        }
        // Open channels never need more, so a steady connection does not allocate again.
        self.touched.shrink_to(4 * self.count);
    }

    /// Returns the content of the channel's incomplete message, once its header has arrived.
    pub(crate) fn content(&mut self, number: u16) -> Option<&mut IncomingContent> {
        self.get(number)?.incoming.as_mut()?.content.as_mut()
    }

    /// Exempts the properties of the message on channel `number` from the budget. Returns false if the few exemptions
    /// are used up.
    pub(crate) fn leave_uncounted(&mut self, number: u16) -> bool {
        let mut uncounted = std::mem::take(&mut self.uncounted);
        uncounted.retain(|other| *other != number && self.content(*other).is_some());
        let has_place = uncounted.len() < UNCOUNTED;
        if has_place {
            uncounted.push(number);
        }
        self.uncounted = uncounted;
        has_place
    }

    /// Sets the state of channel `number`. Returns the channel that was open there, if any.
    pub(crate) fn put(&mut self, number: u16, state: ChannelState) -> Option<Box<Channel>> {
        let slot = self.slots.make(number)?;
        self.count += usize::from(matches!(state, ChannelState::Open(_)));
        let before = slot.put(state);
        self.count -= usize::from(before.is_some());
        self.slots.tidy(number);
        before
    }

    /// Marks a request as pending on channel `number`. Further frames for it are queued.
    pub(crate) fn waits(&mut self, number: u16) {
        if let Some(slot) = self.slots.make(number) {
            slot.busy = true;
        }
    }

    /// Resumes channel `number` after its request was answered.
    pub(crate) fn goes_on(&mut self, number: u16) {
        if let Some(slot) = self.slots.get_mut(number) {
            slot.busy = false;
            self.resumed.push_back(number);
        }
    }

    pub(crate) fn is_busy(&self, number: u16) -> bool {
        self.slots.get(number).is_some_and(|slot| slot.busy)
    }

    /// Whether the client has unsettled deliveries on a channel without a pending request.
    pub(crate) fn can_settle(&mut self) -> bool {
        let has_unsettled =
            |state: &ChannelState| matches!(state, ChannelState::Open(channel) if channel.unsettled.len() > 0);
        self.slots.all().any(|slot| !slot.busy && has_unsettled(&slot.state))
    }

    /// Queues `frame` behind its channel's pending request. Returns the frame if no request is pending.
    pub(crate) fn put_behind(&mut self, mut frame: Frame) -> Option<Frame> {
        let Some(slot) = self.slots.get_mut(frame.channel).filter(|slot| slot.busy) else {
            return Some(frame);
        };
        if let ChannelState::Open(channel) = &mut slot.state
            && frame.kind == FrameKind::Method
        {
            channel.foresee(&frame.payload);
        }
        frame.payload = kept(&frame.payload);
        self.behind_bytes += frame.payload.len() + FRAME_OVERHEAD;
        slot.behind.push_back(frame);
        None
    }

    /// Whether a `channel.close` is queued on channel `number`.
    pub(crate) fn has_close_behind(&self, number: u16) -> bool {
        let Some(slot) = self.slots.get(number) else { return false };
        slot.behind
            .iter()
            .any(|frame| frame.kind == FrameKind::Method && frame.payload.starts_with(&ChannelClose::PREFIX))
    }

    /// Whether a `basic.cancel` for `tag` is queued on channel `number`. Decodes nothing, because thousands of frames
    /// may be queued.
    pub(crate) fn has_cancel_behind(&self, number: u16, tag: &str) -> bool {
        // The tag stands between its length and `nowait`.
        let cancels = |method: &[u8]| {
            let fields = method.strip_prefix(&BasicCancel::PREFIX);
            matches!(fields, Some([_, named @ .., _]) if named == tag.as_bytes())
        };
        let Some(slot) = self.slots.get(number) else { return false };
        slot.behind.iter().any(|frame| frame.kind == FrameKind::Method && cancels(&frame.payload))
    }

    /// Returns the next queued frame of a channel whose request was answered.
    pub(crate) fn next_behind(&mut self) -> Option<Frame> {
        while let Some(&number) = self.resumed.front() {
            let slot = self.slots.get_mut(number).filter(|slot| !slot.busy);
            if let Some(slot) = slot
                && let Some(frame) = slot.behind.pop_front()
            {
                if is_mostly_empty(slot.behind.len(), slot.behind.capacity()) {
                    slot.behind.shrink_to_fit();
                }
                self.behind_bytes -= frame.payload.len() + FRAME_OVERHEAD;
                return Some(frame);
            }
            self.resumed.pop_front();
            self.slots.tidy(number);
        }
        None
    }

    /// Returns the bytes of the frames queued behind pending requests.
    pub(crate) fn behind_bytes(&self) -> usize {
        self.behind_bytes
    }

    /// Returns the offset added to a channel's publish sequence numbers, to distinguish them from those of earlier
    /// channels with the same number.
    pub(crate) fn published_before(&self, number: u16) -> u64 {
        self.slots.get(number).map_or(0, |slot| slot.published_before)
    }

    /// Removes and returns all open channels in number order, when the connection ends. Their state becomes `Closing`.
    #[allow(clippy::vec_box, reason = "channels are kept in boxes")]
    pub(crate) fn take_open(&mut self) -> Vec<Box<Channel>> {
        self.count = 0;
        let open = self.slots.all().filter(|slot| matches!(slot.state, ChannelState::Open(_)));
        open.filter_map(|slot| slot.put(ChannelState::Closing)).collect()
    }

    /// Returns the numbers of the channels that have unsettled deliveries.
    pub(crate) fn with_unsettled(&self) -> Vec<u16> {
        let has_some =
            |number: &u16| matches!(self.state(*number), ChannelState::Open(channel) if channel.unsettled.len() > 0);
        self.slots.numbers().filter(has_some).collect()
    }

    /// All open channels.
    pub(crate) fn open(&mut self) -> impl Iterator<Item = &mut Channel> {
        self.slots.all().filter_map(|slot| match &mut slot.state {
            ChannelState::Open(channel) => Some(&mut **channel),
            ChannelState::Free | ChannelState::Closing => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_that_waits_keeps_nothing_of_what_was_read_with_it() {
        let read = Bytes::from(vec![0; 256 * 1024]);
        let mut channels = Channels::default();
        channels.put(1, ChannelState::Open(Box::default()));
        channels.waits(1);
        let frame = Frame { kind: FrameKind::Method, channel: 1, payload: read.slice(..10) };
        assert_eq!(channels.put_behind(frame), None);
        assert!(read.is_unique());
    }

    #[test]
    fn no_room_is_kept_for_frames_that_waited_once() {
        let mut channels = Channels::default();
        channels.put(1, ChannelState::Open(Box::default()));
        channels.waits(1);
        for _ in 0..10_000 {
            channels.put_behind(Frame { kind: FrameKind::Method, channel: 1, payload: Bytes::new() });
        }
        channels.goes_on(1);
        assert_eq!(std::iter::from_fn(|| channels.next_behind()).count(), 10_000);
        assert!(channels.slots.get(1).unwrap().behind.capacity() < 100);
    }

    #[test]
    fn high_numbers_have_slots_only_while_they_are_open() {
        let mut channels = Channels::default();
        for number in 100..=2047 {
            channels.put(number, ChannelState::Open(Box::default()));
            assert_eq!((channels.slots.all().count(), channels.open().count()), (1, 1));
            channels.put(number, if number % 3 == 0 { ChannelState::Closing } else { ChannelState::Free });
        }
        assert_eq!(channels.slots.all().count(), 0);
        for number in 100..=2047 {
            assert_eq!(matches!(channels.state(number), ChannelState::Closing), number % 3 == 0);
            channels.put(number, ChannelState::Free);
            assert!(matches!(channels.state(number), ChannelState::Free));
        }
    }

    #[test]
    fn a_high_number_that_was_closed_keeps_what_waits_and_tells_its_publishes_from_later_ones() {
        let (mut channels, mut confirms) = (Channels::default(), Confirms::new());
        assert_eq!(confirms.next(), 1);
        channels.put(2047, ChannelState::Open(Box::new(Channel { confirms: Some(confirms), ..Channel::default() })));
        channels.put(2047, ChannelState::Closing);
        channels.waits(2047);
        let frame = Frame { kind: FrameKind::Method, channel: 2047, payload: Bytes::new() };
        assert_eq!(channels.put_behind(frame.clone()), None);
        channels.goes_on(2047);
        assert_eq!((channels.next_behind(), channels.next_behind()), (Some(frame), None));
        assert_eq!(channels.slots.all().count(), 0);
        assert!(matches!(channels.state(2047), ChannelState::Closing));
        channels.put(2047, ChannelState::Open(Box::default()));
        assert_eq!(channels.published_before(2047), 1);
    }
}
