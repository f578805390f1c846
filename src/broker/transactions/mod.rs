//! Transactions over queues of any shards: two-phase commit with a home shard, as docs/decisions/0064 has it.
//!
//! ```text
//! client's node    Prepare --> all shards     Decide --> home     Finish --> the others     Forget --> home
//! ```
//!
//! The client's node owns a transaction and takes these steps. Where it fails to, the leaders of the shards take over.
//!
//! | file | what is in it |
//! |---|---|
//! | `state.rs` | [`Transactions`]: the open transactions of this node, and the way of a command to a shard |
//! | `deliveries.rs` | [`Deliveries`]: what a transaction settles, which is requeued unless it commits |
//! | `plan.rs` | [`Plan`]: a routed transaction, by shard and within its bounds |
//! | `coordinator.rs` | the steps of one attempt to commit |
//! | `recovery.rs` | leaders resolve what an owner has left behind |
//!
//! `session/committing.rs` routes the messages, and repeats an attempt that was aborted through no fault of its client.

mod coordinator;
mod deliveries;
mod plan;
mod recovery;
mod state;

pub(crate) use coordinator::Failure;
pub(crate) use deliveries::Deliveries;
pub(crate) use plan::Plan;
pub(crate) use state::Transactions;
