//! Plans what AMQP cannot declare: the settings of the virtual host, policies, and users.

use ferrymq_admin_api::{ApplyTo, Policy, QueueType, VirtualHost};
use serde_json::Value;

use super::{
    definitions::{self, Definitions},
    plan::Plan,
};
use crate::{ctl::policies, table::pairs};

const NEEDS_ADMIN: &str = "give --with-admin, or write it into spec.virtualHosts";
const HIDDEN: &str = "not seen: only an administrator may (rabbitmqctl set_user_tags USER administrator)";

/// Warns if a virtual host is imported into one with another name: others may be imported there too, and FerryMQ does
/// not record where a queue came from. Returns the warning, so that it can also be printed before anything is created.
pub(super) fn leave_virtual_host(from: &str, to: &str, plan: &mut Plan) -> Option<String> {
    if from == to {
        return None;
    }
    let why = format!(
        "virtual host '{from}' goes into '{to}', and is not kept apart from others that go there: queues and exchanges of \
         one name become one, and permissions such as '.*' reach those of all. Give it a virtual host of its own in \
         --to, or see that no names are the same and narrow the permissions"
    );
    plan.leave("vhost", from, why.as_str());
    Some(why)
}

/// Plans the settings of the virtual host, which is `host` in FerryMQ.
pub(super) fn plan_host(definitions: &Definitions, host: &str, with_admin: bool, plan: &mut Plan) {
    if definitions.host_limits.is_none() {
        plan.leave("limits", "", HIDDEN);
    }
    let limit = |key| definitions.host_limits.iter().flatten().find_map(|limits| limits.get(key));
    let wanted = VirtualHost {
        name: host.to_owned(),
        default_queue_type: (definitions.default_queue_type.as_deref() == Some("quorum")).then_some(QueueType::Quorum),
        max_connections: limit("max-connections"),
        max_queues: limit("max-queues"),
    };
    match settings(&wanted) {
        none if none.is_empty() => {}
        _ if with_admin => plan.host = Some(wanted),
        settings => plan.leave("vhost", host, format!("{NEEDS_ADMIN}: {settings}")),
    }
}

/// Returns those settings of a virtual host that are set.
pub(super) fn settings(host: &VirtualHost) -> String {
    let all = [
        host.default_queue_type.map(|kind| ("defaultQueueType", kind.as_str().to_owned())),
        host.max_connections.map(|most| ("maxConnections", most.to_string())),
        host.max_queues.map(|most| ("maxQueues", most.to_string())),
    ];
    pairs(all.into_iter().flatten())
}

/// Plans all policies, whichever queues are chosen. A policy with no keys left is kept too, because it may shield
/// queues from another.
pub(super) fn plan_policies(definitions: &Definitions, with_admin: bool, plan: &mut Plan) {
    for (all, operator) in [(&definitions.policies, false), (&definitions.operator_policies, true)] {
        for given in all.iter().flatten() {
            let (name, pattern) = (given.name.clone(), given.pattern.clone());
            let gives = format!("it gives '{pattern}' {}", Value::Object(given.definition.clone()));
            let Ok(apply_to) = policies::apply_to(&given.apply_to) else {
                plan.leave("policy", &name, format!("no policy applies to {} in FerryMQ; {gives}", given.apply_to));
                continue;
            };
            if !with_admin {
                plan.leave("policy", &name, format!("{NEEDS_ADMIN}: {gives}"));
                continue;
            }
            let priority = given.priority.clamp(i32::MIN.into(), i32::MAX.into()) as i32;
            let mut policy = Policy { name, operator, pattern, apply_to, priority, ..Policy::default() };
            for why in policies::define(&mut policy, &given.definition) {
                plan.leave("policy", &policy.name, format!("{why}; the policy is made without"));
            }
            plan_narrowed(policy, given, plan);
        }
    }
    if definitions.policies.is_none() {
        plan.leave("policies", "", HIDDEN);
    } else if definitions.operator_policies.is_none() {
        plan.leave("policies", "", "operator policies were not seen (rabbitmqctl list_operator_policies -p VHOST)");
    }
}

/// In RabbitMQ a queue ignores a whole policy that has a key for another queue type. Such keys are dropped, so
/// `apply_to` must exclude those queues. Otherwise the policy would give them its limits, or displace the policy with
/// their dead-letter exchange.
fn plan_narrowed(policy: Policy, given: &definitions::Policy, plan: &mut Plan) {
    if policy.apply_to == ApplyTo::Exchanges || !(given.needs_stream() || given.needs_classic()) {
        plan.policies.push(policy);
        return;
    }
    if policy.apply_to == ApplyTo::All && policy.alternate_exchange.is_some() {
        let name = format!("{}-exchanges", policy.name);
        plan.policies.push(Policy { name, apply_to: ApplyTo::Exchanges, ..policy.clone() });
    }
    if given.needs_stream() || policy.apply_to == ApplyTo::QuorumQueues {
        plan.leave(
            "policy",
            &policy.name,
            "it is set for no queue: classic and quorum queues pass over it in RabbitMQ",
        );
    } else {
        plan.policies.push(Policy { apply_to: ApplyTo::ClassicQueues, ..policy });
    }
}

/// Reports the `User` resource to write for each user, for FerryMQ's virtual host `host`. Passwords cannot be imported.
pub(super) fn leave_users(definitions: &Definitions, host: &str, plan: &mut Plan) {
    let (Some(users), Some(permissions)) = (&definitions.users, &definitions.permissions) else {
        return plan.leave("users", "", HIDDEN);
    };
    let host = if host == "/" { String::new() } else { format!("virtualHost: {}, ", quoted(host)) };
    for it in permissions.iter().filter(|it| users.iter().any(|user| user.name == it.user)) {
        let [configure, write, read] = [&it.configure, &it.write, &it.read].map(|text| quoted(text));
        let why = format!(
            "write a User with `permissions: [{{{host}configure: {configure}, write: {write}, read: {read}}}]`{}; it gets a \
             password of its own",
            restrictions(definitions, &it.user, &host)
        );
        plan.leave("user", &it.user, why);
        if definitions.topic_permissions.is_none() {
            let why = "its topic permissions were not seen, so look whether that User may do more \
                       (rabbitmqctl list_topic_permissions -p VHOST)";
            plan.leave("user", &it.user, why);
        }
    }
}

/// Returns the further fields of a `User`, each after a comma.
fn restrictions(definitions: &Definitions, user: &str, host: &str) -> String {
    let topics = definitions.topic_permissions.iter().flatten().filter(|it| it.user == user).map(|it| {
        let [exchange, write, read] = [&it.exchange, &it.write, &it.read].map(|text| quoted(text));
        format!("{{{host}exchange: {exchange}, write: {write}, read: {read}}}")
    });
    let limits = definitions.user_limits.iter().flatten().find(|it| it.user == user);
    let limits = [("maxConnections", "max-connections"), ("maxChannels", "max-channels")]
        .into_iter()
        .filter_map(|(field, key)| Some(format!("{field}: {}", limits?.get(key)?)));
    let (topics, limits) = (topics.collect::<Vec<_>>().join(", "), limits.collect::<Vec<_>>().join(", "));
    let mut fields = String::new();
    if !topics.is_empty() {
        fields.push_str(&format!(", `topicPermissions: [{topics}]`"));
    }
    if !limits.is_empty() {
        fields.push_str(&format!(", `limits: {{{limits}}}`"));
    }
    fields
}

/// Quotes `text` for YAML.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_virtual_host_that_goes_into_another_one_is_warned_of() {
        let mut plan = Plan::default();
        assert!(leave_virtual_host("/", "/", &mut plan).is_none() && plan.left.is_empty(), "{plan:?}");
        let warning = leave_virtual_host("shop", "/", &mut plan).unwrap();
        assert!(warning.contains("'shop' goes into '/'") && warning.contains("'.*'"), "{warning}");
        assert_eq!(plan.left[0].why, warning);
    }

    #[test]
    fn who_may_do_what_is_said_as_it_is_written_here() {
        let users = serde_json::from_str(r#"[{"name":"billing","tags":[]}]"#).unwrap();
        let permissions =
            serde_json::from_str(r#"[{"user":"billing","vhost":"/","configure":"","write":"^o'k$","read":".*"}]"#)
                .unwrap();
        let all = Definitions { users, permissions, ..Definitions::default() };
        let mut plan = Plan::default();
        leave_users(&all, "/", &mut plan);
        assert!(plan.left[0].why.contains("{configure: '', write: '^o''k$', read: '.*'}"), "{plan:?}");
    }

    /// What is said of the users `tenant` and `billing`, who both may do everything but for these topic permissions.
    fn said_with(topic_permissions: &str) -> Plan {
        let permissions = r#"[
            {"user":"tenant","configure":".*","write":".*","read":".*"},
            {"user":"billing","configure":".*","write":".*","read":".*"}]"#;
        let all = Definitions {
            users: serde_json::from_str(r#"[{"name":"tenant"},{"name":"billing"}]"#).unwrap(),
            permissions: serde_json::from_str(permissions).unwrap(),
            topic_permissions: serde_json::from_str(topic_permissions).unwrap(),
            user_limits: serde_json::from_str(r#"[{"user":"tenant","value":{"max-channels":4}}]"#).unwrap(),
            ..Definitions::default()
        };
        let mut plan = Plan::default();
        leave_users(&all, "shop", &mut plan);
        plan
    }

    #[test]
    fn topic_permissions_and_limits_are_written_as_fields_of_their_user() {
        let plan = said_with(r#"[{"user":"tenant","vhost":"/","exchange":"events","write":"^a","read":"^b"}]"#);
        let fields =
            "[{virtualHost: 'shop', exchange: 'events', write: '^a', read: '^b'}]`, `limits: {maxChannels: 4}`";
        assert!(plan.left[0].why.contains(fields) && !plan.left[1].why.contains("`, `"), "{plan:?}");
    }

    #[test]
    fn a_policy_needs_the_admin_api_and_what_was_not_seen_is_not_taken_for_none() {
        let policies = r#"[{"name":"cap","pattern":"^q","definition":{"max-length":9,"ha-mode":"all"}}]"#;
        let all = Definitions { policies: serde_json::from_str(policies).unwrap(), ..Definitions::default() };
        for (with_admin, said, length) in [(false, "--with-admin", None), (true, "'ha-mode'", Some(9))] {
            let mut plan = Plan::default();
            plan_policies(&all, with_admin, &mut plan);
            assert_eq!(plan.policies.first().and_then(|policy| policy.attributes.max_length), length);
            assert!(plan.left[0].why.contains(said) && plan.left[1].why.contains("not seen"), "{plan:?}");
        }
    }

    #[test]
    fn a_policy_reaches_no_queue_that_passes_over_it_in_rabbitmq() {
        for (definition, expected) in [
            (r#"{"max-length":9}"#, vec![ApplyTo::All]),
            (r#"{"ha-mode":"all"}"#, vec![ApplyTo::ClassicQueues]),
            (r#"{"queue-mode":"lazy","alternate-exchange":"rest"}"#, vec![ApplyTo::Exchanges, ApplyTo::ClassicQueues]),
            (r#"{"max-age":"1D","max-length-bytes":9}"#, vec![]),
        ] {
            let policies = format!(r#"[{{"name":"p","pattern":"","apply-to":"all","definition":{definition}}}]"#);
            let all = Definitions { policies: serde_json::from_str(&policies).unwrap(), ..Definitions::default() };
            let mut plan = Plan::default();
            plan_policies(&all, true, &mut plan);
            assert_eq!(
                plan.policies.iter().map(|policy| policy.apply_to).collect::<Vec<_>>(),
                expected,
                "{definition}"
            );
        }
    }

    #[test]
    fn topic_permissions_that_were_not_seen_are_not_taken_for_none() {
        assert_eq!(said_with("[]").left.len(), 2);
        let plan = said_with("null");
        assert_eq!(plan.left.iter().filter(|left| left.why.contains("were not seen")).count(), 2, "{plan:?}");
    }
}
