//! A shard that took the place of one of which too little was left to go on: it begins with that.

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use bytes::Bytes;
use ferrymq_catalogue::ShardRecord;
use ferrymq_queue::begin_anew;
use ferrymq_replication::{Group, NodeId, RefillError};
use tokio::time::sleep;

use super::Lifecycle;
use crate::shard::{Replica, ShardState};

/// How long after a failure it is tried again.
const AGAIN: Duration = Duration::from_secs(5);
/// Bytes that are read at a time.
const PART_BYTES: usize = 2 << 20;

/// A shard does not have yet what is left of another one.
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
    /// Begins a shard with what this node has of another one, and tries until that has happened.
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
        // It may have been done before this node was started again.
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

/// All that are to hold a shard, and not its maker alone: nothing is confirmed by it before a majority has what there is. None
/// while most of its mirrors have no place.
fn first_members(record: &ShardRecord, maker: NodeId) -> Option<BTreeSet<NodeId>> {
    record.has_places().then(|| record.placed_on.iter().copied().chain([maker]).collect())
}

/// Gives a new replica the state of another one, and what that needs of its log.
async fn copy(from: &Group<ShardState>, to: &Group<ShardState>) -> Result<(), InheritError> {
    let mut base = from.base().await?;
    to.begin_base().await?;
    let (mut is_first, mut written) = (true, 0);
    loop {
        let part = base.next_part(PART_BYTES).await?;
        if part.is_empty() {
            break;
        }
        // What the nodes sent to the other shard says nothing of what they send to this one.
        let part = if is_first { begin_anew(part).map_err(io::Error::other)? } else { part };
        is_first = false;
        let length = part.len() as u64;
        to.base_state(base.last(), written, part, false).await?;
        written += length;
    }
    // Much more, as a rule, and written once: where a disk is full, they wait for room, and a state does not.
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
