//! The archive claims: the one that a cluster archives to, and the one that it was restored from. The operator does not
//! own them, but every broker pod mounts them. A running broker continues without them; once stopped, it cannot start
//! again.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_api::{Cluster, MessageQueue, Reason};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{PersistentVolumeClaim, PodTemplateSpec},
};
use kube::{Api, ResourceExt};

use crate::{
    context::Context,
    error::chain,
    message_queue::{
        dereference::Observed,
        recipe::Recipe,
        trouble::{Trouble, shortened},
    },
    names::{ARCHIVE, RESTORE, is_plain},
};

/// Why a new pod cannot rely on a claim. A pending claim may just be waiting for its first pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Unusable {
    Missing,
    /// Existing pods keep it, but no new pod can mount it.
    Terminating,
    /// Its volume is gone.
    Lost,
    /// Reading the claim failed with this error.
    Unread(String),
}

/// Returns the unusable claims by name. Checks those in the spec and those in the pod template that applies until pods
/// may be restarted.
pub(super) async fn read(
    context: &Context,
    resource: &MessageQueue,
    stateful_set: Option<&StatefulSet>,
) -> BTreeMap<String, Unusable> {
    let mut names = Cluster::check(resource).map(|cluster| of_spec(&cluster)).unwrap_or_default();
    names.extend(stateful_set.and_then(|set| set.spec.as_ref()).into_iter().flat_map(|spec| of_pods(&spec.template)));
    let claims =
        Api::<PersistentVolumeClaim>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default());
    let mut unusable = BTreeMap::new();
    for name in names {
        let claim = if is_plain(&name) { claims.get_opt(&name).await } else { Ok(None) };
        let why = match claim {
            Ok(None) => Unusable::Missing,
            Ok(Some(claim)) if claim.metadata.deletion_timestamp.is_some() => Unusable::Terminating,
            Ok(Some(claim)) if claim.status.as_ref().and_then(|it| it.phase.as_deref()) == Some("Lost") => {
                Unusable::Lost
            }
            Ok(Some(_)) => continue,
            // This blocks only restarts, not the rest of the reconcile.
            Err(error) => Unusable::Unread(shortened(&chain(&error))),
        };
        unusable.insert(name, why);
    }
    unusable
}

fn of_spec(cluster: &Cluster) -> BTreeSet<String> {
    let archive = cluster.backup.as_ref().and_then(|backup| backup.source.claim());
    let restore = cluster.restore.as_ref().and_then(|restore| restore.source.claim());
    archive.into_iter().chain(restore).map(str::to_owned).collect()
}

fn of_pods(template: &PodTemplateSpec) -> BTreeSet<String> {
    let volumes = template.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    volumes
        .filter(|volume| volume.name == ARCHIVE.volume || volume.name == RESTORE.volume)
        .filter_map(|volume| Some(volume.persistent_volume_claim.as_ref()?.claim_name.clone()))
        .collect()
}

/// Why a broker restarted now would not come back, given that pods are built from `kept`, or else from the spec. The
/// old pods' mounts do not count: restarting them without the claim is the fix.
pub(super) fn trouble(cluster: &Cluster, kept: Option<&Recipe>, observed: &Observed) -> Option<Trouble> {
    let mounted = kept.map_or_else(|| of_spec(cluster), |kept| of_pods(&kept.template));
    let (name, why) = observed.unusable_claims.iter().find(|(name, _)| mounted.contains(name.as_str()))?;
    let instead = kept.filter(|_| !of_spec(cluster).contains(name)).and_then(|kept| awaited(cluster, kept, observed));
    let out = match instead {
        Some(instead) => format!("see to the one that the spec names now: {}", instead.message),
        None => "take it out of spec.backup or spec.restoreFrom, and let the brokers be restarted".to_owned(),
    };
    let follows = "no broker's pod starts without it: none is restarted, and none should be stopped";
    Some(told(cluster, name, why, follows, &out))
}

/// Why users must not be advised to stop a broker: the [`trouble`] of the last recipe, whatever the spec says now.
pub(super) fn no_start(cluster: &Cluster, observed: &Observed) -> Option<Trouble> {
    trouble(cluster, Recipe::read(cluster, observed).as_ref(), observed)
}

/// Why pods keep the recipe `before`: the spec names an unusable claim that this recipe, or the one that served before
/// it, does not need. No broker would be restarted to try the new template, so nothing would roll it back.
pub(super) fn awaited(cluster: &Cluster, before: &Recipe, observed: &Observed) -> Option<Trouble> {
    let (asked, decided) = (of_spec(cluster), of_pods(&before.template));
    let served = before.served.as_ref().map(|served| of_pods(&served.template));
    let is_mounted = |name: &str| decided.contains(name) && served.as_ref().is_none_or(|served| served.contains(name));
    let mut unusable = observed.unusable_claims.iter();
    let (name, why) = unusable.find(|(name, _)| asked.contains(name.as_str()) && !is_mounted(name.as_str()))?;
    let follows = "no pod would start with it: pods stay as they are, whatever else the spec asks of them";
    Some(told(cluster, name, why, follows, "take it out of spec.backup or spec.restoreFrom"))
}

/// Reports a claim's state, the consequence (`follows`) and the remedy. `out` says how to do without the claim.
fn told(cluster: &Cluster, name: &str, why: &Unusable, follows: &str, out: &str) -> Trouble {
    let (state, advice) = match why {
        Unusable::Missing => ("is not there".to_owned(), format!("make it, or {out}")),
        Unusable::Terminating => ("is being deleted".to_owned(), out.to_owned()),
        Unusable::Lost => ("has lost its volume".to_owned(), format!("bring that back, or {out}")),
        Unusable::Unread(error) => (format!("cannot be read ({error})"), "it is asked for again".to_owned()),
    };
    Trouble {
        reason: Reason::VolumeNotBound,
        message: format!("PersistentVolumeClaim {name} {state}, and {follows}; {advice}"),
        stalls: cluster.replicas > 0 && !matches!(why, Unusable::Unread(_)),
    }
}
