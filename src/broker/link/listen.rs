//! Connections from other nodes.

use std::{
    collections::HashMap,
    io,
    pin::pin,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::{Buf, Bytes, BytesMut};
use ferrymq_core::Lately;
use ferrymq_replication::{NodeId, task};
use tokio::{
    io::AsyncReadExt,
    sync::{Semaphore, oneshot},
    task::JoinSet,
    time::{Instant, timeout},
};

use super::{
    Listener, Receive, Stream,
    connection::{Outgoing, write},
    deadline::OwnTime,
    dial::WORK,
    frame::{self, Frame, Hello, Kind},
};

const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// The read timeout. A dialler pings more often than this, so one that stays silent this long is gone.
const SILENCE: Duration = Duration::from_secs(10);
/// The keepalive interval while frames keep arriving without a ping. The dialler's pings are queued behind those
/// frames, and it sees no progress once the remaining frames are in socket and proxy buffers.
const SIGN_EVERY: Duration = Duration::from_secs(1);
const MAX_CONNECTIONS: usize = 1024;
/// Maximum number of concurrently handled requests per connection.
const MAX_REQUESTS: usize = 1024;

/// Incoming connections, keyed by the peer's UUID and lane.
///
/// When a node abandons a connection and reconnects, the old connection may still have stale data to read: a get that
/// was retried since, or an old report of what its consumers hold. So the old connection is closed before the new one
/// is read.
#[derive(Default)]
struct Lanes(Mutex<HashMap<(String, u8), Arc<Lane>>>);

#[derive(Default)]
struct Lane {
    /// Dropping this sender notifies the latest connection that it was replaced.
    last: Mutex<Option<oneshot::Sender<()>>>,
    /// Held by the connection that is being read.
    read: tokio::sync::Mutex<()>,
}

impl Lanes {
    fn of(&self, hello: &Hello) -> Arc<Lane> {
        if hello.lane == 0 {
            return Arc::default();
        }
        let mut lanes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lanes.entry((hello.uuid.clone(), hello.lane)).or_default().clone()
    }
}

impl Lane {
    /// Registers a new connection. The returned receiver resolves when another connection replaces it.
    fn begin(&self) -> oneshot::Receiver<()> {
        let (last, next) = oneshot::channel();
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = Some(last);
        next
    }
}

/// A node counts as connected until this is dropped.
struct Connected<'a, R: Receive> {
    receiver: &'a R,
    node: NodeId,
}

impl<'a, R: Receive> Connected<'a, R> {
    /// Returns `None` unless this is the persistent connection for calls and one-way messages.
    fn by(hello: &Hello, receiver: &'a R) -> Option<Self> {
        if usize::from(hello.lane) != WORK + 1 {
            return None;
        }
        receiver.connected(hello.node, true);
        Some(Self { receiver, node: hello.node })
    }
}

impl<R: Receive> Drop for Connected<'_, R> {
    fn drop(&mut self) {
        self.receiver.connected(self.node, false);
    }
}

/// Accepts connections until the future is dropped.
pub(crate) async fn listen<R: Receive>(mut listener: Box<dyn Listener>, receiver: Arc<R>) {
    let mut connections = JoinSet::new();
    let lanes = Arc::new(Lanes::default());
    let lately = Lately::default();
    loop {
        tokio::select! {
            biased;
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((socket, address)) if connections.len() < MAX_CONNECTIONS => {
                    let (receiver, lanes) = (receiver.clone(), lanes.clone());
                    connections.spawn(task::bound(async move {
                        if let Err(error) = serve(socket, &receiver, &lanes).await {
                            tracing::debug!(%address, %error, "a link ended");
                        }
                    }));
                }
                Ok((_, address)) => {
                    if lately.is_news("no place") {
                        tracing::warn!(%address, "too many links; one more was refused");
                    }
                }
                // For example, out of file handles. Other connections may close during the pause.
                Err(error) => {
                    if lately.is_news("not accepted") {
                        tracing::warn!(%error, "a link was not accepted");
                    }
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            },
        }
    }
}

async fn serve<R: Receive>(socket: Stream, receiver: &Arc<R>, lanes: &Lanes) -> io::Result<()> {
    let Stream { mut input, mut output } = socket;
    let hello = timeout(HELLO_TIMEOUT, frame::read_hello(&mut input)).await??;
    let time = OwnTime::begin();
    let answer = receiver.greet(&hello);
    frame::write_hello(&mut output, &answer).await?;
    let own = answer.map_err(io::Error::other)?;
    // A name can resolve to an address that now belongs to another node, even the dialler itself. The dialler hangs up
    // when it reads our hello. This connection must not replace its real link to this node.
    if hello.wanted != 0 && hello.wanted != own.node {
        return Err(io::Error::other(format!("it was meant for node {}", hello.wanted)));
    }
    let lane = lanes.of(&hello);
    let next = lane.begin();
    let (out, waiting) = Outgoing::new();
    let served = async {
        let _alone = lane.read.lock().await;
        // Dropped before the lock, so that one connection's close is reported before the next one's open.
        let _connected = Connected::by(&hello, &**receiver);
        tokio::select! {
            biased;
            written = write(output, waiting) => written,
            read = read(input, out, Arc::new(hello), time, receiver) => read,
        }
    };
    tokio::select! {
        biased;
        _ = next => Err(io::Error::other("the other node has made the next one")),
        ended = served => ended,
    }
}

async fn read<R: Receive>(
    mut input: impl AsyncReadExt + Unpin,
    out: Outgoing,
    hello: Arc<Hello>,
    time: OwnTime,
    receiver: &Arc<R>,
) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    let limit = Arc::new(Semaphore::new(MAX_REQUESTS));
    let mut requests = JoinSet::new();
    let mut since = Instant::now();
    let mut next_deadline = None;
    loop {
        while let Some(frame) = frame::take(&mut buffer)? {
            match frame.kind {
                Kind::Ping => {
                    out.send(Kind::Pong, time.now(), frame.content);
                    since = Instant::now();
                }
                Kind::Pong => next_deadline = Some(frame.number),
                Kind::Notification => receiver.notify(&hello, frame.content),
                Kind::Raft | Kind::Call => {
                    let permit = limit.clone().acquire_owned().await.map_err(io::Error::other)?;
                    let (receiver, out, hello) = (receiver.clone(), out.clone(), hello.clone());
                    let is_call = frame.kind == Kind::Call;
                    let deadline = next_deadline.take();
                    let mut answering = Box::pin(task::bound(async move {
                        let number = frame.number;
                        let answer = pin!(answer(frame, &hello, &*receiver));
                        match time.until(deadline, answer).await {
                            Some(Ok(content)) => out.send(Kind::Answer, number, content),
                            Some(Err(reason)) => out.send(Kind::Refusal, number, reason.into()),
                            None => out.send(Kind::Refusal, number, Bytes::from_static(b"its deadline has passed")),
                        };
                        drop(permit);
                    }));
                    // Poll a call once before handling the next frame. A notice that cancels a get or a pending attach
                    // follows its call, and must not be handled first.
                    if !is_call || futures::poll!(&mut answering).is_pending() {
                        requests.spawn(answering);
                    }
                }
                _ => {}
            }
        }
        if since.elapsed() >= SIGN_EVERY {
            // Diallers of all builds ignore a ping. They would mistake a pong for the answer to one of their own pings.
            out.send(Kind::Ping, 0, Bytes::new());
            since = Instant::now();
        }
        while requests.try_join_next().is_some() {}
        // Close from this side: the peer does not notice the silence while its own large frames are being read. Flush
        // the queued answers first, or all callers would retry.
        if out.is_spent() {
            return Err(io::Error::other("there was no room for an answer"));
        }
        frame::make_room(&mut buffer);
        if timeout(SILENCE, input.read_buf(&mut buffer)).await?? == 0 {
            return Ok(());
        }
    }
}

async fn answer<R: Receive>(mut frame: Frame, hello: &Hello, receiver: &R) -> Result<Bytes, String> {
    match frame.kind {
        Kind::Raft => match frame.content.try_get_u32_le() {
            Ok(group) => receiver.raft(group, frame.content).await,
            Err(error) => Err(error.to_string()),
        },
        _ => receiver.call(hello, frame.content).await,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tokio::{
        io::{AsyncWriteExt as _, DuplexStream},
        task::JoinHandle,
        time::sleep,
    };

    use super::*;

    /// Notes what takes effect.
    #[derive(Default)]
    struct Seen(Mutex<Vec<&'static str>>);

    impl Receive for Seen {
        fn greet(&self, _: &Hello) -> Result<Hello, String> {
            Ok(Hello::default())
        }

        async fn raft(&self, _: u32, _: Bytes) -> Result<Bytes, String> {
            Ok(Bytes::new())
        }

        async fn call(&self, _: &Hello, _: Bytes) -> Result<Bytes, String> {
            self.0.lock().unwrap().push("asked");
            Ok(Bytes::new())
        }

        fn notify(&self, _: &Hello, _: Bytes) {
            self.0.lock().unwrap().push("told");
        }

        fn reachable(&self, _: u64, _: bool) {}

        fn connected(&self, _: u64, connected: bool) {
            self.0.lock().unwrap().push(if connected { "connected" } else { "ended" });
        }
    }

    /// The near end of a connection that has exchanged hellos, and the task that serves it.
    async fn greeted(seen: &Arc<Seen>, lanes: &Arc<Lanes>, hello: Hello) -> (DuplexStream, JoinHandle<io::Result<()>>) {
        let (mut near, far) = tokio::io::duplex(4096);
        let (input, output) = tokio::io::split(far);
        let socket = Stream { input: Box::new(input), output: Box::new(output) };
        let (seen, lanes) = (seen.clone(), lanes.clone());
        let served = tokio::spawn(async move { serve(socket, &seen, &lanes).await });
        frame::write_hello(&mut near, &Ok(hello)).await.unwrap();
        frame::read_hello(&mut near).await.unwrap();
        (near, served)
    }

    /// As where the name of another node still leads to the address that this one has now.
    #[tokio::test]
    async fn a_connection_that_was_meant_for_another_node_counts_for_nothing_and_ends_no_other() {
        let (seen, lanes) = (Arc::new(Seen::default()), Arc::new(Lanes::default()));
        let hello = Hello { lane: WORK as u8 + 1, ..Hello::default() };
        let (_near, kept) = greeted(&seen, &lanes, hello.clone()).await;
        let (near, astray) = greeted(&seen, &lanes, Hello { wanted: 2, ..hello }).await;
        drop(near);
        let _ended = astray.await.unwrap();
        assert_eq!(*seen.0.lock().unwrap(), ["connected"]);
        assert!(!kept.is_finished());
    }

    #[tokio::test]
    async fn a_connection_ends_when_its_node_has_made_the_next_one_and_no_other_does() {
        let (seen, lanes) = (Arc::new(Seen::default()), Arc::new(Lanes::default()));
        let connect = |lane| greeted(&seen, &lanes, Hello { lane, ..Hello::default() });
        let (_first, first) = connect(1).await;
        let (_other, other) = connect(2).await;
        let (_second, second) = connect(1).await;
        let ended = timeout(Duration::from_secs(1), first).await.unwrap();
        assert!(ended.unwrap().is_err());
        assert!(!other.is_finished() && !second.is_finished());
    }

    #[tokio::test]
    async fn a_connection_that_had_no_room_for_an_answer_ends_behind_those_that_it_took() {
        let (seen, ping) = (Arc::new(Seen::default()), frame::head(Kind::Ping, 0, &[], 0));
        let (out, waiting) = Outgoing::new();
        let large = Bytes::from(vec![0; 1 << 20]);
        while out.send(Kind::Answer, 1, large.clone()) {}
        read(&ping[..], out.clone(), Arc::default(), OwnTime::begin(), &seen).await.unwrap();
        let mut written = Box::pin(tokio::task::coop::unconstrained(write(tokio::io::sink(), waiting)));
        assert!(futures::poll!(&mut written).is_pending());
        assert!(read(&ping[..], out, Arc::default(), OwnTime::begin(), &seen).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_dialler_gets_signs_of_life_while_its_frame_keeps_coming_and_none_once_that_is_stuck() {
        let (seen, lanes) = (Arc::new(Seen::default()), Arc::new(Lanes::default()));
        let (mut near, _served) = greeted(&seen, &lanes, Hello::default()).await;
        near.write_all(&frame::head(Kind::Notification, 0, &[], 100)).await.unwrap();
        let mut sign = [0; frame::HEAD_BYTES];
        for _ in 0..5 {
            sleep(SIGN_EVERY).await;
            near.write_all(&[0]).await.unwrap();
            timeout(SIGN_EVERY, near.read_exact(&mut sign)).await.unwrap().unwrap();
            assert_eq!(Bytes::copy_from_slice(&sign), frame::head(Kind::Ping, 0, &[], 0));
        }
        assert!(timeout(SILENCE / 2, near.read_exact(&mut sign)).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_dialler_gets_signs_of_life_while_its_pings_wait_behind_many_small_frames() {
        let (seen, lanes) = (Arc::new(Seen::default()), Arc::new(Lanes::default()));
        let (mut near, _served) = greeted(&seen, &lanes, Hello::default()).await;
        let mut sign = [0; frame::HEAD_BYTES];
        for _ in 0..5 {
            sleep(SIGN_EVERY).await;
            near.write_all(&frame::head(Kind::Notification, 0, &[], 0)).await.unwrap();
            timeout(SIGN_EVERY, near.read_exact(&mut sign)).await.unwrap().unwrap();
        }
    }

    #[tokio::test]
    async fn what_is_told_behind_a_call_takes_effect_behind_it() {
        let seen = Arc::new(Seen::default());
        let frames = [frame::head(Kind::Call, 1, &[], 0), frame::head(Kind::Notification, 0, &[], 0)].concat();
        let (out, _waiting) = Outgoing::new();
        read(&frames[..], out, Arc::default(), OwnTime::begin(), &seen).await.unwrap();
        assert_eq!(*seen.0.lock().unwrap(), ["asked", "told"]);
    }
}
