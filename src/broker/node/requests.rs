//! Changing the catalogue, asking a shard's leader, putting commands into a shard.

use std::time::Duration;

use bytes::Bytes;
use ferrymq_core::{Confirmation, DeliveryId, Memory, Refusal, Settlement, Share, Work};
use ferrymq_queue::{CommandWriter, ConsumerKey, Outcome, QueueId, Request, Unsettled};
use ferrymq_replication::{NodeId, ProposeError};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout, timeout_at},
};

use super::{Inner, QueuePlace, crowd::is_of_clients};
use crate::{
    catalogue::{Answer, CatalogueMachine, Command, Denied, Owner, Subject},
    gateway::{Left, Submit, Waiter, complete, missed},
    link::{Attachment, Call, GetReply, Notice, QueueCounts, Reply, Tell, decode, encode},
    refusal::unavailable,
    session::done,
    shard::Taken,
};

/// How long a request waits for a leader before it is refused.
pub(crate) const PATIENCE: Duration = Duration::from_secs(15);
/// How long one attempt may take.
pub(super) const ATTEMPT: Duration = Duration::from_secs(5);
/// How long an answer with messages is waited for while a narrow link carries it: twice what 16 MiB take at 1 Mbit/s.
pub(super) const LONGEST_ANSWER: Duration = Duration::from_secs(300);
/// What is left for a read of the journal, and for its answer, of the time that another node waits: it does not begin later. No
/// more than that, as who is refused loses its place in the line, and the clients of this node keep theirs.
pub(super) const TO_READ: Duration = Duration::from_millis(1500);
pub(super) const PAUSE: Duration = Duration::from_millis(50);
/// Bytes of memory that a get takes before it is known what it gets, where there are as many.
const ROOM_TO_GET: u64 = 64 << 10;
/// A message of so many bytes is got in any case: whoever holds all memory keeps nobody from it.
const LITTLE: u64 = 4 << 10;
/// Messages that are settled by one command.
pub(super) const SETTLED_TOGETHER: usize = 50_000;

impl Inner {
    /// Changes the catalogue, and waits a while for this node's own copy to have the change. That may never come, as to a node
    /// that has removed itself.
    pub(crate) async fn change(&self, command: Command) -> Result<Answer, Refusal> {
        self.change_as_seen(command, &mut None).await
    }

    /// The same, but refused where this node's own copy does not get the change: what a client publishes next is routed by that.
    pub(crate) async fn change_for_client(&self, command: Command) -> Result<Answer, Refusal> {
        let (index, answer) = self.commit(command, None).await?;
        if !self.wait_applied(index).await {
            return Err(unavailable(
                "this broker is behind its cluster, and does not have the change yet; ask again, or connect to another broker",
            ));
        }
        Ok(answer)
    }

    /// Has the catalogue's leader apply a command; gives the entry that it is, and the answer. One that must not come
    /// late names the entry that was `seen` before it was decided: see `proposing.rs`.
    ///
    /// One that removes an exchange or a binding is not sent again where that was removed behind what this node's copy has now.
    /// So who asks for it has caught up, or goes by that copy.
    pub(super) async fn commit(&self, command: Command, seen: Option<u64>) -> Result<(u64, Answer), Refusal> {
        self.may_write(&command)?;
        let bytes = CatalogueMachine::encode(&command).map_err(|error| unavailable(&error.to_string()))?;
        // Its leader would refuse it each time, which would look like a cluster without a majority.
        if let Some(most) = self.catalogue.get().map(|open| open.group.most_command_bytes())
            && bytes.len() > most
        {
            let reason = format!("the change has {} bytes, and one may have {most}; make it smaller", bytes.len());
            return Err(Refusal::Precondition { reason });
        }
        let until = Instant::now() + PATIENCE;
        let removal = Subject::removed_by(&command).map(|removed| (removed, self.seen_of_catalogue()));
        let _turn = self.crowd.turn(&command, until).await?;
        loop {
            match timeout(ATTEMPT, self.propose_anywhere(&bytes, seen)).await {
                Ok(Some((index, answer))) => {
                    let answer = CatalogueMachine::decode(&answer).map_err(|error| unavailable(&error.to_string()))?;
                    return Ok((index, answer));
                }
                _ if Instant::now() >= until => {
                    return Err(unavailable(
                        "the cluster has no majority of its brokers; wait until enough of them run",
                    ));
                }
                _ => tokio::time::sleep(PAUSE).await,
            }
            if let Some((removed, before)) = removal
                && self.was_removed_since(removed, before, until).await
            {
                return Ok((self.seen_of_catalogue(), Answer::Done));
            }
        }
    }

    async fn propose_anywhere(&self, command: &Bytes, seen: Option<u64>) -> Option<(u64, Vec<u8>)> {
        let open = self.catalogue.get()?;
        let leader = open.group.leadership().borrow().leader?;
        if leader == self.id() {
            return self.propose_here(command.clone(), seen).await.ok();
        }
        let call = encode(&Call::Propose { command: command.to_vec(), seen });
        let reply = self.links.peer(leader)?.call(call, ATTEMPT).await.ok()?;
        match decode(&reply) {
            Ok(Reply::Answer { index, answer }) => Some((index, answer)),
            _ => None,
        }
    }

    /// Proposes a command of the catalogue, where this node leads it.
    pub(super) async fn propose_here(&self, command: Bytes, seen: Option<u64>) -> Result<(u64, Vec<u8>), ProposeError> {
        let open = self.catalogue.get().ok_or(ProposeError::NotLeader)?;
        let read = CatalogueMachine::read(&command);
        let subject = read.as_ref().map_or(Subject::Nodes, Subject::of);
        if seen.is_none() && read.as_ref().is_some_and(is_of_clients) {
            return self.propose_in_turn(command, subject).await;
        }
        let pending = if let Some(Command::AddNode(node)) = read {
            // Here, as it may have been held up anywhere on its way; and no later node gets into the log between the look and this.
            let _one_at_a_time = self.joining.lock().await;
            if self.is_another_at(&node).await {
                let denied = Answer::Denied(Denied::Not { reason: "another broker answers at that place".into() });
                return Ok((0, encode(&denied).to_vec()));
            }
            open.propose(command, subject).await?
        } else if let Some(seen) = seen {
            return open.propose_unless_overtaken(command, subject, seen).await;
        } else {
            open.propose(command, subject).await?
        };
        let (index, answer) = pending.applied().await?;
        Ok((index, answer.to_vec()))
    }

    /// Waits until this node's copy of the catalogue has this entry; gives whether it has.
    pub(super) async fn wait_applied(&self, index: u64) -> bool {
        let Some(open) = self.catalogue.get() else { return false };
        let mut applied = open.applied.clone();
        let until = Instant::now() + PATIENCE;
        // A copy that came by a snapshot does not count commands, so that is looked at too.
        while *applied.borrow_and_update() < index && open.group.applied() < index {
            if matches!(timeout(PAUSE, applied.changed()).await, Ok(Err(_))) || Instant::now() >= until {
                return false;
            }
        }
        true
    }

    /// Asks whoever leads a shard, and again where that changes.
    pub(crate) async fn ask_leader(&self, shard: u32, call: &Call) -> Result<Reply, Refusal> {
        let bytes = encode(call);
        self.ask_leader_or_again(shard, ATTEMPT, |_| bytes.clone()).await
    }

    /// The same, where the question differs when it is asked again. An answer that is on its way may take `longest`.
    async fn ask_leader_or_again(
        &self,
        shard: u32,
        longest: Duration,
        call: impl Fn(bool) -> Bytes,
    ) -> Result<Reply, Refusal> {
        let until = Instant::now() + PATIENCE;
        let mut changes = self.leaders.changes();
        let mut again = false;
        loop {
            changes.borrow_and_update();
            if let Some(reply) = self.ask_leader_once(shard, &call(again), longest).await {
                return Ok(reply);
            }
            again = true;
            if Instant::now() >= until {
                return Err(unavailable("the queue has no leader; wait until a majority of its brokers run"));
            }
            // A leader may also be there and not ready: so not only its change is waited for.
            let _ = timeout_at(Instant::now() + PAUSE, changes.changed()).await;
        }
    }

    pub(super) async fn ask_leader_once(&self, shard: u32, call: &Bytes, longest: Duration) -> Option<Reply> {
        let leader = self.leaders.of(shard)?;
        let reply = if leader == self.id() {
            self.answer_call(leader, decode(call).ok()?).await.ok()?
        } else {
            let peer = self.links.peer(leader)?;
            tokio::select! {
                biased;
                answer = peer.call_patiently(call.clone(), ATTEMPT, longest) => decode(&answer.ok()?).ok()?,
                () = self.leaders.until_replaced(shard, leader, ATTEMPT) => return None,
            }
        };
        (!matches!(reply, Reply::NotLeader)).then_some(reply)
    }

    /// The same, about a queue, which must be there.
    pub(crate) async fn ask_about(&self, queue: &QueuePlace, call: &Call) -> Result<Reply, Refusal> {
        match self.ask_leader(queue.shard, call).await? {
            Reply::Gone => Err(queue.not_found()),
            reply => Ok(reply),
        }
    }

    /// Counts queues of one shard, as its leader has them; `for_client`, only while it has not paused. One that is gone is empty.
    pub(crate) async fn count(
        &self,
        shard: u32,
        queues: Vec<u64>,
        for_client: bool,
    ) -> Result<Vec<QueueCounts>, Refusal> {
        match self.ask_leader(shard, &Call::Count { shard, queues, for_client }).await? {
            Reply::Counts(counts) => Ok(counts),
            Reply::Gone => Ok(vec![QueueCounts::default()]),
            _ => Err(unavailable("the queue's leader gave an answer that makes no sense")),
        }
    }

    /// Counts a queue for a client; it must be there.
    pub(crate) async fn count_queue(&self, queue: &QueuePlace) -> Result<QueueCounts, Refusal> {
        let call = Call::Count { shard: queue.shard, queues: vec![queue.id.get()], for_client: true };
        match self.ask_about(queue, &call).await? {
            Reply::Counts(counts) => Ok(counts.first().copied().unwrap_or_default()),
            _ => Err(unavailable("the queue's leader gave an answer that makes no sense")),
        }
    }

    /// Puts commands into a shard. They take effect once, in the order of these calls.
    pub(crate) fn put(&self, shard: u32, waiter: Option<Waiter>, put: impl FnOnce(&mut CommandWriter)) {
        self.outbox(shard).push(self, waiter, put);
    }

    /// Waits until all that this node has put into a shard so far has taken effect.
    pub(crate) async fn until_taken_effect(&self, shard: u32) -> Result<(), Refusal> {
        let Some(told) = self.outbox(shard).behind_all() else { return Ok(()) };
        in_time(told).await
    }

    /// What became of requests of a run of this node.
    pub(super) fn on_outcomes(&self, shard: u32, run: u64, outcomes: Vec<(u64, Outcome)>) {
        let outbox = self.outbox(shard);
        for (sequence, outcome) in outcomes {
            let gone = match outcome {
                Outcome::Applied => Vec::new(),
                #[cfg(feature = "simulation")]
                Outcome::Missed { .. } if ferrymq_replication::simulation::Flaw::ConfirmIntoDeleted.is_set() => {
                    Vec::new()
                }
                Outcome::Missed { queues } => queues,
                Outcome::OutOfOrder { expected } => {
                    outbox.wanted(self, expected);
                    continue;
                }
                Outcome::Earlier { than } => {
                    outbox.begin_anew(self, run, than);
                    continue;
                }
            };
            let Some((commands, waiters)) = outbox.took_effect(self, run, sequence) else { continue };
            let (late, done) = if gone.is_empty() { (Vec::new(), waiters) } else { missed(waiters, commands, &gone) };
            complete(done, Confirmation::Stored, self.consumers());
            self.publish_anew(late);
        }
    }

    /// Makes queues in their shard, and waits until they are there.
    pub(crate) async fn create_in_shard(&self, shard: u32, queues: &[QueueId]) -> Result<(), Refusal> {
        self.put_and_wait(shard, |commands| queues.iter().for_each(|queue| commands.create(*queue))).await
    }

    /// Puts commands into a shard, and waits until they have taken effect. They stay on their way where this is refused: who
    /// may come with the same again and again calls [`Self::until_taken_effect`] first.
    pub(super) async fn put_and_wait(&self, shard: u32, put: impl FnOnce(&mut CommandWriter)) -> Result<(), Refusal> {
        let (waiter, told) = done();
        self.put(shard, Some(waiter), put);
        in_time(told).await
    }

    /// Settles those of these deliveries that a session still can. In parts: no request is big, whatever a client holds.
    pub(crate) fn settle(&self, session: u64, from: (u32, QueueId), ids: &[DeliveryId], settlement: Settlement) {
        for ids in ids.chunks(SETTLED_TOGETHER) {
            // A leader could hear first that a message is back, and then that it is held: nobody else would ever get it.
            self.telling.of_one(|| self.settle_together(session, from, ids, settlement));
        }
    }

    /// Gives back what came for a consumer that is gone. The shard may be locked, so this waits for no turn to tell leaders:
    /// that it goes back was noted as it came.
    pub(super) fn give_back(&self, shard: u32, queue: QueueId, held: &[Unsettled]) {
        self.put(shard, Some(Waiter::Settled { queue, messages: held.to_vec() }), |commands| {
            commands.requeue(queue, self.id(), held);
        });
    }

    fn settle_together(&self, session: u64, (shard, queue): (u32, QueueId), ids: &[DeliveryId], how: Settlement) {
        let handed = ids.iter().map(|id| Unsettled { message: id.message, returns: id.returns });
        let Some((messages, held)) = self.consumers().settling(session, (shard, queue), handed, how) else { return };
        tracing::trace!(node = self.id(), shard, queue = queue.get(), ?messages, settlement = ?how, "settles");
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::DropSettlement.strikes(20) {
            return complete(vec![Waiter::Settled { queue, messages: held }], Confirmation::Stored, self.consumers());
        }
        self.outbox(shard).push_with(self, |commands| {
            match how {
                Settlement::Accept => commands.accept(queue, &messages),
                Settlement::Requeue | Settlement::Fail => commands.requeue(queue, self.id(), &held),
                Settlement::Discard => commands.discard(queue, &messages),
            }
            Some(Waiter::Settled { queue, messages: held })
        });
    }

    /// Takes a message for a get, where this node leads the shard. `None` is to be asked again: what it took is kept for it.
    pub(super) async fn get_here(
        &self,
        key: ConsumerKey,
        shard: u32,
        queue: u64,
        again: bool,
        term: u64,
    ) -> Option<Option<GetReply>> {
        let replica = self.replica(shard)?;
        let taken = replica.group.machine().get(key, queue, again, term)?;
        Some(match taken {
            Taken::Nothing => None,
            Taken::Message(reply) => Some(reply),
            Taken::Elsewhere(reply, place) => {
                let begin_by = (key.node != self.id()).then(|| Instant::now() + ATTEMPT - TO_READ);
                let bytes = replica.message(&self.reader, QueueId::new(queue)?, place, begin_by).await?;
                Some(GetReply { bytes: bytes.to_vec(), ..reply })
            }
        })
    }

    /// Asks for a message for the get of this number, which gets a large one once there is memory for it. The message is kept
    /// for it meanwhile.
    async fn ask_for_message(
        &self,
        place: &QueuePlace,
        number: u64,
        mut memory: Share,
    ) -> Result<(Reply, Share), Refusal> {
        let (shard, queue, until) = (place.shard, place.id.get(), Instant::now() + PATIENCE);
        let (mut room, mut took) = (if memory.try_take(ROOM_TO_GET) { ROOM_TO_GET } else { LITTLE }, false);
        loop {
            let call = move |again| {
                let term = self.leaders.last_of(shard).map_or(0, |(term, _)| term);
                encode(&Call::Get { shard, queue, number, again: again || took, room, term })
            };
            match self.ask_leader_or_again(shard, LONGEST_ANSWER, call).await? {
                Reply::NoRoom { bytes } => (room, took) = (bytes, true),
                reply => return Ok((reply, memory)),
            }
            // Before it waits for more: others that have some wait for more, too.
            memory.give_back(memory.taken());
            if timeout_at(until, memory.take(room)).await.is_err() {
                return Err(unavailable("this broker has no memory for a large message just now; try again later"));
            }
        }
    }

    /// Takes a message for a session, where there is one, and some of this memory for it: many may be got at a time.
    pub(crate) async fn get(
        &self,
        place: &QueuePlace,
        session: u64,
        memory: &Memory,
    ) -> Result<Option<(GetReply, Share)>, Refusal> {
        let QueuePlace { shard, id: queue, .. } = *place;
        let until = Instant::now() + PATIENCE;
        loop {
            let getting = Getting { node: self, queue, number: self.consumers().get_begins(shard) };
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

    /// Attaches a consumer at whoever leads its queue; gives false where another one has the queue for itself.
    pub(crate) async fn consume(&self, queue: &QueuePlace, attachment: Attachment) -> Result<bool, Refusal> {
        let (shard, consumer) = (queue.shard, attachment.consumer);
        let call = Call::Attach { shard, attachment };
        loop {
            // In turn: who is asked from here on has heard it.
            let told = self.telling.of_one(|| self.consumers().told(shard));
            match self.ask_about(queue, &call).await? {
                Reply::Attached(true) if !self.consumers().is_attached(consumer, told) => {}
                Reply::Attached(attached) => return Ok(attached),
                _ => return Err(unavailable("the queue's leader gave an answer that makes no sense")),
            }
        }
    }

    /// Stops all consumers of logs, and detaches those of queues; what is on its way to them still comes. Others may lead by now,
    /// and not be known yet: they do not hear of them.
    pub(super) fn stop_deliveries(&self) {
        self.telling.of_one(|| {
            for (consumer, shard, queue) in self.consumers().stop() {
                self.tell_leader(shard, Notice::Detach { shard, queue, consumer });
            }
        });
    }

    /// Detaches a consumer; gives its queue's number.
    pub(crate) fn detach(&self, consumer: u64) -> Option<QueueId> {
        self.telling.of_one(|| {
            let (shard, queue, back) = self.consumers().remove(consumer)?;
            self.tell_leader(shard, Notice::Detach { shard, queue, consumer });
            let queue = QueueId::new(queue)?;
            if !back.is_empty() {
                self.give_back(shard, queue, &back);
            }
            Some(queue)
        })
    }

    /// Another node has ended a consumer. It may lead no more, and who does may have been told of that consumer.
    pub(super) fn on_gone(&self, consumer: u64) {
        self.telling.of_one(|| {
            if let Some((shard, queue)) = self.consumers().gone(consumer) {
                self.tell_leader(shard, Notice::Detach { shard, queue, consumer });
            }
        });
    }

    /// A consumer has passed on so many deliveries.
    pub(crate) fn grant(&self, consumer: u64, deliveries: u32) {
        self.telling.of_one(|| {
            if let Some((shard, queue, deliveries)) = self.consumers().passed_on(consumer, deliveries) {
                self.tell_leader(shard, Notice::Grant { shard, queue, consumer, deliveries });
            }
        });
    }

    /// A consumer may hold so many deliveries from now on.
    pub(crate) fn limit(&self, consumer: u64, prefetch: Option<u16>) {
        self.telling.of_one(|| {
            if let Some((shard, queue)) = self.consumers().limit(consumer, prefetch) {
                self.tell_leader(shard, Notice::Limit { shard, queue, consumer, prefetch });
            }
        });
    }

    pub(super) fn tell_leader(&self, shard: u32, notice: Notice) {
        // Where the leader changes, the next one is told all there is.
        if let Some(leader) = self.leaders.of(shard) {
            self.notify(leader, notice);
        }
    }

    /// Tells a node, or this one.
    pub(super) fn notify(&self, node: NodeId, notice: Notice) {
        if node == self.id() {
            self.on_notice(node, notice);
        } else if let Some(peer) = self.links.peer(node) {
            peer.tell(Tell::Notice(notice).encode());
        }
    }

    /// A session is gone: its consumers go, what it holds goes back, its queues are deleted.
    pub(crate) fn close_session(self: &std::sync::Arc<Self>, owner: Owner) {
        let held = self.telling.of_one(|| {
            let Left { consumers, held } = self.consumers().remove_session(owner.session);
            for (consumer, shard, queue) in consumers {
                self.tell_leader(shard, Notice::Detach { shard, queue, consumer });
            }
            held
        });
        for (shard, queue, messages) in held {
            for messages in messages.chunks(SETTLED_TOGETHER) {
                self.telling.of_one(|| {
                    // What its leader took for lost may have come for another session by now.
                    if let Some(back) = self.consumers().giving_back(owner.session, (shard, queue), messages) {
                        self.give_back(shard, queue, &back);
                    }
                });
            }
        }
        let own = self.catalogue(|catalogue| {
            let own = catalogue.queues_of_session(owner);
            own.filter_map(|queue| QueuePlace::find(catalogue, queue)).collect::<Vec<_>>()
        });
        let Ok(own) = own else { return };
        if own.is_empty() || self.is_stopping() || tokio::runtime::Handle::try_current().is_err() {
            return;
        }
        let this = self.clone();
        self.spawn(async move { this.delete_left(own).await });
    }

    /// Waits while publishers are to wait.
    pub(crate) async fn until_not_blocked(&self) {
        if self.blocked.borrow().is_some() {
            let mut blocked = self.blocked.subscribe();
            // The sender lives as long as this does.
            let _ = blocked.wait_for(Option::is_none).await;
        }
    }
}

/// Waits to be told that a request has taken effect, for as long as a leader is waited for.
async fn in_time(told: oneshot::Receiver<()>) -> Result<(), Refusal> {
    match timeout(PATIENCE, told).await {
        Ok(Ok(())) => Ok(()),
        _ => Err(unavailable("the queue has no leader; wait until a majority of its brokers run")),
    }
}

/// A get that is under way. Where it is given up, the leader is told so: it is not known here what it took.
struct Getting<'a> {
    node: &'a Inner,
    queue: QueueId,
    number: u64,
}

impl Getting<'_> {
    fn took_nothing(self) {
        self.node.consumers().get_ends(self.number);
    }
}

impl Drop for Getting<'_> {
    fn drop(&mut self) {
        if let Some(shard) = self.node.consumers().get_ends(self.number) {
            let (queue, number) = (self.queue.get(), self.number);
            self.node.tell_leader(shard, Notice::GaveUp { shard, queue, number });
        }
    }
}

impl Submit for Inner {
    fn submit(&self, shard: u32, request: Request) {
        let Some(leader): Option<NodeId> = self.leaders.of(shard) else { return };
        if leader == self.id() {
            if let Some(replica) = self.replica(shard) {
                replica.batcher.push(request);
            }
        } else if let Some(peer) = self.links.peer(leader) {
            peer.tell(Tell::Submit { shard, request }.encode());
        }
    }
}
