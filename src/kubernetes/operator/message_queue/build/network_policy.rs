//! Who may reach the brokers: clients on the listeners, scrapers on the metrics port, and brokers and the operator on
//! the internal ports. It takes effect only if the Kubernetes network enforces such policies.
//!
//! Istio's ambient mode tunnels traffic for all these ports through a port of its own, and the policy is enforced in
//! front of that. Whoever may reach any of the ports may reach that one; outside such a mesh nothing listens on it.
//!
//! Linkerd does the same on another port. Its proxy forwards to any port, so that port is open only to peers that no
//! `from` excludes, and to brokers and the operator.

use std::collections::BTreeMap;

use ferrymq_api::{Cluster, ListenerPort, NetworkPolicySpec};
use k8s_openapi::{
    api::networking::v1::{
        IPBlock, NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort,
        NetworkPolicySpec as PolicySpec,
    },
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};

use super::{object_meta, selector};
use crate::names;

/// The label that Kubernetes gives every namespace.
const NAMESPACE_NAME_LABEL: &str = "kubernetes.io/metadata.name";

/// The port of an ambient mesh.
const MESH_PORT: i32 = 15_008;

/// The port of Linkerd's proxy.
const LINKERD_PORT: i32 = 4143;

/// The label that the chart gives the operator's pods.
const OPERATOR_LABEL: (&str, &str) = ("app.kubernetes.io/name", "ferrymq-operator");

/// The source addresses of kubelet probes in an ambient mesh. They are not reachable from anywhere else.
const MESH_PROBES: [&str; 2] = ["169.254.7.127/32", "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128"];

/// Builds the policy. `operator` is the operator's namespace, if it runs in the Kubernetes cluster. `let_in` are the
/// listeners that the policy should have now: the cluster's, unless the policy waits for a Service.
pub(crate) fn network_policy(
    cluster: &Cluster,
    let_in: &[ListenerPort],
    policy: &NetworkPolicySpec,
    operator: Option<&str>,
) -> NetworkPolicy {
    // Use port names, so that while a listener's port changes the rule also fits brokers with the old port.
    let listeners = let_in.iter().map(|listener| rule(&[&listener.name], listener.from.clone()));
    let brokers = NetworkPolicyPeer { pod_selector: Some(selector(cluster)), ..NetworkPolicyPeer::default() };
    let own = [
        rule(&["link", "admin"], vec![brokers.clone()]),
        rule(&["admin"], operator.map(in_namespace).into_iter().collect()),
        rule(&["metrics"], policy.metrics_from.clone()),
    ];
    let direct: Vec<_> = listeners.chain(own).collect();
    let through_mesh = rule_of(vec![IntOrString::Int(MESH_PORT)], all_peers(&direct));
    let probes = rule(&["admin"], MESH_PROBES.map(at_block).into());
    let mut lists = vec![policy.metrics_from.as_slice()];
    lists.extend(let_in.iter().chain(&cluster.listeners).map(|listener| listener.from.as_slice()));
    let trusted = [brokers].into_iter().chain(operator.map(operator_in)).collect();
    let through_linkerd = rule_of(vec![IntOrString::Int(LINKERD_PORT)], common_peers(&lists, trusted));
    NetworkPolicy {
        metadata: object_meta(cluster, names::network_policy(&cluster.name)),
        spec: Some(PolicySpec {
            pod_selector: Some(selector(cluster)),
            policy_types: Some(vec!["Ingress".to_owned()]),
            ingress: Some(direct.into_iter().chain([through_mesh, probes, through_linkerd]).collect()),
            ..PolicySpec::default()
        }),
    }
}

/// A rule that opens the named ports to `from`, or to everybody if `from` is empty.
fn rule(ports: &[&str], from: Vec<NetworkPolicyPeer>) -> NetworkPolicyIngressRule {
    rule_of(ports.iter().map(|name| IntOrString::String((*name).to_owned())).collect(), from)
}

fn rule_of(ports: Vec<IntOrString>, from: Vec<NetworkPolicyPeer>) -> NetworkPolicyIngressRule {
    let port =
        |port| NetworkPolicyPort { port: Some(port), protocol: Some("TCP".to_owned()), ..NetworkPolicyPort::default() };
    NetworkPolicyIngressRule {
        ports: Some(ports.into_iter().map(port).collect()),
        from: Some(from).filter(|from| !from.is_empty()),
    }
}

/// Returns the union of the rules' peers. Empty (everybody) if any rule admits everybody.
fn all_peers(rules: &[NetworkPolicyIngressRule]) -> Vec<NetworkPolicyPeer> {
    let mut peers = Vec::new();
    for rule in rules {
        let Some(from) = &rule.from else { return Vec::new() };
        for peer in from {
            if !peers.contains(peer) {
                peers.push(peer.clone());
            }
        }
    }
    peers
}

/// Returns `peers` plus those that every list admits. Empty (everybody) if all lists admit everybody.
fn common_peers(lists: &[&[NetworkPolicyPeer]], mut peers: Vec<NetworkPolicyPeer>) -> Vec<NetworkPolicyPeer> {
    let Some(first) = lists.iter().copied().find(|list| !list.is_empty()) else { return Vec::new() };
    for peer in first {
        if !peers.contains(peer) && lists.iter().all(|list| list.is_empty() || list.contains(peer)) {
            peers.push(peer.clone());
        }
    }
    peers
}

/// The operator's pods, without the others of its namespace.
fn operator_in(namespace: &str) -> NetworkPolicyPeer {
    let labels = BTreeMap::from([(OPERATOR_LABEL.0.to_owned(), OPERATOR_LABEL.1.to_owned())]);
    let selector = LabelSelector { match_labels: Some(labels), ..LabelSelector::default() };
    NetworkPolicyPeer { pod_selector: Some(selector), ..in_namespace(namespace) }
}

fn at_block(cidr: &str) -> NetworkPolicyPeer {
    let block = IPBlock { cidr: cidr.to_owned(), except: None };
    NetworkPolicyPeer { ip_block: Some(block), ..NetworkPolicyPeer::default() }
}

fn in_namespace(name: &str) -> NetworkPolicyPeer {
    let labels = BTreeMap::from([(NAMESPACE_NAME_LABEL.to_owned(), name.to_owned())]);
    let selector = LabelSelector { match_labels: Some(labels), ..LabelSelector::default() };
    NetworkPolicyPeer { namespace_selector: Some(selector), ..NetworkPolicyPeer::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::cluster;

    /// The ports of each rule, and how many peers it names.
    fn rules(spec: &str, operator: Option<&str>) -> Vec<(Vec<String>, usize)> {
        let cluster = cluster(spec);
        let policy = cluster.network_policy.clone().unwrap();
        let rules = network_policy(&cluster, &cluster.listeners, &policy, operator).spec.unwrap().ingress.unwrap();
        let name = |port: NetworkPolicyPort| match port.port {
            Some(IntOrString::String(name)) => name,
            Some(IntOrString::Int(number)) => number.to_string(),
            None => panic!("a rule is for all ports"),
        };
        let rules = rules.into_iter().map(|rule| {
            let ports = rule.ports.unwrap().into_iter().map(name).collect();
            (ports, rule.from.map_or(0, |from| from.len()))
        });
        rules.collect()
    }

    #[test]
    fn without_a_word_clients_come_from_anywhere_and_nobody_else_does() {
        let port = |name: &str| vec![name.to_owned()];
        let own = vec!["link".to_owned(), "admin".to_owned()];
        let of_mesh = [(port("15008"), 0), (port("admin"), 2), (port("4143"), 0)];
        let mut expected = vec![(port("amqp"), 0), (own, 1), (port("admin"), 1), (port("metrics"), 0)];
        expected.extend(of_mesh);
        assert_eq!(rules("{storage: {size: 1Gi}}", Some("ferrymq-system")), expected);
    }

    #[test]
    fn clients_and_readers_of_metrics_come_from_where_the_spec_says() {
        let spec = "{storage: {size: 1Gi}, networkPolicy: {metricsFrom: [{namespaceSelector: {}}]}, listeners: \
                    [{name: amqp, protocol: amqp, port: 5672, from: [{podSelector: {}}, {ipBlock: {cidr: 10.0.0.0/8}}]}]}";
        let peers: Vec<_> = rules(spec, Some("ferrymq-system")).into_iter().map(|(_, peers)| peers).collect();
        assert_eq!(peers, [2, 1, 1, 1, 5, 2, 2], "a mesh brings everybody who may come, and nobody else");
    }

    #[test]
    fn linkerd_brings_brokers_and_the_operator_and_nobody_whom_a_port_shuts_out() {
        let peers = |first: &str, second: &str, metrics: &str, operator: Option<&str>| {
            let spec = format!(
                "{{storage: {{size: 1Gi}}, networkPolicy: {{metricsFrom: [{metrics}]}}, listeners: \
                 [{{name: one, protocol: amqp, port: 5672, from: [{first}]}}, \
                 {{name: two, protocol: amqp, port: 5673, from: [{second}]}}]}}"
            );
            let (ports, peers) = rules(&spec, operator).pop().unwrap();
            assert_eq!(ports, ["4143"]);
            peers
        };
        let (near, far, operator) = ("{podSelector: {}}", "{ipBlock: {cidr: 10.0.0.0/8}}", Some("ferrymq-system"));
        assert_eq!(peers("", near, "", operator), 3, "what is for everybody lets nobody else in");
        assert_eq!(peers(&format!("{far}, {near}"), near, near, operator), 3);
        assert_eq!(peers(near, far, "", operator), 2);
        assert_eq!(peers(near, near, far, operator), 2);
        assert_eq!(peers(near, far, "", None), 1, "an operator outside of the cluster is in no mesh");
    }

    #[test]
    fn an_operator_outside_of_the_cluster_is_not_locked_out() {
        assert_eq!(rules("{storage: {size: 1Gi}}", None)[2].1, 0);
    }
}
