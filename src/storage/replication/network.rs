//! The messages between the replicas of a group, and their transport.

use std::{future::Future, io, pin::Pin, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use ferrymq_wire::{Reader, Write};
use openraft::{
    EmptyNode, OptionalSend, RaftNetworkFactory,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption, v2::RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use tokio::time::Instant;

use crate::{
    codec,
    disk_reader::reading,
    election::VOTE_TIMEOUT,
    log::{GroupLog, LiveRecord},
    log_index,
    outgoing::Outgoing,
    state::Saved,
    types::{GroupId, NodeId, Snapshot, Types, Vote},
};

pub(crate) const APPEND: u8 = 1;
pub(crate) const VOTE: u8 = 2;
pub(crate) const PRE_VOTE: u8 = 3;
pub(crate) const SNAPSHOT: u8 = 4;
pub(crate) const TRANSFER: u8 = 5;

/// The kinds of snapshot chunk: the start, entries that the state needs, and a part of the state. The receiver answers
/// the start with the index up to which it has all needed entries.
pub(crate) const SNAPSHOT_BEGINS: u8 = 0;
pub(crate) const SNAPSHOT_ENTRIES: u8 = 1;
pub(crate) const SNAPSHOT_STATE: u8 = 2;

/// Bytes of a snapshot sent at a time.
pub(crate) const CHUNK: usize = 512 << 10;
/// The time allowed to send and write `CHUNK` bytes, or to install them. The transport detects an unreachable peer
/// sooner.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// Selects the connection to a peer that a message uses, so that urgent messages never wait behind large ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Votes and heartbeats: small and urgent.
    Control,
    /// Entries and snapshots.
    Bulk,
}

/// Carries messages between nodes. Cheap to call; each call ends within its timeout.
pub trait Transport: Send + Sync + 'static {
    /// Sends a request to a group's replica on another node, and returns its response
    /// ([`Group::handle`](crate::Group::handle)).
    fn call(
        &self,
        target: NodeId,
        lane: Lane,
        group: GroupId,
        request: Bytes,
        timeout: Duration,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send + '_>>;

    /// Returns whether [`Lane::Bulk`] is connected to a node. Only a transport whose lanes can fail independently needs
    /// to override this.
    fn carries_entries(&self, _target: NodeId) -> bool {
        true
    }
}

/// Why no answer came.
#[derive(Debug, Clone, thiserror::Error)]
pub enum TransportError {
    /// There is no connection.
    #[error("node {node} cannot be reached: {reason}")]
    Unreachable {
        /// The node.
        node: NodeId,
        /// Why.
        reason: String,
    },
    /// The node did not send a valid response in time.
    #[error("node {node} did not answer: {reason}")]
    Failed {
        /// The node.
        node: NodeId,
        /// What happened.
        reason: String,
    },
}

/// Makes openraft's connections for one group.
pub(crate) struct Network {
    pub(crate) group: GroupId,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) log: GroupLog,
    pub(crate) outgoing: Outgoing,
}

impl Network {
    fn connection(&self, target: NodeId, lane: Lane) -> Connection {
        let (transport, log, outgoing) = (self.transport.clone(), self.log.clone(), self.outgoing.clone());
        Connection { group: self.group, target, lane, transport, log, outgoing }
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: NodeId, _node: &EmptyNode) -> Connection {
        self.connection(target, Lane::Bulk)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, _node: &EmptyNode) -> Connection {
        self.connection(target, Lane::Control)
    }
}

/// A group's connection to its replica on a peer.
pub(crate) struct Connection {
    group: GroupId,
    target: NodeId,
    lane: Lane,
    transport: Arc<dyn Transport>,
    log: GroupLog,
    outgoing: Outgoing,
}

impl Connection {
    async fn call(&self, lane: Lane, request: BytesMut, timeout: Duration) -> Result<Bytes, RPCError<Types>> {
        self.transport.call(self.target, lane, self.group, request.freeze(), timeout).await.map_err(|error| match error
        {
            TransportError::Unreachable { .. } => RPCError::Unreachable(Unreachable::new(&error)),
            TransportError::Failed { .. } => RPCError::Network(NetworkError::new(&error)),
        })
    }

    /// Sends the entries that the state needs, and then the state. Skips the entries that the peer already has.
    async fn send_snapshot(
        &self,
        vote: &Vote,
        snapshot: &Snapshot,
    ) -> Result<SnapshotResponse<Types>, RPCError<Types>> {
        let upto = snapshot.meta.last_log_id.map_or(0, |id| id.index);
        let (theirs, mut have) = self.send_piece(vote, snapshot, SNAPSHOT_BEGINS, 0, |_| ()).await?;
        if theirs != *vote {
            return Ok(SnapshotResponse::new(theirs));
        }
        let mut may_be_more = true;
        while may_be_more {
            let (entries, is_full) = next_piece(&self.log, have, upto).await.map_err(unreadable)?;
            may_be_more = is_full;
            let Some((last, _)) = entries.last() else { break };
            have = *last;
            let (theirs, _) =
                self.send_piece(vote, snapshot, SNAPSHOT_ENTRIES, 0, |out| put_entries(out, &entries)).await?;
            if theirs != *vote {
                return Ok(SnapshotResponse::new(theirs));
            }
        }
        let mut offset = 0;
        let mut check = snapshot.snapshot.seal().map(|seal| (seal, seal.begin()));
        loop {
            let saved = snapshot.snapshot.clone();
            let chunk = reading(move || saved.read(offset, CHUNK).inspect_err(|_| saved.break_seal()))
                .await
                .map_err(unreadable)?;
            let last = offset + chunk.len() as u64 == snapshot.snapshot.length();
            if let Some((seal, checksum)) = &mut check {
                checksum.add(&chunk);
                // Verify before sending the last chunk, which makes the peer install the snapshot.
                if last && !seal.matches(checksum) {
                    seal.set_broken();
                    return Err(unreadable(io::Error::other("the snapshot is not as it was written")));
                }
            }
            let put = |out: &mut BytesMut| {
                out.write_u64(offset);
                out.write_u8(u8::from(last));
                out.extend_from_slice(&chunk);
            };
            let installed = if last { snapshot.snapshot.length() } else { 0 };
            let sent = self.send_piece(vote, snapshot, SNAPSHOT_STATE, installed, put).await;
            let (theirs, _) = sent.inspect_err(|_| self.outgoing.failed_after(offset + chunk.len() as u64))?;
            if last || theirs != *vote {
                return Ok(SnapshotResponse::new(theirs));
            }
            offset += chunk.len() as u64;
        }
    }

    /// Sends one snapshot chunk, which makes the peer install `installed` bytes. Returns the peer's vote, and the index
    /// up to which it has the entries.
    async fn send_piece(
        &self,
        vote: &Vote,
        snapshot: &Snapshot,
        kind: u8,
        installed: u64,
        put: impl FnOnce(&mut BytesMut),
    ) -> Result<(Vote, u64), RPCError<Types>> {
        let mut out = BytesMut::with_capacity(CHUNK + 256);
        out.write_u8(SNAPSHOT);
        codec::put_vote(&mut out, vote);
        codec::put_snapshot_meta(&mut out, &snapshot.meta);
        out.write_u8(kind);
        put(&mut out);
        let limit = time_for(out.len().max(usize::try_from(installed).unwrap_or(usize::MAX)));
        let mut answer = Reader::new(self.call(Lane::Bulk, out, limit).await?);
        Ok((codec::take_vote(&mut answer).map_err(malformed)?, answer.u64("entries").map_err(malformed)?))
    }
}

/// Returns the entries after `have` for the next snapshot chunk, and whether the chunk is full. Every chunk but the
/// last is full: a replica in its last segment accepts only a partial one.
async fn next_piece(log: &GroupLog, mut have: u64, upto: u64) -> io::Result<(Vec<LiveRecord>, bool)> {
    let (mut entries, mut bytes) = (Vec::new(), 0);
    // Entries that are freed between lookup and read leave room for others.
    while bytes < CHUNK {
        let (of, from, room) = (log.clone(), have.saturating_add(1), CHUNK - bytes);
        let places = reading(move || of.places_needed(from, upto, room)).await?;
        let Some((last, _)) = places.last().copied() else { break };
        have = last;
        let of = log.clone();
        let read = reading(move || of.read_records(places)).await?;
        bytes += read.iter().map(|(_, record)| record.len()).sum::<usize>();
        entries.extend(read);
    }
    Ok((entries, bytes >= CHUNK))
}

/// Returns the timeout for `bytes` bytes.
pub(crate) fn time_for(bytes: usize) -> Duration {
    CHUNK_TIMEOUT * u32::try_from(bytes.div_ceil(CHUNK)).unwrap_or(u32::MAX).max(1)
}

fn put_entries(out: &mut BytesMut, entries: &[LiveRecord]) {
    for (index, record) in entries {
        out.write_u64(*index);
        out.write_bytes(record);
    }
}

fn unreadable(error: io::Error) -> RPCError<Types> {
    RPCError::Network(NetworkError::new(&error))
}

fn malformed(error: ferrymq_wire::Malformed) -> RPCError<Types> {
    RPCError::Network(NetworkError::new(&error))
}

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = Saved;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        let size: usize = request.entries.iter().map(|entry| log_index::size(&entry.payload)).sum();
        let mut out = BytesMut::with_capacity(128 + size);
        out.write_u8(APPEND);
        codec::put_append(&mut out, &request);
        // Openraft's timeout is the heartbeat interval. That suits a heartbeat, but a large entry would time out and be
        // resent repeatedly.
        let (lane, limit) = match request.entries.is_empty() {
            true => (Lane::Control, option.hard_ttl()),
            false => (self.lane, time_for(out.len())),
        };
        #[cfg(feature = "simulation")]
        let limit = if crate::simulation::Flaw::EntryInAHeartbeat.is_set() { option.hard_ttl() } else { limit };
        codec::take_append_response(self.call(lane, out, limit).await?).map_err(malformed)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let mut out = BytesMut::with_capacity(64);
        out.write_u8(VOTE);
        codec::put_vote_request(&mut out, &request);
        codec::take_vote_response(self.call(Lane::Control, out, VOTE_TIMEOUT).await?).map_err(malformed)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.log.patience.allow_next_term().map_err(|error| RPCError::Network(NetworkError::new(&error)))?;
        let mut out = BytesMut::with_capacity(64);
        out.write_u8(PRE_VOTE);
        codec::put_vote_request(&mut out, &request);
        codec::take_vote_response(self.call(Lane::Control, out, option.hard_ttl()).await?).map_err(malformed)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sending = self.outgoing.begin(snapshot.meta.last_log_id.map_or(0, |id| id.index));
        let answer = tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(&vote, &snapshot) => sent.map_err(StreamingError::from),
        };
        if answer.is_ok() {
            sending.arrived(Instant::now());
        }
        answer
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let mut out = BytesMut::with_capacity(64);
        out.write_u8(TRANSFER);
        codec::put_transfer(&mut out, &request);
        let answer = self.call(Lane::Control, out, option.hard_ttl()).await?;
        // If the transfer is refused, the leader notices because no election follows.
        match answer.first() {
            Some(1) => Ok(Ok(())),
            _ => Err(RPCError::Network(NetworkError::new(&io::Error::other("the transfer was refused")))),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(Duration::from_millis(100))))
    }
}

#[cfg(test)]
mod tests {
    use std::{
        path::Path,
        pin::pin,
        sync::{Mutex, mpsc},
    };

    use ferrymq_journal::{Disk as _, Journal, Options, SystemDisk};
    use ferrymq_testkit::SimulatedDisk;

    use super::*;
    use crate::{
        damage::Failure,
        log_index::LogIndex,
        types::{SnapshotMeta, StoredMembership, log_id, vote},
    };

    /// Takes everything, and notes how long that might have taken.
    #[derive(Default)]
    struct Patience(Mutex<Vec<Duration>>);

    impl Transport for Patience {
        fn call(
            &self,
            _: NodeId,
            _: Lane,
            _: GroupId,
            _: Bytes,
            timeout: Duration,
        ) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send + '_>> {
            self.0.lock().unwrap().push(timeout);
            let mut answer = BytesMut::new();
            codec::put_vote(&mut answer, &vote(1, 1, true));
            answer.write_u64(0);
            Box::pin(async move { Ok(answer.freeze()) })
        }
    }

    #[tokio::test]
    async fn a_piece_is_full_though_an_entry_of_it_is_given_free_between_being_looked_up_and_being_read() {
        let (disk, options) = (SimulatedDisk::new(1), Options { segment_bytes: CHUNK as u64, ..Options::default() });
        let journal = Journal::open(Arc::new(disk), Path::new("/journal"), options, &mut |_| Ok(())).unwrap();
        let log = GroupLog::new(1, journal, LogIndex::default(), u64::MAX, Failure::new());
        // Each takes a segment, and two fill a piece.
        for index in 1..=4 {
            log.keep(vec![(index, Bytes::from(vec![0; CHUNK / 8 * 5]))]).await.unwrap();
        }
        let indexes = |(entries, is_full): (Vec<LiveRecord>, bool)| {
            (entries.into_iter().map(|(index, _)| index).collect::<Vec<_>>(), is_full)
        };
        // The reader does one thing after the other: it looks the entries up once it is free, and not before the first poll has ended.
        let (busy, freed) = mpsc::channel::<()>();
        let mut before = pin!(reading(move || Ok(freed.recv().is_ok())));
        let mut piece = pin!(next_piece(&log, 0, 4));
        assert!(futures::poll!(&mut before).is_pending() && futures::poll!(&mut piece).is_pending());
        drop(busy);
        reading(|| Ok(())).await.unwrap();
        log.free(&[1]);
        assert_eq!(indexes(piece.await.unwrap()), (vec![2, 3], true));
        assert_eq!(indexes(next_piece(&log, 3, 4).await.unwrap()), (vec![4], false));
    }

    /// Whoever gives up on it begins again, with a later snapshot by then: on a slow disk that never ends.
    #[tokio::test]
    async fn a_piece_of_a_snapshot_has_the_time_that_its_bytes_take_and_the_last_one_that_of_the_whole_state() {
        let directory = tempfile::TempDir::new().unwrap();
        let options = Options { segment_bytes: 4 << 20, ..Options::default() };
        let journal = Journal::open(Arc::new(SystemDisk), directory.path(), options, &mut |_| Ok(())).unwrap();
        let log = GroupLog::new(1, journal, LogIndex::default(), u64::MAX, Failure::new());
        log.keep(vec![(1, Bytes::from(vec![0; 3 * CHUNK]))]).await.unwrap();
        let state = SystemDisk.create(&directory.path().join("state")).unwrap();
        state.write_at(&vec![0; 5 * CHUNK], 0).unwrap();

        let transport = Arc::new(Patience::default());
        let to = Connection {
            group: 1,
            target: 2,
            lane: Lane::Bulk,
            transport: transport.clone(),
            log,
            outgoing: Outgoing::default(),
        };
        let meta = SnapshotMeta { last_log_id: Some(log_id(1, 1)), last_membership: StoredMembership::default() };
        let snapshot = Snapshot { meta, snapshot: Saved::new(state, 0, 5 * CHUNK as u64) };
        to.send_snapshot(&vote(1, 1, true), &snapshot).await.unwrap();
        let chunks: Vec<u64> =
            transport.0.lock().unwrap().iter().map(|limit| limit.as_secs() / CHUNK_TIMEOUT.as_secs()).collect();
        // That it begins, the entry, and the state; each has a few bytes before it.
        assert_eq!(chunks, [1, 4, 2, 2, 2, 2, 5]);
    }
}
