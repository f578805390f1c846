//! Whole clusters under faults, by seeds; and promises that are broken on purpose, each of which must be noticed.

#![allow(clippy::unwrap_used, reason = "a test fails where something is not as it should be")]

use std::process::{Command, Output};

use ferrymq_simulation::{Flaw, RULES_CHANGE_FROM, has_tokens};
use ferrymq_testkit::first_fresh_seed;

/// Seeds that every run goes through.
const FIXED: u32 = 120;
/// Further seeds with tokens. The rules of queues change in about half of them.
const CHANGING: u32 = 16;
/// Seeds that nobody went through before.
const FRESH: u32 = 60;
/// Within so many seeds a broken promise is noticed.
const NOTICED_WITHIN: u32 = 400;

fn simulate(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_ferrymq-simulate")).args(arguments).output().unwrap()
}

fn printed(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[test]
fn a_seed_is_the_same_story_every_time() {
    for seed in [4, (5..u64::MAX).find(|seed| has_tokens(*seed, None)).unwrap()] {
        let [first, second] = [(); 2].map(|()| simulate(&["--seed", &seed.to_string(), "--json"]));
        assert!(first.stdout == second.stdout, "{}\n{}", printed(&first), printed(&second));
    }
}

#[test]
fn every_promise_is_kept_whatever_fails() {
    let output = simulate(&["--seeds", &FIXED.to_string()]);
    assert!(output.status.success(), "{}", printed(&output));
    let text = printed(&output);
    println!("{text}");
    let stand_ins = text.lines().find_map(|line| line.strip_prefix("stand-ins for bases in archives: "));
    assert!(stand_ins.is_some_and(|count| count != "0"), "no log outran its base: {text}");
    let tokens: Vec<&str> = text.lines().filter(|line| line.starts_with("tokens, ")).collect();
    assert!(!tokens.is_empty() && !tokens.iter().any(|line| line.ends_with(": 0")), "tokens missed a way: {text}");
}

#[test]
fn every_token_is_accounted_for_though_rules_change_and_the_dead_letter_queue_is_full() {
    let output = simulate(&["--tokens", "--seeds", &CHANGING.to_string(), "--first", &RULES_CHANGE_FROM.to_string()]);
    let text = printed(&output);
    assert!(output.status.success(), "{text}");
    for figure in ["tokens, policies set: ", "tokens, dead letters that waited for room: "] {
        let count = text.lines().find_map(|line| line.strip_prefix(figure));
        assert!(count.is_some_and(|count| count != "0"), "{figure}none: {text}");
    }
}

#[test]
fn every_promise_is_kept_in_stories_that_nobody_knows() {
    let first = first_fresh_seed();
    let output = simulate(&["--seeds", &FRESH.to_string(), "--first", &first.to_string()]);
    assert!(output.status.success(), "{}", printed(&output));
    println!("measured: {FRESH} fresh seeds, from {first} on: every promise kept");
}

#[test]
fn every_promise_that_is_broken_on_purpose_is_noticed() {
    for flaw in Flaw::ALL {
        let output = simulate(&["--seeds", &NOTICED_WITHIN.to_string(), "--flaw", flaw.name()]);
        let text = printed(&output);
        // A seed that does not come to its end has noticed nothing.
        let how = text.lines().find(|line| line.starts_with("seed ") && line.contains(" failed: ")).unwrap_or_default();
        assert!(!how.is_empty(), "{} was not noticed within {NOTICED_WITHIN} seeds: {text}", flaw.name());
        println!("measured: {}: {how}", flaw.name());
    }
}
