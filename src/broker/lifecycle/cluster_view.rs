//! A cluster, as one of its nodes sees it.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_catalogue::Catalogue;

use super::{Lifecycle, linkage::Linkage, reconfigure::CatalogueMembers};
use crate::{
    archiving::is_only_overdue,
    identity::formed_as,
    link::ShardReport,
    majority::{is_majority, majority_of},
    metadata::CATALOGUE_GROUP,
};

/// The maximum bytes of each list of sentences about a restore. The lists stay in every status of a node forever, and
/// the operator reads at most 256 KiB of a status.
const MOST_TOLD_BYTES: usize = 64 << 10;
/// The maximum bytes of one sentence in an oversized list.
const MOST_SENTENCE_BYTES: usize = 2 << 10;

/// A cluster, as one of its nodes sees it.
#[derive(Debug, Clone)]
pub struct ClusterView {
    /// Its id.
    pub cluster_id: String,
    /// The node that leads the catalogue.
    pub catalogue_leader: Option<u64>,
    /// Its nodes.
    pub nodes: Vec<NodeView>,
    /// Its shards; number 0 is the catalogue.
    pub shards: Vec<ShardView>,
    /// Messages in all queues.
    pub messages: u64,
    /// Queues in all virtual hosts.
    pub queues: u64,
    /// Its level. Features of higher levels are not used yet, because not every broker supports them.
    pub level: u32,
    /// The number of mirrors of a queue that does not specify one.
    pub default_mirrors: u8,
    /// Identifies the superuser and its password on this node; empty unless there is exactly one superuser.
    pub user_stamp: String,
}

/// The progress of a cluster's restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestorationView {
    /// The folder of the archive.
    pub folder: String,
    /// A description of the restore target.
    pub what: String,
    /// The total number of shards to restore.
    pub shards: u32,
    /// Shards that are not restored yet.
    pub left: u32,
    /// Why shards are not restored yet, or what they omit, a sentence each.
    pub problems: Vec<String>,
    /// What was omitted, followed by what is past its retention, a sentence each.
    pub missing: Vec<String>,
}

impl RestorationView {
    pub(crate) fn of(catalogue: &Catalogue) -> Option<Self> {
        let restoration = catalogue.restoration.as_ref()?;
        let left = restoration.left.keys().filter(|shard| !catalogue.waits_for_the_rest(**shard)).count();
        // No client is admitted until the catalogue has recorded the last shard.
        let left = left.max(usize::from(catalogue.is_restoring()));
        let (mut problems, mut missing) = (Vec::new(), restoration.missing.clone());
        for (shard, problem) in &restoration.problems {
            // A shard that has had a leader is not blocked, so its problem describes omitted data.
            let has_begun = catalogue.records.shards.get(shard).is_some_and(|record| record.begun);
            if has_begun || is_only_overdue(problem) {
                missing.push(problem.clone());
            } else {
                problems.push(format!("shard {shard}: {problem}"));
            }
        }
        // List losses first, because the operator shows only a limited number.
        missing.sort_by_key(|sentence| is_only_overdue(sentence));
        Some(Self {
            folder: restoration.cluster.clone(),
            what: restoration.what.clone(),
            shards: restoration.shards,
            left: u32::try_from(left).unwrap_or(u32::MAX),
            problems: shortened(problems),
            missing: shortened(missing),
        })
    }
}

/// Returns `sentences` if they fit. Otherwise returns the first ones, with the middle cut out of long ones, and a count
/// of the rest.
fn shortened(sentences: Vec<String>) -> Vec<String> {
    if sentences.iter().map(String::len).sum::<usize>() <= MOST_TOLD_BYTES {
        return sentences;
    }
    let (all, mut bytes, mut told) = (sentences.len(), 0, Vec::new());
    for mut sentence in sentences {
        if sentence.len() > MOST_SENTENCE_BYTES {
            // Keep the end, where a shard's sentence says what was omitted.
            let from = sentence.floor_char_boundary(MOST_SENTENCE_BYTES / 2);
            let to = sentence.floor_char_boundary(sentence.len() - MOST_SENTENCE_BYTES / 2);
            sentence.replace_range(from..to, " … ");
        }
        bytes += sentence.len();
        if bytes > MOST_TOLD_BYTES {
            told.push(format!(
                "and {} more; `ferrymq ctl backup verify` names what is damaged or missing",
                all - told.len()
            ));
            break;
        }
        told.push(sentence);
    }
    told
}

/// A node, as its cluster sees it.
#[derive(Debug, Clone)]
pub struct NodeView {
    /// Its number.
    pub id: u64,
    /// Its StatefulSet ordinal.
    pub ordinal: u32,
    /// Its identity.
    pub uuid: String,
    /// Its zone.
    pub zone: Option<String>,
    /// It answered.
    pub reachable: bool,
    /// The version that it runs, if it answered.
    pub version: Option<String>,
    /// Shards that it leads.
    pub leaders: u32,
    /// Shards that it holds or should hold, excluding the catalogue, which every node has. While it drains, leaderless
    /// shards count too, because nobody can confirm that they have left it.
    pub replicas: u32,
    /// It is being drained.
    pub draining: bool,
}

/// A shard, as its cluster sees it.
#[derive(Debug, Clone)]
pub struct ShardView {
    /// Its number.
    pub id: u32,
    /// The nodes that are to hold it.
    pub placed_on: BTreeSet<u64>,
    /// The nodes that vote in it.
    pub voters: BTreeSet<u64>,
    /// The voter sets. During a membership change there are two, old and new, and each needs its own majority.
    pub sides: Vec<BTreeSet<u64>>,
    /// The node that leads it.
    pub leader: Option<u64>,
    /// The voters that have all that is committed, or nearly.
    pub in_sync: BTreeSet<u64>,
    /// No queue uses its number of mirrors, so it is removed if it keeps a node from draining.
    pub removable: bool,
}

impl ShardView {
    /// Whether this is a queue shard that `node` votes in, is about to vote in, or should hold.
    pub(super) fn is_held_by(&self, node: u64) -> bool {
        self.id != CATALOGUE_GROUP && (self.placed_on.contains(&node) || self.voters.contains(&node))
    }

    /// Whether this is a queue shard that may still be on the draining `node`. Placement changes at once, and only the
    /// leader can confirm that the data has moved.
    fn may_be_left_on(&self, node: u64) -> bool {
        self.is_held_by(node) || (self.id != CATALOGUE_GROUP && self.leader.is_none())
    }

    /// It has a leader, its voters are as placed, and all of them are in sync.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        self.leader.is_some() && self.sides.iter().eq([&self.placed_on]) && self.in_sync == self.voters
    }

    /// It has a leader, and a majority is in sync or answers: the rule that readers of the admin API have for a whole cluster,
    /// `ClusterStatus::is_led`.
    pub(crate) fn is_led(&self, answers: impl Fn(u64) -> bool) -> bool {
        let is_there = |voter: u64| self.in_sync.contains(&voter) || answers(voter);
        let there = |side: &BTreeSet<u64>| side.iter().filter(|voter| is_there(**voter)).count();
        self.leader.is_some() && self.sides.iter().all(|side| is_majority(there(side), side.len()))
    }

    /// If the shard would have no quorum without `node`, returns how many other voters are in sync and how many are
    /// needed.
    fn lacks_without(&self, node: u64) -> Option<(usize, usize)> {
        let lacking = self.sides.iter().map(|side| {
            let others = side.iter().filter(|other| **other != node && self.in_sync.contains(other)).count();
            (others, majority_of(side.len()))
        });
        lacking.filter(|_| self.voters.len() > 1).find(|(others, majority)| others < majority)
    }
}

/// A shard, as its leader reported it.
pub(crate) struct Led {
    leader: u64,
    /// One for each voter set.
    reports: Vec<ShardReport>,
}

impl Led {
    /// Groups the reports by shard. A deposed leader considers itself leader until it has seen and persisted the next
    /// term, so a leader that a quorum follows takes precedence.
    pub(crate) fn by_shard(reports: &BTreeMap<u64, (Vec<ShardReport>, String)>) -> BTreeMap<u32, Self> {
        let mut shards: BTreeMap<u32, Self> = BTreeMap::new();
        for (leader, (told, _)) in reports {
            for sides in told.chunk_by(|one, next| one.shard == next.shard) {
                let led = Self { leader: *leader, reports: sides.to_vec() };
                if let Some(side) = sides.first()
                    && (led.is_followed() || !shards.get(&side.shard).is_some_and(Self::is_followed))
                {
                    shards.insert(side.shard, led);
                }
            }
        }
        shards
    }

    /// Returns the leader, if a quorum is in sync with it and `node` is not.
    pub(crate) fn leader_without(&self, node: u64) -> Option<u64> {
        let is_in_sync = self.reports.iter().any(|side| side.in_sync.contains(&node));
        (self.is_followed() && !is_in_sync).then_some(self.leader)
    }

    /// Whether a majority of each voter set is in sync, and so has answered recently.
    fn is_followed(&self) -> bool {
        self.reports.iter().all(|side| is_majority(side.in_sync.len(), side.voters.len()))
    }
}

/// Whether a node may stop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SafeToStop {
    /// It may.
    pub safe: bool,
    /// Why not, as a sentence.
    pub reason: String,
}

impl Lifecycle {
    pub(crate) async fn cluster_view(&self) -> Result<ClusterView, String> {
        let records = self
            .catalogue
            .read(|catalogue| {
                let records = &catalogue.records;
                let queues = records.virtual_hosts.keys().map(|host| catalogue.queue_count(host)).sum();
                catalogue
                    .is_formed()
                    .then(|| (records.cluster_id.clone(), records.nodes.clone(), records.shards.clone(), queues))
                    .map(|found| {
                        (
                            found,
                            CatalogueMembers::of(catalogue),
                            catalogue.draining.clone(),
                            records.default_mirrors.max(1),
                        )
                    })
            })
            .map_err(|refusal| refusal.to_string())?;
        let ((cluster_id, nodes, shards, queues), members, draining, default_mirrors) =
            records.ok_or("the cluster is not formed yet, or this broker's copy of its catalogue is not there yet")?;
        let reports = self.replicas.gather_reports().await;
        let by_shard = Led::by_shard(&reports);
        let placed = shards.into_iter().map(|(id, record)| (id, record.placed_on));
        let placed = placed.chain([(CATALOGUE_GROUP, members.voters)]);
        let mut shards: Vec<ShardView> = placed.map(|(id, on)| shard_view(id, on, by_shard.get(&id))).collect();
        shards.sort_by_key(|shard| shard.id);
        if self.catalogue.may_remove_shards() {
            let removable = self.catalogue.read(Catalogue::removable_shards).unwrap_or_default();
            for shard in &mut shards {
                shard.removable = removable.contains(&shard.id);
            }
        }
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let holds = |node: u64, shard: &ShardView| {
            if draining.contains(&node) { shard.may_be_left_on(node) } else { shard.is_held_by(node) }
        };
        // A node that is not listed gets stopped, and its volume deleted.
        let leaving = self.catalogue.leaving(&nodes);
        let nodes = nodes.into_iter().filter(|(id, node)| !node.replaced || leaving.contains(id));
        let nodes = nodes.map(|(id, node)| NodeView {
            id,
            ordinal: node.ordinal,
            uuid: node.uuid,
            zone: node.zone,
            reachable: reports.contains_key(&id),
            version: reports.get(&id).map(|(_, version)| version.clone()),
            leaders: count(shards.iter().filter(|shard| shard.leader == Some(id)).count()),
            replicas: count(shards.iter().filter(|shard| holds(id, shard)).count()),
            draining: draining.contains(&id) || leaving.contains(&id),
        });
        Ok(ClusterView {
            cluster_id: formed_as(&cluster_id).to_owned(),
            catalogue_leader: by_shard.get(&CATALOGUE_GROUP).map(|led| led.leader),
            nodes: nodes.collect(),
            messages: by_shard.values().filter_map(|led| Some(led.reports.first()?.messages)).sum(),
            shards,
            queues,
            level: self.catalogue.level(),
            default_mirrors,
            user_stamp: self.catalogue.read(Catalogue::user_stamp).map_err(|refusal| refusal.to_string())?,
        })
    }

    pub(crate) async fn safe_to_stop(&self) -> SafeToStop {
        let own = self.local.id();
        let (view, linkage) = futures::future::join(self.cluster_view(), self.linkage()).await;
        match view {
            Ok(view) => view.safe_to_stop(own, &linkage),
            // In no cluster yet: nobody needs it.
            Err(_) if own == 0 => SafeToStop { safe: true, reason: String::new() },
            Err(reason) => SafeToStop { safe: false, reason },
        }
    }
}

impl ClusterView {
    /// Decides whether every shard keeps its quorum without `node`.
    pub(crate) fn safe_to_stop(&self, node: u64, linkage: &Linkage) -> SafeToStop {
        for shard in self.shards.iter().filter(|shard| shard.placed_on.contains(&node) || shard.voters.contains(&node))
        {
            if let Some((others, majority)) = shard.lacks_without(node) {
                let reason = format!(
                    "shard {} would lose its majority: {others} of its other mirrors are in sync, {majority} are needed",
                    shard.id
                );
                return SafeToStop { safe: false, reason };
            }
        }
        // Mirrors are in sync with their leader, which may be the only one that reaches them all.
        for shard in &self.shards {
            let unlinked = linkage.unlinked_without(node, shard);
            if !unlinked.is_empty() {
                let nodes = self.nodes.iter().filter(|node| unlinked.contains(&node.id));
                let brokers: Vec<String> = nodes.map(|node| node.ordinal.to_string()).collect();
                let reason = format!(
                    "shard {} would lose its majority: links between its other mirrors, on brokers {}, are broken or \
                     slow; mend the network between these, or restart one of them",
                    shard.id,
                    brokers.join(" and ")
                );
                return SafeToStop { safe: false, reason };
            }
        }
        SafeToStop { safe: true, reason: String::new() }
    }
}

pub(crate) fn shard_view(id: u32, placed_on: BTreeSet<u64>, led: Option<&Led>) -> ShardView {
    let Some(Led { leader, reports }) = led else {
        let (voters, sides) = (placed_on.clone(), vec![placed_on.clone()]);
        return ShardView { id, placed_on, voters, sides, leader: None, in_sync: BTreeSet::new(), removable: false };
    };
    let all = |of: fn(&ShardReport) -> &Vec<u64>| reports.iter().flat_map(of).copied().collect();
    let sides = reports.iter().map(|side| side.voters.iter().copied().collect()).collect();
    let (voters, in_sync) = (all(|side| &side.voters), all(|side| &side.in_sync));
    ShardView { id, placed_on, voters, sides, leader: Some(*leader), in_sync, removable: false }
}

#[cfg(test)]
mod tests {
    use ferrymq_catalogue::{Restoration, ShardRecord, ShardSource, Upto};

    use super::*;

    /// It is told before the shard has a leader, and `ferrymq ctl restore` gives up at the first problem of a directory.
    #[test]
    fn messages_past_their_retention_are_no_problem_of_a_restore_and_are_listed_behind_what_is_lost() {
        let overdue = "messages are restored that are older than their retention, and go: 1 of 1 in 'old' in vhost '/'";
        let lost = format!("all of the log of shard 2 from entry 7 on is left out; {overdue}");
        let mut catalogue = Catalogue::default();
        let alone = BTreeSet::from([1]);
        let record =
            ShardRecord { mirrors: 1, first_voters: alone.clone(), begun: false, placed_on: alone, preferred: 1 };
        catalogue.records.shards.extend([(1, record.clone()), (2, record)]);
        let source = |group| (group, ShardSource { group, base: None, upto: Upto::Latest, digest: None });
        catalogue.restoration = Some(Restoration {
            cluster: "shop/orders/old".into(),
            what: "the latest".into(),
            allow_partial: true,
            shards: 2,
            left: BTreeMap::from([source(1), source(2)]),
            missing: Vec::new(),
            problems: BTreeMap::from([(1, overdue.to_owned()), (2, lost.clone())]),
        });
        let view = RestorationView::of(&catalogue).unwrap();
        assert_eq!(view.problems, [format!("shard 2: {lost}")]);
        assert_eq!(view.missing, [overdue]);

        catalogue.records.shards.get_mut(&2).unwrap().begun = true;
        assert_eq!(RestorationView::of(&catalogue).unwrap().missing, [lost.as_str(), overdue]);
    }

    /// Else the operator would read nothing that any broker says of itself.
    #[test]
    fn what_is_told_of_a_restore_is_bounded_however_much_was_left_out() {
        let damaged = "object shop/orders/old/shards/0000000001/base/1/000000: it is damaged";
        let long = format!("{}all of its log is left out", "ü; ".repeat(100_000));
        let mut catalogue = Catalogue::default();
        catalogue.restoration.replace(Restoration {
            cluster: "shop/orders/old".into(),
            what: "the latest".into(),
            allow_partial: true,
            shards: 1,
            left: BTreeMap::new(),
            missing: vec![damaged.to_owned(); 5000],
            problems: BTreeMap::from([(1, long)]),
        });
        let RestorationView { problems, missing, .. } = RestorationView::of(&catalogue).unwrap();
        let (more, told) = missing.split_last().unwrap();
        assert_eq!(told.len(), MOST_TOLD_BYTES / damaged.len());
        assert!(more.starts_with(&format!("and {} more", 5000 - told.len())), "{more}");
        let [problem] = &problems[..] else { panic!("{} problems", problems.len()) };
        assert!(problem.len() < 2 * MOST_SENTENCE_BYTES);
        assert!(problem.starts_with("shard 1: ü") && problem.ends_with("all of its log is left out"), "{problem}");
    }

    /// One node had the shard, two others are to have it as well, and whoever changes that is gone.
    #[test]
    fn while_the_members_are_being_changed_a_majority_of_those_before_is_needed_as_well() {
        let side =
            |voters: &[u64]| ShardReport { shard: 7, voters: voters.into(), in_sync: voters.into(), messages: 5 };
        let reports = BTreeMap::from([(1, (vec![side(&[1]), side(&[1, 2, 3])], String::new()))]);
        let led = Led::by_shard(&reports);
        let view = shard_view(7, BTreeSet::from([1, 2, 3]), led.get(&7));
        assert_eq!((view.leader, &view.voters, &view.in_sync), (Some(1), &view.placed_on, &view.placed_on));
        assert!(!view.is_healthy());
        assert_eq!(view.lacks_without(1), Some((0, 1)));
        assert_eq!((view.lacks_without(2), view.lacks_without(3)), (None, None));
    }

    #[test]
    fn a_shard_is_led_while_a_majority_is_in_sync_or_answers() {
        let is_led = |voters: &[u64], in_sync: &[u64], answering: &[u64]| {
            let side = ShardReport { shard: 7, voters: voters.into(), in_sync: in_sync.into(), messages: 5 };
            let led = Led { leader: 1, reports: vec![side] };
            shard_view(7, voters.iter().copied().collect(), Some(&led)).is_led(|node| answering.contains(&node))
        };
        assert!(!is_led(&[1, 2], &[1], &[1, 3]));
        assert!(is_led(&[1, 2, 3], &[1], &[1, 2]), "one is restarted, and another one is behind");
        assert!(is_led(&[1, 2, 3], &[1, 2], &[1]), "only the leader reaches the second");
        assert!(!shard_view(7, BTreeSet::from([1]), None).is_led(|_| true));
    }

    #[test]
    fn a_mirror_is_left_behind_only_by_a_leader_that_a_majority_follows() {
        let without_third = |in_sync: &[u64]| {
            let side = ShardReport { shard: 7, voters: vec![1, 2, 3], in_sync: in_sync.into(), messages: 5 };
            Led { leader: 1, reports: vec![side] }.leader_without(3)
        };
        assert_eq!(without_third(&[1, 2]), Some(1));
        assert_eq!(without_third(&[1, 3]), None);
        assert_eq!(without_third(&[1]), None);
    }

    #[test]
    fn a_shard_is_as_the_leader_tells_that_a_majority_follows_and_not_as_one_that_was_replaced() {
        let told = |voters: &[u64], in_sync: &[u64]| {
            (vec![ShardReport { shard: 7, voters: voters.into(), in_sync: in_sync.into(), messages: 5 }], String::new())
        };
        for replaced in [1, 5] {
            let before = told(&[2, 3, replaced], &[replaced]);
            let reports = BTreeMap::from([(replaced, before), (2, told(&[2, 3, 4], &[2, 4]))]);
            let view = shard_view(7, BTreeSet::from([2, 3, 6]), Led::by_shard(&reports).get(&7));
            assert_eq!(view.leader, Some(2));
            assert!(view.is_held_by(4) && !view.is_held_by(replaced));
        }
        let alone = BTreeMap::from([(1, told(&[1, 2, 3], &[1]))]);
        assert_eq!(Led::by_shard(&alone).get(&7).map(|led| led.leader), Some(1));
    }
}
