//! `cargo xtask fuzz`: any bytes for everything that reads bytes from outside, by libFuzzer.
//!
//! The targets are in `src/tools/fuzz`, and one program has them all. What led one of them anywhere new is kept in
//! `$FERRYMQ_CACHE/fuzz/TARGET`, and the next run begins with it.

use std::collections::VecDeque;
use std::io::{self, BufRead as _, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, bail};

use crate::command::{self, command};
use crate::project::Project;

/// Targets that run at a time, each on one core.
const SIDE_BY_SIDE: usize = 2;
/// How often a target says how far it is.
const TOLD_EVERY: Duration = Duration::from_secs(10);
/// Lines before a failure that are shown.
const LINES: usize = 30;

/// What to fuzz, and for how long.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// One target; all of them where none is said
    target: Option<String>,
    /// For how long each of them runs
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Only this input, once: one that failed
    #[arg(long, requires = "target", value_name = "FILE")]
    input: Option<PathBuf>,
}

/// # Errors
///
/// Where there is no such target, or one failed; what was printed says how that input is run again.
pub(crate) fn run(project: &Project, options: &Options) -> anyhow::Result<()> {
    let fuzzer = Fuzzer::build(project)?;
    let mut targets = fuzzer.targets()?;
    if let Some(wanted) = &options.target {
        let all: Vec<String> = targets.iter().map(|(name, holds)| format!("{name}: {holds}")).collect();
        targets.retain(|(name, _)| name == wanted);
        if targets.is_empty() {
            bail!("there is no target {wanted}; there are\n{}", all.join("\n"));
        }
        if let Some(input) = &options.input {
            return command::run(fuzzer.program(wanted).arg(input));
        }
    }
    let mut failed = Vec::new();
    fuzzer.run(targets.into_iter().map(|(name, _)| name), options.seconds, |ended| {
        failed.extend((!ended.held).then_some(ended.target));
    })?;
    if !failed.is_empty() {
        bail!("these targets failed: {}", failed.join(", "));
    }
    Ok(())
}

/// The program of all targets, built.
pub(crate) struct Fuzzer {
    program: PathBuf,
    /// Where inputs are kept.
    folder: PathBuf,
}

/// A target that has run.
pub(crate) struct Ended {
    pub(crate) target: String,
    /// What it says holds did.
    pub(crate) held: bool,
    pub(crate) took: Duration,
}

impl Fuzzer {
    /// The whole workspace is named, as for the tests, with which it shares its dependencies. Its own packages are compiled once
    /// more, by a wrapper that has them say where an input leads.
    ///
    /// # Errors
    ///
    /// Where it cannot be built.
    pub(crate) fn build(project: &Project) -> anyhow::Result<Self> {
        let arguments = ["build", "--quiet", "--locked", "--workspace", "--example", "fuzz"];
        let mut build = command(&project.root, "cargo", &arguments);
        build.env("RUSTC_WORKSPACE_WRAPPER", project.root.join("src/tools/fuzz/rustc-with-coverage"));
        command::run(&mut build)?;
        Ok(Self { program: project.target().join("debug/examples/fuzz"), folder: project.cache.join("fuzz") })
    }

    /// All targets, each with what it holds.
    ///
    /// # Errors
    ///
    /// Where the program cannot be started.
    pub(crate) fn targets(&self) -> anyhow::Result<Vec<(String, String)>> {
        let list = Command::new(&self.program).env_remove("FERRYMQ_FUZZ_TARGET").output();
        let list = list.with_context(|| format!("cannot start {}", self.program.display()))?;
        let lines = String::from_utf8(list.stdout)?;
        let targets = lines.lines().filter_map(|line| line.split_once('\t'));
        Ok(targets.map(|(name, holds)| (name.to_owned(), holds.to_owned())).collect())
    }

    /// Runs these targets for so many seconds each, some side by side, and tells of each that has ended.
    ///
    /// # Errors
    ///
    /// Where one cannot be run at all.
    pub(crate) fn run(
        &self,
        targets: impl Iterator<Item = String> + Send,
        seconds: u64,
        mut ended: impl FnMut(Ended),
    ) -> anyhow::Result<()> {
        let targets = Mutex::new(targets);
        let next = || targets.lock().unwrap_or_else(PoisonError::into_inner).next();
        thread::scope(|scope| {
            let (tell, told) = mpsc::channel();
            for _ in 0..SIDE_BY_SIDE {
                let (tell, next) = (tell.clone(), &next);
                scope.spawn(move || {
                    while let Some(target) = next() {
                        // Nobody listens any more where one could not be run.
                        if tell.send(self.run_one(target, seconds)).is_err() {
                            return;
                        }
                    }
                });
            }
            drop(tell);
            for one in told {
                ended(one?);
            }
            Ok(())
        })
    }

    fn run_one(&self, target: String, seconds: u64) -> anyhow::Result<Ended> {
        let [corpus, failed] = ["", ".failed"].map(|kind| self.folder.join(format!("{target}{kind}")));
        for folder in [&corpus, &failed] {
            fs::create_dir_all(folder).with_context(|| format!("making {}", folder.display()))?;
        }
        let seeds = self.folder.join(format!("{target}.seeds"));
        let mut program = self.program(&target);
        // An input that takes ten seconds, or two gigabytes, failed. Larger ones only take longer to find the same.
        program.args(["-timeout=10", "-rss_limit_mb=2048", "-max_len=4096"]);
        program.arg(format!("-max_total_time={seconds}")).arg(format!("-artifact_prefix={}/", failed.display()));
        program.args([&corpus, &seeds]).env("FERRYMQ_FUZZ_SEEDS", &seeds);
        let began = Instant::now();
        let child = program.stdin(Stdio::null()).stderr(Stdio::piped()).spawn();
        let mut child = child.with_context(|| format!("cannot start {}", command::shown(&program)))?;
        let output = child.stderr.take().context("a child without the output that was asked for")?;
        let last = follow(&target, output)?;
        let held = child.wait()?.success();
        if !held {
            println!("{}", failure(&target, &last));
        }
        Ok(Ended { target, held, took: began.elapsed() })
    }

    /// The program, for one target. It ends with this process.
    fn program(&self, target: &str) -> Command {
        let mut program = command::bound(&self.program).unwrap_or_else(|_| Command::new(&self.program));
        program.env("FERRYMQ_FUZZ_TARGET", target);
        program
    }
}

/// Reads what a target says until it ends, shows some of it, and gives the last lines.
fn follow(target: &str, output: impl Read) -> io::Result<VecDeque<String>> {
    let (mut last, mut told) = (VecDeque::new(), Instant::now());
    for line in BufReader::new(output).split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        // Inputs so far, edges that they went along, and how many there are a second.
        if line.starts_with("Done ") || line.starts_with('#') && told.elapsed() >= TOLD_EVERY {
            println!("fuzz: {target}: {line}");
            told = Instant::now();
        }
        if last.len() == LINES {
            last.pop_front();
        }
        last.push_back(line);
    }
    Ok(last)
}

/// What is said of a target that failed: what it said itself, and how its input is run again.
fn failure(target: &str, last: &VecDeque<String>) -> String {
    let mut text = format!("fuzz: {target} FAILED:\n");
    last.iter().for_each(|line| text.extend(["  ", line, "\n"]));
    let input = last.iter().find_map(|line| Some(line.split_once("Test unit written to ")?.1));
    if let Some(input) = input {
        let name = Path::new(input).file_name().unwrap_or_default().display();
        text.push_str(&format!(
            "to run it again: cargo xtask fuzz {target} --input {input}\nonce it is mended, {name} goes to src/tools/fuzz/failed.rs"
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_sees_a_failure_knows_how_to_run_its_input_again() {
        let said =
            "#7 NEW cov: 3\nthread panicked\nartifact_prefix='/c/'; Test unit written to /c/crash-1f\nBase64: AA==\n";
        let last = follow("links", said.as_bytes()).unwrap();
        assert_eq!(last.len(), 4);
        let told = failure("links", &last);
        assert!(
            told.contains("thread panicked") && told.contains("cargo xtask fuzz links --input /c/crash-1f\n"),
            "{told}"
        );
    }
}
