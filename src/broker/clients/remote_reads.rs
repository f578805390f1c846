//! Log reads from other nodes. Each occupies one of a link's request slots, even while it waits for a message. So they
//! are limited: readers at the same position share one read, and long polls leave permits for reads that need not wait.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_queue::QueueId;
use ferrymq_replication::{NodeId, task};
use tokio::{
    sync::{OnceCell, OwnedSemaphorePermit, Semaphore, oneshot},
    task::JoinSet,
};

use crate::shard::{LogBatch, WAIT};

/// Maximum number of concurrent long polls, which wait if there is no message.
const WAITING: usize = 192;
/// Maximum number of concurrent reads that return without waiting.
const PROMPT: usize = 64;
/// The wait of a long poll that had to queue for its permit. It is short because others are queued behind it.
const SHORT_WAIT: Duration = Duration::from_millis(100);

/// The node, log and position to read from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct RemoteRead {
    pub(crate) node: NodeId,
    pub(crate) shard: u32,
    pub(crate) queue: QueueId,
    /// The number of the first message to read.
    pub(crate) from: u64,
}

type Answer = OnceCell<Option<LogBatch>>;

/// A read in flight.
#[derive(Default)]
struct Shared {
    readers: usize,
    answer: Arc<Answer>,
}

/// This node's log reads from its peers.
pub(crate) struct RemoteReads {
    waiting: Arc<Semaphore>,
    prompt: Arc<Semaphore>,
    shared: Mutex<HashMap<RemoteRead, Shared>>,
    /// The requests that hold a permit.
    requests: Mutex<JoinSet<()>>,
}

impl RemoteReads {
    pub(crate) fn new() -> Self {
        let (waiting, prompt) = (Arc::new(Semaphore::new(WAITING)), Arc::new(Semaphore::new(PROMPT)));
        Self { waiting, prompt, shared: Mutex::default(), requests: Mutex::new(JoinSet::new()) }
    }

    /// Aborts the requests in flight, which would otherwise keep their links open.
    pub(crate) fn stop(&self) {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner).abort_all();
    }

    fn shared(&self) -> MutexGuard<'_, HashMap<RemoteRead, Shared>> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the answer to `read`, or `None` if none arrives. `ask` calls the peer; its argument is how long the peer
    /// waits for a message. If the calling reader is cancelled, the next reader at the same position makes the call.
    pub(crate) async fn read<A, F>(&self, read: RemoteRead, ask: A) -> Option<LogBatch>
    where
        A: Fn(Duration) -> F,
        F: Future<Output = Option<LogBatch>> + Send + 'static,
    {
        let reader = self.join(read);
        let answer = reader.answer.get_or_init(move || self.ask_in_turn(ask)).await;
        answer.clone()
    }

    fn join(&self, read: RemoteRead) -> Reader<'_> {
        let mut all = self.shared();
        let shared = all.entry(read).or_default();
        // Otherwise a reader that retries after an empty answer would spin on that answer until the other readers have
        // taken it.
        if shared.answer.initialized() {
            shared.answer = Arc::default();
        }
        shared.readers += 1;
        Reader { reads: self, read, answer: shared.answer.clone() }
    }

    async fn ask_in_turn<A, F>(&self, ask: A) -> Option<LogBatch>
    where
        A: Fn(Duration) -> F,
        F: Future<Output = Option<LogBatch>> + Send + 'static,
    {
        if let Ok(turn) = self.waiting.clone().try_acquire_owned() {
            return self.begin(turn, ask(WAIT)).await.ok()?;
        }
        let turn = self.prompt.clone().acquire_owned().await.ok()?;
        let batch = self.begin(turn, ask(Duration::ZERO)).await.ok()??;
        if !batch.messages.is_empty() {
            return Some(batch);
        }
        let turn = self.waiting.clone().acquire_owned().await.ok()?;
        self.begin(turn, ask(SHORT_WAIT)).await.ok()?
    }

    /// Starts a request. It keeps its permit until it finishes, even if its reader is cancelled, because the peer does
    /// not learn of that.
    fn begin<F>(&self, turn: OwnedSemaphorePermit, request: F) -> oneshot::Receiver<Option<LogBatch>>
    where
        F: Future<Output = Option<LogBatch>> + Send + 'static,
    {
        let (tell, told) = oneshot::channel();
        let mut requests = self.requests.lock().unwrap_or_else(PoisonError::into_inner);
        while requests.try_join_next().is_some() {}
        requests.spawn(task::bound(async move {
            let answer = request.await;
            drop(turn);
            // Its reader may have gone.
            let _ = tell.send(answer);
        }));
        told
    }
}

/// One of the readers that share a read. The read is removed when the last one is dropped.
struct Reader<'a> {
    reads: &'a RemoteReads,
    read: RemoteRead,
    answer: Arc<Answer>,
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        let mut all = self.reads.shared();
        let Some(shared) = all.get_mut(&self.read) else { return };
        shared.readers -= 1;
        if shared.readers == 0 {
            all.remove(&self.read);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use bytes::Bytes;
    use tokio::time::{Instant, sleep, sleep_until, timeout};

    use super::*;

    /// A node that reads at another one, where every log gets its first message at the same time.
    struct Reading {
        reads: RemoteReads,
        comes: Instant,
        asked: AtomicUsize,
    }

    impl Reading {
        fn of_what_comes_in(time: Duration) -> Arc<Self> {
            Arc::new(Self { reads: RemoteReads::new(), comes: Instant::now() + time, asked: AtomicUsize::new(0) })
        }

        async fn answer(self: Arc<Self>, wait: Duration) -> Option<LogBatch> {
            self.asked.fetch_add(1, Ordering::Relaxed);
            sleep_until(self.comes.min(Instant::now() + wait)).await;
            Some(if Instant::now() >= self.comes { message() } else { LogBatch::default() })
        }

        /// Reads a log as a consumer does, until it has a message.
        async fn consume(self: Arc<Self>, log: u64) {
            let this: &Arc<Self> = &self;
            let ask = move |wait: Duration| Arc::clone(this).answer(wait);
            while this.reads.read(start_of(log), ask).await.unwrap().messages.is_empty() {}
        }
    }

    fn start_of(log: u64) -> RemoteRead {
        RemoteRead { node: 1, shard: 1, queue: QueueId::new(log).unwrap(), from: 1 }
    }

    fn message() -> LogBatch {
        LogBatch { messages: vec![(1, Bytes::new())] }
    }

    #[tokio::test(start_paused = true)]
    async fn consumers_at_the_end_of_one_log_share_a_read_and_all_get_what_comes_at_once() {
        let reading = Reading::of_what_comes_in(WAIT + WAIT / 2);
        let consumers: JoinSet<()> = (0..1000).map(|_| reading.clone().consume(1)).collect();
        consumers.join_all().await;
        assert!(reading.comes.elapsed() < SHORT_WAIT);
        assert_eq!(reading.asked.load(Ordering::Relaxed), 2);
        assert!(reading.reads.shared().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn consumers_at_the_ends_of_a_thousand_logs_hold_up_no_reader_and_take_short_turns() {
        let reading = Reading::of_what_comes_in(2 * WAIT);
        let consumers: JoinSet<()> = (1..=1000).map(|log| reading.clone().consume(log)).collect();
        sleep(WAIT / 2).await;
        let begun = Instant::now();
        let read = reading.reads.read(start_of(1001), |_| std::future::ready(Some(message()))).await;
        assert_eq!(read, Some(message()));
        assert!(begun.elapsed() < SHORT_WAIT);
        sleep_until(reading.comes - WAIT / 2).await;
        let before = reading.asked.load(Ordering::Relaxed);
        consumers.join_all().await;
        assert!(reading.asked.load(Ordering::Relaxed) - before > 3000, "each has had its turn within a second");
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_keeps_its_turn_when_its_consumer_goes() {
        let (reads, asked) = (RemoteReads::new(), AtomicUsize::new(0));
        let unanswered = |_: Duration| {
            asked.fetch_add(1, Ordering::Relaxed);
            std::future::pending::<Option<LogBatch>>()
        };
        for _ in 0..1000 {
            assert!(timeout(Duration::from_millis(1), reads.read(start_of(1), unanswered)).await.is_err());
        }
        assert_eq!(asked.load(Ordering::Relaxed), WAITING + PROMPT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_shared_read_goes_on_without_the_consumer_that_began_it() {
        let reading = Reading::of_what_comes_in(WAIT);
        let first = tokio::spawn(reading.clone().consume(1));
        sleep(WAIT / 4).await;
        let second = tokio::spawn(reading.clone().consume(1));
        sleep(WAIT / 4).await;
        first.abort();
        second.await.unwrap();
        assert!(reading.comes.elapsed() < SHORT_WAIT);
        assert!(reading.reads.shared().is_empty());
    }
}
