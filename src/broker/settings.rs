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
    /// Its place in the StatefulSet.
    pub ordinal: u32,
    /// Its zone, where that is known here; else it is where its cluster was told that it is.
    pub zone: Option<String>,
    /// The version that runs.
    pub version: String,
    /// The highest level that it supports: [`LATEST_LEVEL`](crate::LATEST_LEVEL), but for a test.
    pub level: u32,
    /// Where it keeps its data; made where it is missing.
    pub directory: PathBuf,
    /// The disk that it is on.
    pub disk: Arc<dyn Disk>,
    /// How the journal is set up.
    pub journal: Options,
    /// How it reaches other nodes.
    pub network: Arc<dyn Network>,
    /// Link address of the node with an ordinal, `{ordinal}` in its place.
    pub peer_address: String,
    /// What all nodes of the cluster know, and nobody else.
    pub token: String,
    /// Bytes of memory that the node's process takes now.
    pub memory_used: Arc<dyn Fn() -> u64 + Send + Sync>,
    /// Bytes of memory beyond which publishers wait.
    pub memory_high_water: u64,
    /// How quickly a lost leader is noticed.
    pub timing: Timing,
    /// When it looks for damage in what nobody reads.
    pub scrubbing: Scrubbing,
    /// Where it archives what it leads; nowhere where there is none.
    pub archiving: Option<Archiving>,
    /// The archive that its cluster is made of, where it is to be.
    pub restore_from: Option<ArchiveOpener>,
    /// Reads the headers of messages, for headers exchanges.
    pub header_reader: HeaderReader,
}
