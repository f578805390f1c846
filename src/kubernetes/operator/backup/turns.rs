//! Picks the backup of a cluster that gets the next verification pod: the one that has waited longest. Only the first
//! in line asks the API server whether a pod exists, and creates one. So an operator restart loses only the order.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_api::Backup;
use kube::ResourceExt;
use tokio::time::Instant;

/// A backup that has not asked for this long loses its place: it may be deleted, or no longer need verification.
const AWAY: Duration = Duration::from_secs(60);

/// The waiting backups of all clusters in order of arrival, each with the time it last asked.
#[derive(Default)]
pub(crate) struct Turns(Mutex<Vec<(Who, Instant)>>);

#[derive(Clone, PartialEq, Eq)]
struct Who {
    /// Namespace and name.
    cluster: (Option<String>, String),
    backup: String,
}

impl Who {
    fn of(backup: &Backup) -> Self {
        Self { cluster: (backup.namespace(), backup.spec.cluster.clone()), backup: backup.name_any() }
    }
}

impl Turns {
    /// Returns whether it is this backup's turn. Either way it has a place in line for as long as it keeps asking.
    pub(super) fn ask(&self, backup: &Backup) -> bool {
        let who = Who::of(backup);
        let mut line = self.line();
        line.retain(|(_, asked)| asked.elapsed() < AWAY);
        match line.iter_mut().find(|(it, _)| *it == who) {
            Some((_, asked)) => *asked = Instant::now(),
            None => line.push((who.clone(), Instant::now())),
        }
        line.iter().find(|(it, _)| it.cluster == who.cluster).is_some_and(|(first, _)| *first == who)
    }

    /// Removes `backup` from the line once its pod is created. For another pod it must wait behind all others.
    pub(super) fn leave(&self, backup: &Backup) {
        let who = Who::of(backup);
        self.line().retain(|(it, _)| *it != who);
    }

    fn line(&self) -> MutexGuard<'_, Vec<(Who, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn backup(name: &str, cluster: &str) -> Backup {
        let resource = serde_json::json!({
            "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"cluster": cluster},
        });
        serde_json::from_value(resource).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_of_a_cluster_has_the_turn_until_it_leaves_or_asks_no_more() {
        let (turns, a, b) = (Turns::default(), backup("a", "orders"), backup("b", "orders"));
        for _ in 0..3 {
            assert_eq!([&a, &b].map(|it| turns.ask(it)), [true, false]);
            advance(AWAY / 2).await;
        }
        assert!(turns.ask(&backup("c", "another")));
        turns.leave(&a);
        assert_eq!([&a, &b].map(|it| turns.ask(it)), [false, true]);
        advance(AWAY).await;
        assert!(turns.ask(&a));
    }
}
