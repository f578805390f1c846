//! A client takes a single message from a queue.

use ferrymq_core::{Memory, Refusal, Share, Work};
use ferrymq_queue::QueueId;
use tokio::time::{Instant, timeout_at};

use super::ShardClient;
use crate::{
    link::{Call, GetReply, Notice, Reply, encode},
    metadata::QueueLocation,
    refusal::unavailable,
    timeouts::{LONGEST_ANSWER, PATIENCE},
};

/// Bytes that a get reserves, if available, before it knows the message's size.
const ROOM_TO_GET: u64 = 64 << 10;
/// A message of up to this many bytes needs no reservation, so a client that holds all memory cannot block such gets.
const LITTLE: u64 = 4 << 10;

/// A get in flight. If it is abandoned, the leader is notified, as this node does not know what it took.
struct GetInFlight<'a> {
    shards: &'a ShardClient,
    queue: QueueId,
    number: u64,
}

impl GetInFlight<'_> {
    fn took_nothing(self) {
        self.shards.consumers().get_ends(self.number);
    }
}

impl Drop for GetInFlight<'_> {
    fn drop(&mut self) {
        if let Some(shard) = self.shards.consumers().get_ends(self.number) {
            let (queue, number) = (self.queue.get(), self.number);
            self.shards.notify_leader(shard, Notice::GaveUp { shard, queue, number });
        }
    }
}

impl ShardClient {
    /// Requests a message for the get with `number`. A large message is fetched once there is memory for it; the leader
    /// keeps it for this get meanwhile.
    async fn ask_for_message(
        &self,
        place: &QueueLocation,
        number: u64,
        mut memory: Share,
    ) -> Result<(Reply, Share), Refusal> {
        let (shard, queue, until) = (place.shard, place.id.get(), Instant::now() + PATIENCE);
        let (mut room, mut took) = (if memory.try_take(ROOM_TO_GET) { ROOM_TO_GET } else { LITTLE }, false);
        loop {
            let call = move |again| {
                let term = self.peers.leaders.last_of(shard).map_or(0, |(term, _)| term);
                encode(&Call::Get { shard, queue, number, again: again || took, room, term })
            };
            match self.ask_leader_or_again(shard, LONGEST_ANSWER, call).await? {
                Reply::NoRoom { bytes } => (room, took) = (bytes, true),
                reply => return Ok((reply, memory)),
            }
            // Release before waiting for more: other gets that have some memory wait for more too.
            memory.give_back(memory.taken());
            if timeout_at(until, memory.take(room)).await.is_err() {
                return Err(unavailable("this broker has no memory for a large message just now; try again later"));
            }
        }
    }

    /// Takes a message for a session, if there is one. Reserves space for it in `memory`, as many gets may run at once.
    pub(crate) async fn get(
        &self,
        place: &QueueLocation,
        session: u64,
        memory: &Memory,
    ) -> Result<Option<(GetReply, Share)>, Refusal> {
        let QueueLocation { shard, id: queue, .. } = *place;
        let until = Instant::now() + PATIENCE;
        loop {
            let getting = GetInFlight { shards: self, queue, number: self.consumers().get_begins(shard) };
            let number = getting.number;
            let (reply, mut memory) = self.ask_for_message(place, number, memory.share(Work::Reading)).await?;
            let got = match reply {
                Reply::Got(got) => got,
                Reply::Gone => {
                    getting.took_nothing();
                    return Err(place.not_found());
                }
                _ => return Err(unavailable("the queue's leader gave an answer that makes no sense")),
            };
            let Some(got) = got else {
                getting.took_nothing();
                return Ok(None);
            };
            if self.consumers().took(number, got.term, queue, got.holding, session) {
                memory.give_back(memory.taken().saturating_sub(got.bytes.len() as u64));
                return Ok(Some((got, memory)));
            }
            if Instant::now() >= until {
                return Err(unavailable("the queue changes its leader again and again; try again later"));
            }
        }
    }
}
