//! A connection's state per channel number. The client chooses the numbers but is charged only for open channels, so a
//! high number has a slot only while it is in use.

use std::collections::{BTreeMap, VecDeque};

use crate::{
    channel::{Channel, ChannelState},
    codec::Frame,
    confirms::Confirms,
};

/// Numbers below this are indexed directly, and their slots are never freed.
const LOW: usize = 32;

/// The state of one channel number.
#[derive(Debug, Default)]
pub(crate) struct Slot {
    pub(crate) state: ChannelState,
    /// An upper bound on the publish sequence numbers of earlier channels with this number. Their confirms may still
    /// arrive, and must not be mistaken for those of the current channel.
    pub(crate) published_before: u64,
    /// A request is pending.
    pub(crate) busy: bool,
    /// The frames queued behind the pending request.
    pub(crate) behind: VecDeque<Frame>,
}

impl Slot {
    /// Sets the state. Returns the channel that was open, if any.
    pub(crate) fn put(&mut self, state: ChannelState) -> Option<Box<Channel>> {
        let ChannelState::Open(channel) = std::mem::replace(&mut self.state, state) else { return None };
        self.published_before += channel.confirms.as_ref().map_or(0, Confirms::count);
        Some(channel)
    }
}

/// The slots of a connection, by number.
#[derive(Debug, Default)]
pub(crate) struct Slots {
    low: Vec<Slot>,
    high: BTreeMap<u16, Slot>,
    /// A bit for each number that has no slot and is [`ChannelState::Closing`], because a client might never answer the
    /// close.
    closing: Vec<u8>,
    /// The highest `published_before` of all freed slots.
    published_before: u64,
}

impl Slots {
    pub(crate) fn get(&self, number: u16) -> Option<&Slot> {
        self.low.get(usize::from(number)).or_else(|| self.high.get(&number))
    }

    pub(crate) fn get_mut(&mut self, number: u16) -> Option<&mut Slot> {
        self.low.get_mut(usize::from(number)).or_else(|| self.high.get_mut(&number))
    }

    pub(crate) fn state(&self, number: u16) -> &ChannelState {
        match self.get(number) {
            Some(slot) => &slot.state,
            None if self.is_closing(number) => &ChannelState::Closing,
            None => &ChannelState::Free,
        }
    }

    fn is_closing(&self, number: u16) -> bool {
        let (at, bit) = bit_of(number);
        self.closing.get(at).is_some_and(|bits| bits & bit != 0)
    }

    /// Returns the slot for `number`, creating it if necessary.
    pub(crate) fn make(&mut self, number: u16) -> Option<&mut Slot> {
        let index = usize::from(number);
        if index < LOW {
            if index >= self.low.len() {
                self.low.reserve_exact(index + 1 - self.low.len());
                self.low.resize_with(index + 1, Slot::default);
            }
            return self.low.get_mut(index);
        }
        let state = if self.is_closing(number) { ChannelState::Closing } else { ChannelState::Free };
        let (at, bit) = bit_of(number);
        if let Some(bits) = self.closing.get_mut(at) {
            *bits &= !bit;
        }
        let published_before = self.published_before;
        Some(self.high.entry(number).or_insert_with(|| Slot { state, published_before, ..Slot::default() }))
    }

    /// Frees the slot of a high number, if its channel is not open and nothing is pending or queued.
    pub(crate) fn tidy(&mut self, number: u16) {
        let Some(slot) = self.high.get(&number) else { return };
        if matches!(slot.state, ChannelState::Open(_)) || slot.busy || !slot.behind.is_empty() {
            return;
        }
        self.published_before = self.published_before.max(slot.published_before);
        if matches!(slot.state, ChannelState::Closing) {
            let (at, bit) = bit_of(number);
            self.closing.resize(self.closing.len().max(at + 1), 0);
            if let Some(bits) = self.closing.get_mut(at) {
                *bits |= bit;
            }
        }
        self.high.remove(&number);
    }

    /// Returns the numbers that have a slot.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = u16> {
        (0..).take(self.low.len()).chain(self.high.keys().copied())
    }

    /// Returns all slots in number order.
    pub(crate) fn all(&mut self) -> impl Iterator<Item = &mut Slot> {
        self.low.iter_mut().chain(self.high.values_mut())
    }
}

/// Returns the byte index and bit mask of `number` in `closing`.
fn bit_of(number: u16) -> (usize, u8) {
    (usize::from(number / 8), 1 << (number % 8))
}
