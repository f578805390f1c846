//! All reads of a reconcile: the topic's cluster, the other topics, and the broker's view. They come from caches; the
//! API server is called only before deleting a topic whose cluster stays.

use std::{collections::BTreeSet, sync::Arc};

use ferrymq_admin_api::TopicView;
use ferrymq_api::{CheckedTopic, Topic};

use crate::{
    cluster_state::{self, ClusterState, Parting},
    context::Context,
    error::ReconcileError,
    index::name_of,
    links::Link,
    siblings,
    watched::Resources,
};

/// The observed state of a topic and its surroundings.
#[derive(Default)]
pub(crate) struct Observed {
    /// Its cluster.
    pub(crate) cluster: ClusterState,
    /// The whole namespace is being deleted.
    pub(crate) namespace_going: bool,
    /// A topic with the same name in the same cluster that takes precedence over this one.
    pub(crate) rival: Option<String>,
    /// A responsive broker, and its view of the topic.
    pub(crate) link: Option<Link>,
    /// Why no broker answers.
    pub(crate) silence: String,
    /// The owner known to the broker is an existing Topic.
    pub(crate) owner_lives: bool,
}

pub(crate) async fn read(topic: &CheckedTopic, context: &Context) -> Observed {
    let (cluster, _) = cluster_state::read(&topic.namespace, &topic.cluster, context);
    within(cluster, topic, context).await
}

/// Observes the other topics and the broker's view, given the state of the cluster.
async fn within(cluster: ClusterState, topic: &CheckedTopic, context: &Context) -> Observed {
    let mut observed = Observed { cluster, ..Observed::default() };
    if matches!(observed.cluster, ClusterState::Formed(_)) {
        match context.links.to(topic).await {
            Ok(link) => observed.link = Some(link),
            Err(silence) => observed.silence = silence,
        }
        let owner = observed.link.as_ref().and_then(|link| link.view.as_ref()).map(|view| &view.declaration.owner.uid);
        observed.owner_lives = owner.is_some_and(|owner| *owner == topic.uid || lives(owner, topic, context));
    }
    observed.rival = rival(topic, observed.link.as_ref().and_then(|link| link.view.as_deref()), context);
    observed
}

/// Reads what the deletion of a topic depends on.
pub(crate) async fn for_removal(
    resource: &Topic,
    topic: &CheckedTopic,
    context: &Context,
) -> Result<Observed, ReconcileError> {
    let (cluster, _) = cluster_state::read(&topic.namespace, &topic.cluster, context);
    if cluster.parting(&topic.cluster) == Parting::Free {
        return Ok(Observed { cluster, ..Observed::default() });
    }
    if context.namespaces.is_going(resource, &context.client).await? {
        return Ok(Observed { namespace_going: true, ..Observed::default() });
    }
    let (cluster, _) = cluster_state::for_parting(&topic.namespace, &topic.cluster, context).await?;
    Ok(within(cluster, topic, context).await)
}

/// Returns another topic with the same name in the same cluster, if it takes precedence.
fn rival(topic: &CheckedTopic, view: Option<&TopicView>, context: &Context) -> Option<String> {
    let namesakes = context.topics.naming([topic.name.as_str()], |other| name_of(other) == Some(topic.name.as_str()));
    let is_in_one_host = |other: &Topic| is_neighbour(other, topic) && other.spec.virtual_host == topic.virtual_host;
    siblings::rival(&namesakes, &topic.uid, view.map(|view| &view.declaration.owner), is_in_one_host)
}

/// Returns the topics that want the name or a queue of `gone`.
pub(crate) fn successors(gone: &Topic, all: &Resources<Topic>) -> Vec<Arc<Topic>> {
    let queues: BTreeSet<&str> = gone.spec.queues.iter().map(|queue| queue.name.as_str()).collect();
    all.naming(queues.iter().copied().chain(name_of(gone)), |other| {
        other.spec.cluster == gone.spec.cluster
            && other.metadata.namespace == gone.metadata.namespace
            && other.spec.virtual_host == gone.spec.virtual_host
            && (name_of(other) == name_of(gone) || other.spec.queues.iter().any(|queue| queues.contains(&*queue.name)))
    })
}

/// Returns the topics of the same cluster as `topic` that name any of `queues`, in any virtual host.
pub(crate) fn wanting_queues(topic: &CheckedTopic, queues: &[&str], all: &Resources<Topic>) -> Vec<Arc<Topic>> {
    all.naming(queues.iter().copied(), |other| {
        is_neighbour(other, topic) && other.spec.queues.iter().any(|queue| queues.contains(&queue.name.as_str()))
    })
}

/// Returns the topics that hold a queue of `topic` and whose resources were deleted without informing the brokers.
/// Excludes those that await their owner after a restore, or that another resource is about to take over.
pub(crate) fn left_behind(topic: &CheckedTopic, context: &Context) -> Vec<Arc<TopicView>> {
    let mut others = context.links.sharing_queues(topic);
    others.retain(|view| {
        let told = &view.declaration;
        let wants_it = |other: &Topic| {
            name_of(other) == Some(told.name.as_str())
                && is_neighbour(other, topic)
                && other.spec.virtual_host == topic.virtual_host
        };
        !told.owner.uid.is_empty()
            && !lives(&told.owner.uid, topic, context)
            && context.topics.naming([told.name.as_str()], wants_it).is_empty()
    });
    others
}

/// Whether there is a topic of this uid for the same cluster.
fn lives(uid: &str, topic: &CheckedTopic, context: &Context) -> bool {
    let is_it = |other: &Topic| other.metadata.uid.as_deref() == Some(uid) && is_neighbour(other, topic);
    !context.topics.select(is_it).is_empty()
        || context.topics.unreadable(&topic.namespace).iter().any(|unreadable| unreadable == uid)
}

/// Whether another topic is for the same cluster.
pub(crate) fn is_neighbour(other: &Topic, topic: &CheckedTopic) -> bool {
    other.spec.cluster == topic.cluster && other.metadata.namespace.as_deref() == Some(&topic.namespace)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{context_with_topics, topic, topic_resource, topic_view};

    #[tokio::test]
    async fn of_two_topics_that_were_put_back_the_one_that_had_the_name_goes_first() {
        let spec = "{cluster: orders, name: events}";
        // Of one age, and with the lower uid.
        let mut waited = topic_resource(spec);
        (waited.metadata.name, waited.metadata.uid) = (Some("waited".to_owned()), Some("a".to_owned()));
        let waiting = CheckedTopic::check(&waited).unwrap();
        // In another namespace no name counts.
        let mut stranger = topic_resource(spec);
        (stranger.metadata.namespace, stranger.metadata.name) = (Some("elsewhere".to_owned()), Some("gone".to_owned()));
        stranger.metadata.uid = Some("0".to_owned());
        let (context, _looked_at) = context_with_topics(vec![topic_resource(spec), waited, stranger]);
        let (had_it, mut view) = (topic(spec), topic_view(&topic(spec)));
        view.declaration.owner.uid = "before".to_owned();
        for owner in ["shop/order-created", "elsewhere/order-created"] {
            view.declaration.owner.name = owner.to_owned();
            assert_eq!(rival(&had_it, Some(&view), &context), None);
            assert_eq!(rival(&waiting, Some(&view), &context).as_deref(), Some("shop/order-created"));
        }
        view.declaration.owner.name = "elsewhere/gone".to_owned();
        assert_eq!(rival(&had_it, Some(&view), &context).as_deref(), Some("shop/waited"));
        assert_eq!(rival(&waiting, Some(&view), &context), None);
    }
}
