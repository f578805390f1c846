//! Handles requests from other replicas: appends, votes and snapshot chunks.

use std::{io, sync::Arc};

use bytes::{Bytes, BytesMut};
use ferrymq_journal::DiskFile;
use ferrymq_wire::{Reader, Write as _};
use openraft::raft::{AppendEntriesRequest, VoteRequest};

use super::{Group, unanswered};
use crate::{
    blocking::blocking,
    codec,
    election::VOTE_TIMEOUT,
    incoming::{self, Incoming},
    log::LiveRecord,
    machine::Machine,
    network,
    snapshot::FULL_RETRY,
    task,
    types::{Snapshot, SnapshotMeta, Types, Vote},
};

impl<M: Machine> Group<M> {
    /// Answers a request that came from another replica of this group.
    ///
    /// # Errors
    ///
    /// A message, if the request is malformed, this replica has stopped, or the response takes longer than the sender
    /// waits.
    pub async fn handle(&self, request: Bytes) -> Result<Bytes, String> {
        let (raft, bytes) = (self.raft.clone(), request.len());
        let mut from = Reader::new(request);
        let text = |error: ferrymq_wire::Malformed| error.to_string();
        match from.u8("request").map_err(text)? {
            network::APPEND => {
                let request = codec::take_append(&mut from).map_err(text)?;
                let (term, is_heartbeat) = (request.vote.leader_id.term, request.entries.is_empty());
                let append = async move { raft.append_entries(request).await.map_err(|error| error.to_string()) };
                let response = if is_heartbeat {
                    self.unanswered.ask(Some(term), self.stale_after, append).await?
                } else {
                    // Entries do not queue behind heartbeats, because they may free the space that those wait for. They
                    // arrive one request at a time. But openraft processes none while it saves a vote, and every resent
                    // copy would be kept.
                    let mut saves_vote = self.log.saves_vote.subscribe();
                    let append = async move {
                        // It fails only without a sender, and the log has one.
                        let _ = saves_vote.wait_for(|saves| !*saves).await;
                        append.await
                    };
                    unanswered::within(network::time_for(bytes), append).await?
                };
                Ok(codec::append_response(&response))
            }
            network::VOTE => {
                let request = codec::take_vote_request(&mut from).map_err(text)?;
                self.may_vote_for(&request)?;
                let (asked, patience) = (request.vote, self.log.patience.clone());
                let vote = async move {
                    let response = raft.vote(request).await.map_err(|error| error.to_string())?;
                    if !response.vote_granted {
                        patience.refused(asked);
                    }
                    Ok::<_, String>(codec::vote_response(&response))
                };
                self.unanswered.ask(None, VOTE_TIMEOUT, vote).await
            }
            network::PRE_VOTE => {
                let request = codec::take_vote_request(&mut from).map_err(text)?;
                self.may_vote_for(&request)?;
                let pre_vote = async move { raft.pre_vote(request).await.map_err(|error| error.to_string()) };
                let response = self.unanswered.ask(None, self.stale_after, pre_vote).await?;
                // Check only now: the request may have waited behind the sync of a vote.
                self.log.patience.allow_next_term().map_err(|error| error.to_string())?;
                Ok(codec::vote_response(&response))
            }
            network::TRANSFER => {
                let request = codec::take_transfer(&mut from).map_err(text)?;
                let response = raft.handle_transfer_leader(request).await.map_err(|error| error.to_string())?;
                Ok(Bytes::from(vec![u8::from(response.is_ok())]))
            }
            network::SNAPSHOT => self.take_snapshot(from).await,
            kind => Err(format!("request {kind} is unknown; is another node of a newer version?")),
        }
    }

    async fn take_snapshot(&self, mut from: Reader) -> Result<Bytes, String> {
        let text = |error: ferrymq_wire::Malformed| error.to_string();
        let vote = codec::take_vote(&mut from).map_err(text)?;
        let meta = codec::take_snapshot_meta(&mut from).map_err(text)?;
        // Reject a stale leader's snapshot before it displaces the next leader's. Reject only with a later term:
        // openraft treats every response as success unless its vote is higher than the sender's.
        let own = self.log.index().vote();
        if let Some(later) = own.filter(|own| own.leader_id.term > vote.leader_id.term) {
            return Ok(self.answer_to_piece(&later));
        }
        let mut answer = vote;
        let piece = from.u8("piece").map_err(text)?;
        self.incoming().admit(vote, meta.last_log_id, piece == network::SNAPSHOT_BEGINS)?;
        match piece {
            network::SNAPSHOT_BEGINS => self.begin_incoming().await?,
            network::SNAPSHOT_ENTRIES => {
                let mut entries: Vec<LiveRecord> = Vec::new();
                while !from.is_empty() {
                    entries.push((from.u64("index").map_err(text)?, from.bytes("entry").map_err(text)?));
                }
                // A partial chunk is the last one, and the state that follows it frees the replica's old data.
                let is_full = entries.iter().map(|(_, record)| record.len()).sum::<usize>() >= network::CHUNK;
                if is_full && self.store.journal().is_in_last_segment() {
                    // Delay the error, or the leader would resend immediately.
                    tokio::time::sleep(FULL_RETRY).await;
                    return Err("the disk is full: the replica is filled once messages are consumed".to_owned());
                }
                // A sender that gave up on a chunk resends it, and each copy would wait in memory behind the first.
                if tokio::time::timeout(FULL_RETRY, self.log.until_sent_are_kept()).await.is_err() {
                    return Err("the disk is full or slow: entries that came before are not written yet".to_owned());
                }
                self.keep_incoming(entries).await?;
            }
            network::SNAPSHOT_STATE => {
                let offset = from.u64("offset").map_err(text)?;
                let last = from.u8("last").map_err(text)? == 1;
                let part = from.rest();
                // Installing writes the state a second time. That would wait for space that only a snapshot can free,
                // and no smaller one could replace it. A snapshot that is not ahead of this replica is not installed.
                let is_installed = last && meta.last_log_id.is_some_and(|id| id.index > self.applied());
                if is_installed && self.store.lacks_beside_last_segment(offset.saturating_add(2 * part.len() as u64)) {
                    let file = self.incoming().place(offset, part.len())?;
                    self.give_up_incoming(file).await?;
                    tokio::time::sleep(FULL_RETRY).await;
                    return Err("the disk is full: the replica is filled once its state is smaller".to_owned());
                }
                if let Some(vote) = self.take_incoming(vote, meta, offset, part, last).await? {
                    answer = vote;
                }
            }
            kind => return Err(format!("piece {kind} of a snapshot is unknown; is another node of a newer version?")),
        }
        Ok(self.answer_to_piece(&answer))
    }

    /// Encodes the response to a chunk. The sender continues only if `vote` is its own.
    fn answer_to_piece(&self, vote: &Vote) -> Bytes {
        // Entries purged here were also applied here, so the needed ones are already kept.
        let purged = self.log.index().purged().map_or(0, |id| id.index);
        let mut out = BytesMut::with_capacity(25);
        codec::put_vote(&mut out, vote);
        out.write_u64(self.incoming().entries_to().max(purged));
        out.freeze()
    }

    /// Starts receiving a snapshot.
    pub(crate) async fn begin_incoming(&self) -> Result<(), String> {
        let snapshot = self.snapshot.clone();
        let file = blocking(move || snapshot.incoming()).await.map_err(|error| error.to_string())?;
        self.incoming().begin(file);
        Ok(())
    }

    /// Stores entries that the incoming snapshot needs.
    pub(crate) async fn keep_incoming(&self, entries: Vec<LiveRecord>) -> Result<(), String> {
        let last = entries.last().map_or(0, |(index, _)| *index);
        self.log.keep_sent(entries).await.map_err(|error| error.to_string())?;
        self.incoming().has_entries_to(last);
        Ok(())
    }

    /// Stores a part of the incoming state. After the last part, installs the snapshot and returns the replica's vote.
    pub(crate) async fn take_incoming(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        offset: u64,
        part: Bytes,
        last: bool,
    ) -> Result<Option<Vote>, String> {
        let file = self.incoming().place(offset, part.len())?;
        let (to, bytes) = (file.clone(), part.clone());
        if let Err(error) = blocking(move || incoming::write(&*to, &bytes, offset)).await {
            self.give_up_incoming(file).await?;
            return Err(error.to_string());
        }
        let whole = self.incoming().add(&file, &part, last)?;
        let Some(snapshot) = whole else { return Ok(None) };
        let (raft, snapshot_file) = (self.raft.clone(), self.snapshot.clone());
        let cut = self.cut_before_install(vote, &meta);
        // Use a separate task, so that the snapshot is installed even if the connection closes and this future is
        // dropped.
        let installing = task::spawn(async move {
            let answer = async {
                if let Some(cut) = cut {
                    // If openraft rejects the vote here, it rejects it for the snapshot too.
                    raft.append_entries(cut).await.map_err(|error| error.to_string())?;
                }
                let installed = raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
                installed.map(|answer| answer.vote).map_err(|error| error.to_string())
            }
            .await;
            // The name may belong to the next incoming state by now. That is harmless: its file is open, and lasts
            // until it is closed.
            let removed = blocking(move || snapshot_file.remove_incoming()).await;
            answer.and_then(|answer| removed.map(|()| answer).map_err(|error| error.to_string()))
        });
        installing.await.map_err(|error| error.to_string())?.map(Some)
    }

    /// Returns the request that makes openraft truncate the log from the snapshot's last index, if the log has a
    /// conflicting entry there.
    ///
    /// On its own, openraft would truncate everything that it does not know to be committed, which after a restart is
    /// everything after the replica's own snapshot. It would do so before the new snapshot is written. After a crash in
    /// between, the replica would vote without committed entries, and with an outdated membership. The remaining
    /// doubtful entries are truncated once the snapshot is durable: see `cut_doubtful`.
    ///
    /// Until the replica has the sender's vote, an earlier leader can still append a conflicting entry, so the request
    /// is always made in that case.
    pub(super) fn cut_before_install(&self, vote: Vote, meta: &SnapshotMeta) -> Option<AppendEntriesRequest<Types>> {
        let (state, index) = (meta.last_log_id?, self.log.index());
        let has_another = index.slot(state.index).is_some_and(|slot| slot.term != state.leader_id.term);
        let may_get_another = index.vote() != Some(vote);
        let cut = AppendEntriesRequest { vote, prev_log_id: Some(state), entries: Vec::new(), leader_commit: None };
        (has_another || may_get_another).then_some(cut)
    }

    /// Forgets all received snapshot data, on a replica that has nothing else.
    pub(crate) async fn forget_incoming(&self) -> Result<(), String> {
        // Exclude upkeep: the next start would find entries rewritten after the mark. Unlock once the mark is queued:
        // nothing is left to rewrite, and the upkeep of all shards would wait here for the very space that it frees.
        let upkeep = self.upkeep.lock().await;
        let on_disk = self.log.forget_kept().map_err(|error| error.to_string())?;
        drop(upkeep);
        on_disk.await.map_err(|error| error.to_string())?;
        // If the replica was closed meanwhile, the file may belong to a reopened one.
        let Some(_step) = self.step_of_upkeep().await else { return Err("it was let go of".to_owned()) };
        *self.incoming() = Incoming::default();
        let snapshot = self.snapshot.clone();
        blocking(move || snapshot.remove_incoming()).await.map_err(|error| error.to_string())
    }

    /// Removes a partly received state whose sender led in a term before `term`.
    pub(super) async fn remove_incoming_before(&self, term: u64) -> io::Result<()> {
        let given_up = self.incoming().give_up_before(term);
        let Some(file) = given_up else { return Ok(()) };
        let snapshot = self.snapshot.clone();
        blocking(move || {
            drop(file);
            snapshot.remove_incoming()
        })
        .await
    }

    /// Abandons the state in `file`, because on a full disk the journal needs its space. The sender starts over.
    async fn give_up_incoming(&self, file: Arc<dyn DiskFile>) -> Result<(), String> {
        self.incoming().give_up(&file);
        let snapshot = self.snapshot.clone();
        blocking(move || snapshot.remove_incoming()).await.map_err(|error| error.to_string())?;
        self.log.make_room().await.map_err(|error| error.to_string())
    }

    /// Fails if the candidate's log is behind the log that this replica has forgotten.
    fn may_vote_for(&self, request: &VoteRequest<Types>) -> Result<(), String> {
        let had = self.log.index().forgotten();
        if request.last_log_id < had { Err("it has less than this replica once had".into()) } else { Ok(()) }
    }
}
