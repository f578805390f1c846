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
//! | `state.rs` | [`Transactions`]: tracks this node's open transactions, and sends their commands to shards |
//! | `deliveries.rs` | [`Deliveries`]: the deliveries that a transaction settles, which are requeued unless it commits |
//! | `plan.rs` | [`Plan`]: a routed transaction, split by shard and checked against its limits |
//! | `coordinator.rs` | the steps of one attempt to commit |
//! | `recovery.rs` | leaders resolve transactions that their owners have abandoned |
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
