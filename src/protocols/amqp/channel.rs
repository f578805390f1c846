//! A channel's state; what is done with it is in `methods/` and `deliver.rs`.

use std::{
    collections::{HashMap, VecDeque},
    num::NonZeroU16,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use ferrymq_core::{ByteString, ConsumerId, Delivery, Event, QueueName, Share, is_mostly_empty};

use crate::{
    body::Body,
    codec::{BasicCancel, BasicPublish, ChannelClose, Frame, FrameKind, Method},
    confirms::Confirms,
    counts::OpenChannel,
    held::Held,
    keeping::Keeping,
    replies::ReplyConsumer,
    slots::Slots,
    transaction::OpenTransaction,
    unsettled::Unsettled,
    wire::kept,
};

/// What a frame that waits takes beyond its payload.
pub(crate) const FRAME_OVERHEAD: usize = 64;
/// Messages that a connection may have begun without memory of the budget for their properties.
const UNCOUNTED: usize = 16;

/// A consumer of a channel.
#[derive(Debug)]
pub(crate) struct Consumer {
    pub(crate) tag: ByteString,
    pub(crate) queue: QueueName,
    /// Its client does not acknowledge: what it was sent is settled here.
    pub(crate) no_ack: bool,
    /// Its `basic.cancel` waits behind a request. Some clients throw away what comes for it meanwhile, which matters only
    /// with `no_ack`.
    pub(crate) is_cancelled: bool,
    /// What was held of its queue is on its way back. It stays paused meanwhile, or later messages would overtake these.
    pub(crate) is_giving_back: bool,
    /// What it may hold unsettled, whatever the others do.
    pub(crate) prefetch: Option<NonZeroU16>,
    /// Replaces the consumer timeout of its queue.
    pub(crate) timeout: Option<Duration>,
    /// Its deliveries that the client has not read keep this when it goes.
    pub(crate) room: Arc<Room>,
}

/// The memory that is set apart for a consumer.
#[derive(Debug)]
pub(crate) struct Room {
    /// What it takes by being there. That bounds how many there are, and with that the least windows, which take no other.
    pub(crate) _memory: Share,
    pub(crate) _window: Option<Arc<Share>>,
}

/// A message on its way in: its method is there, its header and body are not all.
#[derive(Debug)]
pub(crate) struct Incoming {
    pub(crate) publish: BasicPublish,
    pub(crate) content: Option<IncomingContent>,
}

/// The part of it that follows its content header.
#[derive(Debug)]
pub(crate) struct IncomingContent {
    pub(crate) properties: Bytes,
    /// Bytes that were taken of the budget of memory for the properties, and for the room of a body that began with little.
    pub(crate) kept: u64,
    /// What came of a body that takes more than one frame.
    pub(crate) body: Body,
    /// How much of it there was when it was looked last whether the client goes on.
    pub(crate) seen: Option<u64>,
}

impl IncomingContent {
    /// Bytes that were taken of the budget of memory for it.
    pub(crate) fn gathered(&self) -> u64 {
        self.body.came() as u64 + self.kept
    }
}

/// An open channel.
#[derive(Debug, Default)]
pub(crate) struct Channel {
    pub(crate) incoming: Option<Incoming>,
    pub(crate) confirms: Option<Confirms>,
    /// There is always one after `tx.select`.
    pub(crate) transaction: Option<Box<OpenTransaction>>,
    pub(crate) replies: Option<Box<ReplyConsumer>>,
    pub(crate) consumers: HashMap<ConsumerId, Consumer>,
    pub(crate) by_tag: HashMap<ByteString, ConsumerId>,
    /// What new consumers may hold unsettled.
    pub(crate) prefetch: Option<NonZeroU16>,
    /// What all consumers together may hold unsettled.
    pub(crate) shared_prefetch: Option<NonZeroU16>,
    /// That is used up, and those of its consumers that acknowledge are paused.
    pub(crate) is_paused: bool,
    /// Deliveries that there is no room for under `shared_prefetch`, or no memory to keep; each consumer's window bounds them.
    pub(crate) held: Held<Delivery>,
    pub(crate) unsettled: Unsettled,
    pub(crate) keeping: Keeping,
    pub(crate) last_delivery_tag: u64,
    /// What an empty queue name stands for.
    pub(crate) last_queue: Option<QueueName>,
    /// Events that came for a consumer before its subscription returned; none where no subscription is under way.
    pub(crate) early: Option<Vec<Event>>,
    /// A publish waits, or a commit that has some.
    pub(crate) publishing: bool,
    /// Its client has closed it, or has gone, while a request waits. Deliveries are held from then on, and go back in the end:
    /// the client throws them away, and those that need no acknowledgement would be lost.
    pub(crate) is_abandoned: bool,
    /// Counts it while it is open.
    pub(crate) _counted: Option<OpenChannel>,
    /// What it takes by being there, unless it is one of the first few.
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

    /// Deliveries that came for it and are not settled, whether or not the client has them.
    pub(crate) fn kept(&self) -> usize {
        self.unsettled.len() + self.held.len()
    }

    /// Whether something is held that has memory of the budget: a large message, or one of a log.
    pub(crate) fn holds_memory(&self) -> bool {
        self.held.iter().any(|(_, delivery)| delivery.memory.is_some() || delivery.id.reader.is_some())
    }

    /// What a consumer with this prefetch may hold. What there would be no room for under the channel's is left to others, and
    /// so is what there is no memory to keep for.
    pub(crate) fn limit(&self, prefetch: Option<NonZeroU16>) -> Option<NonZeroU16> {
        [prefetch, self.shared_prefetch, self.keeping.most].into_iter().flatten().min()
    }

    /// Notes what a method will end that waits behind a request.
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

/// What a channel number stands for just now.
#[derive(Debug, Default)]
pub(crate) enum ChannelState {
    #[default]
    Free,
    Open(Box<Channel>),
    /// The client was told that it is closed, and has not answered.
    Closing,
}

/// The channels of a connection, by number.
#[derive(Debug, Default)]
pub(crate) struct Channels {
    slots: Slots,
    /// How many are open.
    count: usize,
    /// Bytes of frames that wait behind requests.
    behind_bytes: usize,
    /// Numbers at which frames may go on.
    resumed: VecDeque<u16>,
    /// Where a message began last: its properties may still be where they were read.
    pub(crate) begun: Option<u16>,
    /// Where messages began whose properties are not counted; they may be whole by now.
    uncounted: Vec<u16>,
}

impl Channels {
    /// How many are open.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn state(&self, number: u16) -> &ChannelState {
        self.slots.state(number)
    }

    pub(crate) fn get(&mut self, number: u16) -> Option<&mut Channel> {
        match &mut self.slots.get_mut(number)?.state {
            ChannelState::Open(channel) => Some(channel),
            ChannelState::Free | ChannelState::Closing => None,
        }
    }

    /// What there is of a message that is not whole, from its header on.
    pub(crate) fn content(&mut self, number: u16) -> Option<&mut IncomingContent> {
        self.get(number)?.incoming.as_mut()?.content.as_mut()
    }

    /// Makes the message at this number one of the few whose properties are not counted; gives whether there is a place.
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

    /// Puts another thing at this number, and gives the channel that was there.
    pub(crate) fn put(&mut self, number: u16, state: ChannelState) -> Option<Box<Channel>> {
        let slot = self.slots.make(number)?;
        self.count += usize::from(matches!(state, ChannelState::Open(_)));
        let before = slot.put(state);
        self.count -= usize::from(before.is_some());
        self.slots.tidy(number);
        before
    }

    /// A request waits: what comes for this number waits behind it.
    pub(crate) fn waits(&mut self, number: u16) {
        if let Some(slot) = self.slots.make(number) {
            slot.busy = true;
        }
    }

    /// The request was answered.
    pub(crate) fn goes_on(&mut self, number: u16) {
        if let Some(slot) = self.slots.get_mut(number) {
            slot.busy = false;
            self.resumed.push_back(number);
        }
    }

    pub(crate) fn is_busy(&self, number: u16) -> bool {
        self.slots.get(number).is_some_and(|slot| slot.busy)
    }

    /// Whether the client has something to settle on a channel where that would not wait behind a request.
    pub(crate) fn can_settle(&mut self) -> bool {
        let has_unsettled =
            |state: &ChannelState| matches!(state, ChannelState::Open(channel) if channel.unsettled.len() > 0);
        self.slots.all().any(|slot| !slot.busy && has_unsettled(&slot.state))
    }

    /// Puts a frame behind the request that waits at its number, and gives it back where there is none.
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

    /// Whether a `channel.close` waits at this number.
    pub(crate) fn has_close_behind(&self, number: u16) -> bool {
        let Some(slot) = self.slots.get(number) else { return false };
        slot.behind
            .iter()
            .any(|frame| frame.kind == FrameKind::Method && frame.payload.starts_with(&ChannelClose::PREFIX))
    }

    /// Whether a `basic.cancel` of this tag waits at this number. Nothing is decoded: thousands of frames may wait.
    pub(crate) fn has_cancel_behind(&self, number: u16, tag: &str) -> bool {
        // The tag stands between its length and `nowait`.
        let cancels = |method: &[u8]| {
            let fields = method.strip_prefix(&BasicCancel::PREFIX);
            matches!(fields, Some([_, named @ .., _]) if named == tag.as_bytes())
        };
        let Some(slot) = self.slots.get(number) else { return false };
        slot.behind.iter().any(|frame| frame.kind == FrameKind::Method && cancels(&frame.payload))
    }

    /// The next frame that waited behind a request, and does so no more.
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

    /// Bytes of frames that wait behind requests.
    pub(crate) fn behind_bytes(&self) -> usize {
        self.behind_bytes
    }

    /// What is added to a channel's own numbers to tell its publishes from those of its forerunners.
    pub(crate) fn published_before(&self, number: u16) -> u64 {
        self.slots.get(number).map_or(0, |slot| slot.published_before)
    }

    /// Takes all open channels of a connection that ends, by number. Their numbers are closing from now on.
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
