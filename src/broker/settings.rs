//! How a node is set up.

use std::{path::PathBuf, sync::Arc};

use ferrymq_core::HeaderReader;
use ferrymq_journal::{Disk, Options};
use ferrymq_replication::Timing;

use crate::{
    archiving::{ArchiveOpener, Archiving},
    lifecycle::Scrubbing,
    link::Network,
};

/// How a node is set up.
#[derive(Clone)]
pub struct Settings {
    /// Its ordinal in the StatefulSet.
    pub ordinal: u32,
    /// Its zone, if known locally. Otherwise the zone that was given to its cluster applies.
    pub zone: Option<String>,
    /// The version that runs.
    pub version: String,
    /// The highest level that it supports: [`LATEST_LEVEL`](crate::LATEST_LEVEL), except in tests.
    pub level: u32,
    /// Its data directory, which is created if missing.
    pub directory: PathBuf,
    /// The disk that it is on.
    pub disk: Arc<dyn Disk>,
    /// How the journal is set up.
    pub journal: Options,
    /// How it reaches other nodes.
    pub network: Arc<dyn Network>,
    /// The template for a node's link address, with `{ordinal}` as the placeholder for its ordinal.
    pub peer_address: String,
    /// The secret that all nodes of the cluster share.
    pub token: String,
    /// Bytes of memory that the node's process takes now.
    pub memory_used: Arc<dyn Fn() -> u64 + Send + Sync>,
    /// Bytes of memory beyond which publishers wait.
    pub memory_high_water: u64,
    /// How quickly a lost leader is noticed.
    pub timing: Timing,
    /// When it checks otherwise unread data for damage.
    pub scrubbing: Scrubbing,
    /// Where it archives the groups that it leads. `None` disables archiving.
    pub archiving: Option<Archiving>,
    /// The archive to restore the cluster from, if any.
    pub restore_from: Option<ArchiveOpener>,
    /// Reads the headers of messages, for headers exchanges.
    pub header_reader: HeaderReader,
}
