//! Messages that a program publishes again after they were imported.

use crate::{
    CARRIER,
    dev::{Home, small_shop},
    goods,
    import::Import,
    rabbit::{self, Rabbit},
};

#[tokio::test]
async fn a_message_that_is_published_again_by_the_way_that_it_came_reaches_its_queue() {
    let (rabbit, home) = (Rabbit::with("retried"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_from, from) = rabbit.channel().await;
    goods::declare(&from, "paid", "classic").await;
    goods::put(&from, "paid", 1..2).await;
    Import::new(&rabbit, &home).succeeds(&[]);
    let (_to, to) = rabbit::channel(&home.uri()).await;
    let got = to.basic_get("paid".into(), Default::default()).await.unwrap().unwrap().delivery;
    assert_eq!(got.exchange.as_str(), CARRIER);
    let (exchange, key) = (got.exchange.clone(), got.routing_key.clone());
    let again = to.basic_publish(exchange, key, Default::default(), &got.data, got.properties.clone()).await;
    assert!(again.unwrap().await.unwrap().is_ack());
    got.ack(Default::default()).await.unwrap();
    goods::take(&home.uri(), "paid", 1..2).await;
}
