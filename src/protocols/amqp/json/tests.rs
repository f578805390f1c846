//! Tests of the translator.

use bytes::Bytes;
use ferrymq_core::Annotations;

use super::*;
use crate::codec::{MAX_DEPTH, Table, Value};

fn object(json: &str) -> Object {
    serde_json::from_str(json).unwrap()
}

fn declare(arguments: &str) -> Result<QueueDeclaration> {
    let (vhost, name, arguments) = ("/".to_owned(), "q".to_owned(), object(arguments));
    JsonTranslator.queue(&QueueDefinition { vhost, name, arguments, ..QueueDefinition::default() })
}

fn publish(properties: &str) -> Result<Message> {
    let draft = Draft { properties: object(properties), ..Draft::default() };
    JsonTranslator.message("ann", draft).map(|(message, _)| message)
}

#[test]
fn the_arguments_of_a_queue_come_back_as_they_were_given() {
    for arguments in [
        "{}",
        r#"{"x-queue-type":"classic","x-max-priority":9,"x-order":"lifo","x-delivery-delay":8}"#,
        r#"{"x-queue-type":"stream","x-max-age":"30D","x-max-length-bytes":1000,"x-initial-cluster-size":3}"#,
        r#"{"x-queue-type":"quorum","x-message-ttl":1,"x-expires":2,"x-max-length":3,"x-max-length-bytes":4,
            "x-overflow":"reject-publish","x-dead-letter-exchange":"","x-dead-letter-routing-key":"dead",
            "x-dead-letter-strategy":"at-least-once","x-delivery-limit":-1,"x-single-active-consumer":true,
            "x-consumer-timeout":6,"x-quorum-initial-group-size":5}"#,
    ] {
        assert_eq!(JsonTranslator.queue_arguments(&declare(arguments).unwrap()), object(arguments));
    }
}

#[test]
fn a_wrong_argument_gets_the_sentence_of_amqp() {
    let sentence = "invalid arg 'x-message-ttl' for queue 'q' in vhost '/': {value_negative,-1}";
    assert_eq!(declare(r#"{"x-message-ttl":-1}"#), Err(Error::Invalid(sentence.to_owned())));
}

#[test]
fn exchanges_and_bindings_come_back_as_they_were_given() {
    let exchange = ExchangeDefinition {
        vhost: "/".to_owned(),
        name: "later".to_owned(),
        kind: DELAYED.to_owned(),
        durable: true,
        arguments: object(r#"{"x-delayed-type":"topic","alternate-exchange":"rest"}"#),
        ..ExchangeDefinition::default()
    };
    assert_eq!(JsonTranslator.exchange_definition("/", &JsonTranslator.exchange(&exchange).unwrap()), exchange);
    let binding = object(r#"{"x-match":"any","a":null,"b":true,"c":-7,"d":1.5,"e":[1,{"f":"g"}]}"#);
    assert_eq!(JsonTranslator.binding_arguments(&JsonTranslator.binding(&binding).unwrap()), binding);
}

#[test]
fn every_property_comes_back_and_an_unknown_one_is_ignored() {
    let all = r#"{"content_type":"a","content_encoding":"b","headers":{"CC":["c"]},"delivery_mode":2,"priority":3,
        "correlation_id":"d","reply_to":"e","expiration":"60000","message_id":"f","timestamp":1700000000,"type":"g",
        "user_id":"ann","app_id":"h","cluster_id":"i"}"#;
    for (given, shown) in [
        (all, all),
        (r#"{"colour":"red","type":null}"#, "{}"),
        (r#"{"headers":{"BCC":["hidden"]}}"#, r#"{"headers":{}}"#),
        (r#"{"headers":[]}"#, r#"{"headers":{}}"#),
    ] {
        assert_eq!(JsonTranslator.properties(&publish(given).unwrap()), object(shown));
    }
}

#[test]
fn properties_include_what_the_broker_adds_on_delivery() {
    let mut message = publish("{}").unwrap();
    message.annotations = Some(Box::new(Annotations { delivery_count: 2, ..Annotations::default() }));
    assert_eq!(JsonTranslator.properties(&message), object(r#"{"headers":{"x-delivery-count":2}}"#));
}

#[test]
fn what_a_client_could_not_publish_is_refused() {
    let header = |name: &str, value: &str| format!(r#"{{"headers":{{"{name}":{value}}}}}"#);
    let nested = |depth: usize| header("a", &format!("{}{}", "[".repeat(depth), "]".repeat(depth)));
    assert!(publish(&nested(MAX_DEPTH - 1)).is_ok());
    for properties in [
        r#"{"user_id":"bob"}"#.to_owned(),
        r#"{"expiration":"soon"}"#.to_owned(),
        r#"{"priority":256}"#.to_owned(),
        format!(r#"{{"type":"{}"}}"#, "t".repeat(256)),
        header("CC", "7"),
        header("a", &u64::MAX.to_string()),
        header(&"n".repeat(256), "1"),
        header("a", &format!("{:?}", "v".repeat(FRAME_MAX as usize))),
        nested(MAX_DEPTH),
    ] {
        assert!(matches!(publish(&properties), Err(Error::Invalid(_))), "{properties:.60}");
    }
}

#[test]
fn the_register_keeps_the_entries_that_fit() {
    let given = Table::default()
        .with("price", Value::Decimal { scale: 2, value: 150 })
        .with("a", Table::default().with("$serde_json::private::RawValue", true))
        .with("large", "x".repeat(100).as_str())
        .with("raw", Value::ByteArray(Bytes::from_static(&[0xff])));
    let kept = encoded(&given, 64);
    assert_eq!((kept.decode)(&kept.bytes), object(r#"{"price":1.5,"raw":"Not UTF-8, base64 is: /w=="}"#));
}
