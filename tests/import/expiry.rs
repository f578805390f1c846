//! Messages that wait in RabbitMQ to expire into another queue.

use lapin::{
    options::QueueDeclareOptions,
    types::{AMQPValue, FieldTable},
};

use crate::{
    dev::{Home, small_shop},
    goods,
    import::Import,
    rabbit::Rabbit,
    wire::{self, Wire},
};

#[tokio::test]
async fn a_retry_that_expires_just_before_its_queue_is_counted_is_left_in_the_next_one() {
    let (rabbit, home) = (Rabbit::with("expired"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "classic").await;
    let mut arguments = FieldTable::default();
    arguments.insert("x-message-ttl".into(), AMQPValue::LongInt(60_000));
    arguments.insert("x-dead-letter-exchange".into(), AMQPValue::LongString("".into()));
    arguments.insert("x-dead-letter-routing-key".into(), AMQPValue::LongString("paid".into()));
    let durable = QueueDeclareOptions { durable: true, ..Default::default() };
    channel.queue_declare("retry".into(), durable, arguments).await.unwrap();
    // All that shows of a retry that expires at that moment: its queue is empty, and the next one has it.
    let wire = Wire::interjecting_before(&rabbit.uri(), "retry", wire::publish("paid"));
    let output = Import::new(&rabbit, &home).from(&wire.uri(&rabbit.uri())).end(&[]);
    let end = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.code() == Some(1) && end.contains("paid: 1 messages came while"), "{end}");
}
