//! Computes the status of a `Topic`. Pure, except for the final write.

use ferrymq_admin_api::{QueueView, TopicView};
use ferrymq_api::{CheckedTopic, ConditionType, Reason, Topic, TopicQueueStatus, TopicStatus, condition};
use kube::{Api, ResourceExt, api::PostParams, runtime::events::EventType};

use crate::{
    context::Context,
    error::ReconcileError,
    topic::{attributes, plan::Plan},
};

type ConditionDraft = (ConditionType, Option<bool>, Reason, String);

const BINDS_NOTHING: &str = "spec.bindings: they lead only to queues, not to partitions, and there is no queue, so this topic \
    keeps nothing of what those exchanges get; add one to spec.queues, or take the bindings out. The rest of the topic serves";

const TOO_OLD: &str = "the brokers do not know the attributes in spec.queues, so the queues serve without them; upgrade the \
    brokers, see UpdateComplete of the MessageQueue";

/// Writes the status if it has changed. Returns whether there is nothing more to do.
pub(crate) async fn publish(
    resource: &Topic,
    topic: Option<&CheckedTopic>,
    plan: &Plan,
    context: &Context,
) -> Result<bool, ReconcileError> {
    let new = of(resource, topic, plan);
    let old = resource.status.clone().unwrap_or_default();
    let ready = |status: &TopicStatus| {
        status.conditions.iter().find(|condition| condition.type_ == ConditionType::Ready.as_str()).cloned()
    };
    // Bindings without a queue need an edit; a retry does not help.
    let settled = matches!(plan, Plan::Settled { .. } | Plan::Paused(_))
        && ready(&new).is_some_and(|ready| ready.status == "True" || ready.reason == Reason::Invalid.as_str());
    if old == new {
        return Ok(settled);
    }
    let uid = resource.uid().unwrap_or_default();
    if without_counters(&old) == without_counters(&new) {
        if !context.counters_are_due(&uid) {
            return Ok(settled);
        }
    } else if context.namespaces.is_known_to_go(resource, &context.client).await {
        // The brokers and the cluster may be deleted before the topic. It is deleted next, and that waits for nothing.
        return Ok(true);
    }
    let before = ready(&old).map(|condition| condition.reason);
    let now = ready(&new);
    let name = resource.name_any();
    let api = Api::<Topic>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default());
    let mut changed = resource.clone();
    changed.status = Some(new);
    changed.metadata.managed_fields = None;
    match api.replace_status(&name, &PostParams::default(), &changed).await {
        Ok(_) => {}
        Err(kube::Error::Api(status)) if status.code == 404 => return Ok(settled),
        Err(source) => return Err(ReconcileError::Status { what: format!("the status of Topic {name}"), source }),
    }
    if let Some(now) = now.filter(|now| now.status == "False" && before.as_ref() != Some(&now.reason)) {
        let kind = if now.reason == Reason::ClusterNotReady.as_str() { EventType::Normal } else { EventType::Warning };
        context.tell(resource, kind, &now.reason, "Declare", now.message).await;
    }
    Ok(settled)
}

/// Whether a broker was ever seen to have the topic. The status keeps this even if no broker answers or the spec is
/// invalid. During a pause it may have been another resource's topic with the same name; a removal leaves that
/// untouched.
pub(super) fn tells_of_a_topic(resource: &Topic) -> bool {
    let tells = |it: &TopicStatus| it.messages.is_some() || !it.queues.is_empty() || !it.partitions.is_empty();
    resource.status.as_ref().is_some_and(tells)
}

/// Whether a topic needs a reconcile: the broker's view has changed, or its counters differ from the status.
pub(crate) fn is_to_be_looked_at(resource: &Topic, before: Option<&TopicView>, now: Option<&TopicView>) -> bool {
    let (before, now) = match (before, now) {
        (None, None) => return false,
        (Some(before), Some(now)) => (before, now),
        _ => return true,
    };
    let said = |view: &TopicView| {
        let leaders = queues(view).map(|queue| (queue.name.clone(), queue.leader, queue.waits)).collect::<Vec<_>>();
        (view.declaration.clone(), view.in_sync, view.drift.clone(), view.replicated, view.fewer_mirrors, leaders)
    };
    let counted = |status: &TopicStatus| (status.messages, status.consumers);
    let same_attributes = queues(before).map(|queue| &queue.effective).eq(queues(now).map(|queue| &queue.effective));
    !same_attributes
        || said(before) != said(now)
        || resource.status.as_ref().map(counted) != Some((messages(now), consumers(now)))
}

/// Whether the counters are valid. The broker reports 0 for a queue without a leader, whatever it holds.
fn is_counted(view: &TopicView) -> bool {
    queues(view).all(|queue| queue.leader.is_some())
}

fn messages(view: &TopicView) -> Option<i64> {
    is_counted(view).then(|| queues(view).map(|queue| big(queue.messages)).fold(0, i64::saturating_add))
}

fn consumers(view: &TopicView) -> Option<i32> {
    is_counted(view).then(|| queues(view).map(|queue| small(queue.consumers)).fold(0, i32::saturating_add))
}

fn without_counters(status: &TopicStatus) -> TopicStatus {
    let mut status = status.clone();
    (status.messages, status.consumers) = (None, None);
    for queue in status.queues.iter_mut().chain(&mut status.partitions) {
        (queue.messages, queue.consumers) = (0, 0);
    }
    status
}

pub(crate) fn of(resource: &Topic, topic: Option<&CheckedTopic>, plan: &Plan) -> TopicStatus {
    let before = resource.status.clone().unwrap_or_default();
    let generation = resource.metadata.generation;
    let conditions = judge(topic, plan)
        .into_iter()
        .map(|(kind, status, reason, message)| condition(&before.conditions, kind, status, reason, message, generation))
        .collect();
    let view = match plan {
        Plan::Settled { view, .. } => Some(view),
        Plan::Paused(view) => view.as_ref(),
        _ => None,
    };
    let Some(view) = view else { return TopicStatus { observed_generation: generation, conditions, ..before } };
    let default_mirrors = match plan {
        Plan::Settled { default_mirrors, .. } => *default_mirrors,
        _ => before.mirrors,
    };
    TopicStatus {
        observed_generation: generation,
        mirrors: view.fewer_mirrors.or(topic.and_then(|topic| topic.mirrors)).map(i32::from).or(default_mirrors),
        messages: messages(view),
        consumers: consumers(view),
        queues: view.queues.iter().map(told).collect(),
        partitions: view.partitions.iter().map(told).collect(),
        conditions,
    }
}

fn told(queue: &QueueView) -> TopicQueueStatus {
    let effective = queue.effective.as_deref();
    let attributes = effective.into_iter().flat_map(|it| it.attributes.entries());
    TopicQueueStatus {
        name: queue.name.clone(),
        messages: big(queue.messages),
        consumers: small(queue.consumers),
        leader: queue.leader.map(big),
        attributes: attributes.map(|(name, value)| (name.to_owned(), value)).collect(),
        policy: effective.and_then(|it| it.policy.clone()),
        operator_policy: effective.and_then(|it| it.operator_policy.clone()),
    }
}

/// Its queues, and its partitions.
fn queues(view: &TopicView) -> impl Iterator<Item = &QueueView> {
    view.queues.iter().chain(&view.partitions)
}

fn big(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn small(number: u32) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

fn judge(topic: Option<&CheckedTopic>, plan: &Plan) -> Vec<ConditionDraft> {
    match plan {
        Plan::Invalid(why) => stuck(Reason::Invalid, why),
        Plan::ClusterNotFound(why) => stuck(Reason::ClusterNotFound, why),
        Plan::MirrorsWouldNotFit(why) => stuck(Reason::MirrorsWouldNotFit, why),
        Plan::Conflict(why) => stuck(Reason::TopicConflict, why),
        Plan::Incompatible(why) => stuck(Reason::Incompatible, why),
        Plan::NotEmpty(why) => stuck(Reason::NotEmpty, why),
        Plan::ClusterGoing(why) => waiting(Reason::ClusterGoing, why),
        Plan::ClusterNotReady(why) => waiting(Reason::ClusterNotReady, why),
        // Not stalled: Flux gives up at the first stalled resource, and resources that are applied together arrive in
        // any order.
        Plan::Lacks(why) => waiting(Reason::Progressing, why),
        Plan::BrokersTooOld => waiting(Reason::BrokersTooOld, TOO_OLD),
        Plan::Declare(_) => waiting(Reason::Progressing, "the broker is being told"),
        // `in_sync` refers to the brokers' last declaration, which may come from an earlier spec or from another
        // resource.
        Plan::Paused(Some(view)) if topic.is_some_and(|topic| view.declaration == topic.declaration()) => {
            settled(topic, view, true)
        }
        Plan::Paused(_) => waiting(Reason::Paused, "the cluster is paused: nothing is changed until it is not"),
        Plan::Settled { view, .. } => settled(topic, view, false),
    }
}

/// Returns the conditions for a problem that a person has to fix.
fn stuck(reason: Reason, why: &str) -> Vec<ConditionDraft> {
    vec![
        (ConditionType::Ready, Some(false), reason, why.to_owned()),
        (ConditionType::Reconciling, Some(false), reason, "somebody has to help; see Stalled".to_owned()),
        (ConditionType::Stalled, Some(true), reason, why.to_owned()),
        (ConditionType::InSync, Some(false), reason, why.to_owned()),
        (ConditionType::Replicated, None, Reason::Unknown, "the broker was not asked".to_owned()),
    ]
}

/// Returns the conditions for a wait that ends without intervention.
fn waiting(reason: Reason, why: &str) -> Vec<ConditionDraft> {
    vec![
        (ConditionType::Ready, Some(false), reason, why.to_owned()),
        (ConditionType::Reconciling, Some(true), Reason::Progressing, why.to_owned()),
        (ConditionType::Stalled, Some(false), Reason::NothingInTheWay, "nothing is in the way".to_owned()),
        (ConditionType::InSync, None, Reason::Unknown, why.to_owned()),
        (ConditionType::Replicated, None, Reason::Unknown, why.to_owned()),
    ]
}

fn settled(topic: Option<&CheckedTopic>, view: &TopicView, paused: bool) -> Vec<ConditionDraft> {
    let name = topic.map_or(view.declaration.name.as_str(), |topic| topic.name.as_str());
    let in_sync = if view.in_sync {
        (ConditionType::InSync, Some(true), Reason::Declared, "the broker has what the spec asks for".to_owned())
    } else {
        (ConditionType::InSync, Some(false), Reason::Drifted, format!("{}; it is being mended", view.drift))
    };
    let not_led = queues(view).filter(|queue| queue.leader.is_none() || queue.waits);
    let leaderless: Vec<&str> = not_led.map(|queue| queue.name.as_str()).collect();
    let replicated = if queues(view).next().is_none() {
        (ConditionType::Replicated, Some(true), Reason::NothingToMirror, "there are no queues".to_owned())
    } else if let Some(mirrors) = view.fewer_mirrors.filter(|_| view.replicated) {
        let message = format!(
            "a queue has fewer mirrors than are asked for, only {mirrors}; unless brokers that were lost are yet to be replaced, \
             it gets more only when it is emptied and deleted, and so made again. Bindings that clients made go with it: \
             first read what docs/troubleshooting.md says for UnderReplicated"
        );
        (ConditionType::Replicated, Some(false), Reason::UnderReplicated, message)
    } else if view.replicated {
        let message = "every queue has a leader and all of its mirrors".to_owned();
        (ConditionType::Replicated, Some(true), Reason::AllMirrored, message)
    } else {
        let message = if leaderless.is_empty() {
            "mirrors of its queues are missing or catch up".to_owned()
        } else {
            format!("without a leader that has a majority: {}", leaderless.join(", "))
        };
        (ConditionType::Replicated, Some(false), Reason::UnderReplicated, message)
    };
    let finding = attributes::compare(view);
    let ready = match (view.in_sync, !leaderless.is_empty()) {
        (true, false) => match finding.as_ref().filter(|finding| finding.blocks) {
            Some(finding) => (ConditionType::Ready, Some(false), finding.reason, finding.message.clone()),
            None => (ConditionType::Ready, Some(true), Reason::Declared, format!("topic {name} serves")),
        },
        (false, _) => (ConditionType::Ready, Some(false), Reason::Drifted, in_sync.3.clone()),
        (true, true) => (ConditionType::Ready, Some(false), Reason::UnderReplicated, replicated.3.clone()),
    };
    // Reported here instead of in spec validation: the exchange and partitions may be in use, and are still reconciled.
    if ready.1 == Some(true) && topic.is_some_and(|topic| topic.queues.is_empty() && !topic.bindings.is_empty()) {
        let mut verdicts = stuck(Reason::Invalid, BINDS_NOTHING);
        verdicts.retain(|verdict| verdict.0 != ConditionType::Replicated);
        verdicts.push(replicated);
        return verdicts;
    }
    let reconciling = match (paused, ready.1) {
        (true, _) => (Some(false), Reason::Paused, "the cluster is paused: nothing is changed".to_owned()),
        (false, Some(true)) => (Some(false), Reason::Settled, "there is nothing to do".to_owned()),
        (false, _) => (Some(true), Reason::Progressing, ready.3.clone()),
    };
    let mut verdicts = vec![
        ready,
        (ConditionType::Reconciling, reconciling.0, reconciling.1, reconciling.2),
        (ConditionType::Stalled, Some(false), Reason::NothingInTheWay, "nothing is in the way".to_owned()),
        in_sync,
        replicated,
    ];
    if let Some(attributes::Finding { reason, message, .. }) = finding {
        verdicts.push((ConditionType::AttributesInForce, Some(reason == Reason::Declared), reason, message));
    }
    verdicts
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{
        cluster_state::{ClusterState, Formed},
        fixture::{formed, topic, topic_resource, topic_view},
        links::Link,
        topic::{dereference::Observed, plan::next},
    };

    const SPEC: &str = "{cluster: orders, queues: [{name: payments}]}";

    fn status(plan: &Plan) -> TopicStatus {
        of(&topic_resource(SPEC), Some(&topic(SPEC)), plan)
    }

    fn says(status: &TopicStatus, kind: ConditionType) -> (String, String) {
        let condition = status.conditions.iter().find(|condition| condition.type_ == kind.as_str()).unwrap();
        (condition.status.clone(), condition.reason.clone())
    }

    #[test]
    fn a_topic_that_serves_says_how_deep_its_queues_are() {
        let plan = Plan::Settled { view: Arc::new(topic_view(&topic(SPEC))), default_mirrors: Some(3) };
        let status = status(&plan);
        assert_eq!(says(&status, ConditionType::Ready), ("True".to_owned(), "Declared".to_owned()));
        assert_eq!((status.mirrors, status.messages, status.queues.len()), (Some(3), Some(7), 1));
    }

    #[test]
    fn a_topic_with_fewer_mirrors_than_it_asks_for_says_how_many_it_has() {
        let view = TopicView { fewer_mirrors: Some(1), ..topic_view(&topic(SPEC)) };
        let status = status(&Plan::Settled { view: Arc::new(view), default_mirrors: Some(3) });
        assert_eq!(status.mirrors, Some(1));
        assert_eq!(says(&status, ConditionType::Replicated), ("False".to_owned(), "UnderReplicated".to_owned()));
        assert!(status.conditions.iter().any(|condition| condition.message.contains("Bindings that clients made")));
        assert_eq!(says(&status, ConditionType::Ready).0, "True");
    }

    #[tokio::test]
    async fn a_topic_of_a_paused_cluster_is_ready_only_where_the_brokers_have_its_spec() {
        let paused = |view: TopicView| {
            let cluster = ClusterState::Formed(Formed { brokers: 3, mirrors: Some(3), paused: true });
            let observed = Observed { cluster, link: Some(Link::to_nobody(Some(view))), ..Observed::default() };
            status(&next(&topic(SPEC), &observed))
        };
        let own = topic_view(&topic(SPEC));
        assert_eq!(says(&paused(own.clone()), ConditionType::Ready).0, "True");
        let earlier = topic_view(&topic("{cluster: orders, queues: [{name: invoices}]}"));
        let mut anothers = own;
        anothers.declaration.owner.uid = "of a resource that is no more".to_owned();
        for view in [earlier, anothers] {
            let status = paused(view);
            assert_eq!(says(&status, ConditionType::Ready), ("False".to_owned(), "Paused".to_owned()));
            assert_eq!(says(&status, ConditionType::InSync).0, "Unknown");
            assert_eq!(status.messages, Some(7), "what the brokers have is counted all the same");
        }
    }

    #[tokio::test]
    async fn a_topic_with_bindings_and_no_queue_is_declared_and_says_that_it_binds_nothing() {
        for (fields, is_stalled) in [
            ("bindings: [{source: billing}]", true),
            ("bindings: [{source: billing}], partitions: 2", true),
            ("bindings: [{source: billing}], queues: [{name: audit}]", false),
            ("partitions: 2", false),
        ] {
            let spec = format!("{{cluster: orders, {fields}}}");
            let checked = topic(&spec);
            let plan = |view: TopicView| {
                let link = Some(Link::to_nobody(Some(view)));
                next(&checked, &Observed { cluster: formed(), link, ..Observed::default() })
            };
            let drifted = TopicView { in_sync: false, ..topic_view(&checked) };
            assert!(matches!(plan(drifted), Plan::Declare(_)), "{fields}");
            let status = of(&topic_resource(&spec), Some(&checked), &plan(topic_view(&checked)));
            let (holds, reason) = if is_stalled { ("False", "Invalid") } else { ("True", "Declared") };
            assert_eq!(says(&status, ConditionType::Ready), (holds.to_owned(), reason.to_owned()), "{fields}");
            assert_eq!(says(&status, ConditionType::Stalled).0 == "True", is_stalled, "{fields}");
            assert_eq!(says(&status, ConditionType::Replicated).0, "True", "{fields}");
            assert!(status.messages.is_some(), "{fields}");
        }
    }

    #[test]
    fn an_unknown_cluster_stalls_a_topic() {
        let status = status(&Plan::ClusterNotFound("there is none".to_owned()));
        assert_eq!(says(&status, ConditionType::Ready), ("False".to_owned(), "ClusterNotFound".to_owned()));
        assert_eq!(says(&status, ConditionType::Stalled).0, "True");
    }

    #[test]
    fn a_queue_without_a_leader_is_not_ready() {
        let mut view = topic_view(&topic(SPEC));
        view.replicated = false;
        if let Some(queue) = view.queues.first_mut() {
            queue.leader = None;
        }
        let status = status(&Plan::Settled { view: Arc::new(view), default_mirrors: Some(3) });
        assert_eq!(says(&status, ConditionType::Ready), ("False".to_owned(), "UnderReplicated".to_owned()));
    }

    #[test]
    fn a_queue_whose_leader_has_lost_its_majority_is_not_ready_and_is_counted_still() {
        let behind = TopicView { replicated: false, ..topic_view(&topic(SPEC)) };
        let mut waiting = behind.clone();
        waiting.queues.first_mut().unwrap().waits = true;
        let seen = |view: &TopicView| status(&Plan::Settled { view: Arc::new(view.clone()), default_mirrors: Some(3) });
        assert_eq!(says(&seen(&behind), ConditionType::Ready).0, "True");
        assert_eq!(says(&seen(&waiting), ConditionType::Ready), ("False".to_owned(), "UnderReplicated".to_owned()));
        assert_eq!(seen(&waiting).messages, Some(7));
        let known = Topic { status: Some(seen(&behind)), ..topic_resource(SPEC) };
        assert!(is_to_be_looked_at(&known, Some(&behind), Some(&waiting)));
    }

    #[test]
    fn a_topic_is_not_counted_while_a_queue_has_no_leader() {
        let mut view = topic_view(&topic(SPEC));
        view.queues.first_mut().unwrap().leader = None;
        let status = status(&Plan::Settled { view: Arc::new(view.clone()), default_mirrors: Some(3) });
        assert_eq!((status.messages, status.consumers), (None, None));
        let known = Topic { status: Some(status), ..topic_resource(SPEC) };
        assert!(!is_to_be_looked_at(&known, Some(&view), Some(&view)));
    }

    #[test]
    fn a_topic_is_looked_at_when_its_broker_says_something_new() {
        let (resource, view) = (topic_resource(SPEC), topic_view(&topic(SPEC)));
        let status = TopicStatus { messages: Some(7), consumers: Some(1), ..TopicStatus::default() };
        let known = Topic { status: Some(status), ..resource.clone() };
        assert!(!is_to_be_looked_at(&known, Some(&view), Some(&view)));
        assert!(!is_to_be_looked_at(&known, None, None));
        let drifted = TopicView { in_sync: false, drift: "queue payments is missing".to_owned(), ..view.clone() };
        assert!(is_to_be_looked_at(&known, Some(&view), Some(&drifted)));
        assert!(is_to_be_looked_at(&known, Some(&view), None));
        assert!(is_to_be_looked_at(&resource, Some(&view), Some(&view)), "its counters are not in its status yet");
    }
}
