//! A shard's part in a backup, made by the node that leads the shard.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_archive::ShardCut;
use ferrymq_replication::{Group, Machine, task};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::Instant,
};

use super::{Archiver, ArchivingError};
use crate::metadata::CATALOGUE_GROUP;

/// The maximum number of remembered jobs.
const MOST_JOBS: usize = 4096;
/// How long a job stays wanted after the last request. The coordinator polls several times a second, with a timeout of
/// five seconds.
const WANTED_FOR: Duration = Duration::from_secs(15);

/// A step that a backup requests from a shard. No step starts until all shards have finished the previous one:
/// docs/decisions/0055-what-is-passed-on-during-a-backup.md.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum BackupStep {
    /// A base, with a cut that can be restored by itself. Earlier versions know only this step: their requests name
    /// none, which means this one, and they treat every request as this one.
    Base,
    /// A cut as of now. It need not be archived yet.
    Cut,
    /// The current end of the log, reported once everything from `base` to there is archived. It is taken after the shard's
    /// outbound messages have arrived.
    End { base: String },
    /// The same again, taken at once: docs/decisions/0064-transactions.md. It is requested only from level 9 on.
    SecondEnd { base: String },
}

/// A shard's progress in a backup step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ShardBackup {
    /// The step is running, or waits for other jobs. `progress` changes while any of them advances; 0 if none has yet.
    Running { progress: u64 },
    /// It is in the archive.
    Done { base: String, upto: u64, digest: String, bytes: u64 },
    /// It was given up.
    Failed { reason: String },
    /// The cut is after entry `upto`.
    Cut { upto: u64, digest: String },
    /// All is archived up to this entry.
    Ended { last: u64 },
    /// The log after the base has a gap, so retrying does not help.
    Broken,
}

impl ShardBackup {
    /// If the step is done, returns the cut, which may build on the previous step's cut `before`, and the bytes of a
    /// base. Returns `None` for an end before that cut, because the cut might then not be archived.
    pub(crate) fn cut(&self, group: u32, before: Option<&ShardCut>) -> Option<(ShardCut, u64)> {
        match self.clone() {
            Self::Done { base, upto, digest, bytes } => {
                Some((ShardCut { group, base, upto, digest, published_upto: None, forwarded_upto: None }, bytes))
            }
            Self::Cut { upto, digest } => Some((ShardCut { upto, digest, ..before?.clone() }, 0)),
            Self::Ended { last } => {
                let before = before.filter(|before| before.last() <= last)?;
                let published_upto = (last > before.upto && group != CATALOGUE_GROUP).then_some(last);
                Some((ShardCut { published_upto, ..before.clone() }, 0))
            }
            Self::Running { .. } | Self::Failed { .. } | Self::Broken => None,
        }
    }
}

/// The current state of a job.
struct Job {
    state: ShardBackup,
    /// When it was last requested.
    asked_at: Instant,
}

/// Backup, shard and step.
type Key = (String, u32, BackupStep);

/// This node's running and finished backup jobs.
pub(crate) struct Jobs {
    known: Mutex<BTreeMap<Key, Arc<Mutex<Job>>>>,
    /// Allows one base at a time, because clients are served meanwhile.
    pub(super) turn: Arc<Semaphore>,
    /// The same for cuts. They do not wait for bases, because messages published meanwhile are restored as if none was
    /// settled.
    cuts: Arc<Semaphore>,
}

impl Default for Jobs {
    fn default() -> Self {
        Self { known: Mutex::default(), turn: Arc::new(Semaphore::new(1)), cuts: Arc::new(Semaphore::new(1)) }
    }
}

impl Jobs {
    /// Returns a backup's job name. It differs from that of an earlier, removed backup with the same name. The oldest
    /// backup sorts first, so that its jobs are forgotten first.
    pub(crate) fn name_of(backup: &str, began_at: u64) -> String {
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::BackupOfOldCuts.is_set() {
            return String::new();
        }
        format!("{began_at:020} {backup}")
    }

    /// Returns a shard's progress in a backup step. Starts the step if it is new, or has failed earlier. A first end is taken only
    /// after `before_end`.
    pub(crate) fn ask<M: Machine>(
        &self,
        backup: &str,
        step: BackupStep,
        group: &Arc<Group<M>>,
        archiver: &Arc<Archiver>,
        before_end: impl Future<Output = ()> + Send + 'static,
    ) -> ShardBackup {
        let key = (backup.to_owned(), group.id(), step.clone());
        let mut known = lock(&self.known);
        if let Some(job) = known.get(&key) {
            lock(job).asked_at = Instant::now();
            let now = lock(job).state.clone();
            return match now {
                ShardBackup::Running { .. } => ShardBackup::Running { progress: archiver.progress() },
                ShardBackup::Failed { .. } => {
                    known.remove(&key);
                    now
                }
                _ => now,
            };
        }
        if known.len() >= MOST_JOBS {
            known.pop_first();
        }
        let begun = ShardBackup::Running { progress: 0 };
        let job = Arc::new(Mutex::new(Job { state: begun.clone(), asked_at: Instant::now() }));
        known.insert(key, job.clone());
        drop(known);
        let (group, archiver) = (group.clone(), archiver.clone());
        let (turn, cuts) = (self.turn.clone(), self.cuts.clone());
        task::spawn(async move {
            let made = match step {
                BackupStep::Base => {
                    let Some(_turn) = turn_of(&job, &turn).await else { return };
                    let made = archiver.base_for_backup(&group, |_| archiver.gets_on()).await;
                    made.map(|(base, upto, digest)| ShardBackup::Done {
                        upto,
                        digest,
                        bytes: base.bytes,
                        base: base.id,
                    })
                }
                BackupStep::Cut => {
                    let Some(_turn) = turn_of(&job, &cuts).await else { return };
                    archiver.cut_now(&group).await.map(|(upto, digest)| ShardBackup::Cut { upto, digest })
                }
                BackupStep::End { base } => end(&archiver, &group, &base, before_end).await,
                BackupStep::SecondEnd { base } => end(&archiver, &group, &base, async {}).await,
            };
            lock(&job).state = made.unwrap_or_else(|error| ShardBackup::Failed { reason: error.to_string() });
        });
        begun
    }
}

/// Takes the end of a shard's log after `before`, which sees all that was committed when it was requested.
async fn end<M: Machine>(
    archiver: &Archiver,
    group: &Group<M>,
    base: &str,
    before: impl Future<Output = ()>,
) -> Result<ShardBackup, ArchivingError> {
    archiver.catch_up(group).await?;
    before.await;
    match archiver.end_for_backup(group, base).await {
        Err(ArchivingError::Broken(_)) => Ok(ShardBackup::Broken),
        ended => ended.map(|last| ShardBackup::Ended { last }),
    }
}

/// Waits for a job's turn, and fails the job if nobody polls it any more by then: leaders are not notified when a
/// backup is abandoned or removed. Asking again restarts it.
async fn turn_of<'a>(job: &Mutex<Job>, turns: &'a Semaphore) -> Option<SemaphorePermit<'a>> {
    let turn = turns.acquire().await.ok()?;
    let mut job = lock(job);
    if job.asked_at.elapsed() < WANTED_FOR {
        return Some(turn);
    }
    job.state = ShardBackup::Failed { reason: "its leader was not asked for it while it waited".to_owned() };
    None
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Else one that is made by hand, and whose name comes before the others', is begun again and again once there are many.
    #[test]
    fn what_was_made_for_the_oldest_backup_is_the_first_that_is_forgotten() {
        assert!(Jobs::name_of("nightly", 999) < Jobs::name_of("by-hand", 1000));
    }
}
