//! What may happen now, and what must wait for what. Pure.

use std::{collections::BTreeMap, time::SystemTime};

use ferrymq_admin_api::{Configuration, NodeStatus, Phase};
use ferrymq_api::{Cluster, ConditionType, ListenerPort, MessageQueue};
use k8s_openapi::{
    api::core::v1::PersistentVolumeClaim,
    jiff::{SignedDuration, Timestamp},
};
use kube::ResourceExt;

use crate::{
    message_queue::{
        archive_claims, asked_size, batches,
        build::input,
        certificates::{self, Certificates},
        dereference::Observed,
        forming::{self, Forming},
        machines::{self, LostVolume},
        recipe::{self, Recipe},
        restart::{self, Restart},
        scale::{self, Scale, Step},
        set_aside, stopping,
        trial::{self, Trial},
        trouble, unnamed_image,
        update::{Gate, Target, Update, gate},
        volumes,
    },
    names::{self, APPROVED_ANNOTATION},
    objects::Object,
    settings::Settings,
};

/// How long brokers may be down before a change in progress counts as stuck.
pub(super) const COMES_BACK_WITHIN: SignedDuration = SignedDuration::from_mins(10);

/// What may happen now.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Plan {
    /// The desired number of pods, and the next scaling step.
    pub(crate) scale: Scale,
    /// The image of new pods.
    pub(crate) image: String,
    /// The last image that pods used while the spec named none, once this plan is carried out.
    pub(crate) unnamed_image: Option<String>,
    /// The image pull policy.
    pub(crate) pull_policy: Option<String>,
    /// The current pod recipe, if it is kept.
    pub(crate) kept: Option<Recipe>,
    /// The trial of a recipe that no broker has served with yet.
    pub(crate) trial: Option<Trial>,
    /// The configuration file in the ConfigMap, for brokers of earlier versions.
    pub(crate) shared: Option<String>,
    /// The listeners that clients are routed to.
    pub(crate) listeners: Vec<ListenerPort>,
    /// The existing claim templates, which are immutable.
    pub(crate) kept_claims: Option<Vec<PersistentVolumeClaim>>,
    /// The volume size for new claim templates.
    pub(crate) volume_size: String,
    /// Larger volumes must be replaced.
    pub(crate) shrinks: bool,
    /// The pending restarts.
    pub(crate) update: Option<Update>,
    /// Brokers were away for longer than a restart takes.
    pub(crate) overdue: bool,
    /// Whether the cluster is to be formed.
    pub(crate) forming: Forming,
    /// Forming is waiting for larger volumes.
    pub(crate) awaits_room: bool,
    /// Which broker may be restarted.
    pub(crate) restart: Restart,
    /// Which certificates to generate, and the condition of all of them.
    pub(crate) certificates: Certificates,
    /// The operator's namespace, if it runs in the Kubernetes cluster.
    pub(crate) operator_namespace: Option<String>,
    /// What to do about a volume that was lost with its machine.
    pub(crate) lost_volume: Option<LostVolume>,
}

impl Plan {
    /// Returns the cluster as clients should see it now, with the listeners that they are routed to.
    pub(crate) fn as_led_to(&self, cluster: &Cluster) -> Cluster {
        let mut led_to = cluster.clone();
        led_to.listeners.clone_from(&self.listeners);
        led_to
    }

    /// Whether carrying out the plan with the `planned` objects may remove a broker, a pod, a volume or another object
    /// of the cluster.
    pub(crate) fn takes_away(&self, planned: &[Object], observed: &Observed) -> bool {
        // Every field and variant is listed, so that whoever adds one must decide whether it removes something.
        let Self {
            scale: Scale { replicas, step },
            restart,
            lost_volume,
            image: _,
            unnamed_image: _,
            pull_policy: _,
            kept: _,
            trial: _,
            shared: _,
            listeners: _,
            kept_claims: _,
            volume_size: _,
            shrinks: _,
            update: _,
            overdue: _,
            forming: _,
            awaits_room: _,
            certificates: _,
            operator_namespace: _,
        } = self;
        let by_restart = match restart {
            Restart::Replace(_) | Restart::Ask(_) => true,
            Restart::None | Restart::Wait(_) | Restart::Hold => false,
        };
        let by_step = match step {
            Step::Remove(_) | Step::Clear(_) | Step::Renew(_) | Step::Retemplate => true,
            Step::None | Step::Wait(_) | Step::Await(_) => false,
            Step::Tell { .. } | Step::Unmark(_) | Step::TooFull { .. } | Step::Refused { .. } => false,
        };
        let by_loss = match lost_volume {
            Some(LostVolume::GiveUp(_)) => true,
            Some(LostVolume::Wait { .. }) | None => false,
        };
        by_restart
            || by_step
            || by_loss
            || *replicas < observed.replicas()
            || machines::forced(observed).is_some()
            || observed.surplus.iter().any(|surplus| surplus.goes(planned))
    }
}

pub(crate) fn next(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    settings: &Settings,
    now: Timestamp,
) -> Plan {
    let live = observed.stateful_set.as_ref();
    let pull_policy = pull_policy(cluster, settings);
    let answers: BTreeMap<u32, NodeStatus> = observed
        .brokers
        .iter()
        .filter_map(|(ordinal, answer)| Some((*ordinal, answer.as_ref().ok()?.clone())))
        .collect();
    let recorded = resource.status.as_ref().and_then(|status| status.formation.as_ref());
    let approved = resource.annotations().get(APPROVED_ANNOTATION).map(String::as_str);
    // If no broker ever ran, the previous recipe is irrelevant.
    let runs = live.is_some() || !observed.pods.is_empty() || recorded.is_some_and(|recorded| recorded.complete);
    let before = Recipe::read(cluster, observed).filter(|_| runs);
    let listeners = recipe::listeners(cluster, before.as_ref(), observed);
    let overdue = is_overdue(resource, now) && !stopping::was_only_refused(resource);
    // Before there is a cluster no broker has served with anything.
    let formed = recorded.is_some_and(|recorded| recorded.complete);
    // Use the same time for holding back restarts and for reporting on it.
    let clock = SystemTime::now();
    let certificates = certificates::next(cluster, observed, clock);
    let awaits_certificate = formed
        && before
            .as_ref()
            .is_some_and(|it| certificates::holds_restarts(cluster, observed, &certificates, &it.template, clock));
    let restored = resource.status.as_ref().and_then(|status| status.restored.as_ref());
    let was_restoring = restored.is_some_and(|restored| restored.shards_left.is_some());
    let asked = Asked { brought: &settings.broker_image, approved, overdue, awaits_certificate, was_restoring, now };
    let Pods { image, kept, update } = pods(cluster, observed, before.clone(), asked);
    let gate = update.as_ref().map_or(Gate::Open, |update| update.gate);
    let restart = match restart::decide(cluster, observed, gate, now) {
        Restart::Wait(why) if overdue => {
            let stuck = restart::where_none_serves(observed, now).or_else(|| restart::long_unplaced(observed, now));
            stuck.map_or(Restart::Wait(why), Restart::Replace)
        }
        restart => restart,
    };
    let no_start = archive_claims::trouble(cluster, kept.as_ref(), observed).map(|trouble| trouble.message);
    let being_filled = match restart {
        Restart::Replace(ordinal) | Restart::Ask(ordinal) => restart::being_filled(observed, ordinal),
        Restart::None | Restart::Wait(_) | Restart::Hold => None,
    };
    let restart = match (restart, being_filled.as_ref().or(no_start.as_ref())) {
        (Restart::Replace(_) | Restart::Ask(_), Some(why)) => Restart::Wait(why.clone()),
        (restart, _) => restart,
    };
    let trial =
        formed.then(|| trial::next(cluster, before.as_ref(), kept.as_ref(), &restart, gate, observed, now)).flatten();
    let restart = match (restart, trial.as_ref().and_then(Trial::why_held)) {
        (Restart::Replace(_) | Restart::Ask(_), Some(why)) => Restart::Wait(why),
        (restart, _) => restart,
    };
    // This comes after the trial, which depends on the broker to replace: the missing pod may be refused with the old
    // template.
    let restart = match restart {
        Restart::Replace(ordinal) | Restart::Ask(ordinal) => {
            match batches::holds_restart(cluster, observed, ordinal, now) {
                Some(why) => {
                    Restart::Wait(format!("{} would not come back: {why}", names::pod(&cluster.name, ordinal)))
                }
                None => restart,
            }
        }
        Restart::None | Restart::Wait(_) | Restart::Hold => restart,
    };
    let forming = forming::decide(cluster, recorded, &answers, &uuid::Uuid::new_v4().to_string());
    let forming = match (forming, forming::unheard_volume(resource, cluster, observed)) {
        (Forming::Record(_), Some(why)) => Forming::Wait(why),
        (lost @ Forming::DataLost(_), _) => forming::may_be_left(cluster, observed).map_or(lost, Forming::Wait),
        (forming, _) => forming,
    };
    let forming = set_aside::heed(cluster, recorded, &answers, forming);
    // Forming that has started continues. Volumes grow meanwhile, as they do whenever forming waits.
    let (forming, awaits_room) = match (forming, volumes::no_room_to_form(cluster, observed)) {
        // The cluster would get a size and mirror count that nobody asked for.
        (Forming::Record(_), _) if stopping::is_asked_for(cluster, observed) => {
            (Forming::Wait("no cluster is formed, as replicas is 0".to_owned()), false)
        }
        (Forming::Record(_), Some(why)) if recorded.is_none() => (Forming::Wait(why), true),
        (forming, _) => (forming, false),
    };
    // Until there is a cluster, nothing else reports what a restart is waiting for.
    let forming = match (forming, being_filled) {
        (Forming::Wait(why), Some(filled)) => Forming::Wait(format!("{why}; {filled}")),
        (forming, _) => forming,
    };
    let size = volumes::wanted(cluster, observed);
    let mut scale = scale::decide(cluster, observed);
    // A broker that is drained for a smaller volume also gets a new pod.
    if let Some(why) = no_start
        && matches!(scale.step, Step::Tell { ordinal, draining: true } if ordinal < cluster.replicas)
    {
        scale.step = Step::Await(why);
    }
    if let Step::Renew(ordinal) = scale.step
        && let Some(why) = batches::used_claim(cluster, observed, ordinal)
    {
        scale.step = Step::Await(why);
    }
    Plan {
        scale,
        unnamed_image: unnamed_image::to_note(cluster, before.as_ref(), kept.as_ref(), &image),
        image,
        pull_policy,
        shared: recipe::shared(before.as_ref(), trial.as_ref(), observed),
        kept,
        trial,
        listeners,
        kept_claims: live.and_then(|set| set.spec.as_ref()?.volume_claim_templates.clone()),
        shrinks: !asked_size::lowered(&size, observed).is_empty(),
        volume_size: size.text,
        update,
        overdue,
        forming,
        awaits_room,
        restart,
        certificates,
        operator_namespace: settings.lease.as_ref().map(|lease| lease.namespace.clone()),
        lost_volume: machines::lost_volume(cluster, observed, now),
    }
}

/// What is decided about pods.
struct Pods {
    /// The image for pods with a new recipe.
    image: String,
    /// The current recipe, if it is kept.
    kept: Option<Recipe>,
    /// The pending restarts.
    update: Option<Update>,
}

/// The inputs other than the spec, and the current time.
#[derive(Clone, Copy)]
struct Asked<'a> {
    /// The operator's default broker image.
    brought: &'a str,
    /// The plan that somebody approved.
    approved: Option<&'a str>,
    /// Brokers were away for longer than a restart takes.
    overdue: bool,
    /// Brokers have a client certificate and its replacement in the spec is unusable, or they would get a foreign one.
    awaits_certificate: bool,
    /// The status shows shards left to restore. For exactly that long, admission allows adding `restoreFrom` back,
    /// which ends the wait.
    was_restoring: bool,
    now: Timestamp,
}

/// Decides the pod recipe and the pending restarts.
fn pods(cluster: &Cluster, observed: &Observed, before: Option<Recipe>, asked: Asked<'_>) -> Pods {
    let Asked { brought, approved, overdue, awaits_certificate, was_restoring, now } = asked;
    let asked = cluster.pods.image.as_deref();
    let Some(before) = before else {
        return Pods { image: asked.unwrap_or(brought).to_owned(), kept: None, update: None };
    };
    let mark = input(cluster);
    let running = before.image().unwrap_or(brought).to_owned();
    // If the spec names no image, the image changes only on approval or in a window, not as a side effect of another
    // change.
    let newer = Target { mark: &mark, image: brought, by_operator: true };
    let gate_of_newer = gate(cluster, newer, approved, now);
    let fails = does_not_run(observed, overdue, now);
    // An image that no broker has served with is dropped with the spec that named it or, if it fails, with the operator
    // version that supplied it. This operator's own image is still retried.
    let is_given_up = running != brought && (before.mark != mark || fails);
    let stays = unnamed_image::way_back(&before, is_given_up, observed).unwrap_or(&running);
    let image = asked.unwrap_or(if gate_of_newer == Gate::Open { brought } else { stays }).to_owned();
    let plan = |target: Target<'_>, brokers, gate| {
        let (id, image) = (target.id(), target.image.to_owned());
        let brokers = restart::in_order(brokers, observed);
        Some(Update { id, image, by_operator: target.by_operator, brokers, gate })
    };
    let all = || observed.pods.keys().copied().collect();
    // Trials and client routing follow the record, so no pod may get ahead of it.
    let is_recorded = recipe::can_be_recorded(&cluster.name, &cluster.uid, observed);
    if before.mark == mark && running == image {
        let outdated = yet_to_restart(cluster, observed);
        // An update in progress continues with its original target.
        let begun = Target { by_operator: false, image: &running, mark: &mark };
        let update = if !outdated.is_empty() {
            let gate = if !is_recorded {
                Gate::Record
            } else if awaits_certificate {
                Gate::Certificate
            } else {
                gate(cluster, begun, approved, now)
            };
            plan(begun, outdated, gate)
        } else if asked.is_none() && brought != running {
            plan(newer, all(), gate_of_newer)
        } else {
            None
        };
        return Pods { image, kept: Some(before), update };
    }
    let target = Target { mark: &mark, image: &image, by_operator: before.mark == mark };
    let gate = match restores(cluster, observed, &before, was_restoring) {
        _ if !is_recorded => Gate::Record,
        Some(true) => Gate::Restore,
        _ if awaits_certificate => Gate::Certificate,
        _ if archive_claims::awaited(cluster, &before, observed).is_some() => Gate::Claim,
        // Do not wait for a window to replace a recipe that cannot start.
        _ if fails => Gate::Open,
        Some(false) => Gate::Restore,
        None => gate(cluster, target, approved, now),
    };
    let update = plan(target, all(), gate);
    Pods { image, kept: (gate != Gate::Open).then_some(before), update }
}

/// Returns the outdated brokers. Until Kubernetes has observed the StatefulSet's last change, returns those that were
/// outdated before; otherwise the update would briefly look complete.
fn yet_to_restart(cluster: &Cluster, observed: &Observed) -> Vec<u32> {
    let set = observed.stateful_set.as_ref();
    if restart::revision(set).is_some() {
        return restart::outdated(set, &observed.pods);
    }
    let said = observed.resource.as_ref().and_then(|resource| resource.status.as_ref()?.plan.as_ref());
    let Some(begun) = said.filter(|plan| plan.waits_for.is_none()) else { return Vec::new() };
    begun.restarts.iter().filter_map(|pod| names::ordinal(&cluster.name, pod)).collect()
}

/// Whether the current pod template fails to run: Kubernetes says so, or there has been no progress for a long time.
fn does_not_run(observed: &Observed, overdue: bool, now: Timestamp) -> bool {
    trouble::is_of_template(observed)
        || (overdue && (trouble::none_gets_on(observed, now) || trouble::is_long_refused(observed, now)))
}

/// Whether brokers, by their current or last report, are still restoring a backup that the spec no longer names. `None`
/// if a broker serves, or the spec still names it.
fn restores(cluster: &Cluster, observed: &Observed, before: &Recipe, was_restoring: bool) -> Option<bool> {
    let configuration = before.configuration.as_ref().filter(|_| cluster.restore.is_none())?;
    serde_json::from_str::<Configuration>(configuration).ok()?.restore_from?;
    let answers = observed.brokers.values().flatten();
    // No broker serves before everything is restored.
    if answers.clone().any(|node| node.phase == Phase::Serving) {
        return None;
    }
    let left = answers.filter_map(|node| node.restoration.as_ref()).map(|restoration| restoration.left).min();
    Some(left.map_or(was_restoring, |left| left > 0))
}

/// Whether brokers were away for longer than a restart takes.
fn is_overdue(resource: &MessageQueue, now: Timestamp) -> bool {
    let mut conditions = resource.status.iter().flat_map(|status| &status.conditions);
    let ready = conditions.find(|condition| condition.type_ == ConditionType::Ready.as_str());
    ready.is_some_and(|ready| {
        ready.status != "True" && now.duration_since(ready.last_transition_time.0) > COMES_BACK_WITHIN
    })
}

/// Returns the image pull policy of a cluster's pods. `None` means the Kubernetes default.
pub(crate) fn pull_policy(cluster: &Cluster, settings: &Settings) -> Option<String> {
    match (&cluster.pods.pull_policy, &cluster.pods.image) {
        (Some(policy), _) => Some(policy.as_str().to_owned()),
        (None, None) => settings.broker_image_pull_policy.clone(),
        (None, Some(_)) => None,
    }
}

#[cfg(test)]
mod tests;
