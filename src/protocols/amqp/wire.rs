//! A client's socket, with its input and output buffers.

use std::{
    future::{Future, poll_fn},
    io::{self, IoSlice},
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf, Bytes, BytesMut};
use ferrymq_core::Share;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite},
    time::{Instant, Sleep, sleep},
};

use crate::{
    codec::{self, Frame, FrameError, OVERHEAD_BYTES},
    fault::Stop,
    output::{Output, SLICES},
};

/// The minimum and maximum buffer space prepared for a read.
const LEAST_READ: usize = 4096;
const MOST_READ: usize = 256 * 1024;
/// Reading from an unauthenticated client stops after this many bytes. A handshake has three frames of at most 4 KiB.
const STRANGER_BYTES: usize = 64 * 1024;
/// The input buffer's memory is released when the client has been silent for this long.
const IDLE: Duration = Duration::from_secs(5);
/// How long the output buffer keeps spare capacity. A busy connection reallocates its buffer at this interval.
const SPARE_FOR: Duration = Duration::from_secs(5);
/// Input of at least this size is kept without copying.
const SHARED_BYTES: usize = 64 * 1024;

/// Returns `read` in a form that can be kept during a wait. A small slice is copied, or it would pin the whole input
/// buffer, which may be thousands of times larger.
pub(crate) fn kept(read: &Bytes) -> Bytes {
    if read.len() < SHARED_BYTES { Bytes::copy_from_slice(read) } else { read.clone() }
}

/// Socket, input, output.
#[derive(Debug)]
pub(crate) struct Wire<T> {
    socket: T,
    /// Detects that the client has disconnected, even if unread input remains.
    has_gone: fn(&T) -> bool,
    input: BytesMut,
    /// The read size. It grows if the client sends much, and shrinks if not.
    room: usize,
    /// The largest read size that memory is reserved for. A buffer is at most [`LEAST_READ`] larger, for the leftover
    /// of the previous one, unless it was allocated for a frame that has reserved from the main budget.
    paid: usize,
    /// The reservation for `paid` beyond the minimum. `None` during the handshake.
    memory: Option<Share>,
    /// The bytes that may still be read before the handshake is complete.
    allowance: Option<usize>,
    /// The timer of the next idle check, while input memory is reserved.
    idle: Option<Pin<Box<Sleep>>>,
    pub(crate) output: Output,
    /// When `output` releases its spare capacity, if it may have any.
    spare_until: Option<Pin<Box<Sleep>>>,
    unflushed: bool,
    /// Why a write on an open connection failed. All output is discarded after that.
    failure: Option<io::ErrorKind>,
    /// The total number of bytes read.
    pub(crate) received: u64,
    /// The total number of bytes written.
    pub(crate) written: u64,
    /// The part of `written` that was discarded because the socket is broken.
    discarded: u64,
    pub(crate) last_read: Instant,
    pub(crate) last_written: Instant,
}

impl<T: AsyncRead + AsyncWrite + Unpin> Wire<T> {
    pub(crate) fn new(socket: T, has_gone: fn(&T) -> bool) -> Self {
        let now = Instant::now();
        Self {
            socket,
            has_gone,
            input: BytesMut::new(),
            room: LEAST_READ,
            paid: LEAST_READ,
            memory: None,
            allowance: Some(STRANGER_BYTES),
            idle: None,
            output: Output::default(),
            spare_until: None,
            unflushed: false,
            failure: None,
            received: 0,
            written: 0,
            discarded: 0,
            last_read: now,
            last_written: now,
        }
    }

    /// Lifts the handshake's limits. The read size now adapts to what the client sends, as far as `memory` allows.
    pub(crate) fn welcome(&mut self, memory: Share) {
        self.memory = Some(memory);
        self.allowance = None;
    }

    /// Grows the reservation to cover the read size `room`, if needed. Returns whether it is covered.
    fn pay(&mut self, room: usize) -> bool {
        let more = room.saturating_sub(self.paid);
        let is_paid = more == 0 || self.memory.as_mut().is_some_and(|memory| memory.try_take(more as u64));
        if is_paid {
            self.paid += more;
        }
        is_paid
    }

    /// Frees the input buffer, and releases the memory reserved beyond the current read size.
    fn shrink(&mut self) {
        self.renew(0);
        if let Some(memory) = &mut self.memory {
            memory.give_back((self.paid - self.room) as u64);
        }
        self.paid = self.room;
    }

    /// Moves the unconsumed input to a new buffer of `bytes` bytes, or larger if the input needs it.
    pub(crate) fn renew(&mut self, bytes: usize) {
        let mut input = BytesMut::with_capacity(bytes.max(self.input.len()));
        input.extend_from_slice(&self.input);
        self.input = input;
    }

    /// Returns the size of the partly received frame, if it exceeds the buffer size that memory is reserved for.
    pub(crate) fn unpaid_frame(&self) -> Option<usize> {
        codec::announced_bytes(&self.input).filter(|bytes| *bytes > self.paid + LEAST_READ)
    }

    /// Reserves memory for a frame of `frame` bytes. Returns whether that succeeded.
    pub(crate) fn set_apart_for(&mut self, frame: usize) -> bool {
        self.pay(frame.saturating_sub(LEAST_READ))
    }

    /// Discards the received part of a frame that has no memory reserved, and frees the buffer of a frame that was
    /// handled. Returns how many bytes of the discarded frame are still to come.
    pub(crate) fn pass_over(&mut self, frame_max: u32) -> usize {
        let most = frame_max.saturating_add(OVERHEAD_BYTES) as usize;
        let bytes = self.unpaid_frame().filter(|bytes| *bytes <= most).unwrap_or(0);
        let came = bytes.min(self.input.len());
        self.input.advance(came);
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
        bytes - came
    }

    /// Returns the next frame, if it has arrived completely.
    pub(crate) fn next_frame(&mut self, frame_max: u32) -> Result<Option<Frame>, FrameError> {
        codec::take_frame(&mut self.input, frame_max)
    }

    /// Returns the unconsumed input.
    pub(crate) fn input(&mut self) -> &mut BytesMut {
        &mut self.input
    }

    /// Whether the client has disconnected, as far as is detectable without reading all its input.
    pub(crate) fn has_gone(&self) -> bool {
        self.is_broken() || (self.has_gone)(&self.socket)
    }

    /// Whether a write has failed, so that the client receives nothing more.
    pub(crate) fn is_broken(&self) -> bool {
        self.failure.is_some()
    }

    /// Reads once. The end of the stream is [`Stop::Gone`]. Stays pending forever once an unauthenticated client has
    /// used up its allowance.
    pub(crate) fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Stop>> {
        // Let the client time out like a silent one. Closing the socket while it is still sending would lose the reason
        // for its refusal.
        if self.allowance == Some(0) {
            return Poll::Pending;
        }
        // Traffic was high once and is low now. Most connections are idle most of the time.
        if self.paid > self.room * 4 && self.input.is_empty() {
            self.shrink();
        }
        // Allocate a new buffer only when the old one is nearly full. Slices of it may live on, which would otherwise
        // cost a whole buffer per message.
        if self.input.capacity() - self.input.len() < (self.room / 4).max(LEAST_READ / 2) {
            // Avoid `reserve`, which may allocate several times as much.
            let len = self.input.len();
            let bytes = (len + self.room.max(len)).min(self.paid + LEAST_READ);
            if bytes > self.input.capacity() && !self.input.try_reclaim(bytes - len) {
                self.renew(bytes);
            }
        }
        let spare = self.input.capacity() - self.input.len();
        let read = pin!(self.socket.read_buf(&mut self.input)).poll(cx);
        // Thousands of idle connections would otherwise keep a buffer each.
        if read.is_pending() && self.room == LEAST_READ && self.input.is_empty() {
            self.input = BytesMut::new();
        }
        if read.is_pending() && self.paid > LEAST_READ {
            self.poll_idle(cx);
        }
        let count = ready!(read)?;
        if count == 0 {
            // The OS reports a socket error only once.
            return Poll::Ready(Err(self.failure.map_or(Stop::Gone, |kind| Stop::Socket(kind.into()))));
        }
        self.received += count as u64;
        self.allowance = self.allowance.map(|bytes| bytes.saturating_sub(count));
        if count == spare {
            let room = (self.room * 2).min(MOST_READ);
            if self.pay(room) {
                self.room = room;
            }
        } else if count < self.room / 8 {
            self.room = (self.room / 2).max(LEAST_READ);
        }
        self.last_read = Instant::now();
        Poll::Ready(Ok(()))
    }

    /// Releases the input memory of a client that has been silent for a while, unless it is in the middle of a large
    /// frame.
    fn poll_idle(&mut self, cx: &mut Context<'_>) {
        let mut idle = self.idle.take().unwrap_or_else(|| Box::pin(sleep(IDLE)));
        while idle.as_mut().poll(cx).is_ready() {
            let needed = codec::announced_bytes(&self.input).unwrap_or(0).max(self.input.len());
            if self.last_read.elapsed() >= IDLE && needed <= 2 * LEAST_READ {
                self.room = LEAST_READ;
                return self.shrink();
            }
            idle.as_mut().reset(Instant::now() + IDLE);
        }
        self.idle = Some(idle);
    }

    /// Writes as much as the socket accepts. After a write failure it discards all output, so that what the client sent
    /// before it disconnected can still be read. Returns whether the failure happened in this call.
    pub(crate) fn write_or_discard(&mut self, cx: &mut Context<'_>) -> bool {
        let was_broken = self.is_broken();
        if !was_broken {
            let Poll::Ready(Err(error)) = self.poll_write(cx) else { return false };
            self.failure = Some(error.kind());
        }
        let discarded = std::mem::take(&mut self.output).len() as u64;
        self.written += discarded;
        self.discarded += discarded;
        !was_broken
    }

    /// Returns the number of bytes that the socket has accepted.
    pub(crate) fn sent(&self) -> u64 {
        self.written - self.discarded
    }

    /// Returns the position of the next frame in the output stream.
    pub(crate) fn position(&self) -> u64 {
        self.written + self.output.len() as u64
    }

    /// Writes until nothing is left or the socket takes no more.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let written = self.poll_output(cx);
        if self.output.may_have_spare_room() {
            self.poll_spare_room(cx);
        }
        written
    }

    /// Releases the output's spare capacity, because it is not accounted for and there may never be another write. It
    /// waits first, because a client that keeps reading needs the capacity again.
    fn poll_spare_room(&mut self, cx: &mut Context<'_>) {
        let until = self.spare_until.get_or_insert_with(|| Box::pin(sleep(SPARE_FOR)));
        if until.as_mut().poll(cx).is_ready() {
            self.spare_until = None;
            self.output.renew();
        }
    }

    fn poll_output(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES];
            let count = self.output.slices(&mut slices);
            let socket = Pin::new(&mut self.socket);
            let polled = match &slices[..count] {
                [one] => socket.poll_write(cx, one),
                many => socket.poll_write_vectored(cx, many),
            };
            if polled.is_pending() {
                self.output.stalled();
            }
            let written = ready!(polled)?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.output.written(written);
            self.written += written as u64;
            self.unflushed = true;
            self.last_written = Instant::now();
        }
        if self.unflushed {
            ready!(Pin::new(&mut self.socket).poll_flush(cx))?;
            self.unflushed = false;
        }
        Poll::Ready(Ok(()))
    }

    /// Reads more.
    pub(crate) async fn read(&mut self) -> Result<(), Stop> {
        poll_fn(|cx| self.poll_read(cx)).await
    }

    /// Writes all.
    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        poll_fn(|cx| self.poll_write(cx)).await
    }

    /// Waits for the next frame.
    pub(crate) async fn read_frame(&mut self, frame_max: u32) -> Result<Frame, Stop> {
        loop {
            if let Some(frame) = self.next_frame(frame_max)? {
                return Ok(frame);
            }
            self.read().await?;
        }
    }

    /// Shuts down the write half of the socket.
    pub(crate) async fn shut_down(&mut self) -> io::Result<()> {
        poll_fn(|cx| Pin::new(&mut self.socket).poll_shutdown(cx)).await
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_core::{Memory, Work};
    use tokio::io::{AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    /// Sends so many bytes, and reads them.
    async fn pass(client: &mut DuplexStream, wire: &mut Wire<DuplexStream>, bytes: usize) {
        client.write_all(&vec![0; bytes]).await.unwrap();
        let mut left = bytes;
        while left > 0 {
            wire.read().await.unwrap();
            left -= wire.input().len();
            wire.input().clear();
        }
    }

    #[tokio::test]
    async fn a_buffer_is_as_large_as_what_comes_by_now_and_small_for_a_stranger() {
        let (mut client, server) = duplex(1 << 20);
        let mut wire = Wire::new(server, |_| false);
        pass(&mut client, &mut wire, STRANGER_BYTES).await;
        assert!(wire.input().capacity() <= 2 * LEAST_READ);
        wire.welcome(Memory::default().share(Work::Reading));
        pass(&mut client, &mut wire, 1 << 20).await;
        assert!(wire.input().capacity() >= MOST_READ / 2);
        for _ in 0..10 {
            pass(&mut client, &mut wire, 8).await;
        }
        assert!(wire.input().capacity() <= 4 * LEAST_READ);
        assert!(wire.poll_read(&mut Context::from_waker(std::task::Waker::noop())).is_pending());
        assert_eq!(wire.input().capacity(), 0, "none is kept for a client that says nothing");
    }

    #[tokio::test]
    async fn a_little_that_the_socket_does_not_take_keeps_nothing_of_the_rest() {
        let (_client, server) = duplex(400 << 10);
        let (mut wire, body) = (Wire::new(server, |_| false), Bytes::from(vec![7; 512 << 10]));
        wire.output.content(1, &[], &body, 128 << 10);
        let all = wire.output.len();
        assert!(wire.poll_write(&mut Context::from_waker(std::task::Waker::noop())).is_pending());
        assert_eq!(wire.output.len(), all - (400 << 10));
        assert!(body.is_unique());
    }

    /// Writes whenever it is woken, as a connection does, for so long.
    async fn write_for(wire: &mut Wire<DuplexStream>, time: Duration) {
        let writes = poll_fn(|cx| {
            let _ = wire.poll_write(cx);
            Poll::<()>::Pending
        });
        tokio::select! {
            biased;
            () = sleep(time) => {}
            () = writes => {}
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_unread_end_of_a_body_of_middle_size_keeps_the_rest_only_for_a_while() {
        let (_client, server) = duplex(199 << 10);
        let (mut wire, body) = (Wire::new(server, |_| false), Bytes::from(vec![7; 200 << 10]));
        wire.output.content(1, &[], &body, 128 << 10);
        let left = wire.output.len() - (199 << 10);
        for (time, is_let_go) in [(SPARE_FOR / 2, false), (SPARE_FOR, true)] {
            write_for(&mut wire, time).await;
            assert_eq!((wire.output.len(), body.is_unique()), (left, is_let_go));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_buffer_of_which_all_was_taken_is_kept_only_for_a_while() {
        let (_client, server) = duplex(1 << 20);
        let mut wire = Wire::new(server, |_| false);
        wire.output.tail().resize(200 << 10, 7);
        for (time, is_kept) in [(SPARE_FOR / 2, true), (SPARE_FOR, false)] {
            write_for(&mut wire, time).await;
            assert_eq!((wire.output.len(), wire.output.tail().try_reclaim(100 << 10)), (0, is_kept));
        }
    }
}
