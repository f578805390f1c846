//! Arguments, policies and routing are carried over, and remove no message on the way.

use lapin::{
    BasicProperties, Channel,
    types::{AMQPValue, FieldTable},
};
use serde_json::json;

use crate::{
    dev::{Home, small_shop},
    goods,
    import::Import,
    rabbit::{self, Rabbit},
};

async fn publish(channel: &Channel, exchange: &str, key: &str, properties: BasicProperties) {
    let sent = channel.basic_publish(exchange.into(), key.into(), Default::default(), b"x", properties).await;
    assert!(sent.unwrap().await.unwrap().is_ack());
}

#[tokio::test]
async fn a_virtual_host_arrives_with_its_policies_and_routes_as_it_did() {
    let (rabbit, home) = (Rabbit::with("ruled"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_from, from) = rabbit.channel().await;
    rabbit.put("vhost-limits", "max-queues", &json!({"value": 77}));
    rabbit.put("policies", "dead", &json!({"pattern": "^urgent", "definition": {"dead-letter-exchange": "rest"}}));
    rabbit.put("queues", "urgent", &json!({"durable": true, "arguments": {"x-max-priority": 5}}));
    rabbit.put("queues", "spent", &json!({"durable": true}));
    rabbit.put("exchanges", "rest", &json!({"type": "fanout"}));
    rabbit.put("exchanges", "sorted", &json!({"type": "headers", "arguments": {"alternate-exchange": "rest"}}));
    let (none, mut headers) = (FieldTable::default, FieldTable::default());
    headers.insert("size".into(), AMQPValue::LongInt(7));
    from.exchange_bind("sorted".into(), "amq.fanout".into(), "".into(), Default::default(), none()).await.unwrap();
    from.queue_bind("urgent".into(), "sorted".into(), "".into(), Default::default(), headers.clone()).await.unwrap();
    from.queue_bind("spent".into(), "rest".into(), "".into(), Default::default(), none()).await.unwrap();
    let ranked = |priority| BasicProperties::default().with_priority(priority).with_expiration("600000".into());
    for priority in [1, 4] {
        publish(&from, "", "urgent", ranked(priority)).await;
    }

    let (uri, config) = (format!("{}/ruled", home.uri().rsplit_once('/').unwrap().0), home.configuration(0));
    let import = Import::new(&rabbit, &home).target(&uri);
    import.succeeds(&["--verify", "--with-admin", "--config", config.to_str().unwrap()]);
    assert!(home.ctl("vhost list").contains(" 77 "));
    let (_to, to) = rabbit::channel(&uri).await;
    let first = to.basic_get("urgent".into(), Default::default()).await.unwrap().unwrap().delivery;
    assert_eq!(first.properties, ranked(4));
    first.reject(Default::default()).await.unwrap();
    publish(&to, "amq.fanout", "", BasicProperties::default().with_headers(headers)).await;
    publish(&to, "amq.fanout", "", BasicProperties::default()).await;
    assert_eq!(goods::count(&uri, "urgent").await, 2);
    goods::wait_for(&uri, "spent", 2).await;
}

#[tokio::test]
async fn what_a_queue_would_drop_stays_in_rabbitmq() {
    let hosts = "replicas: 1, virtualHosts: [{name: /, policies: [{name: cap, pattern: ^paid$, maxLength: 6}]}]";
    let (rabbit, home) = (Rabbit::with("capped"), Home::with(&small_shop().replace("replicas: 1", hosts)));
    let _dev = home.start();
    let (_from, from) = rabbit.channel().await;
    goods::declare(&from, "paid", "classic").await;
    goods::put(&from, "paid", 0..10).await;
    let (import, config) = (Import::new(&rabbit, &home), home.configuration(0));
    let with_admin = ["--with-admin", "--config", config.to_str().unwrap()];
    let said = import.fails(&with_admin);
    assert!(said.contains("it has reached its maximum length"), "{said}");
    goods::take(&home.uri(), "paid", 0..6).await;
    import.succeeds(&with_admin);
    goods::take(&home.uri(), "paid", 6..10).await;
}

#[tokio::test]
async fn verifying_takes_no_message_nearer_to_its_delivery_limit() {
    let (rabbit, home) = (Rabbit::with("verified"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_from, from) = rabbit.channel().await;
    let arguments = json!({"x-queue-type": "quorum", "x-delivery-limit": 1});
    rabbit.put("queues", "paid", &json!({"durable": true, "arguments": arguments}));
    goods::put(&from, "paid", 0..1).await;
    let import = Import::new(&rabbit, &home);
    for _ in 0..2 {
        import.succeeds(&["--verify"]);
    }
    goods::take(&home.uri(), "paid", 0..1).await;
}

#[tokio::test]
async fn a_queue_that_does_not_get_the_dead_letter_exchange_of_its_policy_is_named() {
    let (rabbit, home) = (Rabbit::with("retyped"), Home::with(&small_shop()));
    let _dev = home.start();
    let definition = json!({"delivery-limit": 5, "dead-letter-exchange": "amq.fanout"});
    rabbit.put("policies", "dead", &json!({"pattern": "^pa", "apply-to": "queues", "definition": definition}));
    // A `Topic` has made the first one as a classic queue.
    for queue in ["payments", "paid"] {
        rabbit.put("queues", queue, &json!({"durable": true, "arguments": {"x-queue-type": "quorum"}}));
    }
    let (import, config) = (Import::new(&rabbit, &home), home.configuration(0));
    let said = import.succeeds(&["--definitions-only", "--with-admin", "--config", config.to_str().unwrap()]);
    assert!(said.contains("queue 'payments' lacks deadLetter.exchange=amq.fanout"), "{said}");
    assert!(!said.contains("queue 'paid' lacks"), "{said}");
}
