//! A snapshot that comes in by pieces.

use std::{io, sync::Arc};

use ferrymq_journal::DiskFile;

use crate::{
    seal::Checksum,
    state::Saved,
    types::{LogId, Vote},
};

/// The most bytes of a state that are taken from another node; the entries that it needs are not among them.
const MAX_STATE_BYTES: u64 = 64 << 30;

/// A snapshot that comes in by pieces: the entries that its state needs go to the journal at once, the state to a file.
#[derive(Debug, Default)]
pub(crate) struct Incoming {
    file: Option<Arc<dyn DiskFile>>,
    length: u64,
    /// Of what was written to that file. Nothing else tells of a write that the disk lost: the file is never synced.
    checksum: Checksum,
    /// Needed entries up to this one have come in, and are kept until a machine says that it needs them no more. An entry
    /// is the same whichever snapshot it comes with, so that one that follows another goes on from there.
    entries_to: u64,
    /// The leader that began last to send one, and the last entry of that.
    awaited: Option<(Vote, Option<LogId>)>,
}

impl Incoming {
    /// Takes only pieces of the snapshot that began last. Whoever began before this replica was opened counts on entries that
    /// were let go of then: by those that follow them, they would be taken to be here.
    pub(crate) fn admit(&mut self, vote: Vote, last: Option<LogId>, begins: bool) -> Result<(), String> {
        if begins {
            self.awaited = Some((vote, last));
        } else if self.awaited != Some((vote, last)) {
            return Err("a piece is not of the snapshot that has begun to come in".to_owned());
        }
        Ok(())
    }

    /// A state begins, in this empty file.
    pub(crate) fn begin(&mut self, file: Arc<dyn DiskFile>) {
        self.file = Some(file);
        self.length = 0;
        self.checksum = Checksum::default();
    }

    /// The state that goes to this file does not come to its end.
    pub(crate) fn give_up(&mut self, to: &Arc<dyn DiskFile>) {
        drop(self.file.take_if(|file| Arc::ptr_eq(file, to)));
    }

    /// Gives up a state that a leader of an earlier term than this has begun to send, and gives its file.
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

    /// Where a part of the state is to be written: it comes behind those that were taken.
    pub(crate) fn place(&self, offset: u64, length: usize) -> Result<Arc<dyn DiskFile>, String> {
        let end = offset.saturating_add(length as u64);
        let file = self.file.clone().filter(|_| offset == self.length && end <= MAX_STATE_BYTES);
        file.ok_or_else(|| format!("a piece of a snapshot at {offset} does not fit behind {}", self.length))
    }

    /// A part of the state was written to this file; gives the whole of it with the last one.
    pub(crate) fn add(&mut self, to: &Arc<dyn DiskFile>, part: &[u8], last: bool) -> Result<Option<Saved>, String> {
        if !self.file.as_ref().is_some_and(|file| Arc::ptr_eq(file, to)) {
            return Err("another snapshot has begun to come in".to_owned());
        }
        self.length += part.len() as u64;
        self.checksum.add(part);
        Ok(self.file.take_if(|_| last).map(|file| Saved::received(file, self.length, self.checksum.sum())))
    }
}

/// Writes a part where it goes. Blocks for the disk.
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
