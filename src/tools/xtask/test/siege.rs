//! A broker with little memory and few descriptors, besieged: `tests/siege`. For thirty seconds, or as many as
//! `FERRYMQ_SIEGE_SECONDS` says.

use super::{tally::Tally, target};
use crate::image::binary;
use crate::project::Project;

pub(super) fn run(project: &Project, name: Option<&str>, tally: &mut Tally) -> anyhow::Result<()> {
    let binary = binary::build(project)?;
    let mut tests = target(project, "siege");
    tally.run(tests.args(["--test-threads", "1", "--nocapture"]).args(name).env("FERRYMQ_BIN", binary))
}
