//! An API server in this process: it keeps objects as they are written, counts what it is asked, and has its weather.
//!
//! It is another one than the model's: here watches tell nothing, so that each call is the operator's own and can be counted, and
//! objects are of any namespace and as a test has made them; there they have versions, owners and finalizers, and watches that
//! are late, for one namespace alone, and quickly.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use kube::{Client, client::Body};
use serde_json::{Value, json};
use tower::{BoxError, service_fn};

use crate::{fixture::resource, rights};

/// What the API server does with what it is asked.
#[derive(Debug, Clone)]
pub(super) enum Weather {
    /// As it is asked.
    Fine,
    /// It refuses every write so, but for statuses and events.
    Refuses(Value),
    /// It refuses every write of this one object so.
    RefusesOne(&'static str, Value),
    /// It refuses every dry run so.
    RefusesDryRuns(Value),
    /// It fails with everything.
    Fails,
    /// It fails with all that is of this kind.
    FailsWith(&'static str),
    /// Whoever asks finds nobody.
    Gone,
    /// It takes so long.
    Slow(Duration),
    /// It takes a minute to say what there is of a kind.
    Withholds(&'static str),
    /// Every write is a conflict, also of statuses.
    Conflicts,
    /// Somebody sets a field of objects of a kind each time that they are written.
    Reverts(&'static str, &'static str, Value),
}

pub(super) struct ApiServer(Mutex<State>);

struct State {
    weather: Weather,
    /// By their path.
    objects: BTreeMap<String, Value>,
    version: u64,
    /// Method and path.
    asked: Vec<(Method, String)>,
}

impl State {
    /// What becomes of an object that is written, also in a dry run.
    fn admitted(&self, path: &str, mut object: Value) -> Value {
        if let Weather::Reverts(kind, field, value) = &self.weather
            && path.contains(kind)
            && let Some(field) = object.pointer_mut(field)
        {
            *field = value.clone();
        }
        object
    }
}

type Answer = Response<UnsyncBoxBody<Bytes, std::io::Error>>;

const CLUSTER: &str = "/apis/ferrymq.io/v1alpha1/namespaces/shop/messagequeues/orders";

impl ApiServer {
    /// With a cluster that was just made.
    pub(super) fn new(weather: Weather) -> Arc<Self> {
        let mut cluster = serde_json::to_value(resource("{replicas: 3, storage: {size: 1Gi}}")).unwrap();
        cluster["metadata"]["resourceVersion"] = json!("1");
        cluster["metadata"]["creationTimestamp"] = json!("2026-11-22T12:00:00Z");
        let objects = BTreeMap::from([(CLUSTER.to_owned(), cluster)]);
        Arc::new(Self(Mutex::new(State { weather, objects, version: 1, asked: Vec::new() })))
    }

    pub(super) fn client(self: &Arc<Self>) -> Client {
        let server = Arc::clone(self);
        let service = service_fn(move |request| {
            let server = Arc::clone(&server);
            async move { server.answer(request).await }
        });
        Client::new(service, "default")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub(super) fn set(&self, weather: Weather) {
        self.state().weather = weather;
    }

    /// The cluster, as it is kept.
    pub(super) fn cluster(&self) -> Value {
        self.state().objects[CLUSTER].clone()
    }

    /// Has an object from now on, as somebody else made it; the path is that of the API.
    pub(super) fn keep(&self, path: &str, mut object: Value) {
        let mut state = self.state();
        state.version += 1;
        object["metadata"]["resourceVersion"] = json!(state.version.to_string());
        state.objects.insert(path.to_owned(), object);
    }

    /// Has the cluster as one that is there, with this changed.
    pub(super) fn keep_formed(&self, change: impl FnOnce(&mut Value)) {
        let mut cluster = self.cluster();
        cluster["status"] = json!({"formation": {"clusterId": "c", "time": "2026-11-22T12:00:00Z", "complete": true}});
        change(&mut cluster);
        self.keep(CLUSTER, cluster);
    }

    /// Sets a field of the cluster's spec, as a user does.
    pub(super) fn ask_for(&self, field: &str, value: Value) {
        let mut cluster = self.cluster();
        cluster["spec"][field] = value;
        self.keep(CLUSTER, cluster);
    }

    /// An object, where it is there; named by the end of its path.
    pub(super) fn object(&self, object: &str) -> Option<Value> {
        let state = self.state();
        state.objects.iter().find(|(path, _)| path.ends_with(object)).map(|(_, object)| object.clone())
    }

    pub(super) fn has(&self, object: &str) -> bool {
        self.state().objects.keys().any(|path| path.ends_with(object))
    }

    pub(super) fn remove(&self, object: &str) {
        self.state().objects.retain(|path, _| !path.ends_with(object));
    }

    /// Something has to be written again.
    pub(super) fn touch(&self) {
        self.remove("statefulsets/orders");
    }

    /// How often it was asked for anything.
    pub(super) fn calls(&self) -> usize {
        self.state().asked.len()
    }

    /// How often an object was read.
    pub(super) fn reads_of(&self, object: &str) -> usize {
        let state = self.state();
        state.asked.iter().filter(|(method, path)| *method == Method::GET && path.ends_with(object)).count()
    }

    /// How often an object of a kind was to be written.
    pub(super) fn writes_of(&self, kind: &str) -> usize {
        let state = self.state();
        let writes = state.asked.iter().filter(|(method, path)| *method != Method::GET && path.contains(kind));
        writes.count()
    }

    /// How many events were written.
    pub(super) fn events(&self) -> usize {
        self.writes_of("/events")
    }

    /// Whether there is a warning with this reason among them.
    pub(super) fn has_warning(&self, reason: &str) -> bool {
        self.state().objects.values().any(|object| object["type"] == "Warning" && object["reason"] == reason)
    }

    async fn answer(&self, request: Request<Body>) -> Result<Answer, BoxError> {
        let (parts, body) = request.into_parts();
        let (method, path) = (parts.method, parts.uri.path().to_owned());
        let query = parts.uri.query().unwrap_or_default().to_owned();
        let how = parts.headers.get(http::header::CONTENT_TYPE).and_then(|how| how.to_str().ok());
        let how = how.unwrap_or_default().to_owned();
        let body = body.collect().await?.to_bytes();
        let weather = {
            let mut state = self.state();
            state.asked.push((method.clone(), path.clone()));
            state.weather.clone()
        };
        let is_write = method != Method::GET;
        let is_aside = path.ends_with("/status") || path.contains("/events");
        match weather {
            Weather::Refuses(answer) if is_write && !is_aside => return Ok(said(&answer)),
            Weather::RefusesOne(object, answer) if is_write && path.ends_with(object) => return Ok(said(&answer)),
            Weather::RefusesDryRuns(answer) if query.contains("dryRun=All") => return Ok(said(&answer)),
            Weather::Withholds(kind) if path.ends_with(&format!("/{kind}")) => {
                tokio::time::sleep(Duration::from_secs(60)).await;
            }
            Weather::Conflicts if is_write => {
                return Ok(said(&json!({"kind": "Status", "code": 409, "reason": "Conflict", "message": "modified"})));
            }
            Weather::FailsWith(kind) if !path.ends_with(&format!("/{kind}")) => {}
            Weather::Fails | Weather::FailsWith(_) => {
                return Ok(said(&json!({"kind": "Status", "code": 500, "message": "etcd has no leader"})));
            }
            Weather::Gone => return Err("connection refused".into()),
            Weather::Slow(time) => tokio::time::sleep(time).await,
            _ => {}
        }
        let is_watch = query.contains("watch=true");
        if !rights::allow(&method, &path, is_watch) {
            let message = format!("the operator has no right to {method} {path}");
            return Ok(said(&json!({"kind": "Status", "code": 403, "reason": "Forbidden", "message": message})));
        }
        if path.starts_with("/apis/cert-manager.io/") {
            // It is not installed, and for a group that nobody serves there is no `Status`.
            let text = Full::new(Bytes::from_static(b"404 page not found\n"));
            let text = text.map_err(|never| match never {}).boxed_unsync();
            return Ok(Response::builder().status(404).body(text).unwrap());
        }
        if is_watch {
            let silence = StreamBody::new(futures::stream::pending());
            return Ok(Response::new(silence.boxed_unsync()));
        }
        Ok(match method {
            Method::GET => self.read(&path),
            Method::DELETE => self.delete(&path),
            _ if query.contains("dryRun=All") => said(&self.state().admitted(&path, serde_json::from_slice(&body)?)),
            _ => self.write(&method, &path, &body, &how),
        })
    }

    fn read(&self, path: &str) -> Answer {
        let state = self.state();
        if let Some(object) = state.objects.get(path) {
            return said(object);
        }
        if is_collection(path) {
            let (before, kind) = path.rsplit_once('/').unwrap_or_default();
            // The same kind of another group is another one.
            let group = before.split("/namespaces/").next().unwrap_or_default();
            let is_one = |path: &str| path.starts_with(group) && path.contains(&format!("/{kind}/"));
            let items: Vec<&Value> =
                state.objects.iter().filter(|(path, _)| is_one(path)).map(|(_, object)| object).collect();
            return said(&json!({"kind": "List", "apiVersion": "v1",
                "metadata": {"resourceVersion": state.version.to_string()}, "items": items}));
        }
        none(path)
    }

    fn delete(&self, path: &str) -> Answer {
        match self.state().objects.remove(path) {
            Some(object) => said(&object),
            None => none(path),
        }
    }

    fn write(&self, method: &Method, path: &str, body: &[u8], how: &str) -> Answer {
        let (is_merge, is_apply) = (how == "application/merge-patch+json", how == "application/apply-patch+yaml");
        let mut state = self.state();
        let mut object: Value = serde_json::from_slice(body).unwrap();
        state.version += 1;
        let place = if *method == Method::POST {
            format!("{path}/{}", object["metadata"]["name"].as_str().unwrap())
        } else {
            path.trim_end_matches("/status").to_owned()
        };
        let there = state.objects.get(&place);
        let version = there.map_or(&Value::Null, |there| &there["metadata"]["resourceVersion"]);
        let given = &object["metadata"]["resourceVersion"];
        if is_merge && there.is_none() {
            return none(path);
        }
        // Applying makes what is not there whatever version it names, unless it names a uid.
        let is_conflict = if is_apply && there.is_none() {
            !object["metadata"]["uid"].is_null()
        } else {
            (*method == Method::PUT || *method == Method::PATCH && !given.is_null()) && given != version
        };
        if is_conflict {
            return said(&json!({"kind": "Status", "code": 409, "reason": "Conflict", "message": "modified"}));
        }
        // Of what comes with a status, the spec is not taken.
        if let Some(there) = there.filter(|_| *method == Method::PUT && path.ends_with("/status")) {
            object["spec"] = there["spec"].clone();
        }
        // Applying takes no key away that a Secret was created with, where a test says who did that.
        let keeps = |there: &Value| there["kind"] == "Secret" && there["metadata"]["managedFields"].is_array();
        if let Some(there) = there.filter(|there| is_merge || keeps(there)) {
            let mut merged = there.clone();
            merge(&mut merged, object);
            object = merged;
        }
        object["metadata"]["uid"] = object["metadata"].get("uid").cloned().unwrap_or_else(|| json!(place));
        object["metadata"]["resourceVersion"] = json!(state.version.to_string());
        let object = state.admitted(path, object);
        state.objects.insert(place, object.clone());
        said(&object)
    }
}

/// Whether a path names all of a kind: `…/v1/pods`, `…/v1/namespaces/shop/pods`.
fn is_collection(path: &str) -> bool {
    let segments = path.trim_start_matches("/apis/").trim_start_matches("/api/").split('/').count();
    let before = if path.starts_with("/apis/") { 2 } else { 1 };
    matches!(segments - before, 1 | 3)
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

fn none(path: &str) -> Answer {
    said(&json!({"kind": "Status", "code": 404, "reason": "NotFound", "message": format!("no {path}")}))
}

fn said(answer: &Value) -> Answer {
    let code = if answer["kind"] == "Status" { answer["code"].as_u64().unwrap() } else { 200 };
    let body = Full::new(Bytes::from(serde_json::to_vec(answer).unwrap()));
    let body = body.map_err(|never| match never {}).boxed_unsync();
    Response::builder().status(u16::try_from(code).unwrap()).body(body).unwrap()
}
