//! Any bytes for everything that reads bytes from outside: each target of `src/tools/fuzz` is a test, and runs for some seconds.

use std::time::Instant;

use super::tally::Tally;
use crate::fuzz::Fuzzer;
use crate::project::Project;

/// Two run at a time: all of them are done within a minute.
const SECONDS: u64 = 5;

pub(super) fn run(project: &Project, name: Option<&str>, tally: &mut Tally) -> anyhow::Result<()> {
    let fuzzer = Fuzzer::build(project)?;
    let targets = fuzzer.targets()?.into_iter().map(|(target, _)| target);
    let wanted = targets.filter(|target| name.is_none_or(|name| target.contains(name)));
    let (mut passed, mut failed, began) = (0, 0, Instant::now());
    fuzzer.run(wanted, SECONDS, |ended| {
        *(if ended.held { &mut passed } else { &mut failed }) += 1;
        let outcome = if ended.held { "ok" } else { "FAILED" };
        // As Rust's test harness says it.
        let line = format!("test fuzz::{} ... {outcome} <{:.3}s>", ended.target, ended.took.as_secs_f64());
        println!("{line}");
        tally.see(&line);
    })?;
    tally.ran += began.elapsed();
    tally.see(&format!("test result: {passed} passed; {failed} failed;"));
    Ok(())
}
