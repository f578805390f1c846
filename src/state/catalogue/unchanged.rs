//! Detects client commands that would change nothing, and computes their answers. No command's effect depends on this.

use ferrymq_core::QueueAttributes;

use super::{
    Catalogue, ExchangeArguments, LEVEL_OF_QUEUE_RULES, QueueSpec,
    apply::{denied, no_virtual_host},
    command::{Answer, Command, Denied, KindName},
    records::{BindingRecord, QueueRecord},
    texts, user_edits,
};

impl Catalogue {
    /// Returns the answer that a client's command would get now, if it is certain to change nothing. Raising the level
    /// does not count as a change, unless that is the command's only purpose.
    pub fn answer_if_unchanged(&self, command: &Command) -> Option<Answer> {
        let found = |queue: &QueueRecord| Answer::Queue { id: queue.id, shard: queue.shard, made: false };
        match command {
            Command::DeclareExchange { virtual_host, name, exchange } => {
                self.unless_exchange_is_new(virtual_host, name, exchange, &ExchangeArguments::default())
            }
            Command::DeleteExchange { virtual_host, name, if_unused } => {
                self.unless_exchange_goes(virtual_host, name, *if_unused)
            }
            &Command::DeclareQueue { ref virtual_host, ref name, durable, auto_delete, exclusive, mirrors } => {
                let (name, arguments) = (name.clone(), QueueAttributes::default());
                let queue = QueueSpec { name, durable, auto_delete, exclusive, mirrors, arguments };
                self.unless_queue_is_new(virtual_host, &queue)
            }
            Command::DeclareLog { virtual_host, name, retention, .. } => {
                let Some(current) = self.queue(virtual_host, name) else {
                    return self.over_queue_limit(virtual_host, [name]);
                };
                let kept = self.logs.queues.get(&current.id).copied();
                Some(self.log_differs(name, *retention, kept).unwrap_or_else(|| found(current)))
            }
            Command::Bind { virtual_host, binding } => self.unless_binding_changes(virtual_host, binding, true),
            Command::Unbind { virtual_host, binding } => self.unless_binding_changes(virtual_host, binding, false),
            Command::RaiseToQueueRules => (self.level >= LEVEL_OF_QUEUE_RULES).then_some(Answer::Done),
            Command::DeclareQueueWithArguments { virtual_host, queue } => self.unless_queue_is_new(virtual_host, queue),
            Command::DeclareExchangeWithArguments { virtual_host, name, exchange, arguments } => {
                self.unless_exchange_is_new(virtual_host, name, exchange, arguments)
            }
            Command::BindExtended { virtual_host, binding } => {
                self.unless_extended_changes(virtual_host, binding, true)
            }
            Command::UnbindExtended { virtual_host, binding } => {
                self.unless_extended_changes(virtual_host, binding, false)
            }
            Command::PutPolicy(policy) => self.unless_policy_changes(policy),
            Command::DeletePolicy { virtual_host, kind, name } => self.unless_policy_goes((virtual_host, *kind, name)),
            Command::PutVirtualHost { name, settings } => self.unless_host_changes(name, *settings),
            Command::DeleteVirtualHost { name } => self.unless_host_goes(name),
            Command::SetManaged(managed) => self.unless_managed_changes(managed),
            Command::EditUser { name, number, edit } => user_edits::unless_changed(self, name, *number, edit),
            Command::EditVirtualHost { name, edit } => self.unless_host_is_edited(name, edit),
            Command::PutPolicyWithText { policy, text } => texts::unless_policy_changes(self, policy, text.as_deref()),
            Command::SetText { key, text } => texts::unless_changed(self, key, text.as_deref()),
            _ => None,
        }
    }

    fn unless_exchange_goes(&self, host: &str, name: &str, if_unused: bool) -> Option<Answer> {
        if !self.records.virtual_hosts.contains_key(host) {
            return Some(no_virtual_host(host));
        }
        if if_unused && !self.is_unused(host, name) {
            return Some(denied(Denied::InUse { kind: KindName::Exchange, name: name.to_owned() }));
        }
        // Deleting the exchange of an unowned topic also forgets its partitions, even if the exchange is already gone.
        let topic = (host.to_owned(), name.to_owned());
        let forgets = self.logs.topics.contains_key(&topic) && !self.records.topics.contains_key(&topic);
        (self.exchange(host, name).is_none() && !forgets).then_some(Answer::Done)
    }

    pub(crate) fn unless_binding_changes(
        &self,
        host: &str,
        binding: &BindingRecord,
        is_wanted: bool,
    ) -> Option<Answer> {
        if let Err(answer) = self.bound_queue(host, binding) {
            return Some(*answer);
        }
        let is_there = self.records.virtual_hosts.get(host)?.bindings.contains(binding);
        (is_there == is_wanted).then_some(Answer::Done)
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_core::{ExchangeKind, LogDeclaration};

    use super::*;
    use crate::{ExchangeRecord, NodeRecord, Owner, Retention};

    fn commands() -> Vec<Command> {
        let host = || "/".to_owned();
        let exchange = |auto_delete| Command::DeclareExchange {
            virtual_host: host(),
            name: "e".into(),
            exchange: ExchangeRecord { kind: ExchangeKind::Direct, durable: true, auto_delete, internal: false },
        };
        let queue = |durable, exclusive| Command::DeclareQueue {
            virtual_host: host(),
            name: "q".into(),
            durable,
            auto_delete: false,
            exclusive,
            mirrors: None,
        };
        let retention = Retention::of(LogDeclaration::default());
        let binding = || BindingRecord { exchange: "e".into(), queue: "q".into(), key: "k".into() };
        vec![
            exchange(false),
            exchange(true),
            queue(true, None),
            queue(false, None),
            queue(true, Some(Owner { node: 1, run: 1, session: 1 })),
            Command::DeclareLog { virtual_host: host(), name: "q".into(), mirrors: None, retention },
            Command::Bind { virtual_host: host(), binding: binding() },
            Command::Unbind { virtual_host: host(), binding: binding() },
            Command::DeleteExchange { virtual_host: host(), name: "e".into(), if_unused: false },
            Command::DeleteExchange { virtual_host: host(), name: "e".into(), if_unused: true },
        ]
    }

    #[test]
    fn just_what_changes_nothing_is_answered_and_as_if_it_were_applied() {
        let commands = commands();
        let saved = |catalogue: &Catalogue| postcard::to_extend(&catalogue.records, Vec::<u8>::new()).unwrap();
        // Each order of four of them.
        for order in 0..commands.len().pow(4) {
            let mut catalogue = Catalogue::default();
            let nodes = vec![NodeRecord::at(0)];
            catalogue.apply(Command::Form { cluster_id: "test".into(), default_mirrors: 1, nodes, users: Vec::new() });
            for step in 0..4 {
                let command = &commands[order / commands.len().pow(step) % commands.len()];
                let (before, foretold) = (saved(&catalogue), catalogue.answer_if_unchanged(command));
                let answer = catalogue.apply(command.clone());
                assert_eq!(foretold, (saved(&catalogue) == before).then_some(answer), "step {step} of {order}");
            }
        }
    }
}
