//! What other nodes say, and what they have kept of their cluster.

use bytes::Bytes;

use crate::{of_parts, parts, paused};

/// The most commands of one input: each may place all shards anew.
const MOST_COMMANDS: usize = 80;

/// A connection from another node, and what it asks and tells there.
pub(crate) fn links(input: &[u8]) {
    paused(async {
        ferrymq_broker::fuzz::link(input).await;
    });
}

pub(crate) fn said_by_nodes() -> Vec<Vec<u8>> {
    ferrymq_broker::fuzz::said_by_nodes()
}

/// Entries of a log, and the messages of replicas.
pub(crate) fn replication(input: &[u8]) {
    ferrymq_replication::fuzz::read(&Bytes::copy_from_slice(input));
}

pub(crate) fn messages() -> Vec<Vec<u8>> {
    ferrymq_replication::fuzz::messages().into_iter().map(Vec::from).collect()
}

/// Commands of the catalogue; where the first byte is 0, its snapshot.
pub(crate) fn catalogue(input: &[u8]) {
    match input {
        [0, snapshot @ ..] => ferrymq_broker::fuzz::saved_catalogue(snapshot),
        _ => ferrymq_broker::fuzz::catalogue(parts(input).into_iter().take(MOST_COMMANDS)),
    }
}

pub(crate) fn recorded() -> Vec<Vec<u8>> {
    let recorded = ferrymq_broker::fuzz::recorded_catalogues().into_iter();
    recorded.flat_map(|(log, snapshot)| [of_parts(&log), [&[0][..], &snapshot].concat()]).collect()
}
