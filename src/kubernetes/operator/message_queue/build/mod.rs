//! The objects of a cluster: pure functions, one file per object, in the order in which the pods need them.

mod archives;
mod certificate_secrets;
mod client_service;
mod config_map;
mod default_user_secret;
mod exposed_services;
mod issued_certificate;
mod network_policy;
mod nodes_service;
mod pod;
mod pod_disruption_budget;
mod service_account;
mod stateful_set;
mod token_secret;
mod verification_pod;

use ferrymq_api::Cluster;
use k8s_openapi::{
    api::core::v1::{Secret, ServicePort},
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, ObjectMeta, OwnerReference},
        util::intstr::IntOrString,
    },
};

use crate::{
    error::ReconcileError,
    links::secret_text,
    message_queue::{
        certificates::{Made, Next, client_secret, wanted_clients},
        dereference::Observed,
        plan::Plan,
        scale::led_to_while_stopped,
        trial, widening,
    },
    names,
    objects::{Kind, Object},
};

pub(crate) use archives::archive;
pub(crate) use default_user_secret::{
    AUTHORITIES_KEY, BINDING_TYPE, Binding, SECURE_PORT_KEY, SECURE_URI_KEY, binding_entries,
};
pub(crate) use exposed_services::exposed_services;
pub(crate) use pod_disruption_budget::budget;
pub(crate) use stateful_set::{input, stateful_set};
pub(crate) use verification_pod::{keep_beside_broker, verification_pod};

/// All objects of a cluster.
pub(crate) fn objects(
    cluster: &Cluster,
    plan: &Plan,
    observed: &Observed,
    made: &Made,
) -> Result<Vec<Object>, ReconcileError> {
    let (name, credentials) = (&cluster.name, &observed.credentials);
    let led_to = &plan.as_led_to(cluster);
    let authorities = client_authorities(cluster, plan, observed, made);
    let mut objects = vec![
        // This comes first: writing stops when an object that pods need is refused, but machines are still drained.
        Object::new(
            Kind::PodDisruptionBudget,
            names::pod_disruption_budget(name),
            &pod_disruption_budget::pod_disruption_budget(cluster, observed),
        )?,
        Object::new(Kind::ServiceAccount, names::service_account(name), &service_account::service_account(cluster))?,
        Object::new(
            Kind::Secret,
            names::default_user_secret(name),
            &default_user_secret::default_user_secret(led_to, credentials, authorities.as_deref()),
        )?,
        Object::new(Kind::Secret, names::token_secret(name), &token_secret::token_secret(cluster, credentials))?,
    ];
    objects.extend(certificates(cluster, made)?);
    keep_authority_first(cluster, plan, &mut objects);
    objects.extend([
        Object::new(
            Kind::ConfigMap,
            names::config_map(name),
            &config_map::config_map(cluster, plan, &credentials.token)?,
        )?,
        Object::new(Kind::Service, names::nodes_service(name), &nodes_service::nodes_service(cluster))?,
        Object::new(Kind::Service, names::client_service(name), &client_service::client_service(led_to))?,
    ]);
    let before_exposed = objects.len();
    let brokers = match plan.scale.replicas {
        0 => led_to_while_stopped(&observed.claims),
        brokers => brokers,
    };
    for (name, service) in exposed_services(led_to, brokers) {
        objects.push(Object::new(Kind::Service, name, &service)?);
    }
    if let Some(policy) = &cluster.network_policy {
        let held = widening::held(&led_to.listeners, &objects, observed);
        let let_in = held.as_deref().unwrap_or(led_to.listeners.as_slice());
        let policy = network_policy::network_policy(led_to, let_in, policy, plan.operator_namespace.as_deref());
        // Before the Services of exposed listeners, which wait for it.
        objects.insert(before_exposed, Object::new(Kind::NetworkPolicy, names::network_policy(name), &policy)?);
    }
    objects.push(Object::new(Kind::StatefulSet, names::stateful_set(name), &stateful_set(cluster, plan))?);
    // The trial noted on the StatefulSet refers to the recipe in the ConfigMap. So record a new recipe only after the
    // note is gone. Otherwise, if writing stops between the two, the operator would wait for ever for an abandoned
    // trial.
    if trial::is_under_way(observed) && plan.kept.is_none() {
        objects.sort_by_key(|object| object.kind == Kind::ConfigMap);
    }
    Ok(objects)
}

/// Orders the writes so that clients learn of a new CA after its Secret is written, but before the certificate that it
/// signs. Each reconcile that fails to write that Secret generates another CA, and all would accumulate in `ca.crt`.
/// This does not apply to a CA that signs only later: the time that clients have to start trusting it counts from its
/// creation.
fn keep_authority_first(cluster: &Cluster, plan: &Plan, objects: &mut [Object]) {
    let decided = plan.certificates.clients.as_ref();
    let signs_at_once = decided.is_some_and(|it| it.authority != Next::Keep && it.certificate != Next::Keep);
    let [binding, authority] = [names::default_user_secret(&cluster.name), names::client_authority(&cluster.name)]
        .map(|name| objects.iter().position(|object| object.kind == Kind::Secret && object.name == name));
    if signs_at_once
        && let Some((from, to)) = binding.zip(authority)
        && let Some(between) = objects.get_mut(from..=to)
    {
        between.rotate_left(1);
    }
}

/// Returns the certificate objects. Pods need them to start, because they back the pods' volumes.
fn certificates(cluster: &Cluster, made: &Made) -> Result<Vec<Object>, ReconcileError> {
    let name = &cluster.name;
    let mut objects = Vec::new();
    let mut add =
        |kind, name: String, object: &Secret| Object::new(kind, name, object).map(|object| objects.push(object));
    if let Some(internal) = &made.internal {
        let (authority, certificate) = (names::internal_authority(name), names::internal_certificate(name));
        add(Kind::Secret, authority.clone(), &certificate_secrets::authority(cluster, authority, internal))?;
        let secret = certificate_secrets::certificate(cluster, certificate.clone(), internal);
        add(Kind::Secret, certificate, &secret)?;
    }
    if let Some(clients) = &made.clients {
        let (authority, certificate) = (names::client_authority(name), names::client_certificate(name));
        add(Kind::Secret, authority.clone(), &certificate_secrets::authority(cluster, authority, clients))?;
        let secret = certificate_secrets::certificate(cluster, certificate.clone(), clients);
        add(Kind::Secret, certificate, &secret)?;
    }
    if let Some(certificate) = issued_certificate::issued_certificate(cluster) {
        objects.push(Object::new(Kind::Certificate, names::issued_certificate(name), &certificate)?);
    }
    Ok(objects)
}

/// Returns the CAs that clients should trust, as PEM, or `None` if none is known. Includes the previously published CAs
/// while brokers take their certificate from a different Secret than the spec says, or while a conflict blocks one of
/// its Secrets. Also includes them if a certificate that comes without a CA was signed by them, or is missing or
/// unusable: brokers then keep presenting their current one.
fn client_authorities(cluster: &Cluster, plan: &Plan, observed: &Observed, made: &Made) -> Option<String> {
    let asked = client_secret(cluster);
    let kept = plan.kept.as_ref().and_then(|kept| kept.template.spec.as_ref());
    let pods = observed.pods.values().filter_map(|pod| pod.spec.as_ref()).chain(kept);
    let is_another_shown = pods.flat_map(|pod| pod.volumes.iter().flatten()).any(|volume| {
        volume.name == names::CLIENT_TLS_VOLUME && volume.secret.as_ref().is_some_and(|it| it.secret_name != asked)
    });
    let is_withheld = made.clients.is_none() && wanted_clients(cluster).is_some();
    let named = asked_authorities(observed, made);
    let may_hold = |old: &str| named.is_none() && (!plan.certificates.judged.valid || have_signed(old, observed));
    let binding = observed.secret(&names::default_user_secret(&cluster.name));
    let so_far = binding.and_then(|binding| secret_text(&binding, AUTHORITIES_KEY));
    match (named, so_far.filter(|old| is_another_shown || is_withheld || may_hold(old.as_str()))) {
        (Some(new), Some(old)) if !old.contains(new.trim()) => Some(format!("{}\n{old}", new.trim())),
        (new, old) => old.or_else(|| new.map(str::to_owned)),
    }
}

/// Whether one of `authorities` (PEM) issued the externally provided certificate or one of its intermediates.
fn have_signed(authorities: &str, observed: &Observed) -> bool {
    let given = observed.given_certificate.as_ref().and_then(|it| secret_text(it, ferrymq_tls::CERTIFICATE_FILE));
    let chain = ferrymq_tls::certificates(given.unwrap_or_default().as_bytes());
    let authorities = ferrymq_tls::certificates(authorities.as_bytes());
    chain.iter().any(|(signed, _)| authorities.iter().any(|(authority, _)| signed.is_from(authority)))
}

/// Returns the CAs of the certificate that the spec asks for.
fn asked_authorities<'a>(observed: &'a Observed, made: &'a Made) -> Option<&'a str> {
    let given = || observed.given_certificate.as_ref()?.data.as_ref()?.get(ferrymq_tls::CA_FILE);
    let given = || std::str::from_utf8(&given()?.0).ok().filter(|text| !text.trim().is_empty());
    made.clients.as_ref().map(|clients| clients.trusted.as_str()).or_else(given)
}

/// Name, labels and owner of an object of a cluster.
fn object_meta(cluster: &Cluster, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(cluster.namespace.clone()),
        labels: Some(names::labels(cluster)),
        owner_references: Some(vec![owner(cluster)]),
        ..ObjectMeta::default()
    }
}

/// Returns the owner reference that has an object deleted along with its cluster.
pub(crate) fn owner(cluster: &Cluster) -> OwnerReference {
    OwnerReference {
        api_version: format!("{}/{}", ferrymq_api::GROUP, ferrymq_api::VERSION),
        kind: "MessageQueue".to_owned(),
        name: cluster.name.clone(),
        uid: cluster.uid.clone(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

/// A Service port that targets the pod's port of the same name.
fn service_port(name: &str, port: u16, protocol: &str) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: i32::from(port),
        target_port: Some(IntOrString::String(name.to_owned())),
        protocol: Some("TCP".to_owned()),
        app_protocol: Some(protocol.to_owned()),
        ..ServicePort::default()
    }
}

/// Selects the brokers' pods.
fn selector(cluster: &Cluster) -> LabelSelector {
    LabelSelector { match_labels: Some(names::selector(&cluster.name)), ..LabelSelector::default() }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use ferrymq_tls::{Authority, Usage};
    use serde_json::json;

    use super::*;
    use crate::{
        fixture::{cluster, plan, rolling},
        message_queue::certificates::make,
    };

    #[test]
    fn clients_trust_the_authority_of_before_while_a_broker_shows_its_certificate() {
        let given =
            |name: &str| cluster(&format!("{{storage: {{size: 1Gi}}, tls: {{mode: Secret, secretName: {name}}}}}"));
        let mut observed = rolling(["new"; 3]);
        let mut trusted = |asked: &str, shown: &str| {
            for running in observed.pods.values_mut() {
                running.spec = pod::template(&given(shown), "ferrymq:1", None).spec;
            }
            let data = json!({"ca.crt": k8s_openapi::ByteString(asked.as_bytes().to_vec())});
            observed.given_certificate = serde_json::from_value(json!({"metadata": {}, "data": data})).unwrap();
            let (cluster, name) = (given(asked), names::default_user_secret("orders"));
            let plan = plan(&cluster);
            let made = make(&cluster, &observed, &plan.certificates, SystemTime::now()).unwrap();
            let all = objects(&cluster, &plan, &observed, &made).unwrap();
            let binding = all.into_iter().find(|object| object.name == name).unwrap();
            observed.objects.insert((Kind::Secret, name.clone()), serde_json::from_value(binding.value).unwrap());
            secret_text(&observed.secret(&name).unwrap(), AUTHORITIES_KEY).unwrap()
        };
        assert_eq!(trusted("old", "old"), "old");
        assert_eq!(trusted("new", "old"), "new\nold");
        assert_eq!(trusted("new", "old"), "new\nold", "it does not grow");
        assert_eq!(trusted("new", "new"), "new");
    }

    #[test]
    fn clients_trust_the_authority_of_before_until_a_certificate_without_one_can_be_used() {
        let cluster = cluster("{storage: {size: 1Gi}, tls: {mode: Secret, secretName: given}}");
        let (mut plan, mut observed) = (plan(&cluster), Observed::default());
        let made = make(&cluster, &observed, &plan.certificates, SystemTime::now()).unwrap();
        // "old"
        let binding = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {}, "data": {"ca.crt": "b2xk"}});
        let key = (Kind::Secret, names::default_user_secret("orders"));
        observed.objects.insert(key, serde_json::from_value(binding).unwrap());
        assert_eq!(client_authorities(&cluster, &plan, &observed, &made).as_deref(), Some("old"));
        plan.certificates.judged.valid = true;
        assert_eq!(client_authorities(&cluster, &plan, &observed, &made), None);
    }

    #[test]
    fn clients_go_on_trusting_the_authority_of_a_certificate_whose_secret_names_it_no_more() {
        let cluster = cluster("{storage: {size: 1Gi}, tls: {mode: Secret, secretName: given}}");
        let (mut plan, mut observed) = (plan(&cluster), Observed::default());
        let (now, life) = (SystemTime::now(), Duration::from_secs(86_400));
        let made = make(&cluster, &observed, &plan.certificates, now).unwrap();
        plan.certificates.judged.valid = true;
        let secret = |key: &str, text: &str| {
            let data = json!({key: k8s_openapi::ByteString(text.as_bytes().to_vec())});
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {}, "data": data})
        };
        let [old, other] = ["old", "other"].map(|name| Authority::make(name, now, life).unwrap());
        let trusted = old.pem().certificate.as_str();
        let key = (Kind::Secret, names::default_user_secret("orders"));
        observed.objects.insert(key, serde_json::from_value(secret("ca.crt", trusted)).unwrap());
        let hosts = ["mq.shop.example".to_owned()];
        for (signs, wanted) in [(&old, Some(trusted)), (&other, None)] {
            let issued = signs.issue(&hosts, Usage::Server, now, life).unwrap();
            observed.given_certificate = serde_json::from_value(secret("tls.crt", &issued.certificate)).unwrap();
            assert_eq!(client_authorities(&cluster, &plan, &observed, &made).as_deref(), wanted);
        }
    }
}
