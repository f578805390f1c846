//! What an API server keeps: objects with their versions, and all changes of them, for watches.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

/// Objects by plural and name (`pods/orders-0`): all that have a namespace are in one.
#[derive(Default)]
pub(super) struct Objects {
    all: BTreeMap<String, Arc<Value>>,
    /// What the operator applied last.
    applied: BTreeMap<String, Value>,
    version: u64,
    changes: Vec<Change>,
}

/// A change, as a watch tells it.
pub(super) struct Change {
    pub(super) version: u64,
    pub(super) key: String,
    pub(super) kind: &'static str,
    pub(super) object: Arc<Value>,
}

/// Why something was not done.
#[derive(Debug, Clone)]
pub(super) struct Refusal(pub(super) u16, pub(super) String);

fn not_found(key: &str) -> Refusal {
    Refusal(404, format!("{key} not found"))
}

fn modified(key: &str) -> Refusal {
    Refusal(409, format!("{key}: the object has been modified"))
}

/// The time, as Kubernetes writes it.
pub(super) fn now() -> Value {
    json!(Timestamp::from_second(Timestamp::now().as_second()).unwrap().to_string())
}

pub(super) fn uid(object: &Value) -> &str {
    object["metadata"]["uid"].as_str().unwrap_or_default()
}

pub(super) fn is_going(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

/// Whether a deletion is meant for a pod as it was, and is not any more.
pub(super) fn is_changed_pod(key: &str, object: &Value, options: &Value) -> bool {
    let meant = &options["preconditions"]["resourceVersion"];
    key.starts_with("pods/") && !meant.is_null() && *meant != object["metadata"]["resourceVersion"]
}

fn waits_for_somebody(object: &Value) -> bool {
    object["metadata"]["finalizers"].as_array().is_some_and(|finalizers| !finalizers.is_empty())
}

impl Objects {
    pub(super) fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn get(&self, key: &str) -> Option<&Value> {
        self.all.get(key).map(Arc::as_ref)
    }

    /// An object as it is now, whatever becomes of it.
    pub(super) fn shared(&self, key: &str) -> Option<Arc<Value>> {
        self.all.get(key).cloned()
    }

    /// All of a kind, with their names.
    pub(super) fn of(&self, plural: &str) -> Vec<(String, Arc<Value>)> {
        let beginning = format!("{plural}/");
        let these = self.all.range(beginning.clone()..).take_while(|(key, _)| key.starts_with(&beginning));
        these.map(|(key, object)| (key[beginning.len()..].to_owned(), object.clone())).collect()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.all.iter().map(|(key, object)| (key, object.as_ref()))
    }

    /// The changes after this version.
    pub(super) fn changes_after(&self, version: u64) -> &[Change] {
        let first = self.changes.partition_point(|change| change.version <= version);
        self.changes.get(first..).unwrap_or_default()
    }

    /// Keeps an object as it is given. Nothing happens where it is that already.
    pub(super) fn put(&mut self, key: &str, mut object: Value) -> Value {
        let before = self.all.get(key).map(Arc::as_ref);
        let metadata = object["metadata"].as_object_mut().unwrap();
        for kept in ["uid", "creationTimestamp", "generation", "resourceVersion"] {
            match before.and_then(|before| before["metadata"].get(kept)) {
                Some(value) => metadata.insert(kept.to_owned(), value.clone()),
                None => metadata.remove(kept),
            };
        }
        if before == Some(&object) {
            return object;
        }
        self.version += 1;
        let generation = match before {
            Some(before) => {
                let last = before["metadata"]["generation"].as_u64().unwrap_or(1);
                last + u64::from(before["spec"] != object["spec"] || is_going(before) != is_going(&object))
            }
            None => {
                object["metadata"]["uid"] = json!(format!("uid-{}", self.version));
                object["metadata"]["creationTimestamp"] = now();
                1
            }
        };
        object["metadata"]["generation"] = json!(generation);
        object["metadata"]["resourceVersion"] = json!(self.version.to_string());
        let kind = match before {
            // Pods go when their machine says so.
            _ if is_going(&object) && !waits_for_somebody(&object) && !key.starts_with("pods/") => {
                self.all.remove(key);
                self.applied.remove(key);
                "DELETED"
            }
            Some(_) => "MODIFIED",
            None => "ADDED",
        };
        let kept = Arc::new(object.clone());
        if kind != "DELETED" {
            self.all.insert(key.to_owned(), kept.clone());
        }
        self.changes.push(Change { version: self.version, key: key.to_owned(), kind, object: kept });
        object
    }

    /// Changes an object where it is there.
    pub(super) fn edit(&mut self, key: &str, change: impl FnOnce(&mut Value)) {
        if let Some(mut object) = self.get(key).cloned() {
            change(&mut object);
            self.put(key, object);
        }
    }

    /// Sets the status of an object where it is there. Mostly it has that already, and is not copied to see that.
    pub(super) fn set_status(&mut self, key: &str, status: impl FnOnce(&Value) -> Value) {
        let Some(object) = self.get(key) else { return };
        let status = status(object);
        if object["status"] != status {
            self.edit(key, |object| object["status"] = status);
        }
    }

    /// Takes an object away at once.
    pub(super) fn remove(&mut self, key: &str) {
        if let Some(mut object) = self.all.remove(key) {
            self.applied.remove(key);
            self.version += 1;
            Arc::make_mut(&mut object)["metadata"]["resourceVersion"] = json!(self.version.to_string());
            self.changes.push(Change { version: self.version, key: key.to_owned(), kind: "DELETED", object });
        }
    }

    /// Somebody wants an object to go; it stays as long as finalizers or a machine hold it.
    pub(super) fn delete(&mut self, key: &str, options: &Value) -> Result<Value, Refusal> {
        let object = self.get(key).cloned().ok_or_else(|| not_found(key))?;
        let meant = &options["preconditions"]["uid"];
        if !meant.is_null() && *meant != object["metadata"]["uid"] {
            return Err(Refusal(409, format!("{key}: the uid in the precondition is of another object")));
        }
        if is_changed_pod(key, &object, options) {
            return Err(Refusal(409, format!("{key}: it has changed since the version in the precondition")));
        }
        if options["propagationPolicy"] == "Orphan" {
            self.orphan(uid(&object));
        }
        let is_graceful = key.starts_with("pods/") && options["gracePeriodSeconds"] != 0;
        if !is_graceful && !waits_for_somebody(&object) {
            self.remove(key);
        } else if !is_going(&object) {
            self.edit(key, |object| object["metadata"]["deletionTimestamp"] = now());
        }
        Ok(object)
    }

    /// Takes an owner off all that it owns.
    fn orphan(&mut self, owner: &str) {
        let keys: Vec<String> = self.all.keys().cloned().collect();
        for key in keys {
            self.edit(&key, |object| {
                if let Some(owners) = object["metadata"]["ownerReferences"].as_array_mut() {
                    owners.retain(|reference| reference["uid"] != owner);
                }
            });
        }
    }

    pub(super) fn create(&mut self, key: &str, object: Value) -> Result<Value, Refusal> {
        if self.all.contains_key(key) {
            return Err(Refusal(409, format!("{key} already exists")));
        }
        Ok(self.put(key, object))
    }

    /// Writes an object, or its status alone, over the state of it that was read.
    pub(super) fn replace(&mut self, key: &str, object: Value, status_only: bool) -> Result<Value, Refusal> {
        let mut there = self.get(key).cloned().ok_or_else(|| not_found(key))?;
        let version = &object["metadata"]["resourceVersion"];
        if !version.is_null() && *version != there["metadata"]["resourceVersion"] {
            return Err(modified(key));
        }
        if status_only {
            there["status"] = object["status"].clone();
            return Ok(self.put(key, there));
        }
        Ok(self.put(key, object))
    }

    /// RFC 7386.
    pub(super) fn merge(&mut self, key: &str, patch: Value) -> Result<Value, Refusal> {
        let mut there = self.get(key).cloned().ok_or_else(|| not_found(key))?;
        let version = &patch["metadata"]["resourceVersion"];
        if !version.is_null() && *version != there["metadata"]["resourceVersion"] {
            return Err(modified(key));
        }
        merge(&mut there, patch);
        Ok(self.put(key, there))
    }

    /// Server-side apply by the one who does: what was applied before and is not any more goes. What is not there is made
    /// whatever version is named, unless a uid is.
    pub(super) fn apply(&mut self, key: &str, object: Value) -> Result<Value, Refusal> {
        let (version, meant) = (&object["metadata"]["resourceVersion"], uid(&object));
        match self.get(key) {
            None if !meant.is_empty() => return Err(Refusal(409, format!("{key}: uid mismatch"))),
            Some(there) if !version.is_null() && *version != there["metadata"]["resourceVersion"] => {
                return Err(modified(key));
            }
            Some(there) if !meant.is_empty() && meant != uid(there) => {
                return Err(Refusal(422, "metadata.uid: Invalid value: field is immutable".to_owned()));
            }
            _ => {}
        }
        let mut there = self.get(key).cloned().unwrap_or_else(|| json!({"metadata": {}}));
        let before = self.applied.get(key).cloned().unwrap_or_default();
        let templates = "/spec/volumeClaimTemplates";
        if key.starts_with("statefulsets/")
            && !before.is_null()
            && before.pointer(templates) != object.pointer(templates)
        {
            return Err(Refusal(422, "spec: Forbidden: updates to volumeClaimTemplates are forbidden".to_owned()));
        }
        retract(&mut there, &before, &object);
        merge(&mut there, object.clone());
        self.applied.insert(key.to_owned(), object);
        Ok(self.put(key, there))
    }
}

/// RFC 7386, section 2.
fn merge(into: &mut Value, patch: Value) {
    let Value::Object(patch) = patch else {
        *into = patch;
        return;
    };
    if !into.is_object() {
        *into = json!({});
    }
    for (key, value) in patch {
        if value.is_null() {
            into.as_object_mut().unwrap().remove(&key);
        } else {
            merge(&mut into[key], value);
        }
    }
}

/// Takes away what was written before, and is not written now.
fn retract(there: &mut Value, before: &Value, now: &Value) {
    let (Some(there), Some(before)) = (there.as_object_mut(), before.as_object()) else { return };
    for (key, before) in before {
        match now.get(key) {
            Some(now) => {
                if let Some(there) = there.get_mut(key) {
                    retract(there, before, now);
                }
            }
            None => drop(there.remove(key)),
        }
    }
}
