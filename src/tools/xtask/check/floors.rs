//! The direction of dependencies between the workspace's own crates. A crate's folder under `src/` is its floor.

use anyhow::bail;
use cargo_metadata::camino::Utf8Path;
use cargo_metadata::{DependencyKind, Metadata};

use crate::project::Project;

/// The floors that the crates of each floor may use. `tools/`, the binary, tests and examples may use all.
const MAY_USE: &[(&str, &[&str])] = &[
    ("base", &["base"]),
    ("state", &["base", "state"]),
    ("storage", &["base", "storage"]),
    ("kubernetes", &["base", "kubernetes"]),
    ("web", &["base", "web"]),
    // Not each other, so that a protocol is added without touching its neighbours.
    ("protocols", &["base"]),
    ("broker", &["base", "state", "storage"]),
    ("server", &["base", "state", "storage", "web", "protocols", "broker"]),
];

/// # Errors
///
/// A crate uses one that its floor may not use, or is on no floor.
pub(super) fn check(project: &Project) -> anyhow::Result<()> {
    let wrong = wrong_arrows(&project.metadata);
    if !wrong.is_empty() {
        bail!("{}\nthe rule is in src/tools/xtask/check/floors.rs", wrong.join("\n"));
    }
    Ok(())
}

fn wrong_arrows(metadata: &Metadata) -> Vec<String> {
    let src = metadata.workspace_root.join("src");
    let mut wrong = Vec::new();
    for package in metadata.workspace_packages() {
        let (user, floor) = (package.name.as_str(), floor_of(&src, &package.manifest_path));
        if user == "ferrymq" || floor == Some("tools") {
            continue;
        }
        let Some((_, allowed)) = MAY_USE.iter().find(|(known, _)| Some(*known) == floor) else {
            wrong.push(format!("{user} is on no floor; move it into one of the folders of src/"));
            continue;
        };
        for used in package.dependencies.iter().filter(|used| used.kind != DependencyKind::Development) {
            if let Some(path) = &used.path
                && !floor_of(&src, path).is_some_and(|floor| allowed.contains(&floor))
            {
                wrong.push(format!("{user} may not use {}", used.name));
            }
        }
    }
    wrong
}

fn floor_of<'a>(src: &Utf8Path, path: &'a Utf8Path) -> Option<&'a str> {
    path.strip_prefix(src).ok()?.iter().next()
}

#[cfg(test)]
mod tests {
    use cargo_metadata::MetadataCommand;

    use super::*;

    fn workspace() -> Metadata {
        MetadataCommand::new().no_deps().exec().expect("the workspace has metadata")
    }

    #[test]
    fn crates_use_only_what_they_may() {
        assert_eq!(wrong_arrows(&workspace()), Vec::<String>::new());
    }

    #[test]
    fn a_front_end_that_uses_the_broker_is_reported() {
        let mut metadata = workspace();
        let broker = {
            let server = metadata.packages.iter().find(|package| package.name.as_str() == "ferrymq-server");
            let uses = &server.expect("there is a server").dependencies;
            uses.iter().find(|used| used.name == "ferrymq-broker").expect("the server uses the broker").clone()
        };
        let amqp = metadata.packages.iter_mut().find(|package| package.name.as_str() == "ferrymq-amqp");
        amqp.expect("there is an AMQP front end").dependencies.push(broker);
        assert_eq!(wrong_arrows(&metadata), ["ferrymq-amqp may not use ferrymq-broker"]);
    }
}
