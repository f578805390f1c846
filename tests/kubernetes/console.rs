//! The management listener is reached through the Service by users with a tag, and through `kubectl mq console`.

use std::process::Stdio;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::timeout;

use crate::faults;
use crate::plugin::Plugin;
use crate::world::{READY, World, until};

const RESOURCES: &str = "
apiVersion: ferrymq.io/v1alpha1
kind: MessageQueue
metadata: {name: orders}
spec:
  replicas: 1
  storage: {size: 1Gi, reclaimPolicy: Delete}
  listeners:
    - {name: management, protocol: management, port: 15672, expose: {type: NodePort}}
    - {name: amqp, protocol: amqp, port: 5672}
---
apiVersion: ferrymq.io/v1alpha1
kind: User
metadata: {name: watcher}
spec: {cluster: orders, tags: [monitoring]}
---
apiVersion: ferrymq.io/v1alpha1
kind: User
metadata: {name: billing}
spec: {cluster: orders}
";

#[tokio::test]
#[ignore = "needs a Kubernetes: cargo xtask test kubernetes"]
async fn a_tag_opens_the_management_api_and_the_plugin_signs_in() {
    if faults::left_out("the console at the port of a machine") {
        return;
    }
    let world = World::new("console").await;
    world.apply(RESOURCES);
    for resource in ["mq/orders", "mqu/watcher", "mqu/billing"] {
        world.wait_ready(resource, READY);
    }
    let service = until("the listener to have an address", READY, async || {
        world.cluster().await.status?.endpoints.into_iter().find(|it| it.protocol == "http")?.external
    })
    .await;
    for (user, status) in [("watcher", "HTTP/1.1 200"), ("billing", "HTTP/1.1 401")] {
        let header = authorization(&world, user).await;
        let head = until("the Service to answer", READY, async || get(&service, "/api/whoami", &header).await).await;
        assert!(head.starts_with(status), "{user}: {head}");
    }

    let plugin = Plugin::new(&world);
    let mut command = Command::from(plugin.command(&["console", "orders", "--no-browser"]));
    let mut child = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("kubectl is in the path");
    let mut lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
    let link =
        timeout(READY, lines.next_line()).await.expect("it prints in time").ok().flatten().expect("it prints a link");
    let (address, path) = link.trim_start_matches("http://").split_once('/').expect("the link has a path");
    let head = get(address, &format!("/{path}"), "").await.expect("the port is forwarded");
    let cookie = head.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next());
    let cookie = cookie.unwrap_or_else(|| panic!("the link sets no cookie: {head}"));
    for (header, is_shown) in [(format!("Cookie: {cookie}\r\n"), true), (String::new(), false)] {
        let head = get(address, "/", &header).await.expect("the port is forwarded");
        assert_eq!(head.starts_with("HTTP/1.1 200"), is_shown, "{head}");
    }
}

/// Returns the header line with the credentials in a user's Secret.
async fn authorization(world: &World, user: &str) -> String {
    let secret = world.api::<Secret>().get(&format!("orders-user-{user}")).await.expect("the user has a Secret");
    let data = secret.data.unwrap_or_default();
    assert_eq!(data["port"].0, b"5672", "clients are sent to the AMQP listener, which is not the first");
    let credentials = format!("{user}:{}", String::from_utf8_lossy(&data["password"].0));
    // A `ByteString` is serialized as base64.
    let encoded = serde_json::json!(ByteString(credentials.into_bytes()));
    format!("Authorization: Basic {}\r\n", encoded.as_str().expect("it is text"))
}

/// Returns the status line and the headers of the response, or `None` if there is none.
async fn get(address: &str, path: &str, headers: &str) -> Option<String> {
    let exchange = async {
        let mut socket = BufReader::new(TcpStream::connect(address).await.ok()?);
        let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\n{headers}\r\n");
        socket.write_all(request.as_bytes()).await.ok()?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            socket.read_line(&mut head).await.ok().filter(|bytes| *bytes > 0)?;
        }
        Some(head)
    };
    timeout(READY / 4, exchange).await.ok()?
}
