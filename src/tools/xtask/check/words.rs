//! No type, function or module is declared by a name that `docs/glossary.md` has retired.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};

use super::sources;
use crate::project::Project;

const DECLARING: [&str; 6] = ["enum", "fn", "mod", "struct", "trait", "type"];

/// # Errors
///
/// A retired name is declared. The error has the term to use.
pub(super) fn check(project: &Project) -> anyhow::Result<()> {
    check_below(&project.root)
}

fn check_below(root: &Path) -> anyhow::Result<()> {
    let glossary = fs::read_to_string(root.join("docs/glossary.md")).context("reading docs/glossary.md")?;
    let retired = retired(&glossary);
    ensure!(!retired.is_empty(), "docs/glossary.md retires no name; its table must have them in the fourth column");
    let mut wrong = Vec::new();
    for (path, text) in sources::below(&root.join("src"))? {
        for (name, term) in text.lines().filter_map(|line| retired.get_key_value(declared(line)?)) {
            wrong.push(format!("{}: `{name}` is retired; name it after \"{term}\"", path.display()));
        }
    }
    ensure!(wrong.is_empty(), "{}\nthe terms are in docs/glossary.md", wrong.join("\n"));
    Ok(())
}

/// Returns the names of the table's fourth column, each with the term of its row.
fn retired(glossary: &str) -> BTreeMap<&str, &str> {
    let mut retired = BTreeMap::new();
    for row in glossary.lines() {
        if let ["", term, _, _, names, ""] = row.split('|').collect::<Vec<_>>()[..] {
            retired.extend(names.split('`').skip(1).step_by(2).map(|name| (name, term.trim())));
        }
    }
    retired
}

fn declared(line: &str) -> Option<&str> {
    sources::identifiers(line).skip_while(|word| !DECLARING.contains(word)).nth(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_workspace_declares_no_retired_name() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        assert_eq!(check_below(&root).map_err(|error| error.to_string()), Ok(()));
    }

    #[test]
    fn only_the_last_column_retires_names() {
        let row = "| batcher | makes entries | `Batcher` | `Intake`, `intake` |";
        assert_eq!(retired(row), BTreeMap::from([("Intake", "batcher"), ("intake", "batcher")]));
    }

    #[test]
    fn comments_and_local_names_declare_nothing() {
        let lines = ["pub(crate) struct Intake<T> {", "// the struct Intake", "let intake = 1;"];
        assert_eq!(lines.map(declared), [Some("Intake"), None, None]);
    }
}
