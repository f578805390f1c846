//! Each command's effect.

use ferrymq_core::QueueAttributes;
use ferrymq_queue::QueueId;

use super::{
    Catalogue, ExchangeArguments, LEVEL_OF_QUEUE_RULES, QueueSpec, TopicAttributes, UserLimits,
    command::{Answer, Command, Denied, KindName},
    records::{BindingRecord, ExchangeRecord, NodeRecord, Owner, QueueRecord, UserRecord},
    texts, user_edits,
};

impl Catalogue {
    /// Applies a command, identically on every node.
    pub fn apply(&mut self, command: Command) -> Answer {
        if let Command::Form { cluster_id, default_mirrors, nodes, users } = command {
            return self.form(cluster_id, default_mirrors, nodes, users);
        }
        if let Command::FormRestored(formation) = command {
            return self.form_restored(*formation);
        }
        if let Command::RestoredPart { digest, at, bytes } = command {
            return self.take_part(digest, at, &bytes);
        }
        if let Command::FormOfParts { digest, length, formation } = command {
            return self.form_of_parts(&digest, length, *formation);
        }
        if !self.is_formed() {
            return denied(Denied::Not { reason: "the cluster is not formed yet".into() });
        }
        // Raise the level whatever the outcome: a broker that does not know the command cannot get past it.
        if self.level < command.level() && command.level() >= LEVEL_OF_QUEUE_RULES {
            self.raise_level(command.level());
        }
        match command {
            Command::Form { .. }
            | Command::FormRestored(_)
            | Command::RestoredPart { .. }
            | Command::FormOfParts { .. } => Answer::Done,
            Command::AddNode(node) => self.add_node(node),
            Command::NodeStarted { node, run, version } => self.node_started(node, run, version),
            Command::ForgetNode { node } => {
                self.records.nodes.remove(&node);
                Answer::Done
            }
            Command::ShardBegun { shard } => {
                if let Some(record) = self.records.shards.get_mut(&shard) {
                    record.begun = true;
                }
                self.heirs.remove(&shard);
                self.given_up.remove(&shard);
                Answer::Done
            }
            Command::DeclareExchange { virtual_host, name, exchange } => {
                self.declare_exchange(&virtual_host, &name, exchange, ExchangeArguments::default())
            }
            Command::DeleteExchange { virtual_host, name, if_unused } => {
                self.delete_exchange(&virtual_host, &name, if_unused)
            }
            Command::DeclareQueue { virtual_host, name, durable, auto_delete, exclusive, mirrors } => {
                let arguments = QueueAttributes::default();
                let queue = QueueSpec { name, durable, auto_delete, exclusive, mirrors, arguments };
                self.declare_client_queue(&virtual_host, queue)
            }
            Command::DeleteQueue { virtual_host, name, id } => self.delete_queue(&virtual_host, &name, id),
            Command::Bind { virtual_host, binding } => self.bind(&virtual_host, binding),
            Command::Unbind { virtual_host, binding } => self.unbind(&virtual_host, &binding),
            Command::PutUser { name, user } => self.put_user(name, user),
            Command::DeclareTopic { topic, empty } => {
                self.declare_whole_topic(topic, &empty, None, TopicAttributes::new())
            }
            Command::RemoveTopic { virtual_host, name, owner_uid, delete } => {
                self.remove_topic(&virtual_host, &name, &owner_uid, delete)
            }
            Command::DeclareLog { virtual_host, name, mirrors, retention } => {
                let denial = self.over_queue_limit(&virtual_host, [&name]);
                denial.unwrap_or_else(|| self.declare_log(&virtual_host, &name, mirrors, retention))
            }
            Command::DeclareTopicWithLog { topic, empty, log } => {
                self.declare_whole_topic(topic, &empty, Some(log), TopicAttributes::new())
            }
            Command::SetDraining { ordinal, draining } => self.set_draining(ordinal, draining),
            Command::RemoveNode { ordinal } => self.remove_node(ordinal),
            Command::DeclareUser { user, password_hash } => {
                self.declare_user(user, password_hash, UserLimits::default(), Vec::new())
            }
            Command::RemoveUser { name, owner_uid, delete } => self.remove_user(&name, &owner_uid, delete),
            Command::ShardRestored { shard } => self.shard_restored(shard),
            Command::RestoreProblem { shard, problem } => self.restore_problem(shard, problem),
            Command::SetZone { ordinal, zone } => self.set_zone(ordinal, zone),
            Command::KeepOnlyUser { name } => self.keep_only_user(Some(&name)),
            Command::ShardLost { shard } => self.replace_shard(shard),
            Command::ShardGivenUp { shard, left_on } => self.give_up_shard(shard, left_on),
            Command::RestoreWithout { away, anew } => self.restore_without(&away, &anew),
            Command::RaiseLevel { to } => self.raise_level(to),
            Command::GoOnWith { cluster_id, nodes } => self.go_on_with(cluster_id, &nodes),
            Command::DrainWithoutUnused { ordinal } => self.drain_without_unused(ordinal),
            Command::RestoreAgain { shard } => self.restore_again(shard),
            Command::SkipOffsets { shard, upto } => self.skip_offsets(shard, upto),
            Command::RaiseToQueueRules | Command::RaiseToManagement => Answer::Done,
            Command::DeclareQueueWithArguments { virtual_host, queue } => {
                self.declare_client_queue(&virtual_host, *queue)
            }
            Command::DeclareExchangeWithArguments { virtual_host, name, exchange, arguments } => {
                self.declare_exchange(&virtual_host, &name, exchange, arguments)
            }
            Command::BindExtended { virtual_host, binding } => self.change_binding(&virtual_host, &binding, true),
            Command::UnbindExtended { virtual_host, binding } => self.change_binding(&virtual_host, &binding, false),
            Command::DeclareTopicWithAttributes { topic, log, attributes } => {
                self.declare_whole_topic(topic, &[], log, attributes)
            }
            Command::DeclareUserWithLimits { user, password_hash, limits } => {
                self.declare_user(user, password_hash, limits, Vec::new())
            }
            Command::PutPolicy(policy) => self.put_policy(*policy),
            Command::DeletePolicy { virtual_host, kind, name } => self.delete_policy((&virtual_host, kind, &name)),
            Command::PutVirtualHost { name, settings } => self.put_host(name, settings),
            Command::DeleteVirtualHost { name } => self.delete_host(&name),
            Command::SetManaged(managed) => self.set_managed(managed),
            Command::DeclareUserWithTags { user, password_hash, limits, tags } => {
                self.declare_user(user, password_hash, limits, tags)
            }
            Command::EditUser { name, number, edit } => user_edits::apply(self, &name, number, &edit),
            Command::EditVirtualHost { name, edit } => self.edit_host(name, edit),
            Command::PutPolicyWithText { policy, text } => texts::put_policy(self, *policy, text),
            Command::SetText { key, text } => texts::set(self, key, text),
        }
    }

    fn form(
        &mut self,
        cluster_id: String,
        default_mirrors: u8,
        nodes: Vec<NodeRecord>,
        users: Vec<(String, UserRecord)>,
    ) -> Answer {
        if self.is_formed() {
            return Answer::Done;
        }
        self.parts = None;
        self.records.cluster_id = cluster_id;
        self.records.default_mirrors = default_mirrors;
        for node in nodes {
            self.records.next_node += 1;
            self.records.nodes.insert(self.records.next_node, node);
        }
        self.records.users = users.into_iter().collect();
        self.user_index.version += 1;
        self.add_virtual_host("/");
        self.shard_for(default_mirrors);
        Answer::Done
    }

    fn node_started(&mut self, node: u64, run: u64, version: String) -> Answer {
        if let Some(record) = self.records.nodes.get_mut(&node) {
            record.run = record.run.max(run);
            record.version = version;
        }
        if self.restoration.is_some() {
            self.give_share_back(node);
        }
        Answer::Gone { queues: self.remove_exclusive(|owner| owner.node == node && owner.run < run) }
    }

    /// Removes the exclusive queues whose owner matches `of`. Returns their ids and shards.
    pub(crate) fn remove_exclusive(&mut self, of: impl Fn(Owner) -> bool) -> Vec<(u64, u32)> {
        let left = self.exclusive_queues().filter(|(owner, _)| of(*owner));
        let left = left.filter_map(|(_, queue)| self.queue_by_id(queue));
        let mut left: Vec<(String, String)> = left.map(|(host, name, _)| (host.to_owned(), name.to_owned())).collect();
        // Every version answers in this order.
        left.sort_unstable();
        let gone = left.iter().filter_map(|(host, name)| self.remove_queue(host, name));
        gone.map(|queue| (queue.id, queue.shard)).collect()
    }

    fn delete_exchange(&mut self, host: &str, name: &str, if_unused: bool) -> Answer {
        if !self.records.virtual_hosts.contains_key(host) {
            return no_virtual_host(host);
        }
        if if_unused && !self.is_unused(host, name) {
            return denied(Denied::InUse { kind: KindName::Exchange, name: name.to_owned() });
        }
        if !self.is_built_in(name) {
            self.remove_exchange(host, name);
        }
        Answer::Done
    }

    pub(crate) fn declare_queue(
        &mut self,
        host: &str,
        name: &str,
        durable: bool,
        auto_delete: bool,
        exclusive: Option<Owner>,
        mirrors: Option<u8>,
    ) -> Answer {
        let Some(content) = self.records.virtual_hosts.get(host) else { return no_virtual_host(host) };
        if let Some(current) = content.queues.get(name) {
            let differs = self.is_log_instead(name, current.id);
            return differs
                .or_else(|| queue_differs(name, durable, auto_delete, exclusive, current))
                .unwrap_or(Answer::Queue { id: current.id, shard: current.shard, made: false });
        }
        let mirrors = mirrors.unwrap_or(self.records.default_mirrors);
        let Some(shard) = self.shard_for(mirrors) else {
            return denied(Denied::Not { reason: "there is no node to hold the queue".into() });
        };
        self.records.next_queue += 1;
        let id = self.records.next_queue;
        self.add_queue(host, name, QueueRecord { id, shard, durable, auto_delete, exclusive });
        Answer::Queue { id, shard, made: true }
    }

    fn delete_queue(&mut self, host: &str, name: &str, id: Option<u64>) -> Answer {
        let is_it =
            self.queue(host, name).is_some_and(|queue| id.map_or(!self.is_hidden(name, queue), |id| id == queue.id));
        let gone = if is_it { self.remove_queue(host, name) } else { None };
        Answer::Gone { queues: gone.map(|queue| (queue.id, queue.shard)).into_iter().collect() }
    }

    pub(crate) fn bind(&mut self, host: &str, binding: BindingRecord) -> Answer {
        match self.bound_queue(host, &binding) {
            Ok(queue) => {
                self.add_binding(host, binding, queue);
                Answer::Done
            }
            Err(answer) => *answer,
        }
    }

    pub(crate) fn unbind(&mut self, host: &str, binding: &BindingRecord) -> Answer {
        match self.bound_queue(host, binding) {
            Ok(queue) => {
                self.remove_binding(host, binding, queue);
                Answer::Done
            }
            Err(answer) => *answer,
        }
    }

    /// Returns the queue of a binding, if both the queue and the exchange exist.
    pub(crate) fn bound_queue(&self, host: &str, binding: &BindingRecord) -> Result<QueueId, Box<Answer>> {
        let Some(content) = self.records.virtual_hosts.get(host) else { return Err(Box::new(no_virtual_host(host))) };
        let not_found = |kind, name: &str| Box::new(denied(Denied::NotFound { kind, name: name.to_owned() }));
        let queue = self.client_queue(host, &binding.queue).and_then(|queue| QueueId::new(queue.id));
        let queue = queue.ok_or_else(|| not_found(KindName::Queue, &binding.queue))?;
        if !content.exchanges.contains_key(&binding.exchange) {
            return Err(not_found(KindName::Exchange, &binding.exchange));
        }
        Ok(queue)
    }
}

pub(crate) fn denied(why: Denied) -> Answer {
    Answer::Denied(why)
}

pub(crate) fn precondition(reason: String) -> Answer {
    denied(Denied::Precondition { reason })
}

pub(crate) fn no_virtual_host(host: &str) -> Answer {
    denied(Denied::NotFound { kind: KindName::VirtualHost, name: host.to_owned() })
}

/// Returns a denial if the `wanted` exchange differs from the `current` one.
pub(crate) fn exchange_differs(name: &str, wanted: &ExchangeRecord, current: &ExchangeRecord) -> Option<Answer> {
    let differs = |argument: &str, received: &dyn ToString, current: &dyn ToString| {
        Some(denied(Denied::Inequivalent {
            kind: KindName::Exchange,
            name: name.to_owned(),
            argument: argument.to_owned(),
            received: received.to_string(),
            current: current.to_string(),
        }))
    };
    if wanted.kind != current.kind {
        return differs("type", &wanted.kind, &current.kind);
    }
    let flags = [
        ("durable", wanted.durable, current.durable),
        ("auto_delete", wanted.auto_delete, current.auto_delete),
        ("internal", wanted.internal, current.internal),
    ];
    let (argument, received, current) = flags.into_iter().find(|(_, wanted, current)| wanted != current)?;
    differs(argument, &received, &current)
}

pub(crate) fn queue_differs(
    name: &str,
    durable: bool,
    auto_delete: bool,
    exclusive: Option<Owner>,
    current: &QueueRecord,
) -> Option<Answer> {
    // The queue is exclusive to another session, or it is shared and is now declared as exclusive.
    if current.exclusive != exclusive {
        return Some(denied(Denied::Locked { name: name.to_owned() }));
    }
    let flags = [("durable", durable, current.durable), ("auto_delete", auto_delete, current.auto_delete)];
    let (argument, received, current) = flags.into_iter().find(|(_, wanted, current)| wanted != current)?;
    Some(denied(Denied::Inequivalent {
        kind: KindName::Queue,
        name: name.to_owned(),
        argument: argument.to_owned(),
        received: received.to_string(),
        current: current.to_string(),
    }))
}
