//! What people and the operator write: files of resources, calls of the admin API, permissions.

use ferrymq_admin_api::{
    AdminError, Adoption, AsSeen, BackupRemoval, BackupRequest, BackupView, CatalogueView, ClusterStatus,
    Configuration, Draining, Formation, Member, NewUser, NodeRemoval, NodeStatus, Owner, PolicyDeclaration,
    PolicyRemoval, QueueInTopic, QueueLookup, Safety, ShardLoss, ShardRemoval, TopicDeclaration, TopicList,
    TopicRemoval, TopicView, TopicsAfter, UserDeclaration, UserList, UserRemoval, UserView, UsersAfter, VirtualHost,
    VirtualHostRemoval, VirtualHostSet, VirtualHostView, ZoneOfNode,
};
use ferrymq_api::{CheckedUser, Resource, User, parse_resources};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{of_texts, parts};

/// A longer file is not written again: aliases make much of little.
const MOST_AGAIN: usize = 64 << 10;
/// YAML has no keys of more than 1,024 characters on a line, and each byte may be written by six.
const LONGEST_KEY: usize = 100;

/// A file as `ferrymq dev` and `kubectl apply` are given it. What is read of it is read again as it was written.
pub(crate) fn file(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let Some(written) = parse_resources(text, "input.yaml").ok().as_deref().and_then(written) else { return };
    let read = parse_resources(&written, "written.yaml").expect("what was written can be read");
    // The first had more than is written.
    if let Some(again) = self::written(&read) {
        assert_eq!(parse_resources(&again, "written.yaml"), Ok(read));
    }
}

/// Resources as a file; none where they cannot be written as one.
fn written(resources: &[Resource]) -> Option<String> {
    let mut documents = Vec::new();
    for resource in resources {
        let mut value = match resource {
            Resource::MessageQueue(resource, _) => serde_json::to_value(resource),
            Resource::Topic(resource, _) => serde_json::to_value(resource),
            Resource::User(resource, _) => serde_json::to_value(resource),
            Resource::Backup(resource, _) => serde_json::to_value(resource),
            Resource::Other { .. } => continue,
        }
        .expect("a resource can be written");
        // Times before Christ are read, and not written so that they are.
        if let Some(Value::Object(metadata)) = value.get_mut("metadata") {
            metadata
                .retain(|key, _| !["creationTimestamp", "deletionTimestamp", "managedFields"].contains(&key.as_str()));
        }
        if !has_short_keys(&value) {
            return None;
        }
        documents.push(value.to_string());
    }
    let text = documents.join("\n---\n");
    // JSON is YAML, but for what has to be escaped there.
    (text.len() <= MOST_AGAIN).then(|| text.chars().map(escaped).collect())
}

fn escaped(character: char) -> String {
    match u32::from(character) {
        code @ 0x1_0000.. => format!("\\U{code:08x}"),
        code @ 0x7f.. => format!("\\u{code:04x}"),
        _ => character.to_string(),
    }
}

fn has_short_keys(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.iter().all(|(key, value)| key.len() <= LONGEST_KEY && has_short_keys(value)),
        Value::Array(items) => items.iter().all(has_short_keys),
        _ => true,
    }
}

/// The examples of all kinds, in one file.
pub(crate) fn examples() -> Vec<Vec<u8>> {
    let examples = [
        include_str!("../../kubernetes/api/examples/messagequeue.yaml"),
        include_str!("../../kubernetes/api/examples/topic.yaml"),
        include_str!("../../kubernetes/api/examples/user.yaml"),
        include_str!("../../kubernetes/api/examples/backup.yaml"),
    ];
    vec![examples.join("\n---\n").into_bytes()]
}

/// What is read of each request and answer of the admin API, and of a broker's configuration.
const CALLS: [fn(&[u8]); 34] = [
    there_and_back::<AdminError>,
    there_and_back::<BackupRemoval>,
    there_and_back::<BackupRequest>,
    there_and_back::<BackupView>,
    there_and_back::<CatalogueView>,
    there_and_back::<ClusterStatus>,
    there_and_back::<Configuration>,
    there_and_back::<Draining>,
    there_and_back::<Formation>,
    there_and_back::<AsSeen<NewUser>>,
    there_and_back::<NodeRemoval>,
    there_and_back::<NodeStatus>,
    there_and_back::<Safety>,
    there_and_back::<ShardLoss>,
    there_and_back::<ShardRemoval>,
    there_and_back::<AsSeen<TopicDeclaration>>,
    there_and_back::<TopicList>,
    there_and_back::<TopicRemoval>,
    there_and_back::<TopicView>,
    there_and_back::<TopicsAfter>,
    there_and_back::<AsSeen<UserDeclaration>>,
    there_and_back::<UserList>,
    there_and_back::<UserRemoval>,
    there_and_back::<UserView>,
    there_and_back::<UsersAfter>,
    there_and_back::<Vec<UserView>>,
    there_and_back::<VirtualHost>,
    there_and_back::<VirtualHostRemoval>,
    there_and_back::<AsSeen<VirtualHostSet>>,
    there_and_back::<Vec<VirtualHostView>>,
    there_and_back::<PolicyDeclaration>,
    there_and_back::<PolicyRemoval>,
    there_and_back::<QueueLookup>,
    there_and_back::<ZoneOfNode>,
];

/// A body of the admin API, taken for each of those that there are.
pub(crate) fn call(input: &[u8]) {
    CALLS.iter().for_each(|read| read(input));
}

fn there_and_back<T: Serialize + DeserializeOwned + PartialEq>(input: &[u8]) {
    let Ok(value) = serde_json::from_slice::<T>(input) else { return };
    let written = serde_json::to_vec(&value).expect("its keys are texts");
    let again: T = serde_json::from_slice(&written).expect("what was written can be read");
    // Some have passwords, and cannot be shown.
    assert!(again == value, "it is another one once it was written");
}

/// The largest calls.
pub(crate) fn calls() -> Vec<Vec<u8>> {
    let formation = Formation {
        cluster_id: "c".to_owned(),
        members: vec![Member { ordinal: 0, uuid: "u".to_owned(), zone: Some("east".to_owned()) }],
        default_mirrors: 3,
        users: vec![NewUser { name: "guest".to_owned(), password: "guest".to_owned(), loopback_only: true }],
        restore: None,
    };
    let topic = TopicDeclaration {
        virtual_host: "/".to_owned(),
        name: "orders".to_owned(),
        owner: Owner { name: "shop/orders".to_owned(), uid: "uid".to_owned() },
        adoption: Adoption::Refuse,
        exchange_type: "topic".to_owned(),
        mirrors: Some(3),
        bindings: Vec::new(),
        queues: vec![QueueInTopic {
            name: "paid".to_owned(),
            routing_keys: vec!["paid.*".to_owned()],
            attributes: None,
        }],
        log: None,
        moving: Vec::new(),
    };
    let topic = AsSeen { declaration: topic, seen: Some(7) };
    [serde_json::to_vec(&formation), serde_json::to_vec(&topic)].map(|call| call.expect("its keys are texts")).into()
}

/// A name, and the expression of a permission. The broker takes exactly those that the operator does, or fewer of those with
/// look-around, and matching ends.
pub(crate) fn permission(input: &[u8]) {
    let texts = parts(input);
    let [name, expression, ..] = texts[..] else { return };
    let (name, expression) = (String::from_utf8_lossy(name), String::from_utf8_lossy(expression));
    let is_taken = ferrymq_broker::fuzz::permission(&expression, &name).is_some();
    if !is_taken && ["(?=", "(?!", "(?<=", "(?<!"].iter().any(|opening| expression.contains(opening)) {
        return;
    }
    let user = json!({
        "apiVersion": "ferrymq.io/v1alpha1",
        "kind": "User",
        "metadata": {"name": "billing"},
        "spec": {"cluster": "orders", "permissions": [{"write": expression}]},
    });
    let user: User = serde_json::from_value(user).expect("that is a user");
    assert_eq!(CheckedUser::check(&user).is_ok(), is_taken, "{expression:?}: {:?}", CheckedUser::check(&user));
}

/// Expressions as people write them.
pub(crate) fn permissions() -> Vec<Vec<u8>> {
    let of = |expression| of_texts(&["orders.eu", expression]);
    ["^(orders|bills)\\.[a-z]{2,9}$", "(?i)^Orders", "^(?P<id>[^.]+)\\.\\pL*?\\b", ""].map(of).into()
}
