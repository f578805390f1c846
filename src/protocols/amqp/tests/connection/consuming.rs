//! Messages on their way out, and what becomes of them.

use std::time::Duration;

use ferrymq_amqp::codec::{
    BasicAck, BasicCancel, BasicCancelOk, BasicConsume, BasicGet, BasicNack, BasicQos, BasicRecover, BasicRecoverAsync,
    BasicReject, ChannelClose, Method, QueueDelete,
};
use ferrymq_core::ConsumerId;
use ferrymq_testkit::FakeBroker;
use tokio::time::{sleep, timeout};

use crate::client::{Client, closed};

async fn with_messages(broker: &FakeBroker, count: u32) -> Client {
    let mut client = Client::with_channel(broker).await;
    client.declare(1, "q").await;
    for number in 1..=count {
        client.publish(1, "q", number.to_string().as_bytes()).await;
    }
    client.sync(1).await;
    client
}

async fn qos(client: &mut Client, prefetch_count: u16, global: bool) {
    let qos = BasicQos { prefetch_size: 0, prefetch_count, global };
    assert!(matches!(client.ask(1, qos).await, Method::BasicQosOk(_)));
}

#[tokio::test]
async fn messages_are_delivered_in_order_and_leave_when_they_are_acknowledged() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 3).await;
    client.consume(1, "q", "c").await;
    let (first, body) = client.delivery(1).await;
    assert_eq!((&*first.consumer_tag, first.delivery_tag, first.redelivered), ("c", 1, false));
    assert_eq!((&*first.exchange, &*first.routing_key, &*body), ("", "q", &b"1"[..]));
    assert_eq!(client.delivered(1).await, (2, "2".to_owned()));
    assert_eq!(client.delivered(1).await, (3, "3".to_owned()));
    assert_eq!(broker.depth("q"), Some((0, 3)));
    client.send(1, BasicAck { delivery_tag: 2, multiple: true }).await;
    client.sync(1).await;
    assert_eq!(broker.depth("q"), Some((0, 1)));
    client.send(1, BasicAck { delivery_tag: 0, multiple: true }).await;
    client.sync(1).await;
    assert_eq!(broker.depth("q"), Some((0, 0)));
}

#[tokio::test]
async fn made_tags_are_not_counted_as_the_next_process_would_count_them_again() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 0).await;
    let mut made = async || {
        let consume = BasicConsume { queue: "q".into(), ..Default::default() };
        let Method::BasicConsumeOk(consuming) = client.ask(1, consume).await else { panic!("not consuming") };
        consuming.consumer_tag
    };
    let (first, second) = (made().await, made().await);
    let differences = first.bytes().zip(second.bytes()).filter(|(one, other)| one != other).count();
    assert!(differences > 8, "{second} follows from {first}");
}

#[tokio::test]
async fn who_does_not_acknowledge_need_not() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 1000).await;
    qos(&mut client, 1, false).await;
    let consume = BasicConsume { queue: "q".into(), no_ack: true, ..Default::default() };
    let Method::BasicConsumeOk(consuming) = client.ask(1, consume).await else { panic!("not consuming") };
    assert!(consuming.consumer_tag.starts_with("amq.ctag-"));
    for number in 1..=1000 {
        assert_eq!(client.delivered(1).await, (number, number.to_string()));
    }
    broker.until(|broker| broker.depth("q") == Some((0, 0))).await;
}

#[tokio::test]
async fn a_consumer_gets_as_many_as_its_prefetch_says() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 5).await;
    qos(&mut client, 2, false).await;
    client.consume(1, "q", "c").await;
    client.delivered(1).await;
    client.delivered(1).await;
    assert_eq!(broker.depth("q"), Some((3, 2)));
    client.send(1, BasicAck { delivery_tag: 2, multiple: false }).await;
    assert_eq!(client.delivered(1).await, (3, "3".to_owned()));
    client.sync(1).await;
    assert_eq!(broker.depth("q"), Some((2, 2)));
}

#[tokio::test]
async fn a_shared_prefetch_is_shared_by_all_consumers_of_the_channel() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 0).await;
    qos(&mut client, 3, true).await;
    client.consume(1, "q", "a").await;
    client.consume(1, "q", "b").await;
    let mut publisher = Client::with_channel(&broker).await;
    for number in 1..=6 {
        publisher.publish(1, "q", number.to_string().as_bytes()).await;
    }
    for number in 1..=3 {
        assert_eq!(client.delivered(1).await, (number, number.to_string()));
    }
    client.sync(1).await;
    client.send(1, BasicAck { delivery_tag: 2, multiple: true }).await;
    assert_eq!(client.delivered(1).await, (4, "4".to_owned()));
    assert_eq!(client.delivered(1).await, (5, "5".to_owned()));
    client.sync(1).await;
    // More room lets the held one go.
    client.send(1, BasicQos { prefetch_size: 0, prefetch_count: 0, global: true }).await;
    assert!(matches!(client.method(1).await, Method::BasicQosOk(_)));
    assert_eq!(client.delivered(1).await, (6, "6".to_owned()));
}

/// Celery does that for each task that it holds to begin later.
#[tokio::test]
async fn a_shared_prefetch_that_grows_counts_for_consumers_that_are_there() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 3).await;
    qos(&mut client, 1, true).await;
    client.consume(1, "q", "c").await;
    assert_eq!(client.delivered(1).await, (1, "1".to_owned()));
    qos(&mut client, 2, true).await;
    let delivered = timeout(Duration::from_secs(5), client.delivered(1)).await;
    assert_eq!(delivered.expect("it has room for one more"), (2, "2".to_owned()));
    client.sync(1).await;
    assert_eq!(broker.depth("q"), Some((1, 2)));
}

#[tokio::test]
async fn what_a_cancelled_consumer_was_not_sent_goes_back() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 6).await;
    qos(&mut client, 2, true).await;
    client.consume(1, "q", "c").await;
    client.delivered(1).await;
    client.delivered(1).await;
    let cancelled = client.ask(1, BasicCancel { consumer_tag: "c".into(), nowait: false }).await;
    assert_eq!(cancelled, BasicCancelOk { consumer_tag: "c".into() }.into());
    client.sync(1).await;
    assert_eq!(broker.depth("q"), Some((4, 2)));
    // What it was sent is still the client's.
    client.send(1, BasicAck { delivery_tag: 0, multiple: true }).await;
    client.sync(1).await;
    assert_eq!(broker.depth("q"), Some((4, 0)));
    // Cancelling what is not there is no error.
    client.ask(1, BasicCancel { consumer_tag: "c".into(), nowait: false }).await;
}

#[tokio::test]
async fn what_is_held_behind_another_consumer_goes_back_when_its_own_is_cancelled() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 0).await;
    client.declare(1, "other").await;
    qos(&mut client, 1, true).await;
    client.consume(1, "q", "a").await;
    client.consume(1, "other", "b").await;
    for queue in ["q", "q", "other"] {
        client.publish(1, queue, b"m").await;
    }
    client.delivered(1).await;
    client.sync(1).await;
    // One for each consumer came at most: the others are left to who has room.
    assert_eq!((broker.depth("q"), broker.depth("other")), (Some((1, 1)), Some((0, 1))));
    client.ask(1, BasicCancel { consumer_tag: "b".into(), nowait: false }).await;
    assert_eq!((broker.depth("q"), broker.depth("other")), (Some((1, 1)), Some((1, 0))));
}

#[tokio::test]
async fn the_tag_of_a_cancelled_consumer_may_be_used_again_and_that_of_another_may_not() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 0).await;
    client.consume(1, "q", "c").await;
    client.ask(1, BasicCancel { consumer_tag: "c".into(), nowait: false }).await;
    client.consume(1, "q", "c").await;
    client.send(1, BasicConsume { queue: "q".into(), consumer_tag: "c".into(), ..Default::default() }).await;
    let text = "NOT_ALLOWED - attempt to reuse consumer tag 'c'";
    assert_eq!(client.connection_closed().await, closed(530, text));
}

#[tokio::test]
async fn a_consumer_whose_queue_goes_is_cancelled() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 0).await;
    client.consume(1, "q", "c").await;
    client.send(1, QueueDelete { queue: "q".into(), nowait: true, ..Default::default() }).await;
    assert_eq!(client.method(1).await, BasicCancel { consumer_tag: "c".into(), nowait: true }.into());
}

#[tokio::test]
async fn an_exclusive_consumer_suffers_no_other() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 0).await;
    client.ask(1, BasicConsume { queue: "q".into(), exclusive: true, ..Default::default() }).await;
    client.send(1, BasicConsume { queue: "q".into(), ..Default::default() }).await;
    let text = "ACCESS_REFUSED - queue 'q' in vhost '/' in exclusive use";
    assert_eq!(client.channel_closed(1).await, closed(403, text));
}

#[tokio::test]
async fn what_is_rejected_or_recovered_comes_again_marked_so() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 3).await;
    client.consume(1, "q", "c").await;
    for _ in 0..3 {
        client.delivery(1).await;
    }
    client.send(1, BasicReject { delivery_tag: 1, requeue: true }).await;
    let (again, body) = client.delivery(1).await;
    assert_eq!((again.delivery_tag, again.redelivered, &*body), (4, true, &b"1"[..]));
    client.send(1, BasicNack { delivery_tag: 3, multiple: true, requeue: false }).await;
    client.sync(1).await;
    assert_eq!(broker.depth("q"), Some((0, 1)));
    assert!(matches!(client.ask(1, BasicRecover { requeue: true }).await, Method::BasicRecoverOk(_)));
    assert!(client.delivery(1).await.0.redelivered);
    client.send(1, BasicRecoverAsync { requeue: true }).await;
    let (again, body) = client.delivery(1).await;
    assert_eq!((again.delivery_tag, again.redelivered, &*body), (6, true, &b"1"[..]));
}

#[tokio::test]
async fn messages_are_got_one_at_a_time() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 2).await;
    let get = BasicGet { queue: "q".into(), ..Default::default() };
    let Method::BasicGetOk(got) = client.ask(1, get.clone()).await else { panic!("nothing got") };
    assert_eq!((got.delivery_tag, got.redelivered, got.message_count), (1, false, 1));
    assert_eq!(client.content(1).await.body, b"1");
    client.ask(1, BasicGet { no_ack: true, ..get.clone() }).await;
    client.content(1).await;
    assert!(matches!(client.ask(1, get.clone()).await, Method::BasicGetEmpty(_)));
    assert_eq!(broker.depth("q"), Some((0, 1)));
    // A connection that ends gives back what was got.
    client.send(0, ferrymq_amqp::codec::ConnectionClose::default()).await;
    assert!(matches!(client.method(0).await, Method::ConnectionCloseOk(_)));
    assert_eq!(broker.depth("q"), Some((1, 0)));
}

#[tokio::test]
async fn a_closed_channel_gives_back_what_it_holds() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 4).await;
    qos(&mut client, 2, true).await;
    client.consume(1, "q", "c").await;
    client.delivery(1).await;
    client.delivery(1).await;
    assert!(matches!(client.ask(1, ChannelClose::default()).await, Method::ChannelCloseOk(_)));
    assert_eq!(broker.depth("q"), Some((4, 0)));
}

#[tokio::test]
async fn an_unknown_delivery_tag_closes_the_channel() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 1).await;
    client.consume(1, "q", "c").await;
    client.delivery(1).await;
    client.send(1, BasicAck { delivery_tag: 7, multiple: false }).await;
    assert_eq!(client.channel_closed(1).await, closed(406, "PRECONDITION_FAILED - unknown delivery tag 7"));
    broker.until(|broker| broker.depth("q") == Some((1, 0))).await;
}

#[tokio::test]
async fn what_has_no_room_under_a_shared_prefetch_goes_to_who_has_room() {
    let broker = FakeBroker::new();
    let mut busy = with_messages(&broker, 0).await;
    qos(&mut busy, 1, true).await;
    busy.consume(1, "q", "busy").await;
    let mut idle = Client::with_channel(&broker).await;
    idle.consume(1, "q", "idle").await;
    let mut publisher = Client::with_channel(&broker).await;
    for body in [b"1", b"2", b"3"] {
        publisher.publish(1, "q", body).await;
    }
    publisher.sync(1).await;
    for body in ["2", "3"] {
        let delivered = timeout(Duration::from_secs(5), idle.delivered(1)).await;
        assert_eq!(delivered.expect("it waits behind what another client does").1, body);
    }
}

#[tokio::test]
async fn what_was_on_its_way_to_a_cancelled_consumer_goes_back_though_the_next_one_is_refused() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 0).await;
    client.open(2).await;
    client.consume(1, "q", "first").await;
    broker.hold_deliveries();
    let mut publisher = Client::with_channel(&broker).await;
    publisher.publish(1, "q", b"m").await;
    publisher.sync(1).await;
    broker.hold_subscriptions();
    client.send(1, BasicCancel { consumer_tag: "first".into(), nowait: true }).await;
    client.send(1, BasicConsume { queue: "missing".into(), ..Default::default() }).await;
    client.sync(2).await;
    broker.release_deliveries();
    client.sync(2).await;
    broker.release_subscriptions();
    assert_eq!(client.channel_closed(1).await.0, 404);
    broker.until(|broker| broker.depth("q") == Some((1, 0))).await;
}

#[tokio::test(start_paused = true)]
async fn a_connection_has_ten_thousand_consumers_and_no_more() {
    let broker = FakeBroker::new();
    let mut client = Client::connected(&broker).await;
    for channel in 1..=100 {
        let queue = format!("q{channel}");
        client.open(channel).await;
        client.declare(channel, &queue).await;
        for _ in 0..100 {
            client.consume(channel, &queue, "").await;
        }
    }
    client.send(1, BasicConsume { queue: "q1".into(), ..Default::default() }).await;
    let (code, text) = client.connection_closed().await;
    assert!(code == 530 && text.contains("10000 consumers"), "{code} {text}");
}

/// A worker that may have one message of `q` and `other` together, and has one of `q`.
async fn busy_worker(broker: &FakeBroker) -> Client {
    let mut worker = with_messages(broker, 0).await;
    worker.declare(1, "other").await;
    qos(&mut worker, 1, true).await;
    worker.consume(1, "q", "a").await;
    worker.consume(1, "other", "b").await;
    worker.publish(1, "q", b"long").await;
    assert_eq!(worker.delivered(1).await.1, "long");
    worker
}

#[tokio::test(start_paused = true)]
async fn a_channel_that_is_full_leaves_the_messages_of_its_other_queues_to_others_until_it_has_room() {
    let broker = FakeBroker::new();
    let mut worker = busy_worker(&broker).await;
    // Neither of these gives it room.
    qos(&mut worker, 1, true).await;
    worker.consume(1, "other", "c").await;
    worker.publish(1, "other", b"next").await;
    worker.sync(1).await;
    assert_eq!(broker.depth("other"), Some((1, 0)));
    worker.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
    let (next, body) = worker.delivery(1).await;
    assert_eq!((next.redelivered, &*body), (false, &b"next"[..]));
    // It is full again at once, and is paused a little later.
    sleep(Duration::from_secs(2)).await;
    worker.publish(1, "q", b"last").await;
    worker.sync(1).await;
    assert_eq!(broker.depth("q"), Some((1, 0)));
    qos(&mut worker, 2, true).await;
    assert_eq!(worker.delivered(1).await.1, "last");
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_is_slower_to_hand_out_has_its_turn_on_a_channel_that_was_paused() {
    let broker = FakeBroker::new();
    let mut worker = busy_worker(&broker).await;
    worker.publish(1, "q", b"quick").await;
    worker.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
    assert_eq!(worker.delivered(1).await.1, "quick");
    sleep(Duration::from_millis(500)).await;
    worker.publish(1, "other", b"slow").await;
    worker.publish(1, "q", b"quick").await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(broker.depth("other"), Some((0, 1)));
    worker.send(1, BasicAck { delivery_tag: 2, multiple: false }).await;
    assert_eq!(worker.delivered(1).await.1, "slow");
}

/// Consumers of logs are not paused: while they have something to read, one of their deliveries waits for any room.
#[tokio::test(start_paused = true)]
async fn a_queue_has_its_turn_on_a_channel_that_logs_keep_full() {
    let broker = FakeBroker::new();
    let mut worker = with_messages(&broker, 0).await;
    qos(&mut worker, 1, true).await;
    worker.consume(1, "q", "q").await;
    broker.hold_deliveries();
    for log in ["first", "second"] {
        worker.declare(1, log).await;
        worker.publish(1, log, log.as_bytes()).await;
        worker.consume(1, log, log).await;
    }
    broker.change_deliveries(|delivery| delivery.id.reader = Some(ConsumerId(0)));
    broker.release_deliveries();
    assert_eq!(worker.delivered(1).await.1, "first");
    worker.publish(1, "q", b"task").await;
    worker.sync(1).await;
    assert_eq!(broker.depth("q"), Some((1, 0)));
    worker.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
    assert_eq!(worker.delivered(1).await.1, "second");
    assert_eq!(broker.depth("q"), Some((0, 1)), "it waits for room before what the logs send next");
    worker.send(1, BasicAck { delivery_tag: 2, multiple: false }).await;
    assert_eq!(worker.delivered(1).await.1, "task");
}

/// A worker that may have one message of three queues together, and has `1` of `q`, in which `2` is ready. For room wait `x` of
/// `other`, and then `t` of `third`. And a rival with this prefetch, which has `y` of `other`.
async fn stalled_worker_and_rival(broker: &FakeBroker, prefetch: u16) -> (Client, Client) {
    let mut worker = with_messages(broker, 2).await;
    for (queue, body) in [("other", b"x"), ("other", b"y"), ("third", b"t")] {
        worker.declare(1, queue).await;
        worker.publish(1, queue, body).await;
    }
    qos(&mut worker, 1, true).await;
    broker.hold_deliveries();
    for queue in ["q", "other", "third"] {
        worker.consume(1, queue, queue).await;
    }
    broker.release_deliveries();
    assert_eq!(worker.delivered(1).await.1, "1");
    let mut rival = Client::with_channel(broker).await;
    qos(&mut rival, prefetch, false).await;
    rival.consume(1, "other", "rival").await;
    assert_eq!(rival.delivered(1).await.1, "y");
    (worker, rival)
}

#[tokio::test(start_paused = true)]
async fn what_waits_on_a_channel_that_stays_full_goes_to_an_idle_consumer_and_stays_where_there_is_no_other() {
    let broker = FakeBroker::new();
    let (mut worker, mut rival) = stalled_worker_and_rival(&broker, 0).await;
    assert_eq!(timeout(Duration::from_secs(11), rival.delivered(1)).await.unwrap().1, "x");
    sleep(Duration::from_secs(600)).await;
    worker.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
    let (next, body) = timeout(Duration::from_millis(100), worker.delivery(1)).await.expect("no turn is kept");
    assert_eq!((next.redelivered, &*body), (false, &b"t"[..]));
}

#[tokio::test(start_paused = true)]
async fn a_queue_with_a_backlog_gets_back_later_what_waits_and_keeps_its_turn_and_its_order() {
    let broker = FakeBroker::new();
    let (mut worker, mut rival) = stalled_worker_and_rival(&broker, 1).await;
    rival.publish(1, "other", b"z").await;
    for depth in [(1, 2), (2, 1)] {
        sleep(Duration::from_secs(40)).await;
        assert_eq!(broker.depth("other"), Some(depth));
    }
    for (delivery_tag, body) in (1..).zip(["x", "t", "2", "z"]) {
        worker.send(1, BasicAck { delivery_tag, multiple: false }).await;
        assert_eq!(worker.delivered(1).await.1, body);
    }
}

#[tokio::test(start_paused = true)]
async fn a_turn_is_not_kept_for_long_for_a_queue_that_others_have_emptied() {
    let broker = FakeBroker::new();
    let (mut worker, mut rival) = stalled_worker_and_rival(&broker, 1).await;
    sleep(Duration::from_secs(11)).await;
    rival.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
    assert_eq!(timeout(Duration::from_secs(1), rival.delivered(1)).await.unwrap().1, "x");
    worker.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
    assert_eq!(timeout(Duration::from_secs(2), worker.delivered(1)).await.unwrap().1, "t");
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_is_alone_on_a_channel_that_a_get_has_filled_keeps_nothing_from_others() {
    let broker = FakeBroker::new();
    let mut busy = with_messages(&broker, 2).await;
    qos(&mut busy, 1, true).await;
    busy.ask(1, BasicGet { queue: "q".into(), ..Default::default() }).await;
    busy.content(1).await;
    busy.consume(1, "q", "busy").await;
    let mut idle = Client::with_channel(&broker).await;
    idle.consume(1, "q", "idle").await;
    assert_eq!(timeout(Duration::from_secs(11), idle.delivered(1)).await.unwrap().1, "2");
}

#[tokio::test]
async fn a_consumer_with_no_local_receives_what_its_own_connection_publishes() {
    let broker = FakeBroker::new();
    let mut client = with_messages(&broker, 0).await;
    let consume = BasicConsume { queue: "q".into(), no_local: true, ..Default::default() };
    assert!(matches!(client.ask(1, consume).await, Method::BasicConsumeOk(_)));
    client.publish(1, "q", b"own").await;
    assert_eq!(client.delivered(1).await, (1, "own".to_owned()));
}
