//! Frameworks with their features on, and the shop: each on one broker, on three, and through a change of leader.

use std::{env, fs};

use crate::{
    dev::{Home, small_shop},
    failover::Failover,
    passes,
    programs::Program::{Go, Java, Node, Python},
    shop, with_lapin,
};

/// Runs a client against a URI, and calls back midway, while it has work in flight.
type Client = fn(&str, &mut dyn FnMut());

/// `FERRYMQ_CLIENTS_URI` names a broker to use instead of a new one, such as a RabbitMQ to compare with.
fn on_one(client: Client) {
    if let Ok(uri) = env::var("FERRYMQ_CLIENTS_URI") {
        return client(&uri, &mut || ());
    }
    let home = Home::with(&small_shop());
    let _dev = home.start();
    client(&home.uri(), &mut || ());
}

fn on_three(client: Client) {
    let home = shop();
    client(&home.uri_of(1), &mut || ());
}

fn through_failover(client: Client) {
    let mut failover = Failover::start();
    client(&failover.uri(), &mut || failover.kill_leader());
    assert!(failover.has_happened(), "the program never said that it was midway");
}

macro_rules! clients {
    ($($name:ident: $client:expr,)*) => {$(
        mod $name {
            use super::*;

            #[test]
            fn works_on_one_broker() {
                on_one($client);
            }

            #[test]
            fn works_on_three_brokers() {
                on_three($client);
            }

            #[test]
            fn works_through_a_change_of_leader() {
                through_failover($client);
            }
        }
    )*};
}

clients! {
    aio_pika: |uri, midway| passes(Python("with_aio_pika").run(&[uri], midway)),
    amqplib: |uri, midway| passes(Node("with-amqplib").run(&[uri], midway)),
    celery: |uri, midway| passes(Python("with_celery").run(&[uri, "classic"], midway)),
    celery_with_quorum_queues: |uri, midway| passes(Python("with_celery").run(&[uri, "quorum"], midway)),
    dramatiq: |uri, midway| passes(Python("with_dramatiq").run(&[uri], midway)),
    lapin: with_lapin::run,
    nestjs: |uri, midway| passes(Node("with-nestjs").run(&[uri], midway)),
    spring: |uri, midway| passes(Java("shop.WithSpring").run(&[uri], midway)),
    the_shop: |uri, midway| passes(Python("shopping").run(&[uri], midway)),
    watermill: |uri, midway| passes(Go("watermill").run(&[uri], midway)),
}

#[test]
fn dev_runs_the_brokers_of_the_shops_manifest() {
    let home = Home::with(&fs::read_to_string("manifests/shop.yaml").unwrap());
    let _dev = home.start();
    passes(Python("hello").run(&[&home.uri_of(2)], &mut || ()));
}
