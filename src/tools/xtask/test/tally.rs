//! What passed, what failed, what was measured.

use std::process::Command;
use std::time::{Duration, Instant};

use crate::command;

/// The sum over all runs.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Tally {
    pub(super) passed: u64,
    pub(super) failed: u64,
    /// How long tests ran.
    pub(super) ran: Duration,
    failures: Vec<String>,
    measured: Vec<String>,
    took: Vec<(Duration, String)>,
    /// The test whose name came last.
    begun: String,
    /// The first lines of each panic, by the name of its thread, which is that of its test.
    panics: Vec<(String, Vec<String>)>,
    /// So many more lines belong to the last panic.
    panicking: usize,
}

/// So many of the slowest tests are named at the end.
const SLOWEST: usize = 10;

/// So many lines of a panic are said again at the end, and so many characters of each.
const PANIC: (usize, usize) = (4, 500);

impl Tally {
    /// Runs a command whose output is that of Rust's test harness, and adds what it says.
    ///
    /// # Errors
    ///
    /// Where it cannot be started.
    pub(super) fn run(&mut self, tests: &mut Command) -> anyhow::Result<()> {
        let (failed, began) = (self.failed, Instant::now());
        let succeeded = command::watch(tests, |line| self.see(line))?;
        self.ran += began.elapsed();
        if !succeeded && self.failed == failed {
            anyhow::bail!("{} ended without saying which test failed", command::shown(tests));
        }
        Ok(())
    }

    /// Takes note of a line of output.
    ///
    /// Of tests that run one at a time the name comes first, then what they print, and how they ended on a line of its own.
    pub(super) fn see(&mut self, line: &str) {
        let begins = line.strip_prefix("test ").and_then(|rest| rest.split_once(" ... "));
        if let Some((name, _)) = begins {
            name.clone_into(&mut self.begun);
        }
        let said = begins.map_or(line, |(_, said)| said);
        self.see_panic(said);
        if let Some(at) = said.find("measured: ") {
            self.measured.push(said[at..].to_owned());
        } else if let Some(result) = said.strip_prefix("test result: ") {
            self.passed += count(result, " passed;");
            self.failed += count(result, " failed;");
        } else {
            let took = time(said);
            // Tests of the documentation say no time.
            if said.starts_with("FAILED") && (begins.is_some() || took.is_some()) {
                self.failures.push(self.begun.clone());
            }
            self.took.extend(took.map(|took| (took, self.begun.clone())));
        }
    }

    /// Keeps the beginning of a panic: the end of a long output is often all that is left of it.
    fn see_panic(&mut self, said: &str) {
        let begins = said.strip_prefix("thread '").filter(|_| said.contains(" panicked at "));
        if let Some((thread, _)) = begins.and_then(|rest| rest.split_once('\'')) {
            self.panics.push((thread.to_owned(), Vec::new()));
            self.panicking = PANIC.0;
        } else if said.is_empty() || said.starts_with("note: run with") {
            self.panicking = 0;
        }
        if let Some((_, lines)) = self.panics.last_mut().filter(|_| self.panicking > 0) {
            lines.push(said.chars().take(PANIC.1).collect());
            self.panicking -= 1;
        }
    }

    /// Where and why a test panicked.
    fn why(&self, test: &str) -> &[String] {
        self.panics.iter().find(|(thread, _)| thread == test).map_or(&[], |(_, lines)| lines)
    }

    /// A whole kind of tests that could not be run.
    pub(super) fn broken(&mut self, what: &str, error: &anyhow::Error) {
        self.failed += 1;
        self.failures.push(format!("{what}: {error:#}"));
    }

    /// Prints the sum; its last line is the count, alone.
    pub(super) fn print(&self) {
        for line in &self.measured {
            println!("{line}");
        }
        let mut slowest: Vec<_> = self.took.iter().collect();
        slowest.sort_by(|one, other| other.cmp(one));
        for (took, name) in slowest.into_iter().take(SLOWEST) {
            println!("slow: {:.1} s: {name}", took.as_secs_f64());
        }
        for name in &self.failures {
            println!("failed: {name}");
            self.why(name).iter().for_each(|line| println!("    {line}"));
        }
        println!("{} passed, {} failed", self.passed, self.failed);
    }
}

/// How long a test took, as in "ok <0.012s>"; nothing where a line says anything else.
fn time(said: &str) -> Option<Duration> {
    let seconds = said.strip_prefix("ok <").or_else(|| said.strip_prefix("FAILED <"))?;
    Duration::try_from_secs_f64(seconds.strip_suffix("s>")?.parse().ok()?).ok()
}

/// The number before `what`, as in "3 passed;".
fn count(result: &str, what: &str) -> u64 {
    let before = result.split(what).next().unwrap_or_default();
    before.rsplit(' ').next().and_then(|number| number.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_of_several_runs_are_summed() {
        let mut tally = Tally::default();
        for line in [
            "test a::b ... ok <0.250s>",
            "test a::c ... FAILED <2.000s>",
            "test result: FAILED. 1 passed; 1 failed; 0 ignored; 0 measured; 2 filtered out; finished in 0.00s",
            "measured: time from apply to ready: 9 s",
            "test result: ok. 12 passed; 0 failed; 3 ignored; 0 measured; 0 filtered out; finished in 1.00s",
        ] {
            tally.see(line);
        }
        let expected = Tally {
            passed: 13,
            failed: 1,
            ran: Duration::ZERO,
            failures: vec!["a::c".to_owned()],
            measured: vec!["measured: time from apply to ready: 9 s".to_owned()],
            took: vec![(Duration::from_millis(250), "a::b".to_owned()), (Duration::from_secs(2), "a::c".to_owned())],
            begun: "a::c".to_owned(),
            ..Tally::default()
        };
        assert_eq!(tally, expected);
    }

    #[test]
    fn of_tests_that_run_one_at_a_time_it_is_known_as_well_how_they_ended() {
        let mut tally = Tally::default();
        for line in [
            "test a::b ... measured: 3 s",
            "FAILED is what a program may print, too",
            "ok <12.500s>",
            "test a::c ... ",
            "FAILED <1.000s>",
        ] {
            tally.see(line);
        }
        assert_eq!((tally.measured, tally.failures), (vec!["measured: 3 s".to_owned()], vec!["a::c".to_owned()]));
        let took = [(Duration::from_millis(12_500), "a::b".to_owned()), (Duration::from_secs(1), "a::c".to_owned())];
        assert_eq!(tally.took, took);
    }

    #[test]
    fn why_a_test_failed_is_kept_also_where_it_says_so_on_standard_error() {
        let output = "echo 'test a::b ... '; echo \"thread 'a::b' (7) panicked at a.rs:1:2:\" >&2; echo '21 ms' >&2; echo; \
                      echo more; echo 'FAILED <1.000s>'";
        let mut tally = Tally::default();
        tally.run(Command::new("sh").args(["-c", output])).unwrap();
        assert_eq!(tally.why("a::b"), ["thread 'a::b' (7) panicked at a.rs:1:2:", "21 ms"]);
        assert!(tally.why("a::c").is_empty());
    }

    #[test]
    fn a_run_that_fails_without_a_failed_test_is_an_error() {
        let mut tally = Tally::default();
        assert!(tally.run(&mut Command::new("false")).is_err());
    }
}
