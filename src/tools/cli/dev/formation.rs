//! The cluster is formed once, and that is recorded before it is done: a data directory that was lost can never become a
//! second cluster under the same name.

use ferrymq_admin_api::{Formation, Member, NewUser, NodeStatus, Phase};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The saved record of the formation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Record {
    /// The cluster's id.
    pub(super) cluster_id: String,
    /// Its first nodes.
    pub(super) members: Vec<Member>,
    /// The default number of mirrors of a queue.
    pub(super) default_mirrors: u8,
    /// The nodes have accepted the formation.
    pub(super) formed: bool,
}

impl Record {
    /// The name of its file.
    pub(crate) const FILE: &str = "formation.json";

    /// A record of these nodes under a new id.
    pub(crate) fn new(members: Vec<Member>, default_mirrors: u8) -> Self {
        Self { cluster_id: Uuid::new_v4().to_string(), members, default_mirrors, formed: false }
    }

    /// Returns the record of a `formation` that the nodes have accepted.
    pub(crate) fn of(formation: &Formation) -> Self {
        Self {
            cluster_id: formation.cluster_id.clone(),
            members: formation.members.clone(),
            default_mirrors: formation.default_mirrors,
            formed: true,
        }
    }

    /// Returns the request to send to the nodes.
    pub(crate) fn formation(&self) -> Formation {
        Formation {
            cluster_id: self.cluster_id.clone(),
            members: self.members.clone(),
            default_mirrors: self.default_mirrors,
            users: vec![guest()],
            restore: None,
        }
    }
}

/// A node, as it is recorded.
fn member(node: &NodeStatus) -> Member {
    Member { ordinal: node.ordinal, uuid: node.uuid.clone(), zone: None }
}

/// The user that every dev cluster has.
fn guest() -> NewUser {
    NewUser { name: "guest".to_owned(), password: "guest".to_owned(), loopback_only: true }
}

/// The next step in forming the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// Nothing to do: the cluster is formed, and has members that know it.
    Formed,
    /// Nothing yet.
    Wait,
    /// Write this record, and look again.
    Record(Record),
    /// Send the recorded formation to the nodes, and mark it as done once they accept.
    Form,
    /// Mark the formation as done: the nodes have completed it, and only the record lags.
    Agreed,
    /// The data of all brokers is gone.
    DataLost,
    /// No broker has usable data, and some have set theirs aside. Lists their ordinals and directories.
    SetAside(Vec<(u32, String)>),
    /// The brokers with these ordinals have data of another cluster.
    Foreign(Vec<u32>),
}

/// Returns the next step. `nodes` has the status of each broker that answers.
pub(super) fn next(record: Option<&Record>, nodes: &[Option<NodeStatus>], default_mirrors: u8) -> Step {
    let answers: Vec<_> = nodes.iter().flatten().collect();
    let ours = record.map(|record| record.cluster_id.as_str());
    let foreign: Vec<_> = answers
        .iter()
        .filter(|node| node.cluster_id.is_some() && node.cluster_id.as_deref() != ours)
        .map(|node| node.ordinal)
        .collect();
    if !foreign.is_empty() {
        return Step::Foreign(foreign);
    }
    let all_answer = answers.len() == nodes.len();
    // These brokers look empty but may hold the only copy of a cluster. Once a new cluster had filled them, they would
    // report that the copy can be deleted.
    let set_aside: Vec<_> = answers.iter().filter_map(|node| Some((node.ordinal, node.set_aside.clone()?))).collect();
    let Some(record) = record else {
        return match nodes.iter().cloned().collect::<Option<Vec<_>>>() {
            Some(_) if !set_aside.is_empty() => Step::SetAside(set_aside),
            Some(nodes) => Step::Record(Record::new(nodes.iter().map(member).collect(), default_mirrors)),
            None => Step::Wait,
        };
    };
    if answers.iter().any(|node| node.cluster_id.is_some()) {
        // A node with a cluster id proves that forming has begun; a serving node proves that it has finished.
        return match record.formed {
            true => Step::Formed,
            false if answers.iter().any(|node| node.phase == Phase::Serving) => Step::Agreed,
            false => Step::Form,
        };
    }
    if !all_answer || answers.iter().any(|node| node.phase != Phase::Unformed) {
        return Step::Wait;
    }
    let same = |member: &Member| answers.iter().any(|node| node.ordinal == member.ordinal && node.uuid == member.uuid);
    match record {
        Record { formed: false, members, .. } if members.iter().all(same) => Step::Form,
        _ if !set_aside.is_empty() => Step::SetAside(set_aside),
        _ => Step::DataLost,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unformed(ordinal: u32) -> NodeStatus {
        NodeStatus {
            ordinal,
            uuid: format!("u-{ordinal}"),
            phase: Phase::Unformed,
            message: String::new(),
            cluster_id: None,
            node_id: None,
            formed: None,
            begun_by: None,
            set_aside: None,
            faulty_shard: None,
            version: String::new(),
            disk: None,
            certificates: Vec::new(),
            archive: None,
            restoration: None,
        }
    }

    fn of_cluster(ordinal: u32, cluster: &str) -> NodeStatus {
        NodeStatus { phase: Phase::Serving, cluster_id: Some(cluster.to_owned()), ..unformed(ordinal) }
    }

    fn record(formed: bool) -> Record {
        Record {
            cluster_id: "c".to_owned(),
            formed,
            ..Record::new(vec![member(&unformed(0)), member(&unformed(1))], 2)
        }
    }

    #[test]
    fn nothing_is_recorded_before_every_broker_answered() {
        assert_eq!(next(None, &[Some(unformed(0)), None], 2), Step::Wait);
    }

    #[test]
    fn new_brokers_are_recorded_then_told_and_then_recorded_as_formed() {
        let nodes = [Some(unformed(0)), Some(unformed(1))];
        let Step::Record(new) = next(None, &nodes, 2) else { panic!("nothing was recorded") };
        assert!(!new.formed);
        assert_eq!(next(Some(&new), &nodes, 2), Step::Form);
        let told = [Some(of_cluster(0, &new.cluster_id)), Some(unformed(1))];
        assert_eq!(next(Some(&new), &told, 2), Step::Agreed);
        assert_eq!(next(Some(&Record { formed: true, ..new }), &told, 2), Step::Formed);
    }

    #[test]
    fn a_start_that_died_between_record_and_formation_tells_the_same_once_more() {
        let record = record(false);
        assert_eq!(next(Some(&record), &[Some(unformed(0)), Some(unformed(1))], 1), Step::Form);
        assert_eq!((record.formation().cluster_id.as_str(), record.formation().default_mirrors), ("c", 2));
        let begun = NodeStatus { phase: Phase::Joining, ..of_cluster(0, "c") };
        assert_eq!(next(Some(&record), &[Some(begun), Some(unformed(1))], 2), Step::Form);
    }

    #[test]
    fn what_was_formed_is_never_formed_again() {
        assert_eq!(next(Some(&record(true)), &[Some(unformed(0)), Some(unformed(1))], 2), Step::DataLost);
        let other = NodeStatus { uuid: "another".to_owned(), ..unformed(1) };
        assert_eq!(next(Some(&record(false)), &[Some(unformed(0)), Some(other)], 2), Step::DataLost);
    }

    #[test]
    fn nothing_is_formed_over_what_was_set_aside_and_that_is_not_called_gone() {
        let damaged = NodeStatus { uuid: "another".to_owned(), set_aside: Some("damaged-7".to_owned()), ..unformed(1) };
        let nodes = [Some(unformed(0)), Some(damaged.clone())];
        for record in [None, Some(record(false)), Some(record(true))] {
            assert_eq!(next(record.as_ref(), &nodes, 2), Step::SetAside(vec![(1, "damaged-7".to_owned())]));
        }
        assert_eq!(next(Some(&record(true)), &[Some(of_cluster(0, "c")), Some(damaged)], 2), Step::Formed);
    }

    #[test]
    fn a_broker_that_lost_its_data_joins_by_itself() {
        assert_eq!(next(Some(&record(true)), &[Some(of_cluster(0, "c")), Some(unformed(1))], 2), Step::Formed);
    }

    #[test]
    fn data_of_another_cluster_is_not_touched() {
        assert_eq!(next(Some(&record(true)), &[Some(of_cluster(0, "other")), None], 2), Step::Foreign(vec![0]));
        assert_eq!(next(None, &[Some(of_cluster(0, "c")), None], 2), Step::Foreign(vec![0]));
    }
}
