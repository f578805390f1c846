//! What brokers answer to the operator.

use std::{cell::RefCell, sync::Arc};

use bytes::Bytes;
use ferrymq_admin_api::{
    AdminError, CatalogueView, Client, ClusterStatus, Draining, Formation, InMemory, InMemoryAnswer, InMemoryCall,
    NodeRemoval, NodeStatus, NodeView, Phase, Reason, Safety, ShardView, UserDeclaration, UserList, UserRemoval,
    UserView, UsersAfter, ZoneOfNode, routes,
};
use http::{Method, StatusCode};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::sleep;

use super::{
    brokers::{Cluster, Process},
    world::{Blind, Shared, World, lock},
};

thread_local! {
    static BROKERS: RefCell<Option<InMemory>> = const { RefCell::new(None) };
}

/// The same client; where a model lives on this thread, its brokers answer.
pub(crate) fn reached_in_memory(client: Client) -> Client {
    match BROKERS.with_borrow(Clone::clone) {
        Some(brokers) => client.answered_by(brokers),
        None => client,
    }
}

/// These brokers answer on this thread while a story goes on.
pub(crate) async fn answered_by<T>(brokers: InMemory, story: impl Future<Output = T>) -> T {
    BROKERS.set(Some(brokers));
    let outcome = story.await;
    BROKERS.set(None);
    outcome
}

/// From now on the brokers of this world answer on this thread.
pub(super) fn answer_on_this_thread(world: &Shared) {
    let world = world.clone();
    let brokers: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
        let (world, life) = (world.clone(), lock(&world).life());
        Box::pin(async move {
            let (there, back) = {
                let mut world = lock(&world);
                (world.chance.millis(0, 10), world.chance.millis(0, 10))
            };
            sleep(there).await;
            let answer = if lock(&world).life() == life { lock(&world).answer_as_broker(&call) } else { None };
            sleep(back).await;
            answer
        })
    });
    BROKERS.set(Some(brokers));
}

fn said<T: Serialize>(answer: Result<T, AdminError>) -> (StatusCode, Bytes) {
    let (status, body) = match answer {
        Ok(answer) => (200, serde_json::to_vec(&answer)),
        Err(error) => (error.reason.http_status(), serde_json::to_vec(&error)),
    };
    (StatusCode::from_u16(status).unwrap(), body.unwrap().into())
}

fn read<T: DeserializeOwned>(call: &InMemoryCall) -> T {
    serde_json::from_slice(&call.body).unwrap()
}

fn refused<T>(reason: Reason, why: &str) -> Result<T, AdminError> {
    Err(AdminError::new(reason, why))
}

/// One user at a time, which is the least that a broker may give.
fn part_of(users: &[UserView], asked: &UsersAfter) -> UserList {
    let rest: Vec<_> = users.iter().filter(|user| Some(&user.name) > asked.after.as_ref()).collect();
    let more = rest.len() > 1;
    UserList { users: rest.into_iter().min_by(|a, b| a.name.cmp(&b.name)).into_iter().cloned().collect(), more }
}

impl World {
    fn answer_as_broker(&mut self, call: &InMemoryCall) -> Option<(StatusCode, Bytes)> {
        let processes = self.brokers.processes.values();
        let asked = processes.into_iter().find(|it| call.base == format!("https://{}:7500", it.address))?.clone();
        if call.method != Method::GET && call.route != routes::USERS_AFTER {
            self.judge_call(call.route);
            self.tell(format!("operator to broker {}: {} {}", asked.ordinal, call.method, call.route));
        }
        Some(match call.route {
            routes::NODE => said(Ok(self.node(&asked))),
            routes::CLUSTER => said(self.view(&asked)),
            routes::SAFE_TO_STOP => said(Ok(self.safety(&asked))),
            routes::FORM => said(self.form(&asked, &read(call))),
            routes::DRAINING => said(self.drain(&asked, &read(call))),
            routes::ZONE => said(self.set_zone(&asked, read(call))),
            routes::NODES => said(self.remove_node(&asked, &read(call))),
            routes::USERS_AFTER => said(self.cluster_of(&asked).map(|cluster| part_of(&cluster.users, &read(call)))),
            routes::CATALOGUE => said(Ok(CatalogueView { entry: 1 })),
            routes::USERS => said(Ok(())),
            routes::USER if call.method == Method::PUT => said(self.declare_user(&asked, read(call))),
            routes::USER => said(self.remove_user(&asked, &read(call))),
            _ => said(refused::<()>(Reason::Invalid, "it is not known here")),
        })
    }

    fn node(&self, asked: &Process) -> NodeStatus {
        let disk = self.brokers.disks.get(&asked.disk).cloned().unwrap_or_default();
        let place = disk.place.as_ref();
        let is_blind_to_cluster = self.blind == Some(Blind::Cluster);
        NodeStatus {
            ordinal: asked.ordinal,
            uuid: disk.uuid.clone(),
            phase: if is_blind_to_cluster { Phase::Unformed } else { asked.phase },
            message: String::new(),
            cluster_id: place.filter(|_| !is_blind_to_cluster).map(|(id, _)| id.clone()),
            node_id: place.map(|(_, node)| *node),
            formed: place.map(|_| disk.formed),
            begun_by: None,
            set_aside: None,
            faulty_shard: None,
            version: asked.version.clone(),
            disk: None,
            certificates: Vec::new(),
            archive: None,
            restoration: None,
        }
    }

    /// The cluster of a broker that knows it.
    fn cluster_of(&mut self, asked: &Process) -> Result<&mut Cluster, AdminError> {
        let unknown = || AdminError::new(Reason::NotFormed, "it belongs to no cluster yet");
        let place = self.brokers.disks.get(&asked.disk).and_then(|disk| disk.place.clone());
        let (id, _) = place.ok_or_else(unknown)?;
        self.brokers.clusters.iter_mut().find(|cluster| cluster.id == id).ok_or_else(unknown)
    }

    /// The same, where its catalogue can be written.
    fn led_cluster_of(&mut self, asked: &Process) -> Result<&mut Cluster, AdminError> {
        let cluster = self.cluster_of(asked)?.clone();
        if !cluster.shards[0].is_led(&self.brokers.up(&cluster)) {
            return refused(Reason::Unavailable, "the catalogue has no leader");
        }
        self.cluster_of(asked)
    }

    fn view(&mut self, asked: &Process) -> Result<ClusterStatus, AdminError> {
        let mut cluster = self.cluster_of(asked)?.clone();
        let mut up = self.brokers.up(&cluster);
        if self.blind == Some(Blind::Mirrors) {
            up = cluster.members.keys().copied().collect();
            cluster.shards.iter_mut().for_each(|shard| shard.whole = shard.voters.iter().copied().collect());
        }
        let leader = |shard: &super::brokers::Shard| {
            if shard.is_led(&up) { shard.in_sync(&up).first().copied() } else { None }
        };
        let node = |(id, member): (&u64, &super::brokers::Member)| NodeView {
            id: *id,
            ordinal: member.ordinal,
            uuid: member.uuid.clone(),
            zone: member.zone.clone(),
            reachable: up.contains(id),
            version: Some("0.1.0".to_owned()),
            leaders: u32::try_from(cluster.shards.iter().filter(|it| leader(it) == Some(*id)).count()).unwrap(),
            replicas: u32::try_from(cluster.held_by(*id)).unwrap(),
            draining: member.draining,
        };
        let shard = |(id, shard): (u32, &super::brokers::Shard)| {
            // Only a leader tells who is in sync.
            let in_sync = if shard.is_led(&up) { shard.in_sync(&up) } else { Vec::new() };
            ShardView {
                id,
                placed_on: shard.voters.clone(),
                voters: shard.voters.clone(),
                sides: Vec::new(),
                leader: leader(shard),
                healthy: leader(shard).is_some() && in_sync.len() == shard.voters.len(),
                in_sync,
                removable: false,
            }
        };
        Ok(ClusterStatus {
            cluster_id: cluster.id.clone(),
            catalogue_leader: leader(&cluster.shards[0]),
            nodes: cluster.members.iter().map(node).collect(),
            shards: (0..).zip(&cluster.shards).map(shard).collect(),
            messages: 0,
            queues: 4,
            level: 1,
            default_mirrors: Some(cluster.default_mirrors),
            user_stamp: None,
        })
    }

    fn safety(&mut self, asked: &Process) -> Safety {
        let Some((cluster, node)) = self.brokers.cluster_of(&asked.disk) else {
            return Safety { safe: true, reason: String::new() };
        };
        let up = self.brokers.up(cluster);
        let mut held = cluster.shards.iter().filter(|shard| shard.voters.contains(&node));
        let safe = self.blind == Some(Blind::Mirrors) || held.all(|shard| shard.can_spare(node, &up));
        Safety { safe, reason: if safe { "" } else { "a shard needs it" }.to_owned() }
    }

    fn form(&mut self, asked: &Process, formation: &Formation) -> Result<(), AdminError> {
        self.judge_forming(&formation.cluster_id);
        if let Ok(cluster) = self.cluster_of(asked) {
            return match cluster.id == formation.cluster_id {
                true => Ok(()),
                false => refused(Reason::AlreadyFormed, "it belongs to another cluster"),
            };
        }
        for member in &formation.members {
            let process = self.brokers.processes.values().find(|process| process.ordinal == member.ordinal);
            let disk = process.and_then(|process| self.brokers.disks.get(&process.disk));
            let Some(disk) = disk.filter(|disk| disk.uuid == member.uuid) else {
                return refused(Reason::MemberMismatch, "a member is not there, or is another one");
            };
            if disk.place.as_ref().is_some_and(|(id, _)| *id != formation.cluster_id) {
                return refused(Reason::AlreadyFormed, "a member belongs to another cluster");
            }
        }
        // Whoever carries it out gets no further than this, now and then.
        if self.chance.one_in(4) {
            let placed = self.chance.below(formation.members.len() as u64) as usize;
            for (node, member) in (1..).zip(formation.members.iter().take(placed)) {
                self.brokers.place(&member.uuid, &formation.cluster_id, node);
            }
            return refused(Reason::Unavailable, "a member did not answer in time");
        }
        self.brokers.form(formation);
        self.note_formed();
        Ok(())
    }

    fn drain(&mut self, asked: &Process, draining: &Draining) -> Result<(), AdminError> {
        let cluster = self.led_cluster_of(asked)?;
        let most = cluster.shards.iter().map(|shard| shard.voters.len()).max().unwrap_or_default();
        let left = cluster.members.values().filter(|it| !it.draining && it.ordinal != draining.ordinal).count();
        if draining.draining && left < most {
            return refused(Reason::WouldNotFit, "each mirror needs a broker of its own");
        }
        match cluster.members.values_mut().find(|member| member.ordinal == draining.ordinal) {
            Some(member) => member.draining = draining.draining,
            None => return refused(Reason::NotFound, "there is no such broker"),
        }
        Ok(())
    }

    fn declare_user(&mut self, asked: &Process, user: UserDeclaration) -> Result<UserView, AdminError> {
        let cluster = self.led_cluster_of(asked)?;
        let view = UserView { declared: Some(user.declared()), name: user.name };
        cluster.users.retain(|other| other.name != view.name);
        cluster.users.push(view.clone());
        Ok(view)
    }

    fn remove_user(&mut self, asked: &Process, removal: &UserRemoval) -> Result<(), AdminError> {
        let cluster = self.led_cluster_of(asked)?;
        let owner = |user: &UserView| Some(user.declared.as_ref()?.owner.as_ref()?.uid.clone());
        cluster.users.retain(|user| user.name != removal.name || owner(user).as_ref() != Some(&removal.owner_uid));
        Ok(())
    }

    fn set_zone(&mut self, asked: &Process, zone: ZoneOfNode) -> Result<(), AdminError> {
        let cluster = self.led_cluster_of(asked)?;
        match cluster.members.values_mut().find(|member| member.ordinal == zone.ordinal) {
            Some(member) => member.zone = Some(zone.zone),
            None => return refused(Reason::NotFound, "there is no such broker"),
        }
        Ok(())
    }

    fn remove_node(&mut self, asked: &Process, removal: &NodeRemoval) -> Result<(), AdminError> {
        let up = self.brokers.cluster_of(&asked.disk).map(|(cluster, _)| self.brokers.up(cluster)).unwrap_or_default();
        let cluster = self.led_cluster_of(asked)?;
        let Some(node) = cluster.node_of(removal.ordinal) else { return Ok(()) };
        if !cluster.shards.iter().all(|shard| shard.is_led(&up)) {
            return refused(Reason::Unavailable, "nobody leads a shard, so it is not known who holds it");
        }
        if cluster.shards.iter().any(|shard| shard.voters.contains(&node)) {
            return refused(Reason::WouldNotFit, "it still holds something");
        }
        cluster.members.remove(&node);
        let id = cluster.id.clone();
        let is_its = |place: &(String, u64)| *place == (id.clone(), node);
        let disks = self.brokers.disks.iter().filter(|(_, disk)| disk.place.as_ref().is_some_and(is_its));
        let disks: Vec<String> = disks.map(|(volume, _)| volume.clone()).collect();
        for process in self.brokers.processes.values_mut().filter(|process| disks.contains(&process.disk)) {
            process.phase = Phase::Starting;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::Member;
    use serde_json::json;

    use super::*;
    use crate::{model::judge::CLUSTER, names::VOLUMES_FINALIZER};

    /// What the judge finds where a cluster is formed after this has happened, and loses its only volume.
    fn broken_after(happens: impl FnOnce(&mut World)) -> Vec<String> {
        let shared = World::new(1, None);
        let mut world = lock(&shared);
        let resource = json!({"metadata": {"finalizers": [VOLUMES_FINALIZER]},
            "spec": {"storage": {"reclaimPolicy": "Delete"}}, "status": {"formation": {"clusterId": "c"}}});
        world.objects.put(CLUSTER, resource);
        world.brokers.new_disk("volume");
        let broker = Process {
            ordinal: 0,
            disk: "volume".to_owned(),
            address: String::new(),
            version: String::new(),
            phase: Phase::Unformed,
            due: 0,
        };
        world.brokers.start("pod", broker.clone());
        let member = Member { ordinal: 0, uuid: world.brokers.disks["volume"].uuid.clone(), zone: None };
        let formation = Formation {
            cluster_id: "c".to_owned(),
            members: vec![member],
            default_mirrors: 1,
            users: Vec::new(),
            restore: None,
        };
        happens(&mut world);
        // The model refuses one call in four, as the seed says.
        assert!((0..20).any(|_| world.form(&broker, &formation).is_ok()));
        world.brokers.lose("volume");
        world.judge_state();
        world.judge.broken.clone()
    }

    fn delete(world: &mut World) {
        world.judge_end();
        world.objects.delete(CLUSTER, &json!({})).unwrap();
    }

    #[test]
    fn a_cluster_that_is_formed_just_after_it_was_deleted_may_end() {
        assert_eq!(broken_after(delete), Vec::<String>::new());
    }

    #[test]
    fn a_cluster_that_nobody_deleted_or_whose_volumes_were_to_stay_may_not_end() {
        let lost = ["5 shards are nowhere whole any more"];
        assert_eq!(broken_after(|_| {}), lost);
        let retained = broken_after(|world| {
            world.judge_retaining();
            delete(world);
        });
        assert_eq!(retained, lost);
    }
}
