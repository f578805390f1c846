//! `cargo xtask simulate`: whole clusters in one process, whose disks, links and clocks fail as a seed says.

use std::process::Command;

use crate::command::{self, command};
use crate::project::Project;

/// Which seeds.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// What `ferrymq-simulate` is told: `--seeds N`, `--first SEED`, `--seed SEED`, `--keep-going`, `--tokens`, `--flaw NAME`
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// # Errors
///
/// Where a seed broke a promise; what it printed says which, and how it is run again.
pub(crate) fn run(project: &Project, options: &Options) -> anyhow::Result<()> {
    // As its tests have it built: alone, its dependencies would have other features, and all would be compiled once more.
    let build = ["test", "--quiet", "--locked", "--workspace", "--no-run", "--test", "seeds"];
    command::run(&mut command(&project.root, "cargo", &build))?;
    command::run(Command::new(project.target().join("debug/ferrymq-simulate")).args(&options.arguments))
}
