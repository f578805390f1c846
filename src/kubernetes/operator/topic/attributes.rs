//! Whether the queues of a topic have the attributes that its spec sets. Pure.

use ferrymq_admin_api::{Attributes, DeadLetterStrategy, Effective, TopicView};
use ferrymq_api::{CheckedTopic, Reason};

/// The condition `AttributesInForce`.
pub(super) struct Finding {
    /// [`Reason::Declared`] if all is well.
    pub(super) reason: Reason,
    pub(super) message: String,
    /// The spec itself names an exchange that is missing, so the topic is not ready.
    pub(super) blocks: bool,
}

/// Returns whether the broker's answer to a declaration lacks the attributes, as happens if the broker does not support
/// them.
pub(super) fn were_ignored(topic: &CheckedTopic, view: &TopicView) -> bool {
    let mut asked = topic.queues.iter().filter(|queue| queue.attributes.is_some());
    asked.any(|queue| queue.attributes.as_deref() != declared(view, &queue.name))
}

fn declared<'a>(view: &'a TopicView, queue: &str) -> Option<&'a Attributes> {
    view.declaration.queues.iter().find(|it| it.name == queue)?.attributes.as_deref()
}

/// Compares declared with effective attributes. Returns `None` if no attribute is set and no exchange is missing.
pub(super) fn compare(view: &TopicView) -> Option<Finding> {
    let (mut missing, mut overridden, mut blocks) = (Vec::new(), Vec::new(), false);
    for queue in &view.queues {
        let Some(effective) = &queue.effective else { continue };
        let asked = declared(view, &queue.name);
        if effective.dead_letter_exchange_missing {
            missing.push(missing_exchange(&queue.name, &effective.attributes));
            blocks |= asked.is_some_and(|asked| asked.dead_letter_exchange.is_some());
        }
        overridden.extend(asked.and_then(|asked| differences(&queue.name, asked, effective)));
    }
    let (reason, message) = if !missing.is_empty() {
        (Reason::DeadLetterExchangeNotFound, [missing, overridden].concat().join("; "))
    } else if !overridden.is_empty() {
        (Reason::Overridden, overridden.join("; "))
    } else if view.declaration.queues.iter().any(|queue| queue.attributes.is_some()) {
        (Reason::Declared, "the queues have the attributes that the spec sets".to_owned())
    } else {
        return None;
    };
    Some(Finding { reason, message, blocks })
}

fn missing_exchange(queue: &str, attributes: &Attributes) -> String {
    let exchange = attributes.dead_letter_exchange.as_deref().unwrap_or_default();
    let are_kept = attributes.dead_letter_strategy == Some(DeadLetterStrategy::AtLeastOnce);
    let fate = if are_kept { "kept" } else { "dropped" };
    format!(
        "dead-letter exchange '{exchange}' of queue {queue} does not exist: dead letters are {fate} until it is declared"
    )
}

fn differences(queue: &str, asked: &Attributes, effective: &Effective) -> Option<String> {
    let in_force = effective.attributes.entries();
    let differ = asked.entries().into_iter().filter_map(|(name, asked)| {
        let (_, value) = in_force.iter().find(|(other, value)| *other == name && *value != asked)?;
        Some(format!("{name} {value} instead of {asked}"))
    });
    let differ: Vec<String> = differ.collect();
    let source = match (&effective.policy, &effective.operator_policy) {
        _ if differ.is_empty() => return None,
        (Some(policy), Some(operator)) => format!("policy {policy} and operator policy {operator}"),
        (Some(policy), None) => format!("policy {policy}"),
        (None, Some(operator)) => format!("operator policy {operator}"),
        (None, None) => "status.queues".to_owned(),
    };
    Some(format!("queue {queue} has {}: see {source}", differ.join(", ")))
}

#[cfg(test)]
mod tests {
    use ferrymq_api::{Topic, TopicStatus};
    use http::StatusCode;

    use super::*;
    use crate::{
        fixture::{context_with_topics, formed, topic, topic_broker, topic_resource, topic_view},
        links::Link,
        topic::{apply::carry_out, dereference::Observed, is_to_be_looked_at, plan::next, status},
    };

    const PLAIN: &str = "{cluster: orders, queues: [{name: work}]}";
    const SPEC: &str = "{cluster: orders, queues: [{name: work, maxLength: 10, deadLetter: {exchange: failed}}]}";

    fn view(spec: &str, change: impl FnOnce(&mut Effective)) -> TopicView {
        let mut view = topic_view(&topic(spec));
        change(view.queues[0].effective.get_or_insert_default());
        view
    }

    /// Returns the status of a topic whose declaration a broker answers with this view.
    async fn answered(spec: &str, view: &TopicView) -> TopicStatus {
        let answer = serde_json::to_vec(view).unwrap();
        let client = topic_broker(move |_| Some((StatusCode::OK, answer.clone())));
        let observed = Observed { cluster: formed(), link: Some(Link { client, view: None }), ..Observed::default() };
        let (resource, topic) = (topic_resource(spec), topic(spec));
        let (context, _looked_at) = context_with_topics(Vec::new());
        let outcome = carry_out(&resource, &topic, &observed, next(&topic, &observed), &context).await;
        status::of(&resource, Some(&topic), &outcome)
    }

    fn says(status: &TopicStatus, kind: &str) -> String {
        let found = status.conditions.iter().find(|it| it.type_ == kind);
        found.map(|it| format!("{} {}: {}", it.status, it.reason, it.message)).unwrap_or_default()
    }

    #[tokio::test]
    async fn only_a_topic_with_attributes_has_the_condition() {
        assert_eq!(says(&answered(PLAIN, &topic_view(&topic(PLAIN))).await, "AttributesInForce"), "");
        assert!(says(&answered(SPEC, &topic_view(&topic(SPEC))).await, "AttributesInForce").starts_with("True"));
    }

    #[tokio::test]
    async fn a_topic_whose_attributes_an_old_broker_ignores_is_not_ready() {
        let status = answered(SPEC, &topic_view(&topic(PLAIN))).await;
        assert!(says(&status, "Ready").starts_with("False BrokersTooOld"), "{status:?}");
    }

    #[tokio::test]
    async fn a_policy_that_overrides_is_named_and_the_topic_stays_ready() {
        let capped =
            view(SPEC, |it| (it.attributes.max_length, it.operator_policy) = (Some(5), Some("cap".to_owned())));
        let status = answered(SPEC, &capped).await;
        let expected = "False Overridden: queue work has maxLength 5 instead of 10: see operator policy cap";
        assert_eq!(says(&status, "AttributesInForce"), expected);
        assert!(says(&status, "Ready").starts_with("True"));
        assert_eq!(status.queues[0].attributes["maxLength"], "5");
        let known = Topic { status: Some(status), ..topic_resource(SPEC) };
        assert!(!is_to_be_looked_at(&known, Some(&capped), Some(&capped)));
        assert!(is_to_be_looked_at(&known, Some(&capped), Some(&topic_view(&topic(SPEC)))));
    }

    #[tokio::test]
    async fn a_topic_waits_for_its_own_dead_letter_exchange_and_reports_that_of_a_policy() {
        for (spec, ready) in [(SPEC, "False DeadLetterExchangeNotFound"), (PLAIN, "True")] {
            let status = answered(spec, &view(spec, |it| it.dead_letter_exchange_missing = true)).await;
            assert!(says(&status, "Ready").starts_with(ready), "{status:?}");
            assert!(says(&status, "AttributesInForce").contains("dead letters are dropped"));
            assert!(says(&status, "Stalled").starts_with("False"), "the exchange may be applied with it");
        }
    }
}
