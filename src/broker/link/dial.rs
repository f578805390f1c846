//! Persistent outgoing connections to one peer.

use std::{
    io,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use ferrymq_replication::{Lane, NodeId, TransportError, task};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt as _},
    task::JoinSet,
    time::{Instant, interval, timeout},
};

use super::{
    Connecting, Network, Receive, Stream,
    allowance::Allowance,
    connection::{Answer, Asked, Outgoing, write},
    frame::{self, Hello, Kind},
    opening::{CONNECT_TIMEOUT, connect, link},
    pings::{PING, Pings},
};

/// The pause between connection attempts.
const RETRY: Duration = Duration::from_millis(100);
/// A connection that receives nothing for this long is closed.
const SILENCE: Duration = Duration::from_secs(3);
/// Larger than one packet, even a jumbo frame, but small enough for the slowest usable link.
const PROBE_BYTES: usize = 10 << 10;
const LANES: usize = 3;
/// The lane of votes and heartbeats, counted from 0.
const CONTROL: usize = 0;
/// The lane of entries and snapshots.
const BULK: usize = 1;
/// The lane of calls and one-way messages.
pub(super) const WORK: usize = 2;

struct Open {
    out: Outgoing,
    asked: Arc<Asked>,
    pings: Arc<Pings>,
    /// The highest level that the peer supports.
    level: u32,
}

impl Open {
    fn call(&self, number: u64, request: Bytes, limit: Duration) -> bool {
        self.out.send_call(self.pings.deadline(limit), number, request)
    }
}

type Slot = Arc<Mutex<Option<Open>>>;

/// The links to one other node.
pub(crate) struct Peer {
    node: NodeId,
    address: String,
    lanes: [Slot; LANES],
    allowance: Allowance,
    /// Ends the connections when this is dropped.
    _tasks: JoinSet<()>,
}

impl Peer {
    /// Dials all lanes to `node`, and keeps reconnecting until the result is dropped.
    pub(crate) fn dial<R: Receive>(
        network: &Arc<dyn Network>,
        node: NodeId,
        address: String,
        hello: Hello,
        receiver: &Arc<R>,
    ) -> Self {
        let lanes: [Slot; LANES] = Default::default();
        let mut tasks = JoinSet::new();
        for (number, slot) in lanes.iter().enumerate() {
            let hello = Hello { wanted: node, lane: number as u8 + 1, ..hello.clone() };
            let (network, receiver) = (network.clone(), receiver.clone());
            tasks.spawn(task::bound(keep_connected(network, node, address.clone(), hello, slot.clone(), receiver)));
        }
        Self { node, address, lanes, allowance: Allowance::new(), _tasks: tasks }
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn is_reachable(&self) -> bool {
        self.level().is_some()
    }

    /// Whether no lane is open. A node that answers on any lane is running, even if it counts as unreachable.
    pub(crate) fn is_silent(&self) -> bool {
        !(0..LANES).any(|lane| self.is_open(lane))
    }

    /// Whether all lanes are open.
    pub(crate) fn is_whole(&self) -> bool {
        (0..LANES).all(|lane| self.is_open(lane))
    }

    /// Whether the lane of entries is open. That says nothing of the disk at the other end: pings do not wait for it.
    pub(crate) fn carries_entries(&self) -> bool {
        self.is_open(BULK)
    }

    /// Whether the lane of heartbeats is open, and all its pings have taken longer than `limit` for some seconds.
    pub(crate) fn is_slower_than(&self, limit: Duration) -> bool {
        let slot = self.lanes[CONTROL].lock().unwrap_or_else(PoisonError::into_inner);
        slot.as_ref().is_some_and(|open| open.pings.are_slower_than(limit))
    }

    fn is_open(&self, lane: usize) -> bool {
        self.lanes[lane].lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Returns the highest level that the peer supports, if it is reachable.
    pub(crate) fn level(&self) -> Option<u32> {
        self.lanes[WORK].lock().unwrap_or_else(PoisonError::into_inner).as_ref().map(|open| open.level)
    }

    pub(crate) async fn raft(
        &self,
        lane: Lane,
        group: u32,
        request: Bytes,
        limit: Duration,
    ) -> Result<Bytes, TransportError> {
        let lane = match lane {
            Lane::Control => CONTROL,
            Lane::Bulk => BULK,
        };
        self.ask(lane, limit, |open, number| open.out.send_to(group, number, request)).await
    }

    /// Sends a call and waits for the answer. After `limit`, the peer neither starts nor continues handling it.
    pub(crate) async fn call(&self, request: Bytes, limit: Duration) -> Result<Bytes, TransportError> {
        self.ask(WORK, limit, |open, number| open.call(number, request, limit)).await
    }

    /// Like [`Peer::call`], but time for which the link delays the call or its answer does not count towards `limit`:
    /// the answer to a retry would only queue behind the first. Fails after `longest` in any case, and immediately if
    /// the connection is lost.
    pub(crate) async fn call_patiently(
        &self,
        request: Bytes,
        limit: Duration,
        longest: Duration,
    ) -> Result<Bytes, TransportError> {
        let (answer, pings) = self.begin(WORK, |open, number| open.call(number, request, longest))?;
        tokio::select! {
            biased;
            answer = self.wait(answer, longest) => answer,
            () = pings.until_overdue(limit) => Err(self.too_late(limit)),
        }
    }

    /// Like [`Peer::call`], but over the lane of heartbeats. Only for small calls that need no ordering with one-way
    /// messages.
    pub(crate) async fn call_urgently(&self, request: Bytes, limit: Duration) -> Result<Bytes, TransportError> {
        self.ask(CONTROL, limit, |open, number| open.call(number, request, limit)).await
    }

    /// Sends a one-way message. Messages arrive in order, but may be lost if the connection breaks.
    pub(crate) fn notify(&self, message: Bytes) {
        if let Some(open) = &*self.lanes[WORK].lock().unwrap_or_else(PoisonError::into_inner) {
            open.out.send(Kind::Notification, 0, message);
        }
    }

    /// Like [`Peer::notify`], but first waits until the link's [`Allowance`] has room for `size` bytes.
    pub(crate) async fn notify_in_turn(&self, size: usize, encode: impl FnOnce() -> Bytes) {
        if let Some(message) = self.allowance.charge(size, encode).await {
            self.notify(message);
        }
    }

    /// Whether a message sent at `told` is late but may still be in transit. A resend would only queue behind it.
    pub(crate) fn holds_up(&self, told: Instant) -> bool {
        let slot = self.lanes[WORK].lock().unwrap_or_else(PoisonError::into_inner);
        slot.as_ref().is_some_and(|open| open.pings.holds_up(told))
    }

    async fn ask(
        &self,
        lane: usize,
        limit: Duration,
        send: impl FnOnce(&Open, u64) -> bool,
    ) -> Result<Bytes, TransportError> {
        let (answer, _) = self.begin(lane, send)?;
        self.wait(answer, limit).await
    }

    /// Sends a request. Returns its pending answer, and the pings of the connection that carries it.
    fn begin(
        &self,
        lane: usize,
        send: impl FnOnce(&Open, u64) -> bool,
    ) -> Result<(Answer, Arc<Pings>), TransportError> {
        let unreachable = || TransportError::Unreachable { node: self.node, reason: "it is not connected".into() };
        let slot = self.lanes[lane].lock().unwrap_or_else(PoisonError::into_inner);
        let open = slot.as_ref().ok_or_else(unreachable)?;
        let (number, answer) = open.asked.ask();
        if !send(open, number) {
            return Err(unreachable());
        }
        Ok((answer, open.pings.clone()))
    }

    async fn wait(&self, answer: Answer, limit: Duration) -> Result<Bytes, TransportError> {
        match timeout(limit, answer.wait()).await {
            Ok(answer) => answer.map_err(|reason| TransportError::Failed { node: self.node, reason }),
            Err(_) => Err(self.too_late(limit)),
        }
    }

    fn too_late(&self, limit: Duration) -> TransportError {
        TransportError::Failed { node: self.node, reason: format!("nothing came within {limit:?}") }
    }
}

async fn keep_connected<R: Receive>(
    network: Arc<dyn Network>,
    node: NodeId,
    address: String,
    hello: Hello,
    slot: Slot,
    receiver: Arc<R>,
) {
    let mut told = String::new();
    let mut is_in_doubt = false;
    loop {
        let linked = match link(&*network, &address, &hello).await {
            Ok((mut socket, theirs)) if is_in_doubt => probe(&mut socket).await.map(|()| (socket, theirs)),
            linked => linked,
        };
        let error = match linked {
            Ok((socket, theirs)) => {
                told.clear();
                let of_calls = (usize::from(hello.lane) == WORK + 1).then_some(&*receiver);
                receiver.answered(node);
                let error = serve(&theirs, socket, &slot, of_calls).await;
                receiver.answered(node);
                // If the network drops only large packets, each new connection would open and then stall at its first
                // entry.
                is_in_doubt = usize::from(hello.lane) == BULK + 1 && error.kind() == io::ErrorKind::TimedOut;
                error
            }
            Err(error) => error,
        };
        let reason = error.to_string();
        if reason != told {
            tracing::debug!(node, address, reason, "no link");
            told = reason;
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Sends a ping that needs full-size packets over a new connection, and waits for the pong.
async fn probe(socket: &mut Stream) -> io::Result<()> {
    let ping = frame::head(Kind::Ping, 0, &[0; PROBE_BYTES], 0);
    let exchange = async {
        socket.output.write_all(&ping).await?;
        socket.output.flush().await?;
        let mut buffer = BytesMut::with_capacity(ping.len());
        loop {
            // A keepalive may arrive before the pong.
            while let Some(frame) = frame::take(&mut buffer)? {
                if frame.kind == Kind::Pong {
                    return Ok(());
                }
            }
            if socket.input.read_buf(&mut buffer).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
            }
        }
    };
    let too_late = |_| io::Error::new(io::ErrorKind::TimedOut, "large packets do not get through; is the MTU right?");
    timeout(SILENCE, exchange).await.map_err(too_late)?
}

async fn serve<R: Receive>(theirs: &Hello, socket: Stream, slot: &Slot, receiver: Option<&R>) -> io::Error {
    let (Stream { mut input, output }, node) = (socket, theirs.node);
    let (out, waiting) = Outgoing::new();
    let (asked, pings) = (Arc::new(Asked::default()), Arc::new(Pings::default()));
    let put = |open| *slot.lock().unwrap_or_else(PoisonError::into_inner) = open;
    put(Some(Open { out: out.clone(), asked: asked.clone(), pings: pings.clone(), level: theirs.level }));
    if let Some(receiver) = receiver {
        receiver.reachable(node, true);
    }
    let error = tokio::select! {
        biased;
        written = write(output, waiting) => written.err().unwrap_or_else(|| io::ErrorKind::BrokenPipe.into()),
        error = read_answers(&mut input, &out, &asked, &pings) => error,
    };
    put(None);
    // Only after the slot is cleared, so that no new request can use this connection.
    asked.lost();
    if let Some(receiver) = receiver {
        receiver.reachable(node, false);
    }
    error
}

pub(super) async fn read_answers(
    input: &mut (impl AsyncReadExt + Unpin),
    out: &Outgoing,
    asked: &Asked,
    pings: &Pings,
) -> io::Error {
    let mut buffer = BytesMut::new();
    let mut ticks = interval(PING);
    let (mut heard, mut moved, mut taken) = (Instant::now(), Instant::now(), 0);
    loop {
        frame::make_room(&mut buffer);
        tokio::select! {
            biased;
            _ = ticks.tick() => {
                let now = out.taken();
                if std::mem::replace(&mut taken, now) != now {
                    moved = Instant::now();
                }
                let is_silent = heard.elapsed() > SILENCE;
                pings.set_silent(is_silent);
                // What it took goes out first: all is sent again over the next one, which may overflow at once.
                if (is_silent && moved.elapsed() > SILENCE) || out.is_spent() {
                    return io::ErrorKind::TimedOut.into();
                }
                out.send(Kind::Ping, 0, Bytes::new());
                pings.sent();
            }
            read = input.read_buf(&mut buffer) => match read {
                Ok(0) => return io::ErrorKind::UnexpectedEof.into(),
                Ok(_) => heard = Instant::now(),
                Err(error) => return error,
            },
        }
        loop {
            match frame::take(&mut buffer) {
                Ok(Some(frame)) => match frame.kind {
                    Kind::Answer => asked.answer(frame.number, Ok(frame.content)),
                    Kind::Refusal => {
                        asked.answer(frame.number, Err(String::from_utf8_lossy(&frame.content).into_owned()));
                    }
                    Kind::Pong => {
                        pings.answered();
                        pings.learn_time(frame.number);
                    }
                    _ => {}
                },
                Ok(None) => break,
                Err(error) => return error,
            }
        }
    }
}

/// Asks a node whose number is not known, over the connection that [`find`](super::find) gave.
///
/// # Errors
///
/// The node is unreachable, refuses, sends no hello within two seconds, or does not answer within ten.
pub(crate) async fn ask(found: Connecting<'_>, address: &str, hello: &Hello, request: Bytes) -> io::Result<Bytes> {
    let exchange = async {
        let (Stream { mut input, output }, _) = connect(found, address, hello).await?;
        let (out, waiting) = Outgoing::new();
        let (asked, pings) = (Arc::new(Asked::default()), Pings::default());
        let (number, answer) = asked.ask();
        out.send(Kind::Call, number, request);
        tokio::select! {
            biased;
            written = write(output, waiting) => Err(written.err().unwrap_or_else(|| io::ErrorKind::BrokenPipe.into())),
            error = read_answers(&mut input, &out, &asked, &pings) => Err(error),
            answer = answer.wait() => answer.map_err(io::Error::other),
        }
    };
    timeout(CONNECT_TIMEOUT * 5, exchange).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

#[cfg(test)]
mod tests {
    use tokio::{io::sink, time::sleep};

    use super::*;

    /// Whether a call of 5 s, and 100 s at most, is answered, and after how many seconds that is known. The other node sends these
    /// pieces, one in each interval of pings.
    async fn patient_call(pieces: Vec<Bytes>) -> (bool, u64) {
        let (out, _waiting) = Outgoing::new();
        let (asked, pings) = (Arc::new(Asked::default()), Arc::new(Pings::default()));
        let peer = Peer {
            node: 2,
            address: String::new(),
            lanes: Default::default(),
            allowance: Allowance::new(),
            _tasks: JoinSet::new(),
        };
        let open = Open { out: out.clone(), asked: asked.clone(), pings: pings.clone(), level: 0 };
        *peer.lanes[WORK].lock().unwrap() = Some(open);
        let (mut near, mut far) = tokio::io::duplex(4096);
        let send = async {
            sleep(PING / 2).await;
            for piece in pieces {
                far.write_all(&piece).await.unwrap();
                sleep(PING).await;
            }
        };
        let read = async {
            read_answers(&mut near, &out, &asked, &pings).await;
            asked.lost();
        };
        let begun = Instant::now();
        let call = async {
            let answer = peer.call_patiently(Bytes::new(), Duration::from_secs(5), Duration::from_secs(100)).await;
            (answer.is_ok(), begun.elapsed().as_secs())
        };
        futures::future::join3(call, send, read).await.0
    }

    /// The head of an answer of so many bytes, and so many of these.
    fn answer_of(bytes: usize, sent: usize) -> Vec<Bytes> {
        [vec![frame::head(Kind::Answer, 0, &[], bytes)], vec![Bytes::from_static(b"x"); sent]].concat()
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_that_keeps_coming_is_waited_for_but_not_without_end() {
        assert_eq!(patient_call(answer_of(120, 120)).await, (true, 60));
        assert_eq!(patient_call(answer_of(400, 400)).await, (false, 100));
    }

    #[tokio::test(start_paused = true)]
    async fn a_patient_call_ends_as_soon_as_any_other_where_no_answer_is_on_its_way() {
        let pongs = vec![frame::head(Kind::Pong, 0, &[], 0); 40];
        assert_eq!(patient_call(pongs).await, (false, 5));
        assert_eq!(patient_call(answer_of(120, 0)).await, (false, 3), "the link has fallen silent");
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_waited_for_on_a_link_that_takes_large_frames_and_brings_nothing_back() {
        let (out, waiting) = Outgoing::new();
        let (asked, pings) = (Asked::default(), Pings::default());
        let (mut near, _far) = tokio::io::duplex(1);
        let send = async {
            for _ in 0..20 {
                out.send(Kind::Notification, 0, Bytes::from(vec![0; 1 << 20]));
                sleep(PING).await;
            }
        };
        let is_overdue = tokio::select! {
            biased;
            _ = write(sink(), waiting) => false,
            _ = read_answers(&mut near, &out, &asked, &pings) => false,
            () = send => false,
            () = pings.until_overdue(Duration::from_secs(5)) => true,
        };
        assert!(is_overdue);
    }
}
