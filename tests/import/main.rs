//! `ferrymq ctl import`: a real RabbitMQ, a real `ferrymq dev`, and what comes between them.
//!
//! | file | what is in it |
//! |---|---|
//! | `rabbit.rs` | the RabbitMQ that `cargo xtask test import` started, a virtual host for each test |
//! | `wire.rs` | what is between it and the import, and can be cut |
//! | `import.rs` | the command, its runs, and how far they are |
//! | `goods.rs` | messages that tell which they are |
//! | `main.rs`, `definitions.rs`, `expiry.rs`, `large.rs`, `limits.rs`, `retries.rs`, `rules.rs` | the tests |

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test that cannot go on ends so, and says why")]

mod definitions;
#[allow(dead_code, reason = "the tests of clients use more of it")]
#[path = "../clients/dev.rs"]
mod dev;
mod expiry;
mod goods;
mod import;
mod large;
mod limits;
mod rabbit;
mod retries;
mod rules;
mod wire;

use dev::{Home, small_shop};
use import::{Import, told};
use lapin::{
    options::{ExchangeDeclareOptions, QueueDeclareOptions},
    types::{AMQPValue, FieldTable},
};
use rabbit::Rabbit;
use wire::Wire;

/// The three queues of a shop, of which one is large.
const QUEUES: [(&str, &str, u64); 3] =
    [("billed", "classic", 4000), ("paid", "quorum", 14_000), ("sent", "quorum", 2000)];

/// The exchange by which an import publishes to `paid`.
const CARRIER: &str = "ferrymq-import-5c62b687b98f07b78c975c7ade69d776";

/// A shop in RabbitMQ, full.
async fn full(rabbit: &Rabbit, share: u64) {
    let (connection, channel) = rabbit.channel().await;
    for (queue, kind, count) in QUEUES {
        goods::declare(&channel, queue, kind).await;
        goods::put(&channel, queue, 0..count / share).await;
    }
    connection.close(200, "done".into()).await.unwrap();
}

/// The lines of the table, by queue: found, moved, left, before, now, and whether it is verified.
fn row(told: &str, queue: &str) -> Vec<String> {
    let line = told.lines().find(|line| line.split_whitespace().next() == Some(queue) && line.contains("  "));
    let cells: Vec<_> = line.unwrap_or_else(|| panic!("no {queue} in:\n{told}")).split_whitespace().collect();
    cells[1..6].iter().chain(cells.last()).map(|cell| (*cell).to_owned()).collect()
}

#[tokio::test]
async fn twenty_thousand_messages_are_moved_though_it_is_killed_again_and_again() {
    let (rabbit, home) = (Rabbit::with("killed"), Home::with(&small_shop()));
    let _dev = home.start();
    full(&rabbit, 1).await;
    let import = Import::new(&rabbit, &home);
    let mut stages = Vec::new();
    // Never in the first window of a queue, of which it cannot be known that nothing comes twice.
    for (round, moved) in (1100..20_000).step_by(1500).enumerate() {
        let mut running = import.start(&["--window", "50"]);
        // What FerryMQ has then is known in one half of them, and has to be looked for in the other.
        let wait = if round % 2 == 0 { Import::wait_for } else { Import::wait_for_publishing };
        assert!(wait(&import, &mut running, moved), "it ended before it was killed");
        running.kill();
        stages.push(import.reached().stage);
    }
    let end = import.succeeds(&["--verify"]);
    println!("killed while {}\n{end}", stages.join(", "));
    assert!(!end.contains("twice"), "{end}");
    for (queue, _, count) in QUEUES {
        let count_told = count.to_string();
        let expected = [&count_told, &count_told, "0", "0", &count_told, "yes"];
        assert_eq!(row(&end, queue), expected, "{end}");
        goods::take(&home.uri(), queue, 0..count).await;
    }
}

#[tokio::test]
async fn a_copy_leaves_all_where_it_is_and_can_be_killed_as_well() {
    let (rabbit, home) = (Rabbit::with("copied"), Home::with(&small_shop()));
    let _dev = home.start();
    full(&rabbit, 10).await;
    let import = Import::new(&rabbit, &home);
    for moved in [300, 900, 1500] {
        let mut running = import.start(&["--copy", "--window", "20"]);
        assert!(import.wait_for(&mut running, moved), "it ended before it was killed");
        running.kill();
    }
    // The second time nothing is left to do.
    for _ in 0..2 {
        let end = import.succeeds(&["--copy", "--verify"]);
        for (queue, _, count) in QUEUES {
            let count = (count / 10).to_string();
            assert_eq!(row(&end, queue), [&count, &count, &count, "0", &count, "yes"], "{end}");
        }
    }
    for (queue, _, count) in QUEUES {
        goods::take(&home.uri(), queue, 0..count / 10).await;
        goods::take(&rabbit.uri(), queue, 0..count / 10).await;
    }
}

/// A quorum queue puts what it gets back behind what it got back before, which here is everything.
#[tokio::test]
async fn what_rabbitmq_hands_out_in_another_order_after_a_kill_comes_once() {
    let (rabbit, home) = (Rabbit::with("turned"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "quorum").await;
    goods::put(&channel, "paid", 0..3000).await;
    Import::new(&rabbit, &home).succeeds(&["--copy"]);
    let import = Import::new(&rabbit, &home);
    for moved in (300..3000).step_by(300) {
        let mut running = import.start(&["--window", "30"]);
        assert!(import.wait_for(&mut running, moved), "it ended before it was killed");
        running.kill();
    }
    let end = import.succeeds(&["--verify"]);
    assert!(!end.contains("twice"), "{end}");
    assert_eq!(row(&end, "paid"), ["3000", "3000", "0", "3000", "6000", "yes"], "{end}");
}

#[tokio::test]
async fn connections_that_are_cut_on_either_side_are_opened_again() {
    let (rabbit, home) = (Rabbit::with("cut"), Home::with(&small_shop()));
    let dev = home.start();
    full(&rabbit, 4).await;
    let wire = Wire::to(&rabbit.uri());
    let import = Import::new(&rabbit, &home).from(&wire.uri(&rabbit.uri()));
    let mut running = import.start(&["--window", "10", "--verify"]);
    assert!(import.wait_for(&mut running, 300), "it ended before it was cut off");
    wire.cut();
    assert!(import.wait_for(&mut running, import.reached().moved + 300), "it ended before FerryMQ was killed");
    dev.signal("KILL");
    drop(dev);
    let _dev = home.start();
    let output = running.ended();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(said.contains("RabbitMQ was lost") && said.contains("FerryMQ was lost"), "{said}");
    let end = told(&output);
    assert!(!end.contains("twice"), "{end}");
    for (queue, _, count) in QUEUES {
        goods::take(&home.uri(), queue, 0..count / 4).await;
    }
}

#[tokio::test]
async fn a_move_that_fails_again_and_again_stops_before_rabbitmq_drops_what_it_gets_back() {
    let (rabbit, home) = (Rabbit::with("worn"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_from, from) = rabbit.channel().await;
    let none = FieldTable::default;
    let mut arguments = none();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
    arguments.insert("x-delivery-limit".into(), AMQPValue::LongInt(2));
    let durable = QueueDeclareOptions { durable: true, ..Default::default() };
    from.queue_declare("paid".into(), durable, arguments).await.unwrap();
    let durable = || ExchangeDeclareOptions { durable: true, ..Default::default() };
    from.exchange_declare("orders".into(), lapin::ExchangeKind::Topic, durable(), none()).await.unwrap();
    from.queue_bind("paid".into(), "orders".into(), "#".into(), Default::default(), none()).await.unwrap();
    goods::put(&from, "paid", 1..2).await;
    // Of another type, so that each run fails when it has read the message.
    let (_to, to) = rabbit::channel(&home.uri()).await;
    to.exchange_declare(CARRIER.into(), lapin::ExchangeKind::Direct, durable(), none()).await.unwrap();
    let import = Import::new(&rabbit, &home);
    let said = [(); 3].map(|()| import.fails(&[]));
    assert!(said[0].contains(CARRIER) && said[2].contains("drops after 2"), "{said:?}");
    to.exchange_delete(CARRIER.into(), Default::default()).await.unwrap();
    import.succeeds(&["--despite-delivery-limit"]);
    goods::take(&home.uri(), "paid", 1..2).await;
}

/// A move of these messages of `paid`, which was stopped as it began to publish them. The first number has to be odd.
async fn stopped_as_it_publishes(rabbit: &Rabbit, home: &Home, numbers: std::ops::Range<u64>) -> Import {
    let (_from, from) = rabbit.channel().await;
    goods::declare(&from, "paid", "classic").await;
    goods::put(&from, "paid", numbers).await;
    // Of another type, so that the run fails as it begins to publish.
    let (_to, to) = rabbit::channel(&home.uri()).await;
    let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
    to.exchange_declare(CARRIER.into(), lapin::ExchangeKind::Direct, durable, FieldTable::default()).await.unwrap();
    let import = Import::new(rabbit, home);
    import.fails(&[]);
    assert_eq!(import.reached().stage, "publishing");
    to.exchange_delete(CARRIER.into(), Default::default()).await.unwrap();
    import
}

#[tokio::test]
async fn what_a_program_may_have_taken_of_the_first_window_is_counted() {
    // As FerryMQ is where all three were stored and taken; and where two were stored, and the first was taken.
    for (virtual_host, there, doubled) in [("taken", 0..0, 3), ("partly", 2..3, 2)] {
        let (rabbit, home) = (Rabbit::with(virtual_host), Home::with(&small_shop()));
        let _dev = home.start();
        let import = stopped_as_it_publishes(&rabbit, &home, 1..4).await;
        goods::wait_for(&rabbit.uri(), "paid", 3).await;
        let (_to, to) = rabbit::channel(&home.uri()).await;
        goods::put(&to, "paid", there).await;
        let end = import.succeeds(&[]);
        assert!(end.contains(&format!("up to {doubled} messages may be there twice")), "{end}");
    }
}

#[tokio::test]
async fn what_was_stored_before_a_stop_and_is_held_by_a_program_of_rabbitmq_is_counted() {
    let (rabbit, home) = (Rabbit::with("withheld"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_to, to) = rabbit::channel(&home.uri()).await;
    let (_from, from) = rabbit.channel().await;
    goods::declare(&from, "paid", "classic").await;
    Import::new(&rabbit, &home).succeeds(&["--definitions-only"]);
    // Of the first window to an empty queue all is counted anyway.
    goods::put(&to, "paid", 0..1).await;
    let import = stopped_as_it_publishes(&rabbit, &home, 1..3).await;
    goods::wait_for(&rabbit.uri(), "paid", 2).await;
    // As where one of the two was stored.
    goods::put(&to, "paid", 2..3).await;
    for _ in 0..2 {
        assert!(from.basic_get("paid".into(), Default::default()).await.unwrap().is_some());
    }
    import.end(&["--patience", "3"]);
    from.close(200, "given back".into()).await.unwrap();
    goods::wait_for(&rabbit.uri(), "paid", 2).await;
    let end = import.succeeds(&[]);
    assert_eq!(goods::count(&home.uri(), "paid").await, 4, "{end}");
    assert!(end.contains("up to 1 messages may be there twice"), "{end}");
}

#[tokio::test]
async fn what_a_program_publishes_to_ferrymq_after_a_stop_is_not_taken_for_moved() {
    let (rabbit, home) = (Rabbit::with("alike"), Home::with(&small_shop()));
    let _dev = home.start();
    let import = stopped_as_it_publishes(&rabbit, &home, 1..2).await;
    let (_to, to) = rabbit::channel(&home.uri()).await;
    // Another message, which is the same in every byte.
    goods::put(&to, "paid", 1..2).await;
    let end = import.succeeds(&[]);
    assert_eq!(goods::count(&home.uri(), "paid").await, 2, "{end}");
    assert!(!end.contains("twice"), "{end}");
}

#[tokio::test]
async fn a_queue_that_is_too_deep_to_be_read_in_ferrymq_is_moved_after_a_stop_and_is_not_verified() {
    // An address may have one delivery unsettled for each 2 KiB of that, and some 2,000 more.
    const DEEP: u32 = 72_000;
    let shop = small_shop().replace("replicas: 1", "replicas: 1, config: {memoryHighWater: 128Mi}");
    let (rabbit, home) = (Rabbit::with("deep"), Home::with(&shop));
    let _dev = home.start();
    let (_from, from) = rabbit.channel().await;
    for queue in ["paid", "sent"] {
        goods::declare(&from, queue, "classic").await;
    }
    goods::put(&from, "sent", 0..5).await;
    Import::new(&rabbit, &home).succeeds(&["--definitions-only"]);
    let (_to, to) = rabbit::channel(&home.uri()).await;
    goods::put(&to, "paid", 0..u64::from(DEEP)).await;
    let import = stopped_as_it_publishes(&rabbit, &home, 1..4).await;
    goods::wait_for(&rabbit.uri(), "paid", 3).await;
    // As where one of the three was stored.
    goods::put(&to, "paid", 2..3).await;
    let output = import.end(&["--verify", "--patience", "3"]);
    let (end, said) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(said.contains("could not be read beyond its first"), "{end}{said}");
    for part in ["paid: up to 3 messages may be there twice", "paid: NOT verified: it could not be read to its end"] {
        assert!(end.contains(part), "{part}: {end}{said}");
    }
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(row(&end, "sent"), ["5", "5", "0", "0", "5", "yes"], "{end}");
    goods::wait_for(&home.uri(), "paid", DEEP + 4).await;
}

#[tokio::test]
async fn what_comes_meanwhile_is_left_for_the_next_run() {
    let (rabbit, home) = (Rabbit::with("again"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "classic").await;
    goods::put(&channel, "paid", 0..100).await;
    let import = Import::new(&rabbit, &home);
    assert_eq!(row(&import.succeeds(&["--verify"]), "paid"), ["100", "100", "0", "0", "100", "yes"]);
    goods::put(&channel, "paid", 100..150).await;
    assert_eq!(row(&import.succeeds(&["--verify"]), "paid"), ["100", "150", "0", "0", "150", "yes"]);
    goods::take(&home.uri(), "paid", 0..150).await;
    // What is no longer there is missed.
    let output = import.end(&["--verify"]);
    let end = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.code() == Some(1) && end.contains("FerryMQ has 0 messages of it, and not 150"), "{end}");
}

#[tokio::test]
async fn a_copy_that_is_run_again_copies_what_has_come_and_says_what_is_gone() {
    let (rabbit, home) = (Rabbit::with("more"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "classic").await;
    goods::put(&channel, "paid", 0..100).await;
    let import = Import::new(&rabbit, &home);
    import.succeeds(&["--copy"]);
    goods::put(&channel, "paid", 100..150).await;
    assert_eq!(row(&import.succeeds(&["--copy", "--verify"]), "paid"), ["100", "150", "150", "0", "150", "yes"]);
    goods::take(&home.uri(), "paid", 0..150).await;
    let end = import.succeeds(&["--copy"]);
    assert!(end.contains("FerryMQ has 0 messages and not 150"), "{end}");
}

#[tokio::test]
async fn a_move_does_not_end_well_while_a_consumer_of_rabbitmq_may_hold_messages() {
    let (rabbit, home) = (Rabbit::with("held"), Home::with(&small_shop()));
    let _dev = home.start();
    let (connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "classic").await;
    goods::put(&channel, "paid", 0..10).await;
    channel.basic_qos(3, Default::default()).await.unwrap();
    let _hangs =
        channel.basic_consume("paid".into(), "".into(), Default::default(), FieldTable::default()).await.unwrap();
    goods::wait_for(&rabbit.uri(), "paid", 7).await;
    let import = Import::new(&rabbit, &home);
    let output = import.end(&[]);
    let end = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.code() == Some(1) && end.contains("it has 1 consumers in RabbitMQ"), "{end}");
    connection.close(200, "done".into()).await.unwrap();
    goods::wait_for(&rabbit.uri(), "paid", 3).await;
    assert_eq!(row(&import.succeeds(&["--verify"]), "paid"), ["7", "10", "0", "0", "10", "yes"]);
}

#[tokio::test]
async fn neither_a_copy_nor_a_move_ends_well_while_a_program_that_is_no_consumer_holds_messages() {
    let (rabbit, home) = (Rabbit::with("got"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "classic").await;
    goods::put(&channel, "paid", 0..10).await;
    let held = channel.basic_get("paid".into(), Default::default()).await.unwrap();
    assert!(held.is_some());
    for more in [["--patience", "3", "--copy"], ["--patience", "3", "--verify"]] {
        let output = Import::new(&rabbit, &home).end(&more);
        let end = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.code() == Some(1) && end.contains("has 1 messages more than LEFT"), "{end}");
    }
}

#[tokio::test]
async fn a_quorum_queue_without_a_leader_is_not_taken_for_empty() {
    let (rabbit, home) = (Rabbit::with("leaderless"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "quorum").await;
    goods::put(&channel, "paid", 0..10).await;
    rabbit.wait_for_total(10);
    let import = |counts: u64| {
        let wire = Wire::leaderless(&rabbit.uri(), counts);
        Import::new(&rabbit, &home).from(&wire.uri(&rabbit.uri()))
    };
    let said = import(u64::MAX).fails(&["--patience", "3"]);
    assert!(said.contains("did not count the messages of queue 'paid'"), "{said}");
    let end = import(1).succeeds(&["--copy", "--verify"]);
    assert_eq!(row(&end, "paid"), ["10", "10", "10", "0", "10", "yes"], "{end}");
}

#[tokio::test]
async fn a_copy_that_goes_on_does_not_take_messages_that_come_late_for_a_changed_queue() {
    let (rabbit, home) = (Rabbit::with("lagging"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "classic").await;
    goods::put(&channel, "paid", 0..10).await;
    let wire = Wire::lagging(&rabbit.uri());
    let import = Import::new(&rabbit, &home).from(&wire.uri(&rabbit.uri()));
    // The second time all of them are on their way, and none is counted as ready.
    for _ in 0..2 {
        let end = import.succeeds(&["--copy", "--verify"]);
        assert_eq!(row(&end, "paid"), ["10", "10", "10", "0", "10", "yes"], "{end}");
    }
}

#[tokio::test]
async fn a_move_does_not_end_well_where_a_queue_that_was_moved_gets_more_while_another_is() {
    let (rabbit, home) = (Rabbit::with("refilled"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "billed", "classic").await;
    // The import gets nothing of the second queue, and waits, as long as another consumer is its single active one.
    let mut arguments = FieldTable::default();
    arguments.insert("x-single-active-consumer".into(), AMQPValue::Boolean(true));
    let durable = QueueDeclareOptions { durable: true, ..Default::default() };
    channel.queue_declare("paid".into(), durable, arguments).await.unwrap();
    channel
        .queue_bind("paid".into(), "orders".into(), "paid.#".into(), Default::default(), FieldTable::default())
        .await
        .unwrap();
    goods::put(&channel, "paid", 0..2).await;
    channel.basic_qos(1, Default::default()).await.unwrap();
    let _active =
        channel.basic_consume("paid".into(), "active".into(), Default::default(), FieldTable::default()).await.unwrap();
    goods::wait_for(&rabbit.uri(), "paid", 1).await;
    let import = Import::new(&rabbit, &home);
    let mut running = import.start(&[]);
    // Queues are moved in the order of their names.
    assert!(import.wait_for_queues(&mut running, 2), "it ended before the second queue was begun");
    goods::put(&channel, "billed", 0..3).await;
    channel.basic_cancel("active".into(), Default::default()).await.unwrap();
    // No move ends well while it holds that one.
    channel.basic_ack(1, Default::default()).await.unwrap();
    let output = running.ended();
    let end = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.code() == Some(1) && end.contains("billed: 3 messages came while"), "{end}");
    import.succeeds(&[]);
    goods::take(&home.uri(), "billed", 0..3).await;
}

/// An import of thirty messages of the classic queue `paid`; behind its first slice RabbitMQ gets these frames.
async fn interrupted(rabbit: &Rabbit, home: &Home, frames: Vec<wire::Frame>) -> Import {
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "classic").await;
    goods::put(&channel, "paid", 0..30).await;
    let wire = Wire::interjecting(&rabbit.uri(), frames);
    Import::new(rabbit, home).from(&wire.uri(&rabbit.uri()))
}

/// As a mirrored classic queue of RabbitMQ 3 does when its leader changes.
#[tokio::test]
async fn a_copy_fails_where_rabbitmq_takes_back_what_it_holds_and_hands_that_out_again() {
    let (rabbit, home) = (Rabbit::with("requeued"), Home::with(&small_shop()));
    let _dev = home.start();
    let import = interrupted(&rabbit, &home, wire::requeue(10)).await;
    let said = import.fails(&["--copy", "--verify", "--window", "10"]);
    assert!(said.contains("took back messages of queue 'paid'") && said.contains("copy it anew"), "{said}");
    assert!(said.contains("To empty it loses"), "{said}");
    let (_, advice) = said.split_once("copy it anew, delete ").unwrap();
    std::fs::remove_file(advice.split_once(" and run ").unwrap().0).unwrap();
    assert_eq!(import.reached().queues, 0);
}

#[tokio::test]
async fn a_window_that_rabbitmq_takes_back_from_a_move_and_hands_out_again_is_counted() {
    let (rabbit, home) = (Rabbit::with("retaken"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "classic").await;
    goods::put(&channel, "paid", 0..30).await;
    let wire = Wire::taking_back(&rabbit.uri());
    let output = Import::new(&rabbit, &home).from(&wire.uri(&rabbit.uri())).end(&["--window", "10"]);
    let end = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.code() == Some(1) && end.contains("up to 10 messages may be there twice"), "{end}");
}

#[tokio::test]
async fn a_last_window_that_rabbitmq_takes_back_is_counted_by_the_run_that_moves_it_again() {
    let (rabbit, home) = (Rabbit::with("forgotten"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "classic").await;
    goods::put(&channel, "paid", 0..10).await;
    let wire = Wire::taking_back(&rabbit.uri());
    let import = Import::new(&rabbit, &home).from(&wire.uri(&rabbit.uri()));
    import.end(&["--window", "10"]);
    goods::wait_for(&rabbit.uri(), "paid", 10).await;
    let output = import.end(&["--window", "10"]);
    let end = String::from_utf8_lossy(&output.stdout);
    assert!(end.contains("up to 10 messages may be there twice, as RabbitMQ had handed them out before"), "{end}");
}

#[tokio::test]
async fn what_comes_during_a_copy_is_not_taken_for_something_that_rabbitmq_took_back() {
    let (rabbit, home) = (Rabbit::with("grown"), Home::with(&small_shop()));
    let _dev = home.start();
    let import = interrupted(&rabbit, &home, wire::publish("paid")).await;
    let output = import.end(&["--copy", "--verify", "--window", "10"]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!said.contains("took back"), "{said}");
    assert_eq!(row(&told(&output), "paid"), ["30", "30", "31", "0", "30", "yes"]);
}

#[tokio::test]
async fn a_message_that_cannot_be_read_is_told_and_holds_up_no_other_queue() {
    let (rabbit, home) = (Rabbit::with("binary"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    for queue in ["sent", "shipped"] {
        goods::declare(&channel, queue, "classic").await;
        goods::put(&channel, queue, 0..5).await;
    }
    let import = interrupted(&rabbit, &home, wire::publish_binary("sent")).await;
    for (more, left) in [(&["--window", "10"][..], 6), (&["--window", "1"][..], 1)] {
        let output = import.end(more);
        let (end, said) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(end.contains("queue 'sent' in RabbitMQ has a message that import cannot read"), "{end}{said}");
        assert_eq!(output.status.code(), Some(1));
        assert_eq!(goods::count(&home.uri(), "shipped").await, 5);
        goods::wait_for(&rabbit.uri(), "sent", left).await;
    }
    goods::take(&home.uri(), "sent", 0..5).await;
}

#[tokio::test]
async fn a_move_does_not_end_well_where_a_queue_is_declared_and_filled_meanwhile() {
    let (rabbit, home) = (Rabbit::with("declared"), Home::with(&small_shop()));
    let _dev = home.start();
    let frames = [
        wire::declare("newcomer", false),
        wire::publish("newcomer"),
        wire::declare("unfilled", false),
        wire::declare("fleeting", true),
        wire::publish("fleeting"),
    ];
    let import = interrupted(&rabbit, &home, frames.concat()).await;
    let output = import.end(&["--window", "10"]);
    let end = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.code() == Some(1) && end.contains("newcomer"), "{end}");
    assert!(!end.contains("unfilled") && !end.contains("fleeting"), "{end}");
    import.succeeds(&[]);
    assert_eq!(goods::count(&home.uri(), "newcomer").await, 1);
}

#[tokio::test]
async fn definitions_are_made_and_what_is_not_there_is_said() {
    let (rabbit, home) = (Rabbit::with("defined"), Home::with(&small_shop()));
    let _dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "quorum").await;
    let durable = QueueDeclareOptions { durable: true, ..Default::default() };
    let mut arguments = FieldTable::default();
    arguments.insert("x-message-ttl".into(), AMQPValue::LongInt(60_000));
    channel.queue_declare("short".into(), durable, arguments).await.unwrap();
    let headers = ExchangeDeclareOptions { durable: true, ..Default::default() };
    let kind = lapin::ExchangeKind::Headers;
    channel.exchange_declare("by-header".into(), kind, headers, FieldTable::default()).await.unwrap();
    rabbit.confine();
    let import = Import::new(&rabbit, &home);
    for more in ["--dry-run", "--definitions-only"] {
        let told = import.succeeds(&[more]);
        for part in [
            "binding   orders -> paid  'paid.#'",
            "classic x-message-ttl=60000",
            "exchange  by-header       headers",
            "write a User with `permissions: [{configure: '.*', write: '.*', read: '.*'}]`",
            "`topicPermissions: [{exchange: 'amq.topic', write: '^a', read: '^b'}]`",
        ] {
            assert!(told.contains(part), "{part}: {told}");
        }
    }
    // What a publisher sends to the exchange arrives as it did.
    let (_connection, channel) = rabbit::channel(&home.uri()).await;
    goods::put(&channel, "paid", 0..10).await;
    assert_eq!(goods::count(&home.uri(), "paid").await, 10);
}

#[tokio::test]
async fn what_is_wrong_is_said_and_nothing_is_moved() {
    let (rabbit, home) = (Rabbit::with("wrong"), Home::with(&small_shop()));
    let dev = home.start();
    let (_connection, channel) = rabbit.channel().await;
    goods::declare(&channel, "paid", "classic").await;
    goods::put(&channel, "paid", 0..10).await;
    let import = || Import::new(&rabbit, &home);
    let said = import().from(&rabbit.uri().replace("guest:guest", "guest:secret")).fails(&[]);
    assert!(said.contains("does not let in user 'guest'") && !said.contains("secret"), "{said}");
    let said = import().from(&rabbit.uri().replace("/wrong", "/none")).fails(&[]);
    assert!(said.contains("the virtual host of --from is not there"), "{said}");
    let said = import().from("amqp://guest:guest@127.0.0.1:1/wrong").fails(&[]);
    assert!(said.contains("RabbitMQ was lost: 127.0.0.1:1 cannot be reached"), "{said}");
    let said = import().fails(&["--queue", "lost"]);
    assert!(said.contains("RabbitMQ has no queue 'lost'"), "{said}");
    let said = import().managed_at("http://127.0.0.1:1").fails(&[]);
    assert!(said.contains("management API at http://127.0.0.1:1: cannot be reached"), "{said}");
    {
        let (_connection, channel) = rabbit::channel(&home.uri()).await;
        let passing = QueueDeclareOptions::default();
        channel.queue_declare("paid".into(), passing, FieldTable::default()).await.unwrap();
        let said = import().fails(&[]);
        assert!(said.contains("FerryMQ refuses queue 'paid'") && said.contains("inequivalent arg 'durable'"), "{said}");
    }
    dev.stop();
    let said = import().fails(&[]);
    assert!(said.contains("FerryMQ was lost") && said.contains("cannot be reached"), "{said}");
    assert_eq!(goods::count(&rabbit.uri(), "paid").await, 10);
}
