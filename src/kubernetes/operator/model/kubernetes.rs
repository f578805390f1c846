//! The controllers of Kubernetes, as far as brokers meet them: each looks at what there is and does its next step, late.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
};

use ferrymq_admin_api::Phase;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::{
    brokers::Process,
    objects::{Refusal, is_going, now, uid},
    world::World,
};

/// A machine that is silent for as long as that loses its pods.
const GIVEN_UP: u64 = 300_000;

/// For how many seconds a budget stays charged for an eviction whose pod does not go.
const CHARGED_FOR: i64 = 120;

/// Something that pods run on.
#[derive(Debug, Clone, Default)]
pub(super) struct Machine {
    /// It is off, since.
    pub(super) silent: Option<u64>,
    /// Somebody empties it, and it takes no pods meanwhile.
    pub(super) drained: bool,
}

pub(super) const SET: &str = "statefulsets/orders";

const BUDGET: &str = "poddisruptionbudgets/orders";

/// Images that can be pulled.
pub(super) fn is_good(image: &str) -> bool {
    !image.contains("bad")
}

pub(super) fn image_of(pod: &Value) -> String {
    pod["spec"]["containers"][0]["image"].as_str().unwrap_or_default().to_owned()
}

pub(super) fn revision_of(set: &Value) -> String {
    let mut hasher = DefaultHasher::new();
    set["spec"]["template"].to_string().hash(&mut hasher);
    format!("orders-{:x}", hasher.finish() >> 32)
}

pub(super) fn ordinal_of(name: &str) -> u32 {
    name.rsplit('-').next().unwrap().parse().unwrap()
}

/// Sets a condition, and when it changed.
fn condition(object: &mut Value, kind: &str, holds: bool, reason: &str) {
    let status = if holds { "True" } else { "False" };
    if !object["status"]["conditions"].is_array() {
        object["status"]["conditions"] = json!([]);
    }
    let conditions = object["status"]["conditions"].as_array_mut().unwrap();
    conditions.retain(|condition| condition["type"] != kind);
    conditions.push(json!({"type": kind, "status": status, "reason": reason, "lastTransitionTime": now()}));
}

pub(super) fn is_ready(pod: &Value) -> bool {
    has_condition(pod, "Ready", true)
}

fn has_condition(object: &Value, kind: &str, holds: bool) -> bool {
    let conditions = object["status"]["conditions"].as_array();
    conditions.into_iter().flatten().any(|it| it["type"] == kind && (it["status"] == "True") == holds)
}

/// Whether the eviction of a pod counts against a budget. That of one that runs and is not ready does not where the budget says
/// `AlwaysAllow`, or has all the healthy pods that it asks for.
fn guards(budget: &Value, pod: &Value) -> bool {
    if is_going(pod) || pod["status"]["phase"] == "Pending" {
        return false;
    }
    let count = |field: &str| budget["status"][field].as_u64().unwrap_or_default();
    let is_met = count("desiredHealthy") > 0 && count("currentHealthy") >= count("desiredHealthy");
    is_ready(pod) || !(budget["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow" || is_met)
}

impl World {
    fn set_condition(&mut self, key: &str, kind: &str, holds: bool, reason: &str) {
        if self.objects.get(key).is_some_and(|object| !has_condition(object, kind, holds)) {
            self.objects.edit(key, |object| condition(object, kind, holds, reason));
        }
    }

    pub(super) fn add_machine(&mut self, name: &str, zone: u32) {
        let node = json!({
            "apiVersion": "v1", "kind": "Node",
            "metadata": {"name": name, "labels": {
                "kubernetes.io/hostname": name, "topology.kubernetes.io/zone": format!("zone-{zone}"),
            }},
            "spec": {}, "status": {"conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": now()}]},
        });
        self.objects.put(&format!("nodes/{name}"), node);
        self.machines.insert(name.to_owned(), Machine::default());
    }

    pub(super) fn step_kubernetes(&mut self) {
        self.watch_machines();
        if !self.chance.one_in(3) {
            self.control_stateful_set();
        }
        for (name, pod) in self.objects.of("pods") {
            self.look_after(&name, &pod);
        }
        self.look_after_claims();
        if !self.chance.one_in(3) {
            self.control_budget();
        }
        self.empty_machine();
        if self.chance.one_in(8) {
            self.collect_garbage();
        }
    }

    fn watch_machines(&mut self) {
        let now = self.now();
        for (name, machine) in self.machines.clone() {
            let silent = machine.silent.map(|since| now - since);
            if silent.is_none_or(|silent| silent > 40_000) {
                self.set_condition(&format!("nodes/{name}"), "Ready", silent.is_none(), "NodeStatusUnknown");
            }
            let key = format!("nodes/{name}");
            if self.objects.get(&key).is_some_and(|node| (node["spec"]["unschedulable"] == true) != machine.drained) {
                self.objects.edit(&key, |node| node["spec"]["unschedulable"] = json!(machine.drained));
            }
        }
    }

    /// The StatefulSet's controller: `Parallel`, `OnDelete`.
    fn control_stateful_set(&mut self) {
        let Some(set) = self.objects.shared(SET).filter(|set| !is_going(set)) else { return };
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "orders", "uid": uid(&set),
            "controller": true, "blockOwnerDeletion": true});
        let is_observed = set["status"]["observedGeneration"] == set["metadata"]["generation"];
        let known = set["status"]["updateRevision"].as_str().filter(|_| is_observed);
        let revision = known.map_or_else(|| revision_of(&set), str::to_owned);
        let replicas = u32::try_from(set["spec"]["replicas"].as_u64().unwrap()).unwrap();
        for (name, pod) in self.objects.of("pods") {
            let owners = pod["metadata"]["ownerReferences"].as_array().map_or(&[][..], Vec::as_slice);
            let controller = owners.iter().find(|it| it["controller"] == true).map(|it| &it["uid"]);
            if controller.is_none() {
                let key = format!("pods/{name}");
                if self.admit(&key).is_ok() {
                    let all: Vec<&Value> = owners.iter().chain([&owner]).collect();
                    self.objects.edit(&key, |pod| pod["metadata"]["ownerReferences"] = json!(all));
                }
            } else if controller == Some(&owner["uid"]) && ordinal_of(&name) >= replicas && !is_going(&pod) {
                self.judge_scale_down(&name, replicas);
                self.objects.delete(&format!("pods/{name}"), &json!({})).unwrap();
            }
        }
        for ordinal in 0..replicas {
            // Batches begin at 0, 1, 3, 7, and none after one in which a pod could not be made.
            let is_missing = |earlier: u32| self.objects.get(&format!("pods/orders-{earlier}")).is_none();
            if (ordinal + 1).is_power_of_two() && (0..ordinal).any(is_missing) {
                break;
            }
            let claim = format!("persistentvolumeclaims/data-orders-{ordinal}");
            match self.objects.get(&claim) {
                Some(claim) if is_going(claim) => continue,
                Some(_) => {}
                None => {
                    if !self.may_make(&set, ordinal, &claim) {
                        continue;
                    }
                    let mut new = set["spec"]["volumeClaimTemplates"][0].clone();
                    new["apiVersion"] = json!("v1");
                    new["kind"] = json!("PersistentVolumeClaim");
                    new["metadata"]["name"] = json!(format!("data-orders-{ordinal}"));
                    new["metadata"]["namespace"] = json!("shop");
                    new["metadata"]["finalizers"] = json!(["kubernetes.io/pvc-protection"]);
                    new["status"] = json!({"phase": "Pending"});
                    self.objects.put(&claim, new);
                }
            }
            let pod = format!("pods/orders-{ordinal}");
            if self.objects.get(&pod).is_none() && self.may_make(&set, ordinal, &pod) {
                let mut new = set["spec"]["template"].clone();
                new["apiVersion"] = json!("v1");
                new["kind"] = json!("Pod");
                new["metadata"]["name"] = json!(format!("orders-{ordinal}"));
                new["metadata"]["namespace"] = json!("shop");
                new["metadata"]["labels"]["controller-revision-hash"] = json!(revision);
                new["metadata"]["ownerReferences"] = json!([owner]);
                new["status"] = json!({"phase": "Pending"});
                self.objects.put(&pod, new);
            }
        }
        let pods = self.objects.of("pods");
        let ready = pods.iter().filter(|(_, pod)| is_ready(pod)).count();
        self.objects.set_status(SET, |set| {
            json!({"observedGeneration": set["metadata"]["generation"], "replicas": pods.len(),
                "readyReplicas": ready, "updateRevision": revision})
        });
    }

    /// The controller of budgets: how many pods may be evicted, by what it sees of them.
    fn control_budget(&mut self) {
        let replicas = self.objects.get(SET).and_then(|set| set["spec"]["replicas"].as_u64());
        let pods = self.objects.of("pods");
        self.objects.set_status(BUDGET, |budget| {
            let staying = || pods.iter().filter(|(_, pod)| !is_going(pod));
            let mut charged = budget["status"]["disruptedPods"].as_object().cloned().unwrap_or_default();
            charged.retain(|name, since| {
                let since: Timestamp = since.as_str().unwrap().parse().unwrap();
                staying().any(|(other, _)| other == name)
                    && Timestamp::now().duration_since(since).as_secs() < CHARGED_FOR
            });
            let healthy = staying().filter(|(name, pod)| is_ready(pod) && !charged.contains_key(name)).count() as u64;
            let most = budget["spec"]["maxUnavailable"].as_u64().unwrap_or_default();
            let allowed = replicas.map_or(0, |replicas| (healthy + most).saturating_sub(replicas));
            let desired = replicas.unwrap_or_default().saturating_sub(most);
            json!({"observedGeneration": budget["metadata"]["generation"], "disruptionsAllowed": allowed,
                "currentHealthy": healthy, "desiredHealthy": desired, "expectedPods": replicas.unwrap_or_default(),
                "disruptedPods": charged})
        });
    }

    /// Evicts a pod: one that its budget guards only where that allows it.
    pub(super) fn evict(&mut self, key: &str, options: &Value) -> Result<Value, Refusal> {
        self.charge_budget(key)?;
        self.objects.delete(key, options)
    }

    /// The first of an eviction's two writes, after which it may be cut short.
    pub(super) fn charge_budget(&mut self, key: &str) -> Result<(), Refusal> {
        let pod = self.objects.get(key);
        if let Some(budget) = self.objects.get(BUDGET).filter(|budget| pod.is_some_and(|pod| guards(budget, pod))) {
            let is_current = budget["status"]["observedGeneration"] == budget["metadata"]["generation"];
            let allowed = budget["status"]["disruptionsAllowed"].as_u64().filter(|_| is_current).unwrap_or_default();
            if allowed == 0 {
                return Err(Refusal(429, "the budget allows no eviction now".to_owned()));
            }
            self.objects.edit(BUDGET, |budget| {
                budget["status"]["disruptionsAllowed"] = json!(allowed - 1);
                budget["status"]["disruptedPods"][key.trim_start_matches("pods/")] = now();
            });
        }
        Ok(())
    }

    /// Whoever empties a machine has its pods evicted, and asks again until none is left. Then it takes pods again.
    fn empty_machine(&mut self) {
        let drained = self.machines.iter().find(|(_, machine)| machine.drained).map(|(name, _)| name.clone());
        let Some(machine) = drained else { return };
        let mut pods = self.objects.of("pods");
        pods.retain(|(_, pod)| pod["spec"]["nodeName"] == machine.as_str());
        if pods.is_empty() && self.chance.one_in(20) {
            self.tell(format!("{machine} takes pods again"));
            self.machines.get_mut(&machine).unwrap().drained = false;
        }
        for (name, pod) in pods.into_iter().filter(|(_, pod)| !is_going(pod)) {
            if self.evict(&format!("pods/{name}"), &json!({})).is_ok() {
                self.tell(format!("{name} is evicted from {machine}"));
                self.note_drained(&pod);
            }
        }
    }

    /// Now and then somebody has another pod evicted just as the operator takes this one away. By chance alone, one schedule of
    /// hundreds has that.
    pub(super) fn drain_may_come_first(&mut self, key: &str) {
        let mut others = self.objects.of("pods");
        others.retain(|(name, pod)| key != format!("pods/{name}") && is_ready(pod) && !is_going(pod));
        if self.chance.one_in(8)
            && let Some((name, pod)) = self.chance.pick(&others)
            && self.evict(&format!("pods/{name}"), &json!({})).is_ok()
        {
            self.tell(format!("{name} is evicted just before the operator is heard"));
            self.note_drained(pod);
        }
    }

    /// The scheduler and the machine of a pod.
    fn look_after(&mut self, name: &str, pod: &Value) {
        let (key, id, now) = (format!("pods/{name}"), uid(pod).to_owned(), self.now());
        let Some(machine) = pod["spec"]["nodeName"].as_str().map(str::to_owned) else {
            if is_going(pod) {
                self.objects.remove(&key);
            } else if self.chance.one_in(3) {
                self.place(name, &key);
            }
            return;
        };
        let Some(silent) = self.machines.get(&machine).map(|machine| machine.silent) else {
            // Its machine is gone: so is it, a little later.
            self.stop(&id);
            if self.chance.one_in(100) {
                self.objects.remove(&key);
            }
            return;
        };
        if let Some(since) = silent {
            if now - since > 40_000 {
                self.set_condition(&key, "Ready", false, "NodeStatusUnknown");
            }
            if now - since > GIVEN_UP && !is_going(pod) {
                self.objects.delete(&key, &json!({})).unwrap();
            }
            return;
        }
        let due = *self.due.entry(id.clone()).or_insert_with(|| now + self.chance.below(4_000));
        if is_going(pod) {
            if let Some(process) = self.brokers.processes.get_mut(&id).filter(|it| it.phase != Phase::Stopping) {
                process.phase = Phase::Stopping;
                self.due.insert(id, now + self.chance.below(5_000));
            } else if due <= now {
                self.stop(&id);
                self.objects.remove(&key);
            }
            return;
        }
        if due <= now && !self.brokers.processes.contains_key(&id) {
            self.start(name, &key, &id);
        }
        let serves = self.brokers.processes.get(&id).is_some_and(|process| process.phase == Phase::Serving);
        self.set_condition(&key, "Ready", serves, "ContainersNotReady");
    }

    pub(super) fn stop(&mut self, pod: &str) {
        self.brokers.processes.remove(pod);
        self.due.remove(pod);
    }

    /// The scheduler: a pod goes where its volume is, or where fewest others are.
    fn place(&mut self, name: &str, key: &str) {
        let claim_key = format!("persistentvolumeclaims/data-{name}");
        let Some(claim) = self.objects.get(&claim_key).cloned().filter(|claim| !is_going(claim)) else { return };
        let pods = self.objects.of("pods");
        let free = self.machines.iter().filter(|(_, machine)| machine.silent.is_none() && !machine.drained);
        let mut free: Vec<String> = free.map(|(name, _)| name.clone()).collect();
        let volume = claim["spec"]["volumeName"].as_str().map(str::to_owned);
        if let Some(volume) =
            volume.as_ref().and_then(|volume| self.objects.get(&format!("persistentvolumes/{volume}")))
        {
            let terms = &volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"];
            if let Some(host) = terms[0]["matchExpressions"][0]["values"][0].as_str() {
                free.retain(|name| name == host);
            }
        }
        if self.unplaceable == Some(name) {
            free.clear();
        }
        free.sort_by_key(|name| pods.iter().filter(|(_, pod)| pod["spec"]["nodeName"] == name.as_str()).count());
        let Some(machine) = free.first().cloned() else {
            self.set_condition(key, "PodScheduled", false, "Unschedulable");
            return;
        };
        if volume.is_none() {
            self.bind(&claim_key, &claim, &machine);
        }
        self.objects.edit(key, |pod| {
            pod["spec"]["nodeName"] = json!(machine);
            condition(pod, "PodScheduled", true, "");
        });
    }

    /// Makes the volume of a claim.
    fn bind(&mut self, key: &str, claim: &Value, machine: &str) {
        let name = format!("volume-of-{}", uid(claim));
        let mut volume =
            json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": {}});
        if self.local_volumes {
            volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"] = json!([
                {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [machine]}]}
            ]);
        }
        self.objects.put(&format!("persistentvolumes/{name}"), volume);
        self.brokers.new_disk(&name);
        self.objects.edit(key, |claim| {
            claim["spec"]["volumeName"] = json!(name);
            claim["metadata"]["annotations"]["pv.kubernetes.io/bound-by-controller"] = json!("yes");
            let size = claim["spec"]["resources"]["requests"]["storage"].clone();
            claim["status"] = json!({"phase": "Bound", "capacity": {"storage": size}});
        });
    }

    /// The machine of a pod starts its container.
    fn start(&mut self, name: &str, key: &str, id: &str) {
        let pod = self.objects.get(key).unwrap();
        let image = image_of(pod);
        if !is_good(&image) {
            let waited = !pod["status"]["containerStatuses"].is_null() && self.chance.one_in(20);
            let reason = if waited { "ImagePullBackOff" } else { "ErrImagePull" };
            self.objects.edit(key, |pod| {
                if pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"] != "ImagePullBackOff" {
                    pod["status"]["containerStatuses"] = json!([{"name": "broker", "image": image, "imageID": "",
                        "ready": false, "restartCount": 0, "state": {"waiting": {"reason": reason}}}]);
                }
            });
            return;
        }
        let claim = self.objects.get(&format!("persistentvolumeclaims/data-{name}"));
        let Some(disk) = claim.and_then(|claim| claim["spec"]["volumeName"].as_str()).map(str::to_owned) else {
            return;
        };
        self.addresses += 1;
        let address = format!("10.0.{}.{}", self.addresses / 250, self.addresses % 250 + 1);
        let due = self.now() + self.chance.below(3_000);
        let process = Process {
            ordinal: ordinal_of(name),
            disk,
            address: address.clone(),
            version: image.clone(),
            phase: Phase::Starting,
            due,
        };
        self.brokers.start(id, process);
        self.objects.edit(key, |pod| {
            pod["status"]["phase"] = json!("Running");
            pod["status"]["podIP"] = json!(address);
            pod["status"]["containerStatuses"] = json!([{"name": "broker", "image": image, "imageID": "", "ready": true,
                "restartCount": 0, "state": {"running": {"startedAt": now()}}}]);
        });
    }

    /// Claims grow, and go when no pod has them.
    fn look_after_claims(&mut self) {
        for (name, claim) in self.objects.of("persistentvolumeclaims") {
            let key = format!("persistentvolumeclaims/{name}");
            let pod = format!("pods/{}", name.trim_start_matches("data-"));
            if is_going(&claim) {
                if self.objects.get(&pod).is_none() {
                    self.objects.edit(&key, |claim| claim["metadata"]["finalizers"] = json!([]));
                    if let Some(volume) = claim["spec"]["volumeName"].as_str() {
                        self.tell(format!("{name} is gone, and what was on it"));
                        self.objects.remove(&format!("persistentvolumes/{volume}"));
                        self.brokers.lose(volume);
                    }
                }
                continue;
            }
            let size = claim["spec"]["resources"]["requests"]["storage"].clone();
            if claim["status"]["phase"] == "Bound"
                && claim["status"]["capacity"]["storage"] != size
                && self.chance.one_in(10)
            {
                self.objects.edit(&key, |claim| claim["status"]["capacity"]["storage"] = size);
            }
        }
    }

    /// What is owned goes with the last of its owners.
    fn collect_garbage(&mut self) {
        let there: BTreeSet<String> = self.objects.all().map(|(_, object)| uid(object).to_owned()).collect();
        let is_orphan = |object: &Value| {
            let owners = object["metadata"]["ownerReferences"].as_array();
            owners.is_some_and(|owners| {
                !owners.is_empty() && owners.iter().all(|owner| !there.contains(owner["uid"].as_str().unwrap()))
            })
        };
        let orphans = self.objects.all().filter(|(_, object)| is_orphan(object) && !is_going(object));
        let orphans: Vec<String> = orphans.map(|(key, _)| key.clone()).collect();
        for key in orphans {
            self.judge_garbage(&key);
            self.objects.delete(&key, &json!({})).unwrap();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::world::lock;

    #[test]
    fn no_pod_is_made_in_the_batches_behind_one_that_cannot_be() {
        for (blocked, made) in [(0, vec![]), (1, vec![0, 2]), (3, vec![0, 1, 2, 4])] {
            let shared = World::new(1, None);
            let mut world = lock(&shared);
            world.objects.put(SET, json!({"metadata": {}, "spec": {"replicas": 5}}));
            let claim = format!("persistentvolumeclaims/data-orders-{blocked}");
            world.objects.put(&claim, json!({"metadata": {"finalizers": ["example.com/snapshot"]}}));
            world.objects.delete(&claim, &json!({})).unwrap();
            world.control_stateful_set();
            let pods: Vec<u32> = world.objects.of("pods").iter().map(|(name, _)| ordinal_of(name)).collect();
            assert_eq!(pods, made, "{blocked}");
        }
    }

    #[test]
    fn a_pod_that_is_not_ready_is_evicted_as_the_policy_of_its_budget_says() {
        for (policy, most, phase, goes) in [
            ("AlwaysAllow", 0, "Running", true),
            ("IfHealthyBudget", 0, "Running", false),
            ("IfHealthyBudget", 1, "Running", true),
            ("IfHealthyBudget", 0, "Pending", true),
        ] {
            let shared = World::new(1, None);
            let mut world = lock(&shared);
            let spec = json!({"maxUnavailable": most, "unhealthyPodEvictionPolicy": policy});
            world.objects.put(BUDGET, json!({"metadata": {}, "spec": spec}));
            world.objects.put(SET, json!({"metadata": {}, "spec": {"replicas": 2}}));
            world.objects.put("pods/orders-0", json!({"metadata": {}, "status": {"phase": "Running"}}));
            world.set_condition("pods/orders-0", "Ready", true, "");
            world.objects.put("pods/orders-1", json!({"metadata": {}, "status": {"phase": phase}}));
            world.control_budget();
            assert_eq!(world.evict("pods/orders-1", &json!({})).is_ok(), goes, "{policy} {most} {phase}");
            assert!(world.evict("pods/orders-0", &json!({})).is_err(), "{policy} {most} {phase}");
        }
    }
}
