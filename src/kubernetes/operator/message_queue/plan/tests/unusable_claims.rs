//! The claim of an archive is gone, goes, or has yet to come, while brokers run.

use ferrymq_api::Reason;

use super::*;
use crate::{
    fixture::{shard, view},
    message_queue::{act::Done, archive_claims::Unusable, condition_draft::judge},
};

const RESTORED: &str =
    "{storage: {size: 1Gi}, restoreFrom: {destination: {volumeClaim: {name: a}}, cluster: shop/old}}";

const ARCHIVED: &str = "{storage: {size: 1Gi}, backup: {destination: {volumeClaim: {name: a}}}}";

/// Three brokers that serve, with pods of this revision; claim `a` is so.
fn serving(spec: &str, revision: &str, claim: Option<Unusable>) -> Observed {
    let mut observed = written_by(spec, "ferrymq:1");
    with_pods(&mut observed, [revision; 3], None);
    observed.unusable_claims.extend(claim.map(|why| ("a".to_owned(), why)));
    observed
}

#[test]
fn no_broker_is_restarted_whose_new_pod_would_lack_the_claim_of_an_archive() {
    let restart = |spec: &str, claim| next_of(spec, &serving(spec, "old", claim), "ferrymq:1").restart;
    for spec in [RESTORED, ARCHIVED] {
        assert!(matches!(restart(spec, None), Restart::Ask(_)));
        for why in [Unusable::Missing, Unusable::Terminating, Unusable::Lost, Unusable::Unread("timeout".to_owned())] {
            let held = restart(spec, Some(why));
            assert!(matches!(&held, Restart::Wait(why) if why.contains("PersistentVolumeClaim a ")), "{held:?}");
        }
        let way_out = next_of(THREE, &serving(spec, "old", Some(Unusable::Terminating)), "ferrymq:1").restart;
        assert!(matches!(way_out, Restart::Ask(_)), "it was taken out of the spec: {way_out:?}");
    }
}

#[test]
fn nobody_is_told_to_delete_a_pod_before_pods_are_made_without_a_claim_that_was_taken_out_of_the_spec() {
    let mut observed = serving(ARCHIVED, "new", Some(Unusable::Terminating));
    observed.strangers.push(0);
    let advises = |observed: &Observed| {
        let plan = next_of(THREE, observed, "ferrymq:1");
        let verdicts = judge(&cluster(THREE), observed, &plan, &Done::default(), None);
        verdicts.iter().any(|it| it.message.contains("kubectl delete pod"))
    };
    assert!(!advises(&observed), "nothing is written yet, as where the cluster is paused");
    carry_out(THREE, &next_of(THREE, &observed, "ferrymq:1"), &mut observed);
    assert!(advises(&observed));
}

#[test]
fn no_broker_is_emptied_for_a_smaller_volume_whose_new_pod_would_lack_the_claim_of_an_archive() {
    let step = |claim: Option<Unusable>| {
        let mut observed = serving(ARCHIVED, "new", claim);
        observed.view = Some(view(vec![shard(1, &[1], &[1])]));
        let large = json!({"metadata": {"annotations": {crate::names::ASKED_SIZE_ANNOTATION: "2Gi"}},
            "spec": {"resources": {"requests": {"storage": "2Gi"}}},
            "status": {"phase": "Bound", "capacity": {"storage": "2Gi"}}});
        observed.claims.insert(2, serde_json::from_value(large).unwrap());
        next_of(ARCHIVED, &observed, "ferrymq:1").scale.step
    };
    assert_eq!(step(None), Step::Tell { ordinal: 2, draining: true });
    assert!(matches!(step(Some(Unusable::Missing)), Step::Await(_)));
}

#[test]
fn no_pod_is_made_with_a_claim_that_the_spec_newly_names_until_that_can_be_used() {
    for why in [Unusable::Missing, Unusable::Terminating, Unusable::Lost, Unusable::Unread("timeout".to_owned())] {
        let mut observed = serving(THREE, "new", Some(why));
        let (served, recorded) = (template(&mut observed).clone(), map(&observed).clone());
        let plan = next_of(ARCHIVED, &observed, "ferrymq:1");
        carry_out(ARCHIVED, &plan, &mut observed);
        assert_eq!(template(&mut observed), &served, "two pods that are lost together stay away");
        assert_eq!(map(&observed), &recorded);
        assert_eq!(plan.restart, Restart::None);
        let put_back = next_of("{storage: {size: 1Gi}, upgrade: {approval: Manual}}", &observed, "ferrymq:1");
        assert_eq!(put_back.update, None, "there is nothing to approve");

        observed.unusable_claims.clear();
        carry_out(ARCHIVED, &next_of(ARCHIVED, &observed, "ferrymq:1"), &mut observed);
        assert_eq!(template(&mut observed), template(&mut written_by(ARCHIVED, "ferrymq:1")));
        with_pods(&mut observed, ["old"; 3], None);
        assert_eq!(next_of(ARCHIVED, &observed, "ferrymq:1").restart, Restart::Ask(2));
    }
}

#[test]
fn what_served_without_a_claim_stays_though_the_spec_changes_again_while_one_broker_waits_for_it() {
    let mut observed = serving(THREE, "new", None);
    let served = template(&mut observed).clone();
    carry_out(ARCHIVED, &next_of(ARCHIVED, &observed, "ferrymq:1"), &mut observed);
    with_pods(&mut observed, ["old", "old", "new"], Some(&json!({})));
    observed.unusable_claims.insert("a".to_owned(), Unusable::Missing);
    let changed = "{storage: {size: 1Gi}, image: 'ferrymq:2', backup: {destination: {volumeClaim: {name: a}}}}";
    for spec in [ARCHIVED, changed] {
        carry_out(spec, &next_of(spec, &observed, "ferrymq:1"), &mut observed);
        assert_eq!(template(&mut observed), &served, "{spec}");
    }
}

#[test]
fn the_status_names_the_claim_that_a_change_of_the_spec_waits_for() {
    let observed = serving(THREE, "new", Some(Unusable::Missing));
    let plan = next_of(ARCHIVED, &observed, "ferrymq:1");
    let verdicts = judge(&cluster(ARCHIVED), &observed, &plan, &Done::default(), None);
    for (kind, status, reason) in [
        (ConditionType::Stalled, true, Reason::VolumeNotBound),
        (ConditionType::UpdateComplete, false, Reason::RestartWaits),
    ] {
        let said = verdicts.iter().find(|verdict| verdict.kind == kind).unwrap();
        assert_eq!((said.status, said.reason), (Some(status), reason));
        assert!(said.message.contains("PersistentVolumeClaim a is not there"), "{}", said.message);
    }
}

#[test]
fn stalled_names_both_claims_where_the_one_in_the_place_of_a_missing_one_is_missing_too() {
    let other = "{storage: {size: 1Gi}, backup: {destination: {volumeClaim: {name: b}}}}";
    let mut observed = serving(ARCHIVED, "new", Some(Unusable::Missing));
    observed.unusable_claims.insert("b".to_owned(), Unusable::Missing);
    let plan = next_of(other, &observed, "ferrymq:1");
    let verdicts = judge(&cluster(other), &observed, &plan, &Done::default(), None);
    let said = &verdicts.iter().find(|verdict| verdict.kind == ConditionType::Stalled).unwrap().message;
    assert!(said.contains("Claim a is not there") && said.contains("Claim b is not there"), "{said}");

    observed.unusable_claims.remove("b");
    assert!(next_of(other, &observed, "ferrymq:1").kept.is_none(), "that is the way out");
}
