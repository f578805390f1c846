//! How a command gets into the catalogue's log. One that was decided by a look at the nodes may be held up for any time on its way,
//! and does not get in where they have changed since: docs/decisions/0052-commands-that-come-late.md.

use bytes::Bytes;
use ferrymq_replication::{Pending, ProposeError};

use super::{Inner, inner::OpenCatalogue};
use crate::{
    catalogue::{Answer, CatalogueMachine, Command, Denied},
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
}

impl OpenCatalogue {
    /// Takes a command for the log.
    pub(super) async fn propose(&self, command: Bytes) -> Result<Pending, ProposeError> {
        let _turn = self.proposing.lock().await;
        self.group.propose(command).await
    }

    /// Has a command applied, unless the nodes have changed behind the entry `seen`. Gives the entry at which that was decided, and
    /// the answer. Nothing else is proposed for the time of one commit.
    pub(super) async fn propose_unless_overtaken(
        &self,
        command: Bytes,
        seen: u64,
    ) -> Result<(u64, Vec<u8>), ProposeError> {
        let nothing =
            CatalogueMachine::encode(&Command::NOTHING).map_err(|error| ProposeError::Stopped(error.to_string()))?;
        let turn = self.proposing.lock().await;
        let term = self.group.leadership().borrow().term;
        // Behind this, the machine has all that is in the log: also what nobody waits for any more.
        let (index, _) = self.group.propose_in(term, nothing).await?.applied().await?;
        if !self.group.machine().has_same_nodes_since(seen) {
            return Ok((index, encode(&Answer::Denied(Denied::Overtaken)).to_vec()));
        }
        // This node may be held up here, too, and lead again after another one has.
        let pending = self.group.propose_in(term, command).await?;
        drop(turn);
        let (index, answer) = pending.applied().await?;
        Ok((index, answer.to_vec()))
    }
}

#[cfg(test)]
mod tests;
