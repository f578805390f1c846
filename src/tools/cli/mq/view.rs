//! Derives a cluster's summary and next step from its status. Pure.

use ferrymq_api::{ConditionType, MessageQueue, NodeState, Reason, ShardSummary, UpdatePlan};
use kube::ResourceExt;
use serde::Serialize;

use crate::table::plain;

/// A cluster's summary for the user. `-o json` prints it too, so fields are only ever added.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct View {
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// Brokers that the spec asks for.
    pub(crate) wanted: i32,
    /// Brokers that serve.
    pub(crate) serving: i32,
    pub(crate) version: Option<String>,
    /// No broker reports the state of the shards to the operator. Counts are omitted, and no broker is known to be
    /// draining.
    pub(crate) untold: bool,
    /// Its brokers have become a cluster, and so may hold shards.
    #[serde(skip)]
    pub(crate) is_formed: bool,
    pub(crate) messages: Option<i64>,
    pub(crate) queues: Option<i64>,
    pub(crate) brokers: Vec<BrokerView>,
    pub(crate) shards: Option<ShardSummary>,
    /// The pending restarts.
    pub(crate) plan: Option<UpdatePlan>,
    /// The unhealthy conditions.
    pub(crate) concerns: Vec<Concern>,
    /// What comes next, and who does it.
    pub(crate) next: Next,
}

/// A broker of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BrokerView {
    pub(crate) name: String,
    pub(crate) zone: Option<String>,
    pub(crate) state: NodeState,
    /// The number of shards that it leads. `None` rather than 0 if unknown, because people stop a broker that looks
    /// empty.
    pub(crate) leaders: Option<i32>,
    /// Shards that it holds, likewise.
    pub(crate) replicas: Option<i32>,
    /// Its disk usage in percent.
    pub(crate) disk_used_percent: Option<i32>,
}

/// An unhealthy condition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Concern {
    pub(crate) condition: String,
    pub(crate) status: String,
    pub(crate) reason: String,
    pub(crate) message: String,
}

/// What comes next.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "who", content = "what", rename_all = "camelCase")]
pub(crate) enum Next {
    /// The operator has not seen the latest change yet.
    Unseen(String),
    /// A person has to change something.
    Person(String),
    /// The operator is reconciling.
    Operator(String),
    /// Nothing is needed now, but an optional or scheduled step is pending.
    Choice(String),
    /// The operator has nothing to do, and waits for nobody; there may be concerns all the same.
    Nobody,
}

impl View {
    pub(crate) fn of(cluster: &MessageQueue) -> Self {
        let mut cluster = cluster.clone();
        // The messages may include a container's last output.
        for condition in cluster.status.iter_mut().flat_map(|status| &mut status.conditions) {
            condition.message = plain(&condition.message);
        }
        let cluster = &cluster;
        let status = cluster.status.clone().unwrap_or_default();
        // The status keeps the last totals, but no counts per broker. If other brokers have counts, one without them is
        // not a member of the cluster and holds no shards.
        let untold = !status.nodes.is_empty() && status.nodes.iter().all(|node| node.replicas.is_none());
        let told = |count: Option<i32>| (!untold).then_some(count.unwrap_or_default());
        let brokers = status.nodes.into_iter().map(|node| BrokerView {
            name: node.name,
            zone: node.zone,
            state: node.state,
            leaders: told(node.leaders),
            replicas: told(node.replicas),
            disk_used_percent: node.disk_used_percent,
        });
        Self {
            namespace: cluster.namespace().unwrap_or_default(),
            name: cluster.name_any(),
            wanted: cluster.spec.replicas,
            serving: status.ready_replicas,
            version: status.version,
            untold,
            is_formed: status.formation.is_some_and(|formation| formation.complete),
            messages: status.messages.filter(|_| !untold),
            queues: status.queues.filter(|_| !untold),
            brokers: brokers.collect(),
            shards: status.shards.filter(|_| !untold),
            plan: status.plan,
            concerns: concerns(cluster),
            next: next(cluster),
        }
    }

    /// Returns whether the operator has done all that it does by itself, and is not stalled.
    pub(crate) fn is_settled(&self) -> bool {
        matches!(self.next, Next::Nobody | Next::Choice(_))
    }
}

/// Returns the unhealthy conditions. Excludes `Reconciling`, which is shown as the next step, and `Serving`, because
/// `Ready` says whether brokers are meant to serve.
fn concerns(cluster: &MessageQueue) -> Vec<Concern> {
    let neither = [ConditionType::Reconciling, ConditionType::Serving].map(ConditionType::as_str);
    let conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let not_good = conditions.filter(|condition| {
        let good = if condition.type_ == ConditionType::Stalled.as_str() { "False" } else { "True" };
        !neither.contains(&condition.type_.as_str()) && condition.status != good
    });
    let concern = |condition: &k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition| Concern {
        condition: condition.type_.clone(),
        status: condition.status.clone(),
        reason: condition.reason.clone(),
        message: condition.message.clone(),
    };
    not_good.map(concern).collect()
}

fn next(cluster: &MessageQueue) -> Next {
    let Some(status) = cluster.status.as_ref().filter(|status| !status.conditions.is_empty()) else {
        return Next::Unseen("no operator has looked at it yet".to_owned());
    };
    if status.observed_generation != cluster.metadata.generation {
        return Next::Unseen("the operator has not seen the latest change yet".to_owned());
    }
    let is_true = |kind: ConditionType| {
        let mut conditions = status.conditions.iter();
        conditions.find(|condition| condition.type_ == kind.as_str() && condition.status == "True")
    };
    if let Some(stalled) = is_true(ConditionType::Stalled) {
        return Next::Person(stalled.message.clone());
    }
    if cluster.spec.paused {
        return Next::Choice("spec.paused is true: the operator changes nothing until it is false".to_owned());
    }
    if let Some(reconciling) = is_true(ConditionType::Reconciling) {
        return Next::Operator(reconciling.message.clone());
    }
    let waits = [Reason::UpgradeWaits, Reason::ApprovalAwaited, Reason::WindowAwaited].map(Reason::as_str);
    let later = status.conditions.iter().find(|condition| waits.contains(&condition.reason.as_str()));
    later.map_or(Next::Nobody, |later| Next::Choice(later.message.clone()))
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::*;

    /// A cluster of three brokers in two zones, of which one catches up.
    pub(crate) fn catching_up() -> MessageQueue {
        let node = |name: &str, zone: &str, state: &str, leaders: i32| json!({"name": name, "zone": zone, "state": state, "leaders": leaders, "replicas": 12});
        let condition = |kind: &str, status: &str, reason: &str, message: &str| {
            json!({"type": kind, "status": status, "reason": reason, "message": message, "observedGeneration": 2,
                "lastTransitionTime": "2026-01-01T00:00:00Z"})
        };
        let behind = "all 3 brokers serve; 4 of 13 shards miss mirrors: broker 1 catches up";
        serde_json::from_value(json!({
            "apiVersion": "ferrymq.io/v1alpha1", "kind": "MessageQueue",
            "metadata": {"name": "orders", "namespace": "shop", "generation": 2},
            "spec": {"storage": {"size": "1Gi"}},
            "status": {
                "observedGeneration": 2, "replicas": 3, "readyReplicas": 3, "version": "0.1.0",
                "messages": 1_204_331, "queues": 7,
                "nodes": [node("orders-0", "a", "Serving", 5), node("orders-1", "b", "Serving", 0),
                    node("orders-2", "a", "Serving", 7)],
                "shards": {"total": 13, "healthy": 9, "underReplicated": 4, "withoutLeader": 0},
                "conditions": [
                    condition("Ready", "False", "ReplicasBehind", behind),
                    condition("Reconciling", "True", "Progressing", behind),
                    condition("Stalled", "False", "NothingInTheWay", "nothing is in the way"),
                    condition("ScaleComplete", "True", "AllRunning", "3 of 3 brokers belong to the cluster"),
                ],
            },
        }))
        .unwrap()
    }

    /// The same, once no broker tells the operator how the shards are.
    pub(crate) fn untold() -> MessageQueue {
        let mut cluster = catching_up();
        let status = cluster.status.as_mut().unwrap();
        let formation = json!({"clusterId": "c-1", "time": "2026-01-01T00:00:00Z", "complete": true});
        status.formation = Some(serde_json::from_value(formation).unwrap());
        for node in &mut status.nodes {
            (node.leaders, node.replicas) = (None, None);
        }
        cluster
    }

    #[test]
    fn a_broker_of_which_the_others_do_not_know_holds_nothing() {
        let mut cluster = catching_up();
        let node = &mut cluster.status.as_mut().unwrap().nodes[2];
        (node.leaders, node.replicas) = (None, None);
        let view = View::of(&cluster);
        assert_eq!((view.untold, view.brokers[2].replicas, view.queues), (false, Some(0), Some(7)));
    }

    #[test]
    fn what_is_not_good_is_a_concern_and_what_goes_on_is_next() {
        let view = View::of(&catching_up());
        let concerns: Vec<&str> = view.concerns.iter().map(|concern| concern.condition.as_str()).collect();
        assert_eq!(concerns, ["Ready"]);
        assert!(matches!(&view.next, Next::Operator(what) if what.contains("broker 1 catches up")), "{:?}", view.next);
    }

    #[test]
    fn a_cluster_that_was_stopped_on_purpose_is_no_concern() {
        let mut cluster = catching_up();
        let conditions = &mut cluster.status.as_mut().unwrap().conditions;
        conditions[0].status = "True".to_owned();
        (conditions[3].type_, conditions[3].status) = ("Serving".to_owned(), "False".to_owned());
        assert!(View::of(&cluster).concerns.is_empty());
    }

    #[test]
    fn what_a_container_said_last_moves_nothing_on_the_screen() {
        let mut cluster = catching_up();
        cluster.status.as_mut().unwrap().conditions[0].message = "it said \u{1b}[2J".to_owned();
        assert_eq!(View::of(&cluster).concerns[0].message, "it said \u{fffd}[2J");
    }

    #[test]
    fn what_was_not_seen_yet_is_not_settled() {
        let mut cluster = catching_up();
        cluster.metadata.generation = Some(3);
        assert!(matches!(View::of(&cluster).next, Next::Unseen(_)));
        cluster.status = None;
        assert!(matches!(View::of(&cluster).next, Next::Unseen(_)));
    }

    #[test]
    fn restarts_that_wait_for_a_window_are_a_choice_and_the_cluster_is_settled() {
        let mut cluster = catching_up();
        let conditions = &mut cluster.status.as_mut().unwrap().conditions;
        conditions[1].status = "False".to_owned();
        conditions[3].reason = "WindowAwaited".to_owned();
        conditions[3].message = "orders-2 is to be restarted, when the next maintenance window opens".to_owned();
        let view = View::of(&cluster);
        assert!(view.is_settled() && matches!(&view.next, Next::Choice(what) if what.contains("window")), "{view:?}");
    }

    #[test]
    fn a_person_is_asked_before_anything_else() {
        let mut cluster = catching_up();
        let conditions = &mut cluster.status.as_mut().unwrap().conditions;
        conditions[2].status = "True".to_owned();
        conditions[2].message = "set replicas to at least 3".to_owned();
        assert_eq!(View::of(&cluster).next, Next::Person("set replicas to at least 3".to_owned()));
    }
}
