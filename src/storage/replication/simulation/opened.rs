//! Records which replicas were opened, and whether they had any data.

use std::cell::RefCell;

use crate::types::{GroupId, NodeId};

/// A replica that was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Opened {
    /// Its node.
    pub node: NodeId,
    /// Its group.
    pub group: GroupId,
    /// Whether it had no data.
    pub pristine: bool,
}

thread_local! {
    static OPENED: RefCell<Vec<Opened>> = const { RefCell::new(Vec::new()) };
}

impl Opened {
    /// Records this opening.
    pub(crate) fn note(self) {
        OPENED.with_borrow_mut(|opened| opened.push(self));
    }

    /// Returns the openings recorded on this thread since the last call.
    #[must_use]
    pub fn take() -> Vec<Self> {
        OPENED.take()
    }
}
