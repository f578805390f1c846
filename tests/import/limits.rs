//! Quorum queues that drop what is given back too often.

use lapin::{
    options::QueueDeclareOptions,
    types::{AMQPValue, FieldTable},
};

use crate::{
    dev::{Home, small_shop},
    goods,
    import::Import,
    rabbit::Rabbit,
    wire::Wire,
};

/// A queue `paid` with one message of 100 kB, which is dropped when it is given back more than `limit` times.
async fn frail(rabbit: &Rabbit, limit: i32) {
    let (_connection, channel) = rabbit.channel().await;
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
    arguments.insert("x-delivery-limit".into(), AMQPValue::LongInt(limit));
    let durable = QueueDeclareOptions { durable: true, ..Default::default() };
    channel.queue_declare("paid".into(), durable, arguments).await.unwrap();
    let body = vec![0_u8; 100_000];
    let sent = channel.basic_publish("".into(), "paid".into(), Default::default(), &body, Default::default()).await;
    assert!(sent.unwrap().await.unwrap().is_ack());
}

#[tokio::test]
async fn reads_that_break_off_count_towards_the_delivery_limit() {
    let (rabbit, home) = (Rabbit::with("broken"), Home::with(&small_shop()));
    let _dev = home.start();
    frail(&rabbit, 2).await;
    let wire = Wire::breaking(&rabbit.uri(), 80_000);
    let said = Import::new(&rabbit, &home).from(&wire.uri(&rabbit.uri())).fails(&[]);
    assert!(said.contains("drops after 2"), "{said}");
    assert_eq!(goods::count(&rabbit.uri(), "paid").await, 1);
}

#[tokio::test]
async fn a_copy_that_refuses_brings_nothing_nearer_to_the_delivery_limit() {
    let (rabbit, home) = (Rabbit::with("refused"), Home::with(&small_shop()));
    let _dev = home.start();
    frail(&rabbit, 2).await;
    let import = Import::new(&rabbit, &home);
    import.succeeds(&["--copy"]);
    for _ in 0..3 {
        let said = import.fails(&["--copy"]);
        assert!(said.contains("drops after 2"), "{said}");
    }
    assert_eq!(goods::count(&rabbit.uri(), "paid").await, 1);
}

#[tokio::test]
async fn a_copy_reads_nothing_of_a_queue_whose_delivery_limit_is_zero() {
    let (rabbit, home) = (Rabbit::with("zero"), Home::with(&small_shop()));
    let _dev = home.start();
    frail(&rabbit, 0).await;
    let said = Import::new(&rabbit, &home).fails(&["--copy"]);
    assert!(said.contains("drops after 0") && said.contains("no policy can raise"), "{said}");
    assert_eq!(goods::count(&rabbit.uri(), "paid").await, 1);
}

#[tokio::test]
async fn a_message_at_its_delivery_limit_is_copied_before_the_copy_refuses() {
    let (rabbit, home) = (Rabbit::with("last"), Home::with(&small_shop()));
    let _dev = home.start();
    frail(&rabbit, 2).await;
    for _ in 0..2 {
        let (connection, channel) = rabbit.channel().await;
        let held = channel.basic_get("paid".into(), Default::default()).await.unwrap();
        assert!(held.is_some());
        connection.close(200, "done".into()).await.unwrap();
        goods::wait_for(&rabbit.uri(), "paid", 1).await;
    }
    let said = Import::new(&rabbit, &home).fails(&["--copy"]);
    assert!(said.contains("drops after 2") && said.contains("may be in FerryMQ alone"), "{said}");
    assert_eq!(goods::count(&home.uri(), "paid").await, 1);
}

#[tokio::test]
async fn a_move_reads_nothing_of_a_queue_whose_delivery_limit_is_zero_unless_it_is_told_to() {
    let (rabbit, home) = (Rabbit::with("risked"), Home::with(&small_shop()));
    let _dev = home.start();
    frail(&rabbit, 0).await;
    let import = Import::new(&rabbit, &home);
    let said = import.fails(&[]);
    assert!(said.contains("drops after 0") && said.contains("--despite-delivery-limit"), "{said}");
    assert!(said.contains("no policy can raise"), "{said}");
    assert_eq!(goods::count(&rabbit.uri(), "paid").await, 1);
    import.succeeds(&["--despite-delivery-limit"]);
    // With nothing left to read there is nothing to refuse.
    import.succeeds(&[]);
    assert_eq!(goods::count(&home.uri(), "paid").await, 1);
}
