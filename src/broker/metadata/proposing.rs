//! Proposes commands to the catalogue's log. A command may be delayed indefinitely on its way. One that was based on
//! the state of the nodes is rejected if they have changed since (docs/decisions/0052-commands-that-come-late.md), and
//! so is a declaration that another has overtaken (docs/decisions/0051-declarations-that-come-late.md).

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
    /// Returns an index that the local catalogue replica has applied. Any read after this call is at least that recent.
    pub(crate) fn applied_index(&self) -> u64 {
        // `open.applied` counts only commands, and the group's index lags slightly.
        self.replica.get().map_or(0, |open| {
            let by_commands = *open.applied.borrow();
            by_commands.max(open.group.applied())
        })
    }

    /// Like [`CatalogueClient::propose`], but denied if the command's subject has changed after entry `seen`. On
    /// success, `seen` (if set) advances to the command's own entry, so that the caller's next step does not count as
    /// overtaken by this one.
    pub(crate) async fn propose_as_seen(&self, command: Command, seen: &mut Option<u64>) -> Result<Answer, Refusal> {
        let (index, answer) = self.commit(command, *seen).await?;
        self.wait_applied(index).await;
        if !matches!(answer, Answer::Denied(_)) {
            *seen = seen.and(Some(index));
        }
        Ok(answer)
    }

    /// Whether an exchange or binding was removed after entry `seen`, for example by an attempt whose answer was lost.
    /// If so, any that exists now was recreated. If this node does not catch up in time, it uses its replica as it is.
    async fn was_removed_since(&self, removed: Subject, seen: u64, until: Instant) -> bool {
        // Boxed, so that this rare path does not enlarge the future of every proposal.
        let _ = Box::pin(timeout_at(until.min(Instant::now() + ATTEMPT), self.catch_up())).await;
        self.replica.get().is_some_and(|open| open.group.machine().was_removed_since(removed, seen))
    }

    /// Changes the catalogue, and waits a limited time for the local replica to apply the change. That may never
    /// happen, for example on a node that has removed itself.
    pub(crate) async fn propose(&self, command: Command) -> Result<Answer, Refusal> {
        self.propose_as_seen(command, &mut None).await
    }

    /// Like `propose`, but fails if the local replica does not apply the change, because that replica routes the
    /// client's next publish.
    pub(crate) async fn propose_for_client(&self, command: Command) -> Result<Answer, Refusal> {
        let (index, answer) = self.commit(command, None).await?;
        if !self.wait_applied(index).await {
            return Err(unavailable(
                "this broker is behind its cluster, and does not have the change yet; ask again, or connect to another broker",
            ));
        }
        Ok(answer)
    }

    /// Commits a command through the catalogue's leader. Returns its entry index and the answer. For a command that
    /// must not arrive late, `seen` is the entry that the caller had seen before deciding on it.
    ///
    /// A command that removes an exchange or binding is not retried if its target was removed after the local replica's
    /// current index. So the caller must have caught up, or base its decision on that replica.
    pub(super) async fn commit(&self, command: Command, seen: Option<u64>) -> Result<(u64, Answer), Refusal> {
        self.may_write(&command)?;
        let bytes = CatalogueMachine::encode(&command).map_err(|error| unavailable(&error.to_string()))?;
        // The leader would reject every attempt, which would look like a lost quorum.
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

    /// Proposes a catalogue command, if this node leads the catalogue.
    pub(crate) async fn propose_here(&self, command: Bytes, seen: Option<u64>) -> Result<(u64, Vec<u8>), ProposeError> {
        let open = self.replica.get().ok_or(ProposeError::NotLeader)?;
        let read = CatalogueMachine::read(&command);
        let subject = read.as_ref().map_or(Subject::Nodes, Subject::of);
        if seen.is_none() && read.as_ref().is_some_and(is_of_clients) {
            return self.propose_in_turn(command, subject).await;
        }
        let pending = if let Some(Command::AddNode(node)) = read {
            // Checked here, because the command may have been delayed anywhere on its way. The lock keeps a newer node
            // out of the log between the check and the proposal.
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
    /// Returns the lock that is held while a command about `subject` is appended to the log.
    fn turn_of(&self, subject: Subject) -> &Mutex<()> {
        match subject {
            Subject::Nodes => &self.proposing,
            Subject::Declared(hash) => &self.declaring[hash as usize % self.declaring.len()],
        }
    }

    /// Proposes a command while holding the lock of its subject.
    pub(crate) async fn propose(&self, command: Bytes, subject: Subject) -> Result<Pending, ProposeError> {
        let _turn = self.turn_of(subject).lock().await;
        self.group.propose(command).await
    }

    /// Commits a command, unless its subject has changed after entry `seen`. Returns the index at which that was
    /// decided, and the answer. Blocks other proposals about the subject for two commits.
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
        // After this no-op, the state machine has applied the whole log, including proposals that their callers
        // abandoned.
        let (index, _) = self.group.propose_in(term, nothing).await?.applied().await?;
        if !self.group.machine().is_same_since(subject, seen) {
            return Ok((index, encode(&Answer::Denied(Denied::Overtaken)).to_vec()));
        }
        let until = Instant::now() + ATTEMPT;
        loop {
            // Pin the term: this node may stall here too, and regain leadership after another node has led.
            match self.group.propose_in(term, command.clone()).await?.applied().await {
                // On slow disks the lease expires during the first commit, and would expire again if we started over.
                Err(ProposeError::NotLeader) if term_now() == term && Instant::now() < until => sleep(PAUSE).await,
                outcome => return outcome.map(|(index, answer)| (index, answer.to_vec())),
            }
        }
    }
}

#[cfg(test)]
mod tests;
