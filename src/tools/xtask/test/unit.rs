//! What needs nothing but cargo: unit, property and documentation tests of all packages.

use std::fs;
use std::path::Path;

use anyhow::Context as _;

use super::{tally::Tally, tests};
use crate::command::command;
use crate::project::Project;

pub(super) fn run(project: &Project, name: Option<&str>, tally: &mut Tally) -> anyhow::Result<()> {
    tally.run(tests(project, &["--tests"]).args(name))?;
    // rustdoc reads every package to look for examples, one package after the other.
    if !is_any(&project.root.join("src"), &has_example)? {
        return Ok(());
    }
    let mut examples = command(&project.root, "cargo", &["test", "--quiet", "--locked", "--workspace", "--doc"]);
    tally.run(examples.args(["--no-fail-fast", "--", "--format", "pretty"]).args(name))
}

/// Whether any of the sources in a folder, at any depth, is such.
fn is_any(folder: &Path, is_such: &impl Fn(&str) -> bool) -> anyhow::Result<bool> {
    for entry in fs::read_dir(folder).with_context(|| format!("reading {}", folder.display()))? {
        let path = entry?.path();
        let found = if path.is_dir() {
            is_any(&path, is_such)?
        } else {
            let is_source = path.extension().is_some_and(|extension| extension == "rs");
            is_source && is_such(&fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?)
        };
        if found {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the documentation in a source has code that rustdoc would run: a block that is not said to be text, or one that
/// is only indented.
fn has_example(source: &str) -> bool {
    let (mut in_block, mut above) = (false, "");
    for line in source.lines() {
        let line = line.trim_start();
        let Some(said) = line.strip_prefix("///").or_else(|| line.strip_prefix("//!")) else {
            above = "";
            continue;
        };
        if let Some(language) = said.trim_start().strip_prefix("```") {
            in_block = !in_block;
            if in_block && language.trim() != "text" {
                return true;
            }
        } else if !in_block && above.is_empty() && said.starts_with("     ") {
            return true;
        }
        above = said.trim();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_in_the_documentation_is_an_example_and_pictures_are_none() {
        let picture = "//! A picture.\n//!\n//! ```text\n//!     a --> b\n//! ```\n//!\n//! | a | b |\n";
        assert!(!has_example(picture));
        assert!(has_example(&format!("{picture}//!\n//! ```\n//! assert!(true);\n//! ```\n")));
        assert!(has_example("    /// Adds.\n    ///\n    ///     assert!(true);\n    fn add() {}\n"));
        assert!(has_example("/// ```no_run\n/// run();\n/// ```\n"));
    }
}
