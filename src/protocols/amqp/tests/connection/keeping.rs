//! What a client keeps for as long as it likes is bounded, however it spreads that over channels and consumers.

use std::{sync::Arc, time::Duration};

use ferrymq_amqp::{
    Settings,
    codec::{BasicAck, BasicConsume, BasicGet, BasicQos, ChannelClose, ChannelOpen, FrameKind, Method, Table, Value},
};
use ferrymq_core::{Memory, Work};
use ferrymq_testkit::FakeBroker;
use tokio::time::timeout;

use crate::{client::Client, memory::connected};

/// A broker with so many messages in the queue `q`.
async fn filled(messages: usize) -> FakeBroker {
    let broker = FakeBroker::new();
    let mut publisher = Client::with_channel(&broker).await;
    publisher.declare(1, "q").await;
    for _ in 0..messages {
        publisher.publish(1, "q", b"m").await;
    }
    publisher.sync(1).await;
    broker
}

/// How many messages come before nothing does for so many seconds.
async fn arriving(client: &mut Client, seconds: u64) -> usize {
    let mut messages = 0;
    while let Ok(frame) = timeout(Duration::from_secs(seconds), client.any_frame()).await {
        messages += usize::from(frame.expect("it is not let go").kind == FrameKind::Body);
    }
    messages
}

#[tokio::test(start_paused = true)]
async fn many_channels_share_what_may_be_unsettled_beside_the_budget() {
    let (broker, memory) = (filled(1000).await, Memory::new(1 << 20));
    let mut client = connected(&broker, &memory).await;
    for channel in 2..=200 {
        client.open(channel).await;
    }
    client.consume(1, "q", "c").await;
    assert_eq!(arriving(&mut client, 1).await, 1000);
    assert!(memory.taken() > 200_000, "{}", memory.taken());
    client.send(1, BasicAck { delivery_tag: 0, multiple: true }).await;
    client.sync(1).await;
    assert_eq!(memory.taken(), 0);
}

#[tokio::test(start_paused = true)]
async fn many_consumers_get_no_more_than_their_channel_has_memory_for_and_the_rest_once_there_is_some() {
    let (broker, memory) = (filled(5000).await, Memory::new(16 << 20));
    let mut client = connected(&broker, &memory).await;
    memory.set_process_short(true);
    for _ in 0..5 {
        client.send(1, BasicConsume { queue: "q".into(), ..Default::default() }).await;
    }
    assert_eq!(arriving(&mut client, 1).await, 2048);
    memory.set_process_short(false);
    assert_eq!(arriving(&mut client, 40).await, 5000 - 2048);
}

#[tokio::test(start_paused = true)]
async fn who_gets_and_settles_nothing_is_refused_where_there_is_no_memory_for_more() {
    let (broker, memory) = (filled(2049).await, Memory::new(16 << 20));
    let mut client = connected(&broker, &memory).await;
    memory.set_process_short(true);
    let get = || BasicGet { queue: "q".into(), ..Default::default() };
    for _ in 0..2048 {
        assert!(matches!(client.ask(1, get()).await, Method::BasicGetOk(_)));
        client.content(1).await;
    }
    client.send(1, get()).await;
    assert_eq!(client.channel_closed(1).await.0, 506);
    broker.until(|broker| broker.depth("q") == Some((2049, 0))).await;
}

#[tokio::test(start_paused = true)]
async fn whose_acknowledgements_wait_behind_its_publish_has_longer_and_is_told_why_in_the_end() {
    for goes_on in [true, false] {
        let (broker, memory) = (filled(1100).await, Memory::new(1 << 20));
        let mut client = connected(&broker, &memory).await;
        client.consume(1, "q", "c").await;
        assert_eq!(arriving(&mut client, 1).await, 1100);
        memory.set_process_short(true);
        broker.hold_publishes();
        client.publish(1, "nowhere", b"m").await;
        client.send(1, BasicAck { delivery_tag: 0, multiple: true }).await;
        assert_eq!(arriving(&mut client, 1500).await, 0);
        if goes_on {
            broker.release_publishes();
            client.sync(1).await;
            broker.until(|broker| broker.depth("q") == Some((0, 0))).await;
        } else {
            let (_, text) = client.connection_closed().await;
            assert!(text.contains("behind a publish"), "{text}");
            assert_eq!(broker.depth("q"), Some((1100, 0)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_address_has_as_many_consumers_and_filters_as_its_part_of_their_memory_holds() {
    let (broker, memory) = (filled(0).await, Memory::new(100_000));
    let settings = Settings { memory_of_consumers: memory.clone(), ..Settings::default() };
    let filtered = || {
        let arguments = Table(vec![("x-stream-filter".into(), Value::from("k".repeat(16_000).as_str()))]);
        BasicConsume { queue: "q".into(), arguments, ..Default::default() }
    };
    let mut clients = Vec::new();
    for _ in 0..2 {
        let mut client = Client::connected_with(&broker, settings.clone(), 1 << 20).await;
        client.open(1).await;
        for _ in 0..2 {
            assert!(matches!(client.ask(1, filtered()).await, Method::BasicConsumeOk(_)));
        }
        clients.push(client);
    }
    for client in &mut clients {
        client.send(1, filtered()).await;
        let (code, text) = client.channel_closed(1).await;
        assert!(code == 506 && text.contains("no memory for more consumers"), "{code} {text}");
    }
    assert_eq!(memory.taken(), 0);
}

#[tokio::test(start_paused = true)]
async fn what_waits_under_a_shared_prefetch_keeps_its_memory_and_not_for_ever_while_others_wait() {
    let (broker, memory) = (filled(4).await, Memory::new(1 << 20));
    let mut client = connected(&broker, &memory).await;
    client.ask(1, BasicQos { prefetch_size: 0, prefetch_count: 1, global: true }).await;
    broker.hold_deliveries();
    for tag in ["a", "b", "c", "d"] {
        client.consume(1, "q", tag).await;
    }
    let part = memory.part_of(client.address.into());
    broker.change_deliveries(|delivery| {
        let mut share = part.share(Work::Reading);
        assert!(share.try_take(1000));
        delivery.memory = Some(Arc::new(share));
    });
    broker.release_deliveries();
    // Nobody else waits, so it may take its time.
    assert_eq!(arriving(&mut client, 3600).await, 1);
    assert!(memory.taken() >= 3000, "{}", memory.taken());
    memory.set_process_short(true);
    assert_eq!(arriving(&mut client, 1500).await, 0);
    client.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
    assert_eq!(arriving(&mut client, 1500).await, 1);
    let (_, text) = timeout(Duration::from_secs(600), client.connection_closed()).await.unwrap();
    assert!(text.contains("shared prefetch"), "{text}");
    assert_eq!((broker.depth("q"), memory.taken()), (Some((3, 0)), 0));
}

#[tokio::test(start_paused = true)]
async fn a_slow_worker_with_many_channels_stays_unless_it_settles_nothing_for_half_an_hour() {
    let (broker, memory) = (filled(250).await, Memory::new(1 << 20));
    let mut client = connected(&broker, &memory).await;
    for channel in 2..=200 {
        client.open(channel).await;
    }
    client.consume(1, "q", "c").await;
    assert_eq!(arriving(&mut client, 1).await, 250);
    memory.set_process_short(true);
    for delivery_tag in 1..=3 {
        assert_eq!(arriving(&mut client, 1500).await, 0);
        client.send(1, BasicAck { delivery_tag, multiple: false }).await;
    }
    let (_, text) = timeout(Duration::from_secs(2000), client.connection_closed()).await.unwrap();
    assert!(text.contains("not acknowledged in time"), "{text}");
    assert_eq!((broker.depth("q"), memory.taken()), (Some((247, 0)), 0));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_does_not_acknowledge_waits_for_neither_memory_nor_room_of_others() {
    for (prefetch_count, sent) in [(0, 2048), (1, 1)] {
        let (broker, memory) = (filled(3000).await, Memory::new(16 << 20));
        let mut client = connected(&broker, &memory).await;
        client.ask(1, BasicQos { prefetch_size: 0, prefetch_count, global: true }).await;
        memory.set_process_short(true);
        for _ in 0..5 {
            client.send(1, BasicConsume { queue: "q".into(), ..Default::default() }).await;
        }
        assert_eq!(arriving(&mut client, 1).await, sent);
        client.declare(1, "answers").await;
        client.ask(1, BasicConsume { queue: "answers".into(), no_ack: true, ..Default::default() }).await;
        client.publish(1, "answers", b"answer").await;
        assert_eq!(timeout(Duration::from_secs(1), client.delivered(1)).await.unwrap().1, "answer");
    }
}

#[tokio::test(start_paused = true)]
async fn memory_is_given_back_as_deliveries_are_settled_though_many_are_left() {
    let (broker, memory) = (filled(10_000).await, Memory::new(16 << 20));
    let mut client = connected(&broker, &memory).await;
    client.consume(1, "q", "c").await;
    assert_eq!(arriving(&mut client, 1).await, 10_000);
    assert!(memory.taken() > 2_000_000, "{}", memory.taken());
    for (delivery_tag, left) in [(8000, 200_000..600_000), (10_000, 0..1)] {
        client.send(1, BasicAck { delivery_tag, multiple: true }).await;
        client.sync(1).await;
        assert!(left.contains(&memory.taken()), "{}", memory.taken());
    }
}

#[tokio::test(start_paused = true)]
async fn who_changes_the_prefetch_of_many_consumers_again_and_again_is_slowed_down() {
    let mut client = Client::with_channel(&filled(0).await).await;
    for tag in 0..100 {
        client.consume(1, "q", &tag.to_string()).await;
    }
    let began = tokio::time::Instant::now();
    for (changes, seconds) in [(100, 0), (250, 2)] {
        for prefetch_count in 1..=changes {
            let answer = client.ask(1, BasicQos { prefetch_size: 0, prefetch_count, global: true }).await;
            assert!(matches!(answer, Method::BasicQosOk(_)), "{answer:?}");
        }
        assert_eq!(began.elapsed().as_secs(), seconds);
    }
}

#[tokio::test(start_paused = true)]
async fn an_address_has_a_few_channels_a_connection_and_as_many_more_as_its_part_of_their_memory_holds() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(2 * 10 * 2048));
    let settings = Settings { memory_of_channels: memory.clone(), ..Settings::default() };
    let mut client = Client::connected_with(&broker, settings, 1 << 20).await;
    for channel in 1..=16 + 10 {
        client.open(channel).await;
    }
    client.send(27, ChannelOpen::default()).await;
    let (code, text) = client.connection_closed().await;
    assert!(code == 530 && text.contains("no memory for more channels"), "{code} {text}");
    assert_eq!(memory.taken(), 0);
}

#[tokio::test(start_paused = true)]
async fn what_a_channel_kept_before_many_others_were_opened_is_counted_and_not_kept_for_ever_while_others_wait() {
    let (broker, memory) = (filled(1000).await, Memory::new(1 << 20));
    let mut client = connected(&broker, &memory).await;
    client.consume(1, "q", "c").await;
    assert_eq!(arriving(&mut client, 1).await, 1000);
    for channel in 2..=200 {
        client.open(channel).await;
    }
    assert!(memory.taken() > 200_000, "{}", memory.taken());
    memory.set_process_short(true);
    let (_, text) = timeout(Duration::from_secs(2000), client.connection_closed()).await.unwrap();
    assert!(text.contains("not acknowledged in time"), "{text}");
    assert_eq!((broker.depth("q"), memory.taken()), (Some((1000, 0)), 0));
}

#[tokio::test(start_paused = true)]
async fn connections_that_each_keep_their_pace_of_changing_prefetches_are_slowed_down_together() {
    let (settings, began) = (Settings::default(), tokio::time::Instant::now());
    for _ in 0..12 {
        let mut client = Client::connected_with(&filled(0).await, settings.clone(), 1 << 20).await;
        client.open(1).await;
        for tag in 0..25 {
            client.consume(1, "q", &tag.to_string()).await;
        }
        for prefetch_count in 1..=400 {
            let answer = client.ask(1, BasicQos { prefetch_size: 0, prefetch_count, global: true }).await;
            assert!(matches!(answer, Method::BasicQosOk(_)), "{answer:?}");
        }
    }
    assert_eq!(began.elapsed().as_secs(), 1);
}

#[tokio::test(start_paused = true)]
async fn what_an_address_has_unsettled_beside_the_budget_is_bounded_also_where_channels_are_filled_in_turn() {
    // Half of it is for one address: as much as one channel may have.
    let (broker, memory, apart) = (filled(1100).await, Memory::new(16 << 20), Memory::new(2 * 1024 * 256));
    let settings = Settings { memory: memory.clone(), memory_of_deliveries: apart.clone(), ..Settings::default() };
    let mut client = Client::connected_with(&broker, settings, 1 << 20).await;
    memory.set_process_short(true);
    let get = || BasicGet { queue: "q".into(), ..Default::default() };
    for (channel, messages) in [(1, 1024), (2, 16)] {
        client.open(channel).await;
        for _ in 0..messages {
            assert!(matches!(client.ask(channel, get()).await, Method::BasicGetOk(_)));
            client.content(channel).await;
        }
    }
    for channel in 3..=200 {
        client.open(channel).await;
    }
    client.send(2, get()).await;
    assert_eq!(client.channel_closed(2).await.0, 506);
    assert_eq!((apart.taken(), memory.taken()), (1024 * 256, 0));
    assert!(matches!(client.ask(1, ChannelClose::default()).await, Method::ChannelCloseOk(_)));
    assert_eq!(apart.taken(), 0);
}
