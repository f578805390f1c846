//! Publishes that wait, what came behind requests, and whose memory that is.
//!
//! It may stay for as long as a disk is full, so it is not of the budget, which consumers need to empty that disk. Beyond a
//! little it has memory that is set apart, and nobody waits for that: where there is none, the first frame that might have to
//! be kept stays where it is, with all behind it, until a request is answered or there is some. Where no request waits, no
//! frame needs any.
//!
//! Publishers can use up that memory, and keep it until the disk has room. So there is a reserve for connections that may have
//! acknowledgements behind that frame: docs/decisions/0049-a-reserve-for-who-acknowledges.md.
//!
//! What a client published before it went waits on for a while, and its connection with it. Where the process takes too much
//! memory, such connections could be what it takes: so they stay only as far as there is some of that which is set apart.

use ferrymq_core::{Session, Share, Work};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    channel::FRAME_OVERHEAD,
    codec::{self, FrameKind},
    connection::Connection,
    fault::{Code, Exception},
    peer::Peer,
};

/// Where more than this waits behind requests, nothing more is read.
const BEHIND_MARK: usize = 1024 * 1024;
/// Nor where publishes that wait have more than this beside the budget of memory: each of two thousand channels may have one.
const PUBLISHING_MARK: u64 = 2 * 1024 * 1024;
/// Bytes of both together that need no memory.
const FREE: u64 = 8 * 1024;
/// Memory is taken for so many at a time: frames wait all the time where a client publishes as fast as it can.
const STEP: u64 = 16 * 1024;
/// What a connection counts as, beside what waits of it, once it is only there for the publishes of a client that has gone.
const LEFT_BEHIND: u64 = 64 * 1024;
/// Bytes of [`Connection::incoming`] that a connection may have in any case, over all of its channels.
const LEAST_INCOMING: u64 = 64 * 1024 * 1024;
/// The most that it may have, where the budget of memory has as much.
const MOST_INCOMING: u64 = 256 * 1024 * 1024;

/// What waits of a connection, but for the frames, which their channels have.
#[derive(Debug)]
pub(crate) struct Clog {
    /// Bytes of publishes that wait and that are not in [`Connection::incoming`]: what came in one frame.
    pub(crate) publishing_bytes: u64,
    /// Bytes of publishes that wait and that are in it.
    pub(crate) whole_bytes: u64,
    /// What it may have there. Nothing else bounds that while it is its turn to go beyond the budget.
    pub(crate) most_incoming: u64,
    memory: Share,
    /// Taken last, and given back first.
    reserve: Share,
    /// There was none for the next frame.
    is_short: bool,
    /// There was none for a connection that its client has left behind: it ends at once.
    pub(crate) must_go: bool,
}

impl Clog {
    pub(crate) fn new(peer: &Peer, budget: u64) -> Self {
        let memory = peer.memory_of_waiting.share(Work::Reading);
        let reserve = peer.reserve_of_waiting.share(Work::Reading);
        let most_incoming = budget.clamp(LEAST_INCOMING, MOST_INCOMING);
        Self { publishing_bytes: 0, whole_bytes: 0, most_incoming, memory, reserve, is_short: false, must_go: false }
    }

    /// Whether nothing more is taken, while so many bytes wait behind requests, and so many are in [`Connection::incoming`].
    pub(crate) fn is_full(&self, behind: usize, incoming: u64) -> bool {
        self.is_short || self.has_too_much(incoming) || behind > BEHIND_MARK || self.publishing_bytes > PUBLISHING_MARK
    }

    /// Whether so many bytes in [`Connection::incoming`] are held back. Only whole messages go without more being read.
    fn has_too_much(&self, incoming: u64) -> bool {
        self.whole_bytes > 0 && incoming > self.most_incoming
    }

    /// Has memory for so many bytes, and for little more; gives whether there is enough. Whether the reserve may be used
    /// is asked only where there is no other.
    fn pay(&mut self, bytes: u64, may_use_reserve: impl FnOnce() -> bool) -> bool {
        let needed = bytes.saturating_sub(FREE).next_multiple_of(STEP);
        let taken = self.memory.taken() + self.reserve.taken();
        if needed > taken {
            let more = needed - taken;
            return self.memory.try_take(more) || (may_use_reserve() && self.reserve.try_take(more));
        }
        let spare = if bytes == 0 { 0 } else { STEP };
        if taken > needed + spare {
            let of_reserve = self.reserve.taken().min(taken - needed);
            if of_reserve > 0 {
                self.reserve.give_back(of_reserve);
            }
            self.memory.give_back(taken - needed - of_reserve);
        }
        true
    }
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Sees to it that there is memory for what waits, and for the next frame if that may wait too; gives whether that frame
    /// may be taken.
    pub(crate) fn admit_frame(&mut self) -> bool {
        let coming = if self.has_waiting() { self.next_that_may_wait() } else { None };
        let frames = self.channels.behind_bytes() + coming.unwrap_or(0);
        let is_left = self.is_left_behind() && self.peer.memory.is_process_short();
        let itself = if is_left { LEFT_BEHIND } else { 0 };
        let bytes = frames as u64 + self.clog.publishing_bytes + itself;
        let is_paid = self.clog.pay(bytes, || !is_left && coming.is_some() && self.channels.can_settle());
        self.clog.is_short = !is_paid && coming.is_some();
        self.clog.must_go = !is_paid && is_left;
        !self.is_clogged()
    }

    /// Whether a publish is held back of a client that has gone.
    fn is_left_behind(&self) -> bool {
        self.ended.is_some() && self.is_held_back() && self.has_gone()
    }

    /// Why a client that has more than its share is held back no longer, where it is not: its messages wait for the process to
    /// take less memory, and may be what it takes.
    pub(crate) fn keeps_up_alarm(&self) -> Option<Exception> {
        let is_in_the_way = self.clog.has_too_much(self.incoming.taken()) && self.peer.memory.is_process_short();
        // One that ends anyway does so soon, and for its own reason.
        (is_in_the_way && self.ended.is_none()).then(|| {
            let most = self.clog.most_incoming;
            let sentence = format!(
                "more than {most} bytes of messages wait on one connection, while memory is short; publish on fewer channels"
            );
            Exception::new(Code::NotAllowed, sentence)
        })
    }

    /// What the frame that has begun would take, where it comes behind a request or is of a message. Others are not kept, and
    /// go on whatever memory there is: acknowledgements on other channels may be what ends the wait.
    fn next_that_may_wait(&mut self) -> Option<usize> {
        let (kind, number, bytes) = codec::announced_frame(self.wire.input())?;
        let may_wait = self.channels.is_busy(number) || matches!(kind, FrameKind::Header | FrameKind::Body);
        may_wait.then_some(bytes.min(self.peer.frame_max as usize) + FRAME_OVERHEAD)
    }
}
