//! A broker with little memory and few descriptors, besieged by clients of one address, while those of another one go on.
//!
//! | file | what is in it |
//! |---|---|
//! | `broker.rs` | the broker: a process of its own, with limits |
//! | `client.rs` | a client that comes from another address, and says and reads what it is told to |
//! | `crowd.rs` | those who besiege the broker |
//! | `others.rs` | those who go on, and how long that takes them |
//! | `stalls.rs` | when the machine itself stands still, which is not the broker's doing |
//! | `main.rs` | the tests |
//!
//! The siege takes thirty seconds, or as many as `FERRYMQ_SIEGE_SECONDS` says. The binary is the one that was built with the test, or the
//! one that `FERRYMQ_BIN` names: `cargo xtask test siege` builds a release.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test that cannot go on ends so, and says why")]

mod broker;
mod client;
mod crowd;
mod others;
mod stalls;

use std::{
    env,
    time::{Duration, Instant},
};

use broker::{Broker, MEMORY, PATIENCE};
use crowd::Crowd;
use others::Trip;
use stalls::Stalls;
use tokio::{
    net::TcpStream,
    time::{timeout, timeout_at},
};

/// Of a hundred messages, one may take longer than this from its publisher to its consumer.
const SLOWEST: Duration = Duration::from_millis(50);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_another_address_go_on_while_a_broker_is_besieged() {
    let seconds = env::var("FERRYMQ_SIEGE_SECONDS").map_or(30, |seconds| seconds.parse().unwrap());
    // What was written before the test is not to reach the disk during it.
    rustix::fs::syncfs(tempfile::tempfile().unwrap()).unwrap();
    let mut broker = Broker::start().await;
    let crowd = timeout(PATIENCE, Crowd::gather(&broker)).await.expect("all of the crowd get in");
    let until = Instant::now() + Duration::from_secs(seconds);
    let stalls = Stalls::watch(until, SLOWEST);
    let Ok(all) = timeout_at((until + PATIENCE).into(), others::go_on(broker.address, until)).await else {
        panic!("the others are held up; the broker took {} MiB of memory", broker.most_memory() >> 20);
    };
    let stalls = stalls.join().unwrap();
    let judged: Vec<Trip> = all.iter().copied().filter(|trip| !stalls.held_up(trip.due)).collect();
    assert!(judged.len() > all.len() / 2, "the machine stood still for {:?}: nothing can be told", stalls.total());
    let (slow, memory, idle) = (p99(&judged), broker.most_memory(), crowd.idle());
    println!(
        "measured: besieged for {seconds} s: {:.1} ms a message at p99 ({:.1} ms with the {} ms in which the machine stood \
         still), {} MiB of {} MiB of memory, {} idle connections",
        slow.as_secs_f64() * 1000.0,
        p99(&all).as_secs_f64() * 1000.0,
        stalls.total().as_millis(),
        memory >> 20,
        MEMORY >> 20,
        idle.len(),
    );
    broker.check_runs();
    assert!(idle.iter().all(client::Client::is_open), "idle connections were cut");
    assert!(memory < MEMORY, "it took {memory} bytes");
    assert!(slow < SLOWEST, "one message of a hundred took {slow:?} or longer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strangers_get_none_of_the_descriptors_that_are_kept_for_the_disk_and_keep_no_client_out() {
    // Half of them are for clients.
    const DESCRIPTORS: usize = 512;
    // Less than the ten seconds after which strangers are let go anyway.
    const STRANGERS_STAY: Duration = Duration::from_secs(9);
    let mut broker = Broker::start_with_at_most(DESCRIPTORS).await;
    let until = Instant::now() + STRANGERS_STAY;
    let mut strangers = Vec::new();
    for _ in 0..DESCRIPTORS * 3 / 2 {
        strangers.push(TcpStream::connect(broker.address).await.unwrap());
    }
    // Connections are accepted in order: these come behind all strangers.
    let others = others::go_on(broker.address, Instant::now() + Duration::from_secs(1));
    timeout_at(until.into(), others).await.expect("the others get in while the strangers are there");
    broker.check_runs();
    let open = broker.descriptors();
    assert!(open < DESCRIPTORS * 5 / 8, "{open} descriptors of {DESCRIPTORS} are open");
}

#[tokio::test]
async fn a_broker_with_little_memory_on_a_large_machine_has_few_threads_and_no_huge_pages() {
    let broker = Broker::start().await;
    let threads = broker.status("Threads:");
    assert!(threads < 64, "{threads} threads keep memory, and publishers would wait for good after a burst");
    assert_eq!(broker.status("THP_enabled:"), 0);
}

/// One message of a hundred took this long, or longer.
fn p99(trips: &[Trip]) -> Duration {
    let mut took: Vec<Duration> = trips.iter().map(|trip| trip.took).collect();
    took.sort_unstable();
    took[took.len() * 99 / 100]
}
