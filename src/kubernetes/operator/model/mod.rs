//! The operator, simulated: a Kubernetes and brokers in memory, under the operator's own controllers, in tokio's paused time.
//! What a user changes and what goes wrong follows from a seed, and so does all else: a seed is replayed exactly.
//!
//! ```text
//!   schedule.rs: changes, faults ──> world.rs: time, the operator's lives
//!                                       │
//!   controllers ── api_server.rs ── objects.rs <── kubernetes.rs: StatefulSet, scheduler, machines, claims, budget, garbage
//!        │                              │                             │
//!        └───────── admin.rs ────── brokers.rs <──────────────────────┘
//!                                       │
//!                                   judge.rs: what must hold always, and in the end
//! ```
//!
//! `admission.rs` denies what is written, for a while. `events.rs` has events, and keeps what is secret out of them.
//! `flaw.rs` has faults that are put back on purpose, each of which must be noticed. `stories.rs` has schedules that are
//! written down, as seeds seldom come to them.
//!
//! Each seed has a process of its own: libraries count what they did in one, and do otherwise by it.
//! `FERRYMQ_MODEL_SEEDS=1000` tries so many fresh seeds, and one is run again so, with all that happens:
//!
//! ```text
//! FERRYMQ_MODEL_SEED=7 cargo test --package ferrymq-operator --lib model::one_seed -- --ignored --nocapture
//! ```
//!
//! With `FERRYMQ_MODEL_FLAW=ScaleAtOnce` beside it, the operator has that fault.

mod admin;
mod admission;
mod api_server;
mod brokers;
mod events;
mod flaw;
mod judge;
mod kubernetes;
mod objects;
mod schedule;
mod stories;
mod world;

use std::{env, ops::Range, process::Command, sync::Mutex, thread};

use ferrymq_allocator::Allocator;
use ferrymq_testkit::{Progress, first_fresh_seed, follow_seed};

pub(crate) use admin::{answered_by, reached_in_memory};
pub(crate) use flaw::Flaw;
use world::{Blind, World, lock, operate};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

const SEED: &str = "FERRYMQ_MODEL_SEED";
const SEEDS: &str = "FERRYMQ_MODEL_SEEDS";
const BLIND: &str = "FERRYMQ_MODEL_BLIND";
const FLAW: &str = "FERRYMQ_MODEL_FLAW";

/// Within so many seeds a fault that is put back is noticed.
const NOTICED_WITHIN: u64 = 400;

/// What is wrong with an operator on purpose: the variable that says so, and what it says.
type Wrong = (&'static str, String);

fn number(variable: &str) -> Option<u64> {
    env::var(variable).ok().map(|number| number.parse().expect("a number"))
}

#[test]
#[ignore = "is run by the others, for each seed in a process of its own"]
fn one_seed() {
    let seed = number(SEED).expect("the seed");
    let blind = env::var(BLIND).ok();
    let blind = [Blind::Pause, Blind::Cluster, Blind::Mirrors].into_iter().find(|it| blind == Some(format!("{it:?}")));
    let flaw = env::var(FLAW).ok();
    Flaw::set(Flaw::ALL.into_iter().find(|it| flaw == Some(format!("{it:?}"))));
    follow_seed(seed);
    fastrand::seed(seed);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let broken = runtime.block_on(async {
        let world = World::new(seed, blind);
        admin::answer_on_this_thread(&world);
        tokio::select! {
            biased;
            () = schedule::story(&world) => {}
            () = operate(&world) => {}
        }
        lock(&world).judge.broken.clone()
    });
    assert!(broken.is_empty(), "seed {seed}: {}", broken.join("; "));
}

/// Runs a seed; gives whether nothing was broken, and what happened.
fn run(seed: u64, wrong: Option<&Wrong>) -> (bool, String) {
    let mut process = Command::new(env::current_exe().unwrap());
    process.args(["model::one_seed", "--exact", "--ignored", "--nocapture"]).env(SEED, seed.to_string());
    if let Some((variable, value)) = wrong {
        process.env(variable, value);
    }
    let output = process.output().unwrap();
    let said = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
    (output.status.success(), said.concat())
}

/// Runs seeds, several at a time, until one breaks something: that one, and what happened.
fn first_broken(seeds: Range<u64>, wrong: Option<&Wrong>) -> Option<(u64, String)> {
    let progress = Mutex::new(Progress::new(seeds.end - seeds.start));
    let (seeds, broken) = (Mutex::new(seeds), Mutex::new(None));
    let next = || if broken.lock().unwrap().is_none() { seeds.lock().unwrap().next() } else { None };
    let work = || {
        while let Some(seed) = next() {
            let (is_whole, story) = run(seed, wrong);
            if wrong.is_none() {
                progress.lock().unwrap().count(!is_whole);
            }
            if !is_whole {
                broken.lock().unwrap().get_or_insert((seed, story));
            }
        }
    };
    let workers = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..workers).for_each(|_| drop(scope.spawn(work))));
    broken.into_inner().unwrap()
}

fn check(seeds: Range<u64>) {
    if let Some((seed, story)) = first_broken(seeds, None) {
        panic!("{story}\nrun it again with {SEED}={seed}, as src/kubernetes/operator/model/mod.rs says");
    }
}

#[test]
fn whatever_goes_wrong_the_operator_makes_nothing_worse() {
    check(1..4);
}

/// The schedule deletes two clusters with their volumes and forms a third, while a machine with a volume of the first is off.
#[test]
fn a_deleted_volume_that_outlasts_the_next_cluster_is_no_fault_of_the_operator() {
    const SCHEDULE: u64 = 84_197_855_706_623;
    check(SCHEDULE..SCHEDULE + 1);
}

#[test]
fn nor_does_it_with_seeds_that_nobody_has_tried() {
    let first = first_fresh_seed();
    check(first..first + number(SEEDS).unwrap_or(2));
}

#[test]
fn a_seed_is_replayed_exactly() {
    let told =
        |(_, story): (bool, String)| story.lines().filter(|line| line.starts_with(' ')).collect::<Vec<_>>().join("\n");
    assert_eq!(told(run(1, None)), told(run(1, None)));
}

#[test]
fn an_operator_that_does_not_see_what_it_must_is_found_out() {
    for blind in [Blind::Pause, Blind::Cluster, Blind::Mirrors] {
        let wrong = (BLIND, format!("{blind:?}"));
        assert!(first_broken(1..100, Some(&wrong)).is_some(), "nobody notices that it does not see this: {blind:?}");
    }
}

#[test]
fn every_fault_that_is_put_back_is_noticed() {
    for flaw in Flaw::ALL {
        let noticed = first_broken(1..NOTICED_WITHIN, Some(&(FLAW, format!("{flaw:?}"))));
        let Some((seed, story)) = noticed else { panic!("{flaw:?} is not noticed within {NOTICED_WITHIN} seeds") };
        let how = story.lines().find(|line| line.contains("BROKEN")).unwrap_or_default();
        println!("measured: {flaw:?} is noticed with seed {seed}: {}", how.trim());
    }
}
