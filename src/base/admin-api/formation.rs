//! A cluster is formed once, by `POST /admin/v1/form` to one of its members. The caller keeps the record of that: the
//! operator in the MessageQueue's status, `dev` in its data directory.

use serde::{Deserialize, Serialize};

use crate::RestoreOrder;

/// A request to form a cluster. Repeating it returns the same answer; a different one is refused with
/// [`Reason::AlreadyFormed`](crate::Reason::AlreadyFormed).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Formation {
    /// The new cluster's id: a UUID, recorded before this is sent.
    pub cluster_id: String,
    /// Its initial nodes. Each must be reachable and unformed, and have the stated identity.
    pub members: Vec<Member>,
    /// The default number of mirrors of a queue.
    pub default_mirrors: u8,
    /// Its first users; each may do everything.
    pub users: Vec<NewUser>,
    /// What to restore from another cluster's archive, if anything. `restoreFrom` in the brokers' configuration names
    /// the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreOrder>,
}

/// An initial node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// Its ordinal in the StatefulSet.
    pub ordinal: u32,
    /// Its identity, as reported in its `NodeStatus`.
    pub uuid: String,
    /// Its zone, if it has one.
    pub zone: Option<String>,
}

/// A user with full permissions: one to create, or (`PUT /admin/v1/users`) the one that replaces the current one.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NewUser {
    /// The name.
    pub name: String,
    /// The password; kept only as a hash.
    pub password: String,
    /// May log in only from the broker's own machine.
    #[serde(default)]
    pub loopback_only: bool,
}
