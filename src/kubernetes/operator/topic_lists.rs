//! Bounds the memory used for a broker's list of topics, because any program may be running in place of a broker.

use std::{collections::BTreeMap, sync::Arc};

use ferrymq_admin_api::{Attributes, Effective, TopicName, TopicView};
use ferrymq_api::Topic;

use crate::index::name_of;

/// The bytes of topics kept per cluster beyond what its `Topic`s declare: about twenty thousand topics with one queue
/// each.
const MOST_KEPT: usize = 32 << 20;

/// The bytes of a list that are read beyond what the `Topic`s declare. A longer list is treated as endless.
const MOST_READ: usize = 256 << 20;

/// Bytes that a `Topic` is allowed for its names, its owner and its drift.
const FOR_EACH: usize = 4 << 10;

/// The overhead of a string beyond its characters, including its share of its container.
const AROUND_TEXT: usize = 64;

/// Bytes that attributes take at most, with the longest names of exchange, key and policies.
const FOR_ATTRIBUTES: usize = size_of::<Effective>() + 4 * 255;

/// The maximum number of partitions of a topic, and the maximum length of a partition's name. A spec that exceeds them
/// is invalid.
const PARTITIONS: (usize, usize) = (1024, 255);

/// Drops the views that exceed the budget of a cluster with `resources`. Never drops a topic that matches what one of
/// them declares.
///
/// A dropped topic is declared and removed like an unknown one, and the broker checks its owner. Refusing the whole
/// list would also block the edits and removals that shrink it.
pub(crate) fn keep_what_fits(views: &mut BTreeMap<TopicName, Arc<TopicView>>, resources: &[Arc<Topic>]) {
    if views.values().map(|view| weight(view)).sum::<usize>() <= MOST_KEPT {
        return;
    }
    let allowed = allowances(resources);
    let mut room = MOST_KEPT;
    let mut gets_room = |bytes: usize| {
        let Some(left) = room.checked_sub(bytes) else { return false };
        room = left;
        true
    };
    // Topics that a resource names have priority: a resource takes a topic over only if it knows the previous owner.
    views.retain(|name, view| allowed.get(name).is_none_or(|own| gets_room(weight(view).saturating_sub(*own))));
    views.retain(|name, view| allowed.contains_key(name) || gets_room(weight(view)));
}

/// Whether to abandon a list after `read` bytes, in a cluster with `resources`.
pub(crate) fn is_too_long(read: usize, resources: impl FnOnce() -> Vec<Arc<Topic>>) -> bool {
    read > MOST_READ && read - MOST_READ > allowances(&resources()).values().sum::<usize>()
}

pub(crate) fn name_in_broker(topic: &Topic) -> TopicName {
    let name = name_of(topic).unwrap_or_default().to_owned();
    TopicName { virtual_host: topic.spec.virtual_host.clone(), name }
}

/// Returns the guaranteed bytes for each topic of `resources`. Two resources that want the same name share one
/// allowance.
fn allowances(resources: &[Arc<Topic>]) -> BTreeMap<TopicName, usize> {
    let mut allowed = BTreeMap::<TopicName, usize>::new();
    for resource in resources {
        let most = allowed.entry(name_in_broker(resource)).or_default();
        *most = allowance(resource).max(*most);
    }
    allowed
}

/// Returns an upper bound on the [`weight`] of a topic that matches `resource`.
fn allowance(resource: &Topic) -> usize {
    let spec = &resource.spec;
    let bindings = spec.bindings.iter().flat_map(|binding| [&binding.source, &binding.routing_key]);
    // A queue's name appears in the declaration, in the counters, and possibly as its routing key.
    let queues = spec.queues.iter().flat_map(|queue| [&queue.name; 3].into_iter().chain(&queue.routing_keys));
    let texts: usize = bindings.chain(queues).map(|text| text.len() + AROUND_TEXT).sum();
    let (most, longest) = PARTITIONS;
    let partitions = usize::try_from(spec.partitions).unwrap_or(0).min(most);
    let partition = (name_in_broker(resource).name.len() + "-1023".len()).min(longest) + AROUND_TEXT;
    // A queue has declared and effective attributes, and a policy can give it the latter whatever the spec says.
    FOR_EACH + texts + partitions * partition + 2 * spec.queues.len() * FOR_ATTRIBUTES
}

/// About how many bytes a topic takes.
pub(crate) fn weight(view: &TopicView) -> usize {
    let it = &view.declaration;
    // The name counts twice, because it is also the map key.
    let name = [&it.virtual_host, &it.name];
    let own = [&it.owner.name, &it.owner.uid, &it.exchange_type, &view.drift];
    let bindings = it.bindings.iter().flat_map(|binding| [&binding.source, &binding.routing_key]);
    let queues = it.queues.iter().flat_map(|queue| std::iter::once(&queue.name).chain(&queue.routing_keys));
    let counted = view.queues.iter().chain(&view.partitions).map(|queue| &queue.name);
    // A real broker never reports `moving` queues.
    let texts = name.into_iter().chain(name).chain(own).chain(bindings).chain(queues).chain(counted).chain(&it.moving);
    let declared =
        it.queues.iter().filter_map(|queue| queue.attributes.as_deref()).map(|it| attributes_weight(it, [&None; 2]));
    let effective = view.queues.iter().chain(&view.partitions).filter_map(|queue| queue.effective.as_deref());
    let effective = effective.map(|it| attributes_weight(&it.attributes, [&it.policy, &it.operator_policy]));
    size_of::<TopicView>() + texts.map(|text| text.len() + AROUND_TEXT).chain(declared).chain(effective).sum::<usize>()
}

fn attributes_weight(attributes: &Attributes, policies: [&Option<String>; 2]) -> usize {
    let texts = [&attributes.dead_letter_exchange, &attributes.dead_letter_routing_key].into_iter().chain(policies);
    size_of::<Effective>() + texts.flatten().map(String::len).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ferrymq_admin_api::{
        CallError, Client as AdminClient, InMemory, InMemoryAnswer, InMemoryCall, QueueView, TopicsAfter,
    };
    use serde_json::json;

    use super::*;
    use crate::{
        fixture::{topic, topic_resource, topic_view},
        links::Link,
    };

    /// Of a broker that has any number of topics of about this size.
    fn client(bytes: usize) -> AdminClient {
        let view = TopicView { drift: "x".repeat(bytes), ..topic_view(&topic("{cluster: orders}")) };
        let broker: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
            let asked: TopicsAfter = serde_json::from_slice(&call.body).unwrap();
            // More would be too large all the same.
            let topics = vec![&view; asked.limit.unwrap().get().min((5 << 20) / bytes)];
            let list = json!({"version": "1", "topics": topics}).to_string();
            Box::pin(std::future::ready(Some((http::StatusCode::OK, Bytes::from(list)))))
        });
        Link::to_nobody(None).client.wary().answered_by(broker)
    }

    #[tokio::test]
    async fn large_topics_come_in_smaller_parts_and_no_large_answer_is_read() {
        let list = client(100_000).topics_after(String::new(), None).await.unwrap();
        assert_eq!(list.topics.len(), 16);
        let answer = client(5 << 20).topics_after(String::new(), None).await;
        assert!(matches!(answer, Err(CallError::TooLarge { .. })));
    }

    #[test]
    fn what_no_real_broker_tells_of_takes_room_too() {
        let mut view = topic_view(&topic("{cluster: orders}"));
        view.declaration.moving.push("x".repeat(FOR_EACH));
        assert!(weight(&view) > FOR_EACH);
        let mut view = topic_view(&topic("{cluster: orders, queues: [{name: a}]}"));
        view.queues[0].effective = Effective { policy: Some("x".repeat(FOR_EACH)), ..Effective::default() }.boxed();
        assert!(weight(&view) > FOR_EACH);
    }

    #[test]
    fn a_topic_is_allowed_what_it_declares_and_little_more() {
        let long = "x".repeat(250);
        let many = |entry: &str| (0..100).map(|at| format!("{{{entry}: {long}{at}}}")).collect::<Vec<_>>().join(", ");
        for fields in [
            format!("type: direct, queues: [{}]", many("name")),
            format!("bindings: [{}]", many("source")),
            "partitions: 1024".to_owned(),
        ] {
            let spec = format!("{{cluster: orders, name: {long}, {fields}}}");
            let resource = topic_resource(&spec);
            let partition = |at: i32| QueueView {
                name: format!("{long}-{at}"),
                messages: 0,
                consumers: 0,
                leader: None,
                waits: false,
                effective: None,
            };
            let partitions = (0..resource.spec.partitions).map(partition).collect();
            let bytes = weight(&TopicView { partitions, ..topic_view(&topic(&spec)) });
            let bytes = bytes + 2 * resource.spec.queues.len() * FOR_ATTRIBUTES;
            assert!((bytes..bytes + 2 * FOR_EACH).contains(&allowance(&resource)), "{fields}");
        }
    }
}
