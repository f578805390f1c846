//! The level of each command: docs/decisions/0023-levels.md. The broker's `level.rs` lists all levels.

use crate::{Command, LEVEL_OF_REMOVAL, LEVEL_OF_RESTORING_AGAIN, LEVEL_OF_SKIPPING};

/// The highest level that this version supports.
pub const LATEST_LEVEL: u32 = 8;

/// Why a broker does not go on that met what it does not know.
pub const OUTGROWN: &str =
    "this broker is too old: a newer version wrote what it does not know; start it with that version, or a later one";

impl Command {
    /// The level that a cluster must have before this is written, or gets by it. A new one says it here.
    pub fn level(&self) -> u32 {
        match self {
            // Unknown to brokers from before there were levels.
            Self::ShardGivenUp { .. } | Self::RestoreWithout { .. } | Self::GoOnWith { .. } => 1,
            Self::DrainWithoutUnused { .. } => LEVEL_OF_REMOVAL,
            Self::RestoreAgain { .. } => LEVEL_OF_RESTORING_AGAIN,
            Self::SkipOffsets { .. } => LEVEL_OF_SKIPPING,
            // Also the parts of a catalogue to restore: they come before there is a cluster to have a level.
            _ => 0,
        }
    }
}
