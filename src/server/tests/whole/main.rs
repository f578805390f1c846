//! Whole brokers, and a client of somebody else.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails where something is not as it should be")]

use std::{path::Path, time::Duration};

use ferrymq_admin_api::{Client, Configuration, Formation, Listener, Member, NewUser, Protocol};
use ferrymq_server::{Running, start};
use lapin::{
    BasicProperties, Channel, Confirmation, Connection, ConnectionProperties, Consumer, Queue,
    options::{BasicConsumeOptions, BasicPublishOptions, ConfirmSelectOptions, QueueDeclareOptions},
    types::FieldTable,
};
use tokio::time::sleep;

mod leaderless;
mod metrics;
mod topics;

const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(10);
const ANYWHERE: &str = "127.0.0.1:0";

/// A broker that listens for links at `links`, and finds the others there, each by its `{ordinal}`.
async fn broker(directory: &Path, links: &str, ordinal: u32) -> Running {
    let anywhere = || ANYWHERE.to_owned();
    let configuration = Configuration {
        cluster: "orders".to_owned(),
        data_directory: directory.join(ordinal.to_string()),
        peer_address: links.to_owned(),
        link_listen: links.to_owned(),
        admin_listen: anywhere(),
        metrics_listen: Some(anywhere()),
        token_file: directory.join("token"),
        listeners: vec![Listener { name: "amqp".to_owned(), protocol: Protocol::Amqp, address: anywhere(), tls: None }],
        internal_tls: None,
        memory_high_water_bytes: None,
        archive: None,
        restore_from: None,
    };
    start(configuration, ordinal, None).await.unwrap()
}

fn admin(running: &Running) -> Client {
    Client::new(&format!("http://{}", running.admin_address()), "secret").unwrap().with_timeout(PATIENCE)
}

/// Brokers that serve, whose queues have one mirror.
async fn cluster(directory: &Path, links: &str, size: u16) -> Vec<Running> {
    std::fs::write(directory.join("token"), "secret").unwrap();
    let (mut brokers, mut members) = (Vec::new(), Vec::new());
    for ordinal in 0..u32::from(size) {
        let running = broker(directory, links, ordinal).await;
        members.push(Member { ordinal, uuid: admin(&running).node().await.unwrap().uuid, zone: None });
        brokers.push(running);
    }
    let formation = Formation {
        cluster_id: "c".to_owned(),
        members,
        default_mirrors: 1,
        users: vec![NewUser { name: "guest".to_owned(), password: "guest".to_owned(), loopback_only: true }],
        restore: None,
    };
    admin(&brokers[0]).form(&formation).await.unwrap();
    for client in brokers.iter().map(admin) {
        while !client.ready().await.unwrap() {
            sleep(POLL).await;
        }
    }
    brokers
}

/// A client of this broker, and its channel with confirms.
async fn connect(running: &Running) -> (Connection, Channel) {
    let uri = format!("amqp://guest:guest@{}/%2f", running.client_addresses()[0].1);
    let connection = Connection::connect(&uri, ConnectionProperties::default()).await.unwrap();
    let channel = connection.create_channel().await.unwrap();
    channel.confirm_select(ConfirmSelectOptions::default()).await.unwrap();
    (connection, channel)
}

async fn declare(channel: &Channel, queue: &str) -> Queue {
    channel.queue_declare(queue.into(), QueueDeclareOptions::durable(), FieldTable::default()).await.unwrap()
}

async fn publish_hello(channel: &Channel, key: &str, mandatory: bool) -> Confirmation {
    let options = BasicPublishOptions { mandatory, ..BasicPublishOptions::default() };
    let publish = channel.basic_publish("".into(), key.into(), options, b"hello", BasicProperties::default());
    publish.await.unwrap().await.unwrap()
}

async fn consume(channel: &Channel, queue: &str) -> Consumer {
    let options = BasicConsumeOptions::default();
    channel.basic_consume(queue.into(), "c".into(), options, FieldTable::default()).await.unwrap()
}
