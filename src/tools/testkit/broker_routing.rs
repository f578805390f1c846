//! Exchanges, bindings and routing of the broker in memory.

use std::collections::BTreeSet;

use ferrymq_core::{
    BindingDeclaration, ExchangeBinding, ExchangeDeclaration, ExchangeKind, ExchangeName, Kind, Message, QueueName,
    Refusal, RoutingKey,
};

use crate::broker_state::{SessionNumber, State, equivalent, inequivalent, not_found};

impl State {
    pub(crate) fn declare_exchange(&mut self, wanted: ExchangeDeclaration) -> Result<(), Refusal> {
        let name = wanted.name.as_str();
        let Some(current) = self.exchanges.get(&wanted.name) else {
            if name.starts_with("amq.") {
                let reason = format!("exchange name '{name}' contains reserved prefix 'amq.*'");
                return Err(Refusal::Forbidden { reason });
            }
            self.exchanges.insert(wanted.name.clone(), wanted);
            return Ok(());
        };
        if current.kind != wanted.kind {
            return Err(inequivalent(Kind::Exchange, name, "type", wanted.kind.to_string(), current.kind.to_string()));
        }
        let pairs = [
            ("durable", wanted.durable, current.durable),
            ("auto_delete", wanted.auto_delete, current.auto_delete),
            ("internal", wanted.internal, current.internal),
        ];
        equivalent(Kind::Exchange, name, pairs)
    }

    pub(crate) fn check_exchange(&self, name: &ExchangeName) -> Result<(), Refusal> {
        match self.exchanges.contains_key(name) {
            true => Ok(()),
            false => Err(not_found(Kind::Exchange, name.as_str())),
        }
    }

    pub(crate) fn delete_exchange(&mut self, name: &ExchangeName, if_unused: bool) -> Result<(), Refusal> {
        if if_unused && self.bindings.iter().any(|binding| binding.source == *name) {
            let (kind, name) = (Kind::Exchange, name.to_string());
            return Err(Refusal::InUse { kind, name, virtual_host: "/".to_owned() });
        }
        self.exchanges.remove(name);
        self.exchange_bindings.retain(|binding| binding.source != *name && binding.destination != *name);
        self.bindings.retain(|binding| binding.source != *name);
        Ok(())
    }

    pub(crate) fn bind(&mut self, session: SessionNumber, binding: BindingDeclaration) -> Result<(), Refusal> {
        self.check_exchange(&binding.source)?;
        self.queue(session, &binding.queue)?;
        if !self.bindings.contains(&binding) {
            self.bindings.push(binding);
        }
        Ok(())
    }

    pub(crate) fn unbind(&mut self, session: SessionNumber, binding: &BindingDeclaration) -> Result<(), Refusal> {
        self.check_exchange(&binding.source)?;
        self.queue(session, &binding.queue)?;
        self.bindings.retain(|other| other != binding);
        Ok(())
    }

    pub(crate) fn bind_exchange(&mut self, binding: ExchangeBinding) -> Result<(), Refusal> {
        self.check_exchange(&binding.source)?;
        self.check_exchange(&binding.destination)?;
        self.exchange_bindings.insert(binding);
        Ok(())
    }

    /// Returns the queues that a message goes to.
    pub(crate) fn route(&self, message: &Message) -> Result<BTreeSet<QueueName>, Refusal> {
        let name = &message.exchange;
        if self.exchanges.get(name).ok_or_else(|| not_found(Kind::Exchange, name.as_str()))?.internal {
            let reason = format!("cannot publish to internal exchange '{name}' in vhost '/'");
            return Err(Refusal::Forbidden { reason });
        }
        let key = message.routing_key.as_str();
        if name.is_default() {
            return Ok(self.queues.keys().filter(|queue| queue.as_str() == key).cloned().collect());
        }
        let (mut queues, mut visited, mut next) = (BTreeSet::new(), BTreeSet::new(), vec![name]);
        while let Some(name) = next.pop() {
            let Some(exchange) = self.exchanges.get(name).filter(|_| visited.insert(name)) else { continue };
            let routes = |source: &ExchangeName, pattern: &RoutingKey| match exchange.kind {
                _ if source != name => false,
                ExchangeKind::Direct => pattern.as_str() == key,
                ExchangeKind::Fanout | ExchangeKind::Headers => true,
                ExchangeKind::Topic => matches(pattern.as_str(), key),
            };
            let to_queues = self.bindings.iter().filter(|binding| routes(&binding.source, &binding.routing_key));
            queues.extend(to_queues.map(|binding| binding.queue.clone()));
            let onward = self.exchange_bindings.iter().filter(|binding| routes(&binding.source, &binding.routing_key));
            next.extend(onward.map(|binding| &binding.destination));
        }
        Ok(queues)
    }
}

/// Whether a key matches a pattern of words, `*` (one word) and `#` (any number of words).
fn matches(pattern: &str, key: &str) -> bool {
    fn words(pattern: &[&str], key: &[&str]) -> bool {
        match (pattern.split_first(), key.split_first()) {
            (None, None) => true,
            (Some((&"#", rest)), _) => (0..=key.len()).any(|skip| words(rest, &key[skip..])),
            (Some((&"*", rest)), Some((_, key))) => words(rest, key),
            (Some((word, rest)), Some((first, key))) => word == first && words(rest, key),
            (None, Some(_)) | (Some(_), None) => false,
        }
    }
    let split = |text| str::split(text, '.').collect::<Vec<_>>();
    words(&split(pattern), &split(key))
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn a_star_is_one_word_and_a_hash_any_number() {
        assert!(matches("a.*.c", "a.b.c"));
        assert!(!matches("a.*.c", "a.c"));
        assert!(matches("a.#", "a"));
        assert!(matches("#.c", "a.b.c"));
        assert!(!matches("a.b", "a.b.c"));
    }
}
