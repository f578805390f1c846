//! Memory accounting for pending publishes, and for frames queued behind pending requests.
//!
//! They may stay for as long as a disk is full, so they do not use the main budget, which consumers need to empty that
//! disk. Beyond a small allowance they use a separate pool, which nobody waits on. If it is exhausted, input processing
//! stops at the first frame that might have to be kept, until a request is answered or memory is available. While no
//! request is pending, no frame needs this memory.
//!
//! Publishers can exhaust the pool and hold it until the disk has space. So there is a reserve for connections that may
//! have acknowledgements behind that frame: docs/decisions/0049-a-reserve-for-who-acknowledges.md.
//!
//! After a client disconnects, its pending publishes and its connection linger for a while. If the process uses too
//! much memory, such connections could be the cause, so they then linger only if the pool has memory for them.

use ferrymq_core::{Session, Share, Work};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    channel::FRAME_OVERHEAD,
    codec::{self, FrameKind},
    connection::Connection,
    fault::{Code, Exception},
    peer::Peer,
};

/// Reading pauses when more than this many bytes are queued behind requests.
const BEHIND_MARK: usize = 1024 * 1024;
/// Reading also pauses when pending publishes hold more than this outside the memory budget. Each of two thousand
/// channels may have one.
const PUBLISHING_MARK: u64 = 2 * 1024 * 1024;
/// The bytes of queued frames and pending publishes together that need no reservation.
const FREE: u64 = 8 * 1024;
/// Memory is reserved in steps of this size, because frames queue constantly when a client publishes at full speed.
const STEP: u64 = 16 * 1024;
/// The overhead charged for a connection that lingers only for a disconnected client's publishes, on top of its pending
/// bytes.
const LEFT_BEHIND: u64 = 64 * 1024;
/// The lower bound of a connection's limit for [`Connection::incoming`], in bytes over all channels.
const LEAST_INCOMING: u64 = 64 * 1024 * 1024;
/// The upper bound of that limit, which applies if the memory budget is at least as large.
const MOST_INCOMING: u64 = 256 * 1024 * 1024;

/// Accounts for a connection's pending work. The queued frames themselves are kept by their channels.
#[derive(Debug)]
pub(crate) struct Clog {
    /// Bytes of pending publishes that are not counted in [`Connection::incoming`]: those that arrived in one frame.
    pub(crate) publishing_bytes: u64,
    /// Bytes of pending publishes that are counted in `Connection::incoming`.
    pub(crate) whole_bytes: u64,
    /// The limit for `Connection::incoming`. Nothing else bounds it during the connection's turn to exceed the budget.
    pub(crate) most_incoming: u64,
    memory: Share,
    /// Reserved last and released first.
    reserve: Share,
    /// There was no memory for the next frame.
    is_short: bool,
    /// There was no memory to linger after the client disconnected, so the connection ends at once.
    pub(crate) must_go: bool,
}

impl Clog {
    pub(crate) fn new(peer: &Peer, budget: u64) -> Self {
        let memory = peer.memory_of_waiting.share(Work::Reading);
        let reserve = peer.reserve_of_waiting.share(Work::Reading);
        let most_incoming = budget.clamp(LEAST_INCOMING, MOST_INCOMING);
        Self { publishing_bytes: 0, whole_bytes: 0, most_incoming, memory, reserve, is_short: false, must_go: false }
    }

    /// Whether to stop taking frames, with `behind` bytes queued behind requests and `incoming` bytes in
    /// [`Connection::incoming`].
    pub(crate) fn is_full(&self, behind: usize, incoming: u64) -> bool {
        self.is_short || self.has_too_much(incoming) || behind > BEHIND_MARK || self.publishing_bytes > PUBLISHING_MARK
    }

    /// Whether `incoming` bytes in [`Connection::incoming`] call for backpressure. Only complete messages can drain
    /// while reading is paused.
    fn has_too_much(&self, incoming: u64) -> bool {
        self.whole_bytes > 0 && incoming > self.most_incoming
    }

    /// Adjusts the reservation to cover `bytes` with little to spare, and returns whether that succeeded. Calls
    /// `may_use_reserve` only if the regular pool is exhausted.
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
    /// Reserves memory for the pending work, and for the next frame if it may have to wait too. Returns whether that
    /// frame may be taken.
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

    /// Whether the client has disconnected while one of its publishes is blocked.
    fn is_left_behind(&self) -> bool {
        self.ended.is_some() && self.is_held_back() && self.has_gone()
    }

    /// Returns the error that closes a connection which is over its limit while the process is short of memory. Its
    /// messages wait for that shortage to end, but may be its cause.
    pub(crate) fn keeps_up_alarm(&self) -> Option<Exception> {
        let is_in_the_way = self.clog.has_too_much(self.incoming.taken()) && self.peer.memory.is_process_short();
        // A connection that is already ending will close soon, and keeps its own reason.
        (is_in_the_way && self.ended.is_none()).then(|| {
            let most = self.clog.most_incoming;
            let sentence = format!(
                "more than {most} bytes of messages wait on one connection, while memory is short; publish on fewer channels"
            );
            Exception::new(Code::NotAllowed, sentence)
        })
    }

    /// Returns the memory that the next frame would need, if it would queue behind a request or is message content.
    /// Other frames are not kept and proceed regardless of memory: acknowledgements on other channels may be what ends
    /// the wait.
    fn next_that_may_wait(&mut self) -> Option<usize> {
        let (kind, number, bytes) = codec::announced_frame(self.wire.input())?;
        let may_wait = self.channels.is_busy(number) || matches!(kind, FrameKind::Header | FrameKind::Body);
        may_wait.then_some(bytes.min(self.peer.frame_max as usize) + FRAME_OVERHEAD)
    }
}
