//! One edit can widen the NetworkPolicy and narrow a Service. The new policy with the old Service would admit clients
//! that neither spec allows. So the policy admits no new peers to a listener until its Services are no wider than
//! planned. Pure.
//!
//! Conversely, a Service admits no new clients until the policy is written. If both must admit different clients than
//! before, one has to go first: a Service that the policy waits for needs only the held-back policy, which can always
//! be written.

use std::collections::BTreeSet;

use ferrymq_api::ListenerPort;
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use kube::{ResourceExt, api::DynamicObject};
use serde_json::Value;

use crate::{
    message_queue::{access::is_within, dereference::Observed},
    names::{FIELD_MANAGER, WRITTEN_ANNOTATION},
    objects::{Kind, Object, entries, is_there},
};

/// Whom the new policy admits.
#[derive(Debug, Clone, Copy)]
pub(super) enum Opening {
    /// This excludes nobody, so it can wait for any change of a Service: an annotation may make a load balancer
    /// internal.
    ToEverybody,
    /// A delayed peer list may also exclude somebody, so it waits only for the Service's type, source ranges and class.
    ToPeers,
}

/// Returns the listeners for the policy while it waits for Services, or `None` if it need not wait. A change that only
/// removes peers never waits.
pub(super) fn held(listeners: &[ListenerPort], planned: &[Object], observed: &Observed) -> Option<Vec<ListenerPort>> {
    let policy = policy_of(observed)?;
    let (mut meanwhile, mut waits) = (Vec::new(), false);
    for listener in listeners {
        if awaited_by(listener, planned, observed).is_empty() {
            meanwhile.push(listener.clone());
        } else {
            waits = true;
            // A listener without a rule in the policy gets none yet.
            if let Some(old) = peers(policy, &listener.name) {
                let mut held = listener.clone();
                held.from = old;
                meanwhile.push(held);
            }
        }
    }
    waits.then_some(meanwhile)
}

/// The names of the Services that the policy waits for.
pub(super) fn awaited(listeners: &[ListenerPort], planned: &[Object], observed: &Observed) -> BTreeSet<String> {
    listeners.iter().flat_map(|listener| awaited_by(listener, planned, observed)).collect()
}

/// The names of the Services that a listener's rule waits for.
fn awaited_by(listener: &ListenerPort, planned: &[Object], observed: &Observed) -> Vec<String> {
    // Without a policy, everybody can already connect.
    let Some(policy) = policy_of(observed) else { return Vec::new() };
    if peers(policy, &listener.name).is_some_and(|old| is_within(&listener.from, &old)) {
        return Vec::new();
    }
    let opening = if listener.from.is_empty() { Opening::ToEverybody } else { Opening::ToPeers };
    let services = lagging(opening, planned, observed).filter(|service| leads_to(service, &listener.name));
    services.map(ResourceExt::name_any).collect()
}

/// Whether the spec changes an external Service while the existing policy admits peers to its listener that the spec
/// does not. Any change may let them in: removing an annotation may make an internal load balancer public. Somebody
/// else's changes are reverted at once.
pub(super) fn is_ahead_of_policy(listeners: &[ListenerPort], planned: &Object, observed: &Observed) -> bool {
    let Some(there) = observed.objects.get(&(planned.kind, planned.name.clone())) else { return false };
    let mark = &planned.value["metadata"]["annotations"][WRITTEN_ANNOTATION];
    let is_edited = there.annotations().get(WRITTEN_ANNOTATION).is_some_and(|written| mark != written);
    let is_too_open = |listener: &ListenerPort| match policy_of(observed) {
        Some(policy) => peers(policy, &listener.name).is_some_and(|old| !is_within(&old, &listener.from)),
        None => !listener.from.is_empty(),
    };
    is_edited
        && leads_in(&planned.value)
        && listeners.iter().any(|listener| leads_to(there, &listener.name) && is_too_open(listener))
}

pub(super) fn policy_of(observed: &Observed) -> Option<&DynamicObject> {
    observed.objects.iter().find(|((kind, _), _)| *kind == Kind::NetworkPolicy).map(|(_, policy)| policy)
}

/// Returns the external Services whose deletion or change `opening` still has to wait for.
pub(super) fn lagging<'a>(
    opening: Opening,
    planned: &'a [Object],
    observed: &'a Observed,
) -> impl Iterator<Item = &'a DynamicObject> {
    let changed = planned.iter().filter(|object| object.kind == Kind::Service).filter_map(move |object| {
        let there = observed.objects.get(&(Kind::Service, object.name.clone()))?;
        let lags = serde_json::to_value(there).ok().is_none_or(|there| is_behind(opening, &there, &object.value));
        lags.then_some(there)
    });
    let going = observed.surplus.iter().filter_map(move |surplus| surplus.going(Kind::Service, planned));
    changed.chain(going).filter(|service| leads_in(&service.data))
}

/// Whether a Service has a pending change that `opening` waits for.
fn is_behind(opening: Opening, there: &Value, planned: &Value) -> bool {
    match opening {
        Opening::ToEverybody => !is_there(planned, there),
        Opening::ToPeers => lets_more_in(there, planned) || has_other_class(there, planned),
    }
}

/// Whether a Service's load balancer class has yet to be changed or removed. A class set by a webhook, as some do when
/// none is named, stays.
fn has_other_class(there: &Value, planned: &Value) -> bool {
    let class = &planned["spec"]["loadBalancerClass"];
    let wrote_class = |entry: &Value| {
        entry["manager"] == FIELD_MANAGER && entry.pointer("/fieldsV1/f:spec/f:loadBalancerClass").is_some()
    };
    there["spec"]["loadBalancerClass"] != *class && (!class.is_null() || entries(there).any(wrote_class))
}

/// Whether `service` may admit an external client that `other` does not. This can hold in both directions.
pub(super) fn lets_more_in(service: &Value, other: &Value) -> bool {
    let (spec, other) = (&service["spec"], &other["spec"]);
    leads_in(service) && (spec["type"] != other["type"] || !is_within(sources(spec), sources(other)))
}

/// Whether `policy` admits strictly fewer peers than `other`, and no new ones.
pub(super) fn has_fewer_peers(policy: &Value, other: &Value) -> bool {
    is_covered(policy, other) && !is_covered(other, policy)
}

/// Whether `by` is certain to admit everybody that `policy` admits.
fn is_covered(policy: &Value, by: &Value) -> bool {
    items(&policy["spec"]["ingress"]).iter().all(|rule| {
        let mut others = items(&by["spec"]["ingress"]).iter();
        others.any(|other| other["ports"] == rule["ports"] && is_within(items(&rule["from"]), items(&other["from"])))
    })
}

/// Returns a list's items. The API server omits empty lists.
fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Whether a Service is reached from outside.
fn leads_in(service: &Value) -> bool {
    matches!(service.pointer("/spec/type").and_then(Value::as_str), Some("NodePort" | "LoadBalancer"))
}

/// Returns a Service's allowed source ranges. Empty means everybody.
fn sources(spec: &Value) -> &[Value] {
    items(&spec["loadBalancerSourceRanges"])
}

/// Returns the peers that a policy admits to a listener (empty means everybody), or `None` if it has no rule for it.
pub(super) fn peers(policy: &DynamicObject, listener: &str) -> Option<Vec<NetworkPolicyPeer>> {
    let rules = policy.data.pointer("/spec/ingress")?.as_array()?;
    let rule = rules.iter().find(|rule| rule.pointer("/ports/0/port").and_then(Value::as_str) == Some(listener))?;
    match rule.get("from") {
        Some(from) => serde_json::from_value(from.clone()).ok(),
        None => Some(Vec::new()),
    }
}

fn leads_to(service: &DynamicObject, listener: &str) -> bool {
    let mut ports = service.data.pointer("/spec/ports").and_then(Value::as_array).into_iter().flatten();
    ports.any(|port| port.get("targetPort").and_then(Value::as_str) == Some(listener))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn peers_wait_for_a_class_that_is_dropped_and_not_for_one_that_somebody_else_gave() {
        let planned = json!({"spec": {"type": "LoadBalancer"}});
        for (manager, waits) in [(FIELD_MANAGER, true), ("somebody", false)] {
            let entry = json!({"manager": manager, "fieldsV1": {"f:spec": {"f:loadBalancerClass": {}}}});
            let there = json!({"metadata": {"managedFields": [entry]},
                "spec": {"type": "LoadBalancer", "loadBalancerClass": "example.com/public"}});
            assert_eq!(is_behind(Opening::ToPeers, &there, &planned), waits, "{manager}");
        }
    }
}
