//! Limits the catalogue changes that clients have in flight. Without a limit, thousands of reconnecting clients build a
//! log backlog that outlasts an attempt's timeout, and each retry adds an entry. See
//! docs/decisions/0058-changes-of-clients-take-turns.md.

use std::sync::Arc;

use bytes::Bytes;
use ferrymq_catalogue::{Command, Subject};
use ferrymq_core::Refusal;
use ferrymq_replication::ProposeError;
use tokio::{
    sync::{Semaphore, SemaphorePermit, oneshot},
    time::{Instant, timeout_at},
};

use super::CatalogueClient;
use crate::refusal::unavailable;

/// Maximum changes in flight per node. Each uses one of the 1,024 request slots of the node's link to the leader.
const ASKED: usize = 128;
/// Maximum entries that the leader has appended but not applied: four round trips to its followers.
const IN_LOG: usize = 256;

/// Permits for clients' catalogue changes, granted in FIFO order.
pub(crate) struct Admission {
    asked: Semaphore,
    in_log: Arc<Semaphore>,
}

impl Admission {
    pub(crate) fn new() -> Self {
        Self { asked: Semaphore::new(ASKED), in_log: Arc::new(Semaphore::new(IN_LOG)) }
    }

    /// Waits for a permit to send `command` to the leader, if it needs one.
    pub(crate) async fn turn(&self, command: &Command, until: Instant) -> Result<Option<SemaphorePermit<'_>>, Refusal> {
        if !is_of_clients(command) {
            return Ok(None);
        }
        match timeout_at(until, self.asked.acquire()).await {
            Ok(Ok(turn)) => Ok(Some(turn)),
            _ => Err(unavailable(
                "too many changes wait at this broker, or the cluster has no majority of its brokers; ask again later",
            )),
        }
    }
}

/// Whether clients can cause any number of such commands at once. Decided by the command's type, because the leader
/// does not know who requested it.
pub(super) fn is_of_clients(command: &Command) -> bool {
    matches!(
        command,
        Command::DeclareExchange { .. }
            | Command::DeleteExchange { .. }
            | Command::DeclareQueue { .. }
            | Command::DeclareLog { .. }
            | Command::DeleteQueue { .. }
            | Command::Bind { .. }
            | Command::Unbind { .. }
            | Command::DeclareQueueWithArguments { .. }
            | Command::DeclareExchangeWithArguments { .. }
            | Command::BindExtended { .. }
            | Command::UnbindExtended { .. }
    )
}

impl CatalogueClient {
    /// Commits a client's command once it gets a permit for the log. If cancelled before that, it has no effect.
    pub(super) async fn propose_in_turn(
        &self,
        command: Bytes,
        subject: Subject,
    ) -> Result<(u64, Vec<u8>), ProposeError> {
        let open = self.replica.get().ok_or(ProposeError::NotLeader)?;
        let stopped = || ProposeError::Stopped("its node stops".into());
        let place = self.admission.in_log.clone().acquire_owned().await.map_err(|_| stopped())?;
        // Propose outside the spawned task: a cancelled command must not enter the log after its channel's next
        // command.
        let pending = open.propose(command, subject).await?;
        let (tell, told) = oneshot::channel();
        // The entry keeps its permit until it is applied or truncated, even if the caller no longer waits.
        self.local.spawn(async move {
            let outcome = pending.applied().await;
            drop(place);
            let _ = tell.send(outcome);
        });
        let (index, answer) = told.await.map_err(|_| stopped())??;
        Ok((index, answer.to_vec()))
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, future::join_all};
    use tokio::{task::coop::unconstrained, time::timeout};

    use super::*;
    use crate::{
        metadata::CatalogueMachine,
        node::fixture::{lead_catalogue, leader, node, until},
        timeouts::PATIENCE,
    };

    fn of_a_client() -> Command {
        Command::DeleteExchange { virtual_host: "/".into(), name: "none".into(), if_unused: false }
    }

    #[tokio::test]
    async fn attempts_that_are_given_up_leave_only_so_many_entries_in_the_log() {
        let (node, ..) = leader().await;
        lead_catalogue(&node).await;
        let (before, _) = node.catalogue.commit(Command::NOTHING, None).await.unwrap();
        let command = CatalogueMachine::encode(&of_a_client()).unwrap();
        // No other task runs meanwhile, so nothing is committed.
        for _ in 0..2 * IN_LOG {
            assert!(unconstrained(node.catalogue.propose_here(command.clone(), None)).now_or_never().is_none());
        }
        let (behind, _) = node.catalogue.commit(Command::NOTHING, None).await.unwrap();
        assert_eq!(behind - before - 1, IN_LOG as u64);
        until(|| node.catalogue.admission.in_log.available_permits() == IN_LOG).await;
    }

    #[tokio::test]
    async fn a_node_asks_for_only_so_many_changes_at_a_time_and_for_the_others_afterwards() {
        let (node, ..) = leader().await;
        lead_catalogue(&node).await;
        let mut asked: Vec<_> = (0..3 * ASKED).map(|_| Box::pin(node.catalogue.commit(of_a_client(), None))).collect();
        for one in &mut asked {
            assert!(unconstrained(one).now_or_never().is_none());
        }
        assert_eq!(IN_LOG - node.catalogue.admission.in_log.available_permits(), ASKED);
        let entries: Vec<u64> = join_all(asked).await.into_iter().map(|answered| answered.unwrap().0).collect();
        assert!(entries[ASKED..].iter().all(|entry| *entry > entries[ASKED - 1]));
    }

    #[tokio::test]
    async fn the_commands_of_a_node_itself_do_not_wait_for_those_of_clients() {
        let (node, ..) = leader().await;
        lead_catalogue(&node).await;
        let _asked = node.catalogue.admission.asked.try_acquire_many(ASKED as u32).unwrap();
        let _in_log = node.catalogue.admission.in_log.try_acquire_many(IN_LOG as u32).unwrap();
        node.catalogue.commit(Command::SetZone { ordinal: 0, zone: "a".into() }, None).await.unwrap();
        let seen = Some(node.catalogue.applied_index());
        node.catalogue.commit(Command::SetDraining { ordinal: 0, draining: false }, seen).await.unwrap();
    }

    #[tokio::test]
    async fn a_change_that_gets_no_turn_is_refused_in_time() {
        let node = node().await;
        tokio::time::pause();
        let _asked = node.catalogue.admission.asked.try_acquire_many(ASKED as u32).unwrap();
        let refused = timeout(2 * PATIENCE, node.catalogue.commit(of_a_client(), None)).await.unwrap().unwrap_err();
        assert!(refused.to_string().starts_with("too many changes wait"), "{refused}");
    }
}
