//! Answers as tables.

use std::{collections::BTreeMap, time::SystemTime};

use ferrymq_admin_api::{
    CertificatePurpose, CertificateView, ClusterStatus, NodeStatus, QueueView, Safety, TopicView, UserView,
};

use crate::table::{Table, optional, plain};

pub(super) fn node(node: &NodeStatus) -> String {
    let mut table = Table::new(["ORDINAL", "PHASE", "NODE", "UUID", "CLUSTER", "VERSION", "MESSAGE"]);
    table.row([
        node.ordinal.to_string(),
        format!("{:?}", node.phase),
        node.node_id.map(|id| id.to_string()).unwrap_or_default(),
        node.uuid.clone(),
        node.cluster_id.clone().unwrap_or_default(),
        node.version.clone(),
        node.message.clone(),
    ]);
    if node.certificates.is_empty() {
        return table.to_string();
    }
    format!("{table}\n{}", certificates(&node.certificates))
}

fn certificates(certificates: &[CertificateView]) -> Table {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let good_for = |until: u64| match until.checked_sub(now) {
        Some(left) if left >= 172_800 => format!("{} days", left / 86_400),
        Some(left) => format!("{} minutes", left / 60),
        None => "has expired".to_owned(),
    };
    let mut table = Table::new(["CERTIFICATE FOR", "SERIAL", "GOOD FOR", "PROBLEM"]);
    for certificate in certificates {
        let purpose = match certificate.purpose {
            CertificatePurpose::Clients => "clients",
            CertificatePurpose::Cluster => "the cluster",
        };
        table.row([
            purpose.to_owned(),
            certificate.serial.clone().unwrap_or_else(|| "none".to_owned()),
            certificate.not_after.map(good_for).unwrap_or_default(),
            certificate.problem.clone().unwrap_or_default(),
        ]);
    }
    table
}

pub(super) fn cluster(cluster: &ClusterStatus) -> String {
    let names: BTreeMap<u64, u32> = cluster.nodes.iter().map(|node| (node.id, node.ordinal)).collect();
    // People know a broker by its ordinal. A node that has left the cluster is shown by its id.
    let name = |id: &u64| names.get(id).map_or_else(|| format!("node {id}"), |ordinal| format!("broker {ordinal}"));
    let names = |ids: &[u64]| ids.iter().map(name).collect::<Vec<_>>().join(", ");

    let mut nodes = Table::new(["BROKER", "NODE", "REACHABLE", "LEADS", "REPLICAS", "ZONE", "VERSION", "UUID"]);
    for node in &cluster.nodes {
        nodes.row([
            node.ordinal.to_string(),
            node.id.to_string(),
            yes_or_no(node.reachable),
            node.leaders.to_string(),
            if node.draining { format!("{}, draining", node.replicas) } else { node.replicas.to_string() },
            node.zone.clone().unwrap_or_default(),
            node.version.clone().unwrap_or_default(),
            node.uuid.clone(),
        ]);
    }
    let mut shards = Table::new(["SHARD", "HEALTHY", "LEADER", "VOTERS", "IN SYNC"]);
    for shard in &cluster.shards {
        shards.row([
            if shard.id == 0 { "catalogue".to_owned() } else { shard.id.to_string() },
            yes_or_no(shard.healthy),
            shard.leader.as_ref().map(name).unwrap_or_default(),
            names(&shard.voters),
            names(&shard.in_sync),
        ]);
    }
    format!(
        "cluster {}, level {}: {} messages in {} queues\n\n{nodes}\n{shards}",
        cluster.cluster_id, cluster.level, cluster.messages, cluster.queues
    )
}

pub(super) fn topics(topics: &[TopicView]) -> String {
    if topics.is_empty() {
        return "there are no topics\n".to_owned();
    }
    let mut table =
        Table::new(["VHOST", "TOPIC", "TYPE", "OWNER", "QUEUE", "MESSAGES", "CONSUMERS", "REPLICATED", "IN SYNC"]);
    for topic in topics {
        let declaration = &topic.declaration;
        let in_sync = if topic.in_sync { "yes".to_owned() } else { format!("no: {}", topic.drift) };
        let mut row = |queue: &str, messages: String, consumers: String| {
            table.row([
                declaration.virtual_host.clone(),
                declaration.name.clone(),
                declaration.exchange_type.clone(),
                declaration.owner.name.clone(),
                queue.to_owned(),
                messages,
                consumers,
                yes_or_no(topic.replicated && topic.fewer_mirrors.is_none()),
                in_sync.clone(),
            ]);
        };
        if topic.queues.is_empty() && topic.partitions.is_empty() {
            row("", String::new(), String::new());
        }
        for queue in topic.queues.iter().chain(&topic.partitions) {
            // Only a leader counts them.
            let messages = if queue.leader.is_some() { queue.messages.to_string() } else { "-".to_owned() };
            row(&queue.name, messages, queue.consumers.to_string());
        }
    }
    table.to_string()
}

pub(super) fn users(users: &[UserView]) -> String {
    let mut table = Table::new(["USER", "OWNER", "VHOST", "CONFIGURE", "WRITE", "READ"]);
    for user in users {
        // Leading or trailing blanks would be invisible in a column.
        let name = if user.name.trim() == user.name { user.name.clone() } else { format!("{:?}", user.name) };
        let Some(declared) = &user.declared else {
            table.row([name.as_str(), "the cluster", "every one", ".*", ".*", ".*"].map(str::to_owned));
            continue;
        };
        let owner = match &declared.owner {
            Some(owner) => owner.name.clone(),
            None if declared.password_version.is_empty() => "none: locked".to_owned(),
            None => String::new(),
        };
        if declared.permissions.is_empty() {
            let none = String::new;
            table.row([name, owner, "none".to_owned(), none(), none(), none()]);
            continue;
        }
        for permission in &declared.permissions {
            table.row([
                name.clone(),
                owner.clone(),
                permission.virtual_host.clone(),
                permission.configure.clone(),
                permission.write.clone(),
                permission.read.clone(),
            ]);
        }
    }
    format!("{table}{}", restrictions(users))
}

/// Returns the topic permissions and the limits of those users that have any.
fn restrictions(users: &[UserView]) -> String {
    let mut topics = Table::new(["USER", "VHOST", "EXCHANGE", "WRITE KEYS", "READ KEYS"]);
    let mut limits = Table::new(["USER", "MAX CONNECTIONS", "MAX CHANNELS"]);
    for UserView { name, declared } in users {
        let Some(all) = declared.as_ref().map(|declared| &declared.restrictions) else { continue };
        for it in &all.topic_permissions {
            topics.row([name, &it.virtual_host, &it.exchange, &it.write, &it.read].map(String::clone));
        }
        if all.max_connections.or(all.max_channels).is_some() {
            limits.row([name.clone(), optional(all.max_connections), optional(all.max_channels)]);
        }
    }
    topics.appendix() + &limits.appendix()
}

pub(super) fn queue(queue: QueueView) -> String {
    let effective = *queue.effective.unwrap_or_default();
    let mut table = Table::new(["QUEUE", "MESSAGES", "CONSUMERS", "POLICY", "OPERATOR POLICY"]);
    // Only a leader counts them.
    let [messages, consumers] = [queue.messages, queue.consumers.into()].map(|it| optional(queue.leader.and(Some(it))));
    table.row([queue.name, messages, consumers, optional(effective.policy), optional(effective.operator_policy)]);
    let mut attributes = Table::new(["ATTRIBUTE", "VALUE"]);
    for (name, value) in effective.attributes.entries() {
        attributes.row([name.to_owned(), if value.is_empty() { "''".to_owned() } else { value }]);
    }
    let missing = effective.attributes.dead_letter_exchange.filter(|_| effective.dead_letter_exchange_missing);
    let warning = missing.map(|name| format!("\nits dead-letter exchange '{}' does not exist\n", plain(&name)));
    format!("{table}{}{}", attributes.appendix(), optional(warning))
}

pub(super) fn safety(safety: &Safety) -> String {
    if safety.safe { "yes\n".to_owned() } else { format!("no: {}\n", safety.reason) }
}

pub(super) fn yes_or_no(yes: bool) -> String {
    if yes { "yes" } else { "no" }.to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn blanks_at_the_end_of_a_name_are_seen() {
        let table = users(&["shop", "shop "].map(|name| UserView { name: name.to_owned(), declared: None }));
        let names: Vec<&str> = table.lines().filter_map(|line| line.split("  ").next()).collect();
        assert_eq!(names, ["USER", "shop", "\"shop \""]);
    }

    #[test]
    fn a_queue_without_a_leader_is_not_shown_as_empty() {
        let declaration = json!({"virtualHost": "/", "name": "orders", "owner": {"name": "shop/orders", "uid": "1"},
            "adoption": "Refuse", "exchangeType": "topic"});
        let queues = json!([{"name": "led", "messages": 0, "consumers": 0, "leader": 1},
            {"name": "unled", "messages": 0, "consumers": 0}]);
        let view =
            json!({"declaration": declaration, "inSync": true, "drift": "", "replicated": false, "queues": queues});
        let table = topics(&[serde_json::from_value(view).unwrap()]);
        let messages: Vec<&str> = table.lines().filter_map(|line| line.split_whitespace().nth(5)).collect();
        assert_eq!(messages, ["MESSAGES", "0", "-"]);
    }
}
