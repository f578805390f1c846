//! Decides the next action for a topic. Pure.

use std::sync::Arc;

use ferrymq_admin_api::{Adoption, TopicDeclaration, TopicView};
use ferrymq_api::CheckedTopic;

use crate::{
    cluster_state::{Formed, NotUsable},
    topic::dereference::Observed,
};

/// The next action for a topic or, once that was attempted, its outcome.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Plan {
    /// The spec is invalid.
    Invalid(String),
    /// The cluster is not there.
    ClusterNotFound(String),
    /// The cluster is being deleted.
    ClusterGoing(String),
    /// The cluster does not answer yet.
    ClusterNotReady(String),
    /// More mirrors are asked for than there are brokers.
    MirrorsWouldNotFit(String),
    /// Another resource has the name or a queue, or cannot take a queue that this one is to give up.
    Conflict(String),
    /// The broker has an object with that name that does not match the spec.
    Incompatible(String),
    /// The broker lacks something that the spec names, which may be on its way: the exchange of a `Topic` that was applied with it.
    Lacks(String),
    /// The broker accepted the topic but ignored the attributes of its queues.
    BrokersTooOld,
    /// Its deletion waits, because it is not empty.
    NotEmpty(String),
    /// Nothing is changed while the cluster is paused.
    Paused(Option<Arc<TopicView>>),
    /// The topic must be declared to the broker.
    Declare(Box<Declare>),
    /// The broker has what is asked for.
    Settled {
        /// The broker's view of the topic.
        view: Arc<TopicView>,
        /// The default number of mirrors of a queue.
        default_mirrors: Option<i32>,
    },
}

impl Plan {
    /// Whether the brokers must be informed before the resource is deleted.
    pub(crate) fn needs_finalizer(&self, topic: &CheckedTopic, observed: &Observed) -> bool {
        matches!(self, Self::Declare(_)) || has_it(topic, observed)
    }
}

/// A declaration to send to a broker, and the reason for it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Declare {
    pub(crate) declaration: TopicDeclaration,
    /// What a protocol client changed, if that is the reason.
    pub(crate) drift: Option<String>,
    /// The uid of a deleted resource that still owns the topic.
    pub(crate) stale_owner: Option<String>,
    pub(crate) default_mirrors: Option<i32>,
}

pub(crate) fn next(topic: &CheckedTopic, observed: &Observed) -> Plan {
    let Formed { brokers, mirrors: default_mirrors, paused } =
        match observed.cluster.usable("Topic", &topic.cluster, &topic.namespace) {
            Ok(formed) => formed,
            Err(NotUsable::NotFound(why)) => return Plan::ClusterNotFound(why),
            Err(NotUsable::Going(why)) => return Plan::ClusterGoing(why),
            Err(NotUsable::NotReady(why)) => return Plan::ClusterNotReady(why),
        };
    // Of two resources created in the same second, the one that holds the name keeps it. Only a broker knows which that
    // is.
    if let Some(rival) = observed.rival.as_ref().filter(|_| observed.link.is_some() && !has_it(topic, observed)) {
        return Plan::Conflict(format!(
            "topic {} of cluster {} belongs to Topic {rival}; give this one another name, or delete it",
            topic.name, topic.cluster
        ));
    }
    if let Err(problem) = topic.fits(brokers) {
        return Plan::MirrorsWouldNotFit(problem.sentence);
    }
    let Some(link) = &observed.link else { return Plan::ClusterNotReady(observed.silence.clone()) };
    if paused {
        return Plan::Paused(link.view.clone());
    }
    let wanted = topic.declaration();
    match &link.view {
        Some(view) if view.in_sync && view.declaration == wanted => {
            Plan::Settled { view: Arc::clone(view), default_mirrors }
        }
        Some(view) => {
            let theirs = &view.declaration.owner;
            // A topic that awaits its owner, for example after a restore, is taken over directly. If released first, it
            // would count as foreign.
            let stale = !theirs.uid.is_empty() && theirs.uid != topic.uid && !observed.owner_lives;
            let drift = (view.declaration == wanted).then(|| view.drift.clone());
            let stale_owner = stale.then(|| theirs.uid.clone());
            let adopts_less = stale && wanted.adoption == Adoption::Refuse;
            let had = partitions(&view.declaration);
            // Refuse here. The broker would refuse only after this resource has become the owner, whose deletion
            // removes the partitions.
            if adopts_less && partitions(&wanted) < had {
                return Plan::Incompatible(format!(
                    "topic {} of cluster {} has {had} partitions from an earlier Topic, which cannot be fewer: the messages of \
                     those that go would be lost; set partitions to {had} or more, or give this one another name",
                    topic.name, topic.cluster
                ));
            }
            let declaration = if adopts_less { inherited(wanted, &view.declaration) } else { wanted };
            Plan::Declare(Box::new(Declare { declaration, drift, stale_owner, default_mirrors }))
        }
        None => {
            Plan::Declare(Box::new(Declare { declaration: wanted, drift: None, stale_owner: None, default_mirrors }))
        }
    }
}

/// Whether the broker has the topic with this resource as its owner.
fn has_it(topic: &CheckedTopic, observed: &Observed) -> bool {
    let view = observed.link.as_ref().and_then(|link| link.view.as_ref());
    view.is_some_and(|view| view.declaration.owner.uid == topic.uid)
}

fn partitions(declaration: &TopicDeclaration) -> u32 {
    declaration.log.as_ref().map_or(0, |log| log.partitions.get())
}

/// Returns the first declaration of a resource that refuses adoption: it adopts only what its predecessor had. The rest
/// is declared afterwards.
fn inherited(mut wanted: TopicDeclaration, before: &TopicDeclaration) -> TopicDeclaration {
    wanted.queues.retain(|queue| before.queues.iter().any(|had| had.name == queue.name));
    wanted.log.clone_from(&before.log);
    TopicDeclaration { adoption: Adoption::AdoptIfCompatible, ..wanted }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        cluster_state::ClusterState,
        fixture::{formed, topic, topic_view},
        links::Link,
    };

    const SPEC: &str = "{cluster: orders, queues: [{name: payments}]}";

    fn observed(view: Option<TopicView>) -> Observed {
        Observed { cluster: formed(), link: Some(Link::to_nobody(view)), ..Observed::default() }
    }

    #[tokio::test]
    async fn a_topic_that_the_broker_has_as_asked_for_is_left_alone() {
        let topic = topic(SPEC);
        assert!(matches!(next(&topic, &observed(Some(topic_view(&topic)))), Plan::Settled { .. }));
    }

    #[tokio::test]
    async fn a_topic_that_the_broker_does_not_have_is_declared() {
        let Plan::Declare(declare) = next(&topic(SPEC), &observed(None)) else { panic!("not declared") };
        assert_eq!(
            declare.declaration.queues.first().map(|queue| queue.routing_keys.clone()),
            Some(vec!["#".to_owned()])
        );
        assert_eq!(declare.drift, None);
    }

    #[tokio::test]
    async fn what_a_protocol_changed_is_mended_and_told() {
        let topic = topic(SPEC);
        let view = TopicView { in_sync: false, drift: "queue payments is gone".to_owned(), ..topic_view(&topic) };
        let Plan::Declare(declare) = next(&topic, &observed(Some(view))) else { panic!("not declared") };
        assert_eq!(declare.drift.as_deref(), Some("queue payments is gone"));
    }

    #[tokio::test]
    async fn a_topic_of_a_resource_that_is_no_more_is_taken_over() {
        let topic = topic(SPEC);
        let mut view = topic_view(&topic);
        view.declaration.owner.uid = "of a resource before the cluster was made again".to_owned();
        let Plan::Declare(declare) = next(&topic, &observed(Some(view.clone()))) else { panic!("not declared") };
        assert_eq!(declare.stale_owner, Some(view.declaration.owner.uid.clone()));
        let living = Observed { owner_lives: true, ..observed(Some(view)) };
        let Plan::Declare(declare) = next(&topic, &living) else { panic!("not declared") };
        assert_eq!(declare.stale_owner, None);
    }

    #[tokio::test]
    async fn a_topic_that_was_restored_is_taken_as_it_awaits_its_owner() {
        let topic = topic("{cluster: orders, queues: [{name: payments}], adoption: Refuse}");
        let mut view = topic_view(&topic);
        view.declaration.owner.uid.clear();
        let Plan::Declare(declare) = next(&topic, &observed(Some(view))) else { panic!("not declared") };
        assert_eq!(declare.stale_owner, None);
    }

    #[tokio::test]
    async fn who_adopts_nothing_of_others_gets_what_the_resource_before_it_had() {
        // By `kubectl delete` and `kubectl apply` of the cluster and its topics.
        let refusing = topic("{cluster: orders, queues: [{name: payments}], adoption: Refuse}");
        let mut view = topic_view(&refusing);
        view.declaration.owner.uid = "before".to_owned();
        let Plan::Declare(declare) = next(&refusing, &observed(Some(view.clone()))) else { panic!("not declared") };
        assert_eq!(declare.stale_owner.as_deref(), Some("before"));
        assert_eq!(declare.declaration.adoption, Adoption::AdoptIfCompatible, "given up, they would be a stranger's");
        let living = Observed { owner_lives: true, ..observed(Some(view)) };
        let Plan::Declare(declare) = next(&refusing, &living) else { panic!("not declared") };
        assert_eq!(declare.declaration.adoption, Adoption::Refuse);
    }

    #[tokio::test]
    async fn of_two_topics_of_one_name_the_younger_one_does_nothing_and_says_who_has_it() {
        let mut observed = observed(None);
        observed.rival = Some("shop/first".to_owned());
        let Plan::Conflict(sentence) = next(&topic(SPEC), &observed) else { panic!("no conflict") };
        assert!(sentence.contains("belongs to Topic shop/first"), "{sentence}");
        let topic = topic(SPEC);
        observed.link = Some(Link::to_nobody(Some(topic_view(&topic))));
        assert!(matches!(next(&topic, &observed), Plan::Settled { .. }), "who has the name keeps it");
        observed.link = None;
        assert!(
            matches!(next(&topic, &observed), Plan::ClusterNotReady(_)),
            "it is not told to go while nobody answers"
        );
    }

    #[test]
    fn an_unknown_cluster_is_told_with_those_that_there_are() {
        let observed = Observed { cluster: ClusterState::AbsentAmong(vec!["order".to_owned()]), ..Observed::default() };
        let Plan::ClusterNotFound(sentence) = next(&topic(SPEC), &observed) else { panic!("found") };
        assert!(sentence.contains("no MessageQueue orders in namespace shop, which has order;"), "{sentence}");
    }

    #[tokio::test]
    async fn more_mirrors_than_brokers_are_refused_before_the_broker_is_asked() {
        let topic = topic("{cluster: orders, mirrors: 5}");
        assert!(matches!(next(&topic, &observed(None)), Plan::MirrorsWouldNotFit(_)));
    }

    #[tokio::test]
    async fn a_topic_that_the_broker_has_needs_its_finalizer_whatever_is_in_the_way() {
        let (fits, too_many) = (topic(SPEC), topic("{cluster: orders, mirrors: 5}"));
        let needs = |topic: &CheckedTopic, observed: &Observed| next(topic, observed).needs_finalizer(topic, observed);
        assert!(needs(&fits, &observed(None)));
        assert!(needs(&fits, &observed(Some(topic_view(&fits)))));
        assert!(needs(&too_many, &observed(Some(topic_view(&too_many)))));
        assert!(!needs(&too_many, &observed(None)));
        assert!(!needs(&fits, &Observed::default()));
    }

    #[tokio::test]
    async fn who_adopts_nothing_of_others_adopts_no_more_than_the_resource_before_it_had() {
        let mut view = topic_view(&topic(SPEC));
        view.declaration.owner.uid = "before".to_owned();
        let refusing =
            topic("{cluster: orders, queues: [{name: payments}, {name: theirs}], partitions: 2, adoption: Refuse}");
        let Plan::Declare(declare) = next(&refusing, &observed(Some(view))) else { panic!("not declared") };
        let adopted: Vec<&str> = declare.declaration.queues.iter().map(|queue| queue.name.as_str()).collect();
        assert_eq!(adopted, ["payments"]);
        assert!(declare.declaration.log.is_none());
    }

    #[tokio::test]
    async fn who_wants_fewer_partitions_than_the_resource_before_it_had_does_not_become_their_owner() {
        let mut view = topic_view(&topic("{cluster: orders, partitions: 3}"));
        view.declaration.owner.uid = "before".to_owned();
        let observed = observed(Some(view));
        let plan = |more: &str| next(&topic(&format!("{{cluster: orders, adoption: Refuse{more}}}")), &observed);
        for fewer in ["", ", partitions: 2"] {
            let Plan::Incompatible(sentence) = plan(fewer) else { panic!("taken over") };
            assert!(sentence.contains("has 3 partitions"), "{sentence}");
        }
        for enough in [", partitions: 3", ", partitions: 4"] {
            assert!(matches!(plan(enough), Plan::Declare(_)), "{enough}");
        }
    }
}
