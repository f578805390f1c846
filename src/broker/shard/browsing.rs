//! Reads a queue's messages from a replica's index and log. Nothing is delivered, marked or cached.

use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use ferrymq_core::Message;
use ferrymq_overseer::{Browse, MAX_ROWS, Translator};
use ferrymq_queue::{Location, OpenedEntry, QueueId, decode_message, encode_message};
use ferrymq_replication::{DiskReader, Group};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Mutex, OnceCell, Semaphore},
    time::timeout,
};

use super::{Replicas, ShardState, search};
use crate::link::Reply;

/// A scan ends after this time, after reading this many bytes of entries, or before it returns more than this many.
const SCAN_TIME: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 64 << 20;
const FOUND_BYTES: usize = 4 << 20;
/// How long a leader waits for its quorum, and then for its turn and the disk. Together they are less than an attempt.
const TO_CATCH_UP: Duration = Duration::from_secs(1);
const TO_SCAN: Duration = Duration::from_millis(3500);
/// The most scans that wait on a node, as each may occupy a request of a link.
const WAITING: usize = 16;
/// The messages that are looked up while the shard is locked once.
const LISTED_AT_A_TIME: usize = 64;

const BUSY: &str = "the broker that keeps the queue is busy with other searches; try again";

/// A request to read messages.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Scan {
    pub(crate) shard: u32,
    pub(crate) queue: QueueId,
    pub(crate) mode: ScanMode,
    /// Its `from` is the number of a message, also in a log.
    pub(crate) wanted: Browse,
    /// Only these messages are read, oldest first. They ascend.
    pub(crate) only: Option<Vec<u64>>,
}

/// Which replica may answer, and with which messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ScanMode {
    /// Any replica answers with what it has applied.
    Applied,
    /// The leader answers with all that was confirmed before the call.
    Confirmed,
    /// Like `Confirmed`, but only with ready messages.
    Ready,
}

/// The answer to a [`Scan`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Scanned {
    pub(crate) messages: Vec<FoundMessage>,
    pub(crate) scanned: u64,
    /// The messages of the whole queue, and their stored bytes.
    pub(crate) total: u64,
    pub(crate) total_bytes: u64,
    /// The first message that was not examined.
    pub(crate) next: Option<u64>,
}

/// A message that a scan has found.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FoundMessage {
    pub(crate) number: u64,
    pub(crate) stored_at: Option<u64>,
    pub(crate) redelivered: bool,
    /// The length of the body before it was cut.
    pub(crate) body_bytes: u64,
    pub(crate) encoded: Vec<u8>,
}

/// Runs a node's scans one at a time on a thread of their own, so that consumers never wait behind a search.
pub(super) struct Browser {
    waiting: Semaphore,
    turn: Arc<Mutex<()>>,
    reader: OnceCell<DiskReader>,
}

impl Default for Browser {
    fn default() -> Self {
        Self { waiting: Semaphore::new(WAITING), turn: Arc::default(), reader: OnceCell::new() }
    }
}

impl Browser {
    async fn run(&self, mut scanner: Scanner) -> Option<Reply> {
        let turn = self.turn.clone().lock_owned().await;
        let reader = self.reader.get_or_try_init(|| async { DiskReader::start("browser") }).await;
        let reader = reader.inspect_err(|error| tracing::warn!(%error, "no thread can be started to browse")).ok()?;
        let work = move || {
            // The turn lasts as long as the work, even if the caller gives up.
            let _turn = turn;
            scanner.run().map_or(Reply::NotLeader, Reply::Browsed)
        };
        reader.read_in_turn(work).await
    }
}

/// Answers a scan from this node's replica. [`Reply::NotLeader`] means that another replica must be asked.
pub(crate) async fn browse_here(replicas: &Replicas, scan: Scan, translator: Arc<dyn Translator>) -> Reply {
    let busy = || Reply::Browsed(Err(BUSY.into()));
    let Some(replica) = replicas.get(scan.shard) else { return Reply::NotLeader };
    let Ok(_waiting) = replicas.browser.waiting.try_acquire() else { return busy() };
    let may_answer = match scan.mode {
        ScanMode::Applied => !replica.group.is_behind(),
        ScanMode::Confirmed | ScanMode::Ready => matches!(timeout(TO_CATCH_UP, replica.catch_up()).await, Ok(Some(()))),
    };
    if !may_answer {
        return Reply::NotLeader;
    }
    let scanner = Scanner { group: replica.group.clone(), scan, translator, left: 0..0, entry: None, read_bytes: 0 };
    timeout(TO_SCAN, replicas.browser.run(scanner)).await.ok().flatten().unwrap_or_else(busy)
}

/// What the index knows of a message.
struct Listed {
    number: u64,
    place: Location,
    stored_at: Option<u64>,
    redelivered: bool,
    failures: u32,
}

/// A scan in progress.
struct Scanner {
    group: Arc<Group<ShardState>>,
    scan: Scan,
    translator: Arc<dyn Translator>,
    /// The numbers that were not listed yet.
    left: Range<u64>,
    /// The entry that was read last, with its index.
    entry: Option<(u64, OpenedEntry)>,
    read_bytes: usize,
}

impl Scanner {
    /// Returns `None` if this replica cannot answer in the scan's mode.
    fn run(&mut self) -> Option<Result<Scanned, String>> {
        let (mut result, mut found_bytes) = (self.begin()?, 0);
        let (begun, limit) = (Instant::now(), self.scan.wanted.limit.min(MAX_ROWS));
        while !self.left.is_empty() {
            for listed in self.list()? {
                let next = Some(listed.number);
                let is_spent = result.scanned > 0 && (self.read_bytes >= READ_BYTES || begun.elapsed() >= SCAN_TIME);
                if is_spent || result.messages.len() >= limit {
                    return Some(Ok(Scanned { next, ..result }));
                }
                let message = self.read(listed.place);
                // A message that was settled since it was listed may have left the log.
                if message.is_none() && self.is_stored(listed.number) {
                    let reason =
                        "a message cannot be read from a broker's disk; try again, and check the brokers' logs";
                    tracing::warn!(shard = self.scan.shard, entry = listed.place.entry, "a message cannot be browsed");
                    return Some(Err(reason.into()));
                }
                if let Some(found) = message.and_then(|message| self.select(&listed, message)) {
                    found_bytes += found.encoded.len();
                    if found_bytes > FOUND_BYTES && !result.messages.is_empty() {
                        return Some(Ok(Scanned { next, ..result }));
                    }
                    result.messages.push(found);
                }
                result.scanned += 1;
            }
        }
        Some(Ok(result))
    }

    /// Sets the range to scan, and returns the size of the queue.
    fn begin(&mut self) -> Option<Scanned> {
        let state = self.group.machine();
        let Some(queue) = state.machine().queue(self.scan.queue) else {
            // Only a leader knows that the queue is new. Another replica may be behind.
            return (self.scan.mode != ScanMode::Applied).then(Scanned::default);
        };
        let Browse { from, newest_first, search, .. } = &self.scan.wanted;
        let start = search.since.map_or(queue.first(), |time| queue.at_time(time));
        let end = search.until.map_or(queue.last() + 1, |time| queue.at_time(time));
        self.left = match *from {
            Some(from) if *newest_first => start..end.min(from.saturating_add(1)),
            Some(from) => start.max(from)..end,
            None => start..end,
        };
        Some(Scanned { total: queue.len(), total_bytes: queue.bytes(), ..Scanned::default() })
    }

    /// Looks up the next few messages.
    fn list(&mut self) -> Option<Vec<Listed>> {
        let Self { group, scan, left, .. } = self;
        let (state, mut listed) = (group.machine(), Vec::new());
        let queue = state.machine().queue(scan.queue)?;
        let is_backwards = scan.wanted.newest_first && scan.only.is_none();
        for _ in 0..LISTED_AT_A_TIME {
            let next = match &scan.only {
                Some(only) => only.get(only.partition_point(|number| *number < left.start)).copied(),
                None if is_backwards => queue.last_in(left.clone()),
                None => queue.next(left.start),
            };
            let Some(number) = next.filter(|number| left.contains(number)) else {
                *left = 0..0;
                break;
            };
            *left = if is_backwards { left.start..number } else { number + 1..left.end };
            if let Some(place) = queue.place(number)
                && (scan.mode != ScanMode::Ready || state.is_ready(scan.queue, number)?)
            {
                let (stored_at, redelivered) = (queue.time_of(number), queue.returns(number) > 0);
                listed.push(Listed { number, place, stored_at, redelivered, failures: queue.failures(number) });
            }
        }
        Some(listed)
    }

    fn is_stored(&self, number: u64) -> bool {
        self.group.machine().machine().queue(self.scan.queue).is_some_and(|queue| queue.contains(number))
    }

    /// Reads a message. The shard is not locked while its entry is read and opened.
    fn read(&mut self, place: Location) -> Option<Message> {
        self.entry.take_if(|(index, _)| *index != place.entry);
        if self.entry.is_none() {
            let bytes = self.group.command(place.entry).ok()?;
            self.read_bytes += bytes.len();
            let left_out = self.group.machine().machine().left_out(place.entry)?.to_vec();
            self.entry = Some((place.entry, OpenedEntry::new(bytes, &left_out)));
        }
        decode_message(self.entry.as_ref()?.1.message(self.scan.queue, place.ordinal)?.clone()).ok()
    }

    /// Returns a message as it would be delivered, with its body cut, if the search wants it.
    fn select(&self, listed: &Listed, mut message: Message) -> Option<FoundMessage> {
        let Listed { number, stored_at, redelivered, failures, .. } = *listed;
        if failures > 0 {
            message.annotations.get_or_insert_default().delivery_count = failures;
        }
        if !search::matches(&self.scan.wanted.search, &message, &*self.translator) {
            return None;
        }
        let (body_bytes, mut encoded) = (message.body.len() as u64, Vec::new());
        message.body.truncate(self.scan.wanted.body_bytes);
        encode_message(&message, &mut encoded);
        Some(FoundMessage { number, stored_at, redelivered, body_bytes, encoded })
    }
}
