//! Which backup of a cluster is the next to get a pod that restores it: the one that has waited longest. Whether there is a pod
//! already, the API server says; the first in the line is the only one that asks it and makes one. So only the order is lost when
//! the operator ends.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_api::Backup;
use kube::ResourceExt;
use tokio::time::Instant;

/// Who did not ask for so long has lost its place: it may be gone, or not be wanted any more.
const AWAY: Duration = Duration::from_secs(60);

/// The backups that wait, of all clusters, in the order in which they came, and when each asked last.
#[derive(Default)]
pub(crate) struct Turns(Mutex<Vec<(Who, Instant)>>);

#[derive(Clone, PartialEq, Eq)]
struct Who {
    /// With its namespace.
    cluster: (Option<String>, String),
    backup: String,
}

impl Who {
    fn of(backup: &Backup) -> Self {
        Self { cluster: (backup.namespace(), backup.spec.cluster.clone()), backup: backup.name_any() }
    }
}

impl Turns {
    /// Whether it is this backup's turn. It has a place either way, for as long as it asks again soon.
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

    /// Its pod is made: for another one it waits behind all others.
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
