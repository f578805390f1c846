//! What of a virtual host FerryMQ keeps elsewhere, or has not: policies, users, permissions, its bounds.

use serde_json::Value;

use super::{definitions::Definitions, plan::Plan};

const HIDDEN: &str = "not seen: only an administrator may (rabbitmqctl set_user_tags USER administrator)";

/// Warns where a virtual host goes into one of another name, as others may go there too: nothing in FerryMQ tells whose a
/// queue was. Gives the warning, to be said before anything is made as well.
pub(super) fn leave_virtual_host(from: &str, to: &str, plan: &mut Plan) -> Option<String> {
    if from == to {
        return None;
    }
    let why = format!(
        "virtual host '{from}' goes into '{to}', and is not kept apart from others that go there: queues and exchanges of \
         one name become one, and permissions such as '.*' reach those of all. Give each virtual host a cluster of its \
         own, or see that no names are the same and narrow the permissions"
    );
    plan.leave("vhost", from, why.as_str());
    Some(why)
}

/// Names all policies, whichever queues are chosen: RabbitMQ tells what they give a queue only with its statistics, and
/// they are for exchanges too.
pub(super) fn leave_policies(definitions: &Definitions, plan: &mut Plan) {
    for (policies, which) in [(&definitions.policies, "one"), (&definitions.operator_policies, "operator policy")] {
        for policy in policies.iter().flatten() {
            let definition = Value::Object(policy.definition.clone());
            let why = format!("FerryMQ has no policies; this {which} gives '{}' {definition}", policy.pattern);
            plan.leave("policy", &policy.name, why);
        }
    }
    if definitions.policies.is_none() {
        plan.leave("policies", "", HIDDEN);
    } else if definitions.operator_policies.is_none() {
        plan.leave("policies", "", "operator policies were not seen (rabbitmqctl list_operator_policies -p VHOST)");
    }
}

/// Says of each user what becomes of it.
pub(super) fn leave_users(definitions: &Definitions, plan: &mut Plan) {
    match (&definitions.users, &definitions.permissions) {
        (Some(users), Some(permissions)) => {
            for permission in permissions {
                let Some(user) = users.iter().find(|user| user.name == permission.user) else { continue };
                let why = format!(
                    "write a User with `permissions: [{{configure: {}, write: {}, read: {}}}]`; it gets a password of its own",
                    quoted(&permission.configure),
                    quoted(&permission.write),
                    quoted(&permission.read)
                );
                plan.leave("user", &user.name, why);
                warn_of_topic_permissions(&user.name, definitions, plan);
            }
        }
        _ => plan.leave("users", "", HIDDEN),
    }
}

/// Says where the `User` that is advised may do more than this user does in RabbitMQ.
fn warn_of_topic_permissions(user: &str, definitions: &Definitions, plan: &mut Plan) {
    let Some(all) = &definitions.topic_permissions else {
        let why = "its topic permissions were not seen; FerryMQ has none, so look whether that User may do more \
                   (rabbitmqctl list_topic_permissions -p VHOST)";
        return plan.leave("user", user, why);
    };
    for permission in all.iter().filter(|permission| permission.user == user) {
        let why = format!(
            "that User may do more: FerryMQ has no topic permissions, and one keeps it to the keys {{write: {}, read: {}}} of \
             exchange {}. Leave that exchange out of its `write` and `read`, or it publishes and binds with any key",
            quoted(&permission.write),
            quoted(&permission.read),
            quoted(&permission.exchange)
        );
        plan.leave("user", user, why);
    }
}

/// A text as it is written in YAML.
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
        leave_users(&all, &mut plan);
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
            ..Definitions::default()
        };
        let mut plan = Plan::default();
        leave_users(&all, &mut plan);
        plan
    }

    #[test]
    fn a_topic_permission_is_warned_of_beside_its_user() {
        let plan = said_with(r#"[{"user":"tenant","vhost":"/","exchange":"events","write":"^a","read":"^b"}]"#);
        let names: Vec<_> = plan.left.iter().map(|left| left.name.as_str()).collect();
        assert_eq!(names, ["tenant", "tenant", "billing"]);
        assert!(plan.left[1].why.contains("{write: '^a', read: '^b'} of exchange 'events'"), "{plan:?}");
    }

    #[test]
    fn topic_permissions_that_were_not_seen_are_not_taken_for_none() {
        assert_eq!(said_with("[]").left.len(), 2);
        let plan = said_with("null");
        assert_eq!(plan.left.iter().filter(|left| left.why.contains("were not seen")).count(), 2, "{plan:?}");
    }
}
