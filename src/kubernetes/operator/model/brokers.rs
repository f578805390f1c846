//! Brokers, as their admin API shows them: what is on their disks, which of them run, and which mirrors have what.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_admin_api::{Formation, Phase, UserView};
use ferrymq_testkit::Chance;

/// A broker that has not heard the catalogue's leader for so many milliseconds serves no more: `broker/metadata/catch_up.rs`.
const CUT_OFF_AFTER: u64 = 5_000;

/// A broker's data, which is what its volume holds.
#[derive(Debug, Clone, Default)]
pub(super) struct Disk {
    pub(super) uuid: String,
    /// The cluster that it was given a place in, and its number there.
    pub(super) place: Option<(String, u64)>,
    /// It was begun with.
    pub(super) formed: bool,
}

/// A broker that runs.
#[derive(Debug, Clone)]
pub(super) struct Process {
    pub(super) ordinal: u32,
    pub(super) disk: String,
    pub(super) address: String,
    pub(super) version: String,
    pub(super) phase: Phase,
    /// It does not go on before this time.
    pub(super) due: u64,
}

#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) ordinal: u32,
    pub(super) uuid: String,
    pub(super) zone: Option<String>,
    pub(super) draining: bool,
}

/// Shard 0 is the catalogue.
#[derive(Debug, Clone)]
pub(super) struct Shard {
    pub(super) voters: Vec<u64>,
    /// Who has all that was confirmed.
    pub(super) whole: BTreeSet<u64>,
}

#[derive(Debug, Clone)]
pub(super) struct Cluster {
    pub(super) id: String,
    pub(super) members: BTreeMap<u64, Member>,
    pub(super) shards: Vec<Shard>,
    pub(super) default_mirrors: u8,
    /// Those that were declared.
    pub(super) users: Vec<UserView>,
    next: u64,
}

#[derive(Default)]
pub(super) struct Brokers {
    /// By volume.
    pub(super) disks: BTreeMap<String, Disk>,
    /// By the uid of their pods.
    pub(super) processes: BTreeMap<String, Process>,
    /// All that were ever formed.
    pub(super) clusters: Vec<Cluster>,
    /// When the catalogue had a leader last.
    led_at: u64,
    made: u64,
}

impl Shard {
    /// Whether a majority is up, and somebody with everything among it.
    pub(super) fn is_led(&self, up: &BTreeSet<u64>) -> bool {
        self.voters.iter().filter(|voter| up.contains(voter)).count() * 2 > self.voters.len()
            && self.whole.iter().any(|node| up.contains(node))
    }

    pub(super) fn in_sync(&self, up: &BTreeSet<u64>) -> Vec<u64> {
        self.voters.iter().copied().filter(|voter| self.whole.contains(voter) && up.contains(voter)).collect()
    }

    /// Whether those that are up and have everything are still a majority without this one.
    pub(super) fn can_spare(&self, node: u64, up: &BTreeSet<u64>) -> bool {
        self.in_sync(up).iter().filter(|other| **other != node).count() * 2 > self.voters.len()
    }

    fn replace(&mut self, old: u64, new: u64) {
        self.whole.remove(&old);
        for voter in self.voters.iter_mut().filter(|voter| **voter == old) {
            *voter = new;
        }
    }
}

impl Cluster {
    pub(super) fn node_of(&self, ordinal: u32) -> Option<u64> {
        self.members.iter().find(|(_, member)| member.ordinal == ordinal).map(|(id, _)| *id)
    }

    /// How many shards a node holds, but for the catalogue.
    pub(super) fn held_by(&self, node: u64) -> usize {
        self.shards.iter().skip(1).filter(|shard| shard.voters.contains(&node)).count()
    }

    /// Writes go on, mirrors are filled, and shards move off brokers that are being emptied.
    fn step(&mut self, up: &BTreeSet<u64>, chance: &mut Chance) {
        let staying: Vec<u64> = self.members.iter().filter(|(_, it)| !it.draining).map(|(id, _)| *id).collect();
        for shard in &mut self.shards {
            if !shard.is_led(up) {
                continue;
            }
            // What is confirmed from now on those have not that are away.
            if shard.in_sync(up).len() * 2 > shard.voters.len() && chance.one_in(3) {
                shard.whole.retain(|node| up.contains(node));
            }
            let behind = shard.voters.iter().copied().find(|voter| up.contains(voter) && !shard.whole.contains(voter));
            if let Some(behind) = behind {
                if chance.one_in(12) {
                    shard.whole.insert(behind);
                }
                continue;
            }
            let leaves = shard.voters.iter().copied().find(|voter| !staying.contains(voter));
            let free: Vec<u64> =
                staying.iter().copied().filter(|node| up.contains(node) && !shard.voters.contains(node)).collect();
            if let (Some(leaves), Some(new)) = (leaves, chance.pick(&free).copied())
                && shard.voters.iter().all(|voter| *voter == leaves || shard.whole.contains(voter))
                && chance.one_in(8)
            {
                shard.replace(leaves, new);
                shard.whole.insert(new);
            }
        }
    }
}

impl Brokers {
    pub(super) fn new_disk(&mut self, volume: &str) {
        self.made += 1;
        let uuid = format!("broker-{}", self.made);
        self.disks.insert(volume.to_owned(), Disk { uuid, ..Disk::default() });
    }

    /// A volume is gone, and what it held.
    pub(super) fn lose(&mut self, volume: &str) {
        let Some(disk) = self.disks.remove(volume) else { return };
        self.processes.retain(|_, process| process.disk != volume);
        if let Some((id, node)) = &disk.place
            && let Some(cluster) = self.clusters.iter_mut().find(|cluster| cluster.id == *id)
        {
            for shard in &mut cluster.shards {
                shard.whole.remove(node);
            }
        }
    }

    /// The cluster that a volume belongs to, as it is.
    pub(super) fn cluster_of(&self, volume: &str) -> Option<(&Cluster, u64)> {
        let (id, node) = self.disks.get(volume)?.place.as_ref()?;
        Some((self.clusters.iter().find(|cluster| cluster.id == *id)?, *node))
    }

    pub(super) fn start(&mut self, pod: &str, mut process: Process) {
        let disk = self.disks.get(&process.disk);
        process.phase = match disk {
            Some(Disk { place: Some(_), .. }) => Phase::Starting,
            _ => Phase::Unformed,
        };
        self.processes.insert(pod.to_owned(), process);
    }

    /// The nodes of a cluster that run and know their place.
    pub(super) fn up(&self, cluster: &Cluster) -> BTreeSet<u64> {
        let processes = self.processes.values().filter(|process| process.phase != Phase::Stopping);
        let places = processes.filter_map(|process| self.disks.get(&process.disk)?.place.as_ref());
        let places = places.filter(|(id, node)| *id == cluster.id && cluster.members.contains_key(node));
        places.map(|(_, node)| *node).collect()
    }

    pub(super) fn step(&mut self, now: u64, chance: &mut Chance) {
        // Clusters of which nothing is left anywhere stay as they are.
        let Some(last) = self.clusters.last() else { return };
        let up = self.up(last);
        let is_led = last.shards.first().is_some_and(|catalogue| catalogue.is_led(&up));
        if is_led {
            self.led_at = now;
        }
        let is_cut_off = now - self.led_at >= CUT_OFF_AFTER;
        let cluster = self.clusters.last_mut().unwrap();
        for process in self.processes.values_mut().filter(|process| process.due <= now) {
            let Some(disk) = self.disks.get_mut(&process.disk) else { continue };
            match (process.phase, &disk.place) {
                (Phase::Unformed, None) if is_led && chance.one_in(6) => {
                    cluster.take_in(process.ordinal, disk);
                    (process.phase, process.due) = (Phase::Joining, now + chance.below(4_000));
                }
                (Phase::Starting | Phase::Joining, Some((id, node)))
                    if is_led && *id == cluster.id && cluster.members.contains_key(node) && chance.one_in(4) =>
                {
                    disk.formed = true;
                    process.phase = Phase::Serving;
                }
                (Phase::Serving, _) if is_cut_off => process.phase = Phase::Starting,
                _ => {}
            }
        }
        cluster.step(&up, chance);
    }

    /// Forms a cluster of all members, or gives why not.
    pub(super) fn form(&mut self, formation: &Formation) {
        let first: Vec<u64> = (1..).take(formation.members.len()).collect();
        let mirrors = usize::from(formation.default_mirrors).min(first.len());
        let shard = |shift: usize| {
            let voters: Vec<u64> = first.iter().copied().cycle().skip(shift).take(mirrors).collect();
            Shard { whole: voters.iter().copied().collect(), voters }
        };
        let members = first.iter().zip(&formation.members).map(|(id, member)| {
            let (uuid, zone) = (member.uuid.clone(), member.zone.clone());
            (*id, Member { ordinal: member.ordinal, uuid, zone, draining: false })
        });
        let cluster = Cluster {
            id: formation.cluster_id.clone(),
            members: members.collect(),
            shards: (0..5).map(shard).collect(),
            default_mirrors: formation.default_mirrors,
            users: Vec::new(),
            next: first.len() as u64 + 1,
        };
        for (id, member) in &cluster.members {
            self.place(&member.uuid, &cluster.id, *id);
        }
        self.clusters.push(cluster);
    }

    /// Gives a broker its place in a cluster that is being formed.
    pub(super) fn place(&mut self, uuid: &str, cluster: &str, node: u64) {
        for (volume, disk) in self.disks.iter_mut().filter(|(_, disk)| disk.uuid == uuid) {
            disk.place = Some((cluster.to_owned(), node));
            for process in self.processes.values_mut().filter(|process| process.disk == *volume) {
                process.phase = Phase::Starting;
            }
        }
    }
}

impl Cluster {
    /// A new broker comes in, in the place of the one that had its ordinal.
    fn take_in(&mut self, ordinal: u32, disk: &mut Disk) {
        let id = self.next;
        self.next += 1;
        if let Some(old) = self.node_of(ordinal) {
            self.members.remove(&old);
            for shard in &mut self.shards {
                shard.replace(old, id);
            }
        }
        self.members.insert(id, Member { ordinal, uuid: disk.uuid.clone(), zone: None, draining: false });
        (disk.place, disk.formed) = (Some((self.id.clone(), id)), true);
    }
}
