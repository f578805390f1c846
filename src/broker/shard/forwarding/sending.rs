//! Sends routed messages to the shards of their queues, and records the receipts in the source's log.

use std::sync::Arc;

use ferrymq_queue::{Batch, CommandResult, Flow, Receipt};
use tokio::sync::oneshot;

use super::{Forwarder, QUEUES_AT_ONCE, shared::Warning};
use crate::{metadata::QueueLocation, shard::replica::latest_stamp};

/// A batch is limited to the journal's segment size divided by this, as an entry with several batches must fit into a segment.
const PARTS_OF_A_SEGMENT: u64 = 32;

impl Forwarder {
    /// Sends one batch of each of these flows to a shard. Returns whether any receipt was recorded.
    pub(super) async fn send(&self, target: u32, flows: &[Flow]) -> bool {
        let mut has_progressed = false;
        for flows in flows.chunks(QUEUES_AT_ONCE) {
            let spares_disks = self.node.shards.spares_disks();
            let flows = if spares_disks { self.awaited_by_consumers(target, flows).await } else { flows.to_vec() };
            let (mut sent, mut receipts) = (Vec::new(), Vec::new());
            for flow in flows {
                if let Some(results) = self.ship(target, flow, spares_disks).await {
                    sent.push((flow, results));
                }
            }
            for (flow, results) in sent {
                // If the shard was replaced, the next job finds its successor.
                let Ok(results) = results.await else { continue };
                receipts.extend(results.iter().find_map(|result| match result {
                    CommandResult::Forwarded(receipt) if receipt.flow == flow => Some(receipt.clone()),
                    _ => None,
                }));
            }
            has_progressed |= self.complete(receipts).await;
        }
        has_progressed
    }

    /// Ends one batch of each flow whose queue is deleted. Returns whether any receipt was recorded.
    pub(super) async fn end_flows_to_deleted(&self, flows: &[Flow]) -> bool {
        // An earlier leader may have known queues that this node has not heard of yet.
        if self.node.catalogue.catch_up().await.is_err() {
            return false;
        }
        let mut has_progressed = false;
        for &flow in flows {
            if self.shard_of(flow.queue()).is_none()
                && let Some(receipt) = self.pending(flow).map(|(batch, _)| batch.gone())
            {
                has_progressed |= self.complete(vec![receipt]).await;
            }
        }
        has_progressed
    }

    /// Returns the flows whose queues have consumers and nothing ready for them.
    ///
    /// Only these go on while a disk is short of space. Other copies would use up the room that is kept for settling; but if none
    /// went on, a disk full of outbound messages could never be emptied.
    async fn awaited_by_consumers(&self, target: u32, flows: &[Flow]) -> Vec<Flow> {
        let queues = flows.iter().map(|flow| flow.queue().get()).collect();
        let counts = self.node.shards.count(target, queues, false).await.unwrap_or_default();
        let awaited = flows.iter().zip(counts).filter(|(_, counts)| counts.consumers > 0 && counts.ready == 0);
        awaited.map(|(flow, _)| *flow).collect()
    }

    /// Puts the front of a flow into the target's outbox, and returns the receiver for the results.
    async fn ship(
        &self,
        target: u32,
        flow: Flow,
        spares_disks: bool,
    ) -> Option<oneshot::Receiver<Arc<[CommandResult]>>> {
        let node = &self.node;
        if spares_disks {
            node.forwarding.pace().await;
        }
        // Not checked again after getting the permit, as publishers would always be quicker. So each source may add one
        // batch.
        node.shards.outbox(target).until_room().await;
        let _permit = node.forwarding.batches.acquire().await.ok()?;
        if !spares_disks && node.shards.spares_disks() {
            return None;
        }
        let (mut batch, applied) = self.pending(flow)?;
        batch.truncate(node.local.settings.journal.segment_bytes / PARTS_OF_A_SEGMENT);
        self.read(&mut batch).await?;
        let is_log = node.catalogue.read(|it| it.log(flow.queue()).is_some()).ok()?;
        let Some(shipment) = batch.ship(is_log) else {
            self.warn_of_unreadable();
            return None;
        };
        // A restore to a time that had the copies without their routes would forward them again.
        node.peers.observe_stamp(latest_stamp(&self.replica.group));
        node.shards.configure_first(flow.queue(), target);
        Some(node.shards.put_for_results(target, |commands| {
            commands.pending_at(self.shard, applied);
            commands.forward(&shipment);
        }))
    }

    /// Returns the front of a flow, and the last entry that was applied when it was listed.
    fn pending(&self, flow: Flow) -> Option<(Batch<Flow>, u64)> {
        if !self.may_forward() {
            return None;
        }
        // The group's index lags behind the state, but it covers a snapshot.
        let reported = self.replica.group.applied();
        let state = self.replica.group.machine();
        Some((state.machine().pending(flow)?, state.applied.max(reported)))
    }

    /// Records receipts, and returns whether there were any and they have taken effect.
    async fn complete(&self, receipts: Vec<Receipt>) -> bool {
        if receipts.is_empty() {
            return false;
        }
        if let Some(receipt) = receipts.iter().find(|receipt| !receipt.has_taken_all()) {
            self.warn_of_not_taken(receipt.flow);
        }
        let recorded = self.node.shards.put_for_results(self.shard, |commands| {
            for receipt in receipts {
                commands.complete(receipt);
            }
        });
        recorded.await.is_ok()
    }

    fn warn_of_not_taken(&self, flow: Flow) {
        if self.node.forwarding.may_warn(Warning::NotTaken) {
            let target = self.node.catalogue.read(|it| QueueLocation::find(it, flow.queue())).ok().flatten();
            let (virtual_host, queue) = target.map(|target| (target.virtual_host, target.name)).unzip();
            tracing::warn!(
                virtual_host,
                queue,
                "dead letters or delayed messages are dropped, as their target queue is full or deleted; dead letters are \
                 kept where their source has the strategy at-least-once"
            );
        }
    }
}
