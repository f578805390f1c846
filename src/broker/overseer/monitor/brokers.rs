//! Names the brokers of the cluster, and asks them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ferrymq_catalogue::NodeRecord;
use ferrymq_overseer::{Error, Result};
use ferrymq_replication::NodeId;
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::time::timeout;

use super::{
    MonitorState,
    wire::{self, Request, Response},
};
use crate::{
    link::{Call, Reply},
    node::Parts,
};

/// How long a broker may take before it counts as silent. One without a link is not waited for.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);

/// A broker, and its response unless it is silent.
type Asked = (NodeId, Option<Response>);

/// The brokers of the cluster, for the time of one request.
pub(super) struct Brokers<'a> {
    pub(super) parts: &'a Parts,
    pub(super) state: &'a MonitorState,
    pub(super) records: BTreeMap<NodeId, NodeRecord>,
}

impl<'a> Brokers<'a> {
    /// Fails while this broker has no catalogue, because empty lists would then be wrong.
    pub(super) fn new(parts: &'a Parts, state: &'a MonitorState) -> Result<Self> {
        match parts.catalogue.read(|catalogue| catalogue.is_formed().then(|| catalogue.records.nodes.clone()))? {
            Some(records) => Ok(Self { parts, state, records }),
            None => {
                Err(Error::Unavailable("this broker has no catalogue yet; try again, or ask another broker".into()))
            }
        }
    }

    pub(super) fn ordinal(&self, node: NodeId) -> Option<u32> {
        self.records.get(&node).map(|record| record.ordinal)
    }

    pub(super) fn name(&self, node: NodeId) -> String {
        match self.ordinal(node) {
            Some(ordinal) => self.name_at(ordinal),
            // It has joined, and this copy of the catalogue does not know that yet.
            None => format!("node {node}"),
        }
    }

    pub(super) fn name_at(&self, ordinal: u32) -> String {
        format!("{}-{ordinal}", self.state.settings.cluster)
    }

    /// Returns the names of some nodes, by ordinal. A node and its replacement have one name.
    pub(super) fn names(&self, nodes: &mut dyn Iterator<Item = &NodeId>) -> Vec<String> {
        let ordinals: BTreeSet<u32> = nodes.filter_map(|node| self.ordinal(*node)).collect();
        ordinals.into_iter().map(|ordinal| self.name_at(ordinal)).collect()
    }

    /// Asks any broker. This one answers without encoding.
    pub(super) fn ask<'b>(&'b self, node: NodeId, request: &'b Request) -> BoxFuture<'b, Asked> {
        let response = async move {
            if node == self.parts.local.id() {
                return timeout(ANSWERS_WITHIN, wire::answer(self.parts, self.state, request)).await.ok()?;
            }
            let call = Call::Monitor(serde_json::to_string(request).ok()?);
            match self.parts.peers.call(node, call, ANSWERS_WITHIN).await? {
                Reply::Monitor(response) => serde_json::from_str(&response).ok(),
                _ => None,
            }
        };
        Box::pin(async move { (node, response.await) })
    }

    /// Asks all brokers at once, and yields their responses as they arrive.
    pub(super) fn ask_each<'b>(&'b self, request: &'b Request) -> FuturesUnordered<BoxFuture<'b, Asked>> {
        self.records.iter().filter(|(_, record)| !record.replaced).map(|(node, _)| self.ask(*node, request)).collect()
    }

    /// Asks all brokers at once, and returns their responses by ordinal.
    pub(super) async fn ask_all(&self, request: &Request) -> Vec<Asked> {
        let (mut pending, mut responses) = (self.ask_each(request), Vec::<Asked>::new());
        while let Some((node, response)) = pending.next().await {
            let position = responses.partition_point(|(other, _)| self.ordinal(*other) < self.ordinal(node));
            responses.insert(position, (node, response));
        }
        responses
    }
}
