//! Faults of the operator, put back on purpose: most of them it had once.

use std::cell::Cell;

/// A fault that is put back on purpose, to prove that the model notices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// A cluster is formed before it is written down which one.
    FormBeforeRecord,
    /// A cluster that is made again is formed anew over the volumes that its name has.
    FormOverVolumes,
    /// Brokers are deleted by what was read of their pods, whatever else goes on.
    DeletePods,
    /// The next broker is restarted before the last one is back and filled.
    RestartAtOnce,
    /// A broker that cannot start is not replaced by one that can.
    LeaveBroken,
    /// Pods go as soon as fewer are asked for, and their brokers are not emptied.
    ScaleAtOnce,
    /// The volume of a broker that was taken out, or never came in, stays.
    LeaveVolumes,
    /// Volumes do not grow.
    VolumesStay,
    /// Volumes go with their cluster though they are to stay.
    VolumesGo,
    /// A volume that went with its machine is never given up.
    KeepLostVolumes,
    /// A pod is forced off a machine that may still run it.
    ForceSilent,
    /// The Services of brokers go while these are stopped, and with them their addresses.
    HideStopped,
    /// Whose finalizer was taken off by hand is let in for ever.
    KeepOrphans,
    /// An event has the password of the first user.
    TellPassword,
    /// A pod that is to help out and has no machine is the one to try what is new: who is restarted comes back as it was.
    LeaveTrialToSpare,
    /// A broker that does not serve gets what the spec asks for, though another one has that and cannot start.
    TryTwice,
}

thread_local! {
    static FLAW: Cell<Option<Flaw>> = const { Cell::new(None) };
}

impl Flaw {
    /// All that seeds come to. `LeaveTrialToSpare` takes a story, as no seed asks for smaller volumes. So does
    /// `TryTwice`, which needs a second broker away while a bad image is tried.
    pub(super) const ALL: [Self; 14] = [
        Self::FormBeforeRecord,
        Self::FormOverVolumes,
        Self::DeletePods,
        Self::RestartAtOnce,
        Self::LeaveBroken,
        Self::ScaleAtOnce,
        Self::LeaveVolumes,
        Self::VolumesStay,
        Self::VolumesGo,
        Self::KeepLostVolumes,
        Self::ForceSilent,
        Self::HideStopped,
        Self::KeepOrphans,
        Self::TellPassword,
    ];

    /// The operator on this thread has this flaw from now on, or none.
    pub(super) fn set(flaw: Option<Self>) {
        FLAW.set(flaw);
    }

    /// The operator on this thread has this flaw.
    pub(crate) fn is_set(self) -> bool {
        FLAW.get() == Some(self)
    }
}
