//! Definitions go from RabbitMQ to FerryMQ and back, through the management API of each.

use serde_json::{Map, Value};

use crate::{
    dev::Home,
    rabbit::{GUEST, ask, ask_at, must},
};

const PATH: &str = "/api/definitions";
const DEFINITIONS: &str = include_str!("definitions.json");
/// `trip-ann:secret` and `trip-bob:secret` in base64. Their hashes are SHA-256 and SHA-512.
const LOGINS: [&str; 2] = ["dHJpcC1hbm46c2VjcmV0", "dHJpcC1ib2I6c2VjcmV0"];

/// Deletes this test's objects from RabbitMQ when it is dropped.
struct Imported;

impl Imported {
    fn new(file: &str) -> Self {
        let imported = Self;
        must("POST", PATH, file);
        imported
    }
}

impl Drop for Imported {
    fn drop(&mut self) {
        for object in ["vhosts/trip", "users/trip-ann", "users/trip-bob", "global-parameters/trip-owner"] {
            let _ = ask("DELETE", &format!("/api/{object}"), "");
        }
    }
}

/// Returns a file with only this test's entries.
fn own(file: &str) -> Map<String, Value> {
    let mut file: Map<String, Value> = serde_json::from_str(file).unwrap();
    for list in file.values_mut().filter_map(Value::as_array_mut) {
        list.retain(|it| it["vhost"] == "trip" || it["name"].as_str().is_some_and(|name| name.starts_with("trip")));
    }
    file
}

/// Returns this test's entries in order. FerryMQ exports no hash that RabbitMQ reads, so those are left out.
fn entries(file: &str) -> Vec<String> {
    let mut entries = Vec::new();
    for (section, list) in own(file) {
        let Value::Array(list) = list else { continue };
        for mut entry in list {
            let fields = entry.as_object_mut().unwrap();
            fields.remove("password_hash");
            fields.remove("hashing_algorithm");
            entries.push(format!("{section}: {entry}"));
        }
    }
    entries.sort();
    entries
}

#[test]
fn definitions_return_to_rabbitmq_unchanged_but_for_passwords() {
    let home = Home::with(&include_str!("../clients/management.yaml").replace("replicas: 3", "replicas: 1"));
    let _dev = home.start();
    let base = format!("http://127.0.0.1:{}", home.base_port + 30);
    let ferry = |login: &str, method: &str, path: &str, body: &str| {
        let (status, answer) = ask_at(&base, login, method, path, body);
        assert_eq!(status, 200, "{method} {path}: {answer}");
        answer
    };

    let imported = Imported::new(DEFINITIONS);
    let original = must("GET", PATH, "");
    assert!(entries(&original).len() >= entries(DEFINITIONS).len(), "{original}");
    drop(imported);
    assert_eq!(entries(&must("GET", PATH, "")), Vec::<String>::new());

    // An import cannot change the default user, which is `guest` on both sides.
    let skipped = ferry(GUEST, "POST", "/api/definitions?skip=unsupported", &original);
    assert!(skipped.contains("'guest'") && !skipped.contains("trip"), "{skipped}");
    for login in LOGINS {
        ferry(login, "GET", "/api/whoami", "");
    }

    // The whole file would remove the password of RabbitMQ's `guest`, which the other tests need.
    let exported = Value::Object(own(&ferry(GUEST, "GET", PATH, "")));
    let _imported = Imported::new(&exported.to_string());
    assert_eq!(entries(&must("GET", PATH, "")), entries(&original));
}
