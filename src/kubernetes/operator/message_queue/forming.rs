//! Decides whether to form a cluster, which happens only once. The record in the status and the brokers' reported state
//! decide; empty volumes alone are no reason.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_admin_api::{ClusterStatus, NodeStatus, Phase};
use ferrymq_api::{Cluster, FormationRecord, MemberRecord, MessageQueue, to_the_second};
use k8s_openapi::{api::core::v1::PersistentVolumeClaim, apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::ResourceExt;

use crate::{
    message_queue::{
        dereference::Observed, foreign::different_clusters, going_volumes, scale::is_emptied, volumes::is_bound,
    },
    names,
};

/// What is to be done about forming.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Forming {
    /// Not all brokers can be queried.
    Wait(String),
    /// Record which cluster to form; form it afterwards.
    Record(FormationRecord),
    /// The brokers have a cluster that this resource does not know: the resource was recreated over retained volumes.
    Adopt(FormationRecord),
    /// Form the recorded cluster.
    Form(FormationRecord),
    /// A broker serves in the cluster: record that forming is complete.
    Finish,
    /// There is nothing to do: the cluster is there, or will be found by its brokers themselves.
    Done,
    /// No broker has its data any more.
    DataLost(String),
    /// Brokers belong to different clusters.
    Foreign(String),
}

/// What is to be done, from what was recorded and what the brokers say. `new_id` is the id of a cluster to be formed.
pub(crate) fn decide(
    cluster: &Cluster,
    recorded: Option<&FormationRecord>,
    brokers: &BTreeMap<u32, NodeStatus>,
    new_id: &str,
) -> Forming {
    if let Some(sentence) = different_clusters(cluster, recorded, brokers) {
        return Forming::Foreign(sentence);
    }
    let found: Option<&str> = brokers.values().find_map(|node| node.cluster_id.as_deref());
    let missing = missing_of(cluster.replicas, brokers);
    // Brokers that are being stopped still answer for a while, and none of them would be a member.
    let all_answer = cluster.replicas > 0 && missing.is_empty();
    let all_unformed = all_answer && brokers.values().all(is_unformed);
    match (recorded, found) {
        (None, Some(id))
            if cluster.restore.is_some() && !brokers.values().all(is_empty) && begun_by(brokers).is_none() =>
        {
            Forming::Foreign(occupied(cluster, id))
        }
        (None, Some(_)) if cluster.restore.is_some() && !missing.is_empty() => wait(cluster, &missing),
        #[cfg(test)]
        (None, Some(_)) if crate::model::Flaw::FormOverVolumes.is_set() => {
            Forming::Record(first_of(cluster.replicas, cluster, brokers, new_id))
        }
        (None, Some(id)) => Forming::Adopt(record(id, Vec::new(), None)),
        (None, None) if all_unformed => Forming::Record(first_of(cluster.replicas, cluster, brokers, new_id)),
        (Some(recorded), Some(_)) if !recorded.complete => go_on(cluster, recorded, brokers, all_answer),
        (Some(_), Some(_)) => Forming::Done,
        (Some(recorded), None) if !all_unformed => {
            if recorded.complete {
                Forming::Done
            } else {
                wait(cluster, &missing)
            }
        }
        (Some(recorded), None) if recorded.complete => Forming::DataLost(data_lost(recorded, cluster)),
        (Some(recorded), None) => carry_out(cluster, recorded, brokers, new_id),
        (None, None) => wait(cluster, &missing),
    }
}

/// Why forming waits although all requested brokers are empty: a volume older than the resource may hold a cluster, and
/// its broker, started to find out, has not answered yet.
pub(crate) fn unheard_volume(resource: &MessageQueue, cluster: &Cluster, observed: &Observed) -> Option<String> {
    let since = resource.creation_timestamp()?;
    let (ordinal, claim) = observed.claims.iter().find(|(ordinal, claim)| {
        claim.creation_timestamp().is_some_and(|made| made < since) && is_unheard(observed, **ordinal, claim)
    })?;
    let (pod, claim) = (names::pod(&cluster.name, *ordinal), claim.name_any());
    Some(format!(
        "waiting for {pod} to answer, as {claim} is older than this MessageQueue and may hold a cluster; delete that claim \
         where nothing of it is wanted"
    ))
}

/// Why the data may not be lost although all requested brokers are empty: a broker that was being removed may have it.
pub(crate) fn may_be_left(cluster: &Cluster, observed: &Observed) -> Option<String> {
    let (ordinal, claim) = observed.claims.iter().find(|(ordinal, claim)| is_unheard(observed, **ordinal, claim))?;
    let (pod, claim) = (names::pod(&cluster.name, *ordinal), claim.name_any());
    Some(format!("waiting for {pod} to answer: the brokers that do are empty, and {claim} may hold all that is left"))
}

/// Whether a volume may hold data while its broker does not answer.
pub(super) fn is_unheard(observed: &Observed, ordinal: u32, claim: &PersistentVolumeClaim) -> bool {
    is_bound(claim)
        && claim.metadata.deletion_timestamp.is_none()
        && !is_emptied(claim)
        && observed.node(ordinal).is_none()
}

/// Handles an incomplete record when brokers already have a cluster ID. That proves only that forming started; it may
/// have stopped there. A broker that serves, or whose catalogue says formed, proves that it finished.
fn go_on(
    cluster: &Cluster,
    recorded: &FormationRecord,
    brokers: &BTreeMap<u32, NodeStatus>,
    all_answer: bool,
) -> Forming {
    let found_on_volumes = recorded.members.is_empty();
    if brokers.values().any(|node| node.phase == Phase::Serving || node.formed == Some(true)) {
        return Forming::Finish;
    }
    if !found_on_volumes {
        return Forming::Form(recorded.clone());
    }
    // The member list was recorded in a resource that no longer exists. No broker has any data.
    if all_answer && brokers.values().all(is_empty) {
        // A broker with a cluster ID never asks to join. So it becomes a member even beyond `replicas`, and leaves like
        // any other.
        let placed = brokers.iter().filter(|(_, node)| node.cluster_id.is_some());
        let count = placed.map(|(ordinal, _)| ordinal + 1).fold(cluster.replicas, u32::max);
        let missing = missing_of(count, brokers);
        if !missing.is_empty() {
            return wait(cluster, &missing);
        }
        return Forming::Record(first_of(count, cluster, brokers, &recorded.cluster_id));
    }
    if let Some(begun_by) = begun_by(brokers) {
        // The catalogue's voters are the members. An empty broker would get the node ID of one that has voted.
        let has_place = |ordinal: u32| brokers.get(&ordinal).is_some_and(|node| node.cluster_id.is_some());
        if begun_by == cluster.replicas && (0..begun_by).all(has_place) {
            return Forming::Record(first_of(begun_by, cluster, brokers, &recorded.cluster_id));
        }
        return Forming::Wait(format!(
            "the volumes hold cluster {}, which {begun_by} brokers have begun and not formed; it is formed when replicas is \
             {begun_by}, and all of them answer",
            recorded.cluster_id
        ));
    }
    Forming::Wait(format!(
        "the volumes hold cluster {}, whose brokers look for a majority of each other; where it does not come, volumes are \
         missing: bring them back, or see what `ferrymq ctl recover` says on one that is there",
        recorded.cluster_id
    ))
}

/// How many brokers started a catalogue whose leader reports that the cluster is not formed.
fn begun_by(brokers: &BTreeMap<u32, NodeStatus>) -> Option<u32> {
    brokers.values().find_map(|node| node.begun_by)
}

/// Handles an incomplete record when every broker is empty.
fn carry_out(
    cluster: &Cluster,
    recorded: &FormationRecord,
    brokers: &BTreeMap<u32, NodeStatus>,
    new_id: &str,
) -> Forming {
    let still_there = unchanged_members(recorded, |ordinal| brokers.get(&ordinal));
    if still_there == recorded.members.len() && still_there > 0 {
        return Forming::Form(recorded.clone());
    }
    // A broker lost its volume before it was known whether the cluster was formed. An unchanged majority that knows no
    // cluster proves that it was not, so nothing was ever confirmed to a client.
    if still_there * 2 > recorded.members.len() {
        return Forming::Record(first_of(cluster.replicas, cluster, brokers, new_id));
    }
    Forming::DataLost(data_lost(recorded, cluster))
}

/// Counts the recorded members that answer and still have their original volumes.
pub(super) fn unchanged_members<'a>(
    recorded: &FormationRecord,
    answer: impl Fn(u32) -> Option<&'a NodeStatus>,
) -> usize {
    let unchanged = recorded.members.iter().filter(|member| {
        u32::try_from(member.ordinal).ok().and_then(&answer).is_some_and(|node| node.uuid == member.uuid)
    });
    unchanged.count()
}

/// Returns advice if some brokers still have their data but lack a quorum without those that lost theirs. No broker can
/// join then, and only a person can decide that the remaining data is enough.
pub(crate) fn few_left(cluster: &Cluster, observed: &Observed) -> Option<String> {
    let (members, others) = match &observed.view {
        Some(view) => by_vote(view),
        None => ((0..cluster.replicas).collect(), BTreeSet::new()),
    };
    let is_lost = |ordinal: &u32| {
        observed.lost_volumes.contains_key(ordinal)
            || observed.node(*ordinal).is_some_and(|node| has_no_vote(node, observed))
    };
    let (lost, rest): (Vec<u32>, Vec<u32>) = members.iter().copied().partition(is_lost);
    let serves = observed.brokers.values().flatten().any(|node| node.phase == Phase::Serving);
    if serves || lost.is_empty() || rest.len() > members.len() / 2 {
        return None;
    }
    let has_data = |ordinal: &&u32| observed.node(**ordinal).is_some_and(|node| node.cluster_id.is_some());
    let left =
        names::pod(&cluster.name, *rest.iter().chain(others.iter().filter(|other| !is_lost(other))).find(has_data)?);
    let lost: Vec<String> = lost.iter().map(|ordinal| names::pod(&cluster.name, *ordinal)).collect();
    // Both remedies stop the remaining brokers.
    let first = going_volumes::save_mounts(cluster, observed, observed.pods.keys().copied());
    let first = first.map(|first| format!("{first}; only then ")).unwrap_or_default();
    Some(format!(
        "what {} had is gone, and without that there is no majority of {} brokers that vote: {first}set replicas to 0, bring all \
         volumes back, and only then put replicas back (only the original volumes, no snapshots: these can overwrite what {left} \
         has); or see what {left} has, \
         and decide whether the cluster goes on with it: kubectl exec {left} --namespace {} -- /ferrymq ctl recover",
        lost.join(", "),
        members.len(),
        cluster.namespace
    ))
}

/// Splits the brokers into catalogue voters and the rest. In a large cluster only some vote.
fn by_vote(view: &ClusterStatus) -> (BTreeSet<u32>, BTreeSet<u32>) {
    let catalogue = view.shards.iter().find(|shard| shard.id == 0);
    let (mut voters, mut others) = (BTreeSet::new(), BTreeSet::new());
    for node in &view.nodes {
        // Not `voters`: a leader's voters may include replaced nodes, which are not listed. A draining node may still
        // vote.
        let votes = node.draining || catalogue.is_none_or(|catalogue| catalogue.placed_on.contains(&node.id));
        let side = if votes { &mut voters } else { &mut others };
        side.insert(node.ordinal);
    }
    (voters, others)
}

/// Whether a broker cannot contribute to a quorum: it is empty, its volume belongs to a replaced node, or it joined and
/// never received data.
fn has_no_vote(node: &NodeStatus, observed: &Observed) -> bool {
    // Node IDs only increase. An ID higher than the view's joined later, and one that the view has at another ordinal
    // is merely misplaced.
    let is_replaced = observed.view.as_ref().zip(node.node_id).is_some_and(|(view, id)| {
        view.nodes.iter().all(|member| member.id != id)
            && view.nodes.iter().any(|member| member.ordinal == node.ordinal && member.id > id)
    });
    // Founding members vote before they have any data.
    let recorded = observed.resource.as_ref().and_then(|resource| resource.status.as_ref()?.formation.as_ref());
    let is_first = recorded.is_some_and(|recorded| recorded.members.iter().any(|member| member.uuid == node.uuid));
    is_unformed(node) || is_replaced || (node.formed == Some(false) && !is_first)
}

pub(super) fn is_unformed(node: &NodeStatus) -> bool {
    node.phase == Phase::Unformed && node.cluster_id.is_none()
}

/// Whether a broker has no data: it belongs to no cluster, or to one that was never formed.
pub(super) fn is_empty(node: &NodeStatus) -> bool {
    is_unformed(node) || node.formed == Some(false)
}

/// Returns the ordinals below `count` whose brokers do not answer.
fn missing_of(count: u32, brokers: &BTreeMap<u32, NodeStatus>) -> Vec<u32> {
    (0..count).filter(|ordinal| !brokers.contains_key(ordinal)).collect()
}

fn wait(cluster: &Cluster, missing: &[u32]) -> Forming {
    let missing: Vec<String> = missing.iter().map(|ordinal| names::pod(&cluster.name, *ordinal)).collect();
    Forming::Wait(if cluster.replicas == 0 {
        "there is nobody to form a cluster, as replicas is 0".to_owned()
    } else if missing.is_empty() {
        "the brokers start".to_owned()
    } else {
        format!("waiting for {} to answer", missing.join(", "))
    })
}

/// Returns the record for forming a cluster from the first `count` brokers.
fn first_of(count: u32, cluster: &Cluster, brokers: &BTreeMap<u32, NodeStatus>, id: &str) -> FormationRecord {
    let members = brokers
        .iter()
        .filter(|(ordinal, _)| **ordinal < count)
        .filter_map(|(ordinal, node)| {
            Some(MemberRecord { ordinal: i32::try_from(*ordinal).ok()?, uuid: node.uuid.clone() })
        })
        .collect();
    record(id, members, Some(i32::from(cluster.mirrors)))
}

fn record(id: &str, members: Vec<MemberRecord>, mirrors: Option<i32>) -> FormationRecord {
    let time = Time(to_the_second(Timestamp::now()));
    FormationRecord { cluster_id: id.to_owned(), members, mirrors, time, complete: false }
}

fn data_lost(recorded: &FormationRecord, cluster: &Cluster) -> String {
    let beginning = if cluster.restore.is_some() { "the old backup in spec.restoreFrom" } else { "an empty cluster" };
    let archive = if cluster.backup.is_some() { ", or with its own archive if restoreFrom names that" } else { "" };
    format!(
        "no broker has the data of cluster {} any more: all {} volumes are empty. Set replicas to 0, bring all volumes \
         back, and only then put replicas back; or delete this MessageQueue \
         and make it again to begin with {beginning}{archive}; until then nothing is formed",
        recorded.cluster_id, cluster.replicas
    )
}

/// The message for a restore onto volumes that already hold a cluster.
fn occupied(cluster: &Cluster, id: &str) -> String {
    let claims: Vec<String> = (0..cluster.replicas).map(|ordinal| names::claim(&cluster.name, ordinal)).collect();
    format!(
        "the volumes hold cluster {id} already, and nothing is restored over that: take spec.restoreFrom out to go on with \
         what they hold; or delete this MessageQueue and then the volumes (kubectl delete pvc {} --namespace {}), and make it \
         again to begin with the backup",
        claims.join(" "),
        cluster.namespace
    )
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::NodeView;

    use super::*;
    use crate::fixture::{cluster, node, resource, rolling, shard, view};

    fn three() -> Cluster {
        cluster("{replicas: 3, storage: {size: 1Gi}}")
    }

    fn unformed() -> BTreeMap<u32, NodeStatus> {
        (0..3).map(|ordinal| (ordinal, node(ordinal, Phase::Unformed, None))).collect()
    }

    fn recorded(complete: bool) -> FormationRecord {
        FormationRecord { complete, ..first_of(3, &three(), &unformed(), "old") }
    }

    #[test]
    fn nothing_is_formed_until_every_broker_answers() {
        let mut brokers = unformed();
        brokers.remove(&1);
        assert_eq!(decide(&three(), None, &brokers, "new"), Forming::Wait("waiting for orders-1 to answer".to_owned()));
    }

    #[test]
    fn no_cluster_of_nobody_is_written_down_while_brokers_are_stopped() {
        let stopped = cluster("{replicas: 0, storage: {size: 1Gi}}");
        assert!(matches!(decide(&stopped, None, &unformed(), "new"), Forming::Wait(_)));
    }

    #[test]
    fn the_intent_is_written_down_before_it_is_carried_out() {
        let Forming::Record(record) = decide(&three(), None, &unformed(), "new") else { panic!("no record") };
        assert_eq!((record.cluster_id.as_str(), record.members.len(), record.mirrors), ("new", 3, Some(3)));
        assert_eq!(decide(&three(), Some(&record), &unformed(), "other"), Forming::Form(record));
    }

    #[test]
    fn a_broker_that_serves_ends_the_forming_and_one_that_was_only_given_its_place_does_not() {
        let mut brokers = unformed();
        brokers.insert(0, node(0, Phase::Joining, Some("old")));
        assert_eq!(decide(&three(), Some(&recorded(false)), &brokers, "new"), Forming::Form(recorded(false)));
        brokers.insert(0, node(0, Phase::Serving, Some("old")));
        assert_eq!(decide(&three(), Some(&recorded(false)), &brokers, "new"), Forming::Finish);
        assert_eq!(decide(&three(), Some(&recorded(true)), &brokers, "new"), Forming::Done);
    }

    #[test]
    fn empty_volumes_of_a_formed_cluster_are_data_lost_and_no_reason_to_form_another() {
        let Forming::DataLost(sentence) = decide(&three(), Some(&recorded(true)), &unformed(), "new") else {
            panic!("not told")
        };
        assert!(sentence.contains("cluster old"), "{sentence}");
    }

    #[test]
    fn a_person_decides_where_most_volumes_are_lost_and_not_before() {
        let mut observed = Observed::default();
        for (ordinal, node) in unformed() {
            observed.brokers.insert(ordinal, Ok(node));
        }
        assert_eq!(few_left(&three(), &observed), None, "nobody has anything");
        observed.brokers.insert(1, Ok(node(1, Phase::Starting, Some("c"))));
        let told = few_left(&three(), &observed).unwrap();
        assert!(told.starts_with("what orders-0, orders-2 had is gone") && told.contains("exec orders-1 "), "{told}");
        assert!(told.contains("set replicas to 0, bring all volumes back"), "{told}");
        assert!(told.contains("no snapshots: these can overwrite what orders-1 has"), "{told}");
        // One that does not answer may have its data.
        observed.brokers.insert(2, Err("timed out".to_owned()));
        assert_eq!(few_left(&three(), &observed), None);
        observed.brokers.insert(2, Ok(node(2, Phase::Unformed, None)));
        observed.brokers.insert(1, Ok(node(1, Phase::Serving, Some("c"))));
        assert_eq!(few_left(&three(), &observed), None, "it takes the others in");
    }

    #[test]
    fn a_lost_claim_of_the_broker_that_is_left_is_to_be_bound_first() {
        let mut observed = rolling(["new"; 3]);
        observed.brokers.extend(unformed().into_iter().map(|(ordinal, node)| (ordinal, Ok(node))));
        observed.brokers.insert(1, Ok(node(1, Phase::Starting, Some("c"))));
        observed.claims.get_mut(&1).unwrap().status.as_mut().unwrap().phase = Some("Lost".to_owned());
        let told = few_left(&three(), &observed).unwrap();
        assert!(told.contains("vote: first bind data-orders-1 again"), "{told}");
    }

    #[test]
    fn of_a_large_cluster_the_volumes_count_whose_brokers_vote_in_the_catalogue() {
        let told = |lost: std::ops::Range<u32>| {
            let mut seen = view(vec![shard(0, &[1, 2, 3, 4, 5, 6, 7], &[])]);
            let first = seen.nodes[0].clone();
            seen.nodes.extend((3..9).map(|ordinal| NodeView { id: u64::from(ordinal) + 1, ordinal, ..first.clone() }));
            let mut observed = Observed { view: Some(seen), ..Observed::default() };
            observed.brokers.extend((0..9).map(|ordinal| (ordinal, Ok(node(ordinal, Phase::Starting, Some("c"))))));
            observed.brokers.extend(lost.map(|ordinal| (ordinal, Ok(node(ordinal, Phase::Unformed, None)))));
            few_left(&cluster("{replicas: 9, storage: {size: 1Gi}}"), &observed)
        };
        assert!(told(0..4).unwrap().contains("exec orders-4 "));
        assert!(told(0..7).unwrap().contains("exec orders-7 "), "who does not vote has the catalogue as well");
        assert_eq!(told(4..9), None, "four of the seven take the others in");
    }

    #[test]
    fn who_is_to_take_the_place_of_a_voter_counts_for_it() {
        let mut seen = view(vec![shard(0, &[1, 2, 3, 6, 7], &[1, 2])]);
        seen.shards[0].voters = vec![1, 2, 3, 4, 5];
        let first = seen.nodes[0].clone();
        seen.nodes.extend([(6, 3), (7, 4)].map(|(id, ordinal)| NodeView { id, ordinal, ..first.clone() }));
        let mut observed = Observed { view: Some(seen), ..Observed::default() };
        observed.brokers.extend((0..2).map(|ordinal| (ordinal, Ok(node(ordinal, Phase::Starting, Some("c"))))));
        observed.brokers.extend((2..5).map(|ordinal| (ordinal, Ok(node(ordinal, Phase::Unformed, None)))));
        assert!(few_left(&cluster("{replicas: 5, storage: {size: 1Gi}}"), &observed).is_some());
    }

    #[test]
    fn a_volume_whose_node_was_replaced_or_never_filled_counts_as_lost() {
        let mut resource = resource("{storage: {size: 1Gi}}");
        resource.status.get_or_insert_default().formation = Some(recorded(true));
        let mut seen = view(Vec::new());
        seen.nodes[2].id = 4;
        let mut observed = Observed { resource: Some(resource), view: Some(seen), ..Observed::default() };
        observed.brokers.insert(0, Ok(node(0, Phase::Starting, Some("c"))));
        observed.brokers.insert(1, Ok(node(1, Phase::Unformed, None)));
        for (what, id, uuid, formed, is_lost) in [
            ("replaced", 3, "uuid-2", Some(true), true),
            ("never filled", 4, "later", Some(false), true),
            ("filled", 4, "later", Some(true), false),
            ("newer than the view", 5, "later", Some(true), false),
            ("of another ordinal", 2, "uuid-1", None, false),
            ("one of the first", 4, "uuid-2", Some(false), false),
        ] {
            let starts = node(2, Phase::Starting, Some("c"));
            observed.brokers.insert(2, Ok(NodeStatus { node_id: Some(id), uuid: uuid.to_owned(), formed, ..starts }));
            assert_eq!(few_left(&three(), &observed).is_some(), is_lost, "{what}");
        }
    }

    #[test]
    fn a_formed_cluster_whose_brokers_are_silent_is_waited_for() {
        let mut brokers = unformed();
        brokers.remove(&2);
        assert_eq!(decide(&three(), Some(&recorded(true)), &brokers, "new"), Forming::Done);
    }

    #[test]
    fn retained_volumes_are_found_again_and_not_formed_over() {
        let mut brokers = unformed();
        brokers.insert(2, node(2, Phase::Starting, Some("ancient")));
        let Forming::Adopt(record) = decide(&three(), None, &brokers, "new") else { panic!("not adopted") };
        assert_eq!((record.cluster_id.as_str(), record.members.len()), ("ancient", 0));
    }

    #[test]
    fn a_cluster_that_was_only_begun_when_its_resource_was_deleted_is_formed_when_that_is_made_again() {
        let mut brokers = unformed();
        // It was given its place; the others were out of reach then, and nothing was formed.
        let begun = NodeStatus { formed: Some(false), ..node(0, Phase::Starting, Some("begun")) };
        brokers.insert(0, begun.clone());
        let Forming::Adopt(found) = decide(&three(), None, &brokers, "new") else { panic!("not found") };
        brokers.remove(&2);
        assert!(
            matches!(decide(&three(), Some(&found), &brokers, "new"), Forming::Wait(_)),
            "the last one may know more"
        );
        brokers = unformed();
        brokers.insert(0, begun);
        let Forming::Record(record) = decide(&three(), Some(&found), &brokers, "new") else { panic!("no record") };
        assert_eq!((record.cluster_id.as_str(), record.members.len()), ("begun", 3));
        assert_eq!(decide(&three(), Some(&record), &brokers, "new"), Forming::Form(record));
    }

    #[test]
    fn a_broker_that_has_its_place_is_a_member_though_fewer_are_asked_for_by_now() {
        let one = cluster("{replicas: 1, storage: {size: 1Gi}}");
        let mut brokers = unformed();
        brokers.insert(2, NodeStatus { formed: Some(false), ..node(2, Phase::Starting, Some("begun")) });
        let Forming::Adopt(found) = decide(&one, None, &brokers, "new") else { panic!("not found") };
        let Forming::Record(record) = decide(&one, Some(&found), &brokers, "new") else { panic!("no record") };
        assert_eq!((record.members.len(), record.mirrors), (3, Some(1)));
        assert_eq!(decide(&one, Some(&record), &brokers, "new"), Forming::Form(record));

        // Members are numbered without gaps.
        brokers.remove(&1);
        let waits = Forming::Wait("waiting for orders-1 to answer".to_owned());
        assert_eq!(decide(&one, Some(&found), &brokers, "new"), waits);
    }

    #[test]
    fn a_catalogue_that_was_only_begun_is_formed_by_those_who_began_it_and_by_no_others() {
        let restores =
            "{storage: {size: 1Gi}, restoreFrom: {destination: {volumeClaim: {name: a}}, cluster: shop/orders}}";
        for wanted in [three(), cluster(restores)] {
            let mut brokers: BTreeMap<u32, NodeStatus> =
                (0..3).map(|ordinal| (ordinal, node(ordinal, Phase::Starting, Some("begun")))).collect();
            brokers.insert(1, NodeStatus { begun_by: Some(3), ..node(1, Phase::Starting, Some("begun")) });
            let Forming::Adopt(found) = decide(&wanted, None, &brokers, "new") else { panic!("not found") };
            let Forming::Record(record) = decide(&wanted, Some(&found), &brokers, "new") else { panic!("no record") };
            assert_eq!((record.cluster_id.as_str(), record.members.len()), ("begun", 3));
            assert_eq!(decide(&wanted, Some(&record), &brokers, "new"), Forming::Form(record));

            let one = cluster("{replicas: 1, storage: {size: 1Gi}}");
            assert!(matches!(decide(&one, Some(&found), &brokers, "new"), Forming::Wait(_)));
            brokers.insert(2, node(2, Phase::Unformed, None));
            assert!(matches!(decide(&wanted, Some(&found), &brokers, "new"), Forming::Wait(_)));
        }
    }

    #[test]
    fn a_cluster_that_was_found_is_there_when_one_of_its_brokers_says_so() {
        let mut brokers = unformed();
        brokers.insert(0, node(0, Phase::Starting, Some("ancient")));
        let Forming::Adopt(found) = decide(&three(), None, &brokers, "new") else { panic!("not found") };
        // Who does not know whether it was formed may have all there is.
        assert!(matches!(decide(&three(), Some(&found), &brokers, "new"), Forming::Wait(_)));
        let knows = NodeStatus { formed: Some(true), ..node(0, Phase::Starting, Some("ancient")) };
        brokers.insert(0, knows);
        assert_eq!(decide(&three(), Some(&found), &brokers, "new"), Forming::Finish);
    }

    #[test]
    fn who_wants_a_backup_restored_does_not_get_what_is_on_old_volumes_without_a_word() {
        let spec = "{storage: {size: 1Gi}, restoreFrom: {destination: {volumeClaim: {name: a}}, cluster: shop/orders}}";
        let mut brokers: BTreeMap<u32, NodeStatus> =
            (0..3).map(|ordinal| (ordinal, node(ordinal, Phase::Starting, Some("ancient")))).collect();
        let Forming::Foreign(sentence) = decide(&cluster(spec), None, &brokers, "new") else { panic!("not told") };
        assert!(sentence.contains("cluster ancient already") && sentence.contains("data-orders-2"), "{sentence}");
        // A restore that was only begun is begun again.
        brokers.values_mut().for_each(|node| node.formed = Some(false));
        assert!(matches!(decide(&cluster(spec), None, &brokers, "new"), Forming::Adopt(_)));
    }

    #[test]
    fn a_volume_lost_between_intent_and_deed_begins_anew_only_where_a_majority_proves_that_nothing_was_formed() {
        let mut brokers = unformed();
        brokers.insert(0, NodeStatus { uuid: "another".to_owned(), ..node(0, Phase::Unformed, None) });
        assert!(matches!(decide(&three(), Some(&recorded(false)), &brokers, "new"), Forming::Record(_)));
        brokers.insert(1, NodeStatus { uuid: "another too".to_owned(), ..node(1, Phase::Unformed, None) });
        assert!(matches!(decide(&three(), Some(&recorded(false)), &brokers, "new"), Forming::DataLost(_)));
    }

    #[test]
    fn who_brings_old_volumes_to_a_cluster_that_began_empty_is_told_how_to_go_on_with_them() {
        let brokers: BTreeMap<u32, NodeStatus> =
            (0..3).map(|ordinal| (ordinal, node(ordinal, Phase::Serving, Some("ancient")))).collect();
        let Forming::Foreign(sentence) = decide(&three(), Some(&recorded(true)), &brokers, "new") else {
            panic!("not told")
        };
        assert!(sentence.contains("to go on with cluster ancient") && !sentence.contains("empty ones"), "{sentence}");
    }

    #[test]
    fn brokers_of_different_clusters_are_told_apart_by_name() {
        let mut brokers = unformed();
        brokers.insert(0, node(0, Phase::Serving, Some("a")));
        brokers.insert(1, node(1, Phase::Serving, Some("b")));
        let Forming::Foreign(sentence) = decide(&three(), None, &brokers, "new") else { panic!("not told") };
        assert!(sentence.starts_with("orders-0 belongs to cluster a; orders-1 belongs to cluster b"), "{sentence}");
        brokers.remove(&1);
        assert!(matches!(decide(&three(), Some(&recorded(true)), &brokers, "new"), Forming::Foreign(_)));
    }
}
