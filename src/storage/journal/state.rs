//! The state that appends, reads and the writer share. One lock guards it, and is never held during disk I/O.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    sync::Arc,
};

use crate::{
    AppendError, Payload, Position, Record, SegmentUse,
    dead::Count,
    format::{SEGMENT_HEADER_BYTES, record_bytes},
    segment::{Contents, SegmentFile},
};

/// Called once an append's records are durable or have failed permanently.
pub(crate) type Done = Box<dyn FnOnce(Result<(), AppendError>) + Send>;

/// A record with its position.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) position: Position,
    pub(crate) payload_crc: u32,
    pub(crate) record: Record,
}

/// The records of one call, in the order of their positions.
#[derive(Debug)]
pub(crate) struct Call {
    start: Tail,
    pub(crate) entries: Vec<Entry>,
}

/// The append calls that the writer handles together.
pub(crate) struct Batch {
    pub(crate) calls: Arc<Vec<Call>>,
    /// One for each call.
    pub(crate) done: Vec<Done>,
}

/// A boundary between two records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Tail {
    pub(crate) segment: u64,
    pub(crate) offset: u64,
}

impl From<Position> for Tail {
    fn from(position: Position) -> Self {
        Self { segment: position.segment, offset: position.offset }
    }
}

/// Whether the journal accepts appends.
#[derive(Debug, Clone)]
pub(crate) enum Status {
    Open,
    Closed,
    Poisoned(Arc<io::Error>),
}

/// A segment, with the count and size of its live records.
#[derive(Debug)]
pub(crate) struct Segment {
    file: SegmentFile,
    end: u64,
    live_bytes: u64,
    live_records: u64,
    /// Whether it has an index, or should not get one.
    indexed: bool,
}

#[derive(Debug)]
struct Waiting {
    call: Call,
    bytes: u64,
}

/// The state that appends, reads and the writer share.
pub(crate) struct State {
    pub(crate) status: Status,
    /// The capacity of future segments.
    segment_bytes: u64,
    /// The position of the next record, and the capacity of its segment.
    tail: Tail,
    tail_capacity: u64,
    /// Everything before this position is durable.
    durable: Tail,
    waiting: VecDeque<Waiting>,
    waiting_done: VecDeque<Done>,
    in_flight: Option<Arc<Vec<Call>>>,
    segments: BTreeMap<u64, Segment>,
    /// Pending releases: each record is dead once the record that starts at the paired `Tail` is durable.
    dying: BTreeSet<(Tail, Position)>,
}

impl State {
    /// `last` is the last of the segments; it is appended to from `end` on.
    pub(crate) fn new(segments: Vec<Segment>, last: &SegmentFile, end: u64, segment_bytes: u64) -> Self {
        let tail = Tail { segment: last.number, offset: end };
        Self {
            status: Status::Open,
            segment_bytes,
            tail,
            tail_capacity: last.capacity,
            durable: tail,
            waiting: VecDeque::new(),
            waiting_done: VecDeque::new(),
            in_flight: None,
            segments: segments.into_iter().map(|segment| (segment.file.number, segment)).collect(),
            dying: BTreeSet::new(),
        }
    }

    pub(crate) fn durable(&self) -> Tail {
        self.durable
    }

    /// Returns the bytes left in the segment after the last admitted record. Returns 0 until that segment is created,
    /// which may never happen.
    pub(crate) fn left_in_segment(&self) -> u64 {
        if self.tail.segment > self.durable.segment {
            return 0;
        }
        self.tail_capacity.saturating_sub(self.tail.offset)
    }

    /// Assigns each record its position and queues the call. Queues nothing on an error.
    pub(crate) fn admit(&mut self, mut entries: Vec<Entry>, done: Done) -> Result<Vec<Position>, AppendError> {
        match &self.status {
            Status::Open => {}
            Status::Closed => return Err(AppendError::Closed),
            Status::Poisoned(source) => return Err(AppendError::Poisoned { source: source.clone() }),
        }
        let bytes = entries.iter().map(|entry| record_bytes(entry.position.length)).sum();
        let mut positions = Vec::with_capacity(entries.len());
        for entry in &mut entries {
            entry.position = self.place(entry.position.length);
            positions.push(entry.position);
        }
        let start = positions.first().map_or(self.tail, |first| Tail::from(*first));
        self.waiting.push_back(Waiting { call: Call { start, entries }, bytes });
        self.waiting_done.push_back(done);
        Ok(positions)
    }

    fn place(&mut self, length: u32) -> Position {
        let bytes = record_bytes(length);
        if self.tail.offset + bytes > self.tail_capacity {
            self.tail = Tail { segment: self.tail.segment + 1, offset: SEGMENT_HEADER_BYTES };
            self.tail_capacity = self.segment_bytes;
        }
        let position = Position { segment: self.tail.segment, offset: self.tail.offset, length };
        self.tail.offset += bytes;
        position
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Dequeues whole calls up to about `max_bytes`, and at least one if any is waiting.
    pub(crate) fn take_batch(&mut self, max_bytes: u64) -> Batch {
        let (mut bytes, mut count) = (0, 0);
        for waiting in &self.waiting {
            if count > 0 && bytes + waiting.bytes > max_bytes {
                break;
            }
            bytes += waiting.bytes;
            count += 1;
        }
        let calls = Arc::new(self.waiting.drain(..count).map(|waiting| waiting.call).collect::<Vec<_>>());
        self.in_flight = Some(calls.clone());
        Batch { calls, done: self.waiting_done.drain(..count).collect() }
    }

    /// Marks `entries`, which are all in one segment, as durable.
    pub(crate) fn synced(&mut self, entries: &[&Entry]) {
        let Some(last) = entries.last() else { return };
        self.durable = Tail { segment: last.position.segment, offset: last.position.end() };
        let Some(segment) = self.segments.get_mut(&last.position.segment) else { return };
        segment.end = last.position.end();
        segment.live_bytes += entries.iter().map(|entry| record_bytes(entry.position.length)).sum::<u64>();
        segment.live_records += entries.len() as u64;
        while let Some(next) = self.dying.first().copied().filter(|(by, _)| *by < self.durable) {
            self.dying.remove(&next);
            self.bury(next.1);
        }
    }

    /// Clears the batch in flight once it has succeeded or failed.
    pub(crate) fn finish(&mut self) {
        self.in_flight = None;
    }

    /// Refuses all future appends. Keeps the first error.
    pub(crate) fn poison(&mut self, error: io::Error) -> Arc<io::Error> {
        if let Status::Poisoned(source) = &self.status {
            return source.clone();
        }
        let source = Arc::new(error);
        self.status = Status::Poisoned(source.clone());
        source
    }

    /// Invalidates all positions that are not durable. Returns the callbacks of the queued calls.
    pub(crate) fn void(&mut self) -> Vec<Done> {
        self.tail = self.durable;
        self.tail_capacity =
            self.segments.get(&self.durable.segment).map_or(self.segment_bytes, |segment| segment.file.capacity);
        self.waiting.clear();
        self.dying.clear();
        self.waiting_done.drain(..).collect()
    }

    /// Adds a new, empty segment. Everything before it is durable.
    pub(crate) fn rotated(&mut self, file: SegmentFile) {
        self.durable = Tail { segment: file.number, offset: SEGMENT_HEADER_BYTES };
        self.segments.insert(file.number, Segment::empty(file));
    }

    /// Marks the record at `position` as dead once both it and `by` are durable.
    pub(crate) fn release(&mut self, by: Position, position: Position) {
        let by = Tail::from(by.max(position));
        if by >= self.durable {
            self.dying.insert((by, position));
        } else {
            self.bury(position);
        }
    }

    /// Subtracts a record from its segment's live counts.
    fn bury(&mut self, position: Position) {
        self.bury_in(position.segment, Count { records: 1, bytes: record_bytes(position.length) });
    }

    /// Subtracts `dead`, a count of durable records, from the live counts of `segment`.
    pub(crate) fn bury_in(&mut self, segment: u64, dead: Count) {
        if let Some(segment) = self.segments.get_mut(&segment) {
            segment.live_bytes = segment.live_bytes.saturating_sub(dead.bytes);
            segment.live_records = segment.live_records.saturating_sub(dead.records);
        }
    }

    /// Removes the segments before the first one with a live record. Returns their files, oldest first.
    ///
    /// Only a prefix may be removed: a record that refers to earlier ones must not be deleted before them.
    pub(crate) fn take_dead(&mut self) -> Vec<SegmentFile> {
        let mut dead = Vec::new();
        while let Some(first) = self.segments.first_entry() {
            if *first.key() >= self.durable.segment || first.get().live_records > 0 {
                break;
            }
            dead.push(first.remove().file);
        }
        dead
    }

    /// Returns the oldest sealed segment without an index, and its end offset. Returns each segment once, and `None`
    /// once the journal is closed.
    pub(crate) fn take_unindexed(&mut self) -> Option<(SegmentFile, u64)> {
        if !matches!(self.status, Status::Open) {
            return None;
        }
        let mut sealed = self.segments.range_mut(..self.durable.segment).map(|(_, segment)| segment);
        let segment = sealed.find(|segment| !segment.indexed && segment.end > SEGMENT_HEADER_BYTES)?;
        segment.indexed = true;
        Some((segment.file.clone(), segment.end))
    }

    /// The payload of a record that is not known to be on disk yet.
    pub(crate) fn pending(&self, position: Position) -> Option<Payload> {
        let at = Tail::from(position);
        let find = |call: &Call| {
            let index = call.entries.binary_search_by_key(&at, |entry| entry.position.into()).ok()?;
            call.entries.get(index).filter(|entry| entry.position == position).map(|entry| entry.record.payload.clone())
        };
        let waiting = self.waiting.partition_point(|waiting| waiting.call.start <= at).checked_sub(1);
        if let Some(payload) = waiting.and_then(|index| find(&self.waiting.get(index)?.call)) {
            return Some(payload);
        }
        let calls = self.in_flight.as_ref()?;
        let index = calls.partition_point(|call| call.start <= at).checked_sub(1)?;
        find(calls.get(index)?)
    }

    /// For a record that is not pending, returns whether it got a position but never became durable.
    pub(crate) fn is_void(&self, position: Position) -> bool {
        !matches!(self.status, Status::Open) && Tail::from(position) >= self.durable
    }

    pub(crate) fn segment(&self, number: u64) -> Option<&SegmentFile> {
        Some(&self.segments.get(&number)?.file)
    }

    pub(crate) fn uses(&self) -> Vec<SegmentUse> {
        let uses = self.segments.values().map(|segment| SegmentUse {
            segment: segment.file.number,
            capacity: segment.file.capacity,
            bytes: segment.end.saturating_sub(SEGMENT_HEADER_BYTES),
            live_bytes: segment.live_bytes,
            live_records: segment.live_records,
        });
        uses.collect()
    }
}

impl Segment {
    fn empty(file: SegmentFile) -> Self {
        Self { file, end: SEGMENT_HEADER_BYTES, live_bytes: 0, live_records: 0, indexed: false }
    }

    /// Wraps a recovered segment. All its records are live until they are released.
    pub(crate) fn recovered(file: SegmentFile, contents: &Contents) -> Self {
        let Contents { end, records, indexed, .. } = *contents;
        Self { file, end, live_bytes: end.saturating_sub(SEGMENT_HEADER_BYTES), live_records: records, indexed }
    }
}
