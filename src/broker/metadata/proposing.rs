//! How a command gets into the catalogue's log. It may be held up for any time on its way. One that was decided by a look at the
//! nodes does not get in where they have changed since (docs/decisions/0052-commands-that-come-late.md), nor a declaration where
//! another one has come first (docs/decisions/0051-declarations-that-come-late.md).

use bytes::Bytes;
use ferrymq_catalogue::{Answer, Command, Denied, Subject};
use ferrymq_core::Refusal;
use ferrymq_replication::{Pending, ProposeError};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout, timeout_at},
};

use super::{CatalogueClient, CatalogueMachine, OpenCatalogue, admission::is_of_clients};
use crate::{
    link::{Call, Reply, encode},
    refusal::unavailable,
    timeouts::{ATTEMPT, PATIENCE, PAUSE},
};

impl CatalogueClient {
    /// An entry that this node's copy of the catalogue has: whatever is read of it after this call is no older.
    pub(crate) fn applied_index(&self) -> u64 {
        // The one counts only commands, and the other is told a moment late.
        self.replica.get().map_or(0, |open| {
            let by_commands = *open.applied.borrow();
            by_commands.max(open.group.applied())
        })
    }

    /// As [`CatalogueClient::propose`], unless the command's subject has changed behind the entry `seen`. Where it takes effect, that becomes
    /// its own entry: the next step of the same work is not overtaken by this one.
    pub(crate) async fn propose_as_seen(&self, command: Command, seen: &mut Option<u64>) -> Result<Answer, Refusal> {
        let (index, answer) = self.commit(command, *seen).await?;
        self.wait_applied(index).await;
        if !matches!(answer, Answer::Denied(_)) {
            *seen = seen.and(Some(index));
        }
        Ok(answer)
    }

    /// Whether an exchange or a binding was removed behind the entry `seen`, as by an attempt whose answer was lost: what is there
    /// now was made anew. Where this node does not catch up in time, it goes by what it has.
    async fn was_removed_since(&self, removed: Subject, seen: u64, until: Instant) -> bool {
        // In a box: each change would have room for it, and few get here.
        let _ = Box::pin(timeout_at(until.min(Instant::now() + ATTEMPT), self.catch_up())).await;
        self.replica.get().is_some_and(|open| open.group.machine().was_removed_since(removed, seen))
    }

    /// Changes the catalogue, and waits a while for this node's own copy to have the change. That may never come, as to a node
    /// that has removed itself.
    pub(crate) async fn propose(&self, command: Command) -> Result<Answer, Refusal> {
        self.propose_as_seen(command, &mut None).await
    }

    /// The same, but refused where this node's own copy does not get the change: what a client publishes next is routed by that.
    pub(crate) async fn propose_for_client(&self, command: Command) -> Result<Answer, Refusal> {
        let (index, answer) = self.commit(command, None).await?;
        if !self.wait_applied(index).await {
            return Err(unavailable(
                "this broker is behind its cluster, and does not have the change yet; ask again, or connect to another broker",
            ));
        }
        Ok(answer)
    }

    /// Has the catalogue's leader apply a command; gives the entry that it is, and the answer. One that must not come
    /// late names the entry that was `seen` before it was decided.
    ///
    /// One that removes an exchange or a binding is not sent again where that was removed behind what this node's copy has now.
    /// So who asks for it has caught up, or goes by that copy.
    pub(super) async fn commit(&self, command: Command, seen: Option<u64>) -> Result<(u64, Answer), Refusal> {
        self.may_write(&command)?;
        let bytes = CatalogueMachine::encode(&command).map_err(|error| unavailable(&error.to_string()))?;
        // Its leader would refuse it each time, which would look like a cluster without a majority.
        if let Some(most) = self.replica.get().map(|open| open.group.most_command_bytes())
            && bytes.len() > most
        {
            let reason = format!("the change has {} bytes, and one may have {most}; make it smaller", bytes.len());
            return Err(Refusal::Precondition { reason });
        }
        let until = Instant::now() + PATIENCE;
        let removal = Subject::removed_by(&command).map(|removed| (removed, self.applied_index()));
        let _turn = self.admission.turn(&command, until).await?;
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
                return Ok((self.applied_index(), Answer::Done));
            }
        }
    }

    async fn propose_anywhere(&self, command: &Bytes, seen: Option<u64>) -> Option<(u64, Vec<u8>)> {
        let open = self.replica.get()?;
        let leader = open.group.leadership().borrow().leader?;
        if leader == self.local.id() {
            return self.propose_here(command.clone(), seen).await.ok();
        }
        match self.peers.call(leader, Call::Propose { command: command.to_vec(), seen }, ATTEMPT).await? {
            Reply::Answer { index, answer } => Some((index, answer)),
            _ => None,
        }
    }

    /// Proposes a command of the catalogue, where this node leads it.
    pub(crate) async fn propose_here(&self, command: Bytes, seen: Option<u64>) -> Result<(u64, Vec<u8>), ProposeError> {
        let open = self.replica.get().ok_or(ProposeError::NotLeader)?;
        let read = CatalogueMachine::read(&command);
        let subject = read.as_ref().map_or(Subject::Nodes, Subject::of);
        if seen.is_none() && read.as_ref().is_some_and(is_of_clients) {
            return self.propose_in_turn(command, subject).await;
        }
        let pending = if let Some(Command::AddNode(node)) = read {
            // Here, as it may have been held up anywhere on its way; and no later node gets into the log between the look and this.
            let _one_at_a_time = self.local.joining.lock().await;
            if self.peers.is_another_at(&node).await {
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
}

impl OpenCatalogue {
    /// What is held while a command of this subject is put into the log.
    fn turn_of(&self, subject: Subject) -> &Mutex<()> {
        match subject {
            Subject::Nodes => &self.proposing,
            Subject::Declared(hash) => &self.declaring[hash as usize % self.declaring.len()],
        }
    }

    /// Takes a command for the log.
    pub(crate) async fn propose(&self, command: Bytes, subject: Subject) -> Result<Pending, ProposeError> {
        let _turn = self.turn_of(subject).lock().await;
        self.group.propose(command).await
    }

    /// Has a command applied, unless its subject has changed behind the entry `seen`. Gives the entry at which that was decided,
    /// and the answer. Nothing else of that subject is proposed for the time of two commits.
    pub(crate) async fn propose_unless_overtaken(
        &self,
        command: Bytes,
        subject: Subject,
        seen: u64,
    ) -> Result<(u64, Vec<u8>), ProposeError> {
        let nothing =
            CatalogueMachine::encode(&Command::NOTHING).map_err(|error| ProposeError::Stopped(error.to_string()))?;
        let _turn = self.turn_of(subject).lock().await;
        let term_now = || self.group.leadership().borrow().term;
        let term = term_now();
        // Behind this, the machine has all that is in the log: also what nobody waits for any more.
        let (index, _) = self.group.propose_in(term, nothing).await?.applied().await?;
        if !self.group.machine().is_same_since(subject, seen) {
            return Ok((index, encode(&Answer::Denied(Denied::Overtaken)).to_vec()));
        }
        let until = Instant::now() + ATTEMPT;
        loop {
            // This node may be held up here, too, and lead again after another one has.
            match self.group.propose_in(term, command.clone()).await?.applied().await {
                // On slow disks its lease has run out over the first commit, and would again if all began anew.
                Err(ProposeError::NotLeader) if term_now() == term && Instant::now() < until => sleep(PAUSE).await,
                outcome => return outcome.map(|(index, answer)| (index, answer.to_vec())),
            }
        }
    }
}

#[cfg(test)]
mod tests;
