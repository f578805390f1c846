//! The connection and channel counts that nodes exchange to enforce limits.

use serde::{Deserialize, Serialize};

/// A user or virtual host whose connections are counted together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Account {
    User(String),
    VirtualHost(String),
}

impl Account {
    pub(crate) fn name(&self) -> &str {
        let (Self::User(name) | Self::VirtualHost(name)) = self;
        name
    }
}

/// What an account uses. Channels are counted for users only.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Usage {
    pub(crate) connections: u32,
    pub(crate) channels: u32,
}
