//! How what clients declare and bind is paced while a disk is short of space: each change is written on every node, and takes of
//! the room that is left for consumers. See docs/decisions/0056-changes-on-a-full-disk.md.

use std::time::Duration;

use tokio::{
    sync::Mutex,
    time::{Instant, sleep},
};

use super::Inner;

/// So many changes of a session count as those by which it gets to consume.
const FIRST: u32 = 64;
/// Of those, so many go on at once at a node.
const FIRST_AT_ONCE: u32 = 4000;
/// And so many of all further ones.
const FURTHER_AT_ONCE: u32 = 1000;
/// A turn that was taken is back after so long, one after the other.
const BACK_AFTER: Duration = Duration::from_secs(1);

/// The turns that a node has for its clients. A session that changes without end takes none from those that have just come.
pub(super) struct Sparing {
    first: Turns,
    further: Turns,
}

impl Sparing {
    pub(super) fn new() -> Self {
        Self { first: Turns::new(FIRST_AT_ONCE), further: Turns::new(FURTHER_AT_ONCE) }
    }

    /// Waits for the turn of a session that has had so many.
    async fn take(&self, had: &Mutex<u32>, is_short: impl Fn() -> bool) {
        // A session has one place in the line, however many channels it has.
        let mut had = had.lock().await;
        let turns = if *had < FIRST { &self.first } else { &self.further };
        turns.take(is_short).await;
        *had = had.saturating_add(1);
    }
}

struct Turns {
    at_once: u32,
    /// When all are back; held by who is next.
    all_back: Mutex<Instant>,
}

impl Turns {
    fn new(at_once: u32) -> Self {
        Self { at_once, all_back: Mutex::new(Instant::now()) }
    }

    /// Waits for one, in the order of these calls: for [`BACK_AFTER`] at most for each of them.
    async fn take(&self, is_short: impl Fn() -> bool) {
        let mut all_back = self.all_back.lock().await;
        if !is_short() {
            return;
        }
        let now = Instant::now();
        let owed = all_back.saturating_duration_since(now) + BACK_AFTER;
        let wait = owed.saturating_sub(BACK_AFTER * self.at_once);
        if !wait.is_zero() {
            sleep(wait).await;
        }
        *all_back = now + owed;
    }
}

impl Inner {
    /// Whether publishers wait, and a disk is short of space.
    pub(crate) fn spares_disks(&self) -> bool {
        // The disk is asked only then.
        let publishers_wait = self.blocked.borrow().is_some();
        publishers_wait && self.is_any_disk_short()
    }

    /// Waits until a session may add something to the catalogue, and counts that among the turns that it has `had`.
    pub(crate) async fn until_turn_to_add(&self, had: &Mutex<u32>) {
        self.sparing.take(had, || self.spares_disks()).await;
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, sync::Arc};

    use ferrymq_core::{BindingDeclaration, ExchangeName, QueueName, Refusal, RoutingKey, Session as _};
    use ferrymq_testkit::SimulatedDisk;
    use futures::FutureExt as _;
    use tokio::task::coop::unconstrained;

    use super::*;
    use crate::{
        node::fixture::{lead_catalogue, leader_with, session_at, settings, until},
        session::Session,
    };

    fn binding(exchange: &str, key: &str) -> BindingDeclaration {
        BindingDeclaration {
            source: ExchangeName::new(exchange.to_owned()).unwrap(),
            queue: QueueName::new("q").unwrap(),
            routing_key: RoutingKey::new(key.to_owned()).unwrap(),
        }
    }

    /// A node whose disk has filled after its queue was bound by the key `old`, and the session that did that.
    async fn on_a_full_disk() -> (Arc<Inner>, Session) {
        let disk = SimulatedDisk::new(1);
        let (node, ..) = leader_with(settings(&disk)).await;
        lead_catalogue(&node).await;
        let session = session_at(&node);
        session.bind(binding("amq.direct", "old")).await.unwrap();
        disk.set_capacity(Some(disk.used() + (1 << 19)));
        until(|| {
            node.update_blocked();
            node.spares_disks()
        })
        .await;
        (node, session)
    }

    #[tokio::test]
    async fn what_changes_nothing_is_not_written_to_a_full_disk() {
        let (node, session) = on_a_full_disk().await;
        let before = node.seen_of_catalogue();
        session.bind(binding("amq.direct", "old")).await.unwrap();
        session.unbind(binding("amq.direct", "never")).await.unwrap();
        session.delete_exchange(&ExchangeName::new("none").unwrap(), false).await.unwrap();
        let refused = session.bind(binding("none", "old")).await;
        assert!(matches!(refused, Err(Refusal::NotFound { .. })), "{refused:?}");
        assert_eq!(node.seen_of_catalogue(), before);
    }

    #[tokio::test]
    async fn on_a_full_disk_what_is_added_takes_a_turn_and_what_is_removed_takes_none() {
        let (node, session) = on_a_full_disk().await;
        let bindings = || node.catalogue(|catalogue| catalogue.records.virtual_hosts["/"].bindings.len()).unwrap();
        let before = *node.sparing.first.all_back.lock().await;
        session.unbind(binding("amq.direct", "old")).await.unwrap();
        assert_eq!(*node.sparing.first.all_back.lock().await, before);
        assert_eq!(bindings(), 0);
        session.bind(binding("amq.direct", "new")).await.unwrap();
        assert!(*node.sparing.first.all_back.lock().await > before);
        assert_eq!(bindings(), 1);
    }

    #[tokio::test]
    async fn what_waits_for_its_turn_keeps_no_memory_from_others() {
        let (node, session) = on_a_full_disk().await;
        let all_back = &node.sparing.first.all_back;
        *all_back.lock().await = Instant::now() + BACK_AFTER * 2 * FIRST_AT_ONCE;
        let mut bind = pin!(session.bind(binding("amq.direct", "new")));
        tokio::select! {
            bound = &mut bind => panic!("it did not wait: {bound:?}"),
            () = until(|| all_back.try_lock().is_err()) => {}
        }
        assert_eq!(node.memory_of_bindings.taken(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_that_changes_without_end_is_paced_and_holds_up_none_that_has_just_come() {
        let (sparing, endless, new) = (Sparing::new(), Mutex::new(0), Mutex::new(0));
        let begun = Instant::now();
        for _ in 0..FIRST + FURTHER_AT_ONCE + 10 {
            sparing.take(&endless, || true).await;
        }
        assert_eq!(begun.elapsed().as_secs(), 10);
        let at_once = |had, is_short: bool| unconstrained(sparing.take(had, move || is_short)).now_or_never().is_some();
        assert!(!at_once(&endless, true));
        assert!(at_once(&new, true));
        assert!(at_once(&endless, false), "there is room again");
    }
}
