//! Limits how many backups of a cluster run at once, because each writes a full base of every shard. The order is
//! derived from the watched resources, so it survives an operator restart. One extra backup may start while the watch
//! lags.

use ferrymq_api::Backup;
use kube::ResourceExt;

use super::{LIMIT, asked_at, has_begun, is_under_way};
use crate::{names::SCHEDULED_LABEL, times::since, watched::Resources};

/// The limit on concurrent backups of a cluster. With two, a manual backup does not wait for the scheduled one.
const AT_A_TIME: usize = 2;

/// Returns why `backup` must wait, if too many backups of its cluster have started or were requested earlier. Those
/// requested a day or more before it do not count, so that stuck backups do not block all later ones. A scheduled
/// backup never waits for manual ones: a folder full of those would delay it until it is given up.
pub(super) fn why_it_waits(backup: &Backup, all: &Resources<Backup>) -> Option<String> {
    if has_begun(backup) {
        return None;
    }
    let place = |it: &Backup| (asked_at(it), it.name_any());
    let is_scheduled = |it: &Backup| it.labels().contains_key(SCHEDULED_LABEL);
    let ahead = all.select(|other| {
        other.spec.cluster == backup.spec.cluster
            && other.metadata.namespace == backup.metadata.namespace
            && is_under_way(other)
            && (is_scheduled(other) || !is_scheduled(backup))
            && (has_begun(other) || place(other) < place(backup))
            && since(asked_at(other), asked_at(backup)) < LIMIT
    });
    // Name the last backup ahead. It stays the same while the line advances, so the status does too.
    let (_, last) = ahead.iter().map(|it| place(it)).max().filter(|_| ahead.len() >= AT_A_TIME)?;
    Some(format!("it waits for its turn, after Backup {last}: {AT_A_TIME} backups of a cluster are made at a time"))
}

#[cfg(test)]
mod tests {
    use kube::runtime::watcher;
    use serde_json::{Value, json};

    use super::*;
    use crate::watched::resources;

    const NOON: &str = "2026-11-22T12:00:00Z";

    fn backup(name: &str, asked_at: &str) -> Value {
        json!({
            "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "spec": {"cluster": "orders"},
            "metadata": {"name": name, "namespace": "shop", "creationTimestamp": asked_at},
        })
    }

    /// Which of three wait that were asked for at once, where the one in this place is changed so.
    fn waiting(place: usize, change: impl FnOnce(&mut Value)) -> [bool; 3] {
        let mut three = ["a", "b", "c"].map(|name| backup(name, NOON));
        change(&mut three[place]);
        let (all, mut writer, _) = resources::<Backup>();
        for one in three.clone() {
            writer.apply_watcher_event(&watcher::Event::Apply(serde_json::from_value(one).unwrap()));
        }
        three.map(|one| why_it_waits(&serde_json::from_value(one).unwrap(), &all).is_some())
    }

    #[test]
    fn those_that_are_begun_go_first_and_then_those_that_were_asked_for_first() {
        assert_eq!(waiting(0, |_| {}), [false, false, true]);
        assert_eq!(waiting(0, |it| *it = backup("a", "2026-11-22T12:00:01Z")), [true, false, false]);
        assert_eq!(waiting(2, |it| it["status"] = json!({"startTime": NOON})), [false, true, false]);
    }

    #[test]
    fn one_of_the_schedule_waits_for_none_that_was_made_by_hand_and_counts_for_those() {
        let scheduled = |it: &mut Value| it["metadata"]["labels"] = json!({SCHEDULED_LABEL: "1795348800"});
        assert_eq!(waiting(2, scheduled), [false; 3]);
        assert_eq!(waiting(0, scheduled), [false, false, true]);
    }

    #[test]
    fn none_waits_for_what_has_ended_is_stalled_goes_may_hang_or_is_of_another_cluster() {
        for kind in ["Complete", "Stalled"] {
            let said = json!({"type": kind, "status": "True", "reason": "", "message": "", "lastTransitionTime": NOON});
            assert_eq!(waiting(0, |it| it["status"] = json!({"conditions": [said]})), [false; 3], "{kind}");
        }
        assert_eq!(waiting(0, |it| it["metadata"]["deletionTimestamp"] = json!(NOON)), [false; 3]);
        assert_eq!(waiting(0, |it| *it = backup("a", "2026-11-21T12:00:00Z")), [false; 3]);
        assert_eq!(waiting(0, |it| it["spec"]["cluster"] = json!("another")), [false; 3]);
        assert_eq!(waiting(0, |it| it["metadata"]["namespace"] = json!("another")), [false; 3]);
    }
}
