//! The permissions of a session's user on its virtual host. They are looked up again whenever any user has changed.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ferrymq_catalogue::{
    Catalogue, Standing,
    rights::{Permission, Rights, known_as},
};
use ferrymq_core::{ExchangeKind, ExchangeName, Identity, Kind, QueueName, Refusal, RoutingKey, VirtualHostName};

use crate::clients::Sessions;

/// The maximum number of exchanges for which the user's write permission is cached.
const REMEMBERED: usize = 16;

/// What a session's user may do on its virtual host.
pub(crate) struct Access {
    user: Arc<str>,
    host: VirtualHostName,
    /// The number of the user that logged in, if it is a declared user. A later user of the same name is a different
    /// one.
    number: Option<u64>,
    /// The user's permissions are not consulted, as long as the user exists.
    is_unrestricted: bool,
    known: Mutex<Known>,
}

/// The cached result of the last lookup.
struct Known {
    /// The catalogue's version of the users at that lookup.
    version: u64,
    allowed: Allowed,
    /// Exchanges that the user may publish to.
    may_write: Vec<ExchangeName>,
}

#[derive(Clone)]
enum Allowed {
    Nothing,
    Everything,
    By(Arc<Rights>),
}

impl Allowed {
    fn has_topic_permissions(&self) -> bool {
        matches!(self, Self::By(rights) if rights.has_topic_permissions())
    }
}

impl Access {
    /// Looks up a user's permissions. Refuses a user that has no access to the virtual host.
    pub(crate) fn open(
        node: &Sessions,
        identity: &Identity,
        host: VirtualHostName,
        is_unrestricted: bool,
    ) -> Result<Self, Refusal> {
        let Identity { user, number, .. } = identity.clone();
        let (version, standing) =
            node.catalogue.read(|catalogue| (catalogue.users_version(), catalogue.standing(&user)))?;
        let allowed = allowed(number, standing, is_unrestricted);
        let may_use = match &allowed {
            Allowed::Nothing => false,
            Allowed::Everything => true,
            Allowed::By(rights) => rights.on(host.as_str()).is_some(),
        };
        if !may_use {
            return Err(Refusal::Forbidden { reason: format!("access to vhost '{host}' refused for user '{user}'") });
        }
        let known = Mutex::new(Known { version, allowed, may_write: Vec::new() });
        Ok(Self { user, host, number, is_unrestricted, known })
    }

    /// Refuses a session whose user or virtual host was deleted.
    pub(crate) fn check_not_deleted(&self, node: &Sessions) -> Result<(), Refusal> {
        let reason =
            node.catalogue.read(|catalogue| reason_to_close(catalogue, &self.user, self.number, &self.host))?;
        reason.map_or(Ok(()), |reason| Err(Refusal::Forbidden { reason }))
    }

    pub(crate) fn host(&self) -> &VirtualHostName {
        &self.host
    }

    pub(crate) fn user(&self) -> &Arc<str> {
        &self.user
    }

    pub(crate) fn number(&self) -> Option<u64> {
        self.number
    }

    /// Refuses what the user may not do with a queue.
    pub(crate) fn to_queue(&self, node: &Sessions, permission: Permission, name: &QueueName) -> Result<(), Refusal> {
        self.check(node, permission, Kind::Queue, name.as_str())
    }

    /// Refuses what the user may not do with an exchange.
    pub(crate) fn to_exchange(
        &self,
        node: &Sessions,
        permission: Permission,
        name: &ExchangeName,
    ) -> Result<(), Refusal> {
        self.check(node, permission, Kind::Exchange, name.as_str())
    }

    /// Refuses a publish that the user may not make. `version` is the catalogue's version of the users when the message
    /// began or was routed. Until it changes, each exchange is looked up only once.
    ///
    /// Returns whether the routing keys must pass [`Self::to_topic`] too.
    pub(crate) fn to_publish(&self, node: &Sessions, version: u64, exchange: &ExchangeName) -> Result<bool, Refusal> {
        {
            let known = self.known();
            let is_current = known.version == version;
            if is_current && (matches!(known.allowed, Allowed::Everything) || known.may_write.contains(exchange)) {
                return Ok(known.allowed.has_topic_permissions());
            }
        }
        self.to_exchange(node, Permission::Write, exchange)?;
        let mut known = self.known();
        if known.version == version && !known.may_write.contains(exchange) {
            if known.may_write.len() == REMEMBERED {
                known.may_write.remove(0);
            }
            known.may_write.push(exchange.clone());
        }
        Ok(known.allowed.has_topic_permissions())
    }

    /// Refuses a key that the user may not publish with (write) or bind by (read) at a topic exchange.
    pub(crate) fn to_topic(
        &self,
        node: &Sessions,
        permission: Permission,
        exchange: &ExchangeName,
        key: &RoutingKey,
    ) -> Result<(), Refusal> {
        let Allowed::By(rights) = self.current(node)? else { return Ok(()) };
        let (user, host, exchange) = (&self.user, self.host.as_str(), exchange.as_str());
        if exchange.is_empty() || rights.allows_topic(permission, host, exchange, key.as_str()) {
            return Ok(());
        }
        // An exchange that this node does not know may be a topic exchange by the time of the binding.
        let kind = node.catalogue.read(|catalogue| catalogue.exchange(host, exchange).map(|record| record.kind))?;
        if kind.is_some_and(|kind| kind != ExchangeKind::Topic) {
            return Ok(());
        }
        let reason = format!(
            "{permission} access to topic '{key}' in exchange '{exchange}' in vhost '{host}' refused for user '{user}'"
        );
        Err(Refusal::Forbidden { reason })
    }

    fn check(&self, node: &Sessions, permission: Permission, kind: Kind, name: &str) -> Result<(), Refusal> {
        let allows = match self.current(node)? {
            Allowed::Nothing => false,
            Allowed::Everything => true,
            Allowed::By(rights) => {
                rights.on(self.host.as_str()).is_some_and(|rights| rights.allow(permission, kind, name))
            }
        };
        if allows {
            return Ok(());
        }
        let (user, host, name) = (&self.user, &self.host, known_as(kind, name));
        let reason = format!("{permission} access to {kind} '{name}' in vhost '{host}' refused for user '{user}'");
        Err(Refusal::Forbidden { reason })
    }

    /// Returns the user's current permissions.
    fn current(&self, node: &Sessions) -> Result<Allowed, Refusal> {
        let before = self.known().version;
        let changed = node.catalogue.read(|catalogue| {
            let version = catalogue.users_version();
            (version != before).then(|| (version, catalogue.standing(&self.user)))
        })?;
        let mut known = self.known();
        if let Some((version, standing)) = changed {
            *known =
                Known { version, allowed: allowed(self.number, standing, self.is_unrestricted), may_write: Vec::new() };
        }
        Ok(known.allowed.clone())
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns why a session must end, if its user or its virtual host was deleted.
pub(crate) fn reason_to_close(
    catalogue: &Catalogue,
    user: &str,
    number: Option<u64>,
    host: &VirtualHostName,
) -> Option<String> {
    if !is_same(number, &catalogue.standing(user)) {
        return Some(format!("user '{user}' was deleted"));
    }
    (!catalogue.records.virtual_hosts.contains_key(host.as_str())).then(|| format!("vhost '{host}' was deleted"))
}

/// Whether the user still exists and still has `number`.
fn is_same(number: Option<u64>, standing: &Standing) -> bool {
    !matches!(standing, Standing::Gone) && number == number_of(standing)
}

/// Returns the number of a declared user.
pub(crate) fn number_of(standing: &Standing) -> Option<u64> {
    match standing {
        Standing::Gone | Standing::Everything => None,
        Standing::Declared { number, .. } => Some(*number),
    }
}

fn allowed(number: Option<u64>, standing: Standing, is_unrestricted: bool) -> Allowed {
    if !is_same(number, &standing) {
        return Allowed::Nothing;
    }
    match standing {
        Standing::Gone => Allowed::Nothing,
        Standing::Everything => Allowed::Everything,
        Standing::Declared { .. } if is_unrestricted => Allowed::Everything,
        Standing::Declared { rights, .. } => Allowed::By(rights),
    }
}
