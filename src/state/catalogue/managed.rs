//! The virtual hosts and policies that the cluster's spec manages, as one set.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    Answer, Catalogue, HostSettings, Policy,
    apply::{no_virtual_host, precondition},
    hosts::HostRecord,
    policies::{check_numbers, identity},
};

/// Everything that the spec lists. It replaces the previous set, and takes over objects that were created individually
/// under the same names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Managed {
    /// A virtual host that is no longer listed loses its settings, and keeps its queues.
    pub virtual_hosts: BTreeMap<String, HostSettings>,
    /// In any order. A policy that is no longer listed is deleted.
    pub policies: Vec<Policy>,
}

pub(crate) fn is_managed(what: &str, name: &str) -> Answer {
    precondition(format!("{what} '{name}' is set in the spec of the MessageQueue; change it there"))
}

impl Catalogue {
    /// Returns the virtual hosts and policies that the spec manages.
    pub fn managed(&self) -> Managed {
        let hosts = self.extensions.hosts.iter().filter(|(_, record)| record.managed);
        Managed {
            virtual_hosts: hosts.map(|(name, record)| (name.clone(), record.settings)).collect(),
            policies: self.policies().filter(|record| record.managed).map(|record| record.policy.clone()).collect(),
        }
    }

    /// Returns the answer if the set is unchanged, or any part of it cannot be applied.
    pub(crate) fn unless_managed_changes(&self, wanted: &Managed) -> Option<Answer> {
        let mut named = BTreeMap::new();
        for policy in &wanted.policies {
            let host = &policy.virtual_host;
            if !self.records.virtual_hosts.contains_key(host) && !wanted.virtual_hosts.contains_key(host) {
                return Some(no_virtual_host(host));
            }
            if named.insert(identity(policy), policy).is_some() {
                return Some(precondition(format!("policy '{}' in vhost '{host}' is named twice", policy.name)));
            }
        }
        let others = self.policies().filter(|record| !record.managed).map(|record| &record.policy);
        let checked = check_numbers(others.chain(&wanted.policies))
            .and_then(|()| wanted.policies.iter().try_for_each(Policy::check_without_compiling))
            .and_then(|()| self.check_hosts(wanted.virtual_hosts.keys().map(String::as_str)));
        if let Err(reason) = checked {
            return Some(precondition(reason));
        }
        let current = self.managed();
        let has: BTreeMap<_, _> = current.policies.iter().map(|policy| (identity(policy), policy)).collect();
        (current.virtual_hosts == wanted.virtual_hosts && has == named).then_some(Answer::Done)
    }

    pub(crate) fn set_managed(&mut self, wanted: Managed) -> Answer {
        if let Some(answer) = self.unless_managed_changes(&wanted) {
            return answer;
        }
        let (before, named) = (self.managed().policies, wanted.policies.iter().map(identity).collect::<BTreeSet<_>>());
        before.iter().map(identity).filter(|it| !named.contains(it)).for_each(|it| self.remove_policy(it));
        self.extensions.hosts.retain(|_, record| !record.managed);
        for (name, settings) in wanted.virtual_hosts {
            self.insert_host(name, HostRecord { settings, managed: true });
        }
        wanted.policies.into_iter().for_each(|policy| self.insert_policy(policy, true));
        self.index_policies();
        Answer::Done
    }
}
