//! Messages that are as large as FerryMQ takes them, and larger.

use crate::{
    dev::{Home, small_shop},
    goods,
    import::Import,
    rabbit::Rabbit,
};

/// Bytes that FerryMQ takes in the body of a message.
const MOST: usize = 16 << 20;

#[tokio::test]
async fn a_message_that_is_too_large_is_told_and_holds_up_no_other_queue() {
    let (rabbit, home) = (Rabbit::with("large"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    for queue in ["paid", "sent"] {
        goods::declare(&channel, queue, "classic").await;
    }
    for bytes in [MOST, MOST + 1] {
        let body = vec![0_u8; bytes];
        let sent = channel.basic_publish("".into(), "paid".into(), Default::default(), &body, Default::default()).await;
        assert!(sent.unwrap().await.unwrap().is_ack());
    }
    goods::put(&channel, "sent", 0..5).await;
    let output = Import::new(&rabbit, &home).end(&["--window", "1"]);
    let (end, said) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(end.contains("queue 'paid' in RabbitMQ has a message of 16777217 bytes"), "{end}{said}");
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(goods::count(&home.uri(), "paid").await, 1);
    goods::wait_for(&rabbit.uri(), "paid", 1).await;
    goods::take(&home.uri(), "sent", 0..5).await;
}
