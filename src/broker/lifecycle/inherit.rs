//! Starts a replacement shard with the surviving data of a shard that could not continue.

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use bytes::Bytes;
use ferrymq_catalogue::ShardRecord;
use ferrymq_queue::begin_anew;
use ferrymq_replication::{Group, NodeId, RefillError};
use tokio::time::sleep;

use super::Lifecycle;
use crate::shard::{Replica, ShardState};

/// Delay before a retry.
const AGAIN: Duration = Duration::from_secs(5);
/// Bytes that are read at a time.
const PART_BYTES: usize = 2 << 20;

/// Why a shard does not have its predecessor's data yet.
#[derive(Debug, thiserror::Error)]
enum InheritError {
    #[error(transparent)]
    Refill(#[from] RefillError),
    #[error("what is left cannot be read: {0}")]
    Read(#[from] io::Error),
    #[error("it waits for brokers to take the places of those that are lost")]
    TooFew,
}

impl Lifecycle {
    /// Initializes a shard from this node's data of the `lost` shard, and retries until that succeeds.
    pub(super) fn inherit(self: &Arc<Self>, replica: &Arc<Replica>, lost: u32) {
        let this = self.clone();
        let (shard, replica) = (replica.group.id(), replica.clone());
        self.local.spawn(async move {
            while !this.local.is_stopping() {
                match this.try_inherit(&replica.group, lost).await {
                    Ok(()) => return tracing::info!(shard, lost, "the shard begins with what was left of another one"),
                    Err(error) => {
                        tracing::warn!(shard, lost, %error, "the shard does not have yet what is left of another one")
                    }
                }
                sleep(AGAIN).await;
            }
        });
    }

    async fn try_inherit(self: &Arc<Self>, group: &Group<ShardState>, lost: u32) -> Result<(), InheritError> {
        // This may have finished before a restart.
        if !group.view().voters.is_empty() {
            return Ok(());
        }
        group.resume_refill().await?;
        if group.refilled_to() == 0 {
            if self.replicas.get(lost).is_none() {
                self.open_replica(lost, None).await?;
            }
            let left = self.replicas.get(lost).ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
            left.group.apply_all().await?;
            copy(&left.group, group).await?;
        }
        let members =
            self.catalogue.shard_record(group.id()).and_then(|record| first_members(&record, self.local.id()));
        group.refilled(members.ok_or(InheritError::TooFew)?).await?;
        Ok(())
    }
}

/// Returns all nodes that should hold the shard, not just `maker`, so that it confirms nothing before a quorum has the
/// data. Returns `None` until a majority of its replicas is placed.
fn first_members(record: &ShardRecord, maker: NodeId) -> Option<BTreeSet<NodeId>> {
    record.has_places().then(|| record.placed_on.iter().copied().chain([maker]).collect())
}

/// Copies a replica's state, and the log entries that the state needs, to a new replica.
async fn copy(from: &Group<ShardState>, to: &Group<ShardState>) -> Result<(), InheritError> {
    let mut base = from.base().await?;
    to.begin_base().await?;
    let (mut is_first, mut written) = (true, 0);
    loop {
        let part = base.next_part(PART_BYTES).await?;
        if part.is_empty() {
            break;
        }
        // The requests that nodes sent to the old shard are unrelated to those that they send to the new one.
        let part = if is_first { begin_anew(part).map_err(io::Error::other)? } else { part };
        is_first = false;
        let length = part.len() as u64;
        to.base_state(base.last(), written, part, false).await?;
        written += length;
    }
    // The entries are usually much larger, and are written once. On a full disk they wait for space, unlike the state.
    let mut next = 0;
    loop {
        let entries = base.entries(next, PART_BYTES).await?;
        let Some((last, _)) = entries.last() else { break };
        next = last + 1;
        to.base_entries(entries).await?;
    }
    to.base_state(base.last(), written, Bytes::new(), true).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_maker_that_is_left_alone_names_no_members_until_another_has_come_in() {
        let alone = BTreeSet::from([1]);
        let mut record =
            ShardRecord { mirrors: 3, first_voters: alone.clone(), begun: false, placed_on: alone, preferred: 1 };
        assert_eq!(first_members(&record, 1), None);
        record.placed_on.insert(4);
        assert_eq!(first_members(&record, 1), Some(BTreeSet::from([1, 4])));
        assert_eq!(first_members(&record, 2), Some(BTreeSet::from([1, 2, 4])));
    }
}
