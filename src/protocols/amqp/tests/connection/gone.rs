//! Clients that have gone while their publishes are held back: what they leave behind is done, and keeps up no alarm.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use ferrymq_amqp::{
    Settings,
    codec::{BasicGet, ChannelOpen, ConnectionClose},
};
use ferrymq_core::{Memory, Work};
use ferrymq_testkit::FakeBroker;
use tokio::time::sleep;

use crate::client::Client;

const MOMENT: Duration = Duration::from_millis(100);
/// Within this a connection that is not read from is looked at.
const LOOK: Duration = Duration::from_secs(5);

fn settings(memory: &Memory, waiting: &Memory) -> Settings {
    Settings { memory: memory.clone(), memory_of_waiting: waiting.clone(), ..Settings::default() }
}

#[tokio::test(start_paused = true)]
async fn publishers_that_have_gone_stay_only_as_far_as_there_is_memory_once_the_process_is_short() {
    for is_short_before in [true, false] {
        let (broker, memory, waiting) = (FakeBroker::new(), Memory::new(1 << 20), Memory::new(256 << 10));
        memory.set_process_short(is_short_before);
        broker.hold_publishes();
        for _ in 0..6 {
            let mut client = Client::connected_with(&broker, settings(&memory, &waiting), 1 << 20).await;
            client.open(1).await;
            client.declare(1, "q").await;
            client.publish(1, "q", b"m").await;
        }
        sleep(MOMENT).await;
        if !is_short_before {
            assert_eq!((broker.sessions(), waiting.taken()), (6, 0));
            memory.set_process_short(true);
            sleep(LOOK).await;
        }
        assert_eq!((broker.sessions(), waiting.taken()), (4, 256 << 10));
        broker.release_publishes();
        sleep(MOMENT).await;
        assert_eq!((broker.depth("q"), broker.sessions(), waiting.taken()), (Some((4, 0)), 0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn who_closes_behind_a_publish_needs_no_memory_until_it_gives_up_on_the_answer() {
    static HAS_GONE: AtomicBool = AtomicBool::new(false);
    let (broker, memory, waiting) = (FakeBroker::new(), Memory::new(1 << 20), Memory::new(1 << 20));
    let mut others = waiting.share(Work::Reading);
    assert!(others.try_take(1 << 20));
    let mut client =
        Client::watched(&broker, settings(&memory, &waiting), 1 << 20, |_| HAS_GONE.load(Ordering::Relaxed));
    client.log_in("guest", "guest").await;
    client.tune(0, 0, 0).await;
    client.method(0).await;
    client.open(1).await;
    client.declare(1, "q").await;
    memory.set_process_short(true);
    broker.hold_publishes();
    client.publish(1, "q", b"m").await;
    client.send(0, ConnectionClose::default()).await;
    sleep(LOOK + MOMENT).await;
    assert_eq!(broker.sessions(), 1);
    HAS_GONE.store(true, Ordering::Relaxed);
    sleep(LOOK).await;
    assert_eq!(broker.sessions(), 0);
    // It is not told that all was done.
    client.socket_closed().await;
}

#[tokio::test(start_paused = true)]
async fn what_a_client_sent_is_done_and_nothing_is_lost_to_it_though_a_write_fails() {
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    client.open(2).await;
    client.declare(1, "in").await;
    client.publish(1, "in", b"stays").await;
    client.declare(1, "out").await;
    broker.hold_publishes();
    client.publish(1, "out", b"waits").await;
    broker.publishes_are_waiting(1).await;

    // None of this is read before the client is to be told of the alarm.
    client.publish(1, "out", b"behind").await;
    client.send(3, ChannelOpen::default()).await;
    for channel in [2, 3] {
        client.send(channel, BasicGet { queue: "in".into(), no_ack: true, ..Default::default() }).await;
    }
    drop(client.socket);
    broker.block("low on disk");
    // The write fails meanwhile.
    let _other = Client::with_channel(&broker).await;
    broker.unblock();
    client.server.await.unwrap();
    assert_eq!([broker.depth("out"), broker.depth("in")], [Some((2, 0)), Some((1, 0))]);
}

#[tokio::test(start_paused = true)]
async fn who_goes_while_it_is_not_read_for_a_moment_loses_nothing_for_having_waited_before() {
    static HAS_GONE: AtomicBool = AtomicBool::new(false);
    let (broker, body) = (FakeBroker::new(), vec![7; 100 << 10]);
    let mut client = Client::watched(&broker, Settings::default(), 4 << 20, |_| HAS_GONE.load(Ordering::Relaxed));
    client.log_in("guest", "guest").await;
    client.tune(0, 0, 0).await;
    client.method(0).await;
    client.open(1).await;
    client.declare(1, "q").await;
    for has_gone in [false, true] {
        HAS_GONE.store(has_gone, Ordering::Relaxed);
        broker.hold_publishes();
        // More than is read behind a request.
        for _ in 0..20 {
            client.publish(1, "q", &body).await;
        }
        sleep(MOMENT).await;
        broker.release_publishes();
        sleep(2 * LOOK).await;
    }
    assert_eq!(broker.depth("q"), Some((40, 0)));
}
