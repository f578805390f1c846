//! `cargo xtask test`: runs the tests, shows again what they measured, and closes with a plain count.
//!
//! Where all of them ran, they fail as well where that took much longer than was recorded (`seconds.rs`).

mod backups;
mod clients;
mod fuzz;
mod import;
mod kubernetes;
mod seconds;
mod siege;
mod tally;
mod unit;

use std::{collections::BTreeMap, process::Command, thread, time::Instant};

use self::tally::Tally;
use crate::command::{self, command};
use crate::fuzz::Fuzzer;
use crate::image::binary;
use crate::project::Project;

/// Names the tests that `cargo test` does not run by itself. Beside `--tests` or `--all-targets` cargo passes over them.
pub(crate) const NEEDING: [&str; 8] =
    ["--test", "clients", "--test", "siege", "--test", "import", "--test", "kubernetes"];

/// The tests of whole brokers mostly wait, for elections and for timers: two at a time leave two cores idle for most of the
/// time. So many run at a time where there are fewer cores; with more, their deadlines would have too little room.
const WAITING_AT_A_TIME: usize = 4;

/// Which tests to run.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// One kind of tests; all of them where none is said
    #[arg(value_enum)]
    kind: Option<Kind>,
    /// Only the tests whose names contain this
    #[arg(requires = "kind")]
    name: Option<String>,
    /// Record how long all of them run, and why that is
    #[arg(long, value_name = "WHY", conflicts_with = "kind")]
    record: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Kind {
    /// What needs nothing but cargo
    Unit,
    /// Any bytes for everything that reads bytes from outside, some seconds each
    Fuzz,
    /// Unmodified client programs against `ferrymq dev`
    Clients,
    /// A broker with little memory that thousands of clients besiege
    Siege,
    /// Moves from a real RabbitMQ
    Import,
    /// Archives in a real store that speaks S3
    Backups,
    /// Stories on a real Kubernetes
    Kubernetes,
}

/// Ends the process with a failure where a test fails, or one kind of tests cannot be run at all.
///
/// # Errors
///
/// Where times are to be recorded and cannot be yet. What goes wrong with tests is counted.
pub(crate) fn run(project: &Project, options: &Options) -> anyhow::Result<()> {
    if options.record.is_some() {
        seconds::check_warm(project)?;
    }
    if options.kind.is_none() {
        build(project);
    }
    let (mut tally, mut figures) = (Tally::default(), BTreeMap::new());
    for kind in [Kind::Unit, Kind::Fuzz, Kind::Clients, Kind::Siege, Kind::Import, Kind::Backups, Kind::Kubernetes] {
        if options.kind.is_some_and(|asked| asked != kind) {
            continue;
        }
        let (what, started, before) = (format!("{kind:?}").to_lowercase(), Instant::now(), tally.ran);
        println!("test: {what}");
        let name = options.name.as_deref();
        let done = match kind {
            Kind::Unit => unit::run(project, name, &mut tally),
            Kind::Fuzz => fuzz::run(project, name, &mut tally),
            Kind::Clients => clients::run(project, name, &mut tally),
            Kind::Siege => siege::run(project, name, &mut tally),
            Kind::Import => import::run(project, name, &mut tally),
            Kind::Backups => backups::run(project, name, &mut tally),
            Kind::Kubernetes => kubernetes::run(project, name, &mut tally),
        };
        // What could not be run counts as one that failed: silence must not look like success.
        if let Err(error) = done {
            tally.broken(&what, &error);
        }
        let ran = (tally.ran - before).as_secs();
        println!("test: {what} took {} s, of which its tests ran for {ran} s", started.elapsed().as_secs());
        figures.insert(what, ran);
    }
    // One that fails may have ended early, or late.
    if options.kind.is_none()
        && tally.failed == 0
        && let Err(error) = seconds::judge(project, figures, options.record.as_deref())
    {
        tally.broken("time", &error);
    }
    tally.print();
    if tally.failed > 0 {
        // Not by an error, whose message would come after the count.
        std::process::exit(1);
    }
    Ok(())
}

/// Builds the tests of all kinds beforehand: those that need something at once, as each of them alone would leave a core
/// without work for most of the time. So does a large crate, which is why the release binary is built beside the rest: cargo
/// locks the folder of each profile by itself. No test runs meanwhile. What cannot be built is told by its kind.
fn build(project: &Project) {
    let tell = |built: anyhow::Result<()>| {
        if let Err(error) = built {
            println!("test: {error:#}");
        }
    };
    let started = Instant::now();
    thread::scope(|scope| {
        scope.spawn(|| tell(binary::build(project).map(drop)));
        for targets in [&["--tests"][..], &NEEDING] {
            let arguments = ["test", "--quiet", "--locked", "--workspace", "--no-run"];
            tell(command::run(command(&project.root, "cargo", &arguments).args(targets)));
        }
        tell(Fuzzer::build(project).map(drop));
    });
    println!("test: building took {} s", started.elapsed().as_secs());
}

/// The tests of one target, also those that are not run without what they need. The whole workspace is named, as for the unit
/// tests: with other features of its dependencies all of them would be compiled once more.
fn target(project: &Project, name: &str) -> Command {
    let mut tests = tests(project, &["--test", name]);
    tests.arg("--include-ignored");
    tests
}

/// The tests of these targets. What is added are arguments of the harness.
///
/// It prints one line a test, so that a failure is named, and with it how long the test took. Times it tells only to who may
/// use unstable options, by a variable that cargo must not see: it would build everything anew.
fn tests(project: &Project, targets: &[&str]) -> Command {
    let mut tests = command(&project.root, "cargo", &["test", "--quiet", "--locked", "--workspace", "--no-fail-fast"]);
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let runner = format!("target.'cfg(all())'.runner = ['sh', '-c', '{}']", starter(cores));
    tests.args(["--config", &runner]).args(targets);
    tests.args(["--", "--format", "pretty", "-Z", "unstable-options", "--report-time"]);
    tests
}

/// What starts a program of tests, for a shell that has it as `$0`. Cargo gives all of them the same arguments, and only the
/// broker's `cluster` is to have more threads than there are cores. Who sets `RUST_TEST_THREADS` has the last word.
fn starter(cores: usize) -> String {
    let threads = WAITING_AT_A_TIME.min(2 * cores).max(cores);
    let more = format!(r#"export RUST_TEST_THREADS="${{RUST_TEST_THREADS:-{threads}}}""#);
    format!(r#"case "${{0##*/}}" in cluster-*) {more};; esac; exec env RUSTC_BOOTSTRAP=1 "$0" "$@""#)
}

#[cfg(test)]
mod starting {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_the_tests_of_whole_brokers_have_more_threads_than_there_are_cores() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["cluster-1f", "seeds-1f"] {
            symlink("/bin/sh", folder.path().join(name)).unwrap();
        }
        let told = |name: &str, cores: usize| {
            let mut shell = Command::new("sh");
            shell.args(["-c", &starter(cores)]).arg(folder.path().join(name)).env_remove("RUST_TEST_THREADS");
            let output = shell.args(["-c", "echo $RUSTC_BOOTSTRAP $RUST_TEST_THREADS"]).output().unwrap();
            String::from_utf8(output.stdout).unwrap()
        };
        assert_eq!([1, 2, 8].map(|cores| told("cluster-1f", cores)), ["1 2\n", "1 4\n", "1 8\n"]);
        assert_eq!(told("seeds-1f", 2), "1\n");
    }
}
