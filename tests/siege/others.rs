//! Those who go on, by a client library of somebody else, and how long that takes them.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use futures::{StreamExt, future::join_all};
use lapin::{
    BasicProperties, Confirmation, Connection, ConnectionProperties,
    options::{BasicConsumeOptions, BasicPublishOptions, ConfirmSelectOptions, QueueDeclareOptions},
    types::FieldTable,
};
use tokio::time::interval;

/// How many there are.
const CLIENTS: usize = 5;
/// Each publishes a message this often, whatever became of the last one.
const PACE: Duration = Duration::from_millis(20);
const BYTES: usize = 1000;

/// The way of one message.
#[derive(Clone, Copy)]
pub(crate) struct Trip {
    /// When it was to be published.
    pub(crate) due: Instant,
    /// From then until it was confirmed and had come.
    pub(crate) took: Duration,
}

/// Publishes and consumes until then.
pub(crate) async fn go_on(broker: SocketAddr, until: Instant) -> Vec<Trip> {
    let clients =
        (0..CLIENTS).map(|number| tokio::spawn(publish_and_consume(broker, format!("others-{number}"), until)));
    join_all(clients).await.into_iter().flat_map(Result::unwrap).collect()
}

async fn publish_and_consume(broker: SocketAddr, queue: String, until: Instant) -> Vec<Trip> {
    let uri = format!("amqp://guest:guest@{broker}/%2f");
    let connection = Connection::connect(&uri, ConnectionProperties::default()).await.unwrap();
    let channel = connection.create_channel().await.unwrap();
    channel.confirm_select(ConfirmSelectOptions::default()).await.unwrap();
    let durable = QueueDeclareOptions { durable: true, ..Default::default() };
    channel.queue_declare(queue.as_str().into(), durable, FieldTable::default()).await.unwrap();
    let options = BasicConsumeOptions { no_ack: true, ..Default::default() };
    let consume = channel.basic_consume(queue.as_str().into(), "".into(), options, FieldTable::default());
    let mut consumer = consume.await.unwrap();
    let (mut pace, mut trips) = (interval(PACE), Vec::new());
    while Instant::now() < until {
        let due = pace.tick().await;
        let (options, properties) = (BasicPublishOptions::default(), BasicProperties::default());
        let publish = channel.basic_publish("".into(), queue.as_str().into(), options, &[7; BYTES], properties);
        assert_eq!(publish.await.unwrap().await.unwrap(), Confirmation::Ack(None));
        assert_eq!(consumer.next().await.unwrap().unwrap().data.len(), BYTES);
        trips.push(Trip { due: due.into_std(), took: due.elapsed() });
    }
    trips
}
