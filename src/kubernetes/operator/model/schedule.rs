//! What a user changes, and what goes wrong, as a seed says.

use std::time::Duration;

use serde_json::{Value, json};

use super::{
    admission::Denial,
    judge::{CLUSTER, USER},
    objects::{is_going, uid},
    world::{Shared, Weather, World, lock, pass},
};
use crate::{
    fixture::{resource, user_resource},
    names::GOES_WITH_ANNOTATION,
};

/// When all is well again, the cluster is as it is asked for within this time: a volume that went with its machine is given up
/// after ten minutes alone.
const SETTLES_WITHIN: Duration = Duration::from_secs(3_600);

/// One seed, from a cluster that is made to one that is as it was asked for last.
pub(super) async fn story(world: &Shared) {
    lock(world).make_cluster();
    if lock(world).chance.one_in(2) {
        lock(world).change_user();
    }
    let steps = lock(world).chance.below(10) + 3;
    for _ in 0..steps {
        let pause = {
            let mut world = lock(world);
            let most = if world.chance.one_in(2) { 10_000 } else { 120_000 };
            world.chance.millis(0, most)
        };
        pass(world, pause).await;
        lock(world).something_happens();
        wait_for_deletion(world).await;
        if lock(world).objects.get(CLUSTER).is_none() {
            let pause = lock(world).chance.millis(0, 60_000);
            pass(world, pause).await;
            lock(world).make_cluster();
        }
        if !lock(world).judge.broken.is_empty() {
            return;
        }
    }
    pass(world, Duration::from_secs(30)).await;
    lock(world).all_is_well();
    settle(world).await;
}

/// Where the cluster is being deleted, waits until it is gone: for a minute in the weather that there is, and then in a fine one.
async fn wait_for_deletion(world: &Shared) {
    for second in 0..600 {
        if !lock(world).objects.get(CLUSTER).is_some_and(is_going) {
            return;
        }
        if second == 60 {
            let mut world = lock(world);
            world.tell("the API server is well, and denies nothing");
            world.weather = Weather::default();
            world.denial = Denial::default();
        }
        pass(world, Duration::from_secs(1)).await;
    }
    lock(world).broken("the cluster is deleted, and does not go".to_owned());
}

/// Waits until all is as it is asked for, and stays so.
async fn settle(world: &Shared) {
    let ends = lock(world).now() + u64::try_from(SETTLES_WITHIN.as_millis()).unwrap();
    let mut calm = 0;
    while calm < 5 {
        pass(world, Duration::from_secs(3)).await;
        let mut world = lock(world);
        if !world.judge.broken.is_empty() {
            return;
        }
        match world.unsettled() {
            None => calm += 1,
            Some(why) if world.now() > ends => {
                world.broken(format!("an hour after the last fault: {why}"));
                return;
            }
            Some(_) => calm = 0,
        }
    }
    lock(world).tell("all is as it is asked for");
}

impl World {
    fn make_cluster(&mut self) {
        let policy = if self.chance.one_in(3) { "Delete" } else { "Retain" };
        // Each costs a call whenever the cluster is looked at.
        let expose = if self.chance.one_in(3) { ", expose: {type: LoadBalancer, eachBroker: true}" } else { "" };
        let listeners = format!("[{{name: amqp, protocol: amqp, port: 5672{expose}}}]");
        let spec = format!("{{replicas: 3, storage: {{size: 1Gi, reclaimPolicy: {policy}}}, listeners: {listeners}}}");
        let mut cluster = serde_json::to_value(resource(&spec)).unwrap();
        // No machine here goes for being empty.
        cluster["metadata"]["annotations"][crate::names::MACHINES_STAY_ANNOTATION] = json!("true");
        self.objects.put(CLUSTER, cluster);
        self.tell(format!("a cluster is made, whose volumes are to {policy}"));
    }

    /// A user changes the spec.
    fn ask_for(&mut self, field: &str, value: Value) {
        self.tell(format!("asked for: {field} {value}"));
        self.objects.edit(CLUSTER, |cluster| *cluster["spec"].pointer_mut(field).unwrap() = value);
    }

    fn something_happens(&mut self) {
        match self.chance.below(20) {
            0 | 1 => {
                let replicas = *self.chance.pick(&[0, 3, 4, 5]).unwrap();
                self.ask_for("/replicas", json!(replicas));
            }
            2 | 3 => {
                let image = *self.chance.pick(&["ferrymq:2", "ferrymq:3", "ferrymq:bad"]).unwrap();
                self.set("image", json!(image));
                // Whoever brings newer brokers may bring a newer Kubernetes as well.
                if self.chance.one_in(3) {
                    self.begin_to_empty();
                }
            }
            4 => {
                let size = *self.chance.pick(&["2Gi", "3Gi"]).unwrap();
                let now = self.objects.get(CLUSTER).unwrap()["spec"]["storage"]["size"].clone();
                if now.as_str() < Some(size) {
                    self.ask_for("/storage/size", json!(size));
                }
            }
            5 => {
                let note = self.chance.below(100).to_string();
                self.set("podTemplate", json!({"annotations": {"note": note}}));
            }
            6 => {
                let paused = self.objects.get(CLUSTER).unwrap()["spec"]["paused"] == true;
                self.set("paused", json!(!paused));
            }
            7 => {
                let has = self.objects.get(CLUSTER).unwrap()["spec"]["backup"].is_object();
                let backup = json!({"destination": {"s3": {"bucket": "b"}}});
                self.set("backup", if has { Value::Null } else { backup });
            }
            8 | 9 => self.pod_dies(),
            10 => self.machine_fails(),
            11 => {
                self.weather = Weather {
                    fails_one_in: self.chance.below(12),
                    conflicts_one_in: self.chance.below(12),
                    lag: self.chance.below(5_000),
                };
                self.tell(format!("the API server: {:?}", self.weather));
            }
            12 => {
                self.forgotten = self.objects.version();
                self.weather = Weather::default();
                self.tell("the API server is well, and has forgotten what was");
            }
            13 => {
                if self.volumes_would_go() && self.chance.one_in(2) {
                    self.ask_for("/storage/reclaimPolicy", json!("Retain"));
                    if self.chance.one_in(2) {
                        self.tell("it was written anew for that, without its finalizer");
                        self.objects.edit(CLUSTER, |cluster| cluster["metadata"]["finalizers"] = json!([]));
                    }
                    self.judge_retaining();
                }
                self.tell("the cluster is deleted");
                self.judge_end();
                self.objects.delete(CLUSTER, &json!({})).unwrap();
            }
            14 => self.change_user(),
            15 => self.begin_to_deny(),
            _ => {
                let requests = self.chance.below(60);
                self.tell(format!("the operator dies with request {requests} from now"));
                self.dies_in = Some(requests);
            }
        }
    }

    /// Whether the cluster is formed, and all volumes would go with it.
    fn volumes_would_go(&self) -> bool {
        let (cluster, claims) = (self.objects.get(CLUSTER).unwrap(), self.objects.of("persistentvolumeclaims"));
        cluster["status"]["formation"]["complete"] == true
            && !claims.is_empty()
            && claims.iter().all(|(_, claim)| claim["metadata"]["annotations"][GOES_WITH_ANNOTATION] == uid(cluster))
    }

    /// Somebody makes a `User`, or deletes it; and takes its finalizer off by hand, now and then.
    fn change_user(&mut self) {
        if self.objects.get(USER).is_none() {
            self.tell("a user is made");
            self.objects.put(USER, serde_json::to_value(user_resource("{cluster: orders}")).unwrap());
            return;
        }
        let by_hand = self.chance.one_in(2);
        self.tell(format!("the user is deleted; its finalizer is taken off: {by_hand}"));
        if by_hand {
            self.objects.edit(USER, |user| user["metadata"]["finalizers"] = json!([]));
        }
        // One that was deleted before has gone with its finalizer.
        if self.objects.get(USER).is_some() {
            self.objects.delete(USER, &json!({})).unwrap();
        }
    }

    /// A user sets a part of the spec that may not be there.
    fn set(&mut self, field: &str, value: Value) {
        self.tell(format!("asked for: {field} {value}"));
        self.objects.edit(CLUSTER, |cluster| {
            let spec = cluster["spec"].as_object_mut().unwrap();
            match value {
                Value::Null => drop(spec.remove(field)),
                value => drop(spec.insert(field.to_owned(), value)),
            }
        });
    }

    /// A process ends by itself, or somebody empties its machine.
    fn pod_dies(&mut self) {
        let pods = self.objects.of("pods");
        if self.chance.one_in(2) {
            self.begin_to_empty();
        } else if let Some((name, pod)) = self.chance.pick(&pods) {
            self.tell(format!("the process of {name} ends"));
            self.stop(uid(pod));
        }
    }

    /// Somebody empties a machine that has a broker.
    fn begin_to_empty(&mut self) {
        let pods = self.objects.of("pods");
        let Some((_, pod)) = self.chance.pick(&pods) else { return };
        let host = pod["spec"]["nodeName"].as_str().unwrap_or_default().to_owned();
        let is_free = !self.machines.values().any(|machine| machine.drained);
        if let Some(machine) = self.machines.get_mut(&host).filter(|machine| is_free && machine.silent.is_none()) {
            machine.drained = true;
            self.tell(format!("{host} is to be emptied"));
        }
    }

    /// The volumes that are on the disk of a machine.
    fn volumes_on(&self, machine: &str) -> Vec<String> {
        let quoted = format!("\"{machine}\"");
        let volumes = self.objects.of("persistentvolumes").into_iter();
        let here = volumes.filter(|(_, volume)| volume["spec"]["nodeAffinity"].to_string().contains(&quoted));
        here.map(|(name, _)| name).collect()
    }

    /// A machine is off for a while, or for ever. What was on its disk goes only while every mirror is whole, and where that is
    /// the data of one member at most, as no operator could help it otherwise. Two share a machine where a volume was retained
    /// there, and another broker is placed before the pod of that volume is back.
    fn machine_fails(&mut self) {
        if let Some((name, _)) = self.machines.iter().find(|(_, machine)| machine.silent.is_some()) {
            let name = name.clone();
            self.machine_returns(&name);
            return;
        }
        let machines: Vec<String> = self.machines.keys().cloned().collect();
        let Some(name) = self.chance.pick(&machines).cloned() else { return };
        let volumes = self.volumes_on(&name);
        let places = volumes.iter().filter_map(|volume| self.brokers.cluster_of(volume));
        let members = places.filter(|(cluster, node)| cluster.members.contains_key(node)).count();
        let is_spare = machines.len() > 5 && self.is_whole() && members <= 1;
        let pods = self.objects.of("pods").into_iter().filter(|(_, pod)| pod["spec"]["nodeName"] == name.as_str());
        for (_, pod) in pods.collect::<Vec<_>>() {
            self.stop(uid(&pod));
        }
        if is_spare && self.chance.one_in(2) {
            self.tell(format!("{name} is gone for ever"));
            self.machines.remove(&name);
            self.objects.remove(&format!("nodes/{name}"));
            for volume in &volumes {
                self.brokers.lose(volume);
            }
        } else {
            self.tell(format!("{name} is off"));
            let now = self.now();
            self.machines.get_mut(&name).unwrap().silent = Some(now);
        }
    }

    fn machine_returns(&mut self, name: &str) {
        self.tell(format!("{name} is on again"));
        self.machines.get_mut(name).unwrap().silent = None;
    }

    /// All faults end, and what is asked for can be.
    fn all_is_well(&mut self) {
        self.tell("from now on all is well");
        self.weather = Weather::default();
        self.denial = Denial::default();
        self.dies_in = None;
        for name in self.machines.keys().cloned().collect::<Vec<_>>() {
            self.machines.get_mut(&name).unwrap().drained = false;
            if self.machines[&name].silent.is_some() {
                self.machine_returns(&name);
            }
        }
        self.set("paused", json!(false));
        if self.objects.get(CLUSTER).is_some_and(|cluster| cluster["spec"]["replicas"] == 0) {
            self.ask_for("/replicas", json!(3));
        }
        if self.asks_for_bad_image() {
            self.set("image", json!("ferrymq:4"));
        }
    }
}
