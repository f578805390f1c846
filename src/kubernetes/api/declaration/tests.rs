//! From the text of a resource to the JSON that brokers get.

use regex::Regex;
use serde_json::{Value, json};

use crate::{Resource, TimeSpan, attributes::TIME, parse_resources};

/// Returns the request for a resource with these fields, or the field that is wrong.
fn request(kind: &str, fields: &str) -> Result<Value, String> {
    let document = |kind: &str, name: &str, spec: &str| {
        format!("---\napiVersion: ferrymq.io/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
    };
    let storage = "storage: {size: 1Gi}";
    let required = if kind == "MessageQueue" { storage } else { "cluster: orders" };
    let text = document("MessageQueue", "orders", storage) + &document(kind, "it", &format!("{required}, {fields}"));
    Ok(match parse_resources(&text, "test.yaml").map_err(|error| error.field)?.remove(1) {
        Resource::MessageQueue(_, cluster) => json!(cluster.virtual_hosts.as_ref().unwrap()),
        Resource::Topic(_, topic) => json!(topic.declaration()),
        Resource::User(_, user) => json!(user.declaration("secret", "1")),
        other => panic!("{other:?}"),
    })
}

#[test]
fn requests_without_attributes_and_restrictions_have_no_field_for_them() {
    let topic = request("Topic", "queues: [{name: a}]").unwrap();
    assert_eq!(topic["queues"], json!([{"name": "a", "routingKeys": ["#"]}]));
    let owner = json!({"name": "default/it", "uid": ""});
    let user = json!({"name": "it", "owner": owner, "password": "secret", "passwordVersion": "1", "permissions": []});
    assert_eq!(request("User", "limits: {}"), Ok(user));
}

#[test]
fn a_queue_takes_every_attribute() {
    let queues = "queues: [{name: a, messageTtl: 1s500ms, expires: 1d, maxLength: 0, maxLengthBytes: 1Ki, \
                  overflow: reject-publish-dlx, maxPriority: 255, deliveryLimit: -1, singleActiveConsumer: true, \
                  deadLetter: {exchange: '', routingKey: b, strategy: at-least-once}, consumerTimeout: 1m, order: lifo, \
                  delay: 5ms}]";
    let expected = json!({
        "messageTtl": 1500, "expires": 86_400_000, "maxLength": 0, "maxLengthBytes": 1024, "overflow": "reject-publish-dlx",
        "maxPriority": 255, "deliveryLimit": -1, "singleActiveConsumer": true, "deadLetterExchange": "",
        "deadLetterRoutingKey": "b", "deadLetterStrategy": "at-least-once", "consumerTimeout": 60_000, "order": "lifo",
        "delay": 5,
    });
    assert_eq!(request("Topic", queues).unwrap()["queues"][0]["attributes"], expected);
}

#[test]
fn a_wrong_attribute_is_refused_with_its_field() {
    for (field, value) in [
        ("messageTtl", "3650d1ms"),
        ("messageTtl", "1000"),
        ("messageTTL", "1s"),
        ("expires", "0s"),
        ("maxLength", "-1"),
        ("maxLengthBytes", "much"),
        ("overflow", "drop-tail"),
        ("maxPriority", "256"),
        ("deadLetter", "{routingKey: a}"),
        ("deliveryLimit", "-2"),
        ("consumerTimeout", "0ms"),
        ("delay", "367d"),
    ] {
        let refused = request("Topic", &format!("queues: [{{name: a, {field}: {value}}}]"));
        assert_eq!(refused, Err(format!("spec.queues[0].{field}")));
    }
}

#[test]
fn the_schema_and_the_check_take_the_same_times() {
    let pattern = Regex::new(TIME).unwrap();
    for text in ["0s", "5ms", "5m5ms", "1d2h3m4s5ms", "ms", "1sms", "5ms1s", "5", "-5ms", "1.5s", "5ms5ms"] {
        assert_eq!(TimeSpan(text.to_owned()).milliseconds().is_some(), pattern.is_match(text), "{text}");
    }
}

#[test]
fn virtual_hosts_become_one_set() {
    let hosts = "virtualHosts: [{name: shop, defaultQueueType: quorum, limits: {maxConnections: 0, maxQueues: 9}, \
                 policies: [{name: a, pattern: '^(?!amq)', priority: -1, alternateExchange: rest}], \
                 operatorPolicies: [{name: a, pattern: '', maxLength: 5}]}]";
    let expected = json!({"hosts": [{
        "host": {"name": "shop", "defaultQueueType": "quorum", "maxConnections": 0, "maxQueues": 9},
        "policies": [
            {"name": "a", "operator": false, "pattern": "^(?!amq)", "applyTo": "all", "priority": -1, "attributes": {},
                "alternateExchange": "rest"},
            {"name": "a", "operator": true, "pattern": "", "applyTo": "queues", "priority": 0, "attributes": {"maxLength": 5}},
        ],
    }]});
    assert_eq!(request("MessageQueue", hosts), Ok(expected));
}

#[test]
fn a_wrong_virtual_host_is_refused_with_its_field() {
    for (hosts, field) in [
        ("{name: ''}", "[0].name"),
        ("{name: a}, {name: a}", "[1].name"),
        ("{name: a, limits: {maxQueues: -1}}", "[0].limits.maxQueues"),
        ("{name: a, policies: [{name: p, pattern: a, expires: 0s}]}", "[0].policies[0].expires"),
        ("{name: a, policies: [{name: p, pattern: a, applyTo: exchanges, maxLength: 1}]}", "[0].policies[0].name"),
        ("{name: a, policies: [{name: p, pattern: a, deliveryLimit: 1}]}", "[0].policies[0].applyTo"),
        ("{name: a, operatorPolicies: [{name: p, pattern: a, order: lifo}]}", "[0].operatorPolicies[0].order"),
    ] {
        let refused = request("MessageQueue", &format!("virtualHosts: [{hosts}]"));
        assert_eq!(refused, Err(format!("spec.virtualHosts{field}")));
    }
}

#[test]
fn a_user_has_limits_and_one_topic_permission_for_each_exchange() {
    let user = "limits: {maxChannels: 8}, topicPermissions: [{exchange: b, write: '^{username}'}, {exchange: a}]";
    let expected = json!({"maxChannels": 8, "topicPermissions": [
        {"virtualHost": "/", "exchange": "a", "write": "", "read": ""},
        {"virtualHost": "/", "exchange": "b", "write": "^{username}", "read": ""},
    ]});
    assert_eq!(request("User", user).unwrap()["restrictions"], expected);
    let twice = request("User", "topicPermissions: [{exchange: a}, {exchange: a}]");
    assert_eq!(twice.unwrap_err(), "spec.topicPermissions[1].exchange");
    assert_eq!(request("User", "limits: {maxConnections: -1}").unwrap_err(), "spec.limits.maxConnections");
}

#[test]
fn tags_are_sent_sorted_and_once() {
    let user = request("User", "tags: [policymaker, monitoring, policymaker]").unwrap();
    assert_eq!(user["tags"], json!(["monitoring", "policymaker"]));
}
