//! No room of `src/broker` names the struct of a duty above its own: docs/decisions/0061-the-broker-by-duty.md.

use std::path::Path;

use anyhow::ensure;

use super::sources;
use crate::project::Project;

/// The rooms and their structs, the lowest first.
const ROOMS: &[(&str, &str)] = &[
    ("local", "LocalNode"),
    ("link", "Peers"),
    ("metadata", "CatalogueClient"),
    ("gateway", "ShardClient"),
    ("shard", "Replicas"),
    ("transactions", "Transactions"),
    ("clients", "Sessions"),
    ("archiving", "Backups"),
    ("lifecycle", "Lifecycle"),
    ("admin", "Admin"),
    ("node", "Parts"),
];

/// # Errors
///
/// Code other than a test names a duty above that of its room.
pub(super) fn check(project: &Project) -> anyhow::Result<()> {
    check_below(&project.root.join("src/broker"))
}

fn check_below(broker: &Path) -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    for (path, text) in sources::below(broker)? {
        let above = duties_above(path.strip_prefix(broker)?, &text);
        wrong.extend(above.iter().map(|duty| format!("{} may not use `{duty}`", path.display())));
    }
    ensure!(
        wrong.is_empty(),
        "{}\nmove the code up, or send a message; src/broker/lib.rs has the order",
        wrong.join("\n")
    );
    Ok(())
}

/// Returns the duties that a file names and may not use. Its path begins with its room.
fn duties_above(file: &Path, text: &str) -> Vec<&'static str> {
    if file.iter().any(|part| part == "tests" || part == "tests.rs" || part == "fixture.rs") {
        return Vec::new();
    }
    let names: Vec<_> = text.lines().take_while(|line| *line != "mod tests {").flat_map(sources::identifiers).collect();
    // A node's messages to itself go this way.
    let is_loopback = |duty: &str| duty == "Parts" && file == Path::new("link/peers.rs");
    let above = ROOMS.iter().skip_while(|(room, _)| !file.starts_with(room)).skip(1);
    above.map(|(_, duty)| *duty).filter(|duty| names.contains(duty) && !is_loopback(duty)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_duties_of_the_broker_call_only_downwards() {
        let broker = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../broker");
        assert_eq!(check_below(&broker).map_err(|error| error.to_string()), Ok(()));
    }

    #[test]
    fn a_gateway_that_uses_the_replicas_is_reported() {
        let text =
            "use crate::{link::Peers, shard::Replicas};\n// Sessions\nmod tests {\n    use crate::node::Parts;\n}";
        assert_eq!(duties_above(Path::new("gateway/get.rs"), text), ["Replicas"]);
        assert!(duties_above(Path::new("clients/login.rs"), text).is_empty());
    }
}
