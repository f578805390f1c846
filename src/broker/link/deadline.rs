//! Call deadlines, expressed on the clock of the node that handles the call.
//!
//! On a busy link a call can wait for minutes, in buffers from which it cannot be withdrawn. So each connection has a
//! connection time: the time since the dialled node accepted it, on that node's monotonic clock. Pongs report this
//! time, and each call states its deadline in it. No two clocks are compared.

use std::{pin::pin, time::Duration};

use futures::future::{Either, select};
use tokio::time::{Instant, sleep};

/// The monotonic clocks of two machines differ in rate by less than one part in this many, except while one is being
/// corrected.
const DRIFT: u32 = 1000;

/// The connection time on the dialled node.
#[derive(Clone, Copy)]
pub(super) struct OwnTime(Instant);

impl OwnTime {
    /// Starts the clock. Call this before answering the hello, because the dialler counts from that answer.
    pub(super) fn begin() -> Self {
        Self(Instant::now())
    }

    /// In milliseconds.
    pub(super) fn now(self) -> u64 {
        milliseconds(self.0.elapsed())
    }

    /// Runs `answer` until `deadline`, and does not start it after that. Calls from earlier builds and calls over
    /// one-off connections have no deadline.
    pub(super) async fn until<T>(self, deadline: Option<u64>, answer: impl Future<Output = T> + Unpin) -> Option<T> {
        let Some(deadline) = deadline else { return Some(answer.await) };
        let left = Duration::from_millis(deadline).checked_sub(self.0.elapsed())?;
        let over = pin!(sleep(left));
        // Not `select!`, which may yield before it polls the call: a message sent after the call would then be handled
        // first.
        match select(over, answer).await {
            Either::Left(_) => None,
            Either::Right((answer, _)) => Some(answer),
        }
    }
}

/// The dialler's estimate of the connection time. It is a lower bound, so that no deadline is too late.
pub(super) struct TheirTime {
    was: Duration,
    at: Instant,
}

impl Default for TheirTime {
    /// Starts at zero, when the peer has answered the hello.
    fn default() -> Self {
        Self { was: Duration::ZERO, at: Instant::now() }
    }
}

impl TheirTime {
    /// Updates the estimate with a pong's `time`, in milliseconds. A long-delayed pong adds no information.
    ///
    /// If the ping's `round_trip` is known, the estimate is capped at `time` plus that, so a fast local clock does not
    /// accumulate error.
    pub(super) fn learn(&mut self, time: u64, round_trip: Option<Duration>) {
        let told = Duration::from_millis(time);
        let at_most = told.saturating_add(round_trip.unwrap_or(Duration::MAX));
        *self = Self { was: self.at_least().clamp(told, at_most), at: Instant::now() };
    }

    /// Returns the deadline that is `limit` from now.
    pub(super) fn deadline(&self, limit: Duration) -> u64 {
        milliseconds(self.at_least().saturating_add(limit))
    }

    fn at_least(&self) -> Duration {
        let since = self.at.elapsed();
        self.was.saturating_add(since - since / DRIFT)
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::{
        io,
        sync::{Arc, Mutex},
    };

    use bytes::Bytes;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _, duplex},
        sync::mpsc,
        time::advance,
    };

    use super::*;
    use crate::link::{Accepting, Hello, Listener, Lookup, Network, Peer, Receive, Stream, listen, without_lookup};

    const SECOND: Duration = Duration::from_secs(1);
    const LIMIT: Duration = Duration::from_secs(5);

    /// Node 2. A call takes it as many seconds as that has bytes; it notes those that it has carried out.
    #[derive(Default)]
    struct Done(Mutex<Vec<usize>>);

    impl Receive for Done {
        fn greet(&self, _: &Hello) -> Result<Hello, String> {
            Ok(Hello { node: 2, ..Hello::default() })
        }

        async fn raft(&self, _: u32, _: Bytes) -> Result<Bytes, String> {
            Ok(Bytes::new())
        }

        async fn call(&self, _: &Hello, request: Bytes) -> Result<Bytes, String> {
            for _ in 0..request.len() {
                sleep(SECOND).await;
            }
            self.0.lock().unwrap().push(request.len());
            Ok(Bytes::new())
        }

        fn notify(&self, _: &Hello, _: Bytes) {}

        fn reachable(&self, _: u64, _: bool) {}

        fn connected(&self, _: u64, _: bool) {}
    }

    /// Takes all that a dialler writes at once, as a proxy does, and carries 100 KiB of it in a second.
    struct Narrow(mpsc::UnboundedSender<Stream>);

    impl Network for Narrow {
        fn look_up<'a>(&'a self, _address: &'a str) -> Lookup<'a> {
            let (output, mut written) = duplex(4 << 20);
            let (mut carried, far_input) = duplex(4096);
            let (far_output, input) = duplex(4096);
            tokio::spawn(async move {
                let mut piece = [0_u8; 1024];
                while let Ok(length @ 1..) = written.read(&mut piece).await {
                    sleep(SECOND / 100).await;
                    if carried.write_all(&piece[..length]).await.is_err() {
                        break;
                    }
                }
            });
            assert!(self.0.send(Stream { input: Box::new(far_input), output: Box::new(far_output) }).is_ok());
            let near = Stream { input: Box::new(input), output: Box::new(output) };
            without_lookup(std::future::ready(Ok(near)))
        }
    }

    struct FarEnds(mpsc::UnboundedReceiver<Stream>);

    impl Listener for FarEnds {
        fn accept(&mut self) -> Accepting<'_> {
            Box::pin(async move {
                let stream = self.0.recv().await.ok_or(io::ErrorKind::BrokenPipe)?;
                Ok((stream, String::new()))
            })
        }
    }

    /// A narrow link that has been open for a minute, and the node at its other end.
    async fn linked() -> (Peer, Arc<Done>) {
        let (made, far_ends) = mpsc::unbounded_channel();
        let network: Arc<dyn Network> = Arc::new(Narrow(made));
        let done = Arc::new(Done::default());
        tokio::spawn(listen(Box::new(FarEnds(far_ends)), done.clone()));
        let peer = Peer::dial(&network, 2, String::new(), Hello::default(), &done);
        sleep(SECOND * 60).await;
        assert!(peer.is_reachable());
        (peer, done)
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_was_given_up_behind_other_frames_is_not_carried_out() {
        let (peer, done) = linked().await;
        // Some 20 s.
        peer.notify(Bytes::from(vec![0_u8; 2 << 20]));
        assert!(peer.call(Bytes::new(), LIMIT).await.is_err());
        assert!(peer.call_patiently(Bytes::new(), LIMIT, LIMIT).await.is_err());
        // As a get, which is waited for.
        assert!(peer.call_patiently(Bytes::from_static(b"1"), LIMIT, SECOND * 60).await.is_ok());
        assert_eq!(*done.0.lock().unwrap(), [1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_goes_on_for_as_long_as_it_is_waited_for_and_no_longer() {
        let (peer, done) = linked().await;
        assert!(peer.call(Bytes::from_static(b"1234"), LIMIT).await.is_ok());
        assert!(peer.call(Bytes::from_static(b"123456"), LIMIT).await.is_err());
        sleep(LIMIT).await;
        assert_eq!(*done.0.lock().unwrap(), [4]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_deadline_allows_for_a_slower_clock_and_is_no_earlier_for_a_late_pong() {
        let mut theirs = TheirTime::default();
        advance(SECOND * 1000).await;
        assert_eq!(theirs.deadline(LIMIT), 1_004_000);
        theirs.learn(1_000_000, None);
        assert_eq!(theirs.deadline(LIMIT), 1_005_000);
        advance(SECOND * 10).await;
        theirs.learn(1_000_500, Some(SECOND * 10));
        assert_eq!(theirs.deadline(LIMIT), 1_014_990);
    }
}
