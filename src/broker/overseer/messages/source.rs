//! A queue that a user may read, and the replica that is asked for its messages.

use std::{sync::Arc, time::Duration};

use ferrymq_catalogue::rights::Permission;
use ferrymq_core::{Identity, Kind, QueueName, Refusal, VirtualHostName};
use ferrymq_overseer::{Browse, Error, Result};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    access::Access,
    clients::Sessions,
    link::{Call, Reply, encode},
    metadata::QueueLocation,
    shard::{Scan, ScanMode, Scanned},
    timeouts::{ATTEMPT, PATIENCE, PAUSE},
};

/// How long a browse waits for a leader, of the catalogue or of the shard, before it does without.
const FOR_LEADER: Duration = Duration::from_secs(2);

/// A queue that a user may read.
pub(super) struct Source {
    pub(super) node: Arc<Sessions>,
    pub(super) access: Access,
    pub(super) queue: QueueLocation,
    pub(super) is_log: bool,
}

impl Source {
    /// Checks what a consumer would be checked for. It opens no session, and needs no quorum.
    pub(super) async fn open(node: &Arc<Sessions>, who: &Identity, vhost: &str, name: &str) -> Result<Self> {
        let _ = timeout(FOR_LEADER, node.catalogue.catch_up_unless_cut_off()).await;
        let access = Access::open(node, who, VirtualHostName::new(vhost.to_owned())?, false)?;
        access.to_queue(node, Permission::Read, &QueueName::new(name.to_owned())?)?;
        let queue = locate(node, vhost, name)?;
        let is_log = node.catalogue.read(|catalogue| catalogue.log(queue.id).is_some())?;
        Ok(Self { node: node.clone(), access, queue, is_log })
    }

    /// Numbers are used again in a new queue, in a shard that replaces a lost one, and in a recovered cluster.
    pub(super) fn incarnation(&self) -> String {
        let cluster = self.node.local.identity().membership.map(|it| it.cluster_id).unwrap_or_default();
        format!("{cluster}.{}.{}", self.queue.shard, self.queue.id)
    }

    /// Converts a position that users see. Numbers count from 1, and the offsets of a log from 0.
    pub(super) fn number_at(&self, position: u64) -> u64 {
        position.saturating_add(self.is_log.into())
    }

    pub(super) fn position_of(&self, number: u64) -> u64 {
        number.saturating_sub(self.is_log.into())
    }

    /// Reads from the leader, or else from any replica, which may lack the latest changes.
    pub(super) async fn browse(&self, wanted: Browse) -> Result<Scanned> {
        let Self { node, queue, .. } = self;
        let call = |mode| call(queue, mode, wanted.clone(), None);
        let (of_leader, until) = (encode(&call(ScanMode::Confirmed)), Instant::now() + FOR_LEADER);
        while Instant::now() < until {
            if let Some(reply) = node.peers.ask_leader_once(queue.shard, &of_leader, PATIENCE).await {
                return scanned(queue, reply);
            }
            sleep(PAUSE).await;
        }
        for replica in node.catalogue.shard_record(queue.shard).map(|it| it.placed_on).unwrap_or_default() {
            match node.peers.call(replica, call(ScanMode::Applied), ATTEMPT).await {
                None | Some(Reply::NotLeader) => {}
                Some(reply) => return scanned(queue, reply),
            }
        }
        Err(Error::Unavailable("no broker that keeps the queue answers; see that they run, and are upgraded".into()))
    }
}

/// Looks up a queue. An exclusive one is refused: only its connection may read it, and its messages end with that.
pub(super) fn locate(node: &Sessions, vhost: &str, name: &str) -> Result<QueueLocation> {
    let found = node.catalogue.read(|catalogue| {
        let record = catalogue.client_queue(vhost, name)?;
        Some((QueueLocation::of(vhost, name, record)?, record.exclusive.is_some()))
    })?;
    let (name, virtual_host) = (name.to_owned(), vhost.to_owned());
    match found {
        Some((queue, false)) => Ok(queue),
        Some((_, true)) => Err(Refusal::Locked { name, virtual_host }.into()),
        None => Err(Refusal::NotFound { kind: Kind::Queue, name, virtual_host }.into()),
    }
}

/// Reads the messages with the ascending `numbers` from a leader that has a quorum.
pub(super) async fn read_selected(
    node: &Sessions,
    queue: &QueueLocation,
    mode: ScanMode,
    numbers: &[u64],
    body_bytes: usize,
) -> Result<Scanned> {
    let wanted = Browse { limit: numbers.len(), body_bytes, ..Browse::default() };
    scanned(queue, node.shards.ask_about(queue, &call(queue, mode, wanted, Some(numbers.to_vec()))).await?)
}

fn call(queue: &QueueLocation, mode: ScanMode, wanted: Browse, only: Option<Vec<u64>>) -> Call {
    Call::Browse(Box::new(Scan { shard: queue.shard, queue: queue.id, mode, wanted, only }))
}

fn scanned(queue: &QueueLocation, reply: Reply) -> Result<Scanned> {
    match reply {
        Reply::Browsed(result) => result.map_err(Error::Unavailable),
        Reply::Gone => Err(queue.not_found().into()),
        _ => Err(Error::Unavailable("the queue's broker gave an answer that makes no sense".into())),
    }
}
