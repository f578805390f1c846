//! The event for a topic whose resource is deleted. Pure.

use ferrymq_api::CheckedTopic;

use crate::topic::dereference::Observed;

/// Returns the event's reason and note. Removing a topic that the resource does not own does nothing but still
/// succeeds, so only the state observed beforehand tells the cases apart.
pub(super) fn farewell(topic: &CheckedTopic, observed: &Observed, delete: bool) -> (&'static str, String) {
    let (name, cluster) = (&topic.name, &topic.cluster);
    let view = observed.link.as_ref().and_then(|link| link.view.as_ref());
    let stays = match view.map(|view| &view.declaration.owner) {
        Some(owner) if owner.uid == topic.uid => {
            return match delete {
                true => ("TopicRemoved", format!("topic {name} is gone from cluster {cluster}")),
                false => ("TopicRetained", format!("topic {name} stays in cluster {cluster}, and belongs to nobody")),
            };
        }
        Some(owner) if observed.owner_lives => format!("it stays, and belongs to Topic {}", owner.name),
        Some(_) => "it stays with its exchange, its queues and partitions, and their messages".to_owned(),
        None => "it was gone already, or never declared; whatever others have left under its names stays".to_owned(),
    };
    ("TopicNotOwned", format!("topic {name} of cluster {cluster} was not this Topic's when it was last seen: {stays}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        fixture::{topic, topic_view},
        links::Link,
    };

    #[tokio::test]
    async fn a_topic_that_was_not_taken_over_is_not_said_to_be_gone() {
        let topic = topic("{cluster: orders, deletionPolicy: Delete}");
        for (owner, owner_lives, reason, said) in [
            (Some(topic.uid.as_str()), true, "TopicRemoved", "is gone"),
            (Some(""), false, "TopicNotOwned", "it stays with its exchange"),
            (Some("before"), false, "TopicNotOwned", "it stays with its exchange"),
            (Some("another"), true, "TopicNotOwned", "belongs to Topic"),
            (None, false, "TopicNotOwned", "gone already, or never declared"),
        ] {
            let view = owner.map(|owner| {
                let mut view = topic_view(&topic);
                view.declaration.owner.uid = owner.to_owned();
                view
            });
            let observed = Observed { link: Some(Link::to_nobody(view)), owner_lives, ..Observed::default() };
            let (told, note) = farewell(&topic, &observed, true);
            assert_eq!(told, reason, "{owner:?}");
            assert!(note.contains(said), "{note}");
        }
    }
}
