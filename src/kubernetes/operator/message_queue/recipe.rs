//! The recipe records the last decided pod template. It is stored beside the brokers' configuration in their ConfigMap,
//! so that it survives whatever happens to the StatefulSet. A recreated pod stays the same until a new recipe is
//! decided.
//!
//! A user who may write ConfigMaps is not necessarily allowed to create pods, which can mount any Secret in the
//! namespace. So a recipe is trusted only if it is signed with the cluster's token.

use aws_lc_rs::{constant_time::verify_slices_are_equal, hmac};
use ferrymq_api::{Cluster, ListenerPort, ListenerProtocol};
use k8s_openapi::api::core::v1::{ContainerPort, Pod, PodSpec, PodTemplateSpec};
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use crate::{
    message_queue::{
        access::{self, narrowed},
        build::input,
        dereference::Observed,
        trial::{self, Refused, Served, Trial},
    },
    names::{self, CONFIG_ANNOTATION, INPUT_ANNOTATION, OWN_PORTS},
    objects::{Kind, controller},
    plain,
};

/// The ConfigMap entry that holds the recipe.
pub(crate) const RECIPE_FILE: &str = "pods.json";

/// The entry that proves that the operator wrote the recipe.
pub(crate) const PROOF_FILE: &str = "pods.json.hmac";

/// What pods are made of.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Recipe {
    /// The fingerprint of the spec that it was built from.
    pub(crate) mark: String,
    /// The pods.
    pub(crate) template: PodTemplateSpec,
    /// The brokers' configuration file, if known.
    pub(crate) configuration: Option<String>,
    /// The configuration file for brokers that read it from the ConfigMap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) shared: Option<String>,
    /// The listeners that clients are routed to.
    pub(crate) listeners: Vec<ListenerPort>,
    /// The previous recipe, kept until a broker serves with this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) served: Option<Served>,
    /// The latest refusal to create this recipe's first pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) refused: Option<Refused>,
    /// The last image that pods used while the spec named none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unnamed_image: Option<String>,
}

impl Recipe {
    /// Returns the last decided recipe. If somebody deleted or changed the record, falls back to the remembered recipe,
    /// then to the StatefulSet. An unwritable record may be a stale copy and would stay stale, so the remembered recipe
    /// takes precedence over it, and neither counts unless it matches the StatefulSet.
    pub(crate) fn read(cluster: &Cluster, observed: &Observed) -> Option<Self> {
        let (kept, lost) = (Self::kept(&cluster.name, observed), observed.lost_recipe.clone());
        let live = Self::of_stateful_set(cluster, observed);
        if can_be_recorded(&cluster.name, &cluster.uid, observed) {
            return kept.or(lost).map(|it| it.taken_back(cluster, live.as_ref(), observed).unwrap_or(it)).or(live);
        }
        let tries = trial::is_under_way(observed);
        lost.into_iter().chain(kept).find(|it| live.as_ref().is_none_or(|live| it.knows_of(live, tries))).or(live)
    }

    /// Returns the previous recipe if the spec no longer asks for this one and it never reached the StatefulSet. It may
    /// have been refused. Kept until the next change may begin, it would keep being refused and block all later steps.
    fn taken_back(&self, cluster: &Cluster, live: Option<&Self>, observed: &Observed) -> Option<Self> {
        let (Served { mark, template }, live) = (self.served.as_ref()?, live?);
        let is_unwritten = *mark == live.mark && image(template) == live.image() && !trial::is_under_way(observed);
        (is_unwritten && self.mark != input(cluster)).then(|| Self {
            mark: mark.clone(),
            template: template.clone(),
            configuration: carried(template).or(self.shared.as_ref()).cloned(),
            served: None,
            refused: None,
            ..self.clone()
        })
    }

    /// Whether `other` matches this recipe or, during a trial (`tries`), the previous one.
    fn knows_of(&self, other: &Self, tries: bool) -> bool {
        let is_it = |mark: &str, template: &PodTemplateSpec| mark == other.mark && image(template) == other.image();
        is_it(&self.mark, &self.template)
            || (tries && self.served.as_ref().is_some_and(|it| is_it(&it.mark, &it.template)))
    }

    /// Returns the recipe in the ConfigMap, if the operator wrote it.
    pub(crate) fn kept(cluster: &str, observed: &Observed) -> Option<Self> {
        let object = observed.objects.get(&(Kind::ConfigMap, names::config_map(cluster)))?;
        let entry = |name| object.data.get("data")?.get(name)?.as_str();
        let (text, given) = (entry(RECIPE_FILE)?, entry(PROOF_FILE)?);
        let proof = proof(&observed.credentials.token, text);
        verify_slices_are_equal(proof.as_bytes(), given.as_bytes()).ok()?;
        plain::from_text(text)
    }

    /// Derives a recipe from the StatefulSet, which only those who may create pods can write.
    fn of_stateful_set(cluster: &Cluster, observed: &Observed) -> Option<Self> {
        let set = observed.stateful_set.as_ref()?;
        let template = set.spec.as_ref()?.template.clone();
        Some(Self {
            mark: set.annotations().get(INPUT_ANNOTATION)?.clone(),
            listeners: of_ports(cluster, &template, observed),
            configuration: carried(&template).cloned(),
            template,
            shared: None,
            served: None,
            refused: None,
            unnamed_image: None,
        })
    }

    /// The image of the brokers.
    pub(crate) fn image(&self) -> Option<&str> {
        image(&self.template)
    }
}

/// Whether the recipe can be stored in the ConfigMap. One that the cluster does not own is never written.
pub(crate) fn can_be_recorded(cluster: &str, uid: &str, observed: &Observed) -> bool {
    let there = observed.objects.get(&(Kind::ConfigMap, names::config_map(cluster)));
    there.is_none_or(|there| controller(there).is_some_and(|owner| owner.uid == uid))
}

/// Signs `text` with the cluster's token: HMAC-SHA-256, in hexadecimal.
pub(crate) fn proof(token: &str, text: &str) -> String {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, token.as_bytes()), text.as_bytes());
    tag.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the broker image in `template`.
pub(crate) fn image(template: &PodTemplateSpec) -> Option<&str> {
    image_in(template.spec.as_ref()?)
}

/// The image of the broker in such a pod.
pub(crate) fn image_in(pod: &PodSpec) -> Option<&str> {
    pod.containers.iter().find(|container| container.name == "broker")?.image.as_deref()
}

/// Returns the configuration file embedded in `template`, if any. Brokers of earlier versions read it from the
/// ConfigMap.
pub(crate) fn carried(template: &PodTemplateSpec) -> Option<&String> {
    template.metadata.as_ref()?.annotations.as_ref()?.get(CONFIG_ANNOTATION)
}

/// Returns the configuration file for brokers that read it from the ConfigMap: the one that they started with, while
/// any of them exists or may be recreated.
pub(crate) fn shared(before: Option<&Recipe>, trial: Option<&Trial>, observed: &Observed) -> Option<String> {
    let before = before?;
    let is_read = observed.pods.values().any(|pod| !pod.annotations().contains_key(CONFIG_ANNOTATION))
        || trial.is_some_and(|trial| carried(&trial.served.template).is_none());
    let file = if carried(&before.template).is_none() { &before.configuration } else { &before.shared };
    file.clone().filter(|_| is_read)
}

/// Derives listeners from the ports of `template`. The Service says what they speak. Access rules come from the
/// spec's listener of the same name, or else its first one.
fn of_ports(cluster: &Cluster, template: &PodTemplateSpec, observed: &Observed) -> Vec<ListenerPort> {
    let service = observed.objects.get(&(Kind::Service, names::client_service(&cluster.name)));
    let led_to = service.and_then(|service| service.data.pointer("/spec/ports")?.as_array());
    let scheme = |name: &str| {
        let mut ports = led_to.into_iter().flatten();
        ports.find(|port| port["name"] == name).and_then(|port| port["appProtocol"].as_str())
    };
    let containers = template.spec.iter().flat_map(|spec| &spec.containers).filter(|it| it.name == "broker");
    let ports = containers.flat_map(|container| container.ports.iter().flatten());
    let listener = |port: &ContainerPort| {
        let name = port.name.as_deref().filter(|name| !OWN_PORTS.contains(name))?;
        let same = cluster.listeners.iter().find(|listener| listener.name == name);
        let mut listener = same.or_else(|| cluster.listeners.first())?.clone();
        listener.name = name.to_owned();
        listener.port = u16::try_from(port.container_port).ok()?;
        let is_http = same.is_some_and(|same| same.protocol != ListenerProtocol::Amqp);
        listener.set_scheme(scheme(name).unwrap_or(if is_http { "http" } else { "amqp" }));
        if same.is_none() {
            listener.exposure = None;
        }
        Some(listener)
    };
    ports.filter_map(listener).collect()
}

/// Returns the listeners that clients are routed to. Until brokers may be restarted, these are the ones that they run.
/// After that, they are the spec's, plus old ones while any broker runs them. If two conflict, the new one wins as soon
/// as a ready broker runs it.
pub(crate) fn listeners(cluster: &Cluster, before: Option<&Recipe>, observed: &Observed) -> Vec<ListenerPort> {
    let Some(before) = before else { return cluster.listeners.clone() };
    let running = observed.pods.values().filter_map(|pod| pod.annotations().get(CONFIG_ANNOTATION));
    // Pods may be recreated from the previous recipe.
    let files: Vec<&String> = running.chain(before.served.as_ref().and_then(|it| carried(&it.template))).collect();
    let mut led = old_and_new(cluster, before, observed);
    let is_recorded = can_be_recorded(&cluster.name, &cluster.uid, observed);
    for listener in &mut led {
        // Services and the NetworkPolicy match ports by name, whatever the protocol.
        let is_plain = files.iter().any(|file| access::speaks_tls(file, &listener.name) == Some(false));
        if listener.tls && is_plain {
            let old = before.listeners.iter().find(|old| old.name == listener.name);
            match old.map(|old| access::meanwhile(old, listener, true)) {
                Some(held) => (listener.exposure, listener.from) = (held.exposure, held.from),
                None => listener.exposure = None,
            }
        }
        // The spec may have narrowed access since the record was written.
        if !is_recorded {
            match cluster.listeners.iter().find(|asked| asked.name == listener.name) {
                None => access::open_no_wider(cluster, listener, observed),
                // Its Services are not frozen, because the same edit may restrict them.
                Some(asked) if asked.tls && (is_plain || !listener.tls) => access::let_no_more_in(listener, observed),
                Some(_) => {}
            }
        }
    }
    led
}

/// Selects which of the previous listeners and the spec's listeners to route to.
fn old_and_new(cluster: &Cluster, before: &Recipe, observed: &Observed) -> Vec<ListenerPort> {
    let is_same = |one: &ListenerPort, other: &ListenerPort| {
        (&one.name, one.protocol, one.port, one.tls) == (&other.name, other.protocol, other.port, other.tls)
    };
    // Access rules and exposure follow the current spec, because they need no restart.
    let of_spec = |old: &ListenerPort| {
        cluster.listeners.iter().find(|new| is_same(new, old)).cloned().unwrap_or_else(|| narrowed(cluster, old))
    };
    if before.mark != input(cluster) {
        return before.listeners.iter().map(of_spec).collect();
    }
    let left = before.listeners.iter().filter(|old| {
        let is_gone = !cluster.listeners.iter().any(|new| is_same(new, old));
        is_gone && observed.pods.values().any(|pod| has(pod, old))
    });
    let left: Vec<&ListenerPort> = left.collect();
    let is_there = |new: &ListenerPort| {
        let ready = observed.pods.iter().filter(|(ordinal, _)| observed.serves(**ordinal));
        ready.into_iter().any(|(_, pod)| has(pod, new))
    };
    let in_the_way = |one: &ListenerPort, other: &ListenerPort| one.name == other.name || one.port == other.port;
    let mut led = cluster.listeners.clone();
    led.retain(|new| !left.iter().any(|old| in_the_way(old, new)) || is_there(new));
    for old in left {
        if !led.iter().any(|new| in_the_way(old, new)) {
            led.push(narrowed(cluster, old));
        }
    }
    led
}

/// Whether the broker of a pod has a listener.
fn has(pod: &Pod, listener: &ListenerPort) -> bool {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let mut ports = containers.flat_map(|container| container.ports.iter().flatten());
    let tls = pod.annotations().get(CONFIG_ANNOTATION).and_then(|file| access::speaks_tls(file, &listener.name));
    ports.any(|port| port.name.as_ref() == Some(&listener.name) && port.container_port == i32::from(listener.port))
        && tls.is_none_or(|tls| tls == listener.tls)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fixture::{cluster, rolling};

    const BEFORE: &str = "{storage: {size: 1Gi}, listeners: [{name: amqp, protocol: amqp, port: 5672}]}";

    /// Three brokers that serve, with these listeners each.
    fn with_listeners(listeners: [&[(&str, u16)]; 3]) -> Observed {
        let mut observed = rolling(["new", "new", "new"]);
        for (pod, listeners) in observed.pods.values_mut().zip(listeners) {
            let ports: Vec<_> =
                listeners.iter().map(|(name, port)| json!({"name": name, "containerPort": port})).collect();
            pod.spec = serde_json::from_value(json!({"containers": [{"name": "broker", "ports": ports}]})).unwrap();
        }
        observed
    }

    /// What clients are led to while restarts go on from `BEFORE` to this spec, or, where they wait, before.
    fn led(spec: &str, waits: bool, observed: &Observed) -> Vec<(String, u16)> {
        let (before, cluster) = (cluster(BEFORE), cluster(spec));
        let mark = input(if waits { &before } else { &cluster });
        let recipe = Recipe { mark, ..recipe_of(&before) };
        let led = super::listeners(&cluster, Some(&recipe), observed);
        led.into_iter().map(|listener| (listener.name, listener.port)).collect()
    }

    #[test]
    fn clients_are_led_to_what_a_broker_has_until_none_has_it() {
        let secured =
            "{storage: {size: 1Gi}, tls: {}, listeners: [{name: amqps, protocol: amqp, port: 5671, tls: true}]}";
        let (old, new): (&[_], &[_]) = (&[("amqp", 5672)], &[("amqps", 5671)]);
        let (amqp, amqps) = (("amqp".to_owned(), 5672), ("amqps".to_owned(), 5671));
        assert_eq!(led(secured, true, &with_listeners([old, old, old])), std::slice::from_ref(&amqp));
        assert_eq!(led(secured, false, &with_listeners([old, old, new])), [amqps.clone(), amqp]);
        assert_eq!(led(secured, false, &with_listeners([new, new, new])), [amqps]);
    }

    #[test]
    fn one_that_takes_the_place_of_another_is_led_to_when_a_broker_has_it() {
        let renamed = "{storage: {size: 1Gi}, listeners: [{name: clients, protocol: amqp, port: 5672}]}";
        let (old, new): (&[_], &[_]) = (&[("amqp", 5672)], &[("clients", 5672)]);
        let names = |pods| led(renamed, false, &with_listeners(pods)).into_iter().map(|(name, _)| name);
        assert_eq!(names([old, old, old]).collect::<Vec<_>>(), ["amqp"]);
        assert_eq!(names([old, old, new]).collect::<Vec<_>>(), ["clients"]);
    }

    #[test]
    fn the_port_of_a_sidecar_is_no_listener() {
        let containers = json!([
            {"name": "proxy", "ports": [{"name": "proxy", "containerPort": 15_000}]},
            {"name": "broker", "ports": [{"name": "amqp", "containerPort": 5672}]},
        ]);
        let template = serde_json::from_value(json!({"spec": {"containers": containers}})).unwrap();
        let led = of_ports(&cluster(BEFORE), &template, &Observed::default());
        assert_eq!(led.iter().map(|listener| listener.port).collect::<Vec<_>>(), [5672]);
    }

    #[test]
    fn who_may_come_is_as_the_spec_says_now() {
        let closed = "{storage: {size: 1Gi}, image: 'ferrymq:2', listeners: \
                      [{name: amqp, protocol: amqp, port: 5672, from: [{podSelector: {}}]}]}";
        let (before, cluster) = (cluster(BEFORE), cluster(closed));
        let recipe = recipe_of(&before);
        assert_eq!(super::listeners(&cluster, Some(&recipe), &Observed::default()), cluster.listeners);
    }

    #[test]
    fn what_is_exposed_no_more_is_closed_though_brokers_have_the_old_port() {
        let with = |rest: &str| {
            cluster(&format!("{{storage: {{size: 1Gi}}, listeners: [{{name: amqp, protocol: amqp, {rest}}}]}}"))
        };
        let before = with("port: 5672, expose: {type: LoadBalancer, eachBroker: true}");
        let old: &[_] = &[("amqp", 5672)];
        for (rest, each_broker) in [("port: 5673", None), ("port: 5673, expose: {type: LoadBalancer}", Some(false))] {
            let cluster = with(rest);
            for mark in [input(&before), input(&cluster)] {
                let recipe = Recipe { mark, ..recipe_of(&before) };
                let led = super::listeners(&cluster, Some(&recipe), &with_listeners([old, old, old])).remove(0);
                assert_eq!((led.port, led.exposure.map(|exposure| exposure.each_broker)), (5672, each_broker));
            }
        }
    }

    /// A cluster with certificates whose listener `amqp` is so.
    fn listening(rest: &str) -> Cluster {
        let other = "{name: other, protocol: amqp, port: 5680, tls: true}";
        cluster(&format!(
            "{{storage: {{size: 1Gi}}, tls: {{}}, listeners: [{{name: amqp, protocol: amqp, {rest}}}, {other}]}}"
        ))
    }

    fn recipe_of(cluster: &Cluster) -> Recipe {
        let (mark, template, listeners) = (input(cluster), PodTemplateSpec::default(), cluster.listeners.clone());
        Recipe {
            mark,
            template,
            configuration: None,
            shared: None,
            listeners,
            served: None,
            refused: None,
            unnamed_image: None,
        }
    }

    #[test]
    fn who_may_come_no_more_is_shut_out_though_brokers_have_the_old_port() {
        let open = "expose: {type: LoadBalancer}";
        let closed = "from: [{podSelector: {}}], expose: {type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.0/8]}";
        for (old, new, tls) in [(open, closed, false), (open, closed, true), (closed, open, true)] {
            let before = recipe_of(&listening(&format!("port: 5672, {old}")));
            let cluster = listening(&format!("port: 5673, tls: {tls}, {new}"));
            let led = super::listeners(&cluster, Some(&before), &Observed::default());
            assert_eq!(led, listening(&format!("port: 5672, {closed}")).listeners);
        }
    }

    #[test]
    fn what_is_exposed_with_tls_is_not_while_a_broker_speaks_none_there() {
        let cluster = listening("port: 5672, tls: true, expose: {type: LoadBalancer}");
        let mut recipe = Recipe { mark: input(&cluster), ..recipe_of(&listening("port: 5672")) };
        let ports: &[_] = &[("amqp", 5672)];
        let mut observed = with_listeners([ports; 3]);
        for restarted in 0..=3 {
            for (ordinal, pod) in &mut observed.pods {
                let tls = (*ordinal < restarted).then_some(names::CLIENT_TLS_DIRECTORY);
                let file = json!({"listeners": [{"name": "amqp", "tls": tls}]});
                pod.annotations_mut().insert(CONFIG_ANNOTATION.to_owned(), file.to_string());
            }
            recipe.listeners = super::listeners(&cluster, Some(&recipe), &observed);
            let led = recipe.listeners.iter().find(|listener| listener.name == "amqp").unwrap();
            assert_eq!((led.tls, led.exposure.is_some()), (restarted > 0, restarted == 3));
        }
    }
}
