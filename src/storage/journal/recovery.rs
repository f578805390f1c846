//! Recovery on open: visits all segments, truncates a torn tail, and fails on any other damage.

use std::{io, path::Path};

use crate::{
    Disk, OpenError, beginning,
    format::SEGMENT_HEADER_BYTES,
    index::{self, Index},
    journal::FIRST_SEGMENT,
    layout::{self, Entry},
    segment::{Contents, SegmentFile, Visit},
};

/// Bytes that are copied or zeroed at a time.
const CHUNK: u64 = 1 << 20;

/// What was found in a directory.
#[derive(Debug, Default)]
pub(crate) struct Recovered {
    /// Each with its records, the oldest first.
    pub(crate) segments: Vec<(SegmentFile, Contents)>,
    /// Numbers of the spare files.
    pub(crate) spares: Vec<u64>,
}

/// The segments, spares and indexes that a directory has, by number.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub(crate) segments: Vec<u64>,
    pub(crate) spares: Vec<u64>,
    pub(crate) indexes: Vec<u64>,
    pub(crate) unfinished_indexes: Vec<u64>,
    /// The segments that start markers name: at most one, unless a crash left more.
    pub(crate) beginnings: Vec<u64>,
}

impl Listing {
    pub(crate) fn read(disk: &dyn Disk, directory: &Path) -> Result<Self, OpenError> {
        let names = disk.list(directory).map_err(|source| failed("list", directory, source))?;
        let mut listing = Self::default();
        for name in names {
            match layout::entry(&name) {
                Entry::Segment(number) => listing.segments.push(number),
                Entry::Index(number) => listing.indexes.push(number),
                Entry::UnfinishedIndex(number) => listing.unfinished_indexes.push(number),
                Entry::Spare(number) => listing.spares.push(number),
                Entry::Beginning(number) => listing.beginnings.push(number),
                Entry::Other => {}
            }
        }
        listing.segments.sort_unstable();
        listing.spares.sort_unstable();
        Ok(listing)
    }

    /// Returns the first number of each range of missing segments, before the oldest segment or between two others.
    pub(crate) fn gaps(&self) -> impl Iterator<Item = u64> {
        let pairs = self.segments.iter().zip(self.segments.iter().skip(1));
        let between = pairs
            .map(|(one, next)| (one + 1, *next))
            .filter(|(expected, next)| expected != next)
            .map(|(expected, _)| expected);
        let first = self.beginnings.iter().copied().max();
        let before = first.filter(|first| self.segments.first().is_some_and(|oldest| first < oldest));
        before.into_iter().chain(between)
    }
}

/// Returns whether a journal was created in `directory`. A journal always has a segment there until it is moved away.
///
/// # Errors
///
/// The directory exists but cannot be read.
pub fn is_journal(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    match disk.list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        names => Ok(names?.iter().any(|name| matches!(layout::entry(name), Entry::Segment(_)))),
    }
}

/// Reads the indexes of the sealed segments, scans the last segment and those without an index, and prepares the tail
/// for appends. Writes nothing until all segments have been visited.
pub(crate) fn recover(disk: &dyn Disk, directory: &Path, visit: &mut Visit<'_>) -> Result<Recovered, OpenError> {
    let mut listing = Listing::read(disk, directory)?;
    if let Some(segment) = listing.gaps().next() {
        return Err(OpenError::Missing { segment, path: layout::segment_path(directory, segment) });
    }
    // Read all headers first: each gives the end of the previous segment, and a foreign file is detected before it is
    // used.
    let files = listing
        .segments
        .iter()
        .map(|number| SegmentFile::open(disk, directory, *number))
        .collect::<Result<Vec<_>, _>>()?;
    let mut segments = Vec::with_capacity(files.len());
    let ends: Vec<_> = files.iter().skip(1).map(|next| Some(next.previous_end)).chain([None]).collect();
    for (file, end) in files.into_iter().zip(ends) {
        let contents = match end {
            Some(end) => match Index::read(disk, directory, &file, end) {
                Ok(index) => index.visit(file.number, visit)?,
                Err(unusable) => {
                    unusable.log(file.number);
                    file.visit_sealed(end, visit)?
                }
            },
            None => file.visit_last(visit)?,
        };
        segments.push((file, contents));
    }
    if let Some((file, contents)) = segments.last() {
        mend_tail(file, contents).map_err(|source| failed("write", &file.path, source))?;
    }
    // A crash may leave the index of a deleted segment, or a partly written index.
    let orphans = listing.indexes.iter().filter(|index| listing.segments.binary_search(index).is_err());
    let removed = orphans.map(|orphan| index::remove(disk, directory, *orphan));
    let unfinished = listing.unfinished_indexes.iter().map(|index| index::remove_unfinished(disk, directory, *index));
    for outcome in removed.chain(unfinished) {
        outcome.map_err(|source| failed("remove an index from", directory, source))?;
    }
    // A new journal restarts the segment numbers. A spare left by an earlier journal may hold records of its segment 1,
    // which would be mistaken for records of the new one.
    if segments.is_empty() {
        for spare in listing.spares.drain(..) {
            let path = layout::spare_path(directory, spare);
            disk.remove(&path).map_err(|source| failed("remove", &path, source))?;
        }
    }
    // Do this even if the marker names a later segment: dead segments that survived a crash are live again.
    let first = listing.segments.first().copied().unwrap_or(FIRST_SEGMENT);
    beginning::note(disk, directory, &listing.beginnings, first)
        .map_err(|source| failed("note where the journal begins in", directory, source))?;
    // Make the renames of a killed process durable before anything depends on them.
    disk.sync_directory(directory).map_err(|source| failed("sync", directory, source))?;
    Ok(Recovered { segments, spares: listing.spares })
}

/// Makes the recovered tail durable, and erases the remains that must not be read later.
///
/// The last batch may never have been synced: the process was killed first, or the sync failed and the kernel may
/// consider its pages clean. Its records are now reported to the owner, so it is rewritten and synced. The remains of a
/// torn batch are zeroed, so that a record appended in front of them cannot make them part of the journal.
fn mend_tail(file: &SegmentFile, contents: &Contents) -> io::Result<()> {
    let mut offset = contents.last_batch.max(SEGMENT_HEADER_BYTES);
    let mut chunk = Vec::new();
    while offset < contents.end {
        let length = CHUNK.min(contents.end - offset);
        chunk.resize(length as usize, 0);
        file.file.read_at(&mut chunk, offset)?;
        file.file.write_at(&chunk, offset)?;
        offset += length;
    }
    if contents.remains_end > contents.end {
        tracing::warn!(
            segment = file.number,
            offset = contents.end,
            bytes = contents.remains_end - contents.end,
            "cut a torn tail off the journal; none of it was acknowledged"
        );
        zero(file, contents.end, contents.remains_end)?;
    }
    file.file.sync_data()
}

/// Writes zeros over this part of a segment.
pub(crate) fn zero(file: &SegmentFile, from: u64, to: u64) -> io::Result<()> {
    let mut offset = from;
    while offset < to {
        let length = CHUNK.min(to - offset);
        file.file.write_at(&vec![0; length as usize], offset)?;
        offset += length;
    }
    Ok(())
}

/// Returns the error for a failed disk operation.
pub(crate) fn failed(action: &'static str, path: &Path, source: io::Error) -> OpenError {
    OpenError::Disk { action, path: path.to_owned(), source }
}
