//! Brokers that look empty, as they have set their data aside.

use super::*;

const RESTORES: &str =
    "{storage: {size: 1Gi}, restoreFrom: {destination: {volumeClaim: {name: a}}, cluster: shop/old}}";

const TIME: &str = "2026-11-22T11:00:00Z";

fn empty(ordinal: u32) -> NodeStatus {
    node(ordinal, Phase::Unformed, None)
}

fn damaged(ordinal: u32) -> NodeStatus {
    NodeStatus { uuid: "another".to_owned(), set_aside: Some("damaged-7".to_owned()), ..empty(ordinal) }
}

fn decided(spec: &str, formation: Value, brokers: [NodeStatus; 3]) -> Forming {
    let mut resource = resource(spec);
    resource.status.get_or_insert_default().formation = serde_json::from_value(formation).unwrap();
    let mut observed = Observed { view: None, ..rolling(["new", "new", "new"]) };
    observed.brokers = brokers.into_iter().map(|broker| (broker.ordinal, Ok(broker))).collect();
    next(&resource, &cluster(spec), &observed, &settings(), TIME.parse().unwrap()).forming
}

fn told(forming: Forming) -> String {
    let Forming::DataLost(sentence) = forming else { panic!("not told: {forming:?}") };
    sentence
}

#[test]
fn nothing_is_formed_or_restored_over_what_was_set_aside_until_those_volumes_are_gone() {
    for (spec, beginning) in [(THREE, "an empty cluster"), (RESTORES, "the backup")] {
        let sentence = told(decided(spec, Value::Null, [damaged(0), empty(1), damaged(2)]));
        assert!(sentence.contains("orders-0 in damaged-7, orders-2 in damaged-7"), "{sentence}");
        assert!(sentence.contains("pvc data-orders-0 data-orders-2 ") && sentence.contains(beginning), "{sentence}");
        assert!(matches!(decided(spec, Value::Null, [0, 1, 2].map(empty)), Forming::Record(_)));
    }
}

#[test]
fn a_broker_that_was_never_filled_does_not_prove_that_the_others_had_nothing_to_set_aside() {
    let unfilled = NodeStatus { formed: Some(false), ..node(0, Phase::Starting, Some("c")) };
    let found = json!({"clusterId": "c", "time": TIME});
    assert!(told(decided(THREE, found, [unfilled, damaged(1), damaged(2)])).contains("orders-1 in damaged-7"));
}

#[test]
fn volumes_with_data_that_was_set_aside_are_not_called_empty() {
    let formed = json!({"clusterId": "c", "time": TIME, "complete": true});
    let sentence = told(decided(THREE, formed, [0, 1, 2].map(damaged)));
    assert!(sentence.contains("only copy of cluster c") && !sentence.contains("are empty"), "{sentence}");
}

#[test]
fn where_volumes_are_empty_it_is_told_what_a_new_cluster_would_begin_with() {
    let formed = json!({"clusterId": "c", "time": TIME, "complete": true});
    let said = |spec: &str| told(decided(spec, formed.clone(), [0, 1, 2].map(empty)));
    let plain = said(THREE);
    assert!(plain.contains("begin with an empty cluster;"), "{plain}");
    let restores = said(RESTORES);
    assert!(restores.contains("begin with the old backup in spec.restoreFrom;"), "{restores}");
    let archived = said("{storage: {size: 1Gi}, backup: {destination: {volumeClaim: {name: a}}}}");
    assert!(archived.contains("an empty cluster, or with its own archive"), "{archived}");
}

#[test]
fn what_was_set_aside_holds_up_no_cluster_that_is_there_or_is_proven_never_to_have_been() {
    let serves = node(0, Phase::Serving, Some("c"));
    assert!(matches!(decided(THREE, Value::Null, [serves, empty(1), damaged(2)]), Forming::Adopt(_)));
    let members = [0, 1, 2].map(|ordinal| json!({"ordinal": ordinal, "uuid": empty(ordinal).uuid}));
    let begun = json!({"clusterId": "c", "time": TIME, "members": members});
    assert!(matches!(decided(THREE, begun, [empty(0), empty(1), damaged(2)]), Forming::Record(_)));
}
