//! Virtual hosts, and their settings.

use ferrymq_core::{QueueType, VirtualHostName};
use ferrymq_queue::QueueId;
use serde::{Deserialize, Serialize};

use crate::{
    Answer, Catalogue, TextKey,
    apply::{no_virtual_host, precondition},
    check_text,
    managed::is_managed,
    texts,
};

const MOST_HOSTS: usize = 1024;

/// The settings of a virtual host. Lowering a limit removes nothing that already exists.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostSettings {
    /// The type of new queues that state none. Exclusive, transient and auto-delete queues stay classic.
    pub default_queue_type: Option<QueueType>,
    /// The maximum number of connections across all nodes.
    pub max_connections: Option<u32>,
    /// The maximum number of queues, including logs and partitions.
    pub max_queues: Option<u32>,
}

/// A change of one part of a virtual host. It is stored by position: new variants come last.
#[derive(Clone, Serialize, Deserialize)]
pub enum HostEdit {
    /// Creates the virtual host, or replaces all but its limits.
    Put {
        /// The type of new queues that state none.
        default_queue_type: Option<QueueType>,
        /// Its description and tags, if it has any.
        text: Option<String>,
    },
    /// Sets or removes its limit of connections.
    MaxConnections(Option<u32>),
    /// Sets or removes its limit of queues.
    MaxQueues(Option<u32>),
}

impl HostSettings {
    fn with(self, edit: &HostEdit) -> Self {
        match *edit {
            HostEdit::Put { default_queue_type, .. } => Self { default_queue_type, ..self },
            HostEdit::MaxConnections(max_connections) => Self { max_connections, ..self },
            HostEdit::MaxQueues(max_queues) => Self { max_queues, ..self },
        }
    }
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct HostRecord {
    pub(crate) settings: HostSettings,
    /// The cluster's spec lists it, and only the spec may change it.
    pub(crate) managed: bool,
}

impl Catalogue {
    /// Returns the settings of a virtual host.
    pub fn host_settings(&self, host: &str) -> HostSettings {
        self.extensions.hosts.get(host).map(|record| record.settings).unwrap_or_default()
    }

    /// Returns whether the cluster's spec names a virtual host.
    pub fn is_managed_host(&self, host: &str) -> bool {
        self.extensions.hosts.get(host).is_some_and(|record| record.managed)
    }

    /// Returns whether a queue was declared before the virtual host that has this name now, and so was never in it.
    pub fn predates_host(&self, queue: QueueId, host: &str) -> bool {
        self.extensions.queues_before_host.get(host).is_some_and(|last| queue.get() <= *last)
    }

    /// Returns how many queues a virtual host has, without those of delayed exchanges.
    pub fn queue_count(&self, host: &str) -> u64 {
        let all = self.records.virtual_hosts.get(host).map_or(0, |content| content.queues.len());
        all.saturating_sub(self.internal_queues_in(host)) as u64
    }

    /// Returns a denial if the new ones among `queues` would exceed the virtual host's queue limit.
    pub(crate) fn over_queue_limit(&self, host: &str, queues: impl IntoIterator<Item: AsRef<str>>) -> Option<Answer> {
        let most = self.host_settings(host).max_queues?;
        let there = &self.records.virtual_hosts.get(host)?.queues;
        let room = (most as usize).saturating_sub(there.len() - self.internal_queues_in(host));
        let name = queues.into_iter().filter(|name| !there.contains_key(name.as_ref())).nth(room)?;
        Some(precondition(format!(
            "cannot declare queue '{}': queue limit in vhost '{host}' ({most}) is reached",
            name.as_ref()
        )))
    }

    /// Checks that the virtual hosts in `names` exist or can be created.
    pub(crate) fn check_hosts<'a>(&self, names: impl Iterator<Item = &'a str>) -> Result<(), String> {
        let there = &self.records.virtual_hosts;
        for (count, name) in (there.len()..).zip(names.filter(|name| !there.contains_key(*name))) {
            if name.is_empty() || VirtualHostName::new(name).is_err() {
                return Err("the name of a vhost must have 1 to 255 bytes, and no line break".into());
            }
            if count >= MOST_HOSTS {
                return Err(format!("a cluster may have at most {MOST_HOSTS} vhosts"));
            }
        }
        Ok(())
    }

    /// Returns the answer if the virtual host is unchanged or cannot be set.
    pub(crate) fn unless_host_changes(&self, name: &str, settings: HostSettings) -> Option<Answer> {
        if self.records.virtual_hosts.contains_key(name) && self.host_settings(name) == settings {
            return Some(Answer::Done);
        }
        if self.is_managed_host(name) {
            return Some(is_managed("vhost", name));
        }
        self.check_hosts(std::iter::once(name)).err().map(precondition)
    }

    pub(crate) fn put_host(&mut self, name: String, settings: HostSettings) -> Answer {
        self.unless_host_changes(&name, settings).unwrap_or_else(|| {
            self.insert_host(name, HostRecord { settings, managed: false });
            Answer::Done
        })
    }

    /// Returns the answer if the edit changes nothing, or is denied.
    pub(crate) fn unless_host_is_edited(&self, name: &str, edit: &HostEdit) -> Option<Answer> {
        let answer = self.unless_host_changes(name, self.host_settings(name).with(edit));
        let HostEdit::Put { text, .. } = edit else {
            return if self.records.virtual_hosts.contains_key(name) { answer } else { Some(no_virtual_host(name)) };
        };
        if let Err(reason) = check_text(text.as_deref()) {
            return Some(precondition(reason));
        }
        if answer == Some(Answer::Done) && self.text(&TextKey::VirtualHost(name.to_owned())) != text.as_deref() {
            return self.is_managed_host(name).then(|| is_managed("vhost", name));
        }
        answer
    }

    pub(crate) fn edit_host(&mut self, name: String, edit: HostEdit) -> Answer {
        self.unless_host_is_edited(&name, &edit).unwrap_or_else(|| {
            let settings = self.host_settings(&name).with(&edit);
            if let HostEdit::Put { text, .. } = edit {
                texts::store(self, TextKey::VirtualHost(name.clone()), text);
            }
            self.put_host(name, settings)
        })
    }

    /// Sets the record of a virtual host, and adds the host if it is new.
    pub(crate) fn insert_host(&mut self, name: String, record: HostRecord) {
        if !self.records.virtual_hosts.contains_key(&name) {
            self.extensions.queues_before_host.insert(name.clone(), self.records.next_queue);
            self.add_virtual_host(&name);
        }
        self.extensions.hosts.insert(name, record);
    }

    /// Returns the answer if the virtual host does not exist or may not be deleted.
    pub(crate) fn unless_host_goes(&self, name: &str) -> Option<Answer> {
        if !self.records.virtual_hosts.contains_key(name) {
            return Some(Answer::Gone { queues: Vec::new() });
        }
        if name == VirtualHostName::root().as_str() {
            return Some(precondition(format!("vhost '{name}' cannot be deleted")));
        }
        if self.is_managed_host(name) {
            return Some(is_managed("vhost", name));
        }
        let mut topics = self.records.topics.values().map(|record| &record.spec);
        let owned = topics.find(|topic| topic.virtual_host == name && !topic.owner_uid.is_empty())?;
        Some(precondition(format!("vhost '{name}' has the Topic {}; delete that first", owned.owner_name)))
    }

    pub(crate) fn delete_host(&mut self, host: &str) -> Answer {
        if let Some(answer) = self.unless_host_goes(host) {
            return answer;
        }
        let topics = self.records.topics.keys().chain(self.logs.topics.keys());
        for (_, name) in topics.filter(|(of, _)| of == host).cloned().collect::<Vec<_>>() {
            self.remove_topic(host, &name, "", false);
            self.forget_topic_log(host, &name);
        }
        let content = self.records.virtual_hosts.get(host);
        let (exchanges, queues) = content.map(|it| (it.exchanges.clone(), it.queues.clone())).unwrap_or_default();
        exchanges.keys().for_each(|name| self.remove_exchange(host, name));
        for name in queues.keys() {
            self.remove_queue(host, name);
        }
        if let Some(policies) = self.extensions.policies.remove(host) {
            self.named_bytes = self.named_bytes.saturating_sub(policies.bytes());
            policies.ranked.iter().for_each(|it| texts::store(self, TextKey::of_policy(&it.policy), None));
            self.index_policies();
        }
        texts::store(self, TextKey::VirtualHost(host.to_owned()), None);
        self.extensions.hosts.remove(host);
        self.extensions.queues_before_host.remove(host);
        self.records.virtual_hosts.remove(host);
        self.routes.remove(host);
        self.partitions.remove_host(host);
        self.revoke_permissions_on(host);
        Answer::Gone { queues: queues.values().map(|queue| (queue.id, queue.shard)).collect() }
    }
}
