//! Which backups are made and which go, and what is said of them.

use ferrymq_admin_api::ArchiveView;
use k8s_openapi::api::core::v1::Pod;

use super::*;
use crate::{
    fixture::cluster,
    message_queue::{build, certificates},
    objects::Kind,
};

fn plan(more: &str) -> BackupPlan {
    let spec = format!("{{storage: {{size: 1Gi}}, backup: {{destination: {{volumeClaim: {{name: a}}}}{more}}}}}");
    cluster(&spec).backup.unwrap()
}

fn at(time: &str) -> Timestamp {
    time.parse().unwrap()
}

/// A backup that is in the archive.
fn made(name: &str, time: &str, by_schedule: bool) -> Arc<Backup> {
    let labels = if by_schedule {
        serde_json::json!({SCHEDULED_LABEL: at(time).as_second().to_string()})
    } else {
        serde_json::json!({})
    };
    let backup = serde_json::json!({
        "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup",
        "metadata": {"name": name, "labels": labels, "creationTimestamp": time},
        "spec": {"cluster": "orders"},
        "status": {"completionTime": time, "conditions": [
            {"type": "Complete", "status": "True", "reason": "BackupCompleted", "message": "", "lastTransitionTime": time},
        ]},
    });
    Arc::new(serde_json::from_value(backup).unwrap())
}

fn given_up(name: &str, time: &str, by_schedule: bool) -> Arc<Backup> {
    let mut backup = made(name, time, by_schedule);
    let complete = &mut Arc::make_mut(&mut backup).status.as_mut().unwrap().conditions[0];
    (complete.status, complete.reason) = ("False".to_owned(), Reason::BackupFailed.as_str().to_owned());
    backup
}

#[test]
fn a_backup_is_due_once_for_each_time_of_the_schedule_and_missed_ones_are_not_made_up_for() {
    let plan = plan(", schedule: '0 2 * * *'");
    let began = at("2026-11-20T12:00:00Z");
    assert_eq!(due(&plan, &[], began, at("2026-11-21T01:59:59Z")), None);
    assert_eq!(due(&plan, &[], began, at("2026-11-21T02:00:00Z")), Some(at("2026-11-21T02:00:00Z")));
    let one = [made("a", "2026-11-21T02:00:00Z", true)];
    assert_eq!(due(&plan, &one, began, at("2026-11-22T01:00:00Z")), None);
    assert_eq!(due(&plan, &one, began, at("2026-11-25T03:00:00Z")), Some(at("2026-11-25T02:00:00Z")));
    let backup = scheduled(&cluster("{storage: {size: 1Gi}}"), at("2026-11-25T02:00:00Z"));
    assert_eq!(backup.name_any(), "orders-20261125-020000");
    assert_eq!(scheduled_at(&backup), Some(at("2026-11-25T02:00:00Z")));
}

#[test]
fn the_schedule_waits_for_its_backups_that_have_not_ended_but_not_for_ever() {
    let (hourly, began) = (plan(", schedule: '0 * * * *'"), at("2026-11-20T12:00:00Z"));
    let running = |time: &str, by_schedule: bool| {
        let mut backup = made("running", time, by_schedule);
        Arc::make_mut(&mut backup).status = None;
        backup
    };
    let is_due = |backups: &[Arc<Backup>], now: &str| due(&hourly, backups, began, at(now)) == Some(at(now));
    let first = || running("2026-11-21T02:00:00Z", true);
    assert!(!is_due(&[first()], "2026-11-21T03:00:00Z") && !is_due(&[first()], "2026-11-22T01:00:00Z"));
    assert!(is_due(&[first()], "2026-11-22T02:00:00Z"));
    let two = [first(), running("2026-11-22T02:00:00Z", true)];
    assert!(!is_due(&two, "2026-11-24T01:00:00Z") && is_due(&two, "2026-11-24T02:00:00Z"));
    // One that hangs counts no more once a later one has ended.
    assert!(is_due(&[first(), made("next", "2026-11-22T02:00:00Z", true)], "2026-11-22T03:00:00Z"));
    let mut stalled = made("name-taken", "2026-11-21T02:00:00Z", true);
    Arc::make_mut(&mut stalled).status.as_mut().unwrap().conditions[0].type_ = "Stalled".to_owned();
    assert!(is_due(&[stalled], "2026-11-21T03:00:00Z"));
    let mut deleted = first();
    Arc::make_mut(&mut deleted).metadata.deletion_timestamp = Some(Time(began));
    assert!(is_due(&[deleted, running("2026-11-21T02:30:00Z", false)], "2026-11-21T03:00:00Z"));
}

#[test]
fn what_is_too_old_or_too_many_goes_but_never_the_last_one_and_none_made_by_hand() {
    let now = at("2026-11-28T00:00:00Z");
    let all = [
        made("old", "2026-10-01T02:00:00Z", true),
        made("by-hand", "2026-10-02T02:00:00Z", false),
        made("older", "2026-11-25T02:00:00Z", true),
        made("last", "2026-11-26T02:00:00Z", true),
    ];
    assert_eq!(surplus(&plan(", retention: {maxAge: 30d}"), &all, now), ["old"]);
    assert_eq!(surplus(&plan(", retention: {last: 1}"), &all, now), ["older", "old"]);
    assert_eq!(surplus(&plan(""), &all, now), [""; 0]);
    assert_eq!(surplus(&plan(", retention: {maxAge: 1h}"), &all[..1], now), [""; 0]);
}

#[test]
fn backups_that_were_given_up_go_with_a_later_one_but_for_the_last_few() {
    let goes = |retention: &str, good: &[u8], failed: &[u8]| {
        let time = |day: &u8| format!("2026-11-{day:02}T02:00:00Z");
        let mut all = vec![given_up("by-hand", "2026-10-01T02:00:00Z", false)];
        all.extend(good.iter().map(|day| made(&day.to_string(), &time(day), true)));
        all.extend(failed.iter().map(|day| given_up(&day.to_string(), &time(day), true)));
        surplus(&plan(retention), &all, at("2026-11-28T00:00:00Z"))
    };
    let last = ", retention: {last: 1}";
    assert_eq!(goes(last, &[6, 7], &[5, 4, 3, 2, 1]), ["6", "1", "2"]);
    assert_eq!(goes(last, &[2, 7], &[1, 3, 4, 5, 6, 8]), ["2", "1"]);
    // Nothing is pruned for their sake.
    assert_eq!(goes(last, &[7], &[1, 2, 3, 4, 5]), [""; 0]);
    assert_eq!(goes("", &[6, 7], &[1, 2, 3, 4, 5]), [""; 0]);
    let many: Vec<u8> = (1..=25).collect();
    assert_eq!(goes(last, &[26, 27], &many).len(), 1 + FAILED_AT_A_TIME);
}

#[test]
fn no_backup_goes_for_one_that_is_being_deleted_or_could_not_be_restored() {
    let now = at("2026-11-28T00:00:00Z");
    let of = |day: u8| made(&day.to_string(), &format!("2026-11-{day}T02:00:00Z"), true);
    let changed = |day: u8, change: &dyn Fn(&mut Backup)| {
        let mut backup = of(day);
        change(Arc::make_mut(&mut backup));
        backup
    };
    let deleted = |day: u8| changed(day, &|backup: &mut Backup| backup.metadata.deletion_timestamp = Some(Time(now)));
    let refused = |day: u8| {
        changed(day, &|backup: &mut Backup| {
            let verification = ferrymq_api::BackupVerification { request: "now".to_owned(), time: Some(Time(now)) };
            backup.status.as_mut().unwrap().verification = Some(verification);
        })
    };
    let asked_for = |day: u8| {
        changed(day, &|backup: &mut Backup| {
            backup.annotations_mut().insert(names::VERIFY_ANNOTATION.to_owned(), "again".to_owned());
        })
    };
    for retention in ["last: 1", "maxAge: 1h"] {
        let plan = plan(&format!(", retention: {{{retention}}}"));
        for last in [deleted(26), refused(26), asked_for(26)] {
            assert_eq!(surplus(&plan, &[of(24), of(25), last], now), ["24"], "{retention}");
        }
        assert_eq!(surplus(&plan, &[asked_for(25), refused(26)], now), [""; 0], "{retention}");
        // Those that could not be restored do not pile up.
        assert_eq!(surplus(&plan, &[of(24), refused(25), refused(26)], now), ["25"], "{retention}");
        assert_eq!(surplus(&plan, &[refused(25), of(26)], now), ["25"], "{retention}");
    }
}

#[test]
fn a_backup_stays_while_it_is_verified_and_until_it_was_told_how_that_went_but_not_for_ever() {
    let of = |hour: u8| made(&hour.to_string(), &format!("2026-11-26T0{hour}:00:00Z"), true);
    let verified = |hour: u8, status: &str, time: &str| {
        let mut it = serde_json::to_value(&*of(hour)).unwrap();
        it["metadata"]["annotations"] = serde_json::json!({names::VERIFY_ANNOTATION: "once"});
        let ended = (status != "Unknown").then_some(time);
        it["status"]["verification"] = serde_json::json!({"request": "once", "time": ended});
        let said = serde_json::json!({"type": "RestoreVerified", "status": status, "reason": "", "message": "",
            "lastTransitionTime": time});
        it["status"]["conditions"].as_array_mut().unwrap().push(said);
        Arc::new(serde_json::from_value::<Backup>(it).unwrap())
    };
    let (plan, now) = (plan(", retention: {last: 1}"), at("2026-11-26T12:00:00Z"));
    let goes = |status: &str, time: &str| surplus(&plan, &[verified(1, status, time), of(2), of(3)], now);
    assert_eq!(goes("Unknown", "2026-11-26T06:00:00Z"), ["2"]);
    assert_eq!(goes("Unknown", "2026-11-26T04:00:00Z"), ["2", "1"], "it hangs");
    assert_eq!(goes("Unknown", "2031-01-01T00:00:00Z"), ["2", "1"], "a clock was ahead");
    for status in ["True", "False"] {
        assert_eq!(goes(status, "2026-11-26T11:30:00Z"), ["2"], "{status}");
        assert_eq!(goes(status, "2026-11-26T10:30:00Z"), ["2", "1"], "{status}");
    }
    let both = [verified(1, "True", "2026-11-26T11:30:00Z"), verified(2, "True", "2026-11-26T11:40:00Z"), of(3)];
    assert_eq!(surplus(&plan, &both, now), ["1"]);
}

#[test]
fn a_clock_that_is_wrong_makes_no_backup_old_and_ends_no_schedule() {
    let all = [made("older", "2026-11-25T02:00:00Z", true), made("last", "2026-11-26T02:00:00Z", true)];
    let nightly = plan(", schedule: '0 2 * * *', retention: {maxAge: 30d}");
    for now in ["2026-07-01T00:00:00Z", "2031-01-01T00:00:00Z"] {
        assert_eq!(surplus(&nightly, &all, at(now)), [""; 0], "{now}");
    }
    let ahead = [made("ahead", "2031-01-01T02:00:00Z", true)];
    let (began, now) = (at("2026-11-20T12:00:00Z"), at("2026-11-25T03:00:00Z"));
    assert_eq!(due(&nightly, &ahead, began, now), Some(at("2026-11-25T02:00:00Z")));
}

#[test]
fn without_a_schedule_backups_are_as_old_as_they_were_at_the_last_one() {
    let all = [
        made("old", "2026-10-01T02:00:00Z", true),
        made("older", "2026-11-25T02:00:00Z", true),
        made("last", "2026-11-26T02:00:00Z", true),
    ];
    assert_eq!(surplus(&plan(", retention: {maxAge: 30d}"), &all, at("2031-01-01T00:00:00Z")), ["old"]);
}

#[test]
fn a_backup_counts_only_for_the_archive_that_it_is_in() {
    let spec = "{storage: {size: 1Gi}, backup: {destination: {volumeClaim: {name: a}}}}";
    let (first, second) = (cluster(spec), cluster(&spec.replace("name: a", "name: b")));
    let mut resource = crate::fixture::resource(spec);
    let formation = serde_json::json!({"clusterId": "c", "time": "2026-11-01T12:00:00Z", "complete": true});
    resource.status = serde_json::from_value(serde_json::json!({"formation": formation})).unwrap();
    let failed = given_up("failed", "2026-11-25T02:00:00Z", true);
    let unmarked = made("last", "2026-11-26T02:00:00Z", true);
    let mut marked = Arc::clone(&unmarked);
    Arc::make_mut(&mut marked).status.as_mut().unwrap().archive = archive_mark::of_spec(&resource, &first);
    let mut observed =
        Observed { resource: Some(resource), backups: Some(vec![failed, marked]), ..Observed::default() };
    let now = at("2026-11-26T03:00:00Z");
    assert_eq!(judge(&first, &observed, now)[0].reason, Reason::BackupCompleted);
    let before = summary(&first, &observed, None);
    let (last, from) = before.as_ref().map(|said| (said.last_time.0, said.recoverable_from.0)).unwrap();
    assert_eq!(since(last, from), Duration::from_secs(1), "it can be restored only from the next second on");
    assert_eq!(judge(&second, &observed, now)[0].reason, Reason::NoBackup);
    assert!(summary(&second, &observed, before).is_none());
    // An earlier operator has made it.
    observed.backups = Some(vec![unmarked]);
    assert_eq!(judge(&second, &observed, now)[0].reason, Reason::BackupCompleted);
}

const ARCHIVED: &str = "{storage: {size: 1Gi}, backup: {destination: {s3: {bucket: shop}}}}";

/// Three brokers that were started with [`ARCHIVED`], and have reached that archive.
fn all_archiving() -> Observed {
    let mut resource = crate::fixture::resource(ARCHIVED);
    let formation = serde_json::json!({"clusterId": "c", "time": "2026-11-01T12:00:00Z", "complete": true});
    resource.status = serde_json::from_value(serde_json::json!({"formation": formation})).unwrap();
    let mut observed = Observed { resource: Some(resource), ..crate::fixture::rolling(["new"; 3]) };
    let (cluster, nothing) = (cluster(ARCHIVED), Observed::default());
    let plan = crate::fixture::plan(&cluster);
    let made = certificates::make(&cluster, &nothing, &plan.certificates, std::time::SystemTime::now()).unwrap();
    let objects = build::objects(&cluster, &plan, &nothing, &made).unwrap();
    let set = objects.iter().find(|object| object.kind == Kind::StatefulSet).unwrap();
    let template: Pod = serde_json::from_value(set.value["spec"]["template"].clone()).unwrap();
    for pod in observed.pods.values_mut() {
        pod.metadata.annotations.clone_from(&template.metadata.annotations);
        pod.spec.clone_from(&template.spec);
    }
    for node in observed.brokers.values_mut().flatten() {
        node.archive = Some(ArchiveView { reached: true, ..ArchiveView::default() });
    }
    observed
}

fn set_archive(observed: &mut Observed, ordinal: u32, archive: Option<ArchiveView>) {
    observed.brokers.get_mut(&ordinal).unwrap().as_mut().unwrap().archive = archive;
}

#[test]
fn a_cluster_is_not_archived_while_a_broker_serves_without_an_archive() {
    let mut observed = all_archiving();
    assert_eq!(archiving(&cluster(ARCHIVED), &observed).status, Some(true));
    set_archive(&mut observed, 2, None);
    for spec in [ARCHIVED.to_owned(), ARCHIVED.replace("{storage", "{replicas: 1, storage")] {
        let verdict = archiving(&cluster(&spec), &observed);
        assert_eq!((verdict.status, verdict.reason), (None, Reason::Unknown));
        assert!(verdict.message.starts_with("orders-2 has no archive"), "{}", verdict.message);
    }
    set_archive(&mut observed, 0, Some(ArchiveView { problem: Some("full".to_owned()), ..ArchiveView::default() }));
    assert_eq!(archiving(&cluster(ARCHIVED), &observed).status, Some(false));
}

#[test]
fn a_store_that_writes_over_is_told_and_hides_nothing_worse() {
    let mut observed = all_archiving();
    let view = ArchiveView { reached: true, writes_over: true, ..ArchiveView::default() };
    set_archive(&mut observed, 1, Some(view.clone()));
    let verdict = archiving(&cluster(ARCHIVED), &observed);
    assert_eq!(verdict.status, Some(true));
    assert!(verdict.message.contains("the store ignores conditional writes"), "{}", verdict.message);
    set_archive(&mut observed, 2, Some(ArchiveView { lag_milliseconds: u64::MAX, ..view }));
    assert_eq!(archiving(&cluster(ARCHIVED), &observed).reason, Reason::ArchiveBehind);
}

#[test]
fn a_new_destination_is_not_archived_while_brokers_have_the_old_one() {
    let moved = cluster(&ARCHIVED.replace("bucket: shop", "bucket: other"));
    let mut observed = all_archiving();
    let verdict = archiving(&moved, &observed);
    assert_eq!((verdict.status, verdict.reason), (None, Reason::Unknown));
    assert!(verdict.message.starts_with("orders-0 does not archive at"), "{}", verdict.message);
    // Pods that an earlier operator made do not say where they archive.
    for pod in observed.pods.values_mut() {
        pod.metadata.annotations = None;
    }
    assert_eq!(archiving(&cluster(ARCHIVED), &observed).status, Some(true));
}

#[test]
fn a_backup_ends_a_gap_of_the_second_in_which_it_began() {
    let began = "2026-11-26T02:00:00Z";
    let mut backup = Arc::unwrap_or_clone(made("last", began, false));
    backup.status.as_mut().unwrap().start_time = Some(Time(at(began)));
    let mut observed = crate::fixture::rolling(["new"; 3]);
    observed.backups = Some(vec![Arc::new(backup)]);
    for (later, reason) in [(300, Reason::Archived), (1000, Reason::ArchiveGap)] {
        let last_gap_at = Some(at(began).as_millisecond().unsigned_abs() + later);
        for node in observed.brokers.values_mut().flatten() {
            node.archive = Some(ArchiveView { reached: true, last_gap_at, ..Default::default() });
        }
        assert_eq!(archiving(&cluster("{storage: {size: 1Gi}}"), &observed).reason, reason);
    }
}

#[test]
fn a_shard_is_not_said_to_be_archived_while_its_leader_does_not_answer() {
    let said = |observed: &Observed| {
        let verdicts = judge(&cluster(ARCHIVED), observed, at("2026-11-26T02:00:00Z"));
        verdicts.into_iter().find(|it| it.kind == ConditionType::ContinuousArchiving).unwrap().status
    };
    let mut observed = all_archiving();
    set_archive(&mut observed, 0, Some(ArchiveView { problem: Some("full".to_owned()), ..ArchiveView::default() }));
    assert_eq!(said(&observed), Some(false));
    observed.brokers.insert(0, Err("connection refused".to_owned()));
    // It still leads; it had the only mirror; another one leads.
    let shards: [(&[u64], &[u64], Option<bool>); 3] =
        [(&[1, 2, 3], &[1, 2, 3], None), (&[1], &[], None), (&[1, 2, 3], &[2, 3], Some(true))];
    for (placed_on, in_sync, status) in shards {
        observed.view = Some(crate::fixture::view(vec![crate::fixture::shard(1, placed_on, in_sync)]));
        assert_eq!(said(&observed), status, "{in_sync:?} of {placed_on:?}");
    }
}
