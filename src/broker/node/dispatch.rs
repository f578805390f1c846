//! The one way in: each message and call, from another node or from this one, goes to the duty that handles it.

use std::{collections::BTreeMap, sync::PoisonError};

use bytes::Bytes;
use ferrymq_core::Refusal;
use ferrymq_queue::{ConsumerKey, Outcome};
use ferrymq_replication::NodeId;
use tokio::time::timeout;

use super::Parts;
use crate::{
    lifecycle::Remains,
    link::{ANOTHER_TOKEN, BackpressureCause, Call, Hello, Notice, Notification, Receive, Reply, decode, encode},
    metadata::{CATALOGUE_GROUP, CatalogueClient},
    overseer::answer_peer,
    shard::browse_here,
    timeouts::{ATTEMPT, PATIENCE, TO_FLUSH},
};

impl Receive for Parts {
    fn greet(&self, hello: &Hello) -> Result<Hello, String> {
        let own = self.peers.hello();
        if !same(&own.token, &hello.token) {
            return Err(ANOTHER_TOKEN.into());
        }
        if !own.cluster_id.is_empty() && !hello.cluster_id.is_empty() && own.cluster_id != hello.cluster_id {
            return Err(format!("this node is of cluster {}, not of {}", own.cluster_id, hello.cluster_id));
        }
        if let Some(why) = self.lifecycle.misplaced() {
            return Err(why);
        }
        if self.note_run(hello) {
            self.replicas.release_earlier_run(hello.node);
        }
        Ok(own)
    }

    async fn raft(&self, group: u32, request: Bytes) -> Result<Bytes, String> {
        if group == CATALOGUE_GROUP {
            let open = self.catalogue.replica.get().ok_or("this node is in no cluster yet")?;
            return open.group.handle(request).await;
        }
        let Some(replica) = self.replicas.get(group) else {
            if self.catalogue.shard_record(group).is_some() {
                self.replicas.counted_in.lock().unwrap_or_else(PoisonError::into_inner).insert(group);
            }
            return Err(format!("shard {group} is not on this node"));
        };
        replica.group.handle(request).await
    }

    async fn call(&self, from: &Hello, request: Bytes) -> Result<Bytes, String> {
        let call = decode(&request).map_err(|error| error.to_string())?;
        if let Call::ReadLog { shard, queue, from: first, wait } = call {
            return self.replicas.read_log_here(from.node, shard, queue, first, wait).await;
        }
        if matches!(call, Call::Join { .. }) && self.catalogue.is_too_old(from) {
            return Ok(encode(&Reply::TooOld));
        }
        // A link handles a limited number of requests at a time, and a caller that times out retries while its first
        // request still runs. Calls that make a node a member have a longer timeout and their own connections.
        let wanted_for = if matches!(call, Call::Adopt { .. } | Call::Join { .. }) { PATIENCE } else { ATTEMPT };
        match timeout(wanted_for, self.answer_call(from.node, call)).await {
            Ok(answer) => answer.map(|reply| encode(&reply)),
            Err(_) => Err(format!("there was no answer within {wanted_for:?}")),
        }
    }

    fn notify(&self, from: &Hello, message: Bytes) {
        match Notification::decode(message) {
            Ok(message) => self.dispatch(from.node, message),
            Err(error) => tracing::warn!(from = from.node, %error, "a message of another node cannot be read"),
        }
    }

    fn reachable(&self, node: NodeId, reachable: bool) {
        self.peers.reach.dialled(node);
        self.on_reachable(node, reachable);
    }

    fn answered(&self, node: NodeId) {
        self.peers.reach.answered(node);
    }

    fn connected(&self, node: NodeId, connected: bool) {
        self.peers.reach.connected(node, connected);
    }
}

impl Parts {
    /// Returns whether `hello` comes from a cluster member that has restarted. True only for the first connection of
    /// the new run.
    fn note_run(&self, hello: &Hello) -> bool {
        let mut runs = self.peers.runs.lock().unwrap_or_else(PoisonError::into_inner);
        let has_started = has_started_again(&mut runs, hello) && hello.node != 0;
        if has_started {
            // Under the lock, because the node's other connections are served as soon as they see this run.
            self.peers.leaders.note_start(hello.node);
        }
        has_started
    }

    /// Handles a message of any node. If this node sent `Deliver`, `Activated` or `Gone` itself, their shard is locked meanwhile.
    pub(crate) fn dispatch(&self, from: NodeId, message: Notification) {
        match message {
            Notification::Submit { shard, request, time } => {
                if let Some(replica) = self.replicas.get(shard)
                    && (from == self.local.id() || replica.group.leadership().borrow().leading)
                {
                    if time > 0 {
                        replica.group.advance_time(time);
                    }
                    replica.batcher.push(request);
                }
            }
            Notification::Deliver { shard, term, to, queue, messages } => {
                // A remote leader may have received the consumer's detach before it attached the consumer.
                if !self.shards.deliver(shard, term, to.consumer, queue, messages) && from != self.local.id() {
                    self.peers.notify(from, Notice::Detach { shard, queue: queue.get(), consumer: to.consumer });
                }
            }
            Notification::Reply { virtual_host, message } => self.sessions.replies.deliver(&virtual_host, &message),
            Notification::Notice(notice) => self.on_notice(from, notice),
        }
    }

    pub(crate) fn on_notice(&self, from: NodeId, notice: Notice) {
        match notice {
            Notice::Leads { shards, alarm, accepts, epoch, time, is_short_of_memory } => {
                self.peers.leaders.note_memory(from, is_short_of_memory);
                self.peers.clocks.learn(from, time);
                // Do not leave this to upkeep, which may spend a long time opening replicas while the first ones
                // already lead.
                self.replicas.set_clocks();
                self.on_leads(from, shards, alarm, accepts, epoch);
            }
            Notice::Outcomes { shard, run, outcomes } => {
                let outcome = |wanted| match wanted {
                    None => Outcome::Applied,
                    Some(expected) => Outcome::OutOfOrder { expected },
                };
                let outcomes = outcomes.into_iter().map(|(sequence, wanted)| (sequence, outcome(wanted)));
                self.shards.on_outcomes(shard, run, outcomes.collect());
            }
            Notice::Missed { shard, run, sequence, queues } => {
                self.shards.on_outcomes(shard, run, vec![(sequence, Outcome::Missed { queues })]);
            }
            Notice::Answered { shard, run, sequence, missed, results, time } => {
                self.peers.observe_stamp(time);
                #[cfg(feature = "simulation")]
                let results = self.shards.outbox(shard).results_with_flaw(sequence, results);
                self.shards.on_outcomes(shard, run, vec![(sequence, Outcome::Answered { missed, results })]);
            }
            Notice::Earlier { shard, run, than } => {
                self.shards.on_outcomes(shard, run, vec![(0, Outcome::Earlier { than })])
            }
            // No `Detach` goes back to this node's own shard, which may be locked.
            Notice::Gone { consumer } if from == self.local.id() => {
                self.shards.consumers().gone(consumer);
            }
            Notice::Gone { consumer } => self.shards.on_gone(consumer),
            Notice::ResyncReport { shard, term, claims } => self.replicas.on_claims(from, shard, term, claims),
            Notice::Holds { shard, term, held } => {
                if let Some(replica) = self.replicas.get(shard) {
                    replica.group.machine().claim_some(from, term, held);
                }
            }
            Notice::Activated { consumer, activation } => self.shards.consumers().activate(consumer, activation),
            Notice::WereActive { shard, term, consumers } => {
                if let Some(replica) = self.replicas.get(shard) {
                    replica.group.machine().were_active(from, term, consumers);
                }
            }
            Notice::ResyncRequest => {
                self.replicas.doubt(from);
                self.shards.send_again_to(from);
            }
            Notice::GaveUp { shard, queue, number } => {
                self.replicas.on_given_up(shard, queue, ConsumerKey { node: from, consumer: number });
            }
            Notice::Archived { shards } => self.backups.on_archived(shards),
            Notice::Detach { shard, queue, consumer } => {
                if let Some(replica) = self.replicas.get(shard) {
                    replica.group.machine().detach(ConsumerKey { node: from, consumer }, queue);
                }
            }
            Notice::Grant { shard, queue, consumer, deliveries } => {
                if let Some(replica) = self.replicas.get(shard) {
                    replica.group.machine().grant(ConsumerKey { node: from, consumer }, queue, deliveries);
                }
            }
            Notice::Limit { shard, queue, consumer, prefetch } => {
                if let Some(replica) = self.replicas.get(shard) {
                    replica.group.machine().limit(ConsumerKey { node: from, consumer }, queue, prefetch);
                }
            }
        }
    }

    /// Answers a call of another node, or of this one.
    pub(crate) async fn answer_call(&self, from: NodeId, call: Call) -> Result<Reply, String> {
        let text = |refusal: Refusal| refusal.to_string();
        if let Some((shard, queue)) = call.queue()
            && self.replicas.is_gone(shard, queue)
        {
            return Ok(Reply::Gone);
        }
        Ok(match call {
            Call::Adopt { cluster_id, node, uuid, peers } => {
                self.lifecycle.adopt(cluster_id, node, &uuid, peers).await?;
                Reply::Done
            }
            Call::Join { ordinal, uuid, zone, version } => {
                self.lifecycle.let_join(ordinal, uuid, zone, version).await.map_err(text)?
            }
            Call::Propose { command, .. } if !CatalogueClient::may_propose(&command) => {
                return Err("the command is unknown".into());
            }
            Call::Propose { command, seen } => match self.catalogue.propose_here(command.into(), seen).await {
                Ok((index, answer)) => Reply::Answer { index, answer },
                Err(_) => Reply::NotLeader,
            },
            Call::Count { shard, queues, for_client } => {
                self.replicas.count_here(from, shard, &queues, for_client).map_or(Reply::NotLeader, Reply::Counts)
            }
            Call::Attach { shard, attachment } => {
                self.replicas.attach(from, shard, &attachment).map_or(Reply::NotLeader, Reply::Attached)
            }
            Call::Get { .. } if !self.replicas.may_hand_to(from) => Reply::NotLeader,
            Call::Get { shard, queue, number, again, room, term } => {
                let key = ConsumerKey { node: from, consumer: number };
                let got = self.replicas.get_here(key, shard, queue, again, term).await;
                let bytes: u64 = got.iter().flatten().map(|got| got.bytes.len() as u64).sum();
                match got {
                    Some(_) if room > 0 && bytes > room => Reply::NoRoom { bytes },
                    Some(got) => Reply::Got(got),
                    None => Reply::NotLeader,
                }
            }
            Call::Purge { shard, queue, numbers } => {
                let purged = self.replicas.purge_here(shard, queue, numbers).await;
                purged.map_or(Reply::NotLeader, |(messages, left)| Reply::Purged { messages, left })
            }
            Call::CatalogueIndex => match self.catalogue.replica.get() {
                Some(open) => open.group.committed_now().await.map_or(Reply::NotLeader, Reply::Index),
                None => Reply::NotLeader,
            },
            Call::FindInLog { shard, queue, position } => {
                self.replicas.find_in_log_here(shard, queue, position).await.map_or(Reply::NotLeader, Reply::Found)
            }
            Call::ReadLog { .. } => return Err("a log is read from another node".into()),
            Call::Leave { shard } => self.lifecycle.has_left(from, shard).map_or(Reply::NotLeader, Reply::Left),
            Call::BackUpShard { shard, backup, step } => {
                self.backups.back_up_here(shard, &backup, step).map_or(Reply::NotLeader, Reply::ShardBackup)
            }
            Call::DeleteQueue { shard, queue, only } => {
                self.replicas.delete_here(shard, queue, only).await.map_or(Reply::NotLeader, Reply::Deletion)
            }
            Call::Renew { shard, queue } => {
                self.replicas.renew_here(shard, queue).await.map_or(Reply::NotLeader, |()| Reply::Done)
            }
            Call::NoteConsumer { shard, queue } => {
                self.replicas.note_consumer_here(shard, queue).await.map_or(Reply::NotLeader, |()| Reply::Done)
            }
            Call::HasShard { shard } => {
                let Remains { there, stuck, last, sides, had } = self.lifecycle.remains(shard);
                Reply::Shard { there, stuck, last, sides, had }
            }
            Call::WhatBecame { cluster_id, node, uuid } => self.lifecycle.what_became(&cluster_id, node, &uuid),
            Call::GoesOn { ordinal } => {
                self.lifecycle.note_rival(ordinal);
                Reply::Done
            }
            Call::WasRemoved => Reply::Removed(self.lifecycle.was_removed().await.map_err(|error| error.to_string())?),
            Call::HasSession { run, session } => Reply::Session { open: self.sessions.has_session(run, session) },
            Call::HasTransaction { id } => Reply::Transaction { open: self.transactions.is_open(id) },
            Call::HasReplyAddress { virtual_host, address } => {
                Reply::Session { open: self.sessions.replies.is_open(&virtual_host, &address) }
            }
            Call::Usage { accounts } => Reply::Usage(self.sessions.limits.usage(&accounts)),
            Call::AwaitDeadLetters { shard, queue } => {
                self.replicas.await_dead_letters(shard, queue).await.map_or(Reply::NotLeader, |()| Reply::Done)
            }
            Call::Remaining { shard } => {
                self.replicas.remaining_here(shard).await.map_or(Reply::NotLeader, Reply::Remaining)
            }
            Call::Flush { shard } => {
                let _ = timeout(TO_FLUSH, self.shards.until_taken_effect(shard)).await;
                Reply::Done
            }
            Call::Browse(scan) => {
                let translator = self.monitor.get().ok_or("this node is starting")?.settings.translator.clone();
                Box::pin(browse_here(&self.replicas, *scan, translator)).await
            }
            Call::Linked => Reply::Linked {
                nodes: self.lifecycle.linked_to_lead(),
                in_reserve: self.local.willingness.is_in_reserve(),
            },
            Call::Monitor(request) => Reply::Monitor(answer_peer(self, request).await?),
            Call::IsSound => Reply::Sound(self.lifecycle.is_sound()),
            Call::IsCurrent => {
                Reply::Current(self.catalogue.replica.get().is_some_and(|open| open.currency.is_current()))
            }
            Call::Report => {
                Reply::Report { shards: self.replicas.own_report(), version: self.local.settings.version.clone() }
            }
        })
    }

    /// Handles a node's report of the shards that it leads.
    pub(crate) fn on_leads(
        &self,
        from: NodeId,
        shards: Vec<(u32, u64)>,
        alarm: Option<BackpressureCause>,
        accepts: bool,
        epoch: u64,
    ) {
        self.peers.leaders.other(from, |other| {
            other.leads = shards.iter().map(|(shard, _)| *shard).collect();
            other.alarm = alarm;
            other.accepts = accepts;
            other.told = epoch;
        });
        shards.into_iter().for_each(|(shard, term)| self.shards.on_leader(shard, term, from));
        self.sessions.update_blocked();
    }

    /// Handles `node` becoming reachable or unreachable.
    pub(crate) fn on_reachable(&self, node: NodeId, reachable: bool) {
        if reachable {
            self.replicas.doubt(node);
            // Messages to the node, and its answers to gets, may have been lost too, so it must request a resync.
            self.peers.notify(node, Notice::ResyncRequest);
            return self.shards.send_again_to(node);
        }
        self.sessions.update_blocked();
    }
}

/// Records the run in `hello`, and returns whether it supersedes a known run. Keeps the highest run, because a hello of
/// an earlier run may arrive last. Otherwise the current run's next connection would look like a restart, and its
/// consumers would lose their unsettled messages.
fn has_started_again(runs: &mut BTreeMap<NodeId, u64>, hello: &Hello) -> bool {
    let known = runs.entry(hello.node).or_insert(hello.run);
    let is_later = *known < hello.run;
    *known = hello.run.max(*known);
    is_later
}

/// Compares two strings without revealing through timing where they differ.
fn same(a: &str, b: &str) -> bool {
    a.len() == b.len() && a.bytes().zip(b.bytes()).fold(0, |differ, (a, b)| differ | (a ^ b)) == 0
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bytes::BytesMut;
    use ferrymq_queue::{CommandWriter, Request, Window, encode_request};
    use ferrymq_replication::{Applied, Machine as _};
    use futures::FutureExt as _;

    use super::*;
    use crate::{
        gateway::{NewConsumer, Only},
        link::Attachment,
        metadata::QueueLocation,
        node::fixture::{consumer_of, leader},
        timeouts::PAUSE,
    };

    #[tokio::test]
    async fn a_call_keeps_its_request_of_a_link_no_longer_than_it_is_waited_for() {
        let (node, queue, _) = leader().await;
        tokio::time::pause();
        let (shard, queue) = (queue.shard, queue.id.get());
        let from = Hello { node: 2, ..Hello::default() };
        for call in [
            Call::NoteConsumer { shard, queue },
            Call::Renew { shard, queue },
            Call::DeleteQueue { shard, queue, only: Only::default() },
        ] {
            let ended = timeout(ATTEMPT + PAUSE, Receive::call(&*node, &from, encode(&call))).await;
            assert!(ended.is_ok(), "{call:?}");
        }
    }

    #[tokio::test]
    async fn a_consumer_that_an_earlier_leader_ends_keeps_nobody_from_its_queue() {
        let (node, queue, _) = leader().await;
        let exclusive = || {
            node.shards.consumers().add(NewConsumer {
                session: 1,
                channel: 1,
                events: ferrymq_core::events().0,
                shard: queue.shard,
                queue: queue.id,
                prefetch: None,
                priority: 0,
                exclusive: true,
                memory: node.local.memory().clone(),
            })
        };
        let (replica, first, second) = (node.replicas.get(queue.shard).unwrap(), exclusive(), exclusive());
        assert_eq!(replica.group.machine().attach(node.local.id(), &first), Some(true));
        // The other node said so while it led.
        node.on_notice(2, Notice::Gone { consumer: first.consumer });
        assert_eq!(replica.group.machine().attach(node.local.id(), &second), Some(true));
    }

    #[tokio::test]
    async fn a_node_handles_its_own_cancel_at_once_and_without_the_lock_of_the_shard() {
        let (node, queue, _) = leader().await;
        let consumer = consumer_of(&node, &queue, 1).0;
        let replica = node.replicas.get(queue.shard).unwrap();
        let _locked = replica.group.machine();
        node.peers.notify(node.local.id(), Notice::Gone { consumer });
        assert_eq!(node.shards.consumers().gone(consumer), None);
    }

    #[tokio::test]
    async fn a_get_is_answered_only_in_a_term_that_its_node_has_heard_of() {
        let (node, queue, term) = leader().await;
        node.replicas.get(queue.shard).unwrap().group.machine().lead(term + 2, BTreeSet::new());
        let mut get = Box::pin(node.shards.get(&queue, 1, node.local.memory()));
        assert!(get.as_mut().now_or_never().is_none());
        node.on_leads(node.local.id(), vec![(queue.shard, term + 2)], None, true, 0);
        assert!(matches!(timeout(PATIENCE, get).await, Ok(Ok(None))));
    }

    fn make_in_shard(node: &Parts, queue: &QueueLocation, term: u64) {
        let (mut commands, mut entry) = (CommandWriter::default(), BytesMut::new());
        commands.create(queue.id);
        encode_request(&Request { node: 2, session: 1, sequence: 1, commands: commands.take() }, &mut entry);
        let replica = node.replicas.get(queue.shard).unwrap();
        replica.group.machine().apply(Applied { index: 1, term, time: 1 }, entry.freeze(), &mut Vec::new());
    }

    #[tokio::test]
    async fn nobody_is_refused_for_a_consumer_whose_node_is_out_of_reach() {
        let (node, queue, term) = leader().await;
        make_in_shard(&node, &queue, term);
        let (here, shard, queue) = (node.local.id(), queue.shard, queue.id.get());
        let window = Window { deliveries: 10, bytes: 1000 };
        let alone = |consumer| Attachment { queue, consumer, prefetch: None, window, priority: 0, exclusive: true };
        let replica = node.replicas.get(shard).unwrap();
        // It reaches no other one.
        assert_eq!(replica.group.machine().attach(2, &alone(7)), Some(true));
        assert_eq!(node.replicas.attach(here, shard, &alone(8)), None);
        node.replicas.release(2);
        assert_eq!(node.replicas.attach(here, shard, &alone(8)), Some(true));
        assert_eq!(node.replicas.attach(here, shard, &alone(9)), Some(false));
    }

    #[tokio::test]
    async fn a_node_that_has_started_again_is_handed_nothing_until_what_it_held_is_taken_back() {
        let (node, queue, term) = leader().await;
        make_in_shard(&node, &queue, term);
        // It reaches no other one.
        let (from, shard, queue) = (node.local.id(), queue.shard, queue.id.get());
        let window = Window { deliveries: 10, bytes: 1000 };
        let attachment = Attachment { queue, consumer: 7, prefetch: None, window, priority: 0, exclusive: false };
        let get = || node.answer_call(from, Call::Get { shard, queue, number: 8, again: false, room: 0, term });

        let heard = [3, 5, 5].map(|run| node.note_run(&Hello { node: from, run, ..Hello::default() }));
        assert_eq!(heard, [false, true, false]);
        assert_eq!(node.replicas.attach(from, shard, &attachment), None);
        assert!(matches!(get().await, Ok(Reply::NotLeader)));
        node.replicas.release_earlier_run(from);
        assert_eq!(node.replicas.attach(from, shard, &attachment), Some(true));
        assert!(matches!(get().await, Ok(Reply::Got(None))));
    }

    #[test]
    fn a_node_starts_once_though_its_earlier_run_is_heard_of_behind_it() {
        let mut runs = BTreeMap::new();
        let heard =
            [3, 3, 5, 3, 5, 6].map(|run| has_started_again(&mut runs, &Hello { node: 2, run, ..Hello::default() }));
        assert_eq!(heard, [false, false, true, false, false, true]);
    }
}
