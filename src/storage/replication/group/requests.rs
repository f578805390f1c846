//! What other replicas ask of this one: entries, votes, and the pieces of a snapshot.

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
    log::KeptEntry,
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
    /// A sentence: it cannot be read, this replica has stopped, or it has no answer for longer than its sender waits.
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
                    // Entries do not wait for heartbeats: they may make the room that is waited for. They come one request at a
                    // time. But openraft takes none while it saves a vote, and each copy that is sent again would be kept.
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
                // Only now: the request may have waited behind the sync of a vote.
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
        // Before it takes the place of what the next leader sends. Only by a later term: openraft takes every answer for
        // success whose vote is not above the sender's.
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
                let mut entries: Vec<KeptEntry> = Vec::new();
                while !from.is_empty() {
                    entries.push((from.u64("index").map_err(text)?, from.bytes("entry").map_err(text)?));
                }
                // A piece that is not full is the last one: with the state behind it, what the replica had before goes.
                let is_full = entries.iter().map(|(_, record)| record.len()).sum::<usize>() >= network::CHUNK;
                if is_full && self.store.journal().is_in_last_segment() {
                    // Or it would be sent again at once.
                    tokio::time::sleep(FULL_RETRY).await;
                    return Err("the disk is full: the replica is filled once messages are consumed".to_owned());
                }
                // Whoever gave up on a piece sends it again, and each copy would wait in memory behind the first.
                if tokio::time::timeout(FULL_RETRY, self.log.until_sent_are_kept()).await.is_err() {
                    return Err("the disk is full or slow: entries that came before are not written yet".to_owned());
                }
                self.keep_incoming(entries).await?;
            }
            network::SNAPSHOT_STATE => {
                let offset = from.u64("offset").map_err(text)?;
                let last = from.u8("last").map_err(text)? == 1;
                let part = from.rest();
                // It is written once more as it is installed. That would wait for room which only a state makes, and no
                // smaller one could take its place. One that is not ahead of this replica is not installed.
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

    /// The sender goes on only where the vote is its own.
    fn answer_to_piece(&self, vote: &Vote) -> Bytes {
        // What was purged here was applied here: what is needed of it is kept here.
        let purged = self.log.index().purged().map_or(0, |id| id.index);
        let mut out = BytesMut::with_capacity(25);
        codec::put_vote(&mut out, vote);
        out.write_u64(self.incoming().entries_to().max(purged));
        out.freeze()
    }

    /// A snapshot begins to come in.
    pub(crate) async fn begin_incoming(&self) -> Result<(), String> {
        let snapshot = self.snapshot.clone();
        let file = blocking(move || snapshot.incoming()).await.map_err(|error| error.to_string())?;
        self.incoming().begin(file);
        Ok(())
    }

    /// Entries that the state of the snapshot needs.
    pub(crate) async fn keep_incoming(&self, entries: Vec<KeptEntry>) -> Result<(), String> {
        let last = entries.last().map_or(0, |(index, _)| *index);
        self.log.keep_sent(entries).await.map_err(|error| error.to_string())?;
        self.incoming().has_entries_to(last);
        Ok(())
    }

    /// A part of its state; with the last one it is installed, and this gives the vote that the replica has then.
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
        // A task of its own: the state is installed also where the link ends meanwhile, and nobody waits here any more.
        let installing = task::spawn(async move {
            let answer = async {
                if let Some(cut) = cut {
                    // Where the vote is refused, it is so for the state as well.
                    raft.append_entries(cut).await.map_err(|error| error.to_string())?;
                }
                let installed = raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
                installed.map(|answer| answer.vote).map_err(|error| error.to_string())
            }
            .await;
            // The name may be that of the next state by now, which loses nothing: its file is open, and goes once it is closed.
            let removed = blocking(move || snapshot_file.remove_incoming()).await;
            answer.and_then(|answer| removed.map(|()| answer).map_err(|error| error.to_string()))
        });
        installing.await.map_err(|error| error.to_string())?.map(Some)
    }

    /// The request by which openraft cuts the log from the last entry of a state on, where the log has another one there.
    ///
    /// By itself it would cut off all that it does not know to be committed, which after a start is all behind the replica's own
    /// snapshot, and before the state is written: killed in between, the replica would vote without entries that were committed,
    /// and know the members of long ago. What is doubtful of the rest goes once the state is on the disk: see `cut_doubtful`.
    ///
    /// Until the replica has the sender's vote, an earlier leader can still put another entry there: so it is made then in any case.
    pub(super) fn cut_before_install(&self, vote: Vote, meta: &SnapshotMeta) -> Option<AppendEntriesRequest<Types>> {
        let (state, index) = (meta.last_log_id?, self.log.index());
        let has_another = index.slot(state.index).is_some_and(|slot| slot.term != state.leader_id.term);
        let may_get_another = index.vote() != Some(vote);
        let cut = AppendEntriesRequest { vote, prev_log_id: Some(state), entries: Vec::new(), leader_commit: None };
        (has_another || may_get_another).then_some(cut)
    }

    /// Forgets all that has come in of snapshots, of a replica that has nothing else.
    pub(crate) async fn forget_incoming(&self) -> Result<(), String> {
        // What is written again behind the mark would be found by the next start. Once that is given to the journal, nothing is left
        // to be written again: and the upkeep of all shards would wait here for just the room that it makes.
        let upkeep = self.upkeep.lock().await;
        let on_disk = self.log.forget_kept().map_err(|error| error.to_string())?;
        drop(upkeep);
        on_disk.await.map_err(|error| error.to_string())?;
        // If it was let go of meanwhile, the file may be that of whoever has opened it again.
        let Some(_step) = self.step_of_upkeep().await else { return Err("it was let go of".to_owned()) };
        *self.incoming() = Incoming::default();
        let snapshot = self.snapshot.clone();
        blocking(move || snapshot.remove_incoming()).await.map_err(|error| error.to_string())
    }

    /// Removes what has come of a state from a leader of an earlier term than this.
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

    /// On a full disk the journal needs what the state in this file takes. Whoever sends it begins again.
    async fn give_up_incoming(&self, file: Arc<dyn DiskFile>) -> Result<(), String> {
        self.incoming().give_up(&file);
        let snapshot = self.snapshot.clone();
        blocking(move || snapshot.remove_incoming()).await.map_err(|error| error.to_string())?;
        self.log.make_room().await.map_err(|error| error.to_string())
    }

    /// Whether who asks for this replica's vote has at least what it had before it forgot that.
    fn may_vote_for(&self, request: &VoteRequest<Types>) -> Result<(), String> {
        let had = self.log.index().forgotten();
        if request.last_log_id < had { Err("it has less than this replica once had".into()) } else { Ok(()) }
    }
}
