//! The RabbitMQ that is moved from: one node, of which each test has a virtual host of its own.

use std::{
    env,
    io::{Read, Write},
    net::TcpStream,
    thread,
    time::{Duration, Instant},
};

use lapin::{Channel, Connection, ConnectionProperties};

/// How long anything may take that RabbitMQ is asked for.
const PATIENCE: Duration = Duration::from_secs(60);

/// `guest:guest` in base64.
pub(crate) const GUEST: &str = "Z3Vlc3Q6Z3Vlc3Q=";

/// A virtual host of it.
pub(crate) struct Rabbit {
    pub(crate) virtual_host: &'static str,
}

impl Rabbit {
    /// A new virtual host, empty, of a user who may do everything there.
    pub(crate) fn with(virtual_host: &'static str) -> Self {
        let _ = ask("DELETE", &format!("/api/vhosts/{virtual_host}"), "");
        must("PUT", &format!("/api/vhosts/{virtual_host}"), "{}");
        let all = r#"{"configure":".*","write":".*","read":".*"}"#;
        must("PUT", &format!("/api/permissions/{virtual_host}/guest"), all);
        Self { virtual_host }
    }

    pub(crate) fn uri(&self) -> String {
        let base = env::var("FERRYMQ_RABBITMQ").expect("cargo xtask test import says where RabbitMQ is");
        let (base, _) = base.rsplit_once('/').expect("its address names a virtual host");
        format!("{base}/{}", self.virtual_host)
    }

    pub(crate) async fn channel(&self) -> (Connection, Channel) {
        channel(&self.uri()).await
    }

    /// Keeps its user to some routing keys of `amq.topic`.
    pub(crate) fn confine(&self) {
        let keys = r#"{"exchange":"amq.topic","write":"^a","read":"^b"}"#;
        must("PUT", &format!("/api/topic-permissions/{}/guest", self.virtual_host), keys);
    }

    /// Puts something of its virtual host by the management API, such as `policies` and `cap`.
    pub(crate) fn put(&self, kind: &str, name: &str, body: &serde_json::Value) {
        must("PUT", &format!("/api/{kind}/{}/{name}", self.virtual_host), &body.to_string());
    }

    /// Waits until the totals of its only queue have so many messages.
    pub(crate) fn wait_for_total(&self, messages: u64) {
        let path = format!("/api/queues/{}?disable_stats=true&enable_queue_totals=true", self.virtual_host);
        let began = Instant::now();
        loop {
            let queues: serde_json::Value = serde_json::from_str(&must("GET", &path, "")).unwrap();
            if queues[0]["messages"].as_u64() == Some(messages) {
                return;
            }
            assert!(began.elapsed() < PATIENCE, "waited in vain for {messages} messages: {queues}");
            thread::sleep(Duration::from_millis(100));
        }
    }
}

impl Drop for Rabbit {
    fn drop(&mut self) {
        let _ = ask("DELETE", &format!("/api/vhosts/{}", self.virtual_host), "");
    }
}

/// Where its management API is.
pub(crate) fn management() -> String {
    env::var("FERRYMQ_RABBITMQ_MANAGEMENT").expect("cargo xtask test import says where its management API is")
}

/// A connection to either side, and a channel with confirms.
pub(crate) async fn channel(uri: &str) -> (Connection, Channel) {
    let connection = Connection::connect(uri, ConnectionProperties::default()).await.unwrap();
    let channel = connection.create_channel().await.unwrap();
    channel.confirm_select(Default::default()).await.unwrap();
    (connection, channel)
}

pub(crate) fn must(method: &str, path: &str, body: &str) -> String {
    let (status, answer) = ask(method, path, body);
    assert!((200..300).contains(&status), "{method} {path}: {status} {answer}");
    answer
}

/// One call, as guest.
pub(crate) fn ask(method: &str, path: &str, body: &str) -> (u16, String) {
    ask_at(&management(), GUEST, method, path, body)
}

/// One call to either side; HTTP 1.0, so that the answer ends with its connection.
pub(crate) fn ask_at(base: &str, login: &str, method: &str, path: &str, body: &str) -> (u16, String) {
    let mut socket = TcpStream::connect(base.trim_start_matches("http://")).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let length = body.len();
    let request = format!(
        "{method} {path} HTTP/1.0\r\nauthorization: Basic {login}\r\ncontent-type: application/json\r\n\
         content-length: {length}\r\n\r\n{body}"
    );
    socket.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
    (status, answer.split_once("\r\n\r\n").map_or_else(String::new, |(_, body)| body.to_owned()))
}
