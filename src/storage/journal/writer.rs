//! The single writer thread. It takes the queued appends, writes them, syncs once, and calls their callbacks.
//!
//! While it syncs, the next batch gathers. A lone record waits for nothing but its own sync.

use std::{io, sync::Arc, time::Instant};

use crate::{
    AppendError, Position,
    format::{ALIGNMENT, RECORD_HEADER_BYTES, RecordHeader, SEGMENT_HEADER_BYTES, SegmentHeader},
    journal::Shared,
    recovery::zero,
    segment::{SegmentFile, WriteError},
    state::{Batch, Entry, Status},
};

/// A buffer that grew beyond this for a large batch is not kept.
const KEPT_BUFFER_BYTES: usize = 16 << 20;

/// Writes what is appended.
pub(crate) struct Writer {
    shared: Arc<Shared>,
    segment: SegmentFile,
    /// Where the last record on disk ends.
    end: u64,
    /// A failed write may have left records up to this offset. They must not become part of the journal through the
    /// next write.
    remains_end: u64,
    buffer: Vec<u8>,
    /// The batch that ran out of space, kept for the next turn.
    stuck: Option<Unwritten>,
}

/// A batch, and how many of its records are on disk.
struct Unwritten {
    batch: Batch,
    written: usize,
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>, segment: SegmentFile, end: u64) -> Self {
        Self { shared, segment, end, remains_end: end, buffer: Vec::new(), stuck: None }
    }

    /// Writes until the journal is closed or poisoned.
    pub(crate) fn run(mut self) {
        let _guard = PoisonOnPanic(self.shared.clone());
        self.mark();
        while let Some(batch) = self.next_batch() {
            let mut unwritten = Unwritten { batch, written: 0 };
            while let Err(waits) = self.try_write(unwritten) {
                unwritten = waits;
                self.shared.spares.wait_for_space();
            }
        }
        self.refuse_waiting();
    }

    /// Writes one batch, if any appends are queued. Returns whether there may be more to write. Does not wait.
    pub(crate) fn turn(&mut self) -> bool {
        let Some(unwritten) = self.stuck.take().or_else(|| self.waiting_batch()) else {
            self.rest();
            return false;
        };
        self.stuck = self.try_write(unwritten).err();
        self.stuck.is_none()
    }

    fn waiting_batch(&self) -> Option<Unwritten> {
        let mut state = self.shared.lock();
        if matches!(state.status, Status::Poisoned(_)) || state.is_idle() {
            return None;
        }
        let batch = state.take_batch(self.shared.options.max_batch_bytes);
        Some(Unwritten { batch, written: 0 })
    }

    /// Writes a batch and calls its callbacks. If it runs out of space while the journal is open, returns the batch for
    /// a retry: to appenders, a full disk looks like a slow one.
    fn try_write(&mut self, mut unwritten: Unwritten) -> Result<(), Unwritten> {
        let outcome = self.write_batch(&mut unwritten);
        if matches!(outcome, Err(WriteError::StorageFull)) && matches!(self.shared.lock().status, Status::Open) {
            return Err(unwritten);
        }
        self.finish(unwritten, outcome);
        Ok(())
    }

    /// Runs after the last turn: writes the queued appends and refuses those that came too late.
    pub(crate) fn end(mut self) {
        while self.turn() {}
        if let Some(unwritten) = self.stuck.take() {
            self.finish(unwritten, Err(WriteError::StorageFull));
        }
        self.refuse_waiting();
    }

    /// Runs when there is nothing to write: marks the tail, or refuses the appends that came after the disk failed.
    fn rest(&self) {
        let status = self.shared.lock().status.clone();
        match status {
            Status::Open if self.remains_end <= self.end => self.mark(),
            Status::Poisoned(_) => self.refuse_waiting(),
            _ => {}
        }
    }

    /// Waits for the next batch. Returns `None` once the journal is poisoned, or is closed and fully written.
    fn next_batch(&mut self) -> Option<Batch> {
        let shared = self.shared.clone();
        let mut state = shared.lock();
        if state.is_idle() && matches!(state.status, Status::Open) && self.remains_end <= self.end {
            drop(state);
            self.mark();
            state = shared.lock();
        }
        loop {
            match state.status {
                Status::Poisoned(_) => return None,
                Status::Closed if state.is_idle() => return None,
                _ => {}
            }
            if !state.is_idle() {
                return Some(state.take_batch(shared.options.max_batch_bytes));
            }
            state = shared.wait(state);
        }
    }

    /// Writes and syncs the records that are not on disk yet, segment by segment.
    fn write_batch(&mut self, unwritten: &mut Unwritten) -> Result<(), WriteError> {
        let Unwritten { batch, written } = unwritten;
        let entries: Vec<_> = batch.calls.iter().flat_map(|call| &call.entries).skip(*written).collect();
        for chunk in entries.chunk_by(|one, next| one.position.segment == next.position.segment) {
            self.write_chunk(chunk)?;
            *written += chunk.len();
        }
        Ok(())
    }

    fn write_chunk(&mut self, chunk: &[&Entry]) -> Result<(), WriteError> {
        let Some(first) = chunk.first().map(|entry| entry.position) else { return Ok(()) };
        self.clear_remains()?;
        if first.segment != self.segment.number {
            self.rotate()?;
        }
        self.buffer.clear();
        for entry in chunk {
            let Position { offset, length, .. } = entry.position;
            // A segment is smaller than 4 GiB.
            let header = RecordHeader::new(&entry.record, length, entry.payload_crc, first.offset as u32);
            self.buffer.extend_from_slice(&header.encode(self.segment.seal, offset));
            entry.record.payload.parts().for_each(|part| self.buffer.extend_from_slice(part));
            self.buffer.resize(self.buffer.len().next_multiple_of(ALIGNMENT as usize), 0);
        }
        if let Err(error) = self.shared.waits.for_call(|| self.segment.file.write_at(&self.buffer, first.offset)) {
            self.remains_end = first.offset + self.buffer.len() as u64;
            return Err(self.not_written(error));
        }
        let began = Instant::now();
        // An error here is final: see `DiskFile::sync_data`.
        self.sync().map_err(WriteError::Fatal)?;
        self.shared.counts.synced(chunk.len(), self.buffer.len(), began.elapsed());
        self.end = first.offset + self.buffer.len() as u64;
        self.remains_end = self.end;
        self.shared.lock().synced(chunk);
        self.shared.clear_dead();
        if self.buffer.capacity() > KEPT_BUFFER_BYTES {
            self.buffer = Vec::new();
        }
        Ok(())
    }

    /// Classifies a failed write to the segment. If the disk is full, frees as much space as possible.
    fn not_written(&self, error: io::Error) -> WriteError {
        let error = WriteError::from_write(error);
        if matches!(error, WriteError::StorageFull) {
            self.shared.waits.for_segment(|| self.shared.spares.give_up(0));
        }
        error
    }

    fn sync(&self) -> io::Result<()> {
        self.shared.waits.for_call(|| self.segment.file.sync_data())
    }

    /// Starts the next segment. The previous one is fully durable, so the new header can record where it ends.
    fn rotate(&mut self) -> Result<(), WriteError> {
        let shared = &self.shared;
        let spare = shared.waits.for_segment(|| shared.spares.take())?;
        let header = SegmentHeader::new(self.segment.number + 1, shared.options.segment_bytes, self.end);
        let made = shared.waits.for_segment(|| SegmentFile::make(&*shared.disk, &shared.directory, &spare, header));
        self.segment = made.inspect_err(|error| {
            if matches!(error, WriteError::StorageFull) {
                shared.spares.give_back(spare);
                shared.waits.for_segment(|| shared.spares.give_up(1));
            }
        })?;
        self.end = SEGMENT_HEADER_BYTES;
        self.remains_end = self.end;
        shared.lock().rotated(self.segment.clone());
        shared.clear_dead();
        Ok(())
    }

    /// Zeroes the remains of a failed write, so that they cannot reappear after a later append.
    fn clear_remains(&mut self) -> Result<(), WriteError> {
        if self.remains_end > self.end {
            self.shared
                .waits
                .for_call(|| zero(&self.segment, self.end, self.remains_end))
                .map_err(|error| self.not_written(error))?;
            self.sync().map_err(WriteError::Fatal)?;
            self.remains_end = self.end;
        }
        Ok(())
    }

    /// Reports the result to every call in the batch.
    fn finish(&self, Unwritten { batch, written }: Unwritten, outcome: Result<(), WriteError>) {
        let mut state = self.shared.lock();
        state.finish();
        let failure = match outcome {
            Ok(()) => None,
            Err(WriteError::StorageFull) => Some(AppendError::Closed),
            Err(WriteError::Fatal(error)) => Some(AppendError::Poisoned { source: state.poison(error) }),
        };
        drop(state);
        let mut end = 0;
        for (call, done) in batch.calls.iter().zip(batch.done) {
            end += call.entries.len();
            match &failure {
                Some(failure) if end > written => done(Err(failure.clone())),
                _ => done(Ok(())),
            }
        }
        if matches!(failure, Some(AppendError::Closed)) {
            // The queued records' positions come after a hole, which the next start would mistake for corruption.
            self.refuse_waiting();
        }
    }

    /// Writes a mark, which proves to crash recovery that everything before it was durable. The mark is not synced:
    /// losing it loses only that proof.
    fn mark(&self) {
        if self.end + RECORD_HEADER_BYTES > self.segment.capacity {
            return;
        }
        let mark = RecordHeader::mark(self.end as u32).encode(self.segment.seal, self.end);
        if let Err(error) = self.shared.waits.for_call(|| self.segment.file.write_at(&mark, self.end)) {
            tracing::debug!(%error, "cannot mark the tail of the journal");
        }
    }

    /// Refuses the appends that are still queued after writing has stopped.
    fn refuse_waiting(&self) {
        let (waiting, status) = {
            let mut state = self.shared.lock();
            (state.void(), state.status.clone())
        };
        for done in waiting {
            done(Err(match &status {
                Status::Poisoned(source) => AppendError::Poisoned { source: source.clone() },
                _ => AppendError::Closed,
            }));
        }
        if matches!(status, Status::Closed) && self.remains_end <= self.end {
            self.mark();
            // Make the mark durable.
            if let Err(error) = self.sync() {
                tracing::warn!(%error, "cannot sync the journal as it is closed; all of it that was acknowledged was synced");
            }
        }
    }
}

/// A panic in the writer or in a callback must not leave callers waiting.
struct PoisonOnPanic(Arc<Shared>);

impl Drop for PoisonOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let waiting = {
                let mut state = self.0.lock();
                state.poison(io::Error::other("the journal's writer panicked"));
                state.void()
            };
            drop(waiting);
        }
    }
}
