//! How a command gets into the catalogue's log. It may be held up for any time on its way. One that was decided by a look at the
//! nodes does not get in where they have changed since (docs/decisions/0052-commands-that-come-late.md), nor a declaration where
//! another one has come first (docs/decisions/0051-declarations-that-come-late.md).

use bytes::Bytes;
use ferrymq_core::Refusal;
use ferrymq_replication::{Pending, ProposeError};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout_at},
};

use super::{
    Inner,
    inner::OpenCatalogue,
    requests::{ATTEMPT, PAUSE},
};
use crate::{
    catalogue::{Answer, CatalogueMachine, Command, Denied, Subject},
    link::encode,
};

impl Inner {
    /// An entry that this node's copy of the catalogue has: whatever is read of it after this call is no older.
    pub(super) fn seen_of_catalogue(&self) -> u64 {
        // The one counts only commands, and the other is told a moment late.
        self.catalogue.get().map_or(0, |open| {
            let by_commands = *open.applied.borrow();
            by_commands.max(open.group.applied())
        })
    }

    /// As [`Inner::change`], unless the command's subject has changed behind the entry `seen`. Where it takes effect, that becomes
    /// its own entry: the next step of the same work is not overtaken by this one.
    pub(super) async fn change_as_seen(&self, command: Command, seen: &mut Option<u64>) -> Result<Answer, Refusal> {
        let (index, answer) = self.commit(command, *seen).await?;
        self.wait_applied(index).await;
        if !matches!(answer, Answer::Denied(_)) {
            *seen = seen.and(Some(index));
        }
        Ok(answer)
    }

    /// Whether an exchange or a binding was removed behind the entry `seen`, as by an attempt whose answer was lost: what is there
    /// now was made anew. Where this node does not catch up in time, it goes by what it has.
    pub(super) async fn was_removed_since(&self, removed: Subject, seen: u64, until: Instant) -> bool {
        // In a box: each change would have room for it, and few get here.
        let _ = Box::pin(timeout_at(until.min(Instant::now() + ATTEMPT), self.catch_up())).await;
        self.catalogue.get().is_some_and(|open| open.group.machine().was_removed_since(removed, seen))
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
    pub(super) async fn propose(&self, command: Bytes, subject: Subject) -> Result<Pending, ProposeError> {
        let _turn = self.turn_of(subject).lock().await;
        self.group.propose(command).await
    }

    /// Has a command applied, unless its subject has changed behind the entry `seen`. Gives the entry at which that was decided,
    /// and the answer. Nothing else of that subject is proposed for the time of two commits.
    pub(super) async fn propose_unless_overtaken(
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
