//! Bindings that a [`BindingRecord`] cannot hold: those with arguments, and those between exchanges.

use ferrymq_core::{BindingDeclaration, ExchangeBinding, ExchangeKind, HeaderValue, Headers};
use ferrymq_queue::MatchMode;
use serde::{Deserialize, Serialize};

use crate::{
    Answer, BindingRecord, Catalogue, Command, Denied, KindName, LEVEL_OF_QUEUE_RULES,
    apply::{denied, no_virtual_host, precondition},
    routes::Hop,
    state::target,
};

/// Where a binding leads.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Destination {
    /// To the queue of this name.
    Queue(String),
    /// To the exchange of this name.
    Exchange(String),
}

/// A binding of any kind. A queue binding without arguments is stored as a [`BindingRecord`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ExtendedBinding {
    /// The exchange that messages come from.
    pub source: String,
    /// Where they go.
    pub destination: Destination,
    /// The routing key or pattern.
    pub key: String,
    /// They are dropped unless the source is a headers exchange.
    pub arguments: Headers,
}

impl From<BindingDeclaration> for ExtendedBinding {
    fn from(BindingDeclaration { source, queue, routing_key, arguments }: BindingDeclaration) -> Self {
        Self {
            source: source.into(),
            destination: Destination::Queue(queue.into()),
            key: routing_key.into(),
            arguments,
        }
    }
}

impl From<ExchangeBinding> for ExtendedBinding {
    fn from(ExchangeBinding { source, destination, routing_key, arguments }: ExchangeBinding) -> Self {
        Self {
            source: source.into(),
            destination: Destination::Exchange(destination.into()),
            key: routing_key.into(),
            arguments,
        }
    }
}

impl ExtendedBinding {
    /// Returns about how much memory it takes in the records, the indexes and a snapshot.
    pub(crate) fn bytes(&self) -> u64 {
        const COPIES: usize = 3;
        const EACH: usize = 768;
        const EACH_ARGUMENT: usize = 96;
        let of_argument = |(name, value): (&String, &HeaderValue)| match value {
            HeaderValue::Text(bytes) | HeaderValue::Other(bytes) => EACH_ARGUMENT + name.len() + bytes.len(),
            _ => EACH_ARGUMENT + name.len(),
        };
        let (Destination::Queue(name) | Destination::Exchange(name)) = &self.destination;
        let once = EACH + self.source.len() + name.len() + self.arguments.iter().map(of_argument).sum::<usize>();
        (COPIES * once) as u64 + BindingRecord::bytes_of_key(&self.key)
    }

    fn plain(&self) -> Option<BindingRecord> {
        let Destination::Queue(queue) = &self.destination else { return None };
        self.arguments.is_empty().then(|| BindingRecord {
            exchange: self.source.clone(),
            queue: queue.clone(),
            key: self.key.clone(),
        })
    }
}

impl Catalogue {
    /// Returns the lowest-level command that creates a binding, or removes it if `is_wanted` is false. Below level 9
    /// this copy decides whether arguments count, so it must be up to date if there are any.
    pub fn binding_command(&self, host: &str, binding: ExtendedBinding, is_wanted: bool) -> Command {
        let virtual_host = host.to_owned();
        let binding = if self.level < LEVEL_OF_QUEUE_RULES { self.as_kept(host, &binding) } else { binding };
        match (binding.plain().filter(|_| !self.awaits_level(&binding.source)), is_wanted) {
            (Some(binding), true) => Command::Bind { virtual_host, binding },
            (Some(binding), false) => Command::Unbind { virtual_host, binding },
            (None, true) => Command::BindExtended { virtual_host, binding },
            (None, false) => Command::UnbindExtended { virtual_host, binding },
        }
    }

    /// Returns the bindings of a virtual host that have arguments or lead to an exchange.
    pub fn extended_bindings(&self, host: &str) -> impl Iterator<Item = &ExtendedBinding> {
        self.extensions.bindings.get(host).into_iter().flatten()
    }

    /// Returns the extended bindings from `source`.
    pub fn extended_bindings_from(&self, host: &str, source: &str) -> impl Iterator<Item = &ExtendedBinding> {
        self.bindings_behind(host, source, Destination::Queue(String::new()))
    }

    fn bindings_behind(
        &self,
        host: &str,
        source: &str,
        destination: Destination,
    ) -> impl Iterator<Item = &ExtendedBinding> {
        let first =
            ExtendedBinding { source: source.to_owned(), destination, key: String::new(), arguments: Headers::new() };
        let behind = self.extensions.bindings.get(host).map(|all| all.range(first..));
        behind.into_iter().flatten().take_while(move |binding| binding.source == source)
    }

    /// Returns the exchanges that have an extended binding to a destination.
    pub(crate) fn sources_of(&self, host: &str, destination: &Destination) -> impl Iterator<Item = &String> {
        let behind = self.sources.range((host.to_owned(), destination.clone(), String::new())..);
        behind.take_while(move |(of, to, _)| of == host && to == destination).map(|(_, _, source)| source)
    }

    fn as_kept(&self, host: &str, binding: &ExtendedBinding) -> ExtendedBinding {
        let mut binding = binding.clone();
        if self.exchange(host, &binding.source).is_some_and(|source| source.kind != ExchangeKind::Headers) {
            binding.arguments.clear();
        }
        binding
    }

    /// Returns the answer if the binding is already in the wanted state, or the change is denied.
    pub(crate) fn unless_extended_changes(
        &self,
        host: &str,
        binding: &ExtendedBinding,
        is_wanted: bool,
    ) -> Option<Answer> {
        let binding = self.as_kept(host, binding);
        let (kind, name) = match &binding.destination {
            Destination::Queue(name) => (KindName::Queue, name),
            Destination::Exchange(name) => (KindName::Exchange, name),
        };
        if self.awaits_level(&binding.source) || self.awaits_level(name) {
            return None;
        }
        if let Some(plain) = binding.plain() {
            return self.unless_binding_changes(host, &plain, is_wanted);
        }
        if !self.records.virtual_hosts.contains_key(host) {
            return Some(no_virtual_host(host));
        }
        if self.hop(host, &binding.destination).is_none() {
            return Some(denied(Denied::NotFound { kind, name: name.clone() }));
        }
        if self.exchange(host, &binding.source).is_none() {
            return Some(denied(Denied::NotFound { kind: KindName::Exchange, name: binding.source }));
        }
        if is_wanted && let Err(reason) = MatchMode::of(&binding.arguments) {
            return Some(precondition(reason));
        }
        let is_there = self.extensions.bindings.get(host).is_some_and(|all| all.contains(&binding));
        (is_there == is_wanted).then_some(Answer::Done)
    }

    pub(crate) fn change_binding(&mut self, host: &str, binding: &ExtendedBinding, is_wanted: bool) -> Answer {
        if let Some(answer) = self.unless_extended_changes(host, binding, is_wanted) {
            return answer;
        }
        let binding = self.as_kept(host, binding);
        match (binding.plain(), is_wanted) {
            (Some(plain), true) => return self.bind(host, plain),
            (Some(plain), false) => return self.unbind(host, &plain),
            (None, true) => self.add_extended_binding(host, binding),
            (None, false) => {
                self.remove_extended_binding(host, &binding);
                if self.is_to_be_deleted(host, &binding.source) {
                    self.remove_exchange(host, &binding.source);
                }
            }
        }
        Answer::Done
    }

    pub(crate) fn add_extended_binding(&mut self, host: &str, binding: ExtendedBinding) {
        if let (Some(route), Some(hop)) = (self.route_of(host, &binding.source), self.hop(host, &binding.destination)) {
            route.rebind(&binding, None, Some(hop));
        }
        self.binding_bytes += binding.bytes();
        self.sources.insert((host.to_owned(), binding.destination.clone(), binding.source.clone()));
        self.extensions.bindings.entry(host.to_owned()).or_default().insert(binding);
    }

    /// Removes an existing binding. Its destination must still exist.
    pub(crate) fn remove_extended_binding(&mut self, host: &str, binding: &ExtendedBinding) {
        let Some(all) = self.extensions.bindings.get_mut(host) else { return };
        all.remove(binding);
        if all.is_empty() {
            self.extensions.bindings.remove(host);
        }
        self.binding_bytes = self.binding_bytes.saturating_sub(binding.bytes());
        let ExtendedBinding { source, destination, .. } = binding;
        if let Some(route) = self.route_of(host, source) {
            route.rebind(binding, self.hop(host, destination), None);
        }
        if self
            .bindings_behind(host, source, destination.clone())
            .next()
            .is_none_or(|next| next.destination != *destination)
        {
            self.sources.remove(&(host.to_owned(), destination.clone(), source.clone()));
        }
    }

    /// Removes the extended bindings to a destination. Returns the auto-delete exchanges that have lost their last one.
    pub(crate) fn unbind_destination(&mut self, host: &str, destination: Destination) -> Vec<String> {
        let mut sources: Vec<String> = self.sources_of(host, &destination).cloned().collect();
        for source in &sources {
            let bindings = self.bindings_behind(host, source, destination.clone());
            for binding in bindings.take_while(|it| it.destination == destination).cloned().collect::<Vec<_>>() {
                self.remove_extended_binding(host, &binding);
            }
        }
        sources.retain(|source| self.is_to_be_deleted(host, source));
        sources
    }

    /// Updates the routes to the queues that moved from shard `from` to the new shard `to`.
    pub(crate) fn move_extended_bindings(&self, from: u32, to: u32) {
        for (host, all) in &self.extensions.bindings {
            for binding in all {
                if let Some(Hop::Queue((queue, shard))) = self.hop(host, &binding.destination)
                    && shard == to
                    && let Some(route) = self.route_of(host, &binding.source)
                {
                    route.rebind(binding, Some(Hop::Queue((queue, from))), Some(Hop::Queue((queue, to))));
                }
            }
        }
    }

    fn is_to_be_deleted(&self, host: &str, exchange: &str) -> bool {
        self.exchange(host, exchange).is_some_and(|record| record.auto_delete) && self.is_unused(host, exchange)
    }

    fn hop(&self, host: &str, destination: &Destination) -> Option<Hop> {
        match destination {
            Destination::Queue(name) => self.client_queue(host, name).and_then(target).map(Hop::Queue),
            Destination::Exchange(name) => self.exchange(host, name).map(|_| Hop::Exchange(name.as_str().into())),
        }
    }
}
