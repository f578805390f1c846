//! Reads node and cluster status from the brokers for a reconcile.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ferrymq_admin_api::{CallError, ClusterStatus, NodeStatus, Phase, Reason as Refusal};
use futures::future::join_all;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};

use crate::{
    error::chain,
    links::admin_url,
    message_queue::{connections::Connections, dereference::Credentials},
};

/// The timeout for a broker's node status.
const PATIENCE: Duration = Duration::from_secs(2);

/// The timeout for the cluster status. The broker asks all others, and itself waits two seconds for one that hangs.
const PATIENCE_FOR_ALL: Duration = Duration::from_secs(5);

/// Returns the status of the broker's container; a pod may have other containers.
pub(crate) fn broker_container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status.as_ref()?.container_statuses.as_ref()?.iter().find(|container| container.name == "broker")
}

/// The address of a broker that runs.
pub(crate) fn address(pod: &Pod) -> Option<String> {
    let running = broker_container(pod)?.state.as_ref()?.running.is_some();
    if running { admin_url(pod) } else { None }
}

/// Returns each broker's node status, and the brokers that reject the token.
pub(crate) async fn brokers(
    pods: &BTreeMap<u32, Pod>,
    credentials: &Credentials,
    connections: &Connections,
) -> (BTreeMap<u32, Result<NodeStatus, String>>, Vec<u32>) {
    let calls = pods.iter().filter_map(|(ordinal, pod)| {
        let (address, trust) = (address(pod)?, credentials.trust.as_ref()?);
        Some(async move {
            let answer = match connections.to(&address, &credentials.token, trust) {
                Ok(client) => client.with_timeout(PATIENCE).node().await,
                Err(error) => return (*ordinal, Err(error.to_string()), false),
            };
            let is_stranger = answer.as_ref().err().and_then(CallError::refusal);
            let is_stranger = is_stranger.is_some_and(|refusal| refusal.reason == Refusal::Unauthorized);
            // A pod's status can keep an address that another pod has by now, and all brokers present the same
            // certificate.
            let answer = match answer {
                Ok(node) if node.ordinal != *ordinal => Err(format!("broker {} answers at its address", node.ordinal)),
                answer => answer.map_err(|error| chain(&error)),
            };
            (*ordinal, answer, is_stranger)
        })
    });
    let answers = join_all(calls).await;
    let strangers = answers.iter().filter(|(_, _, is_stranger)| *is_stranger).map(|(ordinal, ..)| *ordinal).collect();
    (answers.into_iter().map(|(ordinal, answer, _)| (ordinal, answer)).collect(), strangers)
}

/// Returns the brokers to ask for the cluster status, in order. A starting broker may have no contact with peers yet,
/// and would report every shard as leaderless.
fn tellers(brokers: &BTreeMap<u32, Result<NodeStatus, String>>) -> Vec<u32> {
    const PHASES: [Phase; 3] = [Phase::Serving, Phase::Stopping, Phase::Starting];
    let place = |node: &NodeStatus| PHASES.iter().position(|phase| *phase == node.phase);
    let answers = brokers.iter().filter_map(|(ordinal, answer)| Some((place(answer.as_ref().ok()?)?, *ordinal)));
    let all: BTreeSet<(usize, u32)> = answers.collect();
    all.into_iter().map(|(_, ordinal)| ordinal).collect()
}

/// Returns the cluster status from the first broker that answers and that broker's ordinal, or else the error.
pub(crate) async fn view(
    pods: &BTreeMap<u32, Pod>,
    brokers: &BTreeMap<u32, Result<NodeStatus, String>>,
    credentials: &Credentials,
    connections: &Connections,
) -> (Option<ClusterStatus>, Option<u32>, Option<String>) {
    let mut why = None;
    for ordinal in tellers(brokers) {
        let (Some(address), Some(trust)) = (pods.get(&ordinal).and_then(address), &credentials.trust) else { continue };
        match connections.to(&address, &credentials.token, trust) {
            Ok(client) => match client.with_timeout(PATIENCE_FOR_ALL).cluster().await {
                Ok(view) => return (Some(view), Some(ordinal), None),
                Err(error) => why = Some(chain(&error)),
            },
            Err(error) => why = Some(error.to_string()),
        }
    }
    (None, None, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_starts_is_asked_last_how_the_cluster_is() {
        let node = |ordinal, phase| (ordinal, Ok(crate::fixture::node(ordinal, phase, Some("c"))));
        let silent = (3, Err("timed out".to_owned()));
        let brokers = [
            node(0, Phase::Starting),
            node(1, Phase::Unformed),
            node(2, Phase::Serving),
            silent,
            node(4, Phase::Serving),
        ];
        assert_eq!(tellers(&BTreeMap::from(brokers)), [2, 4, 0]);
    }
}
