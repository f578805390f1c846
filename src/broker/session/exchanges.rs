//! Declaring exchanges, and binding to them.
//!
//! A client that recovers declares its exchanges, then its queues, and binds them. An auto-delete exchange may be there only by
//! the exclusive or auto-delete queue of its old connection, which is deleted some time in between and takes the exchange along.
//! Whether a session or a consumer at a broker that does not answer is gone is not known for seconds, and no declaration of an
//! exchange waits for that: the session remembers what it declared, and its first binding makes the exchange anew where it has gone.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
};

use ferrymq_catalogue::{BindingRecord, Catalogue, Command, ExchangeRecord, Owner, rights::Permission};
use ferrymq_core::{ExchangeDeclaration, ExchangeName, Kind, Refusal};

use super::Session;

/// Exchanges that a session remembers; beyond that, it forgets the oldest.
const REMEMBERED: usize = 64;
/// So many bindings of an exchange stand for all: the catalogue is locked while they are looked at.
const LOOKED_AT: usize = 32;

/// Exchanges that a session has declared and not bound to yet, and that may go with queues that nobody asks to delete.
#[derive(Default)]
pub(super) struct Promised(Mutex<VecDeque<(String, ExchangeRecord)>>);

impl Promised {
    fn all(&self) -> MutexGuard<'_, VecDeque<(String, ExchangeRecord)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn remember(&self, name: &str, exchange: ExchangeRecord) {
        let mut all = self.all();
        if all.len() >= REMEMBERED {
            all.pop_front();
        }
        all.push_back((name.to_owned(), exchange));
    }

    fn find(&self, name: &str) -> Option<ExchangeRecord> {
        self.all().iter().find(|(known, _)| known == name).map(|(_, exchange)| *exchange)
    }

    pub(super) fn forget(&self, name: &str) {
        self.all().retain(|(known, _)| known != name);
    }
}

impl Session {
    /// Declares an exchange.
    pub(super) async fn make_exchange(&self, exchange: &ExchangeDeclaration) -> Result<(), Refusal> {
        let record = ExchangeRecord {
            kind: exchange.kind,
            durable: exchange.durable,
            auto_delete: exchange.auto_delete,
            internal: exchange.internal,
        };
        self.have_exchange(&exchange.name, record).await?;
        let (host, name, own) = (self.host.as_str(), exchange.name.as_str(), self.owner());
        self.promised.forget(name);
        if record.auto_delete && self.node.catalogue.read(|catalogue| goes_with_others(catalogue, host, name, own))? {
            self.promised.remember(name, record);
        }
        Ok(())
    }

    /// Makes an exchange, unless it is there as wanted.
    async fn have_exchange(&self, name: &ExchangeName, wanted: ExchangeRecord) -> Result<(), Refusal> {
        self.access.to_exchange(&self.node, Permission::Configure, name)?;
        let known =
            || self.node.catalogue.read(|catalogue| catalogue.exchange(self.host.as_str(), name.as_str()).copied());
        let current = known()?;
        if current.is_none() {
            self.may_change_exchange(name)?;
        }
        if current == Some(wanted) {
            // It may have been deleted at another node just now.
            self.node.catalogue.catch_up().await?;
            if known()? == Some(wanted) {
                return Ok(());
            }
        }
        let (virtual_host, name) = (self.host.to_string(), name.to_string());
        self.change(Command::DeclareExchange { virtual_host, name, exchange: wanted }).await.map(|_| ())
    }

    /// Makes a binding to this exchange.
    pub(super) async fn bind_to(&self, source: &ExchangeName, binding: BindingRecord) -> Result<(), Refusal> {
        let bind = || Command::Bind { virtual_host: self.host.to_string(), binding: binding.clone() };
        let promised = self.promised.find(source.as_str());
        if let Err(refusal) = self.change(bind()).await {
            let is_gone = matches!(refusal, Refusal::NotFound { kind: Kind::Exchange, .. });
            let exchange = promised.filter(|_| is_gone).ok_or(refusal)?;
            self.have_exchange(source, exchange).await?;
            self.change(bind()).await?;
        }
        self.promised.forget(source.as_str());
        Ok(())
    }
}

/// Whether an exchange is bound only to auto-delete queues and to exclusive ones of other sessions, or has gone already.
fn goes_with_others(catalogue: &Catalogue, host: &str, exchange: &str, own: Owner) -> bool {
    let Some(content) = catalogue.records.virtual_hosts.get(host) else { return false };
    let may_go = |binding: &BindingRecord| {
        let queue = content.queues.get(&binding.queue);
        queue.is_some_and(|queue| queue.auto_delete || queue.exclusive.is_some_and(|owner| owner != own))
    };
    if content.bindings_to(exchange).next().is_none() {
        return !content.exchanges.contains_key(exchange);
    }
    content.bindings_to(exchange).take(LOOKED_AT).all(may_go)
}
