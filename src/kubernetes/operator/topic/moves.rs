//! Queues that an edit moves to another `Topic`. A released queue is unbound, and misses messages until the other topic
//! is declared. So the whole edit is refused for as long as the other topic is known to be refused.
//!
//! Every such wait traces back to a spec that a person has to fix. Topics that only wait for each other are not blocked
//! here.

use std::{collections::BTreeMap, sync::Arc};

use ferrymq_admin_api::TopicView;
use ferrymq_api::{AdoptionPolicy, CheckedTopic, Topic};

use crate::{
    context::Context,
    index::name_of,
    topic::{
        dereference::{Observed, is_neighbour, wanting_queues},
        plan::Plan,
    },
};

/// The limit on topics that are checked for a waiting edit, and for a missing queue. Further topics are assumed to have
/// neither.
const MOST_ASKED: usize = 64;

/// Returns `plan`, or a conflict if it would release a queue that must be kept.
pub(super) fn checked(plan: Plan, topic: &CheckedTopic, observed: &Observed, context: &Context) -> Plan {
    let view = observed.link.as_ref().and_then(|link| link.view.as_deref());
    let (Plan::Declare(_), Some(view)) = (&plan, view) else { return plan };
    let mut edits = Edits { context, waiting: BTreeMap::from([(topic.uid.clone(), false)]), searches: 0 };
    edits.kept_queue(topic, view).map_or(plan, Plan::Conflict)
}

/// Returns the queues that an edit removes and another topic would adopt, so that the brokers do not delete them for
/// being empty. Excludes a queue if that topic wants a different number of mirrors, which requires recreating the
/// queue.
pub(super) fn awaited(
    topic: &CheckedTopic,
    view: Option<&TopicView>,
    default_mirrors: Option<i32>,
    context: &Context,
) -> Vec<String> {
    let Some(TopicView { declaration: told, .. }) = view else { return Vec::new() };
    let left_out: Vec<&str> =
        told.queues.iter().map(|had| had.name.as_str()).filter(|name| !names(topic, name)).collect();
    let mirrors = |asked: Option<u8>| asked.map(i32::from).or(default_mirrors);
    let mut takers = neighbours(topic, &wanting_queues(topic, &left_out, &context.topics));
    takers.retain(|taker| {
        taker.adoption == AdoptionPolicy::AdoptIfCompatible && mirrors(taker.mirrors) == mirrors(told.mirrors)
    });
    left_out.into_iter().filter(|queue| takers.iter().any(|taker| names(taker, queue))).map(str::to_owned).collect()
}

/// Tracks the edits that an edit depends on.
struct Edits<'a> {
    context: &'a Context,
    /// Whether each edit waits, by topic uid. `false` while it is being evaluated, so that no edit waits for itself.
    waiting: BTreeMap<String, bool>,
    /// The number of checks for a missing queue so far. Each scans all topics of the cluster.
    searches: usize,
}

impl Edits<'_> {
    /// Returns why `topic` must keep a queue that it no longer names.
    fn kept_queue(&mut self, topic: &CheckedTopic, view: &TopicView) -> Option<String> {
        if !may_own(topic, view) {
            return None;
        }
        // A queue without routing keys was already unbound by an interrupted attempt.
        let bound = view.declaration.queues.iter().filter(|had| !had.routing_keys.is_empty());
        let mut left_out: Vec<&str> = bound.map(|had| had.name.as_str()).collect();
        left_out.retain(|name| !names(topic, name) && view.queues.iter().any(|there| there.name == *name));
        let takers = neighbours(topic, &wanting_queues(topic, &left_out, &self.context.topics));
        let takers: Vec<_> = takers.iter().map(|taker| (taker, self.refusal(taker))).collect();
        left_out.iter().find_map(|queue| {
            let its_takers = takers.iter().filter(|(taker, _)| names(taker, queue));
            let refused: Option<Vec<_>> =
                its_takers.map(|(taker, cause)| Some((taker.full_name(), cause.as_ref()?))).collect();
            let (taker, cause) = refused?.into_iter().next()?;
            Some(format!(
                "queue '{queue}' cannot be given up, as Topic {taker} names it and could not take it: {cause}. Until then \
                 nothing of this edit is declared, and the topic serves as it was before the edit"
            ))
        })
    }

    /// Returns why `taker` would not get a queue that is released now. Even an empty queue may survive and need
    /// adoption: a client may have bound it, or a message may arrive before it is deleted.
    fn refusal(&mut self, taker: &CheckedTopic) -> Option<String> {
        self.searches += 1;
        let sharing = if self.searches <= MOST_ASKED { self.context.links.sharing_queues(taker) } else { Vec::new() };
        if let Some(cause) = sharing.iter().find_map(|view| self.lacked_queue(taker, view)) {
            return Some(cause);
        }
        if taker.adoption == AdoptionPolicy::Refuse {
            return Some("its adoption is Refuse; set that to AdoptIfCompatible once".to_owned());
        }
        let view = self.context.links.view_of(taker)?;
        self.waits(taker, &view).then(|| "its own edit waits; do as its status says".to_owned())
    }

    /// Returns why `taker` would not get a queue that it names from the topic in `view`. That the queue is not released
    /// yet is no reason: two topics that each give a queue to the same taker would wait for each other.
    fn lacked_queue(&mut self, taker: &CheckedTopic, view: &TopicView) -> Option<String> {
        let told = &view.declaration;
        let name = told.name.as_str();
        let namesakes = neighbours(taker, &self.context.topics.naming([name], |other| name_of(other) == Some(name)));
        let wanted = || told.queues.iter().map(|queue| queue.name.as_str()).filter(|queue| names(taker, queue));
        namesakes.iter().filter(|other| may_own(other, view)).find_map(|owner| {
            let other = owner.full_name();
            if let Some(queue) = wanted().find(|queue| names(owner, queue)) {
                return Some(format!(
                    "it also names '{queue}', which Topic {other} keeps; take that out of one of the two"
                ));
            }
            let queue = wanted().next()?;
            let cause =
                format!("it also names '{queue}' of Topic {other}, whose edit waits; do as that one's status says");
            self.waits(owner, view).then_some(cause)
        })
    }

    /// Whether the edit of `topic` is refused because it must keep a queue. It then neither takes nor releases any
    /// other queue.
    fn waits(&mut self, topic: &CheckedTopic, view: &TopicView) -> bool {
        if let Some(waits) = self.waiting.get(&topic.uid) {
            return *waits;
        }
        if self.waiting.len() >= MOST_ASKED {
            return false;
        }
        self.waiting.insert(topic.uid.clone(), false);
        let waits = self.kept_queue(topic, view).is_some();
        self.waiting.insert(topic.uid.clone(), waits);
        waits
    }
}

/// A topic that awaits its owner, for example after a restore, goes to a resource with its name.
fn may_own(topic: &CheckedTopic, view: &TopicView) -> bool {
    let owner = &view.declaration.owner.uid;
    owner.is_empty() || *owner == topic.uid
}

/// Returns the topics in `among` that share the virtual host of `topic`, have a different name, are valid and are not
/// being deleted. The order is stable.
fn neighbours(topic: &CheckedTopic, among: &[Arc<Topic>]) -> Vec<CheckedTopic> {
    let found = among.iter().filter(|other| {
        is_neighbour(other, topic)
            && other.spec.virtual_host == topic.virtual_host
            && other.metadata.deletion_timestamp.is_none()
    });
    let checked = found.filter_map(|other| CheckedTopic::check(other).ok());
    let mut others: Vec<CheckedTopic> = checked.filter(|other| other.name != topic.name).collect();
    others.sort_by(|one, other| one.resource.cmp(&other.resource));
    others
}

fn names(topic: &CheckedTopic, queue: &str) -> bool {
    topic.queues.iter().any(|named| named.name == queue)
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    };

    use bytes::Bytes;
    use ferrymq_admin_api::{InMemory, InMemoryAnswer, InMemoryCall, TopicDeclaration};
    use ferrymq_api::MessageQueue;
    use kube::runtime::watcher::Event;
    use serde_json::json;

    use super::*;
    use crate::{
        error::ReconcileError,
        fixture::{self, context_with_topics, formed, topic_broker, topic_resource, topic_view},
        links::Link,
        names::TOPIC_FINALIZER,
        topic::{apply::carry_out, plan::next, step},
        watched::{Watched, resources},
    };

    /// A topic's name, the queues that the brokers have of it, and those that it names. One called `refusing` adopts nothing.
    type Edit<'a> = (&'a str, &'a str, &'a str);

    fn resource(name: &str, queues: &str) -> Topic {
        let queues: Vec<String> = queues.split_whitespace().map(|queue| format!("{{name: {queue}}}")).collect();
        let adoption = if name == "refusing" { "Refuse" } else { "AdoptIfCompatible" };
        let mut resource =
            topic_resource(&format!("{{cluster: orders, adoption: {adoption}, queues: [{}]}}", queues.join(", ")));
        (resource.metadata.name, resource.metadata.uid) = (Some(name.to_owned()), Some(name.to_owned()));
        resource
    }

    /// Asserts what becomes of an edit that takes `moved` out of a topic, among these others: also after a restore.
    fn assert_edit(queues: &str, others: &[Edit<'_>], refused_for: Option<&str>) {
        let all = [&[("giver", "moved", queues)], others].concat();
        let check = |name: &str, queues: &str| CheckedTopic::check(&resource(name, queues)).unwrap();
        for is_restored in [false, true] {
            let (context, _looked_at) =
                context_with_topics(all.iter().map(|(name, _, named)| resource(name, named)).collect());
            for &(name, had, _) in &all {
                let before = check(name, had);
                let mut view = topic_view(&before);
                if is_restored {
                    view.declaration.owner.uid.clear();
                }
                context.links.learn(&before, Some(view));
            }
            let giver = check("giver", queues);
            let link = Some(Link { view: context.links.view_of(&giver), ..Link::to_nobody(None) });
            let observed = Observed { cluster: formed(), link, ..Observed::default() };
            match (checked(next(&giver, &observed), &giver, &observed, &context), refused_for) {
                (Plan::Conflict(why), Some(cause)) => assert!(why.contains(cause), "{why}"),
                (Plan::Declare(_), None) => {}
                (plan, _) => panic!("{others:?}: {plan:?}"),
            }
        }
    }

    #[tokio::test]
    async fn nothing_of_an_edit_is_declared_while_the_topic_that_a_queue_moves_to_would_be_refused() {
        assert_edit("new", &[("refusing", "", "moved")], Some("shop/refusing"));
        assert_edit("new", &[("taker", "", "moved x"), ("third", "x", "x")], Some("shop/third keeps"));
        assert_edit("new", &[("refusing", "", "x")], None);
        assert_edit("new", &[("refusing", "", "moved"), ("taker", "", "moved")], None);
    }

    #[tokio::test]
    async fn a_reconcile_tells_the_brokers_nothing_of_an_edit_that_is_refused() {
        let mut cluster = fixture::resource("{replicas: 3, storage: {size: 1Gi}}");
        let status = json!({"formation": {"clusterId": "c", "time": "2026-11-22T12:00:00Z", "complete": true}});
        cluster.status = Some(serde_json::from_value(status).unwrap());
        let (clusters, mut writer, _) = resources::<MessageQueue>();
        writer.apply_watcher_event(&Event::Apply(Watched::Readable(Arc::new(cluster))));
        let mut giver = resource("giver", "new");
        giver.metadata.finalizers = Some(vec![TOPIC_FINALIZER.to_owned()]);
        let before = CheckedTopic::check(&resource("giver", "moved")).unwrap();
        for (taker, is_declared) in [("taker", true), ("refusing", false)] {
            let (mut context, _looked_at) = context_with_topics(vec![giver.clone(), resource(taker, "moved")]);
            context.clusters = clusters.clone();
            let declared = Arc::new(AtomicBool::new(false));
            let heard = Arc::clone(&declared);
            let view = Bytes::from(serde_json::to_vec(&topic_view(&CheckedTopic::check(&giver).unwrap())).unwrap());
            let broker: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
                let declares = call.method == http::Method::PUT;
                heard.fetch_or(declares, Ordering::Relaxed);
                let body = if declares { view.clone() } else { Bytes::from_static(br#"{"entry":1}"#) };
                Box::pin(std::future::ready(Some((http::StatusCode::OK, body))))
            });
            context.links.link_to(&before, broker);
            context.links.learn(&before, Some(topic_view(&before)));
            // It gets as far as its status, for which there is no API server.
            assert!(matches!(step(&giver, &context).await, Err(ReconcileError::Status { .. })), "{taker}");
            assert_eq!(declared.load(Ordering::Relaxed), is_declared, "{taker}");
        }
    }

    #[tokio::test]
    async fn the_brokers_are_told_not_to_delete_a_queue_that_another_topic_would_adopt_as_it_is() {
        let giver = resource("giver", "kept");
        let edited = CheckedTopic::check(&giver).unwrap();
        let before = topic_view(&CheckedTopic::check(&resource("giver", "kept moved dropped")).unwrap());
        for (name, mirrors, moving) in
            [("taker", None, "moved"), ("taker", Some(3), "moved"), ("taker", Some(1), ""), ("refusing", None, "")]
        {
            let mut taker = resource(name, "moved");
            taker.spec.mirrors = mirrors;
            let (context, _looked_at) = context_with_topics(vec![giver.clone(), taker]);
            let told = Arc::new(Mutex::new(Vec::new()));
            let heard = Arc::clone(&told);
            let view = serde_json::to_vec(&topic_view(&edited)).unwrap();
            let client = topic_broker(move |call| {
                let declaration: TopicDeclaration = serde_json::from_slice(&call.body).unwrap();
                heard.lock().unwrap().push(declaration.moving.join(" "));
                Some((http::StatusCode::OK, view.clone()))
            });
            let link = Some(Link { client, view: Some(Arc::new(before.clone())) });
            let observed = Observed { cluster: formed(), link, ..Observed::default() };
            let outcome = carry_out(&giver, &edited, &observed, next(&edited, &observed), &context).await;
            assert!(matches!(outcome, Plan::Settled { .. }), "{outcome:?}");
            assert_eq!(*told.lock().unwrap(), [moving], "{name} {mirrors:?}");
        }
    }

    #[tokio::test]
    async fn a_queue_is_kept_for_a_topic_that_waits_behind_a_refused_edit() {
        let refusing = ("refusing", "", "x");
        assert_edit("", &[("taker", "x", "moved"), refusing], Some("its own edit waits"));
        assert_edit("", &[("taker", "", "moved z"), ("third", "x z", ""), refusing], Some("whose edit waits"));
    }

    #[tokio::test]
    async fn only_so_many_topics_are_asked_whether_they_lack_a_queue() {
        let many: Vec<String> = (0..=MOST_ASKED).map(|number| format!("taker-{number}")).collect();
        let mut others = vec![("third", "x", "x")];
        others.extend(many.iter().map(|name| (name.as_str(), "", "moved x")));
        assert_edit("", &others, None);
        others.pop();
        assert_edit("", &others, Some("shop/third keeps"));
    }

    #[tokio::test]
    async fn a_chain_a_swap_and_two_givers_for_one_taker_are_not_held_up() {
        assert_edit("", &[("taker", "x", "moved"), ("third", "", "x")], None);
        assert_edit("x", &[("taker", "x", "moved")], None);
        assert_edit("", &[("taker", "", "moved x"), ("third", "x", "")], None);
    }
}
