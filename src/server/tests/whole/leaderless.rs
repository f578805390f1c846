//! Three whole brokers, and a client of somebody else whose queue has no leader: docs/decisions/0060-what-needs-no-leader.md.

use std::net::TcpListener;

use futures::StreamExt;
use lapin::Confirmation;
use tokio::time::{sleep, timeout};

use super::{PATIENCE, POLL, broker, cluster, connect, consume, declare, publish_hello};

const BROKERS: u16 = 3;

fn is_free(port: u16) -> bool {
    TcpListener::bind(("127.0.0.1", port)).is_ok()
}

/// The port of the first broker's links; the others follow. None of those that the system gives to connections, or it may be
/// taken while its broker is away.
fn first_link_port() -> u16 {
    // Another run of the tests, in another process, begins elsewhere.
    let begin = u16::try_from(std::process::id() % 100).unwrap();
    let mut firsts = (begin..begin + 100).map(|turn| 10_000 + turn % 100 * 10);
    firsts.find(|first| (*first..*first + BROKERS).all(is_free)).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_whose_broker_is_away_is_declared_again_and_consumed_and_its_message_comes_when_that_is_back() {
    timeout(PATIENCE, async {
        let (directory, port) = (tempfile::tempdir().unwrap(), first_link_port());
        let links = format!("127.0.0.1:{}{{ordinal}}", port / 10);
        let mut brokers = cluster(directory.path(), &links, BROKERS).await;
        let (connection, channel) = connect(&brokers[1]).await;
        declare(&channel, "orders").await;
        assert_eq!(publish_hello(&channel, "orders", true).await, Confirmation::Ack(None));

        // The first queue is in the first shard, which the first broker has.
        brokers.remove(0).stop().await;
        // Its task that listens for links ends a moment later.
        while !is_free(port) {
            sleep(POLL).await;
        }

        let queue = declare(&channel, "orders").await;
        assert_eq!((queue.message_count(), queue.consumer_count()), (1, 1), "only a leader would count no consumer");
        let mut consumer = consume(&channel, "orders").await;

        brokers.push(broker(directory.path(), &links, 0).await);
        let delivery = consumer.next().await.unwrap().unwrap();
        assert_eq!(delivery.data, b"hello");
        connection.close(200, "bye".into()).await.unwrap();
    })
    .await
    .unwrap();
}
