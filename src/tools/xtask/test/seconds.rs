//! How long the tests run, beside how long they ran when that was recorded: `tests/seconds.txt`.
//!
//! What is built for them, or started, is not counted: it depends on the change. Nor is the first run on a machine compared,
//! which installs client programs as it goes.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::thread::available_parallelism;

use anyhow::{Context as _, bail};

use crate::project::Project;

const FILE: &str = "tests/seconds.txt";

const HEAD: &str = "\
# For how many seconds each kind of tests runs, on a machine with so many cores. Where all of them together run for a third
# longer, `cargo xtask test` fails, until somebody says why: `cargo xtask test --record WHY` writes this file.
";

/// What was recorded, or is to be.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Record {
    /// Cores of the machine: others are not compared.
    cores: usize,
    /// Why it takes that long.
    why: String,
    /// By kind of tests.
    seconds: BTreeMap<String, u64>,
}

/// # Errors
///
/// Where not all tests have run on this machine yet, whose times would be recorded.
pub(super) fn check_warm(project: &Project) -> anyhow::Result<()> {
    if !stamp(project).exists() {
        bail!("the first run of all tests on a machine installs what they need: run them once, and then record");
    }
    Ok(())
}

/// Compares how long each kind of tests ran with what is recorded; records it, where somebody says why.
///
/// # Errors
///
/// Where all of them together ran for a third longer, and nobody says why; or where a file cannot be read or written.
pub(super) fn judge(project: &Project, seconds: BTreeMap<String, u64>, why: Option<&str>) -> anyhow::Result<()> {
    let is_first = !stamp(project).exists();
    fs::write(stamp(project), "").context("noting in the cache that all tests ran")?;
    let file = project.root.join(FILE);
    let now = Record { cores: available_parallelism()?.get(), why: why.unwrap_or_default().to_owned(), seconds };
    if why.is_some() {
        return fs::write(&file, now.text()).with_context(|| format!("writing {FILE}"));
    }
    let text = fs::read_to_string(&file).with_context(|| format!("reading {FILE}"))?;
    let before = Record::read(&text).with_context(|| format!("{FILE} is not as it was written"))?;
    match before.filter(|before| !is_first && before.cores == now.cores).and_then(|before| before.complaint(&now)) {
        Some(complaint) => bail!(complaint),
        None => Ok(()),
    }
}

/// It is there where all tests have run on this machine.
fn stamp(project: &Project) -> PathBuf {
    project.cache.join("tested")
}

impl Record {
    /// What a file has; nothing where nothing was recorded yet.
    fn read(text: &str) -> anyhow::Result<Option<Self>> {
        let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
        let fields = lines.map(|line| line.split_once(": ").with_context(|| format!("`{line}` has no value")));
        let mut fields = fields.collect::<anyhow::Result<BTreeMap<&str, &str>>>()?;
        if fields.is_empty() {
            return Ok(None);
        }
        let cores = fields.remove("cores").context("it does not say how many cores there were")?.parse()?;
        let why = fields.remove("why").context("it does not say why")?.to_owned();
        let seconds = fields.into_iter().map(|(kind, seconds)| anyhow::Ok((kind.to_owned(), seconds.parse()?)));
        Ok(Some(Self { cores, why, seconds: seconds.collect::<anyhow::Result<_>>()? }))
    }

    fn text(&self) -> String {
        let seconds: String = self.seconds.iter().map(|(kind, seconds)| format!("{kind}: {seconds}\n")).collect();
        format!("{HEAD}cores: {}\nwhy: {}\n{seconds}", self.cores, self.why.replace('\n', " "))
    }

    /// What is to be said where a run took too long beside this one.
    fn complaint(&self, now: &Self) -> Option<String> {
        let sum = |record: &Self| record.seconds.values().sum::<u64>();
        let (before, took) = (sum(self), sum(now));
        let more: Vec<String> = now
            .seconds
            .iter()
            .map(|(kind, seconds)| (kind, seconds, self.seconds.get(kind).copied().unwrap_or(0)))
            .filter(|(_, seconds, before)| *seconds > before)
            .map(|(kind, seconds, before)| format!("{kind} {seconds} s, not {before}"))
            .collect();
        (3 * took > 4 * before).then(|| {
            format!(
                "the tests ran for {took} s, a third longer than the {before} s of {FILE}: {}; mend that, or say why by \
                 `cargo xtask test --record WHY`",
                more.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(unit: u64, kubernetes: u64) -> Record {
        let seconds = BTreeMap::from([("unit".to_owned(), unit), ("kubernetes".to_owned(), kubernetes)]);
        Record { cores: 2, why: "a story more: of TLS".to_owned(), seconds }
    }

    #[test]
    fn what_is_recorded_is_read_again() {
        assert_eq!(Record::read(&record(300, 900).text()).unwrap(), Some(record(300, 900)));
        assert_eq!(Record::read(HEAD).unwrap(), None);
        for wrong in ["unit: 300\n", "cores: 2\nwhy: so\nunit: long\n", "cores 2\n"] {
            assert!(Record::read(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_a_run_that_took_a_third_longer_is_complained_of() {
        assert_eq!(record(300, 900).complaint(&record(400, 1200)), None);
        let told = record(300, 900).complaint(&record(299, 1302)).unwrap();
        assert!(told.contains("1601 s") && told.contains("kubernetes 1302 s, not 900; mend"), "{told}");
    }

    #[test]
    fn the_file_of_this_checkout_can_be_read() {
        let file = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(FILE);
        Record::read(&fs::read_to_string(file).unwrap()).unwrap();
    }
}
