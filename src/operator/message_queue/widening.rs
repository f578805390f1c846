//! One edit can let more in by the NetworkPolicy and fewer by a Service. The new policy with the old Service would let in whom
//! neither spec does: so the policy lets nobody new come to a listener until its Services let in no more than planned. Pure.
//!
//! The other way round, a Service lets nobody new in until the policy is written. Where each is to let in others than before,
//! one must be first: a Service that the policy waits for needs only the policy as it is held, which can always be written.

use ferrymq_api::ListenerPort;
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use kube::api::DynamicObject;
use serde_json::Value;

use crate::{
    message_queue::{access::is_within, dereference::Observed},
    objects::{Kind, Object},
};

/// The listeners as the policy has them meanwhile; none where it need not wait. Who takes only peers away never waits.
pub(super) fn held(listeners: &[ListenerPort], planned: &[Object], observed: &Observed) -> Option<Vec<ListenerPort>> {
    // Where there is no policy, everybody may come already.
    let (_, policy) = observed.objects.iter().find(|((kind, _), _)| *kind == Kind::NetworkPolicy)?;
    let (mut meanwhile, mut waits) = (Vec::new(), false);
    for listener in listeners {
        let old = peers(policy, &listener.name);
        let is_wider = old.as_ref().is_none_or(|old| !is_within(&listener.from, old));
        if is_wider && lagging(planned, observed).any(|service| leads_to(service, &listener.name)) {
            waits = true;
            // One that the policy has no rule for gets none yet.
            if let Some(old) = old {
                let mut held = listener.clone();
                held.from = old;
                meanwhile.push(held);
            }
        } else {
            meanwhile.push(listener.clone());
        }
    }
    waits.then_some(meanwhile)
}

/// The Services that lead in from outside, and are yet to let fewer in or to be taken away. One that is to change in anything
/// else holds nothing up: a list of peers that waits may be one that shuts somebody out, too.
pub(super) fn lagging<'a>(planned: &'a [Object], observed: &'a Observed) -> impl Iterator<Item = &'a DynamicObject> {
    let changed = planned.iter().filter(|object| object.kind == Kind::Service).filter_map(move |object| {
        let there = observed.objects.get(&(Kind::Service, object.name.clone()))?;
        lets_more_in(&there.data, &object.value).then_some(there)
    });
    let going = observed.surplus.iter().filter_map(move |surplus| surplus.going(Kind::Service, planned));
    changed.chain(going.filter(|service| leads_in(&service.data)))
}

/// Whether a Service may let somebody in from outside whom another one does not. That can be so of each of the two.
pub(super) fn lets_more_in(service: &Value, other: &Value) -> bool {
    let (spec, other) = (&service["spec"], &other["spec"]);
    leads_in(service) && (spec["type"] != other["type"] || !is_within(sources(spec), sources(other)))
}

/// Whether a Service is reached from outside.
fn leads_in(service: &Value) -> bool {
    matches!(service.pointer("/spec/type").and_then(Value::as_str), Some("NodePort" | "LoadBalancer"))
}

/// Whom the spec of a Service lets in, which is everybody where the list is empty.
fn sources(spec: &Value) -> &[Value] {
    spec["loadBalancerSourceRanges"].as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Whom a policy lets come to a listener, which is everybody where the list is empty; none where it has no rule for it.
fn peers(policy: &DynamicObject, listener: &str) -> Option<Vec<NetworkPolicyPeer>> {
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
