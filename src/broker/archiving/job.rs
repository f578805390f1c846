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

/// Jobs that are remembered.
const MOST_JOBS: usize = 4096;
/// How long a job is wanted after it was asked for. Who makes a backup asks several times a second, and waits five for an answer.
const WANTED_FOR: Duration = Duration::from_secs(15);

/// What a backup wants of a shard. No shard is asked for one before all have done the one before:
/// docs/decisions/0055-what-is-passed-on-during-a-backup.md.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum BackupStep {
    /// A base, with a cut that can be restored by itself. An earlier version knows no other step: it names none, which is this
    /// one, and answers each of them as this one.
    Base,
    /// A cut as of now. It need not be archived yet.
    Cut,
    /// How far the log goes now, once it is archived from behind this base up to there.
    End { base: String },
}

/// How far a shard is in a step of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ShardBackup {
    /// It is being made, or waits for others. The number changes as long as any of them gets on; 0 where none did yet.
    Running { progress: u64 },
    /// It is in the archive.
    Done { base: String, upto: u64, digest: String, bytes: u64 },
    /// It was given up.
    Failed { reason: String },
    /// The cut is behind this entry.
    Cut { upto: u64, digest: String },
    /// All is archived up to this entry.
    Ended { last: u64 },
    /// The log behind the base has a gap: to ask again does not help.
    Broken,
}

impl ShardBackup {
    /// The cut once the step is done, which may go on with that of the step before; and bytes of a base. None for an
    /// end before that cut, which may not be archived then.
    pub(crate) fn cut(&self, group: u32, before: Option<&ShardCut>) -> Option<(ShardCut, u64)> {
        match self.clone() {
            Self::Done { base, upto, digest, bytes } => {
                Some((ShardCut { group, base, upto, digest, published_upto: None }, bytes))
            }
            Self::Cut { upto, digest } => Some((ShardCut { upto, digest, ..before?.clone() }, 0)),
            Self::Ended { last } => {
                let before = before.filter(|before| before.upto <= last)?;
                let published_upto = (last > before.upto && group != CATALOGUE_GROUP).then_some(last);
                Some((ShardCut { published_upto, ..before.clone() }, 0))
            }
            Self::Running { .. } | Self::Failed { .. } | Self::Broken => None,
        }
    }
}

/// One, as it is now.
struct Job {
    state: ShardBackup,
    /// When it was asked for last.
    asked_at: Instant,
}

/// Backup, shard and step.
type Key = (String, u32, BackupStep);

/// What this node makes, or made, for backups.
pub(crate) struct Jobs {
    known: Mutex<BTreeMap<Key, Arc<Mutex<Job>>>>,
    /// One at a time: clients are served meanwhile.
    pub(super) turn: Arc<Semaphore>,
    /// The same for cuts. They wait for no base: what is published meanwhile is restored as if none of it was settled.
    cuts: Arc<Semaphore>,
}

impl Default for Jobs {
    fn default() -> Self {
        Self { known: Mutex::default(), turn: Arc::new(Semaphore::new(1)), cuts: Arc::new(Semaphore::new(1)) }
    }
}

impl Jobs {
    /// What a backup is called here. One of the same name that was made before, and removed, is another one; and the oldest is the
    /// first in order, as what was made for that is forgotten first.
    pub(crate) fn name_of(backup: &str, began_at: u64) -> String {
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::BackupOfOldCuts.is_set() {
            return String::new();
        }
        format!("{began_at:020} {backup}")
    }

    /// How far a shard is in a step of a backup, which is begun where it is not, or was given up before.
    pub(crate) fn ask<M: Machine>(
        &self,
        backup: &str,
        step: BackupStep,
        group: &Arc<Group<M>>,
        archiver: &Arc<Archiver>,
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
                BackupStep::End { base } => match archiver.end_for_backup(&group, &base).await {
                    Err(ArchivingError::Broken(_)) => Ok(ShardBackup::Broken),
                    ended => ended.map(|last| ShardBackup::Ended { last }),
                },
            };
            lock(&job).state = made.unwrap_or_else(|error| ShardBackup::Failed { reason: error.to_string() });
        });
        begun
    }
}

/// Waits for the turn of a job, and gives the job up where nobody asks for it any more by then: no leader is told that a backup was
/// given up or removed. Who does ask again has it begun anew.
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
