//! How a session changes the catalogue, and spares a disk that is short of space: docs/decisions/0056-changes-on-a-full-disk.md.

use ferrymq_catalogue::{Answer, Command, Declared, Destination};
use ferrymq_core::{QueueName, Refusal, Share, Work};

use super::Session;
use crate::refusal::refusal_of;

impl Session {
    /// Reserves memory for a declaration until the catalogue has applied it. The catalogue cannot refuse it for lack of
    /// memory: it must act the same on all nodes, whatever memory each has.
    async fn room_for(&self, declared: Declared<'_>) -> Result<Share, Refusal> {
        let (memory, advice) = match declared {
            Declared::Binding(_) | Declared::ExtendedBinding(_) => {
                (&self.node.memory_of_bindings, "bindings; remove some, use shorter patterns")
            }
            Declared::Exchange(_) | Declared::Queue(_) => {
                (&self.node.memory_of_named, "exchanges and queues; delete some")
            }
        };
        let room = || {
            let mut share = memory.share(Work::Reading);
            let left = if share.try_take(declared.bytes()) { memory.most().saturating_sub(memory.taken()) } else { 0 };
            self.node
                .catalogue
                .read(|catalogue| catalogue.has_room_for(self.host.as_str(), declared, left).then_some(share))
        };
        if let Some(share) = room()? {
            return Ok(share);
        }
        // Another node may have just created the object, or removed others.
        self.node.catalogue.catch_up().await?;
        let reason = format!("no memory for more {advice}, or give the brokers more memory");
        room()?.ok_or(Refusal::Precondition { reason })
    }

    /// Proposes a catalogue change for the client, and turns a denial into a refusal.
    pub(super) async fn change(&self, mut command: Command) -> Result<Answer, Refusal> {
        let catalogue = &self.node.catalogue;
        let mut spared = if self.node.shards.spares_disks() { self.spare_disks(&command).await? } else { None };
        if spared.is_none() && command.level() > catalogue.level() {
            // A raised cluster cannot go back to an earlier version, so a command without effect must not raise it.
            catalogue.catch_up().await?;
            spared = catalogue.read(|catalogue| catalogue.answer_if_unchanged(&command))?;
            if catalogue.may_write(&command).is_err() {
                command = command.without_queue_type().unwrap_or(command);
            }
        }
        let answer = match spared {
            Some(answer) => answer,
            None => {
                // Reserve only now: a throttled command would hold the memory while it waits, and others would be
                // refused.
                let _room = match Declared::added_by(&command) {
                    Some(declared) => Some(self.room_for(declared).await?),
                    None => None,
                };
                catalogue.propose_for_client(command).await?
            }
        };
        match answer {
            Answer::Denied(why) => Err(refusal_of(why, self.host.as_str())),
            answer => Ok(answer),
        }
    }

    /// Answers a command that would change nothing; else waits until it may be written.
    async fn spare_disks(&self, command: &Command) -> Result<Option<Answer>, Refusal> {
        let unchanged = || self.node.catalogue.read(|catalogue| catalogue.answer_if_unchanged(command));
        self.node.catalogue.catch_up().await?;
        let answer = unchanged()?;
        // Removals need no throttling: they are bounded by what exists and what is added.
        if answer.is_some() || Declared::added_by(command).is_none() {
            return Ok(answer);
        }
        self.node.until_next_addition(&self.pace).await;
        // The wait may have been long: another client may have created the same object, or an exclusive queue of this
        // name.
        self.node.catalogue.catch_up().await?;
        if let Command::Bind { binding, .. } = command {
            self.known_queue(&QueueName::new(binding.queue.clone())?)?;
        }
        if let Command::BindExtended { binding, .. } = command
            && let Destination::Queue(queue) = &binding.destination
        {
            self.known_queue(&QueueName::new(queue.clone())?)?;
        }
        unchanged()
    }
}
