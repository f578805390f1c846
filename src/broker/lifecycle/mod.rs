//! A node's life in its cluster: it forms or joins it, reconciles, and recovers from losses.
//!
//! | file | what is in it |
//! |---|---|
//! | `state.rs` | [`Lifecycle`]: what the steps of a node's life share |
//! | `beginning.rs` | a shard of which a first voter was replaced before it was noted to have begun |
//! | `cluster_view.rs` | the cluster as this node sees it, for the admin API |
//! | `hand_backs.rs` | how often a shard is handed back to a node that loses it again and again |
//! | `inherit.rs` | a shard in the place of one of which too little is left, made of that |
//! | `leadership_transfer.rs` | to whom leadership goes |
//! | `linkage.rs` | which other nodes are linked with each other, and whether they can do without this one |
//! | `lost.rs` | shards of which nothing is left, or too little |
//! | `membership.rs` | forming a cluster, and joining one |
//! | `phase.rs` | where a node is in its life, and whether clients are sent to it |
//! | `placement.rs` | emptying a node, and letting go of shards |
//! | `reconcile.rs` | the reconcile loop: links, replicas, members, leaders |
//! | `reconfigure.rs` | the members of the groups that this node leads |
//! | `recover.rs` | a cluster that lost most of its volumes, and goes on with what is left |
//! | `refill.rs` | the end of what follows damage |
//! | `removals.rs` | shards whose data is being removed from this node |
//! | `rivals.rs` | how it does not go on by a second node while the first is started again |
//! | `scrubbing.rs` | how damage is looked for in what nobody reads, and when the node ends for it |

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
