//! Reads and checks archive objects, one or two at a time.

use std::time::{Duration, Instant};

use ferrymq_archive::{Archive, ArchiveError, Base, LogPart};
use futures::{StreamExt as _, stream};

use super::{
    findings::{Finding, Kind},
    joined::{Break, Gaps, Joined},
};

/// Objects that are read ahead.
const AHEAD: usize = 2;
/// The interval between progress lines.
const TELL_EVERY: Duration = Duration::from_secs(3);

/// Counts the objects read and collects their problems.
pub(super) struct Checker {
    pub(super) archive: Archive,
    pub(super) findings: Vec<Finding>,
    /// Objects that were read.
    pub(super) objects: u64,
    /// Bytes of their content.
    pub(super) bytes: u64,
    told_at: Instant,
}

impl Checker {
    pub(super) fn new(archive: Archive) -> Self {
        Self { archive, findings: Vec::new(), objects: 0, bytes: 0, told_at: Instant::now() }
    }

    /// Returns the content from `read`, or records a finding about `object`.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`] if the archive is inaccessible.
    pub(super) fn keep<T>(
        &mut self,
        object: &str,
        read: Result<T, ArchiveError>,
        bytes: impl FnOnce(&T) -> usize,
    ) -> Result<Option<T>, ArchiveError> {
        self.objects += 1;
        if self.told_at.elapsed() >= TELL_EVERY {
            eprintln!("verify: {} objects, {:.1} MB so far; at {object}", self.objects, self.bytes as f64 / 1e6);
            self.told_at = Instant::now();
        }
        match read {
            Ok(content) => {
                self.bytes += bytes(&content) as u64;
                Ok(Some(content))
            }
            Err(error) => {
                self.findings.push(Finding::of(object, error)?);
                Ok(None)
            }
        }
    }

    /// Returns the listing. If it contains another program's object, records a finding and returns `None`.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`] if the archive is inaccessible.
    pub(super) fn listed<T>(&mut self, listed: Result<T, ArchiveError>) -> Result<Option<T>, ArchiveError> {
        match listed {
            Ok(listed) => Ok(Some(listed)),
            Err(error) => {
                self.findings.push(Finding::of("", error)?);
                Ok(None)
            }
        }
    }

    /// Checks a base and all of its parts.
    pub(super) async fn base(&mut self, group: u32, id: &str) -> Result<Option<Base>, ArchiveError> {
        let archive = self.archive.clone();
        let name = archive.name_of_base(group, id);
        let Some(base) = self.keep(&name, archive.base(group, id).await, |_| 0)? else { return Ok(None) };
        let before = (self.findings.len(), self.bytes);
        self.parts(&base).await?;
        let bytes = self.bytes - before.1;
        if before.0 == self.findings.len() && bytes != base.bytes {
            let why = format!("its parts have {bytes} bytes together, and should have {}", base.bytes);
            self.findings.push(Finding { kind: Kind::Damaged, object: name, why });
        }
        Ok(Some(base))
    }

    async fn parts(&mut self, base: &Base) -> Result<(), ArchiveError> {
        let archive = &self.archive.clone();
        let read = |number| async move {
            let bytes = if number < base.entry_parts {
                let entries = archive.base_entries(base, number).await;
                entries.map(|entries| entries.iter().map(|(_, record)| record.len()).sum())
            } else {
                archive.base_state(base, number).await.map(|part| part.len())
            };
            (number, bytes)
        };
        let numbers = 0..base.entry_parts.saturating_add(base.state_parts);
        let mut parts = std::pin::pin!(stream::iter(numbers).map(read).buffered(AHEAD));
        while let Some((number, bytes)) = parts.next().await {
            self.keep(&archive.name_of_base_part(base.group, &base.id, number), bytes, |bytes: &usize| *bytes)?;
        }
        Ok(())
    }

    /// Checks the parts of a shard's log that begin at the indexes `firsts`. If `next` is set, the log must be present
    /// from that entry on. Returns the index after the last entry, or `None` if the last part could not be read.
    pub(super) async fn log(
        &mut self,
        group: u32,
        firsts: &[u64],
        next: Option<u64>,
        gaps: &Gaps,
    ) -> Result<Option<u64>, ArchiveError> {
        let archive = self.archive.clone();
        let mut joined = Joined::new(next);
        let read = |first| {
            let archive = &archive;
            async move { (first, archive.log_part(group, first).await) }
        };
        let mut parts = Box::pin(stream::iter(firsts.iter().copied()).map(read).buffered(AHEAD));
        for (at, listed) in firsts.iter().copied().enumerate() {
            if lacking(&joined, gaps, listed).is_some() {
                // Drop the read-aheads, which would otherwise hold their permits for a directory destination meanwhile.
                let rest = firsts.get(at..).unwrap_or_default();
                parts = Box::pin(stream::iter(rest.iter().copied()).map(read).buffered(AHEAD));
            }
            while let Some(first) = lacking(&joined, gaps, listed) {
                let Some(part) = archive.unlisted_log_part(group, first).await.transpose() else { break };
                self.join(group, first, part, &mut joined, gaps)?;
            }
            let Some((first, part)) = parts.next().await else { break };
            self.join(group, first, part, &mut joined, gaps)?;
        }
        Ok(joined.next())
    }

    /// Advances past a log part. Records a finding if it is faulty or entries are missing before it.
    fn join(
        &mut self,
        group: u32,
        first: u64,
        read: Result<LogPart, ArchiveError>,
        joined: &mut Joined,
        gaps: &Gaps,
    ) -> Result<(), ArchiveError> {
        let name = self.archive.name_of_log(group, first);
        let size = |part: &LogPart| part.entries.iter().map(LogPart::bytes_of).sum();
        let Some(part) = self.keep(&name, read, size)? else {
            joined.pass_over();
            return Ok(());
        };
        match joined.take(&part) {
            None => {}
            Some(Break::Hole { from, before }) if gaps.cover(from, before) => {}
            Some(Break::Hole { from, before }) => self.hole(group, from, before),
            Some(Break::Terms { before, said }) => {
                let why = format!("it goes on behind an entry of term {said}, and the one before it is of {before}");
                self.findings.push(Finding { kind: Kind::Damaged, object: name, why });
            }
        }
        Ok(())
    }

    /// Records that the log entries `from..before` are missing.
    pub(super) fn hole(&mut self, group: u32, from: u64, before: u64) {
        let why = format!("entries {from} to {} of the log of shard {group} are nowhere", before.saturating_sub(1));
        self.findings.push(Finding::missing(&self.archive.name_of_log(group, from), why));
    }
}

/// Returns the next expected index if it is below `listed`, the start of the next listed part.
fn lacking(joined: &Joined, gaps: &Gaps, listed: u64) -> Option<u64> {
    joined.next().map(|next| gaps.behind(next)).filter(|next| *next < listed)
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{ArchiveLocation, Destination, Entry, Gap};

    use super::*;

    /// A folder is read in no order: of the parts that are written meanwhile, its list has any.
    #[tokio::test]
    async fn parts_that_a_list_has_passed_over_are_read_and_only_those_that_are_not_there_are_missing() {
        let directory = tempfile::tempdir().unwrap();
        let destination = Destination::open(ArchiveLocation::Directory { path: directory.path().to_owned() }).unwrap();
        let archive = Archive::new(destination, "shop/orders/1", None);
        for first in [0, 2, 4, 6, 20, 22, 24, 28] {
            let entries = vec![Entry { term: 1, time: 1, command: None }; 2];
            archive.put_log(LogPart { group: 1, first, term_before: 1, entries }).await.unwrap();
        }
        let gaps = Gaps::of(&[Base::stand_in(1, (1, 19), Gap { from: 8, complete_until: 1 }, 2)]);
        let mut checker = Checker::new(archive.clone());
        assert_eq!(checker.log(1, &[0, 6, 22, 28], Some(0), &gaps).await.unwrap(), Some(30));
        let why = "entries 26 to 27 of the log of shard 1 are nowhere".to_owned();
        assert_eq!(checker.findings, [Finding::missing(&archive.name_of_log(1, 26), why)]);
        assert_eq!(checker.objects, 8);
    }
}
