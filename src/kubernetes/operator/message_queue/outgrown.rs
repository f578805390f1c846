//! Recreates a StatefulSet whose volumes have all outgrown its claim template, so that a broker's next volume starts as
//! large as the others. Nobody requested this and the cluster is healthy, so it happens only in steady state, and only
//! if dry runs show that every write is accepted and no broker restarts. See
//! docs/decisions/0050-pods-between-statefulsets.md.

use std::time::Duration;

use ferrymq_api::{Cluster, MessageQueue};
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::{
    Api,
    api::{DeleteParams, PatchParams, PostParams},
    runtime::events::EventType,
};

use crate::{
    context::Context,
    error::chain,
    message_queue::{
        TOLD_FROM, build,
        dereference::Observed,
        forming::Forming,
        plan::Plan,
        recipe::can_be_recorded,
        restart::{self, Restart},
        scale::Step,
        second_owner,
        trouble::shortened,
        volumes,
    },
    names::{self, FIELD_MANAGER},
};

/// The initial backoff for retrying failed dry runs.
const TRIED_AGAIN: Duration = Duration::from_secs(5);

/// The event is repeated after this many further failures, a minute apart. Kubernetes keeps an event for an hour, and
/// nothing else reports the problem.
const TOLD_EVERY: u32 = 30;

/// Whether to recreate the StatefulSet now. Obstacles are reported by an event rather than `Stalled`, because the spec
/// is fully met.
pub(super) async fn is_to_be_renewed(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    context: &Context,
) -> bool {
    if !is_outgrown(cluster, observed) || !is_at_rest(cluster, observed, plan) {
        return false;
    }
    let key = format!("larger claims of {}", cluster.uid);
    if !context.overwritten.is_due(&key, TRIED_AGAIN) {
        return false;
    }
    let Err(why) = dry_runs(cluster, observed, plan, context).await else {
        context.overwritten.went_on(&key);
        return true;
    };
    if context.overwritten.failed(&key) % TOLD_EVERY == TOLD_FROM {
        let note = format!(
            "a new volume would begin with less than {}, as StatefulSet {} is not made anew: {}",
            plan.volume_size,
            names::stateful_set(&cluster.name),
            shortened(&why)
        );
        context.tell(resource, EventType::Warning, "StatefulSetStays", "Grow", note).await;
    }
    false
}

/// Whether all volumes have reached a larger size than the template's. Until then, the storage may not provide that
/// size, or the size may be reverted.
fn is_outgrown(cluster: &Cluster, observed: &Observed) -> bool {
    let size = volumes::wanted(cluster, observed);
    volumes::template(observed).and_then(volumes::requested).is_some_and(|template| template < size.bytes)
        && volumes::too_small(&size, observed).is_empty()
        && volumes::growing(&size, observed).is_empty()
}

/// Whether no pod is missing or terminating, and the StatefulSet holds no state that its successor would lack.
fn is_at_rest(cluster: &Cluster, observed: &Observed, plan: &Plan) -> bool {
    let set = observed.stateful_set.as_ref().filter(|set| set.metadata.deletion_timestamp.is_none());
    let is_nothing_planned = matches!(plan.forming, Forming::Done)
        && plan.scale.step == Step::None
        && plan.restart == Restart::None
        && plan.trial.is_none()
        && !plan.shrinks;
    is_nothing_planned
        && restart::revision(set).is_some()
        && can_be_recorded(&cluster.name, &cluster.uid, observed)
        && observed.replicas() == cluster.replicas
        && (0..cluster.replicas).all(|ordinal| observed.serves(ordinal))
        && observed.pods.values().all(|pod| pod.metadata.deletion_timestamp.is_none())
        && observed.claims.values().all(|claim| claim.metadata.deletion_timestamp.is_none())
        && observed.current_view().is_some_and(|view| view.shards.iter().all(|shard| shard.healthy))
}

/// Dry-runs each required write. Returns why one would not work.
async fn dry_runs(cluster: &Cluster, observed: &Observed, plan: &Plan, context: &Context) -> Result<(), String> {
    let sets = Api::<StatefulSet>::namespaced(context.client.clone(), &cluster.namespace);
    let name = names::stateful_set(&cluster.name);
    let next = admitted_next(cluster, plan, context).await.map_err(|error| chain(&error))?;
    // The observed copy hides admission's changes.
    let there = sets.get(&name).await.map_err(|error| chain(&error))?;
    if let Some(why) = unfit(&next, &there, volumes::wanted(cluster, observed).bytes) {
        return Err(why.to_owned());
    }
    let deleting = DeleteParams { dry_run: true, ..DeleteParams::orphan() };
    sets.delete(&name, &deleting).await.map_err(|error| chain(&error))?;
    let patching = PatchParams { dry_run: true, ..PatchParams::default() };
    second_owner::give(cluster, observed, &patching, context).await.map_err(|error| chain(&error))?;
    Ok(())
}

/// Dry-runs the creation of the next StatefulSet, whatever its purpose, and returns it as admitted.
pub(super) async fn admitted_next(
    cluster: &Cluster,
    plan: &Plan,
    context: &Context,
) -> Result<StatefulSet, kube::Error> {
    let mut next = build::stateful_set(cluster, &Plan { kept_claims: None, ..plan.clone() });
    // Under its own name, the only response would be that it already exists.
    next.metadata.generate_name = next.metadata.name.take();
    let making = PostParams { dry_run: true, field_manager: Some(FIELD_MANAGER.to_owned()) };
    let sets = Api::<StatefulSet>::namespaced(context.client.clone(), &cluster.namespace);
    sets.create(&making, &next).await
}

/// How many bytes the claims of a StatefulSet ask for.
pub(super) fn claim_size(set: &StatefulSet) -> Option<u64> {
    volumes::requested(set.spec.as_ref()?.volume_claim_templates.as_ref()?.first()?)
}

/// Why the next StatefulSet, as admitted, must not replace the existing one.
fn unfit(next: &StatefulSet, there: &StatefulSet, bytes: u64) -> Option<&'static str> {
    let spec = next.spec.as_ref();
    if spec.map(|spec| &spec.template) != there.spec.as_ref().map(|spec| &spec.template) {
        return Some("the next one would have other pods, and brokers would be restarted for that");
    }
    // It would be recreated endlessly.
    claim_size(next).is_none_or(|size| size < bytes).then_some("a policy would give the next one smaller claims too")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::fixture::{cluster, plan, rolling, shard, view};

    fn claim(requested: &str, capacity: &str) -> Value {
        json!({"metadata": {}, "spec": {"resources": {"requests": {"storage": requested}}},
            "status": {"phase": "Bound", "capacity": {"storage": capacity}}})
    }

    fn set(size: &str, image: &str) -> StatefulSet {
        let template = json!({"spec": {"containers": [{"name": "broker", "image": image}]}});
        let spec =
            json!({"replicas": 3, "selector": {}, "template": template, "volumeClaimTemplates": [claim(size, size)]});
        serde_json::from_value(json!({"metadata": {}, "spec": spec})).unwrap()
    }

    /// Three brokers with volumes of 2Gi, and a template of this size.
    fn grown(template: &str) -> Observed {
        let mut observed = rolling(["new", "new", "new"]);
        observed.stateful_set.as_mut().unwrap().spec = set(template, "ferrymq:1").spec;
        for each in observed.claims.values_mut() {
            *each = serde_json::from_value(claim("2Gi", "2Gi")).unwrap();
        }
        observed
    }

    #[test]
    fn a_template_is_outgrown_only_when_every_volume_has_the_size_that_is_wanted() {
        let sized = |size: &str| cluster(&format!("{{replicas: 3, storage: {{size: {size}}}}}"));
        for size in ["2Gi", "1Gi, autoGrow: {limit: 4Gi}"] {
            assert!(is_outgrown(&sized(size), &grown("1Gi")), "{size}");
            assert!(!is_outgrown(&sized(size), &grown("2Gi")), "{size}");
            for (requested, capacity) in [("2Gi", "1Gi"), ("1Gi", "2Gi")] {
                let mut observed = grown("1Gi");
                observed.claims.insert(1, serde_json::from_value(claim(requested, capacity)).unwrap());
                assert!(!is_outgrown(&sized(size), &observed), "{size}: {requested}, {capacity}");
            }
        }
        assert!(!is_outgrown(&sized("1Gi"), &grown("1Gi")), "somebody else has enlarged them");
    }

    #[test]
    fn a_stateful_set_stays_while_a_broker_may_need_it() {
        let cluster = cluster("{replicas: 3, storage: {size: 2Gi}}");
        let calm = Plan { forming: Forming::Done, ..plan(&cluster) };
        assert!(is_at_rest(&cluster, &grown("1Gi"), &calm));
        assert!(!is_at_rest(&cluster, &grown("1Gi"), &Plan { restart: Restart::Ask(2), ..calm.clone() }));
        let (mut away, mut goes, mut behind) = (grown("1Gi"), grown("1Gi"), grown("1Gi"));
        away.brokers.remove(&1);
        goes.pods.get_mut(&1).unwrap().metadata.deletion_timestamp =
            serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
        behind.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 2])]));
        for (case, observed) in [("away", away), ("goes", goes), ("behind", behind)] {
            assert!(!is_at_rest(&cluster, &observed, &calm), "{case}");
        }
    }

    #[test]
    fn a_stateful_set_stays_where_admission_gives_the_next_one_other_pods_or_smaller_claims() {
        let there = set("1Gi", "ferrymq:1");
        for (size, image, is_fit) in
            [("2Gi", "ferrymq:1", true), ("2Gi", "mirror.example/ferrymq:1", false), ("1Gi", "ferrymq:1", false)]
        {
            assert_eq!(unfit(&set(size, image), &there, 2 << 30).is_none(), is_fit, "{size} {image}");
        }
    }
}
