//! Deliveries that a client does not settle. Each takes memory here and at its queue's leader, for as long as the client likes.
//!
//! Any channel may have a few, and some as long as there is memory that is set apart for that. For more, memory is taken of
//! the budget; where there is none, its consumers get no more before enough is settled. Who settles hardly anything is let go
//! in the end, where others wait for memory, and what it kept goes to others.

use std::num::NonZeroU16;

use ferrymq_core::{Memory, Session, Share, Work};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    channel::Channel,
    connection::Connection,
    fault::{Code, Exception},
};

/// Deliveries that any channel may have unsettled, whatever others have.
const FEW: usize = 8;
/// Deliveries that one of a few channels may have unsettled; for more, memory is taken for as many at a time.
const SOME: usize = 1024;
/// Many channels of a connection share so many.
const SHARED: usize = 16 * SOME;
/// Bytes that each takes on all brokers together, about.
const BYTES: u64 = 256;
/// Where it keeps more than some, a client settles one of so many parts at least from one look to the next.
const PARTS: usize = 64;
/// So many times in a row it may settle less.
const LOOKS: u32 = 4;
/// One that keeps no more than some, as workers do, may settle nothing so many times. Not for ever: on many channels, that
/// may be all the memory of its address.
const LOOKS_WITH_SOME: u32 = 60;
/// And so many where what it settles may wait behind a publish, which is not overtaken: that may be what was made of these
/// messages. Not for ever, as publishers may wait for the very memory that it keeps.
const LOOKS_HELD_BACK: u32 = 60;
/// And so many times it may settle nothing at all, while what waits for room under its prefetch has memory.
const LOOKS_WITHOUT_ROOM: u32 = 60;

/// What a channel's client keeps.
#[derive(Debug, Default)]
pub(crate) struct Keeping {
    /// Deliveries that memory was set apart for. It stays while the channel does, as the room for them does, and also where
    /// fewer are free later: the client may have them still.
    apart: usize,
    /// That memory.
    memory_apart: Option<Share>,
    /// Deliveries beyond the free ones that memory was taken for.
    paid: usize,
    /// What each consumer may have unsettled, where there was no memory for more.
    pub(crate) most: Option<NonZeroU16>,
    /// Settled since it was looked last.
    settled: usize,
    /// How often it was looked and hardly any was.
    looks: u32,
    /// The same, while the client was held back.
    looks_held_back: u32,
    /// How often it was looked since any was settled, and others waited for memory of what is held.
    looks_without_room: u32,
}

impl Keeping {
    /// What it may have unsettled without memory of the budget, as one of so many channels.
    fn free(&self, channels: usize) -> usize {
        most_free(channels).min(self.apart.max(FEW))
    }

    /// Has more than so many be free, where they may be and there is memory for them; gives how many are.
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

    /// Whether the client may be sent so many. As many again as are free may have been on their way when its consumers were
    /// limited. That limit is no bound: it is of each consumer, and those of logs keep the one that they began with.
    pub(crate) fn allows(&self, unsettled: usize) -> bool {
        self.most.is_none_or(|most| unsettled <= self.paid + 2 * usize::from(most.get()))
    }

    /// Counts a look, and gives why the client is let go, where it is.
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

    /// Counts a look at what is held, and gives why the client is let go, where it is.
    fn look_at_held(&mut self, is_waited_for: bool) -> Result<(), Exception> {
        self.looks_without_room = if is_waited_for { self.looks_without_room + 1 } else { 0 };
        if self.looks_without_room <= LOOKS_WITHOUT_ROOM {
            return Ok(());
        }
        let sentence = "messages waited too long for room under a shared prefetch, while memory is short; acknowledge \
                        sooner, or give each consumer its own (basic.qos with global=false)";
        Err(Exception::new(Code::ConnectionForced, sentence))
    }

    /// Gives back the memory.
    pub(crate) fn give_back(&mut self, memory: &mut Share) {
        memory.give_back(std::mem::take(&mut self.paid) as u64 * BYTES);
    }
}

/// Tells the session what the consumers of a channel may have unsettled, where that has changed. Of those that are paused it
/// is told when they are resumed.
pub(crate) fn limit_consumers(channel: &Channel, session: &impl Session) {
    if channel.is_paused {
        return;
    }
    for (id, consumer) in channel.consumers.iter().filter(|(_, consumer)| !consumer.no_ack && !consumer.is_giving_back)
    {
        session.limit(*id, channel.limit(consumer.prefetch));
    }
}

/// What each of so many channels may have unsettled without memory of the budget, at most.
fn most_free(channels: usize) -> usize {
    (SHARED >> channels.next_power_of_two().ilog2()).clamp(1, SOME)
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// So many deliveries are about to be put to what a channel's client has to settle.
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

    /// A channel was opened. Where less is free for each by that, this holds for what the others keep already, too.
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

    /// Takes memory for what a channel keeps and for more. Its consumers are limited where there is none, and else no more.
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

    /// Refuses to get one more message that is to be settled, where there is no memory for it. That cannot wait: what the
    /// client settles would wait behind it.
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

    /// So many deliveries of a channel were settled.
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
            // By halves, as all that is left may be moved for it.
            self.kept.give_back((channel.keeping.paid - enough) as u64 * BYTES);
            channel.keeping.paid = enough;
            channel.unsettled.shrink_to(enough + free);
        }
    }

    /// Looks whether the client settles what it keeps.
    ///
    /// # Errors
    ///
    /// It did not for long, and others wait for memory.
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
            // It may settle many at a time, and wait for more of them.
            if channel.keeping.most.is_some() {
                self.pay(number, 0);
            }
            // What was held for a consumer goes back with it, though nothing is settled.
            self.settled(number, 0);
            self.deliver_held(number);
        }
        Ok(())
    }
}
