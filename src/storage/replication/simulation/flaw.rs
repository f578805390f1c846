//! Deliberately injected bugs.

use std::{cell::Cell, collections::HashMap, io, path::Path};

use ferrymq_journal::Disk;
use openraft::storage::IOFlushed;

use crate::{
    log_index::LogIndex,
    snapshot,
    types::{GroupId, Types},
};

/// Declares the flaws, each with its description and name.
macro_rules! flaws {
    ($($(#[$doc:meta])+ $flaw:ident: $name:literal,)+) => {
        /// A guarantee that is broken on purpose, to prove that the simulation detects it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Flaw {
            $($(#[$doc])+ $flaw,)+
        }

        impl Flaw {
            /// All flaws. Each is detected within the seeds that the tests run.
            pub const ALL: [Self; [$($name),+].len()] = [$(Self::$flaw),+];

            /// Its name, for command lines.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$flaw => $name,)+
                }
            }
        }
    };
}

flaws! {
    /// Entries count as on disk as soon as they are handed to the journal.
    ConfirmBeforeSync: "confirm-before-sync",
    /// A vote counts as on disk without being written.
    ForgetVote: "forget-vote",
    /// A deposed leader keeps delivering messages.
    ServeWhenDeposed: "serve-when-deposed",
    /// An occasional settlement is reported as done but dropped.
    DropSettlement: "drop-settlement",
    /// A snapshot that is damaged counts as one that was never made.
    DamagedSnapshotIsNone: "damaged-snapshot-is-none",
    /// A starting broker does not free space to write its identity.
    StartNeedsRoom: "start-needs-room",
    /// A snapshot is written before the entries it was built from are durable in the journal.
    StateBeforeEntries: "state-before-entries",
    /// An entry counts as freed if its segment is gone, although it was rewritten elsewhere.
    GoneIsFreed: "gone-is-freed",
    /// A replica's old state decides whether the entries received for the next snapshot are needed.
    AskOldState: "ask-old-state",
    /// A change of members that was interrupted between its two steps is not finished.
    JointForEver: "joint-for-ever",
    /// Entries sent to a follower have the same timeout as a heartbeat.
    EntryInAHeartbeat: "entry-in-a-heartbeat",
    /// The catalogue is replicated only to its voters.
    OnlyVotersAreMembers: "only-voters-are-members",
    /// Deliveries that a purge took from consumers still use up their credit.
    PurgeKeepsCredit: "purge-keeps-credit",
    /// An auto-delete queue is deleted shortly after its last consumer left, even if it has a new one by then.
    DeleteWithoutLooking: "delete-without-looking",
    /// A stale copy of the catalogue accepts the declaration of a deleted queue, and publishes to that queue are
    /// confirmed.
    ConfirmIntoDeleted: "confirm-into-deleted",
    /// Logs are stamped and trimmed by their leader's own clock.
    BelieveOwnClock: "believe-own-clock",
    /// Redelivered messages are not marked as such.
    NeverMark: "never-mark",
    /// An auto-delete queue survives if its last consumer disappeared with its broker.
    DesertedStays: "deserted-stays",
    /// A stale copy of the catalogue decides that a message is unroutable.
    UnroutableByOwnCopy: "unroutable-by-own-copy",
    /// A broker that was removed goes on voting in the catalogue.
    RemovedKeepsVote: "removed-keeps-vote",
    /// A leader reuses its cuts from one backup for the next.
    BackupOfOldCuts: "backup-of-old-cuts",
    /// The home of a transaction forgets its decision before the other shards have finished.
    ForgetDecision: "forget-decision",
    /// A request that is sent again is answered without the refusals that it met the first time.
    ForgetResult: "forget-result",
    /// Messages that a shard forwards are routed and sent again without the guard that lets their target take them once.
    RouteTwice: "route-twice",
}

thread_local! {
    static FLAW: Cell<Option<Flaw>> = const { Cell::new(None) };
    static CHANCES: Cell<u32> = const { Cell::new(0) };
}

impl Flaw {
    /// Sets or clears the flaw for this thread.
    pub fn set(flaw: Option<Self>) {
        FLAW.set(flaw);
    }

    /// Returns whether this flaw is set for this thread.
    #[must_use]
    pub fn is_set(self) -> bool {
        FLAW.get() == Some(self)
    }

    /// Returns true once in every `one_in` calls, if this flaw is set for this thread.
    #[must_use]
    pub fn strikes(self, one_in: u32) -> bool {
        self.is_set() && CHANCES.replace(CHANCES.get().wrapping_add(1)).is_multiple_of(one_in)
    }
}

/// The callback for durable entries, unless the flaw has already called it.
pub(crate) enum Flushed {
    Told,
    ToTell(IOFlushed<Types>),
}

/// Reports the entries as durable immediately, if that flaw is set.
pub(crate) fn confirm_early(flushed: IOFlushed<Types>) -> Flushed {
    if Flaw::ConfirmBeforeSync.is_set() {
        flushed.io_completed(Ok(()));
        return Flushed::Told;
    }
    Flushed::ToTell(flushed)
}

impl Flushed {
    pub(crate) fn io_completed(self, result: io::Result<()>) {
        if let Self::ToTell(flushed) = self {
            flushed.io_completed(result);
        }
    }
}

/// Forgets the groups whose snapshots are damaged, if that flaw is set.
pub(crate) fn forget_damaged(disk: &dyn Disk, directory: &Path, groups: &mut HashMap<GroupId, LogIndex>) {
    if !Flaw::DamagedSnapshotIsNone.is_set() {
        return;
    }
    let damaged = |group: &GroupId| snapshot::read(disk, &directory.join(snapshot::name_of(*group))).is_err();
    let damaged: Vec<GroupId> = groups.keys().copied().filter(damaged).collect();
    for group in damaged {
        groups.remove(&group);
        // The file exists: it was just read.
        let _ = disk.remove(&directory.join(snapshot::name_of(group)));
    }
}
