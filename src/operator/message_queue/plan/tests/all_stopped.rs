//! What pods are made of where all of them go while one broker tries something new.

use super::{
    trials::{DENIED, image_of_set, just_asked_for, no_image},
    *,
};

#[test]
fn brokers_that_were_all_stopped_while_one_tried_something_come_back_as_they_were() {
    let reconcile = |replicas: u32, observed: &mut Observed| {
        let spec = format!("{{replicas: {replicas}, storage: {{size: 1Gi}}, image: 'ferrymq:typo'}}");
        let plan = next_of(&spec, observed, "ferrymq:1");
        carry_out(&spec, &plan, observed);
        plan.restart
    };
    let mut observed = just_asked_for("{storage: {size: 1Gi}, image: 'ferrymq:typo'}");
    with_pods(&mut observed, ["old", "old", "new"], Some(&no_image()));
    reconcile(3, &mut observed);
    reconcile(0, &mut observed);
    assert_eq!(observed.replicas(), 0);
    // Who tried it goes first.
    observed.pods.remove(&2);
    reconcile(0, &mut observed);
    observed.pods.clear();
    observed.brokers.clear();
    observed.view = None;
    for replicas in [0, 3, 3] {
        reconcile(replicas, &mut observed);
        assert_eq!((observed.replicas(), image_of_set(&observed)), (replicas, Some("ferrymq:1")));
    }

    let claim_goes = Some("pvc data-orders-0 is being deleted".to_owned());
    let mut waits = Observed { pod_refusal: claim_goes, ..observed.clone() };
    reconcile(3, &mut waits);
    assert_eq!(image_of_set(&waits), Some("ferrymq:1"), "that passes by itself");

    let mut refused = Observed { pod_refusal: Some(DENIED.to_owned()), ..observed.clone() };
    reconcile(3, &mut refused);
    assert_eq!(image_of_set(&refused), Some("ferrymq:typo"), "as they were, they never come");

    with_pods(&mut observed, ["old", "old", "old"], None);
    assert_eq!(reconcile(3, &mut observed), Restart::Ask(2));
    assert_eq!(image_of_set(&observed), Some("ferrymq:typo"), "one tries it again");
}
