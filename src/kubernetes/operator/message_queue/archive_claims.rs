//! The claims of archives: the one that a cluster is archived on, and the one that it was restored from. They are somebody else's,
//! and every broker's pod mounts them. A broker that runs goes on without; once it is stopped, it stays away.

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

/// Why a new pod cannot count on a claim. One that is pending may only wait for its first pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Unusable {
    Missing,
    /// It stays for the pods that have it, and no other one gets it.
    Terminating,
    /// Its volume is gone.
    Lost,
    /// The API server does not say, for this reason.
    Unread(String),
}

/// Those that cannot be counted on, by name: of the spec, and of what pods are made of until they may be restarted.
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
            // Only restarts wait for it, and not all else that a reconcile does.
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

/// Why a broker that is restarted now would not come back, where pods are made of what is `kept`, or else of the spec. What the
/// old pods mount does not count: to restart them without a claim is the way out.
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

/// Why nobody is to be told to stop a broker: the [`trouble`] of what was decided last, whatever the spec asks for by now.
pub(super) fn no_start(cluster: &Cluster, observed: &Observed) -> Option<Trouble> {
    trouble(cluster, Recipe::read(cluster, observed).as_ref(), observed)
}

/// Why pods stay made of what was decided `before`: the spec names a claim that cannot be counted on, and that this, or what served
/// before it, does without. No broker would be restarted to try the new template, so nothing would put the old one back.
pub(super) fn awaited(cluster: &Cluster, before: &Recipe, observed: &Observed) -> Option<Trouble> {
    let (asked, decided) = (of_spec(cluster), of_pods(&before.template));
    let served = before.served.as_ref().map(|served| of_pods(&served.template));
    let is_mounted = |name: &str| decided.contains(name) && served.as_ref().is_none_or(|served| served.contains(name));
    let mut unusable = observed.unusable_claims.iter();
    let (name, why) = unusable.find(|(name, _)| asked.contains(name.as_str()) && !is_mounted(name.as_str()))?;
    let follows = "no pod would start with it: pods stay as they are, whatever else the spec asks of them";
    Some(told(cluster, name, why, follows, "take it out of spec.backup or spec.restoreFrom"))
}

/// How a claim is, what `follows` from that, and what to do; `out` is the way to do without it.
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
