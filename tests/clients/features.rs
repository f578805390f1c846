//! Queue rules, routing, transactions and limits as pika sees them on three brokers, and the tests of amqp091-go.

use crate::{
    dev::{Home, SHOP},
    passes,
    programs::{self, Program},
    shop,
};

/// What `python/limits.py` expects.
const LIMITED: &str = r"
apiVersion: ferrymq.io/v1alpha1
kind: MessageQueue
metadata: {name: shop}
spec:
  storage: {size: 1Gi}
  virtualHosts:
    - name: small
      limits: {maxConnections: 1, maxQueues: 1}
      policies: [{name: short, pattern: '^(?!amq\.)', applyTo: queues, maxLength: 2}]
      operatorPolicies: [{name: cap, pattern: '.*', maxLengthBytes: '4'}]
---
apiVersion: ferrymq.io/v1alpha1
kind: User
metadata: {name: clerk}
spec:
  cluster: shop
  permissions:
    - {configure: '.*', write: '^(own|amq)\.', read: '^(own|amq)\.'}
    - {virtualHost: small, configure: '.*', write: '.*', read: '.*'}
  topicPermissions: [{exchange: amq.topic, write: '^{username}\.', read: '^{username}\.'}]
  limits: {maxConnections: 2}
";

#[test]
fn limits_policies_and_topic_permissions_of_the_file_act() {
    let home = Home::with(LIMITED);
    let _dev = home.start();
    passes(programs::python("limits", &[&home.uri().replace("guest:guest", &format!("clerk:{}", home.password()))]));
}

#[test]
fn messages_and_queues_expire() {
    passes(programs::python("expiring", &[&shop().uri_of(0)]));
}

#[test]
fn full_queues_drop_or_refuse() {
    passes(programs::python("lengths", &[&shop().uri_of(0)]));
}

#[test]
fn messages_go_out_by_priority_and_to_the_active_consumer() {
    passes(programs::python("dispatching", &[&shop().uri_of(0)]));
}

#[test]
fn dead_letters_arrive_with_their_history() {
    passes(programs::python("dead_letters", &[&shop().uri_of(0)]));
}

#[test]
fn delayed_messages_come_when_they_are_due() {
    passes(programs::python("delays", &[&shop().uri_of(0)]));
}

#[test]
fn exchanges_route_by_headers_bindings_and_copies() {
    passes(programs::python("routing", &[&shop().uri_of(0)]));
}

#[test]
fn transactions_take_effect_whole_or_not_at_all() {
    passes(programs::python("transactions", &[&shop().uri_of(0)]));
}

#[test]
fn wrong_arguments_get_the_sentences_of_rabbitmq() {
    passes(programs::python("arguments", &[&shop().uri_of(0)]));
}

#[test]
fn the_integration_tests_of_amqp091_go_pass() {
    let home = Home::with(SHOP);
    let _dev = home.start();
    passes(Program::Go("suite").run(&[&home.uri()], &mut || ()));
}
