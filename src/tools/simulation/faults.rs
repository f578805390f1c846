//! What goes wrong.

use crate::Flaw;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum Fault {
    /// `kill -9` of one broker.
    KillOne,
    /// `kill -9` of a broker that leads something.
    KillLeader,
    /// `kill -9` of all brokers.
    KillAll,
    /// A majority is away for long, and comes back at one moment.
    MajorityAtOnce,
    /// SIGSTOP, and SIGCONT some time later.
    Pause,
    /// One host loses its power, and what was not synced.
    PowerLossOne,
    /// All hosts lose their power.
    PowerLossAll,
    /// The power fails within a write or a sync.
    TornWrite,
    /// All hosts lose their power within a write or a sync.
    TornWriteAll,
    /// The next sync fails, and all after it.
    FailingSync,
    /// No space is left on a disk.
    FullDisk,
    /// No space is left on a disk, and its broker starts again on it.
    StartOnFullDisk,
    /// A disk is slow.
    SlowDisk,
    /// What a broker applies is not in its journal yet when its state is written; then it is killed.
    LaggingJournal,
    /// A bit of the journal is not what it was.
    FlipInJournal,
    /// A bit of a snapshot is not what it was.
    FlipInSnapshot,
    /// A bit of a broker's identity is not what it was.
    FlipInIdentity,
    /// A bit of the pages that a broker has put on its disk is not what it was, while it runs.
    FlipInPages,
    /// A broker comes back with an empty volume.
    VolumeLost,
    /// A broker comes back with an empty volume, and is filled from disks that are slow to read, and cleaned meanwhile.
    FilledWhileCleaned,
    /// A broker comes back with an empty volume, and is cut off as it is taken in.
    ReplacedWhileCutOff,
    /// Nothing comes from one broker to another; the other way all does.
    CutOneWay,
    /// Nobody can connect to one broker, or it can connect to nobody; connections that are made the other way work.
    ConnectOneWay,
    /// One broker is cut off from all others.
    CutOff,
    /// The cluster is cut in two.
    Split,
    /// A link is slow.
    Delay,
    /// A link carries little.
    Narrow,
    /// Connections are lost at one end only; what is under way still comes.
    Reset,
    /// A broker's clock is wrong by hours. All others are right: the cluster goes by these.
    ClockJump,
    /// A broker is stopped in order, and started again.
    Restart,
    /// A broker is to be emptied, or to have its share again.
    Drain,
    /// The archive is out of reach for long.
    ArchiveAway,
    /// Other brokers are to hold what one did, and whoever leads that change loses its power between its two steps.
    ChangeCutShort,
    /// A broker that runs is emptied, taken out of the cluster, and ended for good.
    Remove,
}

impl Fault {
    /// All kinds.
    pub const ALL: [Self; 34] = [
        Self::KillOne,
        Self::KillLeader,
        Self::KillAll,
        Self::MajorityAtOnce,
        Self::Pause,
        Self::PowerLossOne,
        Self::PowerLossAll,
        Self::TornWrite,
        Self::TornWriteAll,
        Self::FailingSync,
        Self::FullDisk,
        Self::StartOnFullDisk,
        Self::SlowDisk,
        Self::LaggingJournal,
        Self::FlipInJournal,
        Self::FlipInSnapshot,
        Self::FlipInIdentity,
        Self::FlipInPages,
        Self::VolumeLost,
        Self::FilledWhileCleaned,
        Self::ReplacedWhileCutOff,
        Self::CutOneWay,
        Self::ConnectOneWay,
        Self::CutOff,
        Self::Split,
        Self::Delay,
        Self::Narrow,
        Self::Reset,
        Self::ClockJump,
        Self::Restart,
        Self::Drain,
        Self::ArchiveAway,
        Self::ChangeCutShort,
        Self::Remove,
    ];

    /// Those that any seed may throw: all but the last, which takes a broker to spare.
    pub(crate) fn of_any_seed() -> &'static [Self] {
        const ALL: &[Fault] = &Fault::ALL;
        &ALL[..ALL.len() - 1]
    }

    /// Those under which a promise that is broken on purpose can show. Where none is broken, all are thrown.
    #[must_use]
    pub fn that_show(flaw: Flaw) -> &'static [Self] {
        use Fault::*;
        match flaw {
            Flaw::ConfirmBeforeSync => &[PowerLossOne, PowerLossAll, TornWrite, TornWriteAll, FailingSync],
            Flaw::ForgetVote => &[KillLeader, KillAll, PowerLossAll, Restart, CutOff, Split],
            Flaw::ServeWhenDeposed => &[Pause, CutOneWay, CutOff, Split, Delay],
            Flaw::DropSettlement => Self::of_any_seed(),
            Flaw::DamagedSnapshotIsNone => &[FlipInSnapshot, KillOne, Restart],
            Flaw::StartNeedsRoom => &[StartOnFullDisk],
            Flaw::StateBeforeEntries => &[LaggingJournal],
            Flaw::GoneIsFreed => &[FilledWhileCleaned],
            // Slow reads leave time between the entries of a state and the state.
            Flaw::AskOldState => &[FilledWhileCleaned],
            Flaw::JointForEver => &[ChangeCutShort],
            Flaw::EntryInAHeartbeat | Flaw::OnlyVotersAreMembers => &[KillOne, SlowDisk],
            Flaw::BelieveOwnClock => &[ClockJump],
            // A new leader counts anew, and less is promised where a broker is lost.
            Flaw::PurgeKeepsCredit | Flaw::DeleteWithoutLooking => &[SlowDisk, ClockJump],
            // A copy of the catalogue is behind, and no broker is lost.
            Flaw::ConfirmIntoDeleted => &[SlowDisk],
            Flaw::NeverMark => &[SlowDisk],
            Flaw::DesertedStays => &[KillOne, KillAll],
            Flaw::UnroutableByOwnCopy => &[SlowDisk, Delay, CutOff],
            Flaw::RemovedKeepsVote => &[KillOne],
            Flaw::BackupOfOldCuts => &[SlowDisk],
            // The owner of a transaction must die; the publisher's broker must live to send its request again.
            Flaw::ForgetDecision => &[KillAll],
            Flaw::ForgetResult => &[KillLeader, CutOff],
            Flaw::RouteTwice => &[KillOne],
        }
    }

    /// It takes from a disk what was on it for good: to be thrown at a minority, while the others have everything.
    #[must_use]
    pub fn destroys(self) -> bool {
        matches!(
            self,
            Self::FlipInJournal
                | Self::FlipInSnapshot
                | Self::FlipInIdentity
                | Self::VolumeLost
                | Self::FilledWhileCleaned
                | Self::ReplacedWhileCutOff
                | Self::ChangeCutShort
        )
    }
}
