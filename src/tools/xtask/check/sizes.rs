//! A struct has at most 20 fields, and a type has inherent `impl` blocks in at most 8 files.
//!
//! The check relies on rustfmt's layout. It knows a type by its crate and its name, so the files of two types with
//! the same name in one crate are counted together.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::ensure;

use super::sources;
use crate::project::Project;

struct Limit {
    unit: &'static str,
    maximum: usize,
    /// The types that predate the limit: the crate's folder below `src`, the name, and a size that may only be lowered.
    exceptions: &'static [(&'static str, &'static str, usize)],
}

const FIELDS: Limit = Limit {
    unit: "fields",
    maximum: 20,
    exceptions: &[
        ("broker", "LeaderState", 21),
        ("broker", "Statistics", 21),
        ("kubernetes/operator", "Context", 24),
        ("kubernetes/operator", "Observed", 28),
        ("protocols/amqp", "Connection", 29),
        ("state/catalogue", "Catalogue", 26),
    ],
};

const FILES: Limit = Limit {
    unit: "files with an inherent `impl`",
    maximum: 8,
    exceptions: &[
        ("broker", "Lifecycle", 15),
        ("broker", "Replicas", 14),
        ("broker", "Session", 11),
        ("broker", "Sessions", 12),
        ("broker", "ShardClient", 12),
        ("protocols/amqp", "Connection", 17),
        ("state/catalogue", "Catalogue", 31),
        ("storage/replication", "Group", 9),
    ],
};

impl Limit {
    fn violation(&self, folder: &Path, name: &str, size: usize) -> Option<String> {
        let exception =
            self.exceptions.iter().find(|(within, listed, _)| folder == Path::new(within) && *listed == name);
        let allowed = exception.map_or(self.maximum, |(_, _, allowed)| *allowed);
        (size > allowed)
            .then(|| format!("src/{}: `{name}` has {size} {}, and may have {allowed}", folder.display(), self.unit))
    }
}

/// # Errors
///
/// A type exceeds a limit, or the size that is listed for it.
pub(super) fn check(project: &Project) -> anyhow::Result<()> {
    check_below(&project.root.join("src"))
}

fn check_below(src: &Path) -> anyhow::Result<()> {
    let files = sources::below(src)?;
    let mut wrong = Vec::new();
    let mut file_counts: BTreeMap<(&Path, String), usize> = BTreeMap::new();
    for (path, text) in &files {
        let path = path.strip_prefix(src)?;
        let folder = path.ancestors().find(|folder| src.join(folder).join("Cargo.toml").is_file()).unwrap_or(path);
        wrong.extend(structs(text).into_iter().filter_map(|(name, fields)| FIELDS.violation(folder, name, fields)));
        for name in text.lines().filter_map(implemented).collect::<BTreeSet<_>>() {
            *file_counts.entry((folder, name)).or_default() += 1;
        }
    }
    wrong.extend(file_counts.iter().filter_map(|((folder, name), count)| FILES.violation(folder, name, *count)));
    ensure!(wrong.is_empty(), "{}\nmove related fields and their methods into a type of their own", wrong.join("\n"));
    Ok(())
}

/// Returns the name and the number of fields of each struct with named fields.
fn structs(text: &str) -> Vec<(&str, usize)> {
    let mut found = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let Some(name) = sources::identifiers(line).skip_while(|word| *word != "struct").nth(1) else { continue };
        if line.contains([';', '}']) || line.ends_with('(') {
            continue;
        }
        let indent = &line[..line.len() - line.trim_start().len()];
        let (end, inner) = (format!("{indent}}}"), format!("{indent}    "));
        let rest = std::iter::once(line).chain(lines.clone());
        let body = rest.skip_while(|line| !line.ends_with('{')).take_while(|line| *line != end);
        found.push((name, body.filter(|line| line.strip_prefix(inner.as_str()).is_some_and(is_field)).count()));
    }
    found
}

fn is_field(line: &str) -> bool {
    line.starts_with(|letter: char| letter.is_alphabetic() || letter == '_') && line.contains(':')
}

/// Returns the name of the type whose inherent `impl` begins on a line.
fn implemented(line: &str) -> Option<String> {
    let header = line.trim_start().strip_prefix("impl").filter(|rest| rest.starts_with([' ', '<']))?;
    let (mut depth, mut without_generics) = (0_usize, String::new());
    for letter in header.replace("->", "").chars() {
        match letter {
            '<' => depth += 1,
            '>' => depth = depth.saturating_sub(1),
            _ if depth == 0 => without_generics.push(letter),
            _ => {}
        }
    }
    let words: Vec<_> = without_generics.split_whitespace().collect();
    match words[..] {
        [path] | [path, "{"] => path.rsplit("::").next().map(str::to_owned),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn no_type_of_the_workspace_is_too_large() {
        let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        assert_eq!(check_below(&src).map_err(|error| error.to_string()), Ok(()));
    }

    #[test]
    fn comments_bounds_and_continued_lines_are_not_fields() {
        let text = "struct A;\nstruct B<T>\nwhere\n    T: Eq,\n{\n    // a: b\n    pub c:\n        d::E,\n    _f: T,\n}\n    g: H";
        assert_eq!(structs(text), [("B", 2)]);
    }

    #[test]
    fn only_inherent_impls_are_counted() {
        for line in ["impl A {", "    impl super::A {", "impl<F: Fn() -> Vec<u8>> A<F>"] {
            assert_eq!(implemented(line).as_deref(), Some("A"), "{line}");
        }
        for line in ["impl<T> From<T> for A {", "// impl A {", "implied {"] {
            assert_eq!(implemented(line), None, "{line}");
        }
    }

    #[test]
    fn a_listed_type_may_not_grow() {
        let limit = Limit { unit: "fields", maximum: 2, exceptions: &[("a", "A", 4)] };
        for (folder, name, allowed) in [("a", "A", 4), ("a", "B", 2), ("b", "A", 2)] {
            assert_eq!(limit.violation(Path::new(folder), name, allowed), None);
            assert!(limit.violation(Path::new(folder), name, allowed + 1).is_some());
        }
    }

    #[test]
    fn an_impl_in_a_ninth_file_is_reported() -> anyhow::Result<()> {
        let src = tempfile::tempdir()?;
        fs::write(src.path().join("Cargo.toml"), "")?;
        for count in 1..=9 {
            fs::write(src.path().join(format!("{count}.rs")), "impl A {\n}\nimpl A {\n}")?;
            assert_eq!(check_below(src.path()).is_err(), count == 9);
        }
        Ok(())
    }
}
