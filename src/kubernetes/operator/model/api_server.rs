//! The API server, as the operator speaks with it: it takes its time, refuses, and is gone now and then; and the operator may
//! be killed with any of its requests, before or after that arrives.

use std::{borrow::Cow, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, future::pending, stream};
use http::{Method, Request, Response, header::CONTENT_TYPE};
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use kube::{Client, client::Body};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};
use tower::{BoxError, service_fn};

use super::{
    objects::{Refusal, is_going},
    world::{Blind, Fate, Shared, World, lock},
};
use crate::rights;

type Answer = Response<UnsyncBoxBody<Bytes, std::io::Error>>;

/// How long a watch goes on at most.
const WATCH: Duration = Duration::from_secs(290);

/// A request of the operator.
pub(super) struct Asked {
    pub(super) method: Method,
    plural: String,
    /// None of a whole kind.
    name: Option<String>,
    /// `status`, `eviction`, or nothing.
    part: String,
    query: Vec<(String, String)>,
    how: String,
    body: Value,
}

impl Asked {
    fn new(request: &http::request::Parts, body: &[u8]) -> Self {
        let mut path = request.uri.path().trim_matches('/').split('/').map(str::to_owned);
        let group = path.next().unwrap_or_default();
        let mut path = path.skip(if group == "apis" { 2 } else { 1 }).peekable();
        let mut plural = path.next().unwrap_or_default();
        let mut name = path.next();
        if plural == "namespaces" && path.peek().is_some() {
            (plural, name) = (path.next().unwrap_or_default(), path.next());
        }
        let how = request.headers.get(CONTENT_TYPE).and_then(|how| how.to_str().ok()).unwrap_or_default().to_owned();
        let query = request.uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
        Self {
            method: request.method.clone(),
            plural,
            name,
            part: path.next().unwrap_or_default(),
            query: query.map(|(key, value)| (key.to_owned(), decoded(value))).collect(),
            how,
            body: serde_json::from_slice(body).unwrap_or_default(),
        }
    }

    fn asks(&self, key: &str) -> &str {
        self.query.iter().find(|(name, _)| name == key).map_or("", |(_, value)| value)
    }

    /// The object that it is about.
    pub(super) fn key(&self) -> String {
        let name = self.name.as_deref().or_else(|| self.body["metadata"]["name"].as_str()).unwrap_or_default();
        format!("{}/{name}", self.plural)
    }

    pub(super) fn is_write(&self) -> bool {
        self.method != Method::GET && self.plural != "events"
    }

    pub(super) fn is_of_status(&self) -> bool {
        self.part == "status"
    }

    /// For people who read what happened.
    pub(super) fn text(&self) -> String {
        let part = if self.part.is_empty() { String::new() } else { format!("/{}", self.part) };
        format!("{} {}{part}", self.method, self.key())
    }

    pub(super) fn body(&self) -> &Value {
        &self.body
    }
}

/// A client of the operator that lives now.
pub(super) fn client(world: &Shared) -> Client {
    let (world, life) = (world.clone(), lock(world).life());
    Client::new(service_fn(move |request| answer(world.clone(), life, request)), "default")
}

async fn answer(world: Shared, life: u64, request: Request<Body>) -> Result<Answer, BoxError> {
    let (parts, body) = request.into_parts();
    let asked = Asked::new(&parts, &body.collect().await?.to_bytes());
    if !rights::allow(&parts.method, parts.uri.path(), asked.asks("watch") == "true") {
        lock(&world).broken(format!("the chart's roles do not let the operator {}", asked.text()));
    }
    if asked.method != Method::GET {
        lock(&world).judge_words(&asked);
    }
    // Nothing comes of it, whatever its fate.
    if asked.asks("dryRun") == "All" || asked.body["dryRun"][0] == "All" {
        let answer = lock(&world).dry_run(&asked);
        return Ok(said(&answer));
    }
    let (fate, there, back) = lock(&world).fate(life, &asked);
    sleep(there).await;
    if asked.part == "eviction" && matches!(fate, Fate::Dies { arrives: false } | Fate::Refused(Refusal(500, _))) {
        let mut world = lock(&world);
        if world.charge_budget(&asked.key()).is_ok() {
            world.tell(format!("the eviction of {} is cut short", asked.key()));
        }
    }
    match &fate {
        Fate::Dead => return pending().await,
        Fate::Dies { arrives } if !*arrives || asked.asks("watch") == "true" => {
            lock(&world).kill_operator();
            return pending().await;
        }
        Fate::Unreachable => return Err("connection refused".into()),
        Fate::Refused(refusal) => return Ok(said(&status(refusal))),
        Fate::Answered | Fate::Dies { .. } => {}
    }
    if asked.asks("watch") == "true" {
        return Ok(watch(world, asked));
    }
    let answer = lock(&world).answer(&asked);
    if matches!(fate, Fate::Dies { .. }) {
        lock(&world).kill_operator();
        return pending().await;
    }
    sleep(back).await;
    Ok(answer.unwrap_or_else(|refusal| said(&status(&refusal))))
}

impl World {
    fn answer(&mut self, asked: &Asked) -> Result<Answer, Refusal> {
        if asked.plural == "events" {
            if asked.method == Method::GET {
                return Ok(said(&self.events.list(asked.asks("fieldSelector"))));
            }
            self.tell(format!("operator: event {} of {}", asked.body["reason"], asked.body["regarding"]["name"]));
            return Ok(said(&asked.body));
        }
        let key = asked.key();
        if key.starts_with("pods/") && (asked.method == Method::DELETE || asked.part == "eviction") {
            self.drain_may_come_first(&key);
        }
        if asked.is_write() {
            self.judge_write(asked);
        }
        if asked.method == Method::GET {
            return self.read(asked, &key);
        }
        let admitted = if asked.method == Method::DELETE || !asked.part.is_empty() { Ok(()) } else { self.admit(&key) };
        let written = admitted.and_then(|()| match asked.method {
            Method::DELETE => self.objects.delete(&key, &asked.body),
            Method::POST if asked.part == "eviction" => self.evict_for_operator(&key, &asked.body["deleteOptions"]),
            Method::POST => self.objects.create(&key, asked.body.clone()),
            Method::PUT => self.objects.replace(&key, asked.body.clone(), asked.is_of_status()),
            _ if asked.how.starts_with("application/apply-patch") => self.objects.apply(&key, asked.body.clone()),
            _ if asked.how.starts_with("application/merge-patch") => self.objects.merge(&key, asked.body.clone()),
            _ => Err(Refusal(415, format!("{} is not known here", asked.how))),
        });
        let outcome =
            written.as_ref().map_or_else(|refusal| format!(": {} {}", refusal.0, refusal.1), |_| String::new());
        self.tell(format!("operator: {}{outcome}", asked.text()));
        written.map(|object| said(&object))
    }

    /// What a write would be answered with. No policy here is against what a budget says.
    fn dry_run(&self, asked: &Asked) -> Value {
        let key = asked.key();
        let answer = if asked.method == Method::DELETE {
            self.objects.get(&key).cloned().ok_or_else(|| Refusal(404, format!("{key} not found")))
        } else if asked.plural == "poddisruptionbudgets" {
            Ok(asked.body.clone())
        } else {
            self.admit(&key).map(|()| asked.body.clone())
        };
        answer.unwrap_or_else(|refusal| status(&refusal))
    }

    fn evict_for_operator(&mut self, key: &str, options: &Value) -> Result<Value, Refusal> {
        let pod = self.evict(key, options)?;
        if !is_going(&pod) {
            self.judge_restart(key, &pod);
        }
        Ok(json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201}))
    }

    fn read(&self, asked: &Asked, key: &str) -> Result<Answer, Refusal> {
        if asked.name.is_some() {
            let object = self.objects.get(key).ok_or_else(|| Refusal(404, format!("{key} not found")))?;
            return Ok(with_code(200, self.shown(object)));
        }
        let selector = asked.asks("labelSelector");
        let items = self.objects.of(&asked.plural).into_iter().filter(|(_, object)| is_selected(selector, object));
        let items = items.map(|(_, object)| self.shown(&object)).collect::<Vec<_>>().join(",");
        let metadata = json!({"resourceVersion": self.objects.version().to_string()});
        Ok(with_code(200, format!(r#"{{"apiVersion":"v1","kind":"List","metadata":{metadata},"items":[{items}]}}"#)))
    }

    /// An object as the operator sees it, as JSON. It is not copied for that: most of what the operator does is to read.
    fn shown(&self, object: &Value) -> String {
        let mut object = Cow::Borrowed(object);
        if object["kind"] == "MessageQueue" {
            let formed = object["status"]["formation"]["clusterId"].as_str();
            let is_there = self.brokers.clusters.iter().any(|cluster| Some(cluster.id.as_str()) == formed);
            match self.blind {
                Some(Blind::Pause) => object.to_mut()["spec"]["paused"] = json!(false),
                Some(Blind::Cluster) if is_there => object.to_mut()["status"]["formation"] = Value::Null,
                _ => {}
            }
        }
        serde_json::to_string(&*object).unwrap()
    }

    /// What a watch has to tell after a version, and up to which one that is; nothing where it was forgotten meanwhile.
    fn news(&self, asked: &Asked, after: u64) -> Option<(u64, String)> {
        if after < self.forgotten {
            return None;
        }
        let (beginning, selector) = (format!("{}/", asked.plural), asked.asks("labelSelector"));
        let changes = self.objects.changes_after(after).iter();
        let changes = changes.filter(|it| it.key.starts_with(&beginning) && is_selected(selector, &it.object));
        let lines = changes.map(|change| {
            let object = self.shown(&change.object);
            format!("{{\"type\":\"{}\",\"object\":{object}}}\n", change.kind)
        });
        Some((self.objects.version(), lines.collect()))
    }
}

/// Changes as they come, some time later.
fn watch(world: Shared, asked: Asked) -> Answer {
    let after = asked.asks("resourceVersion").parse().unwrap_or_default();
    let ends = Instant::now() + WATCH;
    let changed = lock(&world).changed.subscribe();
    let lines = stream::unfold(Some((world, asked, after, changed)), move |state| async move {
        let (world, asked, mut after, mut changed) = state?;
        loop {
            let lag = lock(&world).lag();
            sleep(lag).await;
            changed.borrow_and_update();
            let news = lock(&world).news(&asked, after);
            let Some((version, lines)) = news else {
                let error =
                    json!({"type": "ERROR", "object": status(&Refusal(410, "too old resource version".to_owned()))});
                return Some((format!("{error}\n"), None));
            };
            after = version;
            if !lines.is_empty() {
                return Some((lines, Some((world, asked, after, changed))));
            }
            if !matches!(timeout_at(ends, changed.changed()).await, Ok(Ok(()))) {
                return None;
            }
        }
    });
    let frames = lines.map(|lines| Ok(Frame::data(Bytes::from(lines))));
    Response::new(StreamBody::new(frames).boxed_unsync())
}

/// Whether an object has the labels that are asked for: `a=b,c in (d,e)`.
fn is_selected(selector: &str, object: &Value) -> bool {
    let label = |key: &str| object["metadata"]["labels"][key.trim()].as_str().unwrap_or_default();
    if let Some((key, values)) = selector.split_once(" in ") {
        return values.trim_matches(['(', ')']).split(',').any(|value| value == label(key));
    }
    selector.split(',').filter_map(|pair| pair.split_once('=')).all(|(key, value)| label(key) == value)
}

/// A part of a URL's query.
fn decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut decoded = parts.next().unwrap_or_default().replace('+', " ");
    for part in parts {
        let (code, rest) = part.split_at(2);
        decoded.push(char::from(u8::from_str_radix(code, 16).unwrap()));
        decoded.push_str(&rest.replace('+', " "));
    }
    decoded
}

fn status(Refusal(code, message): &Refusal) -> Value {
    let reason = match code {
        403 => "Forbidden",
        404 => "NotFound",
        409 => "Conflict",
        410 => "Expired",
        _ => "",
    };
    // Only budgets refuse so here.
    let causes = if *code == 429 { json!([{"reason": "DisruptionBudget", "message": message}]) } else { json!([]) };
    json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "code": code, "reason": reason,
        "message": message, "details": {"causes": causes}})
}

fn said(answer: &Value) -> Answer {
    let code = if answer["kind"] == "Status" { answer["code"].as_u64().unwrap() } else { 200 };
    with_code(code, serde_json::to_string(answer).unwrap())
}

fn with_code(code: u64, text: String) -> Answer {
    let body = Full::new(Bytes::from(text));
    let body = body.map_err(|never| match never {}).boxed_unsync();
    Response::builder().status(u16::try_from(code).unwrap()).body(body).unwrap()
}
