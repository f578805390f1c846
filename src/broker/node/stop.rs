//! Handing over, and stopping.

use std::{
    collections::BTreeSet,
    sync::{PoisonError, atomic::Ordering},
    time::Duration,
};

use ferrymq_core::Event;
use tokio::time::{interval, timeout};

use super::Node;
use crate::local::Willingness;

/// How long handing over may take.
const HAND_OVER: Duration = Duration::from_secs(20);
/// How long all hand-overs of one stop may take: that before the signal, and those before and after clients are let go. What
/// follows must fit into the rest of the minute that a pod has.
const ALL_HAND_OVERS: Duration = Duration::from_secs(30);
/// What each of them has all the same, for what has come to this node since the one before.
const LEAST_HAND_OVER: Duration = Duration::from_secs(2);
/// How long it is waited for after that until what clients have settled or published has taken effect, and the
/// exclusive queues of those that have left are deleted.
const LAST_REQUESTS: Duration = Duration::from_secs(3);
/// How long stopping may take beyond that.
const STOP: Duration = Duration::from_secs(10);

impl Node {
    /// Gives all that this node leads to others, and takes nothing for two minutes; from then on only what a leader cannot keep.
    /// What no other can lead now stays here. Returns when done, or after 20 seconds; gives whether it was done.
    pub async fn hand_over(&self) -> bool {
        self.hand_over_within(HAND_OVER).await
    }

    /// The same as a step of a stop, all of whose hand-overs have one deadline.
    pub async fn hand_over_to_stop(&self) {
        self.hand_over_within(time_to_hand_over(&self.parts().local.willingness)).await;
    }

    async fn hand_over_within(&self, time: Duration) -> bool {
        self.parts().local.willingness.note_stop();
        self.parts().replicas.tell_all_leads();
        let is_done = is_given_away(time, || self.parts().lifecycle.transfer_leadership()).await;
        if !is_done {
            tracing::warn!("not all that this broker leads was handed over in time");
        }
        is_done
    }

    /// Has its data stay locked until the process has ended, for one that does not start it again. A stop does not wait for ever
    /// for a snapshot that is being written, and an end by a failure not at all: the next process must not open the data meanwhile.
    pub fn keep_data_locked(&self) {
        self.parts().local.store.keep_locked();
    }

    /// Lets nothing more be delivered to clients of this node, so that they can settle what they hold.
    pub fn stop_deliveries(&self) {
        self.parts().shards.stop_deliveries();
    }

    /// Hands over, lets its clients go, and stops. Its data is on disk when this returns.
    pub async fn stop(&self) {
        let parts = self.parts();
        self.hand_over_to_stop().await;
        // Nobody answers an acknowledgement, so its client has not waited for it: the message would come again.
        let took_effect = timeout(LAST_REQUESTS, parts.transactions.until_all_took_effect());
        // Such a queue would go only as its client declares it again, and take the auto-delete exchange along that this has
        // declared just before.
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

/// Whether `give_away` has nothing left within this time. Leaders give way at once where they can; where they cannot, they
/// are asked again.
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
