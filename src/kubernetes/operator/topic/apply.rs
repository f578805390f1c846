//! Applies changes to a topic through the broker's admin API.

use std::sync::Arc;

use ferrymq_admin_api::{AdminError, CallError, Reason as Refusal, TopicDeclaration, TopicRemoval, TopicView};
use ferrymq_api::{AdoptionPolicy, CheckedTopic, DeletionPolicy, Topic};
use kube::runtime::events::EventType;

use crate::{
    cluster_state::Parting,
    context::Context,
    error::{ReconcileError, chain},
    links::Link,
    topic::{
        attributes,
        dereference::{Observed, left_behind},
        farewell::farewell,
        heirs::Heirs,
        leftovers::warn_of_leftovers,
        moves,
        plan::{Declare, Plan, next},
        queue_type,
    },
};

/// Carries out a `Declare` plan and returns the outcome. Returns any other plan unchanged.
pub(crate) async fn carry_out(
    resource: &Topic,
    topic: &CheckedTopic,
    observed: &Observed,
    plan: Plan,
    context: &Context,
) -> Plan {
    let Plan::Declare(declare) = plan else { return plan };
    let Some(link) = &observed.link else { return Plan::ClusterNotReady(observed.silence.clone()) };
    if let Some(why) = queue_type::why_wait(topic, link, context).await {
        return Plan::ClusterNotReady(why);
    }
    match declare_over_left_behind(topic, link, &declare, context).await {
        Ok(view) => {
            context.links.learn(topic, Some(view.clone()));
            if let Some(before) = &link.view {
                context.links.hand_over(topic, before).await;
                if declare.stale_owner.is_some() {
                    warn_of_leftovers(topic, before, context).await;
                }
            }
            // Only if the topic just came into sync. Otherwise two topics that name each other's exchanges could wake
            // each other for ever.
            if view.in_sync && link.view.as_ref().is_none_or(|before| !before.in_sync) {
                context.links.announce_exchange(topic).await;
            }
            if attributes::were_ignored(topic, &view) {
                return Plan::BrokersTooOld;
            }
            let (reason, note) = match &declare.drift {
                Some(drift) => ("TopicDrifted", format!("mended: {drift}")),
                None => {
                    ("TopicDeclared", format!("cluster {} has topic {} as it is asked for", topic.cluster, topic.name))
                }
            };
            // This event is the only report of a repaired drift.
            if declare.drift.is_some() || context.routine_event_is_due() {
                context.tell(resource, EventType::Normal, reason, "Declare", note).await;
            }
            Plan::Settled { view: Arc::new(view), default_mirrors: declare.default_mirrors }
        }
        Err(error) => refused(topic, &error),
    }
}

/// Declares a topic. If its queues belong to a topic whose resource is gone, releases that topic as its deletion would
/// have: everything stays, without an owner. Releases nothing if `topic` would then refuse to adopt the queues.
async fn declare_over_left_behind(
    topic: &CheckedTopic,
    link: &Link,
    declare: &Declare,
    context: &Context,
) -> Result<TopicView, CallError> {
    let moving = moves::awaited(topic, link.view.as_deref(), declare.default_mirrors, context);
    let outcome = declare_topic(topic, link, declare, &moving).await;
    let refusal = outcome.as_ref().err().and_then(CallError::refusal);
    let is_owned = refusal.is_some_and(|refusal| refusal.reason == Refusal::Owned);
    let others = if is_owned { left_behind(topic, context) } else { Vec::new() };
    if others.is_empty() {
        return outcome;
    }
    if let Some(queue) = not_adopted(topic, link, &others) {
        let why = format!(
            "'{queue}' is there already, from a Topic that is no more, and the topic's adoption is Refuse; set that to \
             AdoptIfCompatible once, or remove '{queue}', which deletes its bindings and messages"
        );
        return Err(CallError::Refused(AdminError::new(Refusal::Incompatible, why)));
    }
    for other in others {
        let told = &other.declaration;
        let given_up = TopicRemoval { name: told.name.clone(), ..removal(topic, &told.owner.uid, false, false) };
        link.client.remove_topic(&given_up).await?;
        tracing::info!(topic = %told.name, owner = %told.owner.name, wanted_by = %topic.full_name(), "a topic whose resource is no more is given up");
    }
    declare_topic(topic, link, declare, &moving).await
}

/// Returns an existing queue of `others` that `topic` asks for, does not have yet, and refuses to adopt.
fn not_adopted<'a>(topic: &'a CheckedTopic, link: &Link, others: &[Arc<TopicView>]) -> Option<&'a str> {
    if topic.adoption != AdoptionPolicy::Refuse {
        return None;
    }
    let has = |name: &str| link.view.iter().flat_map(|view| &view.declaration.queues).any(|had| had.name == name);
    let is_there = |name: &str| others.iter().flat_map(|other| &other.queues).any(|queue| queue.name == name);
    topic.queues.iter().map(|queue| queue.name.as_str()).find(|name| is_there(name) && !has(name))
}

async fn declare_topic(
    topic: &CheckedTopic,
    link: &Link,
    declare: &Declare,
    moving: &[String],
) -> Result<TopicView, CallError> {
    let wanted = topic.declaration();
    let sent = |declaration: &TopicDeclaration| TopicDeclaration { moving: moving.to_vec(), ..declaration.clone() };
    if declare.declaration != wanted {
        // Try the full declaration first. The topic may have been taken over since it was observed, and declaring less
        // would give up the queues it has gained.
        let outcome = link.client.declare_topic(&sent(&wanted)).await;
        let refusal = outcome.as_ref().err().and_then(CallError::refusal);
        if !refusal.is_some_and(|refusal| matches!(refusal.reason, Refusal::Owned | Refusal::Incompatible)) {
            return outcome;
        }
    }
    if let Some(stale) = &declare.stale_owner {
        // The topic was retained from a resource that is gone. Release it, so that this resource can own it.
        link.client.remove_topic(&removal(topic, stale, false, false)).await?;
    }
    let view = link.client.declare_topic(&sent(&declare.declaration)).await?;
    // Finish with the spec's own adoption policy, so that nothing more is adopted if it forbids that.
    if declare.declaration == wanted { Ok(view) } else { link.client.declare_topic(&sent(&wanted)).await }
}

fn refused(topic: &CheckedTopic, error: &CallError) -> Plan {
    let said = chain(error);
    match error.refusal().map(|refusal| refusal.reason) {
        Some(Refusal::Owned) => Plan::Conflict(said),
        Some(Refusal::Incompatible) => Plan::Incompatible(said),
        Some(Refusal::NotFound) => Plan::Lacks(said),
        Some(Refusal::Invalid) => Plan::Invalid(said),
        _ => Plan::ClusterNotReady(format!("cluster {} does not take the topic now: {said}", topic.cluster)),
    }
}

fn removal(topic: &CheckedTopic, owner: &str, delete: bool, only_if_empty: bool) -> TopicRemoval {
    TopicRemoval {
        virtual_host: topic.virtual_host.clone(),
        name: topic.name.clone(),
        owner_uid: owner.to_owned(),
        delete,
        only_if_empty,
        queues: None,
    }
}

/// Applies the deletion policy to a topic, except for what its [`Heirs`] take. Returns why the resource must stay for
/// now, or `None` if it may be deleted.
pub(crate) async fn remove(
    resource: &Topic,
    topic: &CheckedTopic,
    observed: &Observed,
    context: &Context,
) -> Result<Option<Plan>, ReconcileError> {
    let (delete, only_if_empty) = match topic.deletion_policy {
        DeletionPolicy::Retain => (false, false),
        DeletionPolicy::Delete => (true, false),
        DeletionPolicy::DeleteIfEmpty => (true, true),
    };
    // Only a deletion must wait. A retained topic can be released later by the next resource that declares it.
    let waits = |why: &str| Ok(delete.then(|| Plan::ClusterNotReady(format!("the deletion waits: {why}"))));
    match observed.cluster.parting(&topic.cluster) {
        _ if observed.namespace_going => return Ok(None),
        Parting::Free => return Ok(None),
        Parting::Wait(why) => return waits(&why),
        Parting::Tell => {}
    }
    let Some(link) = &observed.link else { return waits(&observed.silence) };
    let heirs = Heirs::of(resource, context);
    let (delete, only_if_empty) = if heirs.take_all_of(resource) { (false, false) } else { (delete, only_if_empty) };
    let edited = if delete { None } else { declare_last_edit(resource, observed, link, context).await };
    // The brokers may not have the last edit. Take the queues from `resource`, because `topic` was checked without
    // them.
    let mut queues: Vec<String> = resource.spec.queues.iter().map(|queue| queue.name.clone()).collect();
    if delete && !only_if_empty {
        // A queue left out of this list keeps its messages, and loses this topic's bindings.
        queues.retain(|queue| !heirs.take_queue(queue));
    }
    let queues = Some(queues);
    match link.client.remove_topic(&TopicRemoval { queues, ..removal(topic, &topic.uid, delete, only_if_empty) }).await
    {
        Ok(()) => {
            context.links.learn(topic, None);
            let (reason, note) = farewell(topic, observed, delete);
            context.tell(resource, EventType::Normal, reason, "Remove", note).await;
            let last = edited.as_ref().or(link.view.as_ref());
            if let Some(retained) = last.filter(|view| !delete && view.declaration.owner.uid == topic.uid) {
                warn_of_leftovers(topic, retained, context).await;
            }
            Ok(None)
        }
        Err(error) => match error.refusal().map(|refusal| refusal.reason) {
            Some(Refusal::NotEmpty) => {
                // Declare only after this answer: the topic stays, and the broker has recreated whatever a removal took
                // from it.
                if has_all_that_it_names(resource, link) {
                    declare_last_edit(resource, observed, link, context).await;
                }
                Ok(Some(Plan::NotEmpty(chain(&error))))
            }
            Some(Refusal::NotFound) => Ok(None),
            _ => waits(&chain(&error)),
        },
    }
}

/// Whether the topic has all queues and partitions of the spec. A topic that is being deleted must not gain any: they
/// could belong to somebody else, and would be deleted with it.
fn has_all_that_it_names(resource: &Topic, link: &Link) -> bool {
    let Some(view) = &link.view else { return false };
    let (wanted, told) = (&resource.spec, &view.declaration);
    i64::from(wanted.partitions) <= told.log.map_or(0, |log| i64::from(log.partitions.get()))
        && wanted.queues.iter().all(|queue| told.queues.iter().any(|has| has.name == queue.name))
}

/// Declares the pending edit of a topic that is about to be released or is waiting to be empty, since nothing would do
/// so later. Otherwise a removed queue would stay bound, and partitions would be trimmed by the old retention.
///
/// Declares the whole edit or nothing: the messages of a removed queue may now be meant for another queue, and would go
/// nowhere. Returns the updated view if the brokers accepted an edit.
async fn declare_last_edit(
    resource: &Topic,
    observed: &Observed,
    link: &Link,
    context: &Context,
) -> Option<Arc<TopicView>> {
    let (Ok(topic), Some(view)) = (CheckedTopic::check(resource), &link.view) else { return None };
    let told = &view.declaration;
    if told.owner.uid != topic.uid || *told == topic.declaration() {
        return None;
    }
    let outcome = carry_out(resource, &topic, observed, next(&topic, observed), context).await;
    if let Plan::Settled { view, .. } = outcome {
        return Some(view);
    }
    tracing::warn!(topic = %topic.name, ?outcome, "a topic whose resource is deleted may stay as it was before its last edit");
    None
}

#[cfg(test)]
mod tests {
    use std::{net::TcpListener, sync::Mutex, time::Duration};

    use ferrymq_admin_api::Client as AdminClient;
    use futures::{FutureExt, StreamExt};
    use http::{Method, StatusCode};

    use super::*;
    use crate::{
        cluster_state::{ClusterState, Formed},
        fixture::{context_with_topics, context_with_users, formed, topic, topic_broker, topic_resource, topic_view},
    };

    #[test]
    fn an_exchange_that_is_not_there_is_not_blamed_on_the_cluster() {
        let why = "exchange 'billing' of the topic's bindings is not there";
        let error = CallError::Refused(AdminError::new(Refusal::NotFound, why));
        assert_eq!(refused(&topic("{cluster: orders}"), &error), Plan::Lacks(why.to_owned()));
    }

    #[tokio::test]
    async fn nothing_is_deleted_in_a_cluster_that_is_paused_or_cannot_be_read() {
        let broker = TcpListener::bind("127.0.0.1:0").unwrap();
        broker.set_nonblocking(true).unwrap();
        let client = AdminClient::new(&format!("http://{}", broker.local_addr().unwrap()), "token").unwrap();
        let client = client.with_timeout(Duration::from_millis(200));
        let paused = ClusterState::Formed(Formed { brokers: 3, mirrors: Some(3), paused: true });
        for (cluster, told) in [(paused, "is paused"), (ClusterState::Unreadable, "cannot read MessageQueue orders")] {
            let link = Some(Link { client: client.clone(), view: None });
            let observed = Observed { cluster, link, ..Observed::default() };
            let removed = async |policy: &str| {
                let spec = format!("{{cluster: orders, queues: [{{name: payments}}], deletionPolicy: {policy}}}");
                remove(&topic_resource(&spec), &topic(&spec), &observed, &context_with_users(Vec::new())).await.unwrap()
            };
            let Some(Plan::ClusterNotReady(why)) = removed("Delete").await else { panic!("the resource goes") };
            assert!(why.contains(told), "{why}");
            assert_eq!(removed("Retain").await, None, "what stays is taken over by who declares it next");
        }
        assert!(broker.accept().is_err(), "a broker was told something");
    }

    #[tokio::test]
    async fn a_topic_that_waits_for_a_queue_is_looked_at_as_soon_as_that_is_given_up() {
        let other = |name: &str, queue: &str| {
            let mut resource = topic_resource(&format!("{{cluster: orders, queues: [{{name: {queue}}}]}}"));
            resource.metadata.name = Some(name.to_owned());
            resource
        };
        let (context, mut looked_at) = context_with_topics(vec![other("waits", "moved"), other("waits-on", "kept")]);
        let spec = "{cluster: orders, queues: [{name: kept}]}";
        let edited = topic(spec);
        let view = serde_json::to_vec(&topic_view(&edited)).unwrap();
        let client = topic_broker(move |_| Some((StatusCode::OK, view.clone())));
        let before = topic_view(&topic("{cluster: orders, queues: [{name: kept}, {name: moved}]}"));
        let link = Some(Link { client, view: Some(Arc::new(before)) });
        let observed = Observed { cluster: formed(), link, ..Observed::default() };
        let outcome = carry_out(&topic_resource(spec), &edited, &observed, next(&edited, &observed), &context).await;
        assert!(matches!(outcome, Plan::Settled { .. }), "{outcome:?}");
        let woken = std::iter::from_fn(|| looked_at.next().now_or_never().flatten());
        assert_eq!(woken.map(|topic| topic.name).collect::<Vec<_>>(), ["waits"]);
    }

    #[tokio::test]
    async fn a_topic_that_waits_for_an_exchange_is_looked_at_as_soon_as_that_is_there() {
        let other = |name: &str, source: &str| {
            let spec = format!("{{cluster: orders, bindings: [{{source: {source}}}], queues: [{{name: audit}}]}}");
            let mut resource = topic_resource(&spec);
            resource.metadata.name = Some(name.to_owned());
            resource
        };
        let spec = "{cluster: orders, name: billing, queues: [{name: invoices}]}";
        let billing = topic(spec);
        let drifted = TopicView { in_sync: false, ..topic_view(&billing) };
        let edited = topic_view(&topic("{cluster: orders, name: billing}"));
        for (before, expected) in [(None, vec!["waits"]), (Some(drifted), vec!["waits"]), (Some(edited), vec![])] {
            let (context, mut looked_at) =
                context_with_topics(vec![other("waits", "billing"), other("waits-on", "mails")]);
            let view = serde_json::to_vec(&topic_view(&billing)).unwrap();
            let client = topic_broker(move |_| Some((StatusCode::OK, view.clone())));
            let link = Some(Link { client, view: before.map(Arc::new) });
            let observed = Observed { cluster: formed(), link, ..Observed::default() };
            let outcome =
                carry_out(&topic_resource(spec), &billing, &observed, next(&billing, &observed), &context).await;
            assert!(matches!(outcome, Plan::Settled { .. }), "{outcome:?}");
            let woken = std::iter::from_fn(|| looked_at.next().now_or_never().flatten());
            assert_eq!(woken.map(|topic| topic.name).collect::<Vec<String>>(), expected);
        }
    }

    #[tokio::test]
    async fn a_topic_gets_the_queues_of_one_that_went_without_the_brokers_being_told() {
        let spec = "{cluster: orders, queues: [{name: payments}]}";
        let renamed = topic(spec);
        // The owner and the queue of the topic `old`; the name and the uid of another resource.
        for (owner, queue, (name, uid), is_given_up) in [
            ("gone", "payments", ("stranger", "stranger"), true),
            ("gone", "mails", ("stranger", "stranger"), false),
            ("lives", "payments", ("stranger", "lives"), false),
            ("gone", "payments", ("old", "made-again"), false),
            ("", "payments", ("stranger", "stranger"), false),
        ] {
            let mut other = topic_resource("{cluster: orders}");
            (other.metadata.name, other.metadata.uid) = (Some(name.to_owned()), Some(uid.to_owned()));
            let (context, _looked_at) = context_with_topics(vec![topic_resource(spec), other]);
            let mut old = topic(&format!("{{cluster: orders, name: old, queues: [{{name: {queue}}}]}}"));
            old.uid = owner.to_owned();
            context.links.learn(&old, Some(topic_view(&old)));
            let removals = Arc::new(Mutex::new(Vec::<TopicRemoval>::new()));
            let heard = Arc::clone(&removals);
            let view = serde_json::to_vec(&topic_view(&renamed)).unwrap();
            let owned = serde_json::to_vec(&AdminError::new(Refusal::Owned, "it is another one's")).unwrap();
            let client = topic_broker(move |call| {
                let mut heard = heard.lock().unwrap();
                if call.method == Method::DELETE {
                    heard.push(serde_json::from_slice(&call.body).unwrap());
                    Some((StatusCode::NO_CONTENT, Vec::new()))
                } else if heard.is_empty() {
                    Some((StatusCode::CONFLICT, owned.clone()))
                } else {
                    Some((StatusCode::OK, view.clone()))
                }
            });
            let observed =
                Observed { cluster: formed(), link: Some(Link { client, view: None }), ..Observed::default() };
            let outcome =
                carry_out(&topic_resource(spec), &renamed, &observed, next(&renamed, &observed), &context).await;
            assert_eq!(matches!(outcome, Plan::Settled { .. }), is_given_up, "{owner} {queue} {name}: {outcome:?}");
            let expected = if is_given_up { vec![removal(&old, owner, false, false)] } else { Vec::new() };
            assert_eq!(*removals.lock().unwrap(), expected, "{owner} {queue} {name}");
        }
    }

    #[tokio::test]
    async fn nothing_is_given_up_for_a_topic_that_would_refuse_the_queue() {
        let spec = "{cluster: orders, queues: [{name: payments}], adoption: Refuse}";
        let refusing = topic(spec);
        for is_there in [true, false] {
            let (context, _looked_at) = context_with_topics(vec![topic_resource(spec)]);
            let mut old = topic("{cluster: orders, name: old, queues: [{name: payments}]}");
            old.uid = "gone".to_owned();
            let mut view = topic_view(&old);
            view.queues.retain(|_| is_there);
            context.links.learn(&old, Some(view));
            let removals = Arc::new(Mutex::new(0_u32));
            let heard = Arc::clone(&removals);
            let owned = serde_json::to_vec(&AdminError::new(Refusal::Owned, "it is another one's")).unwrap();
            let client = topic_broker(move |call| {
                if call.method == Method::DELETE {
                    *heard.lock().unwrap() += 1;
                    Some((StatusCode::NO_CONTENT, Vec::new()))
                } else {
                    Some((StatusCode::CONFLICT, owned.clone()))
                }
            });
            let observed =
                Observed { cluster: formed(), link: Some(Link { client, view: None }), ..Observed::default() };
            let outcome =
                carry_out(&topic_resource(spec), &refusing, &observed, next(&refusing, &observed), &context).await;
            assert_eq!(*removals.lock().unwrap(), u32::from(!is_there), "one that is missing is made, and not adopted");
            assert_eq!(matches!(outcome, Plan::Incompatible(_)), is_there, "{outcome:?}");
        }
    }

    #[tokio::test]
    async fn a_removal_names_the_queues_that_the_resource_has() {
        let told = Arc::new(Mutex::new(Vec::new()));
        let heard = Arc::clone(&told);
        let client = topic_broker(move |call| {
            heard.lock().unwrap().push(serde_json::from_slice::<TopicRemoval>(&call.body).unwrap().queues);
            Some((StatusCode::NO_CONTENT, Vec::new()))
        });
        let cluster = ClusterState::Formed(Formed { brokers: 3, mirrors: Some(3), paused: false });
        let observed = Observed { cluster, link: Some(Link { client, view: None }), ..Observed::default() };
        // What is checked of one that is being deleted has no queues.
        let named = topic("{cluster: orders, deletionPolicy: Delete}");
        for queues in ["[{name: payments}]", "[]"] {
            let resource = topic_resource(&format!("{{cluster: orders, queues: {queues}, deletionPolicy: Delete}}"));
            assert_eq!(remove(&resource, &named, &observed, &context_with_users(Vec::new())).await.unwrap(), None);
        }
        assert_eq!(*told.lock().unwrap(), [Some(vec!["payments".to_owned()]), Some(Vec::new())]);
    }

    type Change = fn(&mut Topic);

    /// Whether a topic with this policy is deleted beside another one that is changed so, and the queues that are named.
    async fn removed_beside(policy: &str, change: Change) -> (bool, String) {
        let resource = topic_resource(&format!(
            "{{cluster: orders, partitions: 2, bindings: [{{source: billing}}], queues: [{{name: a}}, {{name: b}}], \
             deletionPolicy: {policy}}}"
        ));
        let mut other = resource.clone();
        other.spec.name = other.metadata.name.replace("renamed".to_owned());
        other.metadata.uid = Some("uid-of-renamed".to_owned());
        change(&mut other);
        let (context, _looked_at) = context_with_topics(vec![resource.clone(), other]);
        let told = Arc::new(Mutex::new(Vec::new()));
        let heard = Arc::clone(&told);
        let client = topic_broker(move |call| {
            heard.lock().unwrap().push(serde_json::from_slice::<TopicRemoval>(&call.body).unwrap());
            Some((StatusCode::NO_CONTENT, Vec::new()))
        });
        let observed = Observed { cluster: formed(), link: Some(Link { client, view: None }), ..Observed::default() };
        let named = topic(&format!("{{cluster: orders, deletionPolicy: {policy}}}"));
        assert_eq!(remove(&resource, &named, &observed, &context).await.unwrap(), None);
        let told = told.lock().unwrap().remove(0);
        (told.delete, told.queues.unwrap().join(" "))
    }

    #[tokio::test]
    async fn a_topic_whose_resource_is_renamed_is_handed_over_whole() {
        for policy in ["Delete", "DeleteIfEmpty"] {
            assert!(!removed_beside(policy, |_| {}).await.0, "{policy}");
            assert!(!removed_beside(policy, |other| other.spec.partitions = 3).await.0, "{policy}");
        }
    }

    #[tokio::test]
    async fn a_topic_that_is_deleted_spares_the_queues_that_another_one_waits_for() {
        let changes: [(Change, &str); 5] = [
            (|other| other.spec.name = None, ""),
            (|other| other.spec.exchange_type = ferrymq_api::ExchangeType::Fanout, ""),
            (|other| other.spec.partitions = 1, ""),
            (|other| other.spec.bindings.clear(), ""),
            (|other| other.spec.queues.truncate(1), "b"),
        ];
        for (change, going) in changes {
            assert_eq!(removed_beside("Delete", change).await, (true, going.to_owned()));
            assert_eq!(removed_beside("DeleteIfEmpty", change).await, (true, "a b".to_owned()), "it waits for both");
        }
    }

    #[tokio::test]
    async fn nothing_is_spared_for_a_topic_that_would_not_take_it() {
        let changes: [Change; 5] = [
            |other| other.spec.adoption = ferrymq_api::AdoptionPolicy::Refuse,
            |other| other.metadata.deletion_timestamp = serde_json::from_str(r#""2026-11-22T12:00:00Z""#).unwrap(),
            |other| other.metadata.namespace = Some("elsewhere".to_owned()),
            |other| other.spec.cluster = "mails".to_owned(),
            |other| other.spec.virtual_host = "staging".to_owned(),
        ];
        for change in changes {
            assert_eq!(removed_beside("Delete", change).await, (true, "a b".to_owned()));
        }
    }

    #[tokio::test]
    async fn a_topic_that_is_retained_is_first_told_its_last_edit() {
        let spec = |edit: &str| format!("{{cluster: orders, partitions: 1, {edit}, deletionPolicy: Retain}}");
        let before = "queues: [{name: old}], retention: {age: 1h}";
        let own = topic_view(&topic(&spec(before)));
        let mut anothers = own.clone();
        anothers.declaration.owner.uid = "of a resource that is no more".to_owned();
        for (view, edit, is_told) in [
            (own.clone(), "queues: [{name: old}], retention: {age: 30d}", true),
            (own.clone(), "queues: [{name: old}]", true),
            (own.clone(), "queues: [{name: new}], retention: {age: 1h}", true),
            (own.clone(), "queues: [], retention: {age: 1h}", true),
            (own.clone(), "queues: [{name: old}, {name: new}], retention: {age: 1h}", true),
            (own.clone(), before, false),
            // What a client has deleted is not made again for a resource that goes.
            (TopicView { in_sync: false, ..own }, before, false),
            (anothers, "queues: [{name: new}]", false),
        ] {
            let calls = Arc::new(Mutex::new(Vec::new()));
            let heard = Arc::clone(&calls);
            let client = topic_broker(move |call| {
                let declares = call.method == Method::PUT;
                let declared = declares.then(|| serde_json::from_slice::<TopicDeclaration>(&call.body).unwrap());
                heard.lock().unwrap().push(declared);
                // A declaration that fails holds nothing up.
                (!declares).then_some((StatusCode::NO_CONTENT, Vec::new()))
            });
            let link = Some(Link { client, view: Some(Arc::new(view)) });
            let observed = Observed { cluster: formed(), link, ..Observed::default() };
            let named = topic("{cluster: orders, deletionPolicy: Retain}");
            let resource = topic_resource(&spec(edit));
            assert_eq!(remove(&resource, &named, &observed, &context_with_users(Vec::new())).await.unwrap(), None);
            let expected = if is_told { vec![Some(topic(&spec(edit)).declaration()), None] } else { vec![None] };
            assert_eq!(*calls.lock().unwrap(), expected, "{edit}");
        }
    }

    #[tokio::test]
    async fn a_topic_that_waits_to_be_empty_is_told_a_longer_retention_and_takes_nothing_over() {
        let spec = |fields: &str| format!("{{cluster: orders, {fields}, deletionPolicy: DeleteIfEmpty}}");
        let (before, longer) = ("partitions: 1, retention: {age: 1h}", "partitions: 1, retention: {age: 30d}");
        for (edit, refusal, is_told) in [
            (longer, Refusal::NotEmpty, true),
            (before, Refusal::NotEmpty, false),
            (longer, Refusal::Unavailable, false),
            ("partitions: 1, retention: {age: 1h}, queues: [{name: retained}]", Refusal::NotEmpty, false),
            ("partitions: 2, retention: {age: 1h}", Refusal::NotEmpty, false),
        ] {
            let said = serde_json::to_vec(&AdminError::new(refusal, "it stays")).unwrap();
            let calls = Arc::new(Mutex::new(Vec::new()));
            let heard = Arc::clone(&calls);
            let client = topic_broker(move |call| {
                let declares = call.method == Method::PUT;
                let declared = declares.then(|| serde_json::from_slice::<TopicDeclaration>(&call.body).unwrap());
                heard.lock().unwrap().push(declared);
                (!declares).then_some((StatusCode::CONFLICT, said.clone()))
            });
            let link = Some(Link { client, view: Some(Arc::new(topic_view(&topic(&spec(before))))) });
            let observed = Observed { cluster: formed(), link, ..Observed::default() };
            let named = topic("{cluster: orders, deletionPolicy: DeleteIfEmpty}");
            let resource = topic_resource(&spec(edit));
            let waits = remove(&resource, &named, &observed, &context_with_users(Vec::new())).await.unwrap();
            assert_eq!(matches!(waits, Some(Plan::NotEmpty(_))), refusal == Refusal::NotEmpty, "{waits:?}");
            let expected = if is_told { vec![None, Some(topic(&spec(edit)).declaration())] } else { vec![None] };
            assert_eq!(*calls.lock().unwrap(), expected, "{edit}, {refusal:?}");
        }
    }
}
