//! Leaders report the members of their shards, and which are in sync.

use std::{collections::BTreeMap, time::Duration};

use super::Replicas;
use crate::{
    link::{Call, Reply, ShardReport, decode, encode},
    metadata::CATALOGUE_GROUP,
};

/// How long a node may take to answer before it counts as out of reach.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

impl Replicas {
    /// Returns reports on the groups that this node leads. A shard gets consecutive reports, one for each of its voter
    /// sets.
    pub(crate) fn own_report(&self) -> Vec<ShardReport> {
        let mut reports = Vec::new();
        let mut report = |shard, view: ferrymq_replication::GroupView, messages| {
            for side in view.sides.iter().filter(|_| view.leadership.leading) {
                let in_sync = side.intersection(&view.in_sync).copied().collect();
                reports.push(ShardReport { shard, voters: side.iter().copied().collect(), in_sync, messages });
            }
        };
        if let Some(open) = self.catalogue.replica.get() {
            report(CATALOGUE_GROUP, open.group.cautious_view(), 0);
        }
        for (shard, replica) in self.all() {
            let messages = {
                let state = replica.group.machine();
                state.machine().remaining()
            };
            report(shard, replica.group.cautious_view(), messages);
        }
        reports
    }

    /// Returns how many messages would be lost with a shard; none unless a majority follows this node. The count in a report may be
    /// that of a deposed leader.
    pub(crate) async fn remaining_here(&self, shard: u32) -> Option<u64> {
        let replica = self.get(shard)?;
        replica.catch_up().await?;
        let state = replica.group.machine();
        Some(state.machine().remaining())
    }

    /// Returns the reports and the version of every node that answers.
    pub(crate) async fn gather_reports(&self) -> BTreeMap<u64, (Vec<ShardReport>, String)> {
        let asked = self.peers.links.peers().into_iter().map(|(node, peer)| async move {
            let reply = peer.call(encode(&Call::Report), REPORT_TIMEOUT).await.ok()?;
            match decode(&reply) {
                Ok(Reply::Report { shards, version }) => Some((node, (shards, version))),
                _ => None,
            }
        });
        let mut reports: BTreeMap<_, _> = futures::future::join_all(asked).await.into_iter().flatten().collect();
        reports.insert(self.local.id(), (self.own_report(), self.local.settings.version.clone()));
        reports
    }
}
