//! Memory accounting for unsettled deliveries. Each uses memory here and on its queue's leader, for as long as the
//! client likes.
//!
//! Every channel may have a few, and more while a separate pool has memory. Beyond that allowance, memory is reserved
//! from the main budget. If there is none, the channel's consumers get nothing more until enough is settled. A client
//! that settles almost nothing while others wait for memory is eventually disconnected, and its messages go to others.

use std::num::NonZeroU16;

use ferrymq_core::{Memory, Session, Share, Work};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    channel::Channel,
    connection::Connection,
    fault::{Code, Exception},
};

/// The number of unsettled deliveries that every channel may have, regardless of others.
const FEW: usize = 8;
/// A channel's allowance of unsettled deliveries if its connection has few channels. Beyond it, memory is reserved in
/// steps of the same size.
const SOME: usize = 1024;
/// The allowance that a connection's channels share if there are many.
const SHARED: usize = 16 * SOME;
/// The approximate bytes per unsettled delivery, summed over all brokers.
const BYTES: u64 = 256;
/// With more than `SOME` unsettled, a client must settle at least one in `PARTS` of them between two checks.
const PARTS: usize = 64;
/// The limit of consecutive checks in which it settles less.
const LOOKS: u32 = 4;
/// The limit of checks without any settlement for a client with at most `SOME` unsettled, such as a worker. It is
/// finite because, over many channels, these may use all the memory of its address.
const LOOKS_WITH_SOME: u32 = 60;
/// The limit of checks if the client's settlements may be queued behind a publish. They do not overtake it, as it may
/// be the result of processing those messages. It is finite because publishers may be waiting for the very memory that
/// the client holds.
const LOOKS_HELD_BACK: u32 = 60;
/// The limit of checks without any settlement while deliveries held back by the prefetch use memory.
const LOOKS_WITHOUT_ROOM: u32 = 60;

/// Memory accounting for one channel's unsettled deliveries.
#[derive(Debug, Default)]
pub(crate) struct Keeping {
    /// The number of deliveries covered by the separate pool. Like the capacity for them, the reservation lasts as long
    /// as the channel, even if the allowance shrinks later: the client may still hold them.
    apart: usize,
    /// The reservation for `apart`.
    memory_apart: Option<Share>,
    /// The number of deliveries beyond the allowance that are covered by the main budget.
    paid: usize,
    /// The limit of unsettled deliveries per consumer, set if there was no memory for more.
    pub(crate) most: Option<NonZeroU16>,
    /// Deliveries settled since the last check.
    settled: usize,
    /// The number of checks that found too few settled.
    looks: u32,
    /// Like `looks`, for checks while the broker blocked the client.
    looks_held_back: u32,
    /// The number of checks since the last settlement in which others waited for the memory of held-back deliveries.
    looks_without_room: u32,
}

impl Keeping {
    /// Returns the channel's allowance: how many deliveries it may have unsettled outside the main budget, with
    /// `channels` channels open.
    fn free(&self, channels: usize) -> usize {
        most_free(channels).min(self.apart.max(FEW))
    }

    /// Raises the allowance above `deliveries`, if the limit and `memory` permit. Returns the allowance.
    fn set_apart(&mut self, deliveries: usize, channels: usize, memory: &Memory) -> usize {
        let wanted = (deliveries + 1).next_power_of_two().min(most_free(channels));
        if wanted > self.free(channels) {
            let share = self.memory_apart.get_or_insert_with(|| memory.share(Work::Reading));
            if share.try_take((wanted - self.apart) as u64 * BYTES) {
                self.apart = wanted;
            }
        }
        self.free(channels)
    }

    fn is_more_than_some(&self) -> bool {
        self.paid > 0 || self.most.is_some()
    }

    /// Whether the client may have `unsettled` deliveries. A second allowance's worth may have been in flight when its
    /// consumers were limited. That limit alone is not a bound: it is per consumer, and log consumers keep their
    /// initial one.
    pub(crate) fn allows(&self, unsettled: usize) -> bool {
        self.most.is_none_or(|most| unsettled <= self.paid + 2 * usize::from(most.get()))
    }

    /// Counts one progress check. Returns an error if the client must be disconnected.
    fn look(&mut self, unsettled: usize, is_short: bool, is_held_back: bool) -> Result<(), Exception> {
        let (least, most_looks) =
            if unsettled > SOME { (unsettled.div_ceil(PARTS), LOOKS) } else { (unsettled.min(1), LOOKS_WITH_SOME) };
        let is_slow = std::mem::take(&mut self.settled) < least;
        match (is_short && is_slow, is_held_back) {
            (false, _) => (self.looks, self.looks_held_back) = (0, 0),
            (true, false) => self.looks += 1,
            (true, true) => self.looks_held_back += 1,
        }
        let sentence = if self.looks >= most_looks {
            "deliveries were not acknowledged in time, while memory is short; acknowledge them, or have fewer delivered \
             at a time (basic.qos)"
        } else if self.looks_held_back >= LOOKS_HELD_BACK {
            "acknowledgements could not be read behind a publish that waits, while memory is short; publish on another \
             connection"
        } else {
            return Ok(());
        };
        Err(Exception::new(Code::ConnectionForced, sentence))
    }

    /// Counts one check of the held-back deliveries. Returns an error if the client must be disconnected.
    fn look_at_held(&mut self, is_waited_for: bool) -> Result<(), Exception> {
        self.looks_without_room = if is_waited_for { self.looks_without_room + 1 } else { 0 };
        if self.looks_without_room <= LOOKS_WITHOUT_ROOM {
            return Ok(());
        }
        let sentence = "messages waited too long for room under a shared prefetch, while memory is short; acknowledge \
                        sooner, or give each consumer its own (basic.qos with global=false)";
        Err(Exception::new(Code::ConnectionForced, sentence))
    }

    /// Releases the memory reserved from the main budget.
    pub(crate) fn give_back(&mut self, memory: &mut Share) {
        memory.give_back(std::mem::take(&mut self.paid) as u64 * BYTES);
    }
}

/// Passes the changed limits of a channel's consumers to the session. Paused consumers get theirs when they resume.
pub(crate) fn limit_consumers(channel: &Channel, session: &impl Session) {
    if channel.is_paused {
        return;
    }
    for (id, consumer) in channel.consumers.iter().filter(|(_, consumer)| !consumer.no_ack && !consumer.is_giving_back)
    {
        session.limit(*id, channel.limit(consumer.prefetch));
    }
}

/// Returns the maximum allowance per channel, with `channels` channels open.
fn most_free(channels: usize) -> usize {
    (SHARED >> channels.next_power_of_two().ilog2()).clamp(1, SOME)
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Accounts for `coming` deliveries that are about to become unsettled on channel `number`.
    pub(crate) fn keep(&mut self, number: u16, coming: usize) {
        let count = self.channels.count();
        let Some(channel) = self.channels.get(number) else { return };
        let unpaid = (channel.kept() + coming).saturating_sub(channel.keeping.paid);
        if channel.keeping.most.is_none()
            && unpaid > channel.keeping.free(count)
            && unpaid > channel.keeping.set_apart(unpaid, count, &self.peer.memory_of_deliveries)
        {
            self.patience.keeps_many = true;
            self.pay(number, coming);
        }
    }

    /// Call after a channel was opened. If that lowers the allowance per channel, applies it to the other channels'
    /// existing deliveries too.
    pub(crate) fn share_anew(&mut self) {
        let count = self.channels.count();
        let (before, free) = (most_free(count.saturating_sub(1)), most_free(count));
        if free == before {
            return;
        }
        for number in 1..=self.peer.channel_max {
            let Some(channel) = self.channels.get(number) else { continue };
            channel.unsettled.shrink_to(free + channel.keeping.paid);
            self.keep(number, 0);
        }
    }

    /// Reserves memory for a channel's unsettled deliveries, plus headroom. Limits its consumers if that fails, and
    /// lifts the limit otherwise.
    fn pay(&mut self, number: u16, coming: usize) {
        let (count, memory) = (self.channels.count(), &self.peer.memory);
        let Some(channel) = self.channels.get(number) else { return };
        let kept = channel.kept() + coming;
        let free = channel.keeping.set_apart(kept, count, &self.peer.memory_of_deliveries);
        let more = kept.saturating_sub(free + channel.keeping.paid).max(1).next_multiple_of(free);
        let before = channel.keeping.most;
        if !memory.is_short() && !memory.is_short_elsewhere() && self.kept.try_take(more as u64 * BYTES) {
            channel.keeping.paid += more;
            channel.keeping.most = None;
        } else {
            channel.keeping.most = u16::try_from(free).ok().and_then(NonZeroU16::new);
        }
        if channel.keeping.most != before {
            limit_consumers(channel, self.session);
        }
    }

    /// Refuses a `basic.get` that needs an acknowledgement if there is no memory for it. The get cannot wait, because
    /// the client's settlements would queue behind it.
    pub(crate) fn may_get(&mut self, number: u16) -> Result<(), Exception> {
        if self.channel(number)?.keeping.most.is_some() {
            self.pay(number, 1);
            self.deliver_held(number);
        }
        let channel = self.channel(number)?;
        if channel.keeping.allows(channel.unsettled.len() + 1) {
            return Ok(());
        }
        let sentence = "no memory for more messages that are not acknowledged; acknowledge them before getting more";
        Err(Exception::new(Code::ResourceError, sentence))
    }

    /// Updates the accounting after `deliveries` deliveries were settled on channel `number`.
    pub(crate) fn settled(&mut self, number: u16, deliveries: usize) {
        let count = self.channels.count();
        let Some(channel) = self.channels.get(number) else { return };
        let free = channel.keeping.free(count);
        channel.keeping.settled += deliveries;
        if deliveries > 0 {
            channel.keeping.looks_without_room = 0;
        }
        let enough = channel.kept().max(free);
        if channel.keeping.is_more_than_some() && channel.kept() <= free / 2 {
            channel.keeping.give_back(&mut self.kept);
            channel.unsettled.shrink_to(free);
            if channel.keeping.most.take().is_some() {
                limit_consumers(channel, self.session);
            }
        } else if channel.keeping.paid > 2 * enough {
            // Shrink by at least half, because shrinking may move all remaining entries.
            self.kept.give_back((channel.keeping.paid - enough) as u64 * BYTES);
            channel.keeping.paid = enough;
            channel.unsettled.shrink_to(enough + free);
        }
    }

    /// Checks that the client is settling its deliveries.
    ///
    /// # Errors
    ///
    /// Fails if it has not for too long while others wait for memory.
    pub(crate) fn settles(&mut self) -> Result<(), Exception> {
        let is_short = self.peer.memory.is_short() || self.peer.memory.is_short_elsewhere();
        let is_deaf = self.is_deaf();
        self.patience.keeps_many = false;
        for channel in self.channels.open() {
            let holds_memory = channel.holds_memory();
            self.patience.keeps_many |= holds_memory;
            channel.keeping.look_at_held(holds_memory && self.peer.memory.is_short())?;
        }
        for number in 1..=self.peer.channel_max {
            let channel = self.channels.get(number).filter(|channel| channel.keeping.is_more_than_some());
            let Some(channel) = channel else { continue };
            self.patience.keeps_many = true;
            channel.keeping.look(channel.unsettled.len(), is_short, is_deaf || channel.publishing)?;
            // The client may settle in batches, and be waiting for more deliveries.
            if channel.keeping.most.is_some() {
                self.pay(number, 0);
            }
            // A removed consumer's held-back deliveries are requeued without the client settling anything.
            self.settled(number, 0);
            self.deliver_held(number);
        }
        Ok(())
    }
}
