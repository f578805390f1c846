//! Events: what Kubernetes tells the operator, and what the operator tells people. More of them may read events and statuses
//! than Secrets, so nothing of a Secret stands in either.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::{
    api_server::Asked,
    objects::{Refusal, now, uid},
    world::World,
};

/// Keys of Secrets under which there is what anybody may know.
const PUBLIC: [&str; 9] =
    ["type", "provider", "username", "host", "virtual-host", "port", "amqps-port", "ca.crt", "tls.crt"];

/// A shorter line, such as the last one of a key, may stand anywhere by chance.
const TELLING: usize = 8;

#[derive(Default)]
pub(super) struct Events {
    /// The last that the StatefulSet's controller said of each pod.
    of_pods: BTreeMap<u32, Value>,
    /// All that was ever to be written into a Secret, plain and in Base64, and where.
    secrets: BTreeMap<String, String>,
}

impl Events {
    /// Those of one object: `involvedObject.kind=…,involvedObject.uid=…`.
    pub(super) fn list(&self, fields: &str) -> Value {
        let of = fields.split(',').find_map(|field| field.strip_prefix("involvedObject.uid="));
        let items: Vec<&Value> =
            self.of_pods.values().filter(|it| it["involvedObject"]["uid"].as_str() == of).collect();
        json!({"kind": "List", "apiVersion": "v1", "metadata": {}, "items": items})
    }

    fn note_secret(&mut self, key: &str, secret: &Value) {
        let entries = secret["data"].as_object().into_iter().flatten();
        for (name, value) in entries.filter(|(name, _)| !PUBLIC.contains(&name.as_str())) {
            let Ok(ByteString(plain)) = serde_json::from_value::<ByteString>(value.clone()) else { continue };
            let plain = String::from_utf8_lossy(&plain);
            for line in plain.lines().chain(value.as_str()).filter(|line| line.len() >= TELLING) {
                self.secrets.insert(line.to_owned(), format!("{name} of {key}"));
            }
        }
    }
}

impl World {
    /// Whether the StatefulSet's controller may make a pod, or the claim for it. It says what became of that.
    pub(super) fn may_make(&mut self, set: &Value, ordinal: u32, key: &str) -> bool {
        let admitted = self.admit(key);
        let (kind, reason, outcome) = match &admitted {
            Ok(()) => ("Normal", "SuccessfulCreate", "successful".to_owned()),
            Err(Refusal(_, why)) => ("Warning", "FailedCreate", format!("failed error: {why}")),
        };
        let event = json!({
            "apiVersion": "v1", "kind": "Event", "metadata": {"name": format!("orders.{ordinal}")},
            "involvedObject": {"kind": "StatefulSet", "name": "orders", "uid": uid(set)},
            "type": kind, "reason": reason, "lastTimestamp": now(),
            "message": format!("create Pod orders-{ordinal} in StatefulSet orders {outcome}"),
        });
        self.events.of_pods.insert(ordinal, event);
        admitted.is_ok()
    }

    /// The operator sends something, whatever becomes of that.
    pub(super) fn judge_words(&mut self, asked: &Asked) {
        let key = asked.key();
        if key.starts_with("secrets/") {
            self.events.note_secret(&key, asked.body());
        } else if key.starts_with("events/") || asked.is_of_status() {
            let words = serde_json::to_string(asked.body()).unwrap();
            let told = self.events.secrets.iter().find(|(secret, _)| words.contains(secret.as_str()));
            if let Some(wrong) = told.map(|(_, what)| format!("{what} stands in {}", asked.text())) {
                self.broken(wrong);
            }
        }
    }
}
