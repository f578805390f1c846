//! A template that no broker has served with is first tried on one broker. Pods that Kubernetes recreates meanwhile,
//! after a machine loss or a kubelet eviction, get the previous template; otherwise a bad image would take down the
//! majority. Pure.
//!
//! If the API server refuses the first pod, there is nothing to wait for. Its broker comes back with the old template
//! and tries again later.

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

/// Minutes until a refused template is retried. The pause doubles each time, because a retry costs a restart.
const FIRST_PAUSE: u64 = 1;

/// The longest pause, in minutes.
const LONGEST_PAUSE: u64 = 60;

/// The StatefulSet's message for a pod that waits for its old claim to disappear, regardless of its template.
pub(super) const CLAIM_GOES: &str = "is being deleted";

/// The last template that brokers served with.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Served {
    /// The fingerprint of the spec that it was built from.
    pub(crate) mark: String,
    pub(crate) template: PodTemplateSpec,
}

/// A pod that the API server refused to create.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Refused {
    revision: String,
    /// The reason that Kubernetes gave.
    why: String,
    /// When that was seen, in seconds of the epoch.
    second: i64,
    /// Minutes until the next attempt.
    pause: u64,
}

impl Refused {
    /// Returns the current refusal, if any, backing off from `before`.
    fn seen(revision: &str, before: Option<&Self>, observed: &Observed, now: Timestamp) -> Option<Self> {
        let why = why_refused(observed)?;
        let pause = before.map_or(FIRST_PAUSE, |before| before.pause.saturating_mul(2).min(LONGEST_PAUSE));
        Some(Self { revision: revision.to_owned(), why: shortened(why), second: now.as_second(), pause })
    }

    /// Whether it is too early to try again.
    fn holds(&self, observed: &Observed, now: Timestamp) -> bool {
        // If the previous template is refused too, a retry costs no restart and may be the only way to recover.
        let pause = if observed.pod_refusal.is_some() { FIRST_PAUSE } else { self.pause };
        now.as_second().abs_diff(self.second) / 60 < pause
    }
}

/// The trial of a template that no broker has served with yet.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Trial {
    /// The previous template.
    pub(crate) served: Served,
    /// The revision that one broker is trying, or will try later. While it is set, new pods get the previous template.
    pub(crate) tried: Option<String>,
    /// The latest refusal, kept until that revision has a pod that restarts wait for.
    pub(crate) refused: Option<Refused>,
}

impl Trial {
    /// Why no broker is restarted for now: it would come back with the old template.
    pub(crate) fn why_held(&self) -> Option<String> {
        let Refused { why, pause, .. } = self.refused.as_ref().filter(|_| self.tried.is_some())?;
        Some(format!(
            "a pod of what the spec asks for was refused: {why}; raise the quota, or change the policy or the spec; it is \
             tried again after {pause} min"
        ))
    }
}

/// Computes the trial from the last `decided` recipe, the `kept` one and the upcoming restart. Returns `None` if
/// brokers serve with the recipe.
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
        // A new recipe is being decided. A template that never ran is no fallback.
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
    // If only brokers that restarts do not wait for have the revision, the broker being replaced tries it instead.
    let is_passed_on = !is_tried && is_one_made_anew(observed);
    let has_begun = trying.clone().any(|(ordinal, _)| !is_passed_on || counts(*ordinal));
    if trying.any(|(ordinal, _)| serves_clients(observed, *ordinal)) {
        return None;
    }
    // The StatefulSet controller tries to create missing pods before it reports the revision, so the refusal concerns
    // this revision.
    if !has_begun
        && !is_tried
        && let Some(anew) = Refused::seen(revision, refused.as_ref(), observed, now)
    {
        return Some(Trial { served, tried: Some(revision.to_owned()), refused: Some(anew) });
    }
    // The broker being replaced must get the new template. And if none serves, there is no majority to protect, only
    // one to regain.
    let is_given = matches!(restart, Restart::Replace(_) | Restart::Ask(_));
    // If the other pods are refused with the old template, the trial broker would stay alone and never serve. Wait
    // before concluding that: a briefly unavailable webhook refuses them too, and they would come back with a template
    // that may hang.
    let stays_alone = is_long_refused(observed, now) && restart::stands_still(observed);
    let protects = (is_tried && !stays_alone) || observed.pods.keys().any(|ordinal| serves_clients(observed, *ordinal));
    let goes_on = is_tried && are_all_made_anew(observed, is_given);
    let waits = awaits_its_time(observed, gate, is_tried);
    let tried = (((has_begun || waits) && !is_given && protects) || goes_on).then(|| revision.to_owned());
    Some(Trial { served, tried, refused })
}

/// Whether the trial starts only later, for example on approval. That may take weeks, and all pods may be lost at once
/// before then. A pod that is being recreated while the StatefulSet has the new template gets it, because it may have
/// been replaced for that purpose. False if pods are refused: the new template may be the only way to recover.
fn awaits_its_time(observed: &Observed, gate: Gate, is_tried: bool) -> bool {
    gate != Gate::Open && (is_tried || !is_one_made_anew(observed)) && why_refused(observed).is_none()
}

/// Whether `replicas` is 0, or the pods have yet to come back from that or from deletion. The trial pod disappeared
/// with the others, and all would get the new template at once. Does not apply if they are refused with the old
/// template: the new one may be the only way to recover.
fn are_all_made_anew(observed: &Observed, is_given: bool) -> bool {
    // A stopping broker may still report that it serves, and with its help so may one that is already back.
    let none_serves = !observed.pods.keys().any(|it| serves_clients(observed, *it) && !is_going(observed, *it));
    let anew = made_anew(observed).count();
    let come_back = (anew > 1 || (anew == 1 && none_serves)) && why_refused(observed).is_none();
    observed.replicas() == 0 || (come_back && !is_given)
}

/// Returns why a pod is refused, if its template may be the cause.
pub(super) fn why_refused(observed: &Observed) -> Option<&str> {
    observed.pod_refusal.as_deref().filter(|why| !why.contains(CLAIM_GOES))
}

/// Whether the StatefulSet is annotated with a trial in progress.
pub(super) fn is_under_way(observed: &Observed) -> bool {
    observed.stateful_set.as_ref().is_some_and(|set| set.annotations().contains_key(TRIED_ANNOTATION))
}

/// Whether some pod is terminating or missing, and about to be recreated from the StatefulSet's template.
pub(super) fn is_one_made_anew(observed: &Observed) -> bool {
    made_anew(observed).next().is_some()
}

/// Whether a pod that is being recreated is worth waiting for. One that is refused or long missing may never appear.
pub(super) fn is_one_coming(observed: &Observed) -> bool {
    why_refused(observed).is_none() && made_anew(observed).any(|ordinal| !observed.long_missing.contains(&ordinal))
}

/// The brokers whose pods are about to be recreated from the StatefulSet's template.
fn made_anew(observed: &Observed) -> impl Iterator<Item = u32> {
    (0..observed.replicas()).filter(move |it| !machines::is_away(observed, *it) && is_going(observed, *it))
}

/// Whether a pod is terminating or missing.
fn is_going(observed: &Observed, ordinal: u32) -> bool {
    observed.pods.get(&ordinal).is_none_or(|pod| pod.metadata.deletion_timestamp.is_some())
}

/// Returns the pod revision of `recipe` and whether it is on trial, or `None` until Kubernetes reports it.
fn revision<'a>(recipe: &Recipe, observed: &'a Observed) -> Option<(&'a str, bool)> {
    let set = observed.stateful_set.as_ref()?;
    let is_tried = is_under_way(observed);
    let has_it = || {
        set.annotations().get(INPUT_ANNOTATION) == Some(&recipe.mark)
            && set.spec.as_ref().and_then(|spec| image(&spec.template)) == recipe.image()
    };
    (is_tried || has_it()).then(|| restart::revision(Some(set))).flatten().map(|revision| (revision, is_tried))
}
