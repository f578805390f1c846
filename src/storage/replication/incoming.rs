//! Receives a snapshot in chunks.

use std::{io, sync::Arc};

use ferrymq_journal::DiskFile;

use crate::{
    seal::Checksum,
    state::Saved,
    types::{LogId, Vote},
};

/// The maximum size of a state received from another node, not counting the entries that it needs.
const MAX_STATE_BYTES: u64 = 64 << 30;

/// A snapshot being received in chunks. The entries that its state needs go straight to the journal, and the state goes
/// to a file.
#[derive(Debug, Default)]
pub(crate) struct Incoming {
    file: Option<Arc<dyn DiskFile>>,
    length: u64,
    /// The checksum of the bytes written to `file`. The file is never synced, so nothing else detects a lost write.
    checksum: Checksum,
    /// The needed entries up to this index have arrived, and are kept until a state machine no longer needs them. An
    /// entry is the same in every snapshot, so a later transfer resumes from here.
    entries_to: u64,
    /// The leader that started the latest transfer, and the last entry of its snapshot.
    awaited: Option<(Vote, Option<LogId>)>,
}

impl Incoming {
    /// Accepts only chunks of the latest transfer. A sender that started before this replica was opened relies on
    /// entries that were released on opening, and its later entries would make those count as present.
    pub(crate) fn admit(&mut self, vote: Vote, last: Option<LogId>, begins: bool) -> Result<(), String> {
        if begins {
            self.awaited = Some((vote, last));
        } else if self.awaited != Some((vote, last)) {
            return Err("a piece is not of the snapshot that has begun to come in".to_owned());
        }
        Ok(())
    }

    /// Starts receiving a state into the empty `file`.
    pub(crate) fn begin(&mut self, file: Arc<dyn DiskFile>) {
        self.file = Some(file);
        self.length = 0;
        self.checksum = Checksum::default();
    }

    /// Abandons the state that is being written to the file `to`.
    pub(crate) fn give_up(&mut self, to: &Arc<dyn DiskFile>) {
        drop(self.file.take_if(|file| Arc::ptr_eq(file, to)));
    }

    /// Abandons a state whose sender led in a term before `term`, and returns its file.
    pub(crate) fn give_up_before(&mut self, term: u64) -> Option<Arc<dyn DiskFile>> {
        let is_earlier = self.awaited.is_some_and(|(vote, _)| vote.leader_id.term < term);
        self.file.take_if(|_| is_earlier)
    }

    pub(crate) fn entries_to(&self) -> u64 {
        self.entries_to
    }

    pub(crate) fn has_entries_to(&mut self, index: u64) {
        self.entries_to = self.entries_to.max(index);
    }

    /// Returns the file to write a chunk of the state to. The chunk must directly follow those already accepted.
    pub(crate) fn place(&self, offset: u64, length: usize) -> Result<Arc<dyn DiskFile>, String> {
        let end = offset.saturating_add(length as u64);
        let file = self.file.clone().filter(|_| offset == self.length && end <= MAX_STATE_BYTES);
        file.ok_or_else(|| format!("a piece of a snapshot at {offset} does not fit behind {}", self.length))
    }

    /// Records that `part` was written to the file `to`. Returns the whole state after the last part.
    pub(crate) fn add(&mut self, to: &Arc<dyn DiskFile>, part: &[u8], last: bool) -> Result<Option<Saved>, String> {
        if !self.file.as_ref().is_some_and(|file| Arc::ptr_eq(file, to)) {
            return Err("another snapshot has begun to come in".to_owned());
        }
        self.length += part.len() as u64;
        self.checksum.add(part);
        Ok(self.file.take_if(|_| last).map(|file| Saved::received(file, self.length, self.checksum.sum())))
    }
}

/// Writes `part` at `offset`. Blocks on the disk.
pub(crate) fn write(file: &dyn DiskFile, part: &[u8], offset: u64) -> io::Result<()> {
    if part.is_empty() { Ok(()) } else { file.write_at(part, offset) }
}

#[cfg(test)]
mod tests {
    use ferrymq_journal::{Disk as _, SystemDisk};

    use super::*;
    use crate::state::in_memory;

    #[test]
    fn a_state_is_whole_with_its_last_piece_and_pieces_do_not_skip() {
        let directory = tempfile::TempDir::new().unwrap();
        let create = || SystemDisk.create(&directory.path().join("incoming")).unwrap();
        let mut incoming = Incoming::default();
        let add = |incoming: &mut Incoming, offset, part: &[u8], last| {
            let file = incoming.place(offset, part.len())?;
            write(&*file, part, offset).unwrap();
            incoming.add(&file, part, last)
        };
        incoming.has_entries_to(7);
        assert!(add(&mut incoming, 0, b"ab", false).is_err(), "none has begun");
        incoming.begin(create());
        assert!(add(&mut incoming, 0, b"ab", false).unwrap().is_none());
        assert!(add(&mut incoming, 3, b"d", true).is_err());
        let before = incoming.place(2, 1).unwrap();
        incoming.begin(create());
        assert!(incoming.add(&before, b"c", true).is_err(), "it belongs to the one before");
        assert_eq!(incoming.entries_to(), 7);
        assert!(add(&mut incoming, 0, b"ab", false).unwrap().is_none());
        let whole = add(&mut incoming, 2, b"c", true).unwrap().unwrap();
        assert_eq!((whole.length(), whole.read(0, 9).unwrap()), (3, "abc".into()));
    }

    /// As a snapshot it would get a checksum that is right, and nobody would ever find that damage.
    #[test]
    fn a_state_that_was_damaged_since_it_came_in_is_not_written_as_a_snapshot() {
        let directory = tempfile::TempDir::new().unwrap();
        let mut incoming = Incoming::default();
        // Each has a checksum of its own.
        for _ in 0..2 {
            let file = SystemDisk.create(&directory.path().join("incoming")).unwrap();
            incoming.begin(file.clone());
            write(&*file, b"abc", 0).unwrap();
            incoming.add(&file, b"ab", false).unwrap();
            let whole = incoming.add(&file, b"c", true).unwrap().unwrap();
            assert_eq!(in_memory(&whole).unwrap(), "abc");
            write(&*file, b"c", 1).unwrap();
            assert!(in_memory(&whole).is_err());
        }
    }
}
