//! Opens the console of a cluster through a forwarded port. The link holds a ticket, never the password.

use std::{error::Error, io::Write, net::SocketAddr, process::Stdio, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use ferrymq_api::{Cluster, Exposure, ListenerPort, ListenerProtocol};
use ferrymq_tls::{CA_FILE, Trust};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::{Request, header};
use hyper_rustls::{FixedServerNameResolver, HttpsConnectorBuilder};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde_json::{Value, json};
use tokio::{
    process::Command,
    time::{sleep, timeout},
};

use crate::mq::{PluginError, access::Access, forward::Forward, write};
use crate::{escaped::escaped, told::told};

/// The timeout of the request for a ticket.
const PATIENCE: Duration = Duration::from_secs(20);

/// The size limit of the response, in bytes.
const MOST_BYTES: usize = 16 << 10;

/// The interval at which the pod is checked while its port is forwarded.
const CHECK_EVERY: Duration = Duration::from_secs(10);

/// Prints the link, and forwards the port for as long as the broker's pod exists.
pub(crate) async fn run(
    access: &Access,
    name: &str,
    port: Option<u16>,
    with_browser: bool,
    out: &mut impl Write,
) -> Result<(), PluginError> {
    let failed = |reason: String| PluginError::Console { cluster: name.to_owned(), reason };
    let resource = access.cluster(name).await?;
    let cluster = Cluster::check(&resource).map_err(|invalid| failed(invalid.to_string()))?;
    let listener = management_listener(&cluster).ok_or_else(|| PluginError::NoConsole {
        cluster: name.to_owned(),
        namespace: access.namespace.clone(),
        patch: patch(&cluster, resource.spec.listeners.is_some()).to_string(),
    })?;
    let pod = access.pods(name).await?.iter().find(|pod| serves(pod, listener)).map(ResourceExt::name_any);
    let pod = pod.ok_or_else(|| failed(format!("no ready broker has the listener {} yet", listener.name)))?;
    let forward = Forward::to(access.api::<Pod>(), &pod, listener.port, port).await?;

    let login = format!("{}://{}/login", listener.scheme(), forward.address());
    let (link, note) = match ticket(access, &cluster, listener, forward.address()).await {
        Ok(ticket) => (
            format!("{login}?ticket={ticket}"),
            "The link signs you in as the default user, once and within a minute.".to_owned(),
        ),
        // A certificate that the operator did not issue may have an authority or a name that is not known here.
        Err(error) if listener.tls => {
            (login, format!("Sign in with a password; there is no ticket: {}.", told(&*error)))
        }
        Err(error) => return Err(failed(format!("there is no ticket from {pod}: {}", told(&*error)))),
    };
    write(out, &format!("{link}\n{note} Forwarding to {pod}; Ctrl-C stops.\n"))?;
    if listener.tls {
        write(out, "The browser will warn that the certificate is not for 127.0.0.1.\n")?;
    }
    if with_browser && let Err(error) = open(&link) {
        write(out, &format!("No browser could be started ({error}); open the link yourself.\n"))?;
    }
    // A restarted broker has the same name, so the forwarding outlasts a short absence.
    let mut absences = 0;
    while absences < 3 {
        sleep(CHECK_EVERY).await;
        absences = if matches!(access.api::<Pod>().get_opt(&pod).await, Ok(None)) { absences + 1 } else { 0 };
    }
    Err(failed(format!("pod {pod} is gone")))
}

/// Prefers a listener without TLS: Kubernetes encrypts the forwarded connection, and the browser shows no warning.
fn management_listener(cluster: &Cluster) -> Option<&ListenerPort> {
    cluster.listeners.iter().filter(|it| it.protocol == ListenerProtocol::Management).min_by_key(|it| it.tls)
}

/// Returns the JSON patch that adds a management listener, with TLS if the cluster has it.
fn patch(cluster: &Cluster, lists_listeners: bool) -> Value {
    let entry = |name: &str, protocol: ListenerProtocol, port: u16, tls: bool| json!({"name": name, "protocol": protocol, "port": port, "tls": tls});
    let tls = cluster.tls.is_some();
    let added = entry("management", ListenerProtocol::Management, if tls { 15_671 } else { 15_672 }, tls);
    if lists_listeners {
        return json!([{"op": "add", "path": "/spec/listeners/-", "value": added}]);
    }
    // A list replaces the default listeners, so it must repeat them.
    let usual = cluster.listeners.iter().map(|it| entry(&it.name, it.protocol, it.port, it.tls));
    json!([{"op": "add", "path": "/spec/listeners", "value": usual.chain([added]).collect::<Vec<_>>()}])
}

/// Whether a pod is ready and has the listener. During a rolling restart only some have it.
fn serves(pod: &Pod, listener: &ListenerPort) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let mut ports = pod.spec.iter().flat_map(|spec| &spec.containers).flat_map(|it| it.ports.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
        && ports
            .any(|port| port.name.as_ref() == Some(&listener.name) && port.container_port == i32::from(listener.port))
}

/// Exchanges the default user's password for a ticket, and returns it as it goes into a URL.
async fn ticket(
    access: &Access,
    cluster: &Cluster,
    listener: &ListenerPort,
    address: SocketAddr,
) -> Result<String, Box<dyn Error + Send + Sync>> {
    let secret = |key| access.secret(format!("{}-default-user", cluster.name), key);
    let credentials = BASE64_STANDARD.encode(format!("{}:{}", secret("username").await?, secret("password").await?));
    let request = Request::post(format!("{}://{address}/api/console-tickets", listener.scheme()))
        .header(header::AUTHORIZATION, format!("Basic {credentials}"))
        .body(Empty::<Bytes>::new())?;
    let client = Client::builder(TokioExecutor::new());
    let response = if listener.tls {
        let authorities = secret(CA_FILE).await.map_err(|_| "the default user's Secret gives no ca.crt")?;
        let trust = Trust::new(authorities.as_bytes(), &certified_name(cluster, listener))?;
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(trust.client)
            .https_only()
            .with_server_name_resolver(FixedServerNameResolver::new(trust.name))
            .enable_http1()
            .build();
        client.build(connector).request(request)
    } else {
        client.build_http().request(request)
    };
    let response = timeout(PATIENCE, response)
        .await?
        .map_err(|error| format!("{} (this needs the right to create pods/portforward)", told(&error)))?;
    let status = response.status();
    if !status.is_success() {
        return Err(format!("the broker answers {status}").into());
    }
    let body = timeout(PATIENCE, Limited::new(response.into_body(), MOST_BYTES).collect()).await??;
    let answer: Value = serde_json::from_slice(&body.to_bytes())?;
    Ok(escaped(answer["ticket"].as_str().ok_or("the broker's answer holds none")?))
}

/// Returns a name that the certificate of a listener should have.
fn certified_name(cluster: &Cluster, listener: &ListenerPort) -> String {
    let named = cluster.tls.iter().flat_map(|tls| tls.names.iter().cloned());
    let first = listener.exposure.iter().flat_map(Exposure::hosts).chain(named).next();
    first.map_or_else(|| format!("{}.{}.svc", cluster.name, cluster.namespace), |name| name.replace('*', "console"))
}

/// Starts the desktop's browser, and does not wait for it.
fn open(link: &str) -> std::io::Result<()> {
    let mut command = Command::new(if cfg!(target_os = "macos") { "open" } else { "xdg-open" });
    // Ctrl-C should not close the browser.
    #[cfg(unix)]
    command.process_group(0);
    command.arg(link).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(listeners: &Value) -> Cluster {
        let spec = json!({"storage": {"size": "1Gi"}, "tls": {}, "listeners": listeners});
        Cluster::check(&ferrymq_api::MessageQueue::new("orders", serde_json::from_value(spec).unwrap())).unwrap()
    }

    #[test]
    fn the_suggested_patch_keeps_the_default_listeners() {
        let before = cluster(&Value::Null);
        assert_eq!(management_listener(&before), None);
        let after = cluster(&patch(&before, false)[0]["value"]);
        assert!(after.listeners.starts_with(&before.listeners));
        assert_eq!(management_listener(&after).map(|it| (it.port, it.tls)), Some((15_671, true)));
        assert_eq!(patch(&before, true)[0]["path"], "/spec/listeners/-");
    }

    #[test]
    fn only_a_ready_pod_with_the_listener_is_chosen() {
        let listener = cluster(&Value::Null).listeners.remove(0);
        for (ready, port, is_chosen) in [("True", 5672, true), ("False", 5672, false), ("True", 5673, false)] {
            let spec = json!({"containers": [{"name": "broker", "ports": [{"name": "amqp", "containerPort": port}]}]});
            let pod = json!({"spec": spec, "status": {"conditions": [{"type": "Ready", "status": ready}]}});
            assert_eq!(serves(&serde_json::from_value(pod).unwrap(), &listener), is_chosen);
        }
    }
}
