//! Records which groups are about to change their voters.

use std::cell::RefCell;

use crate::types::{GroupId, NodeId};

/// A group whose voters are about to be replaced. That takes two steps, with joint consensus in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangeOfVoters {
    /// The node that leads it.
    pub leader: NodeId,
    /// The group.
    pub group: GroupId,
}

thread_local! {
    static CHANGES: RefCell<Vec<ChangeOfVoters>> = const { RefCell::new(Vec::new()) };
}

impl ChangeOfVoters {
    /// Records this change.
    pub(crate) fn note(self) {
        CHANGES.with_borrow_mut(|changes| changes.push(self));
    }

    /// Returns the changes recorded on this thread since the last call.
    #[must_use]
    pub fn take() -> Vec<Self> {
        CHANGES.take()
    }
}
