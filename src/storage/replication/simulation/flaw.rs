//! Promises that are broken on purpose.

use std::{cell::Cell, collections::HashMap, io, path::Path};

use ferrymq_journal::Disk;
use openraft::storage::IOFlushed;

use crate::{
    log_index::LogIndex,
    snapshot,
    types::{GroupId, Types},
};

/// Declares the flaws, each with what it is and with its name.
macro_rules! flaws {
    ($($(#[$doc:meta])+ $flaw:ident: $name:literal,)+) => {
        /// A promise that is broken on purpose, to prove that a simulation notices.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Flaw {
            $($(#[$doc])+ $flaw,)+
        }

        impl Flaw {
            /// All of them: each is noticed within the seeds that the tests go through.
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
    /// A leader goes on handing out messages after another one has followed it.
    ServeWhenDeposed: "serve-when-deposed",
    /// One settlement in a while is told as done, and is not.
    DropSettlement: "drop-settlement",
    /// A snapshot that is damaged counts as one that was never made.
    DamagedSnapshotIsNone: "damaged-snapshot-is-none",
    /// A broker that starts makes no room for writing who it is.
    StartNeedsRoom: "start-needs-room",
    /// A snapshot is written though the journal does not have the entries on disk that it was made of.
    StateBeforeEntries: "state-before-entries",
    /// An entry counts as given free where its segment is gone, though it was written again elsewhere.
    GoneIsFreed: "gone-is-freed",
    /// The state that a mirror has is asked whether it needs entries that came in for the next one.
    AskOldState: "ask-old-state",
    /// A change of members that was interrupted between its two steps is not finished.
    JointForEver: "joint-for-ever",
    /// Entries have no more time to come to a follower than a heartbeat.
    EntryInAHeartbeat: "entry-in-a-heartbeat",
    /// The catalogue goes to no more brokers than vote in it.
    OnlyVotersAreMembers: "only-voters-are-members",
    /// What a purge took of consumers goes on using up their room.
    PurgeKeepsCredit: "purge-keeps-credit",
    /// A queue that is to go with its last consumer is deleted a little after that one went, whoever consumes it by then.
    DeleteWithoutLooking: "delete-without-looking",
    /// A queue that is gone is declared by a copy of the catalogue that still has it, and what is published to it is confirmed.
    ConfirmIntoDeleted: "confirm-into-deleted",
    /// Logs are stamped and trimmed by the clock of whoever leads them.
    BelieveOwnClock: "believe-own-clock",
    /// What comes again to a consumer is not marked.
    NeverMark: "never-mark",
    /// A queue stays that is to go with its last consumer, where that one went with its broker.
    DesertedStays: "deserted-stays",
    /// That nobody wants a message is said by a copy of the catalogue that has not caught up.
    UnroutableByOwnCopy: "unroutable-by-own-copy",
    /// A broker that was removed goes on voting in the catalogue.
    RemovedKeepsVote: "removed-keeps-vote",
    /// What a leader has made for one backup is given for the next one as well.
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
    /// What runs on this thread has this flaw from now on, or none.
    pub fn set(flaw: Option<Self>) {
        FLAW.set(flaw);
    }

    /// What runs on this thread has this flaw.
    #[must_use]
    pub fn is_set(self) -> bool {
        FLAW.get() == Some(self)
    }

    /// What runs on this thread has this flaw, and it shows at this of so many chances.
    #[must_use]
    pub fn strikes(self, one_in: u32) -> bool {
        self.is_set() && CHANCES.replace(CHANCES.get().wrapping_add(1)).is_multiple_of(one_in)
    }
}

/// What is to be told once entries are on disk; told now, where that is the flaw.
pub(crate) enum Flushed {
    Told,
    ToTell(IOFlushed<Types>),
}

/// Tells at once that entries are on disk, where that is the flaw.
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

/// Forgets the groups whose snapshots are damaged, where that is the flaw.
pub(crate) fn forget_damaged(disk: &dyn Disk, directory: &Path, groups: &mut HashMap<GroupId, LogIndex>) {
    if !Flaw::DamagedSnapshotIsNone.is_set() {
        return;
    }
    let damaged = |group: &GroupId| snapshot::read(disk, &directory.join(snapshot::name_of(*group))).is_err();
    let damaged: Vec<GroupId> = groups.keys().copied().filter(damaged).collect();
    for group in damaged {
        groups.remove(&group);
        // It was there to be read.
        let _ = disk.remove(&directory.join(snapshot::name_of(group)));
    }
}
