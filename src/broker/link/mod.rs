//! Links: how nodes talk to each other.
//!
//! Each node opens three connections to every other node, so that urgent traffic (votes, heartbeats) never waits behind
//! bulk traffic (entries), and neither waits behind messages. An answer returns on the connection of its request.
//!
//! | file | what is in it |
//! |---|---|
//! | `peers.rs` | [`Peers`]: the only entry point for sending to a node or calling it |
//! | `frame.rs` | frames, and the hello that begins a connection |
//! | `connection.rs` | an open connection: sends and receives frames and pings |
//! | `network.rs` | [`Network`]: the transport: TCP, or a simulation |
//! | `names.rs` | DNS lookups by the operating system, shared among callers |
//! | `opening.rs` | opens a connection: the DNS lookup and the hello |
//! | `dial.rs` | dials one peer, and reconnects |
//! | `allowance.rs` | bounds the direct replies that wait on a link |
//! | `pings.rs` | a connection's round-trip time, and how far the peer has read |
//! | `deadline.rs` | the deadline of a call, by the clock of the node that executes it |
//! | `listen.rs` | accepts connections from peers |
//! | `call.rs` | the calls (RPCs) and notifications between nodes, and their encoding |
//! | `activation.rs` | peer messages about single active consumers |
//! | `usage.rs` | peer messages with connection and channel counts, for limits |
//! | `clock.rs` | the cluster time that the nodes agree on, despite clock skew |
//! | `leaders.rs` | the leaderships, alarms and resync epochs that nodes have reported |
//! | `reach.rs` | reachability: the peers with working links in both directions |

mod activation;
mod allowance;
mod call;
mod clock;
mod connection;
mod deadline;
mod dial;
mod frame;
mod leaders;
mod listen;
mod names;
mod network;
mod opening;
mod peers;
mod pings;
mod reach;
mod usage;

use std::{
    collections::HashMap,
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use bytes::Bytes;
use ferrymq_replication::{Lane, NodeId, TransportError};

pub(crate) use activation::{Activation, ActiveConsumer};
pub(crate) use call::{
    Attachment, BackpressureCause, CLAIMED_TOGETHER, Call, Claimed, GetReply, HeldBy, Notice, Notification,
    QueueCounts, Reply, ResyncReport, ShardReport, decode, encode,
};
pub(crate) use dial::{Peer, ask};
pub(crate) use frame::Hello;
pub(crate) use listen::listen;
pub use names::resolve;
pub use network::{Accepting, Connecting, Listener, Lookup, Network, Stream, Tcp, without_lookup};
pub(crate) use opening::{find, is_another_node, who_is_at};
pub(crate) use peers::{ANOTHER_TOKEN, ANOTHER_VOLUME, Peers};
pub(crate) use usage::{Account, Usage};

/// Handles incoming traffic. Implemented once, by the node.
pub(crate) trait Receive: Send + Sync + 'static {
    /// Checks the peer's hello and returns this node's own. An error is sent to the peer, and closes the connection.
    fn greet(&self, hello: &Hello) -> Result<Hello, String>;

    /// Answers a request to a group's replica.
    fn raft(&self, group: u32, request: Bytes) -> impl Future<Output = Result<Bytes, String>> + Send;

    /// Answers a call.
    fn call(&self, from: &Hello, request: Bytes) -> impl Future<Output = Result<Bytes, String>> + Send;

    /// Handles a one-way message. Must not block.
    fn notify(&self, from: &Hello, message: Bytes);

    /// Called when `node` becomes reachable or unreachable.
    fn reachable(&self, node: NodeId, reachable: bool);

    /// Called when any lane to a node opens or closes.
    fn answered(&self, _node: NodeId) {}

    /// Called when the incoming connection for calls and one-way messages from `node` opens or closes. A node has one
    /// at a time.
    fn connected(&self, node: NodeId, connected: bool);
}

/// The links to all other nodes.
pub(crate) struct PeerLinks {
    peers: RwLock<HashMap<NodeId, Arc<Peer>>>,
}

impl PeerLinks {
    pub(crate) fn new() -> Self {
        Self { peers: RwLock::default() }
    }

    /// Reconciles the links with `wanted`: dials new ones and closes the others. Returns the nodes whose links were
    /// closed.
    pub(crate) fn set(&self, wanted: &HashMap<NodeId, String>, dial: impl Fn(NodeId, &str) -> Peer) -> Vec<NodeId> {
        let mut peers = self.peers.write().unwrap_or_else(PoisonError::into_inner);
        let mut closed = Vec::new();
        peers.retain(|node, peer| {
            let stays = wanted.get(node).is_some_and(|address| address == peer.address());
            closed.extend((!stays).then_some(*node));
            stays
        });
        for (node, address) in wanted {
            peers.entry(*node).or_insert_with(|| Arc::new(dial(*node, address)));
        }
        closed
    }

    pub(crate) fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.peers.read().unwrap_or_else(PoisonError::into_inner).get(&node).cloned()
    }

    pub(crate) fn peers(&self) -> Vec<(NodeId, Arc<Peer>)> {
        self.peers.read().unwrap_or_else(PoisonError::into_inner).iter().map(|(id, peer)| (*id, peer.clone())).collect()
    }

    /// Closes all links.
    pub(crate) fn close(&self) {
        self.peers.write().unwrap_or_else(PoisonError::into_inner).clear();
    }

    pub(crate) async fn raft(
        &self,
        target: NodeId,
        lane: Lane,
        group: u32,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        let Some(peer) = self.peer(target) else {
            return Err(TransportError::Unreachable { node: target, reason: "it is no member of this cluster".into() });
        };
        peer.raft(lane, group, request, timeout).await
    }
}
