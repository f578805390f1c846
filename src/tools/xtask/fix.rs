//! `cargo xtask fix`: mends what a program can mend.

use crate::check::{charts, generated};
use crate::command::{self, command};
use crate::project::Project;
use crate::test::NEEDING;

/// # Errors
///
/// Where one of the programs fails.
pub(crate) fn run(project: &Project) -> anyhow::Result<()> {
    let root = &project.root;
    for targets in [&["--all-targets"][..], &NEEDING] {
        let mut clippy = command(root, "cargo", &["clippy", "--fix", "--allow-dirty", "--allow-staged", "--workspace"]);
        command::run(clippy.args(targets))?;
    }
    generated::write(project)?;
    charts::write(project)?;
    command::run(&mut command(root, "cargo", &["fmt", "--all"]))
}
