//! A node that is cut off from its cluster for long closes its sessions.

use std::time::Duration;

use ferrymq_core::Event;
use futures::future::join_all;
use tokio::time::interval;

use super::Sessions;
use crate::link::{Call, Reply, decode, encode};

/// How often an idle node catches up.
const OFTEN: Duration = Duration::from_secs(1);
/// How many times a node with stale user data must fail to catch up, while a peer reports success, before it
/// disconnects its clients. When a quorum returns, some node always notices before the others.
const LEFT_OUT_AFTER: u32 = 4;
/// The timeout for the peers' reports. This node does not try to catch up meanwhile.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// The close reason sent to those clients.
const LEFT_OUT: &str =
    "this broker is out of step with its cluster, and does not know which users there are; connect to another broker";

impl Sessions {
    /// Catches up periodically, to detect when this node is cut off. If the cluster continues without it for long, the
    /// node disconnects its clients: their users may have been deleted, and shard leaders would serve them forever.
    pub(crate) async fn stay_current(&self) {
        let mut often = interval(OFTEN);
        let mut left_out = 0;
        while !self.local.is_stopping() {
            often.tick().await;
            if let Err(error) = self.catalogue.catch_up().await {
                tracing::warn!(%error, "clients are sent to other brokers meanwhile");
            }
            if !self.has_doubtful_sessions() {
                left_out = 0;
            } else if left_out < LEFT_OUT_AFTER && self.is_another_current().await {
                left_out += 1;
                // Once is enough: no client can log in until this node has caught up.
                if left_out == LEFT_OUT_AFTER && self.has_doubtful_sessions() {
                    tracing::warn!(
                        "the cluster goes on without this broker, which closes the connections of its clients"
                    );
                    self.notify_sessions(|| Event::Closing(LEFT_OUT.into()));
                }
            }
        }
    }

    /// Whether this node has sessions, and no longer knows whether their users exist.
    fn has_doubtful_sessions(&self) -> bool {
        self.catalogue.replica.get().is_some_and(|open| !open.currency.knows_users()) && !self.all().is_empty()
    }

    /// Whether a peer reports being in sync with a majority. Without a majority no user can be deleted, and clients
    /// have nowhere else to go.
    async fn is_another_current(&self) -> bool {
        let asked = self.peers.links.peers().into_iter().map(|(_, peer)| async move {
            let reply = peer.call(encode(&Call::IsCurrent), ANSWER_WITHIN).await;
            reply.is_ok_and(|reply| matches!(decode(&reply), Ok(Reply::Current(true))))
        });
        join_all(asked).await.contains(&true)
    }
}
