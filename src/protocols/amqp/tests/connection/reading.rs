//! What is read of a client has memory that is set apart for it, or of the budget.

use std::time::Duration;

use bytes::BytesMut;
use ferrymq_amqp::{
    Settings,
    codec::{self, BasicPublish, ConnectionCloseOk, Method, QueueDeclare},
};
use ferrymq_core::{Memory, Share, Work};
use ferrymq_testkit::FakeBroker;
use tokio::time::{Instant, sleep, timeout};

use crate::client::{Client, FRAME_MAX};

/// What fits into a frame beside what is around it.
const PIECE: usize = FRAME_MAX as usize - 8;

/// A client with the queue `q`, and what others have of the memory that is set apart for reading: all of it.
async fn with_none_apart(broker: &FakeBroker, memory: &Memory) -> (Client, Share) {
    let apart = Memory::new(1);
    let mut others = apart.share(Work::Reading);
    assert!(others.try_take(1));
    let settings = Settings { memory: memory.clone(), memory_of_input: apart, ..Settings::default() };
    let mut client = Client::connected_with(broker, settings, 1 << 20).await;
    client.open(1).await;
    client.declare(1, "q").await;
    (client, others)
}

/// Announces a message of so many pieces, and sends the first one but for the last byte of its frame.
async fn begin(client: &mut Client, pieces: usize) {
    let mut out = BytesMut::new();
    codec::put_method(&mut out, 1, &BasicPublish { routing_key: "q".into(), ..Default::default() }.into());
    codec::put_content_header(&mut out, 1, (pieces * PIECE) as u64, &[]);
    codec::put_body(&mut out, 1, &vec![7; PIECE]);
    client.bytes(&out[..out.len() - 1]).await;
    until_all_is_done().await;
}

/// Time passes only once the broker has done all that it can.
async fn until_all_is_done() {
    sleep(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn what_is_read_ahead_is_counted_and_given_back_by_who_is_idle() {
    let (broker, apart) = (FakeBroker::new(), Memory::new(1 << 20));
    let settings = Settings { memory_of_input: apart.clone(), ..Settings::default() };
    let mut client = Client::connected_with(&broker, settings, 1 << 20).await;
    client.open(1).await;
    client.declare(1, "q").await;
    begin(&mut client, 1).await;
    sleep(Duration::from_secs(60)).await;
    assert!(apart.taken() > 120_000, "{}", apart.taken());
    client.bytes(&[codec::FRAME_END]).await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!((broker.depth("q"), apart.taken()), (Some((1, 0)), 0));
}

#[tokio::test(start_paused = true)]
async fn a_large_frame_takes_of_the_budget_once_where_nothing_is_set_apart() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(1 << 20));
    let (mut client, _others) = with_none_apart(&broker, &memory).await;
    begin(&mut client, 2).await;
    assert_eq!(memory.taken(), u64::from(FRAME_MAX));
    client.bytes(&[codec::FRAME_END]).await;
    until_all_is_done().await;
    assert_eq!(memory.taken(), PIECE as u64);
    let mut out = BytesMut::new();
    codec::put_body(&mut out, 1, &vec![7; PIECE]);
    client.bytes(&out).await;
    client.sync(1).await;
    assert_eq!((broker.depth("q"), memory.taken()), (Some((1, 0)), 0));
}

#[tokio::test(start_paused = true)]
async fn who_does_not_finish_a_frame_while_others_wait_is_let_go() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(1 << 20));
    let (mut client, _others) = with_none_apart(&broker, &memory).await;
    begin(&mut client, 1).await;
    memory.set_process_short(true);
    let close = timeout(Duration::from_secs(90), client.method(0)).await.unwrap();
    assert!(matches!(close, Method::ConnectionClose(close) if close.reply_text.contains("not finished in time")));
    assert_eq!(memory.taken(), 0);
    // The rest of the frame is passed over, and what follows it is understood.
    let begun = Instant::now();
    client.bytes(&[codec::FRAME_END]).await;
    client.send(0, ConnectionCloseOk {}).await;
    client.socket_closed().await;
    assert!(begun.elapsed() < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_large_frame_waits_for_memory_and_small_ones_before_it_do_not() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(0));
    let mut ahead = memory.share(Work::Publishing);
    ahead.take(1).await;
    let (mut client, _others) = with_none_apart(&broker, &memory).await;
    client.open(2).await;
    broker.hold_publishes();
    client.publish(1, "q", &[7; 8000]).await;
    client.send(1, QueueDeclare { queue: "behind".into(), nowait: true, ..Default::default() }).await;
    client.publish(2, "q", &vec![7; PIECE]).await;
    until_all_is_done().await;
    broker.release_publishes();
    until_all_is_done().await;
    assert_eq!((broker.depth("q"), broker.depth("behind")), (Some((1, 0)), Some((0, 0))));
    assert!(memory.is_short());
    drop(ahead);
    until_all_is_done().await;
    assert_eq!((broker.depth("q"), memory.taken()), (Some((2, 0)), 0));
}
