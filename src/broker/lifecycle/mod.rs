//! A node's life in its cluster: it forms or joins it, reconciles, and recovers from losses.
//!
//! | file | what is in it |
//! |---|---|
//! | `state.rs` | [`Lifecycle`]: the state that these steps share |
//! | `beginning.rs` | handles a shard whose initial voter was replaced before its start was recorded |
//! | `cluster_view.rs` | the cluster as this node sees it, for the admin API |
//! | `hand_backs.rs` | backoff for returning leadership to a node that keeps losing it |
//! | `inherit.rs` | seeds a replacement shard with the remaining data of one that lost its quorum |
//! | `leadership_transfer.rs` | decides when to transfer leadership, and to which node |
//! | `linkage.rs` | the connectivity among the other nodes, and whether they can do without this one |
//! | `lost.rs` | handles shards that have lost their quorum or all their replicas |
//! | `membership.rs` | forms or joins a cluster |
//! | `phase.rs` | a node's lifecycle phase, and its readiness for clients |
//! | `placement.rs` | drains a node, and drops replicas that have moved elsewhere |
//! | `reconcile.rs` | the reconcile loop: links, replicas, members, leaders |
//! | `reconfigure.rs` | Raft membership changes in the groups that this node leads |
//! | `recover.rs` | disaster recovery after a cluster has lost most of its volumes |
//! | `refill.rs` | finishes the recovery from corruption once peers have refilled this node |
//! | `removals.rs` | shards whose data is being removed from this node |
//! | `rivals.rs` | prevents split brain: no second node recovers the cluster while the first restarts |
//! | `scrubbing.rs` | scrubs sealed segments for corruption, and decides when the node exits because of it |

mod beginning;
mod cluster_view;
mod hand_backs;
mod inherit;
mod leadership_transfer;
mod linkage;
mod lost;
mod membership;
mod phase;
mod placement;
mod reconcile;
mod reconfigure;
mod recover;
mod refill;
mod removals;
mod rivals;
mod scrubbing;
mod state;

pub use cluster_view::{ClusterView, NodeView, RestorationView, SafeToStop, ShardView};
pub(crate) use cluster_view::{Led, shard_view};
pub(crate) use lost::Remains;
pub use lost::ShardLoss;
pub use membership::{FirstNode, FirstUser, FormError, Formation, RestoreOrder};
pub use phase::Phase;
pub use placement::PlacementRefusal;
pub(crate) use reconfigure::removed_among;
pub use recover::Recovery;
pub use scrubbing::Scrubbing;
pub(crate) use state::Lifecycle;
