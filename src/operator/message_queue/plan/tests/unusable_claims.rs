//! The claim of an archive is gone, or goes, while brokers run.

use super::*;
use crate::{
    fixture::{shard, view},
    message_queue::archive_claims::Unusable,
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
fn no_broker_is_emptied_for_a_smaller_volume_whose_new_pod_would_lack_the_claim_of_an_archive() {
    let step = |claim: Option<Unusable>| {
        let mut observed = serving(ARCHIVED, "new", claim);
        observed.view = Some(view(vec![shard(1, &[1], &[1])]));
        let large = json!({"metadata": {}, "spec": {"resources": {"requests": {"storage": "2Gi"}}},
            "status": {"phase": "Bound", "capacity": {"storage": "2Gi"}}});
        observed.claims.insert(2, serde_json::from_value(large).unwrap());
        next_of(ARCHIVED, &observed, "ferrymq:1").scale.step
    };
    assert_eq!(step(None), Step::Tell { ordinal: 2, draining: true });
    assert!(matches!(step(Some(Unusable::Missing)), Step::Await(_)));
}
