//! Reads Rust files for the checks that look at names.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

/// Returns the path and the text of each Rust file below a folder, sorted by path.
pub(super) fn below(folder: &Path) -> anyhow::Result<Vec<(PathBuf, String)>> {
    let (mut folders, mut files) = (vec![folder.to_owned()], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).with_context(|| format!("reading {}", folder.display()))? {
            let entry = entry?;
            let path = entry.path();
            if entry.file_type()?.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
                files.push((path, text));
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the keywords and identifiers of a line, up to its first comment or string.
pub(super) fn identifiers(line: &str) -> impl Iterator<Item = &str> {
    let end = line.find("//").into_iter().chain(line.find('"')).min().unwrap_or(line.len());
    line[..end].split(|letter: char| !letter.is_alphanumeric() && letter != '_').filter(|word| !word.is_empty())
}
