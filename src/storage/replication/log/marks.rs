//! The small records of a log: the vote, and the marks that say what was purged or forgotten.

use std::io;

use bytes::BytesMut;
use ferrymq_journal::{AppendError, Record};
use ferrymq_wire::Write;

use super::{GroupLog, told};
use crate::{
    codec,
    log_index::{FORGET, FORGOTTEN, LogIndex, OldMarks, PURGE, VOTE},
    types::{LogId, Vote, log_id},
};

impl GroupLog {
    /// Rewrites the vote and marks if they are in segments before `segment`, so that they do not pin those segments.
    pub(crate) fn refresh(&self, segment: u64) -> io::Result<()> {
        // Hold the lock throughout: the old vote must not be written after a concurrent new one.
        let mut index = self.index();
        let OldMarks { vote, purged, forgotten } = index.old_marks(segment);
        if let Some(vote) = vote {
            self.write_vote(&mut index, vote, |_| ())?;
        }
        if let Some(purged) = purged {
            self.write_purge(&mut index, purged, |_| ())?;
        }
        if let Some(forgotten) = forgotten {
            let position = self.write(self.mark(FORGOTTEN, forgotten), |_| ())?;
            self.release_after(position, index.marked_forgotten(forgotten, position));
        }
        Ok(())
    }

    /// Builds a mark record that covers the log up to `upto`.
    fn mark(&self, kind: u8, upto: LogId) -> Record {
        let mut payload = BytesMut::with_capacity(8);
        payload.write_u64(upto.leader_id.term);
        self.record(kind, upto.index, payload.freeze())
    }

    /// Forgets everything except the vote and the last log id. Nobody may use the log meanwhile.
    pub(crate) async fn forget(&self) -> io::Result<()> {
        let (tell, told) = told();
        let (last, mark) = {
            let mut index = self.index();
            let last = index.last().max(index.forgotten()).unwrap_or(log_id(0, 0));
            // Close the log now, so that nothing is written after the mark: see `begin_after`.
            index.end();
            (last, self.write(self.mark(FORGET, last), tell)?)
        };
        self.synced(told).await?;
        // Release only now: the forgotten records still count until the mark is durable.
        let dead = {
            let mut index = self.index();
            let dead = index.forget(last, mark);
            index.release_forgotten(|position| self.journal.release(position));
            index.end();
            dead
        };
        self.release(dead);
        Ok(())
    }

    /// Forgets the entries received for a snapshot, in a log that has nothing else and stays in use. Returns a future
    /// that waits until this is durable. Releasing them is not enough: recovery would find them again, and mistake them
    /// for the entries that have taken their indexes since.
    pub(crate) fn forget_kept(&self) -> io::Result<impl Future<Output = io::Result<()>>> {
        let (tell, told) = told();
        {
            let mut index = self.index();
            index.in_use()?;
            if index.last().is_some() {
                return Err(io::Error::other("it has a log already"));
            }
            // Release them immediately: no snapshot needs them, and on a full disk the mark may need their space.
            index.sweep(0..=u64::MAX, |_| false, |dead| self.journal.release(dead));
            let last = index.forgotten().unwrap_or(log_id(0, 0));
            let mark = self.write(self.mark(FORGET, last), tell)?;
            self.release_after(mark, index.marked_forgotten(last, mark));
        }
        Ok(self.synced(told))
    }

    pub(super) fn write_vote(
        &self,
        index: &mut LogIndex,
        vote: Vote,
        done: impl FnOnce(Result<(), AppendError>) + Send + 'static,
    ) -> io::Result<()> {
        let mut payload = BytesMut::with_capacity(17);
        codec::put_vote(&mut payload, &vote);
        let position = self.write(self.record(VOTE, 0, payload.freeze()), done)?;
        self.release_after(position, index.voted(vote, position));
        Ok(())
    }

    pub(super) fn write_purge(
        &self,
        index: &mut LogIndex,
        upto: LogId,
        done: impl FnOnce(Result<(), AppendError>) + Send + 'static,
    ) -> io::Result<()> {
        let position = self.write(self.mark(PURGE, upto), done)?;
        let mut dead = index.cut_to(upto, |entry| self.needs(entry));
        // Release most entries immediately: on a full disk the mark may need their space. Until the mark is durable,
        // the last entry records how far the log went.
        let last = dead.pop().map(|(last, _)| last);
        self.release_after(position, last.into_iter().chain(index.marked(position)));
        self.journal.release_each(dead);
        Ok(())
    }

    /// Makes the log start after an installed snapshot. Returns once that is durable.
    pub(crate) async fn begin_after(&self, last: LogId) -> io::Result<()> {
        let (tell, told) = told();
        {
            let mut index = self.index();
            // Openraft's worker continues to install a snapshot after its replica has stopped. With a purge mark after
            // the forget mark, the next start would miss a snapshot and treat all data as damaged.
            index.in_use()?;
            self.write_purge(&mut index, last, tell)?;
        }
        self.synced(told).await
    }
}
