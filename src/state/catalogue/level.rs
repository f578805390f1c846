//! The level of each command: docs/decisions/0023-levels.md. The broker's `level.rs` lists all levels.

use ferrymq_core::ExchangeKind;

use crate::{Answer, Catalogue, Command, LEVEL_OF_REMOVAL, LEVEL_OF_RESTORING_AGAIN, LEVEL_OF_SKIPPING};

/// The highest level that this version supports.
pub const LATEST_LEVEL: u32 = 10;

/// The level of queue attributes, routing beyond one key at one exchange, policies, virtual hosts and limits.
pub const LEVEL_OF_QUEUE_RULES: u32 = 9;

/// The level of user tags, edits of single parts of users and virtual hosts, and declared texts.
pub const LEVEL_OF_MANAGEMENT: u32 = 10;

/// The error with which a broker stops when it meets data that it does not know.
pub const OUTGROWN: &str =
    "this broker is too old: a newer version wrote what it does not know; start it with that version, or a later one";

impl Command {
    /// Returns the level that a cluster must have before this command is written, or that the command raises it to. A
    /// new command must state its level here.
    pub fn level(&self) -> u32 {
        match self {
            // Unknown to brokers from before there were levels.
            Self::ShardGivenUp { .. } | Self::RestoreWithout { .. } | Self::GoOnWith { .. } => 1,
            Self::DrainWithoutUnused { .. } => LEVEL_OF_REMOVAL,
            Self::RestoreAgain { .. } => LEVEL_OF_RESTORING_AGAIN,
            Self::SkipOffsets { .. } => LEVEL_OF_SKIPPING,
            Self::RaiseToQueueRules
            | Self::DeclareQueueWithArguments { .. }
            | Self::DeclareExchangeWithArguments { .. }
            | Self::BindExtended { .. }
            | Self::UnbindExtended { .. }
            | Self::DeclareTopicWithAttributes { .. }
            | Self::DeclareUserWithLimits { .. }
            | Self::DeletePolicy { .. }
            | Self::PutVirtualHost { .. }
            | Self::DeleteVirtualHost { .. }
            | Self::PutPolicy(_)
            | Self::SetManaged(_) => LEVEL_OF_QUEUE_RULES,
            Self::DeclareExchange { exchange, .. } if exchange.kind == ExchangeKind::Headers => LEVEL_OF_QUEUE_RULES,
            Self::DeclareTopic { topic, .. } | Self::DeclareTopicWithLog { topic, .. }
                if topic.kind == ExchangeKind::Headers =>
            {
                LEVEL_OF_QUEUE_RULES
            }
            Self::DeclareUserWithTags { .. }
            | Self::EditUser { .. }
            | Self::EditVirtualHost { .. }
            | Self::PutPolicyWithText { .. }
            | Self::SetText { .. }
            | Self::RaiseToManagement => LEVEL_OF_MANAGEMENT,
            // This includes the parts of a catalogue to restore: they arrive before there is a cluster that could have
            // a level.
            _ => 0,
        }
    }
}

impl Catalogue {
    /// Raises the cluster's level, and applies the effects of reaching each level.
    pub(crate) fn raise_level(&mut self, to: u32) -> Answer {
        self.level = self.level.max(to);
        self.keep_spread();
        self.keep_pools_even();
        if self.level >= LEVEL_OF_QUEUE_RULES {
            let hosts: Vec<String> = self.records.virtual_hosts.keys().cloned().collect();
            hosts.iter().for_each(|host| self.add_built_in_exchanges(host));
        }
        Answer::Done
    }
}
