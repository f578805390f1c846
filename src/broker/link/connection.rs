//! An open connection: frames out, answers in.

use std::{
    collections::HashMap,
    io, mem,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use bytes::{Buf as _, Bytes};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt, BufWriter},
    sync::{mpsc, oneshot},
};

use super::frame::{self, Kind};

/// Maximum bytes queued for sending. A connection that exceeds this is closed once the queue has drained, and then
/// reopened.
const MAX_WAITING_BYTES: usize = 256 << 20;
/// Bytes charged for a queued frame beyond its content: its header, its queue slot, and the allocations for both. For a
/// notice this is many times the content.
const OVERHEAD: usize = 256;
/// A peer that accepts this many more bytes of a large frame counts as alive, although it answers only after the whole
/// frame.
const PIECE: usize = 64 << 10;
/// Frames below this size are copied, to go out together; a larger one is worth a system call of its own.
const GATHERED_BYTES: usize = 32 << 10;

/// The sending side of a connection. Cheap to clone.
#[derive(Clone)]
pub(super) struct Outgoing {
    frames: mpsc::UnboundedSender<(Bytes, Bytes)>,
    waiting: Arc<AtomicUsize>,
    taken: Arc<AtomicU64>,
    /// A frame was refused because the send queue was full.
    has_refused: Arc<AtomicBool>,
}

impl Outgoing {
    /// Returns the sending side, and the queue that [`fn@write`] drains.
    pub(super) fn new() -> (Self, Waiting) {
        let (frames, queue) = mpsc::unbounded_channel();
        let (waiting, taken) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicU64::new(0)));
        let has_refused = Arc::default();
        let outgoing = Self { frames, waiting: waiting.clone(), taken: taken.clone(), has_refused };
        (outgoing, Waiting { queue, bytes: waiting, taken })
    }

    /// Queues a frame. Returns whether the connection still accepts frames.
    pub(super) fn send(&self, kind: Kind, number: u64, content: Bytes) -> bool {
        self.put(frame::head(kind, number, &[], content.len()), content)
    }

    /// Queues a request to a group's replica, like [`Outgoing::send`].
    pub(super) fn send_to(&self, group: u32, number: u64, request: Bytes) -> bool {
        self.put(frame::head(Kind::Raft, number, &group.to_le_bytes(), request.len()), request)
    }

    /// Queues a call, preceded by its deadline, like [`Outgoing::send`].
    pub(super) fn send_call(&self, deadline: u64, number: u64, request: Bytes) -> bool {
        let heads = [frame::head(Kind::Pong, deadline, &[], 0), frame::head(Kind::Call, number, &[], request.len())];
        self.put(Bytes::from(heads.concat()), request)
    }

    fn put(&self, head: Bytes, content: Bytes) -> bool {
        // After a lost frame, the peer would mistake the following ones for complete, for example in a report of
        // unsettled messages.
        if self.is_overfull() {
            return false;
        }
        let bytes = content.len() + OVERHEAD;
        if self.waiting.fetch_add(bytes, Ordering::Relaxed) >= MAX_WAITING_BYTES {
            self.waiting.fetch_sub(bytes, Ordering::Relaxed);
            self.has_refused.store(true, Ordering::Relaxed);
            return false;
        }
        self.frames.send((head, content)).is_ok()
    }

    /// Returns how many pieces of large frames the other end has accepted.
    pub(super) fn taken(&self) -> u64 {
        self.taken.load(Ordering::Relaxed)
    }

    /// Whether the send queue has ever overflowed. If so, it refuses all later frames, even once there is room: one-way
    /// messages are sent only once, and their sender detects a loss only on reconnect.
    fn is_overfull(&self) -> bool {
        self.has_refused.load(Ordering::Relaxed)
    }

    /// Whether the send queue has overflowed and has since drained.
    pub(super) fn is_spent(&self) -> bool {
        self.is_overfull() && self.waiting.load(Ordering::Relaxed) == 0
    }
}

/// Frames that wait to go out.
pub(super) struct Waiting {
    queue: mpsc::UnboundedReceiver<(Bytes, Bytes)>,
    bytes: Arc<AtomicUsize>,
    taken: Arc<AtomicU64>,
}

/// Writes queued frames until the other end is gone. Small frames are batched.
pub(super) async fn write(socket: impl AsyncWrite + Unpin, mut waiting: Waiting) -> io::Result<()> {
    let mut socket = BufWriter::with_capacity(GATHERED_BYTES, socket);
    while let Some(next) = waiting.queue.recv().await {
        let mut next = Some(next);
        while let Some((head, content)) = next {
            let (length, mut written) = (content.len(), 0);
            let mut frame = head.chain(content);
            while frame.has_remaining() {
                if socket.write_buf(&mut frame).await? == 0 {
                    return Err(io::ErrorKind::WriteZero.into());
                }
                let before = mem::replace(&mut written, length - frame.last_ref().len());
                waiting.bytes.fetch_sub(written - before, Ordering::Relaxed);
                waiting.taken.fetch_add((written / PIECE - before / PIECE) as u64, Ordering::Relaxed);
            }
            waiting.bytes.fetch_sub(OVERHEAD, Ordering::Relaxed);
            next = waiting.queue.try_recv().ok();
        }
        socket.flush().await?;
    }
    Ok(())
}

/// Requests that wait for their answers.
#[derive(Default)]
pub(super) struct Asked {
    next: AtomicU64,
    waiting: Mutex<HashMap<u64, oneshot::Sender<Result<Bytes, String>>>>,
}

impl Asked {
    /// Registers a new request. Returns its number and its pending answer.
    pub(super) fn ask(self: &Arc<Self>) -> (u64, Answer) {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let (tell, answer) = oneshot::channel();
        self.lock().insert(number, tell);
        (number, Answer { number, answer, asked: self.clone() })
    }

    pub(super) fn answer(&self, number: u64, answer: Result<Bytes, String>) {
        if let Some(tell) = self.lock().remove(&number) {
            // The caller may have given up.
            let _ = tell.send(answer);
        }
    }

    /// Fails all pending requests, because the connection is lost.
    pub(super) fn lost(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<u64, oneshot::Sender<Result<Bytes, String>>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A pending answer. Dropping it unregisters the request.
pub(super) struct Answer {
    number: u64,
    answer: oneshot::Receiver<Result<Bytes, String>>,
    asked: Arc<Asked>,
}

impl Answer {
    pub(super) async fn wait(mut self) -> Result<Bytes, String> {
        (&mut self.answer).await.unwrap_or_else(|_| Err("the connection was lost".into()))
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        self.asked.lock().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncReadExt as _, time::timeout};

    use super::*;
    use crate::link::{
        dial::read_answers,
        pings::{PING, Pings},
    };

    #[tokio::test]
    async fn a_connection_that_did_not_take_a_frame_is_given_up_though_all_others_went_out() {
        let (out, waiting) = Outgoing::new();
        let frame = Bytes::from(vec![0; 1 << 20]);
        let mut sent = 0;
        while out.send(Kind::Notification, 0, frame.clone()) {
            sent += frame.len();
        }
        assert_eq!(sent, MAX_WAITING_BYTES);
        let writing = tokio::spawn(write(tokio::io::sink(), waiting));
        while out.taken() < (sent / PIECE) as u64 {
            tokio::task::yield_now().await;
        }
        assert!(!out.send(Kind::Ping, 0, Bytes::new()), "there is room again, and one frame is missing");
        assert!(out.is_overfull());
        writing.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn a_dialler_that_had_no_room_for_a_frame_ends_behind_those_that_it_took() {
        let (out, waiting) = Outgoing::new();
        let large = Bytes::from(vec![0; 1 << 20]);
        while out.send(Kind::Notification, 0, large.clone()) {}
        let (asked, pings) = (Asked::default(), Pings::default());
        let (mut near, _far) = tokio::io::duplex(1);
        let mut read = Box::pin(read_answers(&mut near, &out, &asked, &pings));
        assert!(timeout(PING * 2, &mut read).await.is_err(), "none of them has gone out");
        let mut written = Box::pin(tokio::task::coop::unconstrained(write(tokio::io::sink(), waiting)));
        assert!(futures::poll!(&mut written).is_pending());
        assert!(timeout(PING * 2, &mut read).await.is_ok());
    }

    #[tokio::test]
    async fn small_frames_count_for_the_memory_that_they_take_until_they_are_out() {
        const ROOM: usize = 1 << 20;
        let (out, waiting) = Outgoing::new();
        let large = Bytes::from(vec![0; ROOM]);
        for _ in 1..MAX_WAITING_BYTES / ROOM {
            assert!(out.send(Kind::Notification, 0, large.clone()));
        }
        for _ in 0..ROOM / size_of::<(Bytes, Bytes)>() {
            out.send(Kind::Notification, 0, Bytes::from("limit"));
        }
        assert!(out.is_overfull(), "their places in the queue alone take what was left");
        let mut written = Box::pin(tokio::task::coop::unconstrained(write(tokio::io::sink(), waiting)));
        assert!(futures::poll!(&mut written).is_pending());
        assert!(out.is_spent());
    }

    #[tokio::test]
    async fn frames_of_any_size_go_whole_and_in_order_through_a_socket_that_takes_little_at_a_time() {
        let (out, waiting) = Outgoing::new();
        let mut sent = Vec::new();
        for (number, length) in (0..).zip([0, 1, GATHERED_BYTES - 1, GATHERED_BYTES, 7, 3 * PIECE + 5, 0]) {
            let content: Bytes = (0..=250).cycle().take(length).collect();
            sent.extend([frame::head(Kind::Notification, number, &[], length), content.clone()].concat());
            assert!(out.send(Kind::Notification, number, content));
        }
        let (near, mut far) = tokio::io::duplex(5000);
        let mut received = vec![0; sent.len()];
        tokio::select! {
            written = write(near, waiting) => panic!("{written:?}"),
            read = far.read_exact(&mut received) => read.unwrap(),
        };
        assert!(received == sent);
        assert_eq!((out.taken(), out.waiting.load(Ordering::Relaxed)), (3, 0));
    }

    #[tokio::test]
    async fn whoever_waits_for_an_answer_is_told_that_the_connection_is_lost() {
        let asked = Arc::new(Asked::default());
        let (number, answered) = asked.ask();
        let (_, lost) = asked.ask();
        asked.answer(number, Ok(Bytes::from("here")));
        asked.lost();
        assert_eq!(answered.wait().await, Ok(Bytes::from("here")));
        assert_eq!(lost.wait().await, Err("the connection was lost".into()));
    }
}
