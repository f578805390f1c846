//! A whole broker, a client of somebody else, and what the broker says of both in figures.

use std::{collections::BTreeMap, net::SocketAddr};

use futures::StreamExt;
use lapin::options::BasicAckOptions;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{sleep, timeout},
};

use super::{ANYWHERE, PATIENCE, POLL, cluster, connect, consume, declare, publish_hello};

async fn page(address: SocketAddr, path: &str) -> String {
    let mut socket = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
    body.to_owned()
}

/// Every sample of a page; each line must be one.
async fn samples(address: SocketAddr, path: &str) -> BTreeMap<String, f64> {
    let page = page(address, path).await;
    assert!(page.ends_with("# EOF\n"), "{page}");
    let lines = page.lines().filter(|line| !line.starts_with("# "));
    lines
        .map(|line| {
            let (series, value) = line.rsplit_once(' ').unwrap();
            (series.to_owned(), value.parse().unwrap())
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_client_did_is_what_the_metrics_say() {
    timeout(PATIENCE, async {
        let directory = tempfile::tempdir().unwrap();
        let running = cluster(directory.path(), ANYWHERE, 1).await.remove(0);
        let metrics = running.metrics_address().unwrap();

        let (connection, channel) = connect(&running).await;
        declare(&channel, "orders").await;
        for (key, mandatory) in [("orders", false), ("orders", false), ("orders", false), ("nowhere", true)] {
            publish_hello(&channel, key, mandatory).await;
        }
        let mut consumer = consume(&channel, "orders").await;
        let mut got = Vec::new();
        for _ in 0..3 {
            got.push(consumer.next().await.unwrap().unwrap());
        }
        for delivery in &got[..2] {
            delivery.acker.ack(BasicAckOptions::default()).await.unwrap();
        }

        let expected = [
            ("ferrymq_serving", 1.0),
            ("ferrymq_catalogue_leader", 1.0),
            ("ferrymq_connections{listener=\"amqp\"}", 1.0),
            ("ferrymq_connections_opened_total{listener=\"amqp\"}", 1.0),
            ("ferrymq_sessions", 1.0),
            ("ferrymq_channels", 1.0),
            ("ferrymq_consumers", 1.0),
            ("ferrymq_messages_published_total", 4.0),
            ("ferrymq_messages_unroutable_total", 1.0),
            ("ferrymq_messages_returned_total", 1.0),
            ("ferrymq_messages_confirmed_total", 3.0),
            ("ferrymq_messages_delivered_total", 3.0),
            ("ferrymq_messages_redelivered_total", 0.0),
            ("ferrymq_messages_acknowledged_total", 2.0),
            ("ferrymq_messages_unacknowledged", 1.0),
            ("ferrymq_messages_ready", 0.0),
            ("ferrymq_queues", 1.0),
            ("ferrymq_shards_unavailable", 0.0),
            ("ferrymq_shards_mirrors_out_of_sync", 0.0),
            ("ferrymq_publishers_blocked", 0.0),
        ];
        // Acknowledgements are not answered: they are counted when they have come.
        let found = loop {
            let found = samples(metrics, "/metrics").await;
            if found["ferrymq_messages_acknowledged_total"] == 2.0 && found["ferrymq_messages_unacknowledged"] == 1.0 {
                break found;
            }
            sleep(POLL).await;
        };
        let of_found: Vec<_> = expected.iter().map(|(name, _)| (*name, found[*name])).collect();
        assert_eq!(of_found, expected);
        assert!(found["ferrymq_journal_sync_seconds_count"] > 0.0);
        assert!(found["ferrymq_disk_used_bytes"] <= found["ferrymq_disk_capacity_bytes"]);

        let of_queues = samples(metrics, "/metrics/per-object?prefix=ord").await;
        let labels = "{virtual_host=\"/\",queue=\"orders\"}";
        assert_eq!(of_queues[&format!("ferrymq_queue_messages_unacknowledged{labels}")], 1.0);
        assert_eq!(of_queues[&format!("ferrymq_queue_consumers{labels}")], 1.0);
        assert!(!page(metrics, "/metrics/per-object?prefix=x").await.contains("queue=\"orders\""));
        drop(got);
        connection.close(200, "bye".into()).await.unwrap();
        running.stop().await;
    })
    .await
    .unwrap();
}
