//! Memory is short: who needs some waits, and goes on in turns; who holds it up is let go.

use std::time::Duration;

use bytes::{BufMut, BytesMut};
use ferrymq_amqp::{
    Settings,
    codec::{
        self, BasicAck, BasicConsume, BasicPublish, ConnectionBlocked, ConnectionClose, ConnectionUnblocked, Method,
        QueueDeclare,
    },
};
use ferrymq_core::{Memory, Work};
use ferrymq_testkit::FakeBroker;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, timeout},
};

use crate::client::{Client, FRAME_MAX};

/// What fits into a frame beside what is around it.
const PIECE: usize = FRAME_MAX as usize - 8;

pub(crate) async fn connected(broker: &FakeBroker, memory: &Memory) -> Client {
    let settings = Settings { memory: memory.clone(), ..Settings::default() };
    let mut client = Client::connected_with(broker, settings, 1 << 20).await;
    client.open(1).await;
    client
}

/// Announces a message for the queue `q`, and sends so many pieces of it.
async fn begin(client: &mut Client, size: usize, pieces: usize) {
    let mut out = BytesMut::new();
    codec::put_method(&mut out, 1, &BasicPublish { routing_key: "q".into(), ..Default::default() }.into());
    codec::put_content_header(&mut out, 1, size as u64, &[]);
    client.bytes(&out).await;
    go_on(client, pieces).await;
}

async fn go_on(client: &mut Client, pieces: usize) {
    let mut out = BytesMut::new();
    (0..pieces).for_each(|_| codec::put_body(&mut out, 1, &[7; PIECE]));
    client.bytes(&out).await;
}

async fn until_taken(memory: &Memory, pieces: usize) {
    while memory.taken() != (pieces * PIECE) as u64 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn messages_are_gathered_in_one_budget_and_beyond_it_one_after_the_other() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(3 * PIECE as u64));
    let mut idle = connected(&broker, &memory).await;
    idle.declare(1, "q").await;
    begin(&mut idle, 9 * PIECE, 3).await;
    until_taken(&memory, 3).await;
    let (mut first, mut second) = (connected(&broker, &memory).await, connected(&broker, &memory).await);
    begin(&mut first, 4 * PIECE, 2).await;
    until_taken(&memory, 5).await;
    begin(&mut second, 4 * PIECE, 4).await;
    assert_eq!(second.method(0).await, ConnectionBlocked { reason: "low on memory".into() }.into());
    assert!(memory.is_short() && memory.taken() == 5 * PIECE as u64);
    go_on(&mut first, 2).await;
    first.sync(1).await;
    assert_eq!(second.method(0).await, Method::from(ConnectionUnblocked {}));
    second.sync(1).await;
    assert_eq!(broker.depth("q"), Some((2, 0)));
    // Nobody else waits, so it may take its time.
    tokio::time::sleep(Duration::from_secs(3600)).await;
    go_on(&mut idle, 6).await;
    idle.sync(1).await;
    assert_eq!((broker.depth("q"), memory.taken()), (Some((3, 0)), 0));
}

/// Properties with one header, which is as long.
pub(crate) fn properties(bytes: u32) -> BytesMut {
    const HEADERS: u16 = 1 << 13;
    let mut out = BytesMut::new();
    out.put_u16(HEADERS);
    out.put_u32(bytes + 7);
    out.put_slice(b"\x01hS");
    out.put_u32(bytes);
    out.put_bytes(b'h', bytes as usize);
    out
}

#[tokio::test(start_paused = true)]
async fn headers_of_messages_whose_bodies_do_not_come_are_counted_too() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(1 << 20));
    let mut client = connected(&broker, &memory).await;
    client.declare(1, "q").await;
    let (others, properties) = (2..5, properties(100_000));
    for channel in others.clone() {
        client.open(channel).await;
        let mut out = BytesMut::new();
        let publish = BasicPublish { routing_key: "q".into(), ..Default::default() };
        codec::put_method(&mut out, channel, &publish.into());
        codec::put_content_header(&mut out, channel, 1, &properties);
        client.bytes(&out).await;
    }
    client.sync(1).await;
    assert_eq!(memory.taken(), 3 * properties.len() as u64);
    for channel in others {
        let mut out = BytesMut::new();
        codec::put_body(&mut out, channel, b"m");
        client.bytes(&out).await;
    }
    client.sync(1).await;
    assert_eq!((broker.depth("q"), memory.taken()), (Some((3, 0)), 0));
}

#[tokio::test(start_paused = true)]
async fn who_does_not_finish_a_message_while_others_wait_is_let_go() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(0));
    let mut idle = connected(&broker, &memory).await;
    idle.declare(1, "q").await;
    begin(&mut idle, 2 * PIECE, 1).await;
    until_taken(&memory, 1).await;
    let mut other = connected(&broker, &memory).await;
    begin(&mut other, 2 * PIECE, 2).await;
    let begun = Instant::now();
    let (code, text) = idle.connection_closed().await;
    assert!(code == 320 && text.contains("not finished in time"), "{code} {text}");
    assert_eq!(begun.elapsed().as_secs(), 30);
    assert!(matches!(other.method(0).await, Method::ConnectionBlocked(_)));
    assert!(matches!(other.method(0).await, Method::ConnectionUnblocked(_)));
    other.sync(1).await;
    assert_eq!(broker.depth("q"), Some((1, 0)));
}

#[tokio::test(start_paused = true)]
async fn whoever_keeps_memory_and_does_not_go_on_is_let_go_while_others_wait() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(100 * PIECE as u64));
    let (mut idle, mut slow) = (connected(&broker, &memory).await, connected(&broker, &memory).await);
    idle.declare(1, "q").await;
    begin(&mut idle, 9 * PIECE, 3).await;
    begin(&mut slow, 9 * PIECE, 1).await;
    until_taken(&memory, 4).await;
    tokio::time::sleep(Duration::from_secs(3610)).await;
    assert!(!idle.server.is_finished());
    memory.set_process_short(true);
    let begun = Instant::now();
    let goes_on = async {
        for _ in 0..8 {
            go_on(&mut slow, 1).await;
            tokio::time::sleep(Duration::from_secs(15)).await;
        }
        slow.sync(1).await;
    };
    let let_go = async { (idle.connection_closed().await, begun.elapsed()) };
    let ((), ((code, text), took)) = tokio::join!(goes_on, let_go);
    assert!(code == 320 && text.contains("not finished in time") && took.as_secs() <= 60, "{code} {text} {took:?}");
    assert_eq!((broker.depth("q"), memory.taken()), (Some((1, 0)), 0));
}

/// Sends so much behind what waits on channel 2 that nothing more is read.
async fn clog(client: &mut Client) {
    let declare = QueueDeclare { queue: "q".repeat(255).into(), nowait: true, ..Default::default() };
    for _ in 0..4000 {
        client.send(2, declare.clone()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn requests_that_wait_are_no_excuse_for_ever_for_a_message_that_is_not_finished() {
    // Beyond the budget, and within it.
    for (budget, seconds) in [(0, 150), (100 * PIECE as u64, 180)] {
        let (broker, memory) = (FakeBroker::new(), Memory::new(budget));
        let mut client = connected(&broker, &memory).await;
        client.open(2).await;
        client.declare(1, "q").await;
        begin(&mut client, 2 * PIECE, 1).await;
        until_taken(&memory, 1).await;
        broker.hold_subscriptions();
        client.send(2, BasicConsume { queue: "q".into(), ..Default::default() }).await;
        clog(&mut client).await;
        memory.set_process_short(true);
        let begun = Instant::now();
        let (_, text) = timeout(Duration::from_secs(600), client.connection_closed()).await.unwrap();
        assert!(text.contains("not finished in time"), "{text}");
        assert_eq!((begun.elapsed().as_secs(), memory.taken()), (seconds, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn who_takes_its_answers_slowly_does_not_keep_its_turn_by_that() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(0));
    let mut publisher = Client::with_channel(&broker).await;
    publisher.declare(1, "q").await;
    publisher.publish(1, "q", &vec![7; 4 << 20]).await;
    publisher.sync(1).await;
    let settings = Settings { memory: memory.clone(), ..Settings::default() };
    let mut client = Client::with_small_socket(&broker, settings).await;
    client.open(2).await;
    begin(&mut client, 2 * PIECE, 1).await;
    until_taken(&memory, 1).await;
    let mut others = memory.share(Work::Reading);
    assert!(others.try_take(1));
    memory.set_process_short(true);
    client.send(2, codec::BasicGet { queue: "q".into(), ..Default::default() }).await;
    let (begun, mut some) = (Instant::now(), vec![0; 64 * 1024]);
    while client.socket.read_exact(&mut some).await.is_ok() {
        assert!(begun.elapsed().as_secs() <= 160, "it is still served");
        tokio::time::sleep(Duration::from_secs(10)).await;
    }
    assert!(begun.elapsed().as_secs() >= 150);
}

#[tokio::test(start_paused = true)]
async fn who_cannot_finish_a_message_behind_a_publish_that_is_held_back_is_not_let_go() {
    // Beyond the budget, and within it.
    for budget in [0, 100 * PIECE as u64] {
        let (broker, memory) = (FakeBroker::new(), Memory::new(budget));
        let mut client = connected(&broker, &memory).await;
        client.open(2).await;
        client.declare(1, "q").await;
        begin(&mut client, 2 * PIECE, 1).await;
        until_taken(&memory, 1).await;
        broker.hold_publishes();
        client.publish(2, "q", b"m").await;
        clog(&mut client).await;
        go_on(&mut client, 1).await;
        memory.set_process_short(true);
        tokio::time::sleep(Duration::from_secs(3610)).await;
        broker.release_publishes();
        client.sync(1).await;
        assert_eq!((broker.depth("q"), memory.taken()), (Some((2, 0)), 0));
    }
}

#[tokio::test(start_paused = true)]
async fn who_settles_nothing_gets_what_there_is_memory_for_and_is_let_go_in_the_end() {
    const MESSAGES: usize = 10_000;
    let (broker, memory) = (FakeBroker::new(), Memory::new(0));
    let (mut publisher, mut consumer) = (Client::with_channel(&broker).await, connected(&broker, &memory).await);
    publisher.declare(1, "q").await;
    consumer.consume(1, "q", "c").await;
    for _ in 0..MESSAGES {
        publisher.publish(1, "q", b"m").await;
    }
    publisher.sync(1).await;
    let kept = async || {
        tokio::time::sleep(Duration::from_secs(3600)).await;
        broker.depth("q").unwrap()
    };
    let (ready, unsettled) = kept().await;
    assert!(ready > 6000 && ready + unsettled == MESSAGES, "{unsettled} are kept");
    // It goes on with those that it settles.
    consumer.send(1, BasicAck { delivery_tag: 0, multiple: true }).await;
    let (left, unsettled) = kept().await;
    assert!(left > 2000 && unsettled > 0 && left + unsettled == ready, "{left} and {unsettled} are left of {ready}");
    memory.set_process_short(true);
    let begun = Instant::now();
    let text = loop {
        let frame = consumer.any_frame().await.unwrap();
        if frame.channel == 0 {
            let Method::ConnectionClose(ConnectionClose { reply_text, .. }) = Method::decode(&frame.payload).unwrap()
            else {
                panic!("not closed")
            };
            break reply_text;
        }
    };
    assert!(text.contains("not acknowledged in time") && begun.elapsed().as_secs() <= 150, "{text}");
    assert_eq!(broker.depth("q"), Some((left + unsettled, 0)));
}

#[tokio::test(start_paused = true)]
async fn who_reads_nothing_is_let_go_only_where_others_wait_for_memory_that_it_has() {
    for is_process_short in [true, false] {
        let (broker, memory) = (FakeBroker::new(), Memory::new(0));
        let settings = Settings { memory: memory.clone(), ..Settings::default() };
        let mut reader = before_four_messages(&broker, settings, 1 << 20).await;
        consume_unread(&mut reader).await;
        let [mut ahead, mut other] = [Work::Publishing; 2].map(|work| memory.share(work));
        ahead.take(1).await;
        let waits = tokio::spawn(async move { other.take(1).await });
        assert!(timeout(Duration::from_secs(3610), &mut reader.server).await.is_err(), "let go for its window");
        assert!(memory.is_short());
        if is_process_short {
            memory.set_process_short(true);
        } else {
            // What waits for it is of the budget from now on.
            reader.send(1, codec::BasicCancel { consumer_tag: "c".into(), nowait: true }).await;
        }
        timeout(Duration::from_secs(61), &mut reader.server).await.unwrap().unwrap();
        assert_eq!((broker.failures(), broker.depth("q")), (vec![], Some((4, 0))));
        drop(ahead);
        waits.await.unwrap();
    }
}

/// Each question has an answer that is about as long.
#[tokio::test(start_paused = true)]
async fn who_reads_nothing_is_answered_as_long_as_there_is_memory_for_it() {
    // Half of it is for one address.
    let (broker, memory) = (FakeBroker::new(), Memory::new(2 << 20));
    let settings = Settings { memory: memory.clone(), ..Settings::default() };
    let mut client = Client::with_small_socket(&broker, settings).await;
    let mut questions = BytesMut::new();
    for _ in 0..20_000 {
        codec::put_method(
            &mut questions,
            1,
            &QueueDeclare { queue: "q".repeat(255).into(), ..Default::default() }.into(),
        );
    }
    let mut others = memory.share(Work::Publishing);
    assert!(others.try_take(2 << 20));
    let mut asked = [0; 2];
    let mut left = &questions[..];
    for asked in &mut asked {
        let before = left.len();
        while !left.is_empty()
            && let Ok(written) = timeout(Duration::from_secs(60), client.socket.write(left)).await
        {
            left = &left[written.unwrap()..];
        }
        *asked = before - left.len();
        others.give_back(2 << 20);
    }
    assert!(asked[0] < 300_000 && asked[1] > 800_000 && asked[1] < 1_500_000, "{asked:?}");
}

/// A client with a small socket and an open channel 1, and four messages of a size in the queue `q`.
async fn before_four_messages(broker: &FakeBroker, settings: Settings, size: usize) -> Client {
    let mut publisher = Client::with_channel(broker).await;
    publisher.declare(1, "q").await;
    for _ in 0..4 {
        publisher.publish(1, "q", &vec![7; size]).await;
    }
    publisher.sync(1).await;
    Client::with_small_socket(broker, settings).await
}

/// Consumes from `q` as `c`, and reads nothing of what comes.
async fn consume_unread(client: &mut Client) {
    client.send(1, BasicConsume { queue: "q".into(), consumer_tag: "c".into(), ..Default::default() }).await;
    // Time passes only once the broker has done all that it can.
    tokio::time::sleep(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn who_reads_nothing_gets_one_consumer_after_the_other_only_as_long_as_there_is_memory() {
    for closes in [true, false] {
        let broker = FakeBroker::new();
        let settings = Settings { memory: Memory::new(2 << 20), ..Settings::default() };
        let mut client = before_four_messages(&broker, settings, 256 << 10).await;
        // All that it says fits into its socket.
        for _ in 0..20 {
            consume_unread(&mut client).await;
            if closes {
                client.send(1, codec::ChannelClose::default()).await;
                client.send(1, codec::ChannelOpen::default()).await;
            } else {
                client.send(1, codec::BasicCancel { consumer_tag: "c".into(), nowait: true }).await;
                client.send(1, codec::BasicRecover { requeue: true }).await;
            }
        }
        client.send(1, QueueDeclare { queue: "late".into(), ..Default::default() }).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(broker.depth("late"), None, "it is still listened to");
        // It goes on once it reads.
        while broker.depth("late").is_none() {
            timeout(Duration::from_secs(1), client.any_frame()).await.unwrap().unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_unread_of_a_consumer_that_has_gone_keeps_its_room_from_others_until_it_is_read() {
    for closes in [true, false] {
        let (broker, memory, of_consumers) = (FakeBroker::new(), Memory::new(2 << 20), Memory::default());
        let settings =
            Settings { memory: memory.clone(), memory_of_consumers: of_consumers.clone(), ..Settings::default() };
        let mut client = before_four_messages(&broker, settings, 256 << 10).await;
        let mut others = memory.share(Work::Reading);
        assert!(others.try_take(2 << 20));
        consume_unread(&mut client).await;
        let taken = of_consumers.taken();
        if closes {
            client.send(1, codec::ChannelClose::default()).await;
        } else {
            client.send(1, codec::BasicCancel { consumer_tag: "c".into(), nowait: false }).await;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!((broker.windows(), of_consumers.taken()), (1, taken));
        // It is not let go, though the budget has nothing for it.
        assert!(matches!(client.method(1).await, Method::BasicConsumeOk(_)));
        for _ in 0..4 {
            client.delivery(1).await;
        }
        assert!(matches!(client.method(1).await, Method::ChannelCloseOk(_) | Method::BasicCancelOk(_)));
        client.open(2).await;
        assert_eq!((broker.windows(), of_consumers.taken()), (0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn who_cancels_with_much_unread_may_publish_before_it_reads() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(64 << 20));
    let settings = Settings { memory: memory.clone(), ..Settings::default() };
    let mut client = before_four_messages(&broker, settings, 3 << 20).await;
    consume_unread(&mut client).await;
    client.send(1, codec::BasicCancel { consumer_tag: "c".into(), nowait: true }).await;
    timeout(Duration::from_secs(1), client.publish(1, "q", &vec![7; 1 << 20])).await.unwrap();
    assert!(memory.taken() > 11 << 20, "{}", memory.taken());
    assert!(matches!(client.method(1).await, Method::BasicConsumeOk(_)));
    for _ in 0..4 {
        client.delivery(1).await;
    }
    client.sync(1).await;
    assert_eq!((broker.depth("q"), memory.taken()), (Some((1, 4)), 0));
}

#[tokio::test(start_paused = true)]
async fn who_does_wrong_and_reads_nothing_is_waited_for_only_where_there_is_memory() {
    for is_there in [true, false] {
        let (broker, memory) = (FakeBroker::new(), Memory::new(4 << 20));
        let mut publisher = Client::with_channel(&broker).await;
        publisher.declare(1, "q").await;
        publisher.publish(1, "q", &vec![7; 1 << 20]).await;
        publisher.sync(1).await;
        let settings = Settings { memory: memory.clone(), ..Settings::default() };
        let mut reader = Client::with_small_socket(&broker, settings).await;
        reader.consume(1, "q", "c").await;
        let mut others = memory.share(Work::Reading);
        assert!(is_there || others.try_take(4 << 20));
        let begun = Instant::now();
        // No frame begins so.
        reader.bytes(b"\x05").await;
        (&mut reader.server).await.unwrap();
        assert_eq!(begun.elapsed().as_secs(), if is_there { 5 } else { 0 });
    }
}

#[tokio::test(start_paused = true)]
async fn messages_in_one_frame_that_wait_on_many_channels_are_not_read_without_end() {
    const CHANNELS: u16 = 100;
    let (broker, memory) = (FakeBroker::new(), Memory::new(1 << 20));
    let mut client = connected(&broker, &memory).await;
    client.declare(1, "q").await;
    for channel in 2..=CHANNELS {
        client.open(channel).await;
    }
    broker.hold_publishes();
    let body = vec![7; PIECE];
    let mut flood = Box::pin(async {
        for channel in 1..=CHANNELS {
            client.publish(channel, "q", &body).await;
        }
    });
    assert!(timeout(Duration::from_secs(60), &mut flood).await.is_err(), "all was taken");
    broker.release_publishes();
    timeout(Duration::from_secs(60), flood).await.unwrap();
    let published = broker.until(|broker| broker.depth("q") == Some((usize::from(CHANNELS), 0)));
    timeout(Duration::from_secs(60), published).await.unwrap();
}

/// So many large messages are more than a connection may have.
const MANY: u16 = 24;

/// Publishes one of them on each channel, while publishes are held back.
async fn flood_channels(broker: &FakeBroker, client: &mut Client) {
    client.declare(1, "q").await;
    for channel in 2..=MANY {
        client.open(channel).await;
    }
    broker.hold_publishes();
    let body = vec![7; 3 << 20];
    for channel in 1..=MANY {
        client.publish(channel, "q", &body).await;
    }
}

#[tokio::test(start_paused = true)]
async fn large_messages_that_wait_on_many_channels_are_held_back_at_what_a_connection_may_have() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(1 << 20));
    let mut client = connected(&broker, &memory).await;
    let mut flood = Box::pin(flood_channels(&broker, &mut client));
    assert!(timeout(Duration::from_secs(60), &mut flood).await.is_err(), "all was taken");
    let mut other = memory.share(Work::Publishing);
    assert!(timeout(Duration::from_secs(3610), other.take(1)).await.is_err(), "it was let go");
    assert_eq!(memory.taken() >> 20, 64);
    broker.release_publishes();
    timeout(Duration::from_secs(60), flood).await.unwrap();
    timeout(Duration::from_secs(60), client.sync(MANY)).await.unwrap();
    assert_eq!((broker.depth("q"), memory.taken()), (Some((usize::from(MANY), 0)), 0));
}

#[tokio::test(start_paused = true)]
async fn who_has_more_waiting_than_a_connection_may_have_is_closed_once_the_process_is_short() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(1 << 20));
    let mut client = connected(&broker, &memory).await;
    assert!(timeout(Duration::from_secs(60), flood_channels(&broker, &mut client)).await.is_err(), "all was taken");
    memory.set_process_short(true);
    let close = timeout(Duration::from_secs(10), client.method(0)).await.unwrap();
    assert!(matches!(close, Method::ConnectionClose(ConnectionClose { reply_code: 530, .. })), "{close:?}");
    assert_eq!(memory.taken(), 0);
}

#[tokio::test(start_paused = true)]
async fn what_a_client_held_that_has_gone_does_not_wait_for_memory() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(0));
    let mut ahead = memory.share(Work::Publishing);
    ahead.take(1).await;
    // Whether it has gone is asked only once it is not read from.
    let mut client = Client::watched(&broker, Settings { memory, ..Settings::default() }, 1 << 20, |_| true);
    client.log_in("guest", "guest").await;
    client.tune(0, 0, 0).await;
    client.method(0).await;
    client.open(1).await;
    client.declare(1, "q").await;
    client.publish(1, "q", b"held").await;
    client.consume(1, "q", "c").await;
    assert_eq!(client.delivered(1).await.1, "held");
    begin(&mut client, 2 * PIECE, 1).await;
    assert!(matches!(client.method(0).await, Method::ConnectionBlocked(_)));
    let given_back = broker.until(|broker| broker.depth("q") == Some((1, 0)));
    timeout(Duration::from_secs(60), given_back).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn who_settles_nothing_of_what_it_got_is_let_go_while_others_wait() {
    const MESSAGES: usize = 1100;
    let (broker, memory) = (FakeBroker::new(), Memory::new(1 << 20));
    let mut client = connected(&broker, &memory).await;
    client.declare(1, "q").await;
    for _ in 0..MESSAGES {
        client.publish(1, "q", b"m").await;
        let get = codec::BasicGet { queue: "q".into(), ..Default::default() };
        assert!(matches!(client.ask(1, get).await, Method::BasicGetOk(_)));
        client.content(1).await;
    }
    memory.set_process_short(true);
    let (_, text) = timeout(Duration::from_secs(300), client.connection_closed()).await.unwrap();
    assert!(text.contains("not acknowledged in time"), "{text}");
    assert_eq!((broker.depth("q"), memory.taken()), (Some((MESSAGES, 0)), 0));
}

#[tokio::test(start_paused = true)]
async fn little_of_a_message_on_each_of_many_channels_is_counted_and_not_kept_while_others_wait() {
    for (properties, piece) in [(properties(4000), None), (BytesMut::new(), Some(b"m"))] {
        let (broker, memory) = (FakeBroker::new(), Memory::new(4 << 20));
        let mut client = connected(&broker, &memory).await;
        for channel in 2..=201 {
            client.open(channel).await;
            let mut out = BytesMut::new();
            codec::put_method(&mut out, channel, &BasicPublish::default().into());
            codec::put_content_header(&mut out, channel, 1 << 20, &properties);
            if let Some(piece) = piece {
                codec::put_body(&mut out, channel, piece);
            }
            client.bytes(&out).await;
        }
        client.sync(1).await;
        assert!(memory.taken() > 700_000, "{}", memory.taken());
        memory.set_process_short(true);
        let (_, text) = timeout(Duration::from_secs(120), client.connection_closed()).await.unwrap();
        assert!(text.contains("not finished in time"), "{text}");
        assert_eq!(memory.taken(), 0);
    }
}
