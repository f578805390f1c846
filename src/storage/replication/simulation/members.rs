//! Which groups are about to have other voters.

use std::cell::RefCell;

use crate::types::{GroupId, NodeId};

/// A group whose voters are about to be replaced by others, which takes two steps: between them a majority of both is needed.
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
    /// Takes note of it.
    pub(crate) fn note(self) {
        CHANGES.with_borrow_mut(|changes| changes.push(self));
    }

    /// Those since this was asked last, by what runs on this thread.
    #[must_use]
    pub fn take() -> Vec<Self> {
        CHANGES.take()
    }
}
