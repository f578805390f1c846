//! Sends `spec.virtualHosts` to the brokers, and reports in the condition `VirtualHostsInSync` whether they have it.
//!
//! That condition is also the record that the brokers may have something from this spec. It is written before the first put, and
//! dropped when they have nothing any more. A cluster with neither the field nor the condition is asked nothing.

use std::time::Duration;

use ferrymq_admin_api::{CallError, Reason as Refusal, VirtualHostSet};
use ferrymq_api::{Cluster, ConditionType, MessageQueue, Reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::runtime::events::EventType;

use crate::{
    context::Context,
    error::{ReconcileError, chain},
    message_queue::{act::client, condition_draft::ConditionDraft, dereference::Observed, majority},
};

const KIND: ConditionType = ConditionType::VirtualHostsInSync;

/// The initial backoff for resending a set that was not accepted. An edit never waits.
const PUT_AGAIN: Duration = Duration::from_secs(2);

/// What a reconcile has found out about the virtual hosts.
#[derive(Debug, Default, PartialEq)]
pub(crate) enum Outcome {
    /// Nothing new: the condition reported for this spec stays.
    #[default]
    NoNews,
    /// The condition has to be written before anything is put.
    RecordFirst,
    /// The brokers have what the spec says.
    InSync,
    /// They do not, or cannot tell.
    Failed(Reason, String),
}

fn recorded(resource: &MessageQueue) -> Option<&Condition> {
    resource.status.as_ref()?.conditions.iter().find(|condition| condition.type_ == KIND.as_str())
}

/// Compares the spec with the brokers' state, and sends it if they differ. `own` are the cluster's own serving brokers.
pub(super) async fn reconcile(
    resource: &MessageQueue,
    cluster: &Cluster,
    own: &[u32],
    observed: &Observed,
    context: &Context,
) -> Outcome {
    let Ok(set) = &cluster.virtual_hosts else { return Outcome::NoNews };
    if recorded(resource).is_none() {
        return if set.hosts.is_empty() { Outcome::NoNews } else { Outcome::RecordFirst };
    }
    // Without a majority the call would only use up the time that this reconcile has for brokers.
    let is_led = observed.view.as_ref().is_some_and(majority::is_catalogue_led);
    let Some(ordinal) = observed.teller.filter(|teller| is_led && own.contains(teller)) else { return silent() };
    Box::pin(put_if_different(resource, set, ordinal, observed, context)).await.unwrap_or_else(|error| {
        Outcome::Failed(Reason::Unknown, format!("the brokers do not list their virtual hosts: {}", chain(&error)))
    })
}

async fn put_if_different(
    resource: &MessageQueue,
    set: &VirtualHostSet,
    ordinal: u32,
    observed: &Observed,
    context: &Context,
) -> Result<Outcome, ReconcileError> {
    let credentials = &observed.credentials;
    let (Some(address), Some(trust)) = (observed.address(ordinal), &credentials.trust) else { return Ok(silent()) };
    let views = match context.connections.to(&address, &credentials.token, trust)?.virtual_hosts().await {
        Err(CallError::Refused(refusal)) if refusal.reason == Refusal::NotFound => {
            return Ok(if set.hosts.is_empty() { Outcome::InSync } else { too_old() });
        }
        answer => answer?,
    };
    let key = format!("virtual hosts of {:?} at {:?}", resource.metadata.uid, resource.metadata.generation);
    if set.is_in_force(&views) {
        context.overwritten.went_on(&key);
        return Ok(Outcome::InSync);
    }
    if !context.overwritten.is_due(&key, PUT_AGAIN) {
        return Ok(Outcome::NoNews);
    }
    let Some(client) = client(observed, ordinal)? else { return Ok(silent()) };
    let failure = match client.declare_virtual_hosts(set).await {
        Ok(views) if set.is_in_force(&views) => {
            let note = "the brokers have the virtual hosts and policies of the spec".to_owned();
            context.tell(resource, EventType::Normal, "VirtualHostsDeclared", "Declare", note).await;
            return Ok(Outcome::InSync);
        }
        Ok(_) => too_old(),
        Err(CallError::Refused(refusal)) if refusal.reason == Refusal::Invalid => {
            Outcome::Failed(Reason::Invalid, unchanged(&format!("spec.virtualHosts: {refusal}")))
        }
        Err(error) => {
            let why = format!("the brokers do not take spec.virtualHosts now: {}", chain(&error));
            Outcome::Failed(Reason::ClusterNotReady, why)
        }
    };
    context.overwritten.failed(&key);
    Ok(failure)
}

fn silent() -> Outcome {
    Outcome::Failed(Reason::Unknown, "no broker with a majority can be asked for its virtual hosts".to_owned())
}

fn too_old() -> Outcome {
    let why = "the brokers do not know what spec.virtualHosts asks for; upgrade them, see UpdateComplete";
    Outcome::Failed(Reason::BrokersTooOld, why.to_owned())
}

fn unchanged(why: &str) -> String {
    format!("{why}. All virtual hosts and policies stay as they are until that is mended")
}

/// Adds the condition, if there is one. `Stalled` and `Reconciling` follow it, unless they report something else.
/// `Ready` does not: its transition time shows how long brokers have been down.
pub(super) fn report(
    resource: &MessageQueue,
    cluster: &Cluster,
    outcome: &Outcome,
    verdicts: &mut Vec<ConditionDraft>,
) {
    let Some((reason, message)) = reason(resource, cluster, outcome) else { return };
    let holds = |kind: ConditionType| verdicts.iter().any(|it| it.kind == kind && it.status == Some(true));
    let (is_stalled, is_busy) = (holds(ConditionType::Stalled), holds(ConditionType::Reconciling));
    let follow: &[(ConditionType, bool)] = match reason {
        _ if is_stalled || cluster.paused => &[],
        Reason::Declared => &[],
        Reason::Invalid => &[(ConditionType::Stalled, true), (ConditionType::Reconciling, false)],
        _ if is_busy || cluster.replicas == 0 => &[],
        _ => &[(ConditionType::Reconciling, true)],
    };
    for verdict in verdicts.iter_mut() {
        if let Some(&(kind, status)) = follow.iter().find(|(kind, _)| *kind == verdict.kind) {
            *verdict = ConditionDraft { kind, status: Some(status), reason, message: message.clone() };
        }
    }
    let status = (reason != Reason::Unknown).then_some(reason == Reason::Declared);
    verdicts.push(ConditionDraft { kind: KIND, status, reason, message });
}

fn reason(resource: &MessageQueue, cluster: &Cluster, outcome: &Outcome) -> Option<(Reason, String)> {
    let before = recorded(resource);
    if resource.spec.virtual_hosts.is_empty() && (before.is_none() || *outcome == Outcome::InSync) {
        return None;
    }
    let kept = || {
        let before = before.filter(|it| it.observed_generation == resource.metadata.generation)?;
        Some((*Reason::ALL.iter().find(|reason| reason.as_str() == before.reason)?, before.message.clone()))
    };
    Some(match (&cluster.virtual_hosts, outcome) {
        (Err(invalid), _) => (Reason::Invalid, unchanged(&invalid.to_string())),
        (_, Outcome::InSync) => (Reason::Declared, "the brokers have what spec.virtualHosts asks for".to_owned()),
        (_, Outcome::Failed(reason, why)) => (*reason, why.clone()),
        (_, Outcome::NoNews | Outcome::RecordFirst) => kept().unwrap_or_else(|| {
            (Reason::Unknown, "spec.virtualHosts is yet to be compared with what the brokers have".to_owned())
        }),
    })
}
