//! Tests of the register, without a protocol.

use ferrymq_core::{QueueName, events};

use super::*;
use crate::Table;

fn empty() -> EncodedTable {
    EncodedTable { bytes: Box::default(), decode: |_| Table::new() }
}

fn details(port: u16, user: &str, vhost: &str) -> ConnectionDetails {
    ConnectionDetails {
        protocol: "AMQP 0-9-1",
        peer: format!("[::ffff:10.0.3.9]:{port}").parse().unwrap(),
        local: "10.0.1.4:5672".parse().unwrap(),
        tls: false,
        vhost: vhost.into(),
        user: user.into(),
        client_name: Some(format!("billing-{port}").into()),
        client_properties: empty(),
        heartbeat: 60,
        frame_max: 4096,
        channel_max: 10,
    }
}

fn consumer(id: u64, channel: u16, queue: &'static str) -> ConsumerDetails {
    ConsumerDetails {
        id,
        channel,
        tag: "tag".into(),
        queue: QueueName::new(queue).unwrap(),
        ack_required: true,
        exclusive: false,
        prefetch: 0,
        timeout: None,
        arguments: empty(),
    }
}

async fn ports(register: &Register, query: Query) -> (Vec<u16>, Option<String>) {
    let listing = register.connections(&query, &ClientFilter::default()).await.unwrap();
    (listing.rows.iter().map(|row| row.origin.peer_port).collect(), listing.next)
}

#[tokio::test]
async fn a_cursor_misses_no_row_when_earlier_ones_go() {
    let register = Arc::new(Register::default());
    let mut open: Vec<_> = (1..=1200).map(|port| register.add(details(port, "ann", "/"), events().0)).collect();
    let (first, after) = ports(&register, Query { limit: usize::MAX, ..Query::default() }).await;
    assert_eq!(first, (1..=1000).collect::<Vec<u16>>());
    drop(open.drain(..1000));
    let rest: Vec<u16> = (1001..=1200).collect();
    assert_eq!(ports(&register, Query { after, ..Query::default() }).await, (rest, None));

    let backwards = Query { reverse: true, limit: 2, ..Query::default() };
    let (last, after) = ports(&register, Query { offset: 1, ..backwards.clone() }).await;
    assert_eq!(last, [1199, 1198]);
    assert_eq!(ports(&register, Query { after, ..backwards }).await.0, [1197, 1196]);

    let forged = Query { after: Some("1.2".to_owned()), ..Query::default() };
    assert!(register.connections(&forged, &ClientFilter::default()).await.is_err());
}

#[tokio::test]
async fn counts_leave_out_other_virtual_hosts_and_need_no_rows() {
    let register = Arc::new(Register::default());
    let _open = [(1, "ann", "/"), (2, "bob", "/"), (3, "bob", "other")]
        .map(|(port, user, vhost)| register.add(details(port, user, vhost), events().0));
    for name in ["BOB", "billing-2", "10.0.3.9:2 -> 10.0.1.4:5672"] {
        let query = Query { hosts: Scope::one("/"), name: name.to_owned(), limit: 0, ..Query::default() };
        let listing = register.connections(&query, &ClientFilter::default()).await.unwrap();
        assert_eq!((listing.rows.len(), listing.total, listing.matching), (0, 2, 1), "{name}");
    }
}

#[tokio::test]
async fn channels_and_consumers_are_listed_until_their_registrations_are_dropped() {
    let (register, all) = (Arc::new(Register::default()), Query::default());
    let connection = register.add(details(1, "ann", "/"), events().0);
    let channels = [1, 2].map(|number| connection.add_channel(number));
    let consumers = [consumer(7, 1, "jobs"), consumer(8, 2, "log")].map(|details| connection.add_consumer(details));
    channels[1].report(&ChannelFigures { unacknowledged: 3, ..ChannelFigures::default() });
    consumers[1].report(0);
    assert_eq!(register.totals(&Scope::All), ClientTotals { connections: 1, channels: 2, consumers: 2 });

    let second = ClientFilter { channel: Some(2), ..ClientFilter::default() };
    let rows = register.channels(&all, &second).await.unwrap().rows;
    assert_eq!((rows.len(), rows[0].consumers, rows[0].unacknowledged), (1, 1, 3));
    for (queue, offset) in [("jobs", None), ("log", Some(0))] {
        let filter = ClientFilter { queue: Some(queue.to_owned()), ..ClientFilter::default() };
        let rows = register.consumers(&all, &filter).await.unwrap().rows;
        assert_eq!((rows.len(), rows[0].offset), (1, offset));
    }

    drop((channels, consumers));
    assert_eq!(register.totals(&Scope::All), ClientTotals { connections: 1, channels: 0, consumers: 0 });
    drop(connection);
    assert_eq!(register.totals(&Scope::All), ClientTotals::default());
}

#[test]
fn a_close_reaches_only_the_selected_connections_and_only_once() {
    let register = Arc::new(Register::default());
    let (sender, mut receiver) = events();
    let _open = [(1, "ann"), (2, "bob")].map(|(port, user)| register.add(details(port, user, "/"), sender.clone()));
    let bob = ClientFilter { user: Some("bob".to_owned()), ..ClientFilter::default() };
    assert_eq!((register.close(&bob, "go\naway"), register.close(&bob, "again")), (1, 0));
    assert!(matches!(receiver.try_recv(), Ok(Event::Closing(reason)) if reason == "go away"));
    assert!(receiver.try_recv().is_err());
    assert_eq!(register.totals(&Scope::All).connections, 1);
}
