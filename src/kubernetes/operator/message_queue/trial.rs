//! What no broker has served with yet. One broker tries it. Whatever Kubernetes makes anew meanwhile, as a machine goes or a
//! kubelet evicts, is made of what brokers served with before: else a bad image would take the majority. Pure.
//!
//! Where the API server refuses the first pod, there is none to wait for. Its broker comes back as it was, and tries again later.

use ferrymq_api::Cluster;
use k8s_openapi::{api::core::v1::PodTemplateSpec, jiff::Timestamp};
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use crate::{
    message_queue::{
        dereference::Observed,
        machines,
        recipe::{Recipe, image},
        restart::{self, Restart, revision_of, serves_clients},
        trouble::{is_long_refused, shortened},
        update::Gate,
    },
    names::{INPUT_ANNOTATION, TRIED_ANNOTATION},
};

/// After how many minutes what was refused is tried again: twice as many each time, as it costs a restart.
const FIRST_PAUSE: u64 = 1;

/// After how many at most.
const LONGEST_PAUSE: u64 = 60;

/// How a StatefulSet says that a pod waits for its old claim to go, whatever it is made of.
pub(super) const CLAIM_GOES: &str = "is being deleted";

/// What brokers served with last.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Served {
    /// Which state of the resource's spec it was made from.
    pub(crate) mark: String,
    pub(crate) template: PodTemplateSpec,
}

/// A pod that the API server did not make.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Refused {
    revision: String,
    /// As Kubernetes said it.
    why: String,
    /// When that was seen, in seconds of the epoch.
    second: i64,
    /// For how many minutes it is not tried again.
    pause: u64,
}

impl Refused {
    /// The refusal that there is now, after the one before.
    fn seen(revision: &str, before: Option<&Self>, observed: &Observed, now: Timestamp) -> Option<Self> {
        let why = why_refused(observed)?;
        let pause = before.map_or(FIRST_PAUSE, |before| before.pause.saturating_mul(2).min(LONGEST_PAUSE));
        Some(Self { revision: revision.to_owned(), why: shortened(why), second: now.as_second(), pause })
    }

    /// Whether it is too early to try again.
    fn holds(&self, observed: &Observed, now: Timestamp) -> bool {
        // Where what there was before is refused as well, trying costs no restart, and may be the only way back.
        let pause = if observed.pod_refusal.is_some() { FIRST_PAUSE } else { self.pause };
        now.as_second().abs_diff(self.second) / 60 < pause
    }
}

/// Something that no broker has served with yet.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Trial {
    /// What there was before.
    pub(crate) served: Served,
    /// The revision that one broker tries, or is to try later: pods are made of what there was before, for as long as that lasts.
    pub(crate) tried: Option<String>,
    /// The last refusal, until there is a pod of it that restarts wait for.
    pub(crate) refused: Option<Refused>,
}

impl Trial {
    /// Why no broker is restarted for now: it would come back as it was.
    pub(crate) fn why_held(&self) -> Option<String> {
        let Refused { why, pause, .. } = self.refused.as_ref().filter(|_| self.tried.is_some())?;
        Some(format!(
            "a pod of what the spec asks for was refused: {why}; raise the quota, or change the policy or the spec; it is \
             tried again after {pause} min"
        ))
    }
}

/// What is tried, from what was decided last, what of that stays, and what is about to happen; nothing where brokers serve with
/// it.
pub(crate) fn next(
    cluster: &Cluster,
    decided: Option<&Recipe>,
    kept: Option<&Recipe>,
    restart: &Restart,
    gate: Gate,
    observed: &Observed,
    now: Timestamp,
) -> Option<Trial> {
    let Some(kept) = kept else {
        // Something else is decided now. What was never seen to run is not what to go back to.
        let decided = decided?;
        let last = || Served { mark: decided.mark.clone(), template: decided.template.clone() };
        return Some(Trial { served: decided.served.clone().unwrap_or_else(last), tried: None, refused: None });
    };
    let served = kept.served.clone()?;
    let counts = |ordinal: u32| !restart::is_passed_over(cluster, observed, ordinal);
    let is_made = |revision: &str| {
        observed.pods.iter().any(|(ordinal, pod)| revision_of(pod) == Some(revision) && counts(*ordinal))
    };
    let refused = kept.refused.clone().filter(|refused| !is_made(&refused.revision));
    let held = refused.as_ref().filter(|refused| refused.holds(observed, now)).map(|refused| refused.revision.clone());
    let Some((revision, is_tried)) = revision(kept, observed).filter(|_| held.is_none()) else {
        return Some(Trial { served, tried: held, refused });
    };
    let mut trying = observed.pods.iter().filter(|(_, pod)| revision_of(pod) == Some(revision));
    // Where only those have it whom restarts do not wait for, who is replaced meanwhile is the one to try it.
    let is_passed_on = !is_tried && is_one_made_anew(observed);
    let has_begun = trying.clone().any(|(ordinal, _)| !is_passed_on || counts(*ordinal));
    if trying.any(|(ordinal, _)| serves_clients(observed, *ordinal)) {
        return None;
    }
    // The StatefulSet's controller tries to make what is missing before it says the revision: this is what it was refused.
    if !has_begun
        && !is_tried
        && let Some(anew) = Refused::seen(revision, refused.as_ref(), observed, now)
    {
        return Some(Trial { served, tried: Some(revision.to_owned()), refused: Some(anew) });
    }
    // Who is replaced is to get it; and where nobody serves there is no majority to be kept, but one to be had.
    let is_given = matches!(restart, Restart::Replace(_) | Restart::Ask(_));
    // Where the others are refused as they were, the one that tries it would stay alone, and never serve. Not at once: a webhook
    // that is away for a moment refuses them too, and they would come back with what may hang.
    let stays_alone = is_long_refused(observed, now) && restart::stands_still(observed);
    let protects = (is_tried && !stays_alone) || observed.pods.keys().any(|ordinal| serves_clients(observed, *ordinal));
    let goes_on = is_tried && are_all_made_anew(observed, is_given);
    let waits = awaits_its_time(observed, gate, is_tried);
    let tried = (((has_begun || waits) && !is_given && protects) || goes_on).then(|| revision.to_owned());
    Some(Trial { served, tried, refused })
}

/// Whether the first broker is to try something only later, as when that is approved: that may be in weeks, and all pods may
/// go together before. A pod that is on its way while the StatefulSet has what is new gets that: it may have been replaced for it.
/// Not where pods are refused: what is new may be the only way back.
fn awaits_its_time(observed: &Observed, gate: Gate, is_tried: bool) -> bool {
    gate != Gate::Open && (is_tried || !is_one_made_anew(observed)) && why_refused(observed).is_none()
}

/// Whether `replicas` is 0, or the pods have yet to come back from that or from being deleted. The one that tried something has
/// gone with the others, and they would get it at once. Not where they are refused as they were: what is new may be the only way
/// back.
fn are_all_made_anew(observed: &Observed, is_given: bool) -> bool {
    // One that stops may still say that it serves; and with its help, so may one that is back already.
    let none_serves = !observed.pods.keys().any(|it| serves_clients(observed, *it) && !is_going(observed, *it));
    let anew = made_anew(observed).count();
    let come_back = (anew > 1 || (anew == 1 && none_serves)) && why_refused(observed).is_none();
    observed.replicas() == 0 || (come_back && !is_given)
}

/// Why a pod is not made, where that may be for what it is made of.
pub(super) fn why_refused(observed: &Observed) -> Option<&str> {
    observed.pod_refusal.as_deref().filter(|why| !why.contains(CLAIM_GOES))
}

/// Whether the StatefulSet says that one broker tries something.
pub(super) fn is_under_way(observed: &Observed) -> bool {
    observed.stateful_set.as_ref().is_some_and(|set| set.annotations().contains_key(TRIED_ANNOTATION))
}

/// Whether a pod stops or is missing, and is about to be made of what the StatefulSet has.
pub(super) fn is_one_made_anew(observed: &Observed) -> bool {
    made_anew(observed).next().is_some()
}

/// Whether such a pod is worth waiting for. Not one that is refused, or has been missing for long: that may never come.
pub(super) fn is_one_coming(observed: &Observed) -> bool {
    why_refused(observed).is_none() && made_anew(observed).any(|ordinal| !observed.long_missing.contains(&ordinal))
}

/// The brokers whose pods are about to be made of what the StatefulSet has.
fn made_anew(observed: &Observed) -> impl Iterator<Item = u32> {
    (0..observed.replicas()).filter(move |it| !machines::is_away(observed, *it) && is_going(observed, *it))
}

/// Whether a pod stops or is missing.
fn is_going(observed: &Observed, ordinal: u32) -> bool {
    observed.pods.get(&ordinal).is_none_or(|pod| pod.metadata.deletion_timestamp.is_some())
}

/// The revision of pods that are made of this, and whether it is being tried; none where Kubernetes has yet to say it.
fn revision<'a>(recipe: &Recipe, observed: &'a Observed) -> Option<(&'a str, bool)> {
    let set = observed.stateful_set.as_ref()?;
    let is_tried = is_under_way(observed);
    let has_it = || {
        set.annotations().get(INPUT_ANNOTATION) == Some(&recipe.mark)
            && set.spec.as_ref().and_then(|spec| image(&spec.template)) == recipe.image()
    };
    (is_tried || has_it()).then(|| restart::revision(Some(set))).flatten().map(|revision| (revision, is_tried))
}
