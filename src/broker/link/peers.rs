//! The one way to send to a node or to call it. The other end is `node/dispatch.rs`.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use bytes::Bytes;
use ferrymq_catalogue::NodeRecord;
use ferrymq_replication::{Lane, LatestTime, NodeId, Transport, TransportError};
use futures::future::BoxFuture;

use super::{
    Call, Hello, Notice, Notification, Peer, PeerLinks, Reply, clock::Clocks, decode, encode, leaders::Leaders,
    reach::Reach,
};
use crate::{local::LocalNode, node::Parts, timeouts::ATTEMPT};

/// The timeout for checking which node is at a joining node's address; well below the time that the joining node waits.
/// It includes the name lookup, because waiting for slow lookups would keep every node from joining.
const LOOK_TIMEOUT: Duration = Duration::from_secs(1);

/// The refusal for a link with a different token. Nodes of other builds match this text, so it must not change.
pub(crate) const ANOTHER_TOKEN: &str = "the other node has another token; both must be of one cluster";
/// The text that identifies a refusal because a node's data belongs to another ordinal. It must not change either.
pub(crate) const ANOTHER_VOLUME: &str = "the volume of another broker";

/// Sends messages and calls to any node, this one included, and keeps what the others have reported.
pub(crate) struct Peers {
    pub(super) local: Arc<LocalNode>,
    /// Receives what this node sends to itself. It is the only reference from a duty to those above it.
    own: Weak<Parts>,
    pub(crate) links: PeerLinks,
    pub(crate) reach: Reach,
    /// The run of each peer, from its hello.
    pub(crate) runs: Mutex<BTreeMap<NodeId, u64>>,
    pub(crate) leaders: Leaders,
    pub(crate) clocks: Clocks,
    /// The latest timestamp of an entry that this node has acted on. The node's requests carry it.
    pub(crate) latest_stamp: LatestTime,
}

impl Peers {
    pub(crate) fn new(local: &Arc<LocalNode>, own: Weak<Parts>) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            own,
            links: PeerLinks::new(),
            reach: Reach::default(),
            runs: Mutex::default(),
            leaders: Leaders::default(),
            clocks: Clocks::default(),
            latest_stamp: LatestTime::default(),
        })
    }

    pub(crate) fn hello(&self) -> Hello {
        let identity = self.local.identity();
        let (cluster_id, node) = match identity.membership {
            Some(membership) => (membership.cluster_id, membership.node),
            None => (String::new(), 0),
        };
        Hello {
            token: self.local.settings.token.clone(),
            cluster_id,
            node,
            uuid: identity.uuid,
            run: identity.run,
            wanted: 0,
            lane: 0,
            level: self.local.settings.level,
        }
    }

    /// Calls the last known leader of a shard. Returns `None` if it does not answer, or leads no more.
    pub(crate) async fn ask_leader_once(&self, shard: u32, call: &Bytes, longest: Duration) -> Option<Reply> {
        let leader = self.leaders.of(shard)?;
        let reply = if leader == self.local.id() {
            self.call_own(decode(call).ok()?).await?
        } else {
            let peer = self.links.peer(leader)?;
            tokio::select! {
                biased;
                answer = peer.call_patiently(call.clone(), ATTEMPT, longest) => decode(&answer.ok()?).ok()?,
                () = self.leaders.until_replaced(shard, leader, ATTEMPT) => return None,
            }
        };
        (!matches!(reply, Reply::NotLeader)).then_some(reply)
    }

    /// Sends a message to any node. It is lost if the connection breaks, and otherwise arrives in order.
    ///
    /// This node handles its own messages before the call returns, unencoded and under the caller's locks.
    pub(crate) fn send(&self, to: NodeId, message: Notification) {
        if to == self.local.id() {
            if let Some(own) = self.own.upgrade() {
                own.dispatch(to, message);
            }
        } else if let Some(peer) = self.links.peer(to) {
            peer.notify(message.encode());
        }
    }

    /// Sends a notice to any node, by [`Self::send`].
    pub(crate) fn notify(&self, to: NodeId, notice: Notice) {
        self.send(to, Notification::Notice(notice));
    }

    /// Calls any node. Returns `None` if it refuses, or if another node does not answer within `limit`.
    pub(crate) async fn call(&self, to: NodeId, call: Call, limit: Duration) -> Option<Reply> {
        if to == self.local.id() {
            return self.call_own(call).await;
        }
        decode(&self.links.peer(to)?.call(encode(&call), limit).await.ok()?).ok()
    }

    /// Calls this node. The future is boxed, as an answer may need further calls.
    fn call_own(&self, call: Call) -> BoxFuture<'_, Option<Reply>> {
        Box::pin(async move { self.own.upgrade()?.answer_call(self.local.id(), call).await.ok() })
    }

    /// Whether a different node answers at the address of the joining `node`, which means that the join request is
    /// stale. No answer proves nothing, because a new pod's name may not resolve yet.
    pub(crate) async fn is_another_at(&self, node: &NodeRecord) -> bool {
        let (address, hello) = (self.local.address_of(node.ordinal), self.hello());
        let there =
            tokio::time::timeout(LOOK_TIMEOUT, super::who_is_at(&*self.local.settings.network, &address, &hello)).await;
        matches!(there, Ok(Some(uuid)) if uuid != node.uuid)
    }

    pub(crate) fn run_told_by(&self, node: NodeId) -> Option<u64> {
        self.runs.lock().unwrap_or_else(PoisonError::into_inner).get(&node).copied()
    }

    /// Dials these nodes, given with their ordinals, and closes the links to all others.
    pub(crate) fn link_to(&self, nodes: BTreeMap<NodeId, u32>) {
        let own = self.local.id();
        let wanted: HashMap<NodeId, String> = nodes
            .into_iter()
            .filter(|(id, _)| *id != own)
            .map(|(id, ordinal)| (id, self.local.address_of(ordinal)))
            .collect();
        let Some(receiver) = self.own.upgrade() else { return };
        let hello = self.hello();
        let network = &self.local.settings.network;
        let dial = |node, address: &str| Peer::dial(network, node, address.to_owned(), hello.clone(), &receiver);
        for closed in self.links.set(&wanted, dial) {
            receiver.on_reachable(closed, false);
        }
    }
}

impl Transport for Peers {
    fn call(
        &self,
        target: NodeId,
        lane: Lane,
        group: u32,
        request: Bytes,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        Box::pin(self.links.raft(target, lane, group, request, limit))
    }

    fn carries_entries(&self, target: NodeId) -> bool {
        self.can_send_entries(target)
    }
}
