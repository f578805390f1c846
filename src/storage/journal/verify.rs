//! Verifies a journal that no node has open, without modifying it.

use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::{
    Disk, OpenError, RecordHead,
    index::{self, Builder, Unusable},
    journal,
    layout::{index_path, segment_path},
    recovery::Listing,
    segment::{Contents, SegmentFile},
};

/// What was found in a journal's directory.
#[derive(Debug)]
pub struct Report {
    /// The segments that could be read, the oldest first.
    pub segments: Vec<SegmentReport>,
    /// Their indexes, if any.
    pub indexes: Vec<IndexReport>,
    /// The problems found, each with its file and offset in its message. Empty for a journal that would open.
    pub problems: Vec<OpenError>,
    /// The torn batch that opening would truncate, if any. It does not count as damage.
    pub torn_tail: Option<TornTail>,
}

/// What is in one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentReport {
    /// Its number.
    pub segment: u64,
    /// Its file.
    pub path: PathBuf,
    /// The number of consecutive valid records from its start.
    pub records: u64,
    /// Where the last of them ends, in bytes.
    pub end: u64,
}

/// The index of one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexReport {
    /// Its file.
    pub path: PathBuf,
    /// The number of records in its segment.
    pub records: u64,
    /// Its size in bytes.
    pub bytes: u64,
}

/// What a crash left of a batch that was never acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornTail {
    /// The file.
    pub path: PathBuf,
    /// Where it begins.
    pub offset: u64,
    /// Where it ends.
    pub end: u64,
}

/// Scans all segments, including those after a damaged one.
///
/// # Errors
///
/// [`OpenError::Locked`] if the journal is in use, [`OpenError::Disk`] if the directory cannot be read. All other
/// problems are in the report.
pub fn verify(disk: &dyn Disk, directory: &Path) -> Result<Report, OpenError> {
    verify_and_report(disk, directory, &mut |_| ())
}

/// Like `verify`, and calls `tell` for each valid record in write order. If no segment is damaged or missing, these are
/// the records that opening reports.
///
/// # Errors
///
/// As [`fn@verify`].
pub fn verify_and_report(
    disk: &dyn Disk,
    directory: &Path,
    tell: &mut dyn FnMut(RecordHead<'_>),
) -> Result<Report, OpenError> {
    let listing = Listing::read(disk, directory)?;
    let _lock = journal::lock(disk, directory)?;
    let mut report = Report { segments: Vec::new(), indexes: Vec::new(), problems: Vec::new(), torn_tail: None };
    let verifier = Verifier { disk, directory };
    report
        .problems
        .extend(listing.gaps().map(|segment| OpenError::Missing { segment, path: segment_path(directory, segment) }));
    let mut files = Vec::new();
    for number in &listing.segments {
        match SegmentFile::open(disk, directory, *number) {
            Ok(file) => files.push(file),
            Err(problem) => report.problems.push(problem),
        }
    }
    let last = listing.segments.last();
    for file in &files {
        let next = files.iter().find(|next| next.number.checked_sub(1) == Some(file.number));
        verifier.look_at(file, next.map(|next| next.previous_end), last == Some(&file.number), tell, &mut report);
    }
    Ok(report)
}

struct Verifier<'a> {
    disk: &'a dyn Disk,
    directory: &'a Path,
}

impl Verifier<'_> {
    /// Verifies one segment. Its `end` is unknown if the next segment cannot be read.
    fn look_at(
        &self,
        file: &SegmentFile,
        end: Option<u64>,
        is_last: bool,
        tell: &mut dyn FnMut(RecordHead<'_>),
        report: &mut Report,
    ) {
        let mut seen = Contents::NOTHING;
        let mut builder = Builder::new();
        let visit = &mut |head: RecordHead<'_>| {
            seen.records += 1;
            seen.end = head.position.end();
            builder.push(&head);
            tell(head);
            Ok(())
        };
        let contents = match end {
            Some(end) => file.visit_sealed(end, visit),
            None => file.visit_last(visit),
        };
        let is_whole = contents.is_ok();
        match contents {
            Ok(contents) if is_last && contents.remains_end > contents.end => {
                let Contents { end: offset, remains_end: end, .. } = contents;
                report.torn_tail = Some(TornTail { path: file.path.clone(), offset, end });
            }
            Ok(_) => {}
            Err(problem) => report.problems.push(problem),
        }
        let SegmentFile { number: segment, path, .. } = file.clone();
        report.segments.push(SegmentReport { segment, path, records: seen.records, end: seen.end });
        // Skip the index of a damaged segment: it describes the contents before the damage.
        if let Some(end) = end.filter(|_| is_whole) {
            match builder.finish(file, end) {
                Ok(Some(bytes)) => self.look_at_index(file, seen.records, &bytes, report),
                Ok(None) => {}
                Err(source) => report.problems.push(file.unreadable(source)),
            }
        }
    }

    /// Checks that a segment's index equals `expected`, which was built from the segment, byte for byte.
    fn look_at_index(&self, segment: &SegmentFile, records: u64, expected: &[u8], report: &mut Report) {
        let path = index_path(self.directory, segment.number);
        let bytes = match index::file(self.disk, self.directory, segment.number) {
            Ok(bytes) => bytes,
            Err(Unusable::Missing) => return,
            Err(Unusable::Disk(source)) => {
                return report.problems.push(OpenError::Disk { action: "read", path, source });
            }
            Err(_) => Bytes::new(),
        };
        let differs = bytes.iter().zip(expected).position(|(found, expected)| found != expected);
        let differs = differs.or_else(|| (bytes.len() != expected.len()).then_some(bytes.len().min(expected.len())));
        if let Some(offset) = differs {
            report.problems.push(OpenError::Index {
                segment: segment.number,
                offset: offset as u64,
                path: path.clone(),
            });
        }
        report.indexes.push(IndexReport { path, records, bytes: bytes.len() as u64 });
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::{SystemDisk, format::SegmentHeader, segment_pool::Spare};

    #[test]
    fn a_segment_with_the_highest_number_is_looked_at_as_any_other() {
        const BYTES: u64 = 4096;
        let directory = TempDir::new().unwrap();
        let path = directory.path().join("spare-1");
        let file = SystemDisk.create(&path).unwrap();
        file.allocate(BYTES).unwrap();
        let header = SegmentHeader::new(u64::MAX, BYTES, 0);
        SegmentFile::make(&SystemDisk, directory.path(), &Spare { path, file }, header).unwrap();
        let report = verify(&SystemDisk, directory.path()).unwrap();
        assert_eq!((report.segments.len(), report.problems.len()), (1, 0));
    }
}
