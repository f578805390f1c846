//! Leadership transfer and shutdown.

use std::{
    collections::BTreeSet,
    sync::{PoisonError, atomic::Ordering},
    time::Duration,
};

use ferrymq_core::Event;
use tokio::time::{interval, timeout};

use super::Node;
use crate::local::Willingness;

/// The timeout for one hand-over.
const HAND_OVER: Duration = Duration::from_secs(20);
/// The total time for all hand-overs of one shutdown: the one before the signal, and those before and after clients are
/// disconnected. The remaining steps must fit into the rest of the pod's one-minute grace period.
const ALL_HAND_OVERS: Duration = Duration::from_secs(30);
/// The minimum time for each hand-over, to transfer leadership that this node has gained since the previous one.
const LEAST_HAND_OVER: Duration = Duration::from_secs(2);
/// How long the node then waits for clients' settlements and publishes to be applied, and for the exclusive queues of
/// disconnected clients to be deleted.
const LAST_REQUESTS: Duration = Duration::from_secs(3);
/// How long stopping may take beyond that.
const STOP: Duration = Duration::from_secs(10);

impl Node {
    /// Transfers all of this node's leadership to other nodes. The node accepts none for two minutes, and after that
    /// only what another leader cannot keep. Groups that no other node can lead now stay here. Returns whether it
    /// finished within 20 seconds.
    pub async fn hand_over(&self) -> bool {
        self.hand_over_within(HAND_OVER).await
    }

    /// Like `hand_over`, but as a step of a shutdown, whose hand-overs share one deadline.
    pub async fn hand_over_to_stop(&self) {
        self.hand_over_within(time_to_hand_over(&self.parts().local.willingness)).await;
    }

    async fn hand_over_within(&self, time: Duration) -> bool {
        self.parts().local.willingness.note_stop();
        self.parts().replicas.report_leadership_to_all();
        let is_done = is_given_away(time, || self.parts().lifecycle.transfer_leadership()).await;
        if !is_done {
            tracing::warn!("not all that this broker leads was handed over in time");
        }
        is_done
    }

    /// Keeps the data locked until the process exits, for a process that will not restart the node. A stop waits only a
    /// limited time for a snapshot that is being written, and an exit on failure does not wait at all. The next process
    /// must not open the data meanwhile.
    pub fn keep_data_locked(&self) {
        self.parts().local.store.keep_locked();
    }

    /// Stops deliveries to this node's clients, so that they can settle what they hold.
    pub fn stop_deliveries(&self) {
        self.parts().shards.stop_deliveries();
    }

    /// Transfers leadership, disconnects clients, and stops. The node's data is on disk when this returns.
    pub async fn stop(&self) {
        let parts = self.parts();
        self.hand_over_to_stop().await;
        // Acknowledgements get no reply, so clients have not waited for them. Losing one would redeliver its message.
        let took_effect = timeout(LAST_REQUESTS, parts.transactions.until_all_took_effect());
        // Otherwise a leftover exclusive queue is deleted only when its client redeclares it, which would also delete
        // the auto-delete exchange that the client declared just before.
        let deleted = timeout(LAST_REQUESTS, parts.sessions.delete_left(parts.sessions.left_queues(&BTreeSet::new())));
        let (took_effect, deleted) = tokio::join!(took_effect, deleted);
        if deleted.is_err() {
            tracing::warn!("not all exclusive queues of clients that have left were deleted in time; they go later");
        }
        if took_effect.is_err() {
            tracing::warn!("not all that clients did took effect in time; what they acknowledged last may come again");
        }
        parts.local.stopping.store(true, Ordering::Relaxed);
        parts.sessions.notify_sessions(|| Event::Closing("broker is shutting down".into()));
        let groups = async {
            for (_, replica) in parts.replicas.all() {
                replica.stop().await;
            }
            if let Some(open) = parts.catalogue.replica.get() {
                open.group.stop().await;
            }
        };
        if timeout(STOP, groups).await.is_err() {
            tracing::warn!("not all replicas stopped in time; what was confirmed is on disk all the same");
        }
        parts.local.tasks.lock().unwrap_or_else(PoisonError::into_inner).abort_all();
        parts.sessions.remote_reads.stop();
        parts.peers.links.close();
        parts.local.store.close();
    }
}

/// How long the next hand-over of a stop may take.
fn time_to_hand_over(willingness: &Willingness) -> Duration {
    ALL_HAND_OVERS.saturating_sub(willingness.stops_since().elapsed()).clamp(LEAST_HAND_OVER, HAND_OVER)
}

/// Returns whether `give_away` has nothing left to transfer within `time`. Leaders step down at once if they can, and
/// are otherwise asked again.
async fn is_given_away<F: Future<Output = bool>>(time: Duration, give_away: impl Fn() -> F) -> bool {
    let mut tries = interval(Duration::from_millis(200));
    let given_away = async {
        tries.tick().await;
        while give_away().await {
            tries.tick().await;
        }
    };
    timeout(time, given_away).await.is_ok()
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use ferrymq_replication::Store;
    use ferrymq_testkit::SimulatedDisk;
    use tokio::time::{Instant, advance};

    use super::*;
    use crate::node::fixture::{node_with, settings};

    #[tokio::test]
    async fn data_that_is_kept_locked_is_not_given_back_by_a_stop() {
        for is_kept in [false, true] {
            let settings = settings(&SimulatedDisk::new(1));
            let node = Node(node_with(settings.clone()).await);
            if is_kept {
                node.keep_data_locked();
            }
            node.stop().await;
            drop(node);
            let refused = Store::open(settings.disk, settings.directory, settings.journal).err();
            assert_eq!(refused.map(|error| error.is_in_use()), is_kept.then_some(true));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_hand_over_that_runs_out_of_time_is_not_done() {
        assert!(is_given_away(HAND_OVER, || ready(false)).await);
        assert!(!is_given_away(HAND_OVER, || ready(true)).await);
    }

    #[tokio::test(start_paused = true)]
    async fn the_hand_overs_of_a_stop_have_one_deadline_from_that_before_the_signal_on() {
        // Nobody takes anything, and the signal comes so many seconds after the node was told to hand over.
        for (signal, seconds) in [(0, [20, 10]), (20, [10, 2]), (3600, [20, 10])] {
            let willingness = Willingness::default();
            willingness.note_stop();
            advance(Duration::from_secs(signal)).await;
            for expected in seconds {
                let (began, time) = (Instant::now(), time_to_hand_over(&willingness));
                willingness.note_stop();
                assert!(!is_given_away(time, || ready(true)).await);
                assert_eq!(began.elapsed().as_secs_f64().round(), f64::from(expected), "signal after {signal} s");
            }
        }
    }
}
