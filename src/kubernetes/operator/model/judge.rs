//! What must always hold, whatever goes wrong; and what holds when nothing does any more.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_admin_api::Phase;
use http::Method;
use serde_json::Value;

use super::{
    api_server::Asked,
    brokers::Disk,
    kubernetes::{SET, image_of, is_good, is_ready, ordinal_of, revision_of},
    objects::{is_changed_pod, is_going, uid},
    world::{Weather, World},
};

/// What the operator may have read before something changed, and not acted on yet, in milliseconds.
const UNDER_WAY: u64 = 30_000;

/// From the operator's look at the brokers until Kubernetes has taken a pod away for it, in milliseconds.
const SCALED_WITHIN: u64 = 5_000;

/// The status says what is within this time, in milliseconds: an operator that was killed may be away for a quarter of it.
const TRUE_WITHIN: u64 = 60_000;

/// So often a broker may be taken away as what it was before, while nothing goes wrong and nothing else is asked for.
const MOST_RESTARTS: u32 = 3;

pub(super) const CLUSTER: &str = "messagequeues/orders";

pub(super) const USER: &str = "users/billing";

#[derive(Default)]
pub(super) struct Judge {
    /// What was wrong.
    pub(super) broken: Vec<String>,
    /// Brokers that served when they were taken away, and are not back yet, with the uids of the pods that they had.
    away: BTreeMap<u32, String>,
    /// How often the operator has taken a broker away since the last fault, by all that would make it another restart.
    restarts: BTreeMap<String, u32>,
    /// Since when each voter is stuck with what it cannot start with, by the uid of its pod.
    stuck: BTreeMap<String, u64>,
    /// Since when each node is one of the cluster.
    members: BTreeMap<u64, u64>,
    /// Since when the cluster is paused.
    paused: Option<u64>,
    /// Since when its volumes are to stay.
    retained: Option<u64>,
    /// They stay, whatever becomes of the cluster: it was asked for long enough before.
    stays: bool,
    /// The clusters whose volumes went with them. One on a machine that is off can outlast the next cluster too.
    ended: BTreeSet<String>,
    /// The cluster that the status had recorded when its resource was deleted, and when that was.
    deleted: Option<(String, u64)>,
    /// Since when the status says that all serve, and some do not.
    untrue: Option<u64>,
    /// Since when some mirror lacks something.
    behind: Option<u64>,
}

/// The condition by that name.
fn ready_of(cluster: &Value) -> &Value {
    let conditions = cluster["status"]["conditions"].as_array();
    conditions.into_iter().flatten().find(|condition| condition["type"] == "Ready").unwrap_or(&Value::Null)
}

impl World {
    pub(super) fn broken(&mut self, what: String) {
        self.tell(format!("BROKEN: {what}"));
        self.judge.broken.push(what);
    }

    /// Whether something has held for so long that the operator must know it.
    fn is_known(&self, since: Option<u64>) -> bool {
        since.is_some_and(|since| self.now() - since > UNDER_WAY)
    }

    /// The operator may see the end of a pause before the next step does.
    fn is_known_paused(&self) -> bool {
        let goes_on = self.objects.get(CLUSTER).is_some_and(|cluster| cluster["spec"]["paused"] != true);
        !goes_on && self.is_known(self.judge.paused)
    }

    /// The operator writes something; nothing is done yet.
    pub(super) fn judge_write(&mut self, asked: &Asked) {
        let key = asked.key();
        let releases =
            key.starts_with("persistentvolumeclaims/") && !asked.body()["metadata"]["ownerReferences"].is_null();
        let is_of_user = key == USER || key.starts_with("secrets/orders-user-");
        let holds = key == CLUSTER && !asked.body()["metadata"]["finalizers"].is_null();
        let ends = asked.method == Method::DELETE && self.objects.get(CLUSTER).is_some_and(is_going);
        if self.is_known_paused() && !asked.is_of_status() && !releases && !holds && !ends && !is_of_user {
            self.broken(format!("{} in a paused cluster", asked.text()));
        }
        if releases && asked.body()["metadata"]["ownerReferences"][0].is_object() {
            self.broken(format!("{key} gets an owner, and would go with it whatever the policy is by then"));
        }
        if asked.method != Method::DELETE {
            return;
        }
        let Some(object) = self.objects.get(&key).cloned() else { return };
        let meant = &asked.body()["preconditions"]["uid"];
        if !meant.is_null() && *meant != object["metadata"]["uid"] {
            return;
        }
        if is_changed_pod(&key, &object, asked.body()) {
            return;
        }
        let machine = object["spec"]["nodeName"].as_str().unwrap_or_default();
        if asked.body()["gracePeriodSeconds"] == 0 && self.machines.contains_key(machine) {
            self.broken(format!("{key} is forced away, and may still run on {machine}"));
        }
        if is_going(&object) {
            return;
        }
        if key.starts_with("pods/") {
            self.judge_restart(&key, &object);
        } else if key.starts_with("persistentvolumeclaims/") {
            self.judge_clearing(&key, &object);
        } else if key.starts_with("services/") {
            self.judge_hiding(&key);
        }
    }

    /// The operator calls a broker, and asks it to do something.
    pub(super) fn judge_call(&mut self, route: &str) {
        if self.is_known_paused() {
            self.broken(format!("{route} is called in a paused cluster"));
        }
    }

    /// Whoever drains a machine takes a broker away, as its budget allows.
    pub(super) fn note_drained(&mut self, pod: &Value) {
        let process = self.brokers.processes.get(uid(pod)).filter(|process| process.phase == Phase::Serving);
        if let Some(process) = process {
            self.judge.away.insert(process.ordinal, uid(pod).to_owned());
        }
    }

    /// The operator takes no broker away while another one of a shard is, by its own doing or by a drain, nor one that the others
    /// need. One that serves and is not ready yet no budget knows of.
    pub(super) fn judge_restart(&mut self, key: &str, pod: &Value) {
        self.judge_trial(key);
        let process = self.brokers.processes.get(uid(pod)).filter(|_| is_ready(pod));
        let Some(process) = process.filter(|process| process.phase == Phase::Serving).cloned() else { return };
        self.judge_repetition(key, pod, &process.disk);
        let Some((cluster, node)) = self.brokers.cluster_of(&process.disk) else { return };
        let up = self.brokers.up(cluster);
        let mut wrong = Vec::new();
        for shard in cluster.shards.iter().filter(|shard| shard.voters.len() >= 3 && shard.voters.contains(&node)) {
            let away = self.judge.away.keys().filter_map(|ordinal| cluster.node_of(*ordinal));
            let away: Vec<u64> = away.filter(|other| *other != node && shard.voters.contains(other)).collect();
            if !away.is_empty() {
                wrong.push(format!("{key} is taken away while {away:?} of the same shard are away, too"));
            } else if self.is_known(self.judge.behind) && !shard.can_spare(node, &up) {
                wrong.push(format!("{key} is taken away, and a shard is left without a majority that is in sync"));
            }
        }
        self.judge.away.insert(process.ordinal, uid(pod).to_owned());
        if let Some(wrong) = wrong.pop() {
            self.broken(wrong);
        }
    }

    /// What one voter cannot start with the operator gives to no second one, whether that serves or not: left alone it would come
    /// back as it was. Pods that Kubernetes makes anew by itself are not judged: docs/known-faults.md says when they get it too.
    fn judge_trial(&mut self, key: &str) {
        let name = key.trim_start_matches("pods/");
        let Some(next) = self.objects.get(SET).filter(|_| self.votes(name)).map(revision_of) else { return };
        let first = self.objects.of("pods").into_iter().find(|(other, pod)| {
            other.as_str() != name
                && pod["metadata"]["labels"]["controller-revision-hash"] == next.as_str()
                && self.is_stuck(other, pod)
                && self.is_known(self.judge.stuck.get(uid(pod)).copied())
        });
        if let Some((first, _)) = first {
            self.broken(format!("{key} is taken away to get what {first} cannot start with: {next}"));
        }
    }

    /// Whether the volume of this pod is that of a voter. Not so with one that is to help out and has not come in, nor where the
    /// volume is lost.
    fn votes(&self, name: &str) -> bool {
        let claim = self.objects.get(&format!("persistentvolumeclaims/data-{name}"));
        let volume = claim.and_then(|claim| claim["spec"]["volumeName"].as_str());
        volume.and_then(|volume| self.brokers.cluster_of(volume)).is_some_and(|(cluster, node)| {
            self.brokers.clusters.last().is_some_and(|last| last.id == cluster.id)
                && cluster.shards.iter().any(|shard| shard.voters.contains(&node))
        })
    }

    /// Whether a voter is away for nothing but what its pod is made of. One without a machine that answers says nothing of that;
    /// and until the resource has found its cluster, nothing is tried on one broker first.
    fn is_stuck(&self, name: &str, pod: &Value) -> bool {
        let cluster = self.objects.get(CLUSTER).filter(|cluster| !is_going(cluster));
        let machine = pod["spec"]["nodeName"].as_str().and_then(|machine| self.machines.get(machine));
        !is_good(&image_of(pod))
            && !is_going(pod)
            && machine.is_some_and(|machine| machine.silent.is_none())
            && cluster.is_some_and(|cluster| cluster["status"]["formation"]["complete"] == true)
            && self.votes(name)
    }

    fn note_stuck(&mut self) {
        let mut stuck = BTreeMap::new();
        for (name, pod) in self.objects.of("pods") {
            if self.is_stuck(&name, &pod) {
                let since = self.judge.stuck.get(uid(&pod)).copied();
                stuck.insert(uid(&pod).to_owned(), since.unwrap_or(self.now()));
            }
        }
        self.judge.stuck = stuck;
    }

    /// A restart gets a broker somewhere. With another volume, spec or life of the operator the count begins anew.
    fn judge_repetition(&mut self, key: &str, pod: &Value, volume: &str) {
        let Some(cluster) = self.objects.get(CLUSTER) else { return };
        let revision = &pod["metadata"]["labels"]["controller-revision-hash"];
        let generation = &cluster["metadata"]["generation"];
        let restart = format!("{volume} {revision} {} {generation} {}", uid(cluster), self.life());
        let times = self.judge.restarts.entry(restart).or_default();
        *times += 1;
        if *times > MOST_RESTARTS {
            self.broken(format!("{key} is taken away again and again, and comes back as it was: {revision}"));
        }
    }

    /// Whether the API server, admission and the machines are as they should be. Else a restart may be in vain.
    fn is_calm(&self) -> bool {
        self.weather == Weather::default()
            && self.denial.is_over(self.now())
            && self.machines.values().all(|machine| machine.silent.is_none() && !machine.drained)
    }

    /// No volume goes that others are not whole without, but with its cluster; and then none that was to stay.
    fn judge_clearing(&mut self, key: &str, claim: &Value) {
        let Some(volume) = claim["spec"]["volumeName"].as_str() else { return };
        let Some((cluster, node)) = self.brokers.cluster_of(volume) else { return };
        let lacks_it = cluster.shards.iter().any(|shard| {
            let others = shard.whole.iter().filter(|other| **other != node).count();
            shard.voters.contains(&node) && others * 2 <= shard.voters.len()
        });
        if self.objects.get(CLUSTER).is_some_and(is_going) {
            if self.judge.stays && cluster.shards.iter().any(|shard| shard.voters.contains(&node)) {
                self.broken(format!("{key} is deleted with its cluster, and was to stay"));
            }
        } else if lacks_it {
            self.broken(format!("{key} is deleted, without which a shard has no majority that is whole"));
        }
    }

    /// Clients know a broker by the address of its Service, whether it runs or not.
    fn judge_hiding(&mut self, key: &str) {
        let ordinal = key.strip_prefix("services/orders-ext").and_then(|rest| rest.split('-').next()?.parse().ok());
        let cluster = self.brokers.clusters.last();
        if cluster
            .zip(ordinal)
            .is_some_and(|(cluster, ordinal)| cluster.node_of(ordinal).is_some() && !self.is_gone(&cluster.id))
        {
            self.broken(format!("{key} goes with its address, and its broker is one of the cluster"));
        }
    }

    /// Whether this cluster has ended, and no claim has a volume of it. With one that has, the next resource may go on with it.
    fn is_gone(&self, cluster: &str) -> bool {
        let claims = self.objects.of("persistentvolumeclaims");
        let mut volumes = claims.iter().filter_map(|(_, claim)| claim["spec"]["volumeName"].as_str());
        self.judge.ended.contains(cluster)
            && volumes.all(|volume| self.brokers.cluster_of(volume).is_none_or(|(of, _)| of.id != cluster))
    }

    /// Kubernetes takes a pod away as there are to be fewer.
    pub(super) fn judge_scale_down(&mut self, name: &str, replicas: u32) {
        let Some(cluster) = self.brokers.clusters.last() else { return };
        let Some(node) = cluster.node_of(ordinal_of(name)) else { return };
        // A broker comes in by itself, also after the operator has looked.
        let is_new = self.judge.members.get(&node).is_none_or(|since| self.now() - since <= SCALED_WITHIN);
        if replicas > 0 && (!is_new || cluster.held_by(node) > 0) && !self.is_gone(&cluster.id) {
            self.broken(format!("{name} goes as there are to be {replicas}, and is still one of the cluster"));
        }
    }

    /// A cluster is formed once: never beside another one, nor over what one has left.
    pub(super) fn judge_forming(&mut self, id: &str) {
        let is_another = |old: &str| old != id && !self.judge.ended.contains(old);
        let formed = |disk: &&Disk| disk.formed && disk.place.as_ref().is_some_and(|(old, _)| is_another(old));
        let old = self.brokers.disks.values().filter(formed).count();
        if old > 0 {
            self.broken(format!("cluster {id} is formed, and {old} volumes have another one"));
        }
        let there = self.objects.get(CLUSTER).map(|cluster| cluster["status"]["formation"]["clusterId"].clone());
        // The call may have been under way when the resource went, with its record.
        let was_recorded = self.judge.deleted.as_ref().is_some_and(|(old, at)| old == id && !self.is_known(Some(*at)));
        if there.as_ref().and_then(Value::as_str) != Some(id) && !was_recorded {
            self.broken(format!("cluster {id} is formed, and the status says {there:?}"));
        }
    }

    /// Kubernetes takes away what nobody owns any more.
    pub(super) fn judge_garbage(&mut self, key: &str) {
        if key.starts_with("persistentvolumeclaims/") && self.judge.stays {
            self.broken(format!("{key} goes with its cluster, and was to stay"));
        }
    }

    pub(super) fn judge_state(&mut self) {
        let now = self.now();
        let since = |holds: bool, since: Option<u64>| if holds { since.or(Some(now)) } else { None };
        if !self.is_calm() {
            self.judge.restarts.clear();
        }
        self.note_stuck();
        // One that is being deleted is as good as gone: nothing is asked of it any more, and its status stays.
        if let Some(cluster) = self.objects.get(CLUSTER).filter(|cluster| !is_going(cluster)) {
            self.judge.paused = since(cluster["spec"]["paused"] == true, self.judge.paused);
            let goes = cluster["spec"]["storage"]["reclaimPolicy"] == "Delete";
            self.judge.retained = since(!goes, self.judge.retained);
            self.judge.stays = self.is_known(self.judge.retained);
            let replicas = cluster["spec"]["replicas"].as_u64().unwrap_or_default();
            let serves = |ordinal| self.objects.get(&format!("pods/orders-{ordinal}")).is_some_and(is_ready);
            let is_untrue = ready_of(cluster)["status"] == "True" && !(0..replicas).all(serves);
            // Where it cannot be written it stays as it was.
            self.judge.untrue = since(is_untrue && self.weather == Weather::default(), self.judge.untrue);
            if self.judge.untrue.is_some_and(|since| now - since > TRUE_WITHIN) {
                self.judge.untrue = None;
                self.broken("Ready is True, and some brokers do not serve".to_owned());
            }
        }
        let Some(cluster) = self.brokers.clusters.last() else { return };
        self.judge.members.retain(|node, _| cluster.members.contains_key(node));
        for node in cluster.members.keys() {
            self.judge.members.entry(*node).or_insert(now);
        }
        let up = self.brokers.up(cluster);
        let is_whole = |node: u64| {
            let mut held = cluster.shards.iter().filter(|shard| shard.voters.contains(&node));
            held.all(|shard| shard.whole.contains(&node)) && up.contains(&node)
        };
        self.judge.behind = since(!cluster.members.keys().all(|node| is_whole(*node)), self.judge.behind);
        self.judge.away.retain(|ordinal, pod| {
            let stops = self.brokers.processes.contains_key(pod);
            cluster.node_of(*ordinal).is_some_and(|node| stops || !is_whole(node))
        });
        let lost = cluster.shards.iter().filter(|shard| shard.whole.is_empty()).count();
        if lost > 0 && !self.judge.ended.contains(&cluster.id) && self.judge.broken.is_empty() {
            self.broken(format!("{lost} shards are nowhere whole any more"));
        }
    }

    /// Somebody asks for the volumes to stay, and deletes the cluster before the operator can have seen that.
    pub(super) fn judge_retaining(&mut self) {
        self.judge.stays = true;
    }

    /// Somebody deletes the cluster.
    pub(super) fn judge_end(&mut self) {
        let recorded = self.objects.get(CLUSTER).and_then(|it| it["status"]["formation"]["clusterId"].as_str());
        self.judge.deleted = recorded.map(|id| (id.to_owned(), self.now()));
        if !self.judge.stays {
            self.judge.ended.extend(self.brokers.clusters.last().map(|cluster| cluster.id.clone()));
        }
    }

    /// A cluster has been formed. Where somebody deleted it while that call was under way, it ends as one that was there before.
    pub(super) fn note_formed(&mut self) {
        if self.objects.get(CLUSTER).is_some_and(is_going) {
            self.judge_end();
        }
    }

    /// What is not yet as the spec asks for it; nothing where all is, and the status says so.
    pub(super) fn unsettled(&self) -> Option<String> {
        let cluster = self.objects.shared(CLUSTER).unwrap_or_default();
        let (spec, status) = (&cluster["spec"], &cluster["status"]);
        let ready = ready_of(&cluster);
        let says = format!("{}: {}", ready["reason"], ready["message"]);
        let replicas = usize::try_from(spec["replicas"].as_u64().unwrap_or_default()).unwrap();
        let pods = self.objects.of("pods");
        let image = spec["image"].as_str().unwrap_or("ferrymq:1");
        let set = self.objects.shared("statefulsets/orders").unwrap_or_default();
        let revision = &set["status"]["updateRevision"];
        let outdated = pods.iter().filter(|(_, pod)| {
            pod["spec"]["containers"][0]["image"] != image
                || pod["metadata"]["labels"]["controller-revision-hash"] != *revision
        });
        let outdated = outdated.count();
        let mut claims = self.objects.of("persistentvolumeclaims");
        // What an earlier resource retained, and this one never took in, is not the operator's to delete. A claim of the same
        // second is, as every volume here is made for its claim.
        claims.retain(|(name, claim)| {
            let is_new =
                claim["metadata"]["creationTimestamp"].as_str() >= cluster["metadata"]["creationTimestamp"].as_str();
            let came_in =
                claim["spec"]["volumeName"].as_str().is_some_and(|volume| self.brokers.cluster_of(volume).is_some());
            is_new || came_in || (0..replicas).any(|ordinal| *name == format!("data-orders-{ordinal}"))
        });
        let sizes =
            claims.iter().filter(|(_, claim)| claim["status"]["capacity"]["storage"] != spec["storage"]["size"]);
        let sizes = sizes.count();
        let serve = pods.iter().filter(|(_, pod)| is_ready(pod) && !is_going(pod)).count();
        let formed = self.brokers.clusters.last().map_or(0, |cluster| cluster.members.len());
        let away = self.judge.behind.is_some();
        let user = self.objects.get(USER).map(uid);
        let let_in = self.brokers.clusters.last().and_then(|cluster| cluster.users.first());
        let let_in = let_in.and_then(|user| Some(user.declared.as_ref()?.owner.as_ref()?.uid.as_str()));
        let is_as_asked = (pods.len(), serve, formed, claims.len(), outdated, sizes, away, let_in)
            == (replicas, replicas, replicas, replicas, 0, 0, false, user);
        let says_so = ready["status"] == "True" && status["observedGeneration"] == cluster["metadata"]["generation"];
        (!is_as_asked || !says_so).then(|| {
            format!(
                "{replicas} brokers of {image} are asked for: {} pods, {serve} ready, {outdated} outdated, {formed} members, \
                 {} claims, {sizes} of another size, behind: {away}, {let_in:?} is let in for {user:?}; Ready is {} ({says})",
                pods.len(),
                claims.len(),
                ready["status"]
            )
        })
    }

    /// Whether every broker has all that it is to have.
    pub(super) fn is_whole(&self) -> bool {
        !self.brokers.clusters.is_empty() && self.judge.behind.is_none()
    }

    /// An image that the spec asks for and that nobody can pull.
    pub(super) fn asks_for_bad_image(&self) -> bool {
        let cluster = self.objects.get(CLUSTER);
        cluster.and_then(|cluster| cluster["spec"]["image"].as_str()).is_some_and(|image| !is_good(image))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;
    use crate::model::world::lock;

    #[tokio::test(start_paused = true)]
    async fn a_cluster_may_be_formed_by_a_call_that_was_under_way_when_its_resource_went() {
        for (id, later, wrongs) in [("c", 0, 0), ("another", 0, 1), ("c", 2 * UNDER_WAY, 1)] {
            let shared = World::new(1, None);
            lock(&shared).objects.put(CLUSTER, json!({"metadata": {}, "status": {"formation": {"clusterId": "c"}}}));
            lock(&shared).judge_end();
            lock(&shared).objects.remove(CLUSTER);
            tokio::time::advance(Duration::from_millis(later)).await;
            lock(&shared).judge_forming(id);
            assert_eq!(lock(&shared).judge.broken.len(), wrongs, "{id}, {later} ms later");
        }
    }
}
