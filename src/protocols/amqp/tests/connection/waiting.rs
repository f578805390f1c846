//! Requests that wait, clients that do not read: nobody else is kept from anything.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use ferrymq_amqp::{
    Settings,
    codec::{
        BasicAck, BasicCancel, BasicConsume, BasicGet, BasicQos, ChannelClose, ChannelOpen, ConnectionClose, FrameKind,
        Method,
    },
};
use ferrymq_core::{Confirmation, Memory, Work};
use ferrymq_testkit::FakeBroker;
use tokio::io::AsyncReadExt;

use crate::client::Client;

#[tokio::test(start_paused = true)]
async fn while_a_publish_waits_confirms_deliveries_and_heartbeats_go_on() {
    let broker = FakeBroker::new();
    let mut other = Client::with_channel(&broker).await;
    other.declare(1, "q").await;
    let mut client = Client::unspoken(&broker, Settings::default(), 1 << 16);
    client.log_in("guest", "guest").await;
    client.tune(0, 0, 20).await;
    client.method(0).await;
    client.open(1).await;
    client.open(2).await;
    client.confirm(1).await;
    client.consume(2, "q", "c").await;
    broker.hold_confirms();
    client.publish(1, "nobody", b"a").await;
    assert_eq!(client.method(1).await, BasicAck { delivery_tag: 1, multiple: false }.into());
    other.declare(1, "kept").await;
    client.publish(1, "kept", b"b").await;
    client.sync(1).await;
    other.publish(1, "q", b"before").await;
    other.sync(1).await;
    broker.hold_publishes();
    client.publish(1, "kept", b"c").await;
    broker.publishes_are_waiting(1).await;
    assert_eq!(client.delivered(2).await.1, "before");
    broker.release_confirms(|_| Some(Confirmation::Stored));
    assert_eq!(client.method(1).await, BasicAck { delivery_tag: 2, multiple: false }.into());
    // Far longer than a silent client is suffered: nobody listens to this one.
    for _ in 0..20 {
        assert_eq!(client.any_frame().await.unwrap().kind, FrameKind::Heartbeat);
    }
    broker.release_publishes();
    broker.until(|broker| broker.confirms_held() == 1).await;
    broker.release_confirms(|_| Some(Confirmation::Stored));
    loop {
        let frame = client.any_frame().await.unwrap();
        if frame.kind == FrameKind::Method {
            let ack = BasicAck { delivery_tag: 3, multiple: false };
            assert_eq!(Method::decode(&frame.payload).unwrap(), ack.into());
            break;
        }
    }
}

#[tokio::test]
async fn a_broker_that_stops_lets_go_of_a_client_whose_publish_waits() {
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    client.declare(1, "q").await;
    broker.hold_publishes();
    client.publish(1, "q", b"m").await;
    broker.publishes_are_waiting(1).await;
    client.shutdown.send_replace(true);
    assert_eq!(client.connection_closed().await.0, 320);
    assert_eq!(broker.sessions(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_on_one_channel_keeps_no_other_from_anything_and_what_follows_it_in_order() {
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    client.open(2).await;
    client.declare(1, "q").await;
    client.declare(1, "without-a-leader").await;
    client.confirm(1).await;
    client.confirm(2).await;
    broker.hold_subscriptions();
    client.send(2, BasicConsume { queue: "without-a-leader".into(), ..Default::default() }).await;
    client.publish(2, "q", b"behind it").await;
    client.publish(1, "q", b"m").await;
    let confirmed = tokio::time::timeout(Duration::from_secs(10), client.method(1)).await;
    assert!(matches!(confirmed, Ok(Method::BasicAck(_))), "{confirmed:?}");
    assert_eq!(broker.depth("q"), Some((1, 0)));
    broker.release_subscriptions();
    assert!(matches!(client.method(2).await, Method::BasicConsumeOk(_)));
    assert!(matches!(client.method(2).await, Method::BasicAck(_)));
    assert_eq!(broker.depth("q"), Some((2, 0)));
}

#[tokio::test(start_paused = true)]
async fn a_channel_whose_cancels_wait_stops_all_its_consumers_and_gives_back_what_it_holds_at_once() {
    const QUEUES: [&str; 3] = ["a", "b", "c"];
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    client.open(2).await;
    for queue in QUEUES {
        client.declare(1, queue).await;
        client.publish(1, queue, b"held").await;
        client.consume(1, queue, queue).await;
        assert_eq!(client.delivered(1).await.1, "held");
    }
    broker.hold_cancels();
    client.send(1, ChannelClose::default()).await;
    // The close is not answered before this is.
    client.sync(2).await;
    assert_eq!(QUEUES.map(|queue| broker.depth(queue)), [Some((1, 0)); 3]);
    broker.release_cancels();
    let answer = tokio::time::timeout(Duration::from_secs(10), client.method(1)).await;
    assert!(matches!(answer, Ok(Method::ChannelCloseOk(_))), "{answer:?}");
}

/// A client that holds a message of the queue `q` on a channel with a high number, and has closed its connection; its cancel waits.
async fn closing_consumer(broker: &FakeBroker) -> Client {
    let mut client = Client::with_channel(broker).await;
    client.declare(1, "q").await;
    client.publish(1, "q", b"held").await;
    client.open(100).await;
    client.consume(100, "q", "q").await;
    assert_eq!(client.delivered(100).await.1, "held");
    broker.hold_cancels();
    client.send(0, ConnectionClose::default()).await;
    client
}

#[tokio::test(start_paused = true)]
async fn the_close_of_a_connection_is_answered_once_it_is_decided_what_goes_with_its_consumers() {
    let broker = FakeBroker::new();
    let mut client = closing_consumer(&broker).await;
    let early = tokio::time::timeout(Duration::from_secs(1), client.method(0)).await;
    assert!(early.is_err(), "{early:?}");
    assert_eq!(broker.depth("q"), Some((1, 0)), "what it held goes back at once");
    broker.release_cancels();
    let answer = tokio::time::timeout(Duration::from_millis(1), client.method(0)).await;
    assert!(matches!(answer, Ok(Method::ConnectionCloseOk(_))), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn the_close_of_a_connection_is_answered_though_that_is_never_decided() {
    let broker = FakeBroker::new();
    let mut client = closing_consumer(&broker).await;
    let answer = tokio::time::timeout(Duration::from_secs(21), client.method(0)).await;
    assert!(matches!(answer, Ok(Method::ConnectionCloseOk(_))), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn what_the_channels_of_a_closed_connection_held_comes_to_the_next_consumer_in_its_order() {
    const BODIES: [&str; 4] = ["1", "2", "3", "4"];
    let broker = FakeBroker::new();
    let (mut client, mut next) = (Client::with_channel(&broker).await, Client::with_channel(&broker).await);
    client.open(2).await;
    client.declare(1, "q").await;
    for body in BODIES {
        client.publish(1, "q", body.as_bytes()).await;
    }
    client.sync(1).await;
    for channel in [1, 2, 1, 2] {
        client.ask(channel, BasicGet { queue: "q".into(), ..Default::default() }).await;
        client.content(channel).await;
    }
    next.consume(1, "q", "next").await;
    assert!(matches!(client.ask(0, ConnectionClose::default()).await, Method::ConnectionCloseOk(_)));
    for body in BODIES {
        assert_eq!(next.delivered(1).await.1, body);
    }
}

#[tokio::test]
async fn what_was_asked_before_a_connection_is_closed_is_done_before() {
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    client.declare(1, "q").await;
    broker.hold_publishes();
    client.publish(1, "q", b"m").await;
    client.send(0, ConnectionClose::default()).await;
    broker.publishes_are_waiting(1).await;
    broker.release_publishes();
    assert!(matches!(client.method(0).await, Method::ConnectionCloseOk(_)));
    broker.until(|broker| broker.depth("q") == Some((1, 0))).await;
}

#[tokio::test(start_paused = true)]
async fn the_close_of_a_connection_is_not_answered_where_a_publish_is_dropped_with_it() {
    // It waits itself, or behind another request.
    for is_behind in [false, true] {
        let broker = FakeBroker::new();
        let mut client = Client::with_channel(&broker).await;
        client.declare(1, "q").await;
        if is_behind {
            broker.hold_subscriptions();
            client.send(1, BasicConsume { queue: "q".into(), ..Default::default() }).await;
        } else {
            broker.hold_publishes();
        }
        client.publish(1, "q", b"m").await;
        client.send(0, ConnectionClose::default()).await;
        tokio::time::timeout(Duration::from_secs(21), client.socket_closed()).await.unwrap();
        assert_eq!((broker.depth("q"), broker.sessions()), (Some((0, 0)), 0));
    }
}

#[tokio::test]
async fn what_a_client_does_not_read_stays_with_the_broker() {
    let broker = FakeBroker::new();
    let mut publisher = Client::with_channel(&broker).await;
    publisher.declare(1, "q").await;
    let mut slow = Client::with_small_socket(&broker, Settings::default()).await;
    slow.consume(1, "q", "c").await;
    let body = vec![1; 10_000];
    for _ in 0..1000 {
        publisher.publish(1, "q", &body).await;
    }
    publisher.sync(1).await;
    let (ready, handed_out) = broker.depth("q").unwrap();
    assert_eq!(ready + handed_out, 1000);
    // One window, and the little that any client may leave.
    assert!(handed_out < 300, "{handed_out} handed out");
    // It still gets all of it, in order, once it reads.
    for tag in 1..=1000 {
        let (deliver, delivered) = slow.delivery(1).await;
        assert_eq!((deliver.delivery_tag, delivered.len()), (tag, body.len()));
    }
}

#[tokio::test]
async fn a_client_that_reads_all_at_once_gets_what_was_kept_from_it() {
    const MESSAGES: usize = 2000;
    let broker = FakeBroker::new();
    let mut publisher = Client::with_channel(&broker).await;
    publisher.declare(1, "q").await;
    let body = vec![1; 10_000];
    for _ in 0..MESSAGES {
        publisher.publish(1, "q", &body).await;
    }
    publisher.sync(1).await;
    // The socket takes one window of deliveries, and a little of the next: what is left is above the mark, and is gone
    // in one write once the client read.
    let mut client = Client::connected_with(&broker, Settings::default(), 2_700_000).await;
    client.open(1).await;
    client.send(1, BasicConsume { queue: "q".into(), no_ack: true, ..Default::default() }).await;
    let mut read = 0;
    let mut room = vec![0; 8 << 20];
    while read < MESSAGES * body.len() {
        read += client.socket.read(&mut room).await.unwrap();
    }
    broker.until(|broker| broker.depth("q") == Some((0, 0))).await;
}

#[tokio::test]
async fn deliveries_that_overtake_the_answer_to_consume_come_after_it() {
    let broker = FakeBroker::new();
    let mut publisher = Client::with_channel(&broker).await;
    publisher.declare(1, "q").await;
    let mut client = Client::with_channel(&broker).await;
    broker.hold_subscriptions();
    let consume = BasicConsume { queue: "q".into(), consumer_tag: "c".into(), ..Default::default() };
    client.send(1, consume).await;
    publisher.publish(1, "q", b"1").await;
    publisher.publish(1, "q", b"2").await;
    broker.until(|broker| broker.depth("q") == Some((0, 2))).await;
    publisher.sync(1).await;
    broker.release_subscriptions();
    assert!(matches!(client.method(1).await, Method::BasicConsumeOk(_)));
    assert_eq!(client.delivered(1).await, (1, "1".to_owned()));
    assert_eq!(client.delivered(1).await, (2, "2".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_asks_and_never_reads_is_not_listened_to_without_end() {
    let broker = FakeBroker::new();
    let mut client = Client::with_small_socket(&broker, Settings::default()).await;
    let declare = ferrymq_amqp::codec::QueueDeclare { queue: "q".repeat(255).into(), ..Default::default() };
    let mut question = bytes::BytesMut::new();
    ferrymq_amqp::codec::put_method(&mut question, 1, &declare.into());
    let mut asked: u64 = 0;
    let stuck = tokio::time::timeout(Duration::from_secs(5), async {
        loop {
            tokio::io::AsyncWriteExt::write_all(&mut client.socket, &question).await.unwrap();
            asked += 1;
            if asked > 100_000 {
                break;
            }
        }
    });
    assert!(stuck.await.is_err(), "{asked} questions were taken");
    assert!(asked < 60_000);
}

#[tokio::test(start_paused = true)]
async fn what_a_client_asked_goes_on_though_it_reads_nothing() {
    let broker = FakeBroker::new();
    let mut client = Client::with_small_socket(&broker, Settings::default()).await;
    client.open(2).await;
    client.declare(1, "q").await;
    broker.hold_publishes();
    client.publish(1, "q", b"m").await;
    broker.publishes_are_waiting(1).await;
    let declare = ferrymq_amqp::codec::QueueDeclare { queue: "q".repeat(255).into(), ..Default::default() };
    let flood = async {
        for _ in 0..100_000 {
            client.send(2, declare.clone()).await;
        }
    };
    assert!(tokio::time::timeout(Duration::from_secs(5), flood).await.is_err(), "all was taken");
    broker.release_publishes();
    let published = broker.until(|broker| broker.depth("q") == Some((1, 0)));
    tokio::time::timeout(Duration::from_secs(5), published).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn what_a_client_held_that_has_gone_does_not_wait_for_its_publish() {
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    client.declare(1, "q").await;
    client.publish(1, "q", b"held").await;
    client.consume(1, "q", "c").await;
    assert_eq!(client.delivered(1).await.1, "held");
    broker.hold_publishes();
    client.publish(1, "q", b"m").await;
    broker.publishes_are_waiting(1).await;
    drop(client);
    let given_back = broker.until(|broker| broker.depth("q") == Some((1, 0)));
    tokio::time::timeout(Duration::from_secs(60), given_back).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn what_a_client_held_that_has_gone_does_not_wait_for_all_that_it_sent() {
    static HAS_GONE: AtomicBool = AtomicBool::new(false);
    let broker = FakeBroker::new();
    let mut client = Client::watched(&broker, Settings::default(), 4 << 20, |_| HAS_GONE.load(Ordering::Relaxed));
    client.log_in("guest", "guest").await;
    client.tune(0, 0, 0).await;
    client.method(0).await;
    client.open(1).await;
    client.declare(1, "q").await;
    client.publish(1, "q", b"held").await;
    client.consume(1, "q", "c").await;
    assert_eq!(client.delivered(1).await.1, "held");
    broker.hold_publishes();
    client.publish(1, "q", b"m").await;
    broker.publishes_are_waiting(1).await;
    // More than is read behind a request.
    client.publish(1, "q", &vec![7; 3 << 20]).await;
    HAS_GONE.store(true, Ordering::Relaxed);
    let given_back = broker.until(|broker| broker.depth("q") == Some((1, 0)));
    tokio::time::timeout(Duration::from_secs(60), given_back).await.unwrap();
}

/// A client with a small socket, an open channel 1 and the queue `q`, for which there is this memory for what waits.
async fn with_memory_of_waiting(broker: &FakeBroker, memory: &Memory) -> Client {
    let settings = Settings { memory_of_waiting: memory.clone(), ..Settings::default() };
    let mut client = Client::with_small_socket(broker, settings).await;
    client.declare(1, "q").await;
    client
}

#[tokio::test(start_paused = true)]
async fn no_more_waits_in_publishes_and_behind_them_than_there_is_memory_for() {
    const MESSAGES: u16 = 100;
    const MINUTE: Duration = Duration::from_secs(60);
    // All behind one publish, and each in a publish of its own.
    for channels in [1, MESSAGES] {
        let (broker, memory) = (FakeBroker::new(), Memory::new(256 << 10));
        let mut client = with_memory_of_waiting(&broker, &memory).await;
        for channel in 2..=channels {
            client.open(channel).await;
        }
        broker.hold_publishes();
        let mut flood = Box::pin(async {
            for number in 0..MESSAGES {
                client.publish(1 + number % channels, "q", &[7; 6000]).await;
            }
        });
        assert!(tokio::time::timeout(MINUTE, &mut flood).await.is_err(), "all was taken");
        assert_eq!(memory.taken(), 128 << 10, "an address has half");
        broker.release_publishes();
        tokio::time::timeout(MINUTE, flood).await.unwrap();
        tokio::time::timeout(MINUTE, client.sync(channels)).await.unwrap();
        assert_eq!((broker.depth("q"), memory.taken()), (Some((usize::from(MESSAGES), 0)), 0));
    }
}

#[tokio::test(start_paused = true)]
async fn without_memory_for_what_waits_a_client_is_served_up_to_the_first_frame_that_would_wait() {
    const MINUTE: Duration = Duration::from_secs(60);
    let (broker, memory) = (FakeBroker::new(), Memory::new(1 << 20));
    let mut others = memory.share(Work::Reading);
    assert!(others.try_take(1 << 20));
    let mut client = with_memory_of_waiting(&broker, &memory).await;
    client.open(2).await;
    // Nothing waits, so it needs none.
    tokio::time::timeout(MINUTE, client.publish(1, "q", &[7; 20_000])).await.unwrap();
    client.consume(2, "q", "c").await;
    let delivery_tag = client.delivery(2).await.0.delivery_tag;
    broker.hold_publishes();
    client.publish(1, "nobody", &[7; 20_000]).await;
    client.send(2, BasicAck { delivery_tag, multiple: false }).await;
    tokio::time::timeout(MINUTE, broker.until(|broker| broker.depth("q") == Some((0, 0)))).await.unwrap();
    client.publish(1, "nobody", b"m").await;
    client.send(2, BasicQos::default()).await;
    assert!(tokio::time::timeout(MINUTE, client.method(2)).await.is_err(), "it is still read from");
    drop(others);
    let answer = tokio::time::timeout(MINUTE, client.method(2)).await;
    assert!(matches!(answer, Ok(Method::BasicQosOk(_))), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn acknowledgements_behind_publishes_that_wait_are_read_as_far_as_there_is_a_reserve() {
    const MESSAGES: usize = 40;
    const MINUTE: Duration = Duration::from_secs(60);
    // Those on the channel of the publishes would wait in any case, and get none of it.
    for (channel, settled, reserved) in [(2, 13, 128 << 10), (1, 0, 0)] {
        let (broker, memory, reserve) = (FakeBroker::new(), Memory::new(1 << 20), Memory::new(256 << 10));
        let mut others = memory.share(Work::Reading);
        assert!(others.try_take(1 << 20));
        let settings =
            Settings { memory_of_waiting: memory.clone(), reserve_of_waiting: reserve.clone(), ..Settings::default() };
        let mut worker = Client::connected_with(&broker, settings, 1 << 20).await;
        worker.open(1).await;
        worker.open(2).await;
        worker.declare(1, "q").await;
        for _ in 0..MESSAGES {
            worker.publish(1, "q", b"m").await;
        }
        worker.sync(1).await;
        worker.consume(channel, "q", "c").await;
        let mut tags = Vec::new();
        for _ in 0..MESSAGES {
            tags.push(worker.delivered(channel).await.0);
        }
        broker.hold_publishes();
        for delivery_tag in tags {
            worker.publish(1, "nobody", &[7; 10_000]).await;
            worker.send(channel, BasicAck { delivery_tag, multiple: false }).await;
        }
        let is_empty = |broker: &FakeBroker| broker.depth("q") == Some((0, 0));
        assert!(tokio::time::timeout(MINUTE, broker.until(is_empty)).await.is_err(), "all was taken");
        // So many fit into what is free, and the half of the reserve that an address has.
        assert_eq!((broker.depth("q"), reserve.taken()), (Some((0, MESSAGES - settled)), reserved));
        broker.release_publishes();
        tokio::time::timeout(MINUTE, broker.until(is_empty)).await.unwrap();
        tokio::time::timeout(MINUTE, worker.sync(1)).await.unwrap();
        assert_eq!((memory.taken(), reserve.taken()), (1 << 20, 0));
    }
}

/// A client that does not acknowledge closes while its publish waits, and a message of `q` comes for it then. Gives the client
/// once the publish may go on.
async fn closing_behind_a_publish(broker: &FakeBroker, channel: u16, close: Method) -> Client {
    let mut client = Client::with_channel(broker).await;
    client.declare(1, "q").await;
    broker.hold_deliveries();
    client.publish(1, "q", b"kept").await;
    let consume = BasicConsume { queue: "q".into(), consumer_tag: "c".into(), no_ack: true, ..Default::default() };
    assert!(matches!(client.ask(1, consume).await, Method::BasicConsumeOk(_)));
    broker.hold_publishes();
    client.publish(1, "nobody", b"m").await;
    client.send(channel, close).await;
    broker.publishes_are_waiting(1).await;
    broker.release_deliveries();
    broker.release_publishes();
    client
}

#[tokio::test]
async fn no_queue_is_emptied_into_a_connection_whose_close_waits() {
    let broker = FakeBroker::new();
    let mut client = closing_behind_a_publish(&broker, 0, ConnectionClose::default().into()).await;
    assert!(matches!(client.method(0).await, Method::ConnectionCloseOk(_)));
    assert_eq!(broker.depth("q"), Some((1, 0)));
}

#[tokio::test]
async fn no_queue_is_emptied_into_a_channel_whose_close_waits() {
    let broker = FakeBroker::new();
    let mut client = closing_behind_a_publish(&broker, 1, ChannelClose::default().into()).await;
    assert!(matches!(client.method(1).await, Method::ChannelCloseOk(_)));
    assert_eq!(broker.depth("q"), Some((1, 0)));
}

#[tokio::test]
async fn no_queue_is_emptied_into_a_consumer_whose_cancel_waits() {
    let broker = FakeBroker::new();
    let cancel = BasicCancel { consumer_tag: "c".into(), nowait: false };
    let mut client = closing_behind_a_publish(&broker, 1, cancel.into()).await;
    assert!(matches!(client.method(1).await, Method::BasicCancelOk(_)));
    client.sync(1).await;
    assert_eq!(broker.depth("q"), Some((1, 0)));
}

#[tokio::test(start_paused = true)]
async fn no_queue_is_emptied_into_a_consumer_that_is_cancelled_before_it_has_begun() {
    for (cancelled, is_behind_a_publish) in [("c", false), ("c", true), ("cc", false)] {
        let broker = FakeBroker::new();
        let mut client = Client::with_channel(&broker).await;
        client.open(2).await;
        client.declare(1, "q").await;
        client.publish(1, "q", b"kept").await;
        client.sync(1).await;
        broker.hold_subscriptions();
        if is_behind_a_publish {
            broker.hold_publishes();
            client.publish(1, "nobody", b"m").await;
        }
        let consume = BasicConsume { queue: "q".into(), consumer_tag: "c".into(), no_ack: true, ..Default::default() };
        client.send(1, consume).await;
        client.send(1, BasicCancel { consumer_tag: cancelled.into(), nowait: false }).await;
        client.sync(2).await;
        broker.release_publishes();
        let handed_out = broker.until(|broker| broker.depth("q") == Some((0, 1)));
        tokio::time::timeout(Duration::from_secs(1), handed_out).await.unwrap();
        // The delivery has come to the connection by its answer.
        client.sync(2).await;
        broker.release_subscriptions();
        assert!(matches!(client.method(1).await, Method::BasicConsumeOk(_)));
        let is_another = cancelled != "c";
        if is_another {
            assert_eq!(client.delivered(1).await.1, "kept");
        }
        let answer = client.method(1).await;
        assert!(matches!(answer, Method::BasicCancelOk(_)), "{answer:?}");
        client.sync(1).await;
        assert_eq!(broker.depth("q"), Some((usize::from(!is_another), 0)));
    }
}

#[tokio::test]
async fn a_get_that_needs_no_acknowledgement_takes_nothing_for_a_client_whose_close_waits() {
    let closes: [(u16, Method); 2] = [(0, ConnectionClose::default().into()), (1, ChannelClose::default().into())];
    for (channel, close) in closes {
        let broker = FakeBroker::new();
        let mut client = Client::with_channel(&broker).await;
        client.declare(1, "q").await;
        client.publish(1, "q", b"kept").await;
        client.sync(1).await;
        broker.hold_publishes();
        client.publish(1, "nobody", b"m").await;
        client.send(1, BasicGet { queue: "q".into(), no_ack: true, ..Default::default() }).await;
        client.send(channel, close).await;
        broker.publishes_are_waiting(1).await;
        broker.release_publishes();
        let answer = client.method(1).await;
        assert!(matches!(answer, Method::BasicGetEmpty(_)), "{answer:?}");
        assert!(matches!(client.method(channel).await, Method::ConnectionCloseOk(_) | Method::ChannelCloseOk(_)));
        assert_eq!(broker.depth("q"), Some((1, 0)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_channel_that_is_opened_again_behind_a_request_takes_nothing_where_its_own_close_waits() {
    let closes: [(u16, Method); 2] = [(0, ConnectionClose::default().into()), (1, ChannelClose::default().into())];
    // The close of its forerunner does not count, nor does that of another channel.
    for (channel, close) in closes.into_iter().chain([(2, ChannelClose::default().into())]) {
        let broker = FakeBroker::new();
        let mut client = Client::with_channel(&broker).await;
        client.open(2).await;
        client.declare(1, "q").await;
        client.publish(1, "q", b"kept").await;
        client.sync(1).await;
        broker.hold_publishes();
        client.publish(1, "nobody", b"m").await;
        client.send(1, ChannelClose::default()).await;
        client.send(1, ChannelOpen::default()).await;
        client.send(1, BasicGet { queue: "q".into(), no_ack: true, ..Default::default() }).await;
        client.send(channel, close).await;
        broker.publishes_are_waiting(1).await;
        if channel == 2 {
            assert!(matches!(client.method(2).await, Method::ChannelCloseOk(_)));
        }
        broker.release_publishes();
        assert!(matches!(client.method(1).await, Method::ChannelCloseOk(_)));
        assert!(matches!(client.method(1).await, Method::ChannelOpenOk(_)));
        let answer = client.method(1).await;
        if channel == 2 {
            assert!(matches!(answer, Method::BasicGetOk(_)), "{answer:?}");
            continue;
        }
        assert!(matches!(answer, Method::BasicGetEmpty(_)), "{answer:?}");
        assert!(matches!(client.method(channel).await, Method::ConnectionCloseOk(_) | Method::ChannelCloseOk(_)));
        assert_eq!(broker.depth("q"), Some((1, 0)));
    }
}
