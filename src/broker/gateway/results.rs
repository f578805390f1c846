//! The results of a request go to those who wait for them, and publishes that a full queue has refused are nacked.

use std::{collections::HashMap, sync::Arc};

use ferrymq_queue::{CommandResult, CommandWriter, QueueId};
use tokio::sync::oneshot;

use super::{ShardClient, Waiter, refuse};

impl ShardClient {
    /// Puts commands into a shard. The receiver gets the results of their whole request, which may include other
    /// callers' commands. It waits for as long as the shard has no leader, and fails if the shard is given up.
    pub(crate) fn put_for_results(
        &self,
        shard: u32,
        put: impl FnOnce(&mut CommandWriter),
    ) -> oneshot::Receiver<Arc<[CommandResult]>> {
        let (tell, told) = oneshot::channel();
        self.put(shard, Some(Waiter::Results(tell)), put);
        told
    }

    /// Answers the waiters of a request that its results concern, and returns the others in their order.
    pub(super) fn pass_results(
        &self,
        waiters: Vec<Waiter>,
        results: Vec<CommandResult>,
        gone: &[QueueId],
    ) -> Vec<Waiter> {
        if results.is_empty() {
            return waiters;
        }
        let (refused, others) = split_refused(waiters, &results.into(), gone);
        refuse(refused, self.consumers());
        others
    }
}

/// Sends the results to those who wait for them. Returns the waiters of refused publishes, and the rest.
///
/// A queue that is gone by now counts as having refused nothing: all its messages are routed again, and are found by their ordinals.
fn split_refused(waiters: Vec<Waiter>, results: &Arc<[CommandResult]>, gone: &[QueueId]) -> (Vec<Waiter>, Vec<Waiter>) {
    let mut full = HashMap::new();
    for result in results.iter() {
        if let CommandResult::Full { queue, ordinals } = result {
            full.insert(*queue, (0_u64, ordinals.iter().peekable()));
        }
    }
    for queue in gone {
        full.remove(queue);
    }
    let mut is_next_refused = |queue: QueueId| {
        full.get_mut(&queue).is_some_and(|(seen, ordinals)| {
            *seen += 1;
            ordinals.next_if_eq(&(*seen - 1)).is_some()
        })
    };
    let (mut refused, mut others) = (Vec::new(), Vec::new());
    for waiter in waiters {
        match waiter {
            // The receiver may have been dropped.
            Waiter::Results(tell) => drop(tell.send(results.clone())),
            Waiter::Published { queue, .. } | Waiter::PublishedToOneOf { queue, .. } if is_next_refused(queue) => {
                refused.push(waiter);
            }
            other => others.push(other),
        }
    }
    (refused, others)
}
