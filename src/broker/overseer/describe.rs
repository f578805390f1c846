//! Converts the catalogue's records to the ports' types.

use ferrymq_catalogue::{
    self as stored, ADMINISTRATOR, ApplyTo, Catalogue, ExchangeRecord, ExtendedBinding, PermissionRecord, PolicyKind,
    PolicyRecord, QueueRecord, Retention, Standing, TextKey, TopicSpec,
};
use ferrymq_core::{
    ExchangeDeclaration, ExchangeKind, ExchangeName, LogDeclaration, QueueAttributes, QueueDeclaration, QueueName,
    QueueType,
};
use ferrymq_overseer::{
    Binding, Destination, Exchange, ExchangeDefinition, Permission, Policy, Queue, QueueDefinition, QueueKind, Table,
    Topic, TopicPermission, Translator, User, VirtualHost,
};
use ferrymq_queue::QueueId;
use serde_json::Value;

/// RabbitMQ's words for what a policy applies to.
pub(super) const APPLY_TO: [(&str, ApplyTo); 5] = [
    ("all", ApplyTo::All),
    ("exchanges", ApplyTo::Exchanges),
    ("queues", ApplyTo::Queues),
    ("classic_queues", ApplyTo::ClassicQueues),
    ("quorum_queues", ApplyTo::QuorumQueues),
];

/// Returns a queue without its brokers and figures. Returns `None` for an internal queue.
pub(super) fn queue(catalogue: &Catalogue, translator: &dyn Translator, vhost: &str, name: &str) -> Option<Queue> {
    let QueueRecord { id, shard, durable, auto_delete, exclusive } = *catalogue.client_queue(vhost, name)?;
    let id = QueueId::new(id)?;
    let (log, attributes) = (catalogue.log(id).map(Retention::declaration), catalogue.declared_attributes(id));
    let kind = match (log, attributes.queue_type) {
        (Some(_), _) => QueueKind::Stream,
        (None, Some(QueueType::Quorum)) => QueueKind::Quorum,
        (None, _) => QueueKind::Classic,
    };
    // A topic that has adopted a log may have changed its retention.
    let arguments = declared(catalogue, &TextKey::Queue(id.get()))
        .filter(|_| !catalogue.keeps_as_its_topic(vhost, name))
        .unwrap_or_else(|| arguments(translator, log, attributes));
    let policies = [PolicyKind::Regular, PolicyKind::Operator].map(|kind| catalogue.policy_of_queue(id, kind));
    let mut policy_definition = Table::new();
    for (key, value) in policies.iter().flatten().flat_map(|policy| definition(catalogue, translator, policy)) {
        // The lower of two limits wins, and a negative number is no limit. Otherwise the operator policy wins.
        let regular = policy_definition.get(&key).and_then(Value::as_u64);
        if regular.is_none_or(|regular| value.as_u64().is_some_and(|cap| cap < regular)) {
            policy_definition.insert(key, value);
        }
    }
    let [policy, operator_policy] = policies.map(|policy| policy.map(|it| it.name.clone()));
    let effective = catalogue.configuration(id).map(|it| it.attributes.clone()).unwrap_or_default();
    Some(Queue {
        definition: QueueDefinition { vhost: vhost.to_owned(), name: name.to_owned(), durable, auto_delete, arguments },
        kind,
        exclusive: exclusive.is_some(),
        owner: catalogue.topic_of_queue(vhost, name).map(owner),
        policy,
        operator_policy,
        policy_definition,
        effective: policy_keys(translator, log, effective),
        shard,
        ..Queue::default()
    })
}

/// Reconstructs a queue's arguments from what the catalogue records.
pub(super) fn arguments(
    translator: &dyn Translator,
    log: Option<LogDeclaration>,
    attributes: QueueAttributes,
) -> Table {
    let Ok(name) = QueueName::new("") else { return Table::new() };
    let queue =
        QueueDeclaration { name, durable: true, exclusive: false, auto_delete: false, mirrors: None, log, attributes };
    translator.queue_arguments(&queue)
}

fn policy_keys(translator: &dyn Translator, log: Option<LogDeclaration>, attributes: QueueAttributes) -> Table {
    let rules = arguments(translator, log, attributes).into_iter().filter(|(name, _)| name != "x-queue-type");
    rules.map(|(name, value)| (name.trim_start_matches("x-").to_owned(), value)).collect()
}

fn declared(catalogue: &Catalogue, key: &TextKey) -> Option<Table> {
    serde_json::from_str(catalogue.text(key)?).ok()
}

fn owner(topic: &TopicSpec) -> String {
    format!("Topic {}", topic.owner_name)
}

pub(super) fn exchange(
    catalogue: &Catalogue,
    translator: &dyn Translator,
    vhost: &str,
    name: &str,
) -> Option<Exchange> {
    const DEFAULT: ExchangeRecord =
        ExchangeRecord { kind: ExchangeKind::Direct, durable: true, auto_delete: false, internal: false };
    let all = &catalogue.records.virtual_hosts.get(vhost)?.exchanges;
    let ExchangeRecord { kind, durable, auto_delete, internal } =
        if name.is_empty() { DEFAULT } else { *all.get(name)? };
    let stored::ExchangeArguments { alternate, delayed } = catalogue.exchange_arguments(vhost, name);
    let alternate = alternate.and_then(|name| ExchangeName::new(name).ok());
    let actual = ExchangeDeclaration {
        name: ExchangeName::new(name).ok()?,
        kind,
        durable,
        auto_delete,
        internal,
        alternate,
        delayed,
    };
    let definition = translator.exchange_definition(vhost, &actual);
    // Exchanges have no numbers, so a text that came late may describe an earlier one of this name.
    let as_declared = declared(catalogue, &TextKey::Exchange(vhost.to_owned(), name.to_owned()))
        .map(|arguments| ExchangeDefinition { arguments, ..definition.clone() })
        .filter(|it| translator.exchange(it).is_ok_and(|parsed| parsed == actual));
    Some(Exchange {
        definition: as_declared.unwrap_or(definition),
        policy: catalogue.policy_of_exchange(vhost, name).filter(|_| !name.is_empty()).map(|it| it.name.clone()),
        owner: catalogue.owned_topic(vhost, name).map(owner),
    })
}

pub(super) fn binding(translator: &dyn Translator, vhost: &str, binding: &ExtendedBinding) -> Binding {
    Binding {
        vhost: vhost.to_owned(),
        source: binding.source.clone(),
        destination: match binding.destination.clone() {
            stored::Destination::Queue(name) => Destination::Queue(name),
            stored::Destination::Exchange(name) => Destination::Exchange(name),
        },
        routing_key: binding.key.clone(),
        arguments: translator.binding_arguments(&binding.arguments),
    }
}

pub(super) fn topic(catalogue: &Catalogue, vhost: &str, name: &str) -> Option<Topic> {
    let spec = &catalogue.records.topics.get(&(vhost.to_owned(), name.to_owned()))?.spec;
    Some(Topic {
        vhost: vhost.to_owned(),
        name: name.to_owned(),
        kind: spec.kind.to_string(),
        owner: spec.owner_name.clone(),
        queues: spec.queues.iter().map(|queue| queue.name.clone()).collect(),
        partitions: catalogue.partitions_of(spec),
    })
}

/// Reconstructs a policy's definition from what the catalogue records.
pub(super) fn recorded_definition(translator: &dyn Translator, policy: &stored::Policy) -> Table {
    let mut keys = policy_keys(translator, None, policy.attributes.clone());
    keys.extend(policy.alternate_exchange.as_deref().map(|name| ("alternate-exchange".to_owned(), name.into())));
    keys
}

fn definition(catalogue: &Catalogue, translator: &dyn Translator, policy: &stored::Policy) -> Table {
    declared(catalogue, &TextKey::of_policy(policy)).unwrap_or_else(|| recorded_definition(translator, policy))
}

pub(super) fn policy(catalogue: &Catalogue, translator: &dyn Translator, record: &PolicyRecord) -> Policy {
    let policy = &record.policy;
    Policy {
        vhost: policy.virtual_host.clone(),
        name: policy.name.clone(),
        operator: policy.kind == PolicyKind::Operator,
        pattern: policy.pattern.clone(),
        apply_to: APPLY_TO.iter().filter(|(_, it)| *it == policy.apply_to).map(|(word, _)| *word).collect(),
        priority: policy.priority,
        definition: definition(catalogue, translator, policy),
        managed: record.managed,
    }
}

/// Returns the text that [`virtual_host`] reads the description and the tags from.
pub(super) fn host_text(description: &str, tags: &[String]) -> Option<String> {
    (!description.is_empty() || !tags.is_empty())
        .then(|| Value::Array(vec![description.into(), tags.into()]).to_string())
}

pub(super) fn virtual_host(catalogue: &Catalogue, name: &str) -> Option<VirtualHost> {
    catalogue.records.virtual_hosts.get(name)?;
    let text = catalogue.text(&TextKey::VirtualHost(name.to_owned()));
    let (description, tags) = text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let stored::HostSettings { default_queue_type, max_connections, max_queues } = catalogue.host_settings(name);
    let (queues, managed) = (catalogue.queue_count(name), catalogue.is_managed_host(name));
    Some(VirtualHost {
        name: name.to_owned(),
        description,
        tags,
        default_queue_type,
        max_connections,
        max_queues,
        queues,
        managed,
    })
}

pub(super) fn tags(catalogue: &Catalogue, user: &str) -> Vec<String> {
    match catalogue.standing(user) {
        Standing::Everything => vec![ADMINISTRATOR.to_owned()],
        _ => catalogue.user_tags(user).to_vec(),
    }
}

pub(super) fn user(catalogue: &Catalogue, name: &str) -> Option<User> {
    let (record, limits) = (catalogue.records.users.get(name)?, catalogue.user_limits(name));
    let (permissions, owner) = match catalogue.declared_user(name) {
        Some(spec) => {
            (spec.permissions.clone(), (!spec.owner_uid.is_empty()).then(|| format!("User {}", spec.owner_name)))
        }
        None => {
            let hosts = catalogue.records.virtual_hosts.keys();
            (hosts.map(|host| PermissionRecord::full(host)).collect(), Some("MessageQueue".to_owned()))
        }
    };
    let permission =
        |PermissionRecord { virtual_host: vhost, configure, write, read }| Permission { vhost, configure, write, read };
    let of_topic = |stored::TopicPermission { virtual_host: vhost, exchange, write, read }| TopicPermission {
        vhost,
        exchange,
        write,
        read,
    };
    Some(User {
        name: name.to_owned(),
        tags: tags(catalogue, name),
        password_hash: record.password_hash.clone(),
        permissions: permissions.into_iter().map(permission).collect(),
        topic_permissions: limits.topic_permissions.iter().cloned().map(of_topic).collect(),
        max_connections: limits.max_connections,
        max_channels: limits.max_channels,
        owner,
    })
}
