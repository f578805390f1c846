//! A node: what it is made of, and how its parts reach each other.
//!
//! | file | what is in it |
//! |---|---|
//! | `start.rs` | [`Node`]: starting, and what it is asked from outside |
//! | `stop.rs` | handing over, and stopping |
//! | `phase.rs` | where a node is in its life, and whether clients are sent to it |
//! | `inner.rs` | [`Inner`]: what all parts share |
//! | `ports.rs` | the node as the port of front ends |
//! | `requests.rs` | changing the catalogue, asking a shard's leader, putting commands into a shard |
//! | `proposing.rs` | how a command gets into the catalogue's log, unless it comes late |
//! | `crowd.rs` | how many changes of the catalogue clients have under way |
//! | `sparing.rs` | the pace of what clients declare, bind and get in vain while a disk is short of space |
//! | `deletion.rs` | the one way in which a queue is deleted |
//! | `purging.rs` | how a queue is purged, and only once |
//! | `owned.rs` | the exclusive queues that sessions count on, and the end of a session that has lost one |
//! | `renewal.rs` | how an auto-delete queue stays that is declared again after its last consumer was lost |
//! | `publishing.rs` | messages on their way into queues, and those whose queues went meanwhile |
//! | `currency.rs` | how this node's copy of the catalogue catches up with the cluster's |
//! | `logs.rs` | reading logs from whichever replica, and what retention removes of them |
//! | `distant_reads.rs` | the turns of reads of logs at other nodes |
//! | `log_answers.rs` | room for large answers to reads of logs from other nodes |
//! | `left_behind.rs` | mirrors of this node whose logs are read at their leaders, as these send them nothing |
//! | `receive.rs` | what comes in from other nodes |
//! | `late.rs` | messages that consumers get later, as there was no memory for them |
//! | `leaders.rs` | who leads what, and what follows when that changes |
//! | `leaderless.rs` | what clients are answered while a queue has no leader |
//! | `memory_alarm.rs` | whether this node takes too much memory for publishers to go on |
//! | `reach.rs` | with which nodes this one is linked both ways |
//! | `linkage.rs` | which other nodes are linked with each other, and whether they can do without this one |
//! | `succession.rs` | to whom leadership goes |
//! | `hand_backs.rs` | how often a shard is handed back to a node that loses it again and again |
//! | `willingness.rs` | whether this node takes leadership |
//! | `clock.rs` | what time it is, as the nodes agree |
//! | `membership.rs` | forming a cluster, and joining one |
//! | `level.rs` | what may be written and said while brokers of two versions run |
//! | `placement.rs` | emptying a node, and letting go of shards |
//! | `removals.rs` | shards whose data is being removed from this node |
//! | `upkeep.rs` | what is put right again and again: links, replicas, members, leaders |
//! | `short_logs.rs` | how the logs of all replicas are kept short, and their journal small |
//! | `shard_queues.rs` | the queues that upkeep makes, deletes and clears in the shards that this node leads |
//! | `reconfigure.rs` | the members of the groups that this node leads |
//! | `lost.rs` | shards of which nothing is left, or too little |
//! | `inherit.rs` | a shard in the place of one of which too little is left, made of that |
//! | `offsets.rs` | how logs skip offsets where they may have lost their ends |
//! | `recover.rs` | a cluster that lost most of its volumes, and goes on with what is left |
//! | `rivals.rs` | how it does not go on by a second node while the first is started again |
//! | `scrubbing.rs` | how damage is looked for in what nobody reads, and when the node ends for it |
//! | `heal.rs` | the end of what follows damage |
//! | `archive.rs` | what this node archives |
//! | `held.rs` | what stays on the disk because it is not archived yet, and its bound |
//! | `backups.rs` | backups of the cluster |
//! | `pruning.rs` | how what no backup needs goes from the archive, also after a failure or a stop |
//! | `restore.rs` | a shard of a new cluster, made of what an archive has |
//! | `search.rs` | the search in an archive for what a new cluster begins with |
//! | `users.rs` | who logs in, and the sessions of users that go |
//! | `passwords.rs` | checking passwords, at nobody else's cost |
//! | `declared_users.rs` | users: declaring, removing and looking at them, for the admin API |
//! | `cluster_view.rs` | the cluster as this node sees it, for the admin API |
//! | `statistics.rs` | the node in figures |
//! | `topics.rs` | topics: declaring, removing and looking at them, for the admin API |
//! | `topic_list.rs` | the list of all topics, which the operator follows |
//! | `topic_names.rs` | whether the names and numbers of a topic can be |
//! | `topic_room.rs` | whether there is memory for the bindings of a topic |
//! | `looked_into.rs` | what only a simulation asks |
//! | `fixture.rs` | nodes for tests |

mod archive;
mod backups;
mod beginning;
mod clock;
mod cluster_view;
mod crowd;
mod currency;
mod declared_users;
mod deletion;
mod distant_reads;
#[cfg(test)]
pub(crate) mod fixture;
mod hand_backs;
mod heal;
mod held;
mod inherit;
mod inner;
mod late;
mod leaderless;
mod leaders;
mod left_behind;
mod level;
mod linkage;
mod log_answers;
mod logs;
#[cfg(feature = "simulation")]
mod looked_into;
mod lost;
mod membership;
mod memory_alarm;
mod offsets;
mod owned;
mod passwords;
mod phase;
mod placement;
mod ports;
mod proposing;
mod pruning;
mod publishing;
mod purging;
mod reach;
mod receive;
mod reconfigure;
mod recover;
mod removals;
mod renewal;
mod requests;
mod restore;
mod rivals;
mod scrubbing;
mod search;
mod shard_queues;
mod short_logs;
mod sparing;
mod start;
mod statistics;
mod stop;
mod succession;
mod topic_list;
mod topic_names;
mod topic_room;
mod topics;
mod upkeep;
mod users;
mod willingness;

pub use cluster_view::{ClusterView, NodeView, RestorationView, SafeToStop, ShardView};
pub use declared_users::{User, UserDeclared, UserPermission, UserRefusal, UserView};
pub(crate) use deletion::{Deletion, Only, QueuePlace, Way};
pub use ferrymq_catalogue::LATEST_LEVEL;
pub(crate) use ferrymq_catalogue::OUTGROWN;
pub(crate) use inner::Inner;
#[cfg(feature = "simulation")]
pub use looked_into::ReplicaState;
pub use lost::ShardLoss;
pub use membership::{FirstNode, FirstUser, FormError, Formation, RestoreOrder};
pub use phase::Phase;
pub use placement::PlacementRefusal;
pub use recover::Recovery;
pub(crate) use requests::PATIENCE;
pub(crate) use restore::is_only_overdue;
pub use scrubbing::{ScrubFigures, Scrubbing};
pub(crate) use sparing::Pace;
pub use start::{Node, Settings, StartError};
pub use statistics::{LedShard, MessageCounts, Objects, QueueFigures, QueueTotals, ShardCounts, Statistics};
pub use topic_list::{TopicList, TopicPage};
pub use topics::{Binding, QueueInTopic, QueueView, Topic, TopicLog, TopicRefusal, TopicView};
pub(crate) use users::OpenSession;
