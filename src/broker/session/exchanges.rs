//! Declares exchanges.
//!
//! A recovering client declares its exchanges, then its queues, and binds them. An auto-delete exchange may be kept
//! alive only by an exclusive or auto-delete queue of the old connection, which is deleted some time in between and
//! takes the exchange along. It takes seconds to learn whether a session or consumer at an unresponsive broker is gone,
//! and exchange declarations do not wait for that. Instead the session remembers what it declared, and its first
//! binding recreates the exchange if it is gone.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
};

use ferrymq_catalogue::{Answer, Catalogue, Command, Destination, Owner, rights::Permission};
use ferrymq_core::{ExchangeDeclaration, ExchangeName, Refusal};
use ferrymq_queue::QueueId;

use super::Session;

/// Exchanges that a session remembers; beyond that, it forgets the oldest.
const REMEMBERED: usize = 64;
/// Only this many bindings of an exchange are examined, as the catalogue is locked meanwhile.
const LOOKED_AT: usize = 32;

/// Exchanges that a session has declared and not bound to yet, and that may vanish when queues are deleted
/// automatically.
#[derive(Default)]
pub(super) struct Promised(Mutex<VecDeque<ExchangeDeclaration>>);

impl Promised {
    fn all(&self) -> MutexGuard<'_, VecDeque<ExchangeDeclaration>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn remember(&self, exchange: &ExchangeDeclaration) -> Result<(), Refusal> {
        // The names are copied, as they may be slices of a large input buffer.
        let copy = |name: &ExchangeName| ExchangeName::new(name.to_string());
        let (name, alternate) = (copy(&exchange.name)?, exchange.alternate.as_ref().map(copy).transpose()?);
        let mut all = self.all();
        if all.len() >= REMEMBERED {
            all.pop_front();
        }
        all.push_back(ExchangeDeclaration { name, alternate, ..*exchange });
        Ok(())
    }

    pub(super) fn find(&self, name: &str) -> Option<ExchangeDeclaration> {
        self.all().iter().find(|known| known.name.as_str() == name).cloned()
    }

    pub(super) fn forget(&self, name: &str) {
        self.all().retain(|known| known.name.as_str() != name);
    }
}

impl Session {
    /// Declares an exchange.
    pub(super) async fn make_exchange(&self, exchange: &ExchangeDeclaration) -> Result<(), Refusal> {
        self.have_exchange(exchange).await?;
        let (host, name, own) = (self.host.as_str(), exchange.name.as_str(), self.owner());
        self.promised.forget(name);
        if exchange.auto_delete && self.node.catalogue.read(|catalogue| goes_with_others(catalogue, host, name, own))? {
            self.promised.remember(exchange)?;
        }
        Ok(())
    }

    /// Creates an exchange, unless an equivalent one exists.
    pub(super) async fn have_exchange(&self, wanted: &ExchangeDeclaration) -> Result<(), Refusal> {
        let name = &wanted.name;
        self.access.to_exchange(&self.node, Permission::Configure, name)?;
        self.require_built_in(name).await?;
        let command = Command::declare_exchange(self.host.as_str(), wanted);
        let known = || self.node.catalogue.read(|catalogue| catalogue.answer_if_unchanged(&command));
        if known()?.is_none() {
            may_change_exchange(name)?;
        } else {
            // It may have been deleted at another node just now.
            self.node.catalogue.catch_up().await?;
            if matches!(known()?, Some(Answer::Done | Answer::Queue { .. })) {
                return Ok(());
            }
        }
        if let Some(alternate) = &wanted.alternate {
            self.access.to_exchange(&self.node, Permission::Read, name)?;
            self.access.to_exchange(&self.node, Permission::Write, alternate)?;
        }
        // A delayed exchange has a queue.
        if let Answer::Queue { id, shard, .. } = self.change(command).await? {
            self.node.shards.create_in_shard(shard, QueueId::new(id).as_slice()).await?;
        }
        Ok(())
    }

    /// Raises the cluster's level if this is a built-in exchange that comes with it.
    pub(super) async fn require_built_in(&self, name: &ExchangeName) -> Result<(), Refusal> {
        if self.node.catalogue.read(|catalogue| catalogue.awaits_level(name.as_str()))? {
            self.node.catalogue.require_queue_rules().await?;
        }
        Ok(())
    }
}

pub(super) fn not_on_default_exchange(name: &ExchangeName) -> Result<(), Refusal> {
    if name.is_default() {
        return Err(Refusal::Forbidden { reason: "operation not permitted on the default exchange".to_owned() });
    }
    Ok(())
}

/// Refuses the names that clients may neither create nor delete.
pub(super) fn may_change_exchange(name: &ExchangeName) -> Result<(), Refusal> {
    if name.as_str().starts_with("amq.") {
        return Err(Refusal::Forbidden { reason: format!("exchange name '{name}' contains reserved prefix 'amq.*'") });
    }
    not_on_default_exchange(name)
}

/// Returns whether an exchange is gone, or is bound only to what is auto-delete or exclusive to other sessions.
fn goes_with_others(catalogue: &Catalogue, host: &str, exchange: &str, own: Owner) -> bool {
    let Some(content) = catalogue.records.virtual_hosts.get(host) else { return false };
    let may_go = |queue: &str| {
        let queue = content.queues.get(queue);
        queue.is_some_and(|queue| queue.auto_delete || queue.exclusive.is_some_and(|owner| owner != own))
    };
    let extended = catalogue.extended_bindings_from(host, exchange).map(|binding| match &binding.destination {
        Destination::Queue(name) => may_go(name),
        Destination::Exchange(name) => content.exchanges.get(name).is_some_and(|record| record.auto_delete),
    });
    let mut ends = content.bindings_to(exchange).map(|binding| may_go(&binding.queue)).chain(extended).peekable();
    if ends.peek().is_none() {
        return !content.exchanges.contains_key(exchange);
    }
    ends.take(LOOKED_AT).all(|may_go| may_go)
}
