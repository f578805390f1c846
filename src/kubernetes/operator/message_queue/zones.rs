//! Reports zones to the brokers, which spread each queue's mirrors over them. Only the operator can do that: the spec
//! defines what a zone is (`topologySpread`), Kubernetes knows each pod's machine, and both may change.

use ferrymq_admin_api::ZoneOfNode;
use ferrymq_api::Cluster;

use crate::{
    error::{ReconcileError, chain},
    message_queue::{
        act::{client, serving},
        dereference::Observed,
    },
    names,
};

/// Reports one broker whose zone differs from what the cluster believes; the next reconcile reports the next one.
pub(crate) async fn tell(cluster: &Cluster, observed: &Observed) -> Result<(), ReconcileError> {
    let Some(moved) = moved(observed) else { return Ok(()) };
    let Some(ordinal) = serving(observed).first().copied() else { return Ok(()) };
    let Some(client) = client(observed, ordinal)? else { return Ok(()) };
    let broker = names::pod(&cluster.name, moved.ordinal);
    match client.set_zone(&moved).await {
        Ok(()) => tracing::info!(cluster = %cluster.name, %broker, zone = moved.zone, "the brokers know where it is"),
        Err(error) => {
            tracing::warn!(cluster = %cluster.name, %broker, error = %chain(&error), "the brokers were not told where it is yet");
        }
    }
    Ok(())
}

/// Finds a broker whose zone differs from what its cluster knows. If a machine reports no zone, the last known one
/// stays.
fn moved(observed: &Observed) -> Option<ZoneOfNode> {
    let view = observed.view.as_ref().filter(|view| view.catalogue_leader.is_some())?;
    // A broker of an earlier version would ignore the update, and place shards differently from the others.
    let version = view.nodes.first()?.version.as_ref()?;
    if view.nodes.iter().any(|node| node.version.as_ref() != Some(version)) {
        return None;
    }
    view.nodes.iter().find_map(|node| {
        let zone = observed.zones.get(&node.ordinal).filter(|zone| node.zone.as_ref() != Some(zone))?;
        Some(ZoneOfNode { ordinal: node.ordinal, zone: zone.clone() })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::rolling;

    /// Three brokers of one version, which are thought to be in these zones.
    fn thought_in(zones: [Option<&str>; 3]) -> Observed {
        let mut observed = rolling(["new", "new", "new"]);
        for (node, zone) in observed.view.iter_mut().flat_map(|view| &mut view.nodes).zip(zones) {
            (node.zone, node.version) = (zone.map(str::to_owned), Some("1".to_owned()));
        }
        observed.zones = [(0, "a".to_owned()), (1, "b".to_owned())].into();
        observed
    }

    fn told(observed: &Observed) -> Option<(u32, String)> {
        moved(observed).map(|moved| (moved.ordinal, moved.zone))
    }

    #[test]
    fn brokers_are_told_of_one_that_is_elsewhere_or_was_nowhere() {
        assert_eq!(told(&thought_in([Some("a"), Some("a"), None])), Some((1, "b".to_owned())));
        assert_eq!(told(&thought_in([None, Some("b"), None])), Some((0, "a".to_owned())));
        assert_eq!(told(&thought_in([Some("a"), Some("b"), Some("c")])), None, "the last machine says nothing");
    }

    #[test]
    fn nobody_is_told_while_brokers_of_two_versions_run() {
        let mut observed = thought_in([None, None, None]);
        if let Some(node) = observed.view.iter_mut().flat_map(|view| &mut view.nodes).next() {
            node.version = Some("2".to_owned());
        }
        assert_eq!(told(&observed), None);
    }
}
