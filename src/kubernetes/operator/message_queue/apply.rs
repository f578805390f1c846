//! Writes the Kubernetes objects in the order in which the pods need them. Objects that are already up to date are
//! skipped.

use std::{collections::BTreeSet, time::Duration};

use ferrymq_api::Cluster;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::Value;

use crate::{
    backoff::{LONGEST, pause},
    context::Context,
    error::{ReconcileError, takes_no_dry_run},
    message_queue::{
        admitted::Admitted,
        dereference::Observed,
        stale_keys, strays,
        trouble::Trouble,
        widening::{has_fewer_peers, is_ahead_of_policy, lets_more_in},
    },
    names::{self, FIELD_MANAGER},
    objects::{Kind, Object, controller, difference, fingerprint, is_there, other_writers},
};

/// How many identical writes of an object it takes to consider them futile.
const IN_VAIN: u32 = 5;

/// The StatefulSet spec field that says when Kubernetes deletes its claims.
const RETENTION: &str = "persistentVolumeClaimRetentionPolicy";

/// An object that was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Written {
    /// Its kind and name.
    pub(crate) title: String,
    /// The object did not exist before.
    pub(crate) is_new: bool,
}

/// Writes the objects that differ and returns them. If an object that pods can do without is refused, this is recorded
/// and blocks nothing else. However, no listener is exposed, or exposed more widely, before the NetworkPolicy says who
/// may connect. A policy that is held back for the `awaited` Services does not count: it still has a listener's
/// previous peers.
///
/// Once an object that pods need is refused, only changes that restrict access are written.
pub(crate) async fn write(
    cluster: &Cluster,
    objects: &[Object],
    awaited: &BTreeSet<String>,
    observed: &Observed,
    context: &Context,
    setback: &mut Option<Trouble>,
) -> Result<Vec<Written>, ReconcileError> {
    let (mut written, mut fought_for, mut refused) = (Vec::new(), None, None);
    // The policy counts only once it is observed or written: a refused policy is not retried every time, and a foreign
    // one is not written.
    let mut awaits_policy = cluster.network_policy.is_some();
    for object in objects {
        let there = observed.objects.get(&(object.kind, object.name.clone()));
        let there = match there {
            Some(there) => Some(
                serde_json::to_value(there)
                    .map_err(|source| ReconcileError::Malformed { what: object.title(), source })?,
            ),
            None => None,
        };
        let is_as_wanted = |there: &Value| {
            is_there(&object.value, there)
                && !strays::are_in(there, &object.value)
                && stale_keys::of(there, &object.value).is_empty()
        };
        if there.as_ref().is_some_and(is_as_wanted) {
            awaits_policy &= object.kind != Kind::NetworkPolicy;
            continue;
        }
        if refused.is_some() && !only_shuts_out(object, there.as_ref(), observed) {
            continue;
        }
        // A Service that the policy waits for cannot itself wait for the policy. A Service that narrows access does not
        // wait either.
        let narrows = there.as_ref().is_some_and(|there| lets_more_in(there, &object.value));
        let awaits_release = !awaited.is_empty() && !awaited.contains(&object.name) && !narrows;
        if (awaits_policy || awaits_release) && exposes(cluster, object, there.as_ref()) {
            continue;
        }
        if awaits_policy && !narrows && is_ahead_of_policy(&cluster.listeners, object, observed) {
            continue;
        }
        let write = one(&cluster.namespace, object, there.as_ref(), context);
        let outcome = if object.kind.carries_pods() {
            write.await
        } else {
            match context.refusals.attempt(&key(&cluster.namespace, object), write).await {
                Ok(is_known) => Ok(is_known),
                Err(trouble) => {
                    *setback = setback.take().or(trouble);
                    continue;
                }
            }
        };
        match outcome {
            Ok(false) => {}
            Ok(true) => {
                awaits_policy &= object.kind != Kind::NetworkPolicy;
                let (name, namespace, title) = (&cluster.name, &cluster.namespace, object.title());
                tracing::info!(cluster = %name, %namespace, object = %title, "written");
                written.push(Written { title, is_new: there.is_none() });
            }
            // A fight over this object must not block the others.
            Err(error @ ReconcileError::Overwritten { .. }) => {
                fought_for.get_or_insert(error);
            }
            Err(error) => refused = Some(error),
        }
    }
    refused.or(fought_for).map_or(Ok(written), Err)
}

/// Whether writing an object can only restrict access. Only such writes may get ahead of the ConfigMap: a listener that
/// was removed from the spec is planned from the record there, which may allow more than is currently open.
fn only_shuts_out(object: &Object, there: Option<&Value>, observed: &Observed) -> bool {
    match (object.kind, there) {
        (Kind::NetworkPolicy, Some(there)) => has_fewer_peers(&object.value, there),
        (Kind::NetworkPolicy, None) => !observed.pods.is_empty(),
        (Kind::Service, Some(there)) => lets_more_in(there, &object.value) && !lets_more_in(&object.value, there),
        _ => false,
    }
}

/// Whether writing an object exposes a listener: its Service is new, or admits clients that it did not before.
fn exposes(cluster: &Cluster, object: &Object, there: Option<&Value>) -> bool {
    object.kind == Kind::Service
        && ![names::nodes_service(&cluster.name), names::client_service(&cluster.name)].contains(&object.name)
        && there.is_none_or(|there| lets_more_in(&object.value, there))
}

/// Limits fights with a webhook or another controller that reverts or deletes an object after every write. After a few
/// attempts the writes back off and the conflict is reported. Returns the error to report if the object is written once
/// more.
fn in_vain(
    key: &str,
    object: &Object,
    there: Option<&Value>,
    context: &Context,
) -> Result<Option<ReconcileError>, ReconcileError> {
    let Some((times, last)) = context.overwritten.failures(key) else { return Ok(None) };
    let last = last.elapsed();
    if last >= 3 * LONGEST {
        context.overwritten.went_on(key);
        return Ok(None);
    }
    if times < IN_VAIN {
        return Ok(None);
    }
    let pause = pause(times - IN_VAIN + 1, Duration::from_secs(1), None);
    if last < pause {
        return Err(overwritten(object, there, pause.saturating_sub(last)));
    }
    Ok(Some(overwritten(object, there, pause)))
}

/// Describes what happens to an object after every write, and who does it.
fn overwritten(object: &Object, there: Option<&Value>, again: Duration) -> ReconcileError {
    let owns_claims = there.is_some_and(|there| there["spec"][RETENTION]["whenDeleted"] == "Delete");
    let change = match there.and_then(|there| difference(&object.value, there)) {
        // This outranks other differences: a user who sees a stalled cluster may well delete it, to recreate it on its
        // volumes.
        _ if owns_claims => format!(
            "deleting it or the MessageQueue would delete every claim, whatever reclaimPolicy says, as \
             spec.{RETENTION}.whenDeleted is set to Delete"
        ),
        Some(field) if !field.is_empty() => format!("{field} is changed back"),
        Some(_) => "it is changed back".to_owned(),
        None if there.is_some() => "something is added to spec.template".to_owned(),
        None => "it is deleted".to_owned(),
    };
    let others = there.map(other_writers).unwrap_or_default();
    let by = match there {
        Some(_) if others.is_empty() => "an admission webhook".to_owned(),
        Some(_) => others.into_iter().collect::<Vec<_>>().join(" or "),
        None => "somebody".to_owned(),
    };
    ReconcileError::Overwritten { what: object.title(), change, by, again }
}

/// Identifies an object together with its desired content.
fn key(namespace: &str, object: &Object) -> String {
    format!("{namespace} {} {}", object.title(), fingerprint(&object.value))
}

/// Writes one object over the existing one. Returns whether the API server knows its kind.
pub(crate) async fn one(
    namespace: &str,
    object: &Object,
    there: Option<&Value>,
    context: &Context,
) -> Result<bool, ReconcileError> {
    let key = key(namespace, object);
    // New desired content is not a revert: a budget goes down and up with every broker restart.
    context.overwritten.turned_to(&format!("{namespace} {} ", object.title()), &key);
    let in_vain = in_vain(&key, object, there, context)?;
    if let Some(there) = there.filter(|there| strays::are_in(there, &object.value) || strays::were_in(there)) {
        let api = object.kind.api(&context.client, namespace);
        let failed = |source| ReconcileError::Write { what: object.title(), source };
        strays::take_out(&api, &object.name, there, &object.value).await.map_err(failed)?;
    }
    if object.kind == Kind::StatefulSet && object.value["spec"]["replicas"] == 0 {
        check_claims_stay(namespace, object, context).await?;
    }
    if !put(namespace, object, there, context).await? {
        return Ok(false);
    }
    // Only an accepted write can be reverted.
    context.overwritten.failed(&key);
    in_vain.map_or(Ok(true), Err)
}

/// Dry-runs a StatefulSet with zero replicas, because an admission policy added since the last write only shows on the
/// next one. Other scale-downs are not checked: the brokers that they remove hold no data.
async fn check_claims_stay(namespace: &str, object: &Object, context: &Context) -> Result<(), ReconcileError> {
    let api = object.kind.api(&context.client, namespace);
    let dry_run = PatchParams { dry_run: true, ..PatchParams::apply(FIELD_MANAGER).force() };
    match api.patch(&object.name, &dry_run, &Patch::Apply(&object.value)).await {
        Ok(set) if set.data["spec"][RETENTION]["whenScaled"] == "Delete" => Err(ReconcileError::Overwritten {
            what: object.title(),
            change: "it is not scaled to 0, which would delete every claim, as \
                     spec.persistentVolumeClaimRetentionPolicy.whenScaled is set to Delete"
                .to_owned(),
            by: "an admission webhook".to_owned(),
            again: Duration::ZERO,
        }),
        Ok(_) => Ok(()),
        // A webhook with side effects makes every dry run fail, so no cluster could ever be stopped.
        Err(error) if takes_no_dry_run(&error) => Ok(()),
        Err(source) => Err(ReconcileError::Write { what: object.title(), source }),
    }
}

async fn put(
    namespace: &str,
    object: &Object,
    there: Option<&Value>,
    context: &Context,
) -> Result<bool, ReconcileError> {
    let api = object.kind.api(&context.client, namespace);
    let failed = |source| ReconcileError::Write { what: object.title(), source };
    if object.kind == Kind::Secret && there.is_none() {
        // A password is generated only once: of two concurrent writers, the second fails here and reads the first
        // one's.
        let object = serde_json::from_value(object.value.clone())
            .map_err(|source| ReconcileError::Malformed { what: object.title(), source })?;
        let parameters = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
        api.create(&parameters, &object).await.map_err(failed)?;
        return Ok(true);
    }
    let mut value = object.value.clone();
    // A Secret is built from its content at read time, and a password that was replaced or deleted since must not be
    // restored. Nor must the ConfigMap's owner: its absence is what keeps the volumes after `--cascade=orphan`.
    if matches!(object.kind, Kind::Secret | Kind::ConfigMap)
        && let Some(read) = there.and_then(|there| there.get("metadata"))
        && let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut)
    {
        // An apply recreates a deleted object whatever version it names, unless it names a uid. A uid alone does not
        // work for the other kinds: a recreated object would make the request invalid rather than a conflict, which
        // would stall the cluster.
        for field in ["resourceVersion", "uid"] {
            if let Some(as_read) = read.get(field) {
                metadata.insert(field.to_owned(), as_read.clone());
            }
        }
    }
    match api.patch(&object.name, &PatchParams::apply(FIELD_MANAGER).force(), &Patch::Apply(&value)).await {
        Ok(applied) if object.kind == Kind::Secret => {
            let applied = serde_json::to_value(applied)
                .map_err(|source| ReconcileError::Malformed { what: object.title(), source })?;
            stale_keys::take_out(&api, &object.name, &applied, &object.value).await.map_err(failed)?;
            Ok(true)
        }
        Ok(applied) if object.kind == Kind::StatefulSet => {
            let answer = serde_json::to_value(&applied)
                .map_err(|source| ReconcileError::Malformed { what: object.title(), source })?;
            if let Some((cluster, admitted)) = controller(&applied).zip(Admitted::of(&object.value, &answer)) {
                context.remembered.keep_admitted(&cluster.uid, admitted, &context.clusters);
            }
            Ok(true)
        }
        Ok(_) => Ok(true),
        // cert-manager is not installed, as the condition says.
        Err(kube::Error::Api(status)) if object.kind == Kind::Certificate && status.code == 404 => Ok(false),
        Err(error) => Err(failed(error)),
    }
}
