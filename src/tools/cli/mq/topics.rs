//! Topics with their queues and partitions as a table. Pure.

use std::collections::BTreeMap;

use ferrymq_api::{ConditionType, Topic};
use kube::ResourceExt;
use serde::Serialize;

use crate::table::{Table, optional, pairs};

/// A queue or a partition of a topic, or a topic that has none. Also what `-o json` prints: fields are only ever added.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Row {
    /// The resource.
    pub(crate) topic: String,
    pub(crate) cluster: String,
    pub(crate) ready: bool,
    /// Why it is not ready.
    pub(crate) message: String,
    pub(crate) queue: Option<String>,
    /// `None` rather than 0 if unknown, because people delete queues that look empty.
    pub(crate) messages: Option<i64>,
    pub(crate) consumers: Option<i32>,
    /// The number of the broker that leads it.
    pub(crate) leader: Option<i64>,
    /// The effective attributes.
    pub(crate) attributes: BTreeMap<String, String>,
    pub(crate) policy: Option<String>,
    pub(crate) operator_policy: Option<String>,
}

impl Row {
    pub(crate) fn all(topics: &[Topic]) -> Vec<Self> {
        topics.iter().flat_map(Self::of).collect()
    }

    fn of(topic: &Topic) -> Vec<Self> {
        let status = topic.status.clone().unwrap_or_default();
        let condition = |kind: ConditionType| status.conditions.iter().find(|it| it.type_ == kind.as_str());
        let says = |kind: ConditionType, word: &str| condition(kind).is_some_and(|it| it.status == word);
        let is_ready = says(ConditionType::Ready, "True");
        // While the operator is stalled or does not hear from the brokers, the status keeps the last counts.
        let is_current = !says(ConditionType::Stalled, "True") && !says(ConditionType::Replicated, "Unknown");
        let message = match condition(ConditionType::Ready) {
            _ if is_ready => String::new(),
            Some(ready) => format!("{}: {}", ready.reason, ready.message),
            None => "no operator has looked at it yet".to_owned(),
        };
        let whole = Self {
            topic: topic.name_any(),
            cluster: topic.spec.cluster.clone(),
            ready: is_ready,
            message,
            queue: None,
            messages: status.messages.filter(|_| is_current),
            consumers: status.consumers.filter(|_| is_current),
            leader: None,
            attributes: BTreeMap::new(),
            policy: None,
            operator_policy: None,
        };
        if status.queues.is_empty() && status.partitions.is_empty() {
            return vec![whole];
        }
        let row = |queue: ferrymq_api::TopicQueueStatus| {
            // Only a leader counts messages and consumers. Without one, the status says 0.
            let leader = queue.leader.filter(|_| is_current);
            Self {
                queue: Some(queue.name),
                messages: leader.map(|_| queue.messages),
                consumers: leader.map(|_| queue.consumers),
                leader,
                attributes: queue.attributes,
                policy: queue.policy,
                operator_policy: queue.operator_policy,
                ..whole.clone()
            }
        };
        status.queues.into_iter().chain(status.partitions).map(row).collect()
    }
}

pub(crate) fn draw(rows: &[Row]) -> String {
    if rows.is_empty() {
        return "there are no topics\n".to_owned();
    }
    let mut table = Table::new(["CLUSTER", "TOPIC", "READY", "QUEUE", "MESSAGES", "CONSUMERS", "LEADER", "MESSAGE"]);
    for row in rows {
        table.row([
            row.cluster.clone(),
            row.topic.clone(),
            if row.ready { "yes" } else { "no" }.to_owned(),
            row.queue.clone().unwrap_or_default(),
            optional(row.messages),
            optional(row.consumers),
            optional(row.leader),
            row.message.clone(),
        ]);
    }
    format!("{table}{}", attributes(rows).appendix())
}

fn attributes(rows: &[Row]) -> Table {
    let mut table = Table::new(["TOPIC", "QUEUE", "POLICY", "OPERATOR POLICY", "ATTRIBUTES"]);
    for row in rows.iter().filter(|row| !row.attributes.is_empty()) {
        let [queue, policy, operator_policy] =
            [&row.queue, &row.policy, &row.operator_policy].map(|it| optional(it.as_ref()));
        table.row([row.topic.clone(), queue, policy, operator_policy, pairs(&row.attributes)]);
    }
    table
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn topic(name: &str, status: serde_json::Value) -> Topic {
        serde_json::from_value(json!({
            "apiVersion": "ferrymq.io/v1alpha1", "kind": "Topic", "metadata": {"name": name},
            "spec": {"cluster": "orders"}, "status": status,
        }))
        .unwrap()
    }

    #[test]
    fn each_queue_has_a_line_and_so_has_a_topic_without_any() {
        let ready = |status: &str, reason: &str, message: &str| {
            json!({"type": "Ready", "status": status, "reason": reason, "message": message,
                "lastTransitionTime": "2026-01-01T00:00:00Z"})
        };
        let queue =
            |name: &str, messages: i64| json!({"name": name, "messages": messages, "consumers": 2, "leader": 1});
        let created = json!({"conditions": [ready("True", "AllServing", "well")],
            "queues": [queue("payments", 1200), queue("audit", 0)]});
        let lost = json!({"conditions": [ready("False", "ClusterNotFound", "there is no MessageQueue orders")]});
        let rows = Row::all(&[topic("order-created", created), topic("lost", lost)]);
        let expected = "\
CLUSTER  TOPIC          READY  QUEUE     MESSAGES  CONSUMERS  LEADER  MESSAGE
orders   order-created  yes    payments  1200      2          1
orders   order-created  yes    audit     0         2          1
orders   lost           no     -         -         -          -       ClusterNotFound: there is no MessageQueue orders
";
        assert_eq!(draw(&rows), expected);
    }

    #[test]
    fn partitions_have_lines_beside_the_queues() {
        let one =
            |name: &str, messages: i64| json!([{"name": name, "messages": messages, "consumers": 0, "leader": 1}]);
        let rows = Row::all(&[topic("visits", json!({"queues": one("audit", 0), "partitions": one("visits-0", 9)}))]);
        let shown: Vec<_> = rows.iter().map(|row| (row.queue.as_deref(), row.messages)).collect();
        assert_eq!(shown, [(Some("audit"), Some(0)), (Some("visits-0"), Some(9))]);
    }

    #[test]
    fn what_is_not_counted_now_does_not_look_empty() {
        for (kind, status, leader) in
            [("Stalled", "True", Some(1)), ("Replicated", "Unknown", Some(1)), ("Replicated", "False", None)]
        {
            let condition = json!({"type": kind, "status": status, "reason": "Any", "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z"});
            let queue = json!({"name": "audit", "messages": 0, "consumers": 0, "leader": leader});
            let rows = Row::all(&[topic("visits", json!({"conditions": [condition], "queues": [queue]}))]);
            assert_eq!((rows[0].messages, rows[0].consumers, rows[0].leader), (None, None, None), "{kind}={status}");
        }
    }

    #[test]
    fn attributes_that_are_in_force_follow_in_a_table_of_their_own() {
        let queue = json!({"name": "audit", "messages": 0, "consumers": 0, "policy": "cap",
            "attributes": {"maxLength": "5", "messageTtl": "1m"}});
        let drawn = draw(&Row::all(&[topic("visits", json!({"queues": [queue]}))]));
        let last: Vec<_> = drawn.lines().last().unwrap().split_whitespace().collect();
        assert_eq!(last, ["visits", "audit", "cap", "-", "maxLength=5", "messageTtl=1m"]);
    }

    #[test]
    fn no_topics_are_said_in_words() {
        assert_eq!(draw(&[]), "there are no topics\n");
    }
}
