//! What a user's tags allow. The rules are those of RabbitMQ's management plugin.

use crate::{
    Binding, Change, ClientFilter, Error, ExchangeDefinition, Policy, Principal, QueueDefinition, Result, Role, Scope,
};

pub(super) fn require(who: &Principal, role: Role) -> Result<()> {
    if who.has(role) {
        return Ok(());
    }
    let (user, tag) = (&who.identity.user, role.tag());
    Err(Error::Forbidden(format!("user '{user}' needs the tag '{tag}' for this; ask an administrator for it")))
}

/// Allows looking at what a virtual host has, except for messages.
pub(super) fn may_see(who: &Principal, vhost: &str) -> Result<()> {
    if who.has(Role::Monitoring) { Ok(()) } else { may_use(who, vhost) }
}

/// Allows acting in a virtual host. The port then checks permissions, an administrator's too. The refusal does not
/// reveal whether the virtual host exists.
pub(super) fn may_use(who: &Principal, vhost: &str) -> Result<()> {
    if who.has(Role::Administrator) || who.hosts.contains(vhost) {
        return Ok(());
    }
    let user = &who.identity.user;
    Err(Error::Forbidden(format!(
        "user '{user}' has no permissions on vhost '{vhost:.255}'; ask an administrator for them"
    )))
}

/// Narrows [`Scope::All`] to what the user may see, and refuses named virtual hosts beyond that.
pub(super) fn scope(who: &Principal, wanted: &Scope) -> Result<Scope> {
    match wanted {
        Scope::All if who.has(Role::Monitoring) => Ok(Scope::All),
        Scope::All => Ok(who.hosts.clone()),
        Scope::Only(hosts) => hosts.iter().try_for_each(|vhost| may_see(who, vhost)).map(|()| wanted.clone()),
    }
}

/// Narrows a filter to the user's own clients, unless it has the role `for_others`.
pub(super) fn clients(who: &Principal, wanted: &ClientFilter, for_others: Role) -> Result<ClientFilter> {
    let own = &*who.identity.user;
    match require(who, for_others) {
        Ok(()) => Ok(wanted.clone()),
        Err(refusal) if wanted.user.as_deref().is_some_and(|user| user != own) => Err(refusal),
        Err(_) => Ok(ClientFilter { user: Some(own.to_owned()), ..wanted.clone() }),
    }
}

/// Whether a global parameter is one that everybody sees, and that only an administrator sets.
pub(super) fn identifies_cluster(parameter: &str) -> bool {
    matches!(parameter, "cluster_name" | "cluster_tags")
}

pub(super) fn may_apply(who: &Principal, change: &Change) -> Result<()> {
    match change {
        Change::DeclareExchange(ExchangeDefinition { vhost, .. })
        | Change::DeleteExchange { vhost, .. }
        | Change::DeclareQueue(QueueDefinition { vhost, .. })
        | Change::DeleteQueue { vhost, .. }
        | Change::PurgeQueue { vhost, .. }
        | Change::Bind(Binding { vhost, .. })
        | Change::Unbind(Binding { vhost, .. }) => may_use(who, vhost),
        Change::PutPolicy(Policy { vhost, operator: false, .. })
        | Change::DeletePolicy { vhost, operator: false, .. } => {
            require(who, Role::Policymaker)?;
            may_use(who, vhost)
        }
        Change::SetGlobalParameter { name, .. } if !identifies_cluster(name) => require(who, Role::Policymaker),
        _ => require(who, Role::Administrator),
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_core::Identity;

    use super::*;
    use crate::{HostLimit, Password, Permission};

    fn ann(tag: &str) -> Principal {
        let identity = Identity { user: "ann".into(), number: Some(1), address: [10, 0, 0, 1].into() };
        Principal { identity, tags: vec![tag.to_owned()], hosts: Scope::one("own"), stamp: String::new() }
    }

    fn allowed(change: &Change) -> Vec<&'static str> {
        let tags = ["management", "policymaker", "monitoring", "administrator"];
        tags.into_iter().filter(|tag| may_apply(&ann(tag), change).is_ok()).collect()
    }

    #[test]
    fn other_tags_give_no_role() {
        for tag in ["", "impersonator", "Administrator"] {
            assert!(require(&ann(tag), Role::Management).is_err());
        }
    }

    #[test]
    fn only_monitoring_sees_other_virtual_hosts() {
        for tag in ["management", "policymaker"] {
            assert_eq!(scope(&ann(tag), &Scope::All), Ok(Scope::one("own")));
            assert!(scope(&ann(tag), &Scope::Only(["own".to_owned(), "other".to_owned()].into())).is_err());
        }
        assert_eq!(scope(&ann("monitoring"), &Scope::All), Ok(Scope::All));
        assert!(may_see(&ann("monitoring"), "other").is_ok() && may_use(&ann("monitoring"), "other").is_err());
    }

    #[test]
    fn each_change_needs_its_tag() {
        let policy =
            |vhost: &str, operator| Change::PutPolicy(Policy { vhost: vhost.into(), operator, ..Policy::default() });
        let purge = |vhost: &str| Change::PurgeQueue { vhost: vhost.into(), name: "jobs".into() };
        assert_eq!(allowed(&purge("own")).len(), 4);
        assert_eq!(allowed(&policy("own", false)), ["policymaker", "administrator"]);
        for change in [
            purge("other"),
            policy("other", false),
            policy("own", true),
            Change::DeletePolicy { vhost: "own".into(), name: "limits".into(), operator: true },
            Change::PutUser { name: "ann".into(), password: Password::Keep, tags: Vec::new() },
            Change::PutPermission { user: "ann".into(), permission: Permission::default() },
            Change::SetHostLimit { vhost: "own".into(), limit: HostLimit::Queues, value: None },
            Change::DeleteVirtualHost { name: "own".into() },
            Change::SetGlobalParameter { name: "cluster_name".into(), value: None },
        ] {
            assert_eq!(allowed(&change), ["administrator"], "{change:?}");
        }
    }

    #[test]
    fn monitoring_sees_all_connections_and_closes_only_its_own() {
        let (who, all) = (ann("monitoring"), ClientFilter::default());
        assert_eq!(clients(&who, &all, Role::Monitoring).unwrap().user, None);
        assert_eq!(clients(&who, &all, Role::Administrator).unwrap().user.as_deref(), Some("ann"));
        assert!(clients(&who, &ClientFilter { user: Some("bob".into()), ..all }, Role::Administrator).is_err());
    }
}
