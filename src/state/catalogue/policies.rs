//! The policies of virtual hosts: which one applies, and how they are put and deleted.

use std::{cmp::Reverse, collections::BTreeMap, sync::OnceLock};

use serde::{Deserialize, Serialize};

use crate::{
    Answer, Catalogue, Policy, PolicyKind, TextKey,
    apply::{no_virtual_host, precondition},
    managed::is_managed,
    pattern::{Pattern, may_look_around},
    policy::Object,
    texts,
};

const MOST_POLICIES: usize = 1024;
/// The limit per virtual host: a queue's name may be matched against all of its policies while the catalogue is locked.
const MOST_OF_A_HOST: usize = 256;
/// The limit per virtual host on policies whose pattern may backtrack.
const MOST_WITH_LOOK_AROUND: usize = 16;
/// The approximate memory use of a policy with a typical pattern.
const POLICY_BYTES: u64 = 8 << 10;

/// The policies of one virtual host. This record outlives the last policy, to keep the revision.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct HostPolicies {
    pub(crate) revision: u64,
    /// Highest precedence first.
    pub(crate) ranked: Vec<PolicyRecord>,
}

/// The stored form of a policy.
#[derive(Serialize, Deserialize)]
pub struct PolicyRecord {
    /// The policy.
    pub policy: Policy,
    /// It comes from the cluster's spec, and only the spec may change it.
    pub managed: bool,
    #[serde(skip)]
    compiled: OnceLock<Pattern>,
}

impl PartialEq for PolicyRecord {
    fn eq(&self, other: &Self) -> bool {
        self.policy == other.policy && self.managed == other.managed
    }
}

/// What identifies a policy.
pub(crate) fn identity(policy: &Policy) -> (&str, PolicyKind, &str) {
    (&policy.virtual_host, policy.kind, &policy.name)
}

impl HostPolicies {
    pub(crate) fn bytes(&self) -> u64 {
        POLICY_BYTES * self.ranked.len() as u64
    }

    pub(crate) fn applying(&self, kind: PolicyKind, object: Object, name: &str) -> Option<&Policy> {
        let applies = |PolicyRecord { policy, compiled, .. }: &&PolicyRecord| {
            policy.kind == kind
                && policy.is_for(object)
                && (policy.pattern.is_empty()
                    || compiled.get_or_init(|| Pattern::or_nothing(&policy.pattern)).matches(name))
        };
        self.ranked.iter().find(applies).map(|record| &record.policy)
    }
}

impl Catalogue {
    /// Returns all policies, by virtual host and rank.
    pub fn policies(&self) -> impl Iterator<Item = &PolicyRecord> {
        self.extensions.policies.values().flat_map(|of_host| &of_host.ranked)
    }

    /// Returns a policy by virtual host, kind and name.
    pub fn policy(&self, wanted: (&str, PolicyKind, &str)) -> Option<&PolicyRecord> {
        self.extensions.policies.get(wanted.0)?.ranked.iter().find(|record| identity(&record.policy) == wanted)
    }

    /// Returns the answer if the policy is unchanged or cannot be set.
    pub(crate) fn unless_policy_changes(&self, policy: &Policy) -> Option<Answer> {
        if !self.records.virtual_hosts.contains_key(&policy.virtual_host) {
            return Some(no_virtual_host(&policy.virtual_host));
        }
        match self.policy(identity(policy)) {
            Some(current) if current.policy == *policy => Some(Answer::Done),
            Some(current) if current.managed => Some(is_managed("policy", &policy.name)),
            _ => {
                let all = self.policies().map(|record| &record.policy).chain([policy]);
                policy.check_without_compiling().and_then(|()| check_numbers(all)).err().map(precondition)
            }
        }
    }

    /// Returns the answer if the policy does not exist or may not be deleted.
    pub(crate) fn unless_policy_goes(&self, wanted: (&str, PolicyKind, &str)) -> Option<Answer> {
        let Some(current) = self.policy(wanted) else { return Some(Answer::Done) };
        current.managed.then(|| is_managed("policy", &current.policy.name))
    }

    pub(crate) fn put_policy(&mut self, policy: Policy) -> Answer {
        self.unless_policy_changes(&policy).unwrap_or_else(|| {
            self.insert_policy(policy, false);
            self.index_policies();
            Answer::Done
        })
    }

    pub(crate) fn delete_policy(&mut self, wanted: (&str, PolicyKind, &str)) -> Answer {
        self.unless_policy_goes(wanted).unwrap_or_else(|| {
            self.remove_policy(wanted);
            self.index_policies();
            Answer::Done
        })
    }

    pub(crate) fn insert_policy(&mut self, policy: Policy, managed: bool) {
        let record = PolicyRecord { policy, managed, compiled: OnceLock::new() };
        let policy = &record.policy;
        if self.policy(identity(policy)) == Some(&record) {
            return;
        }
        self.remove_policy(identity(policy));
        self.named_bytes += POLICY_BYTES;
        let ranked = &mut self.extensions.policies.entry(policy.virtual_host.clone()).or_default().ranked;
        let rank = (Reverse(policy.priority), identity(policy));
        let at = ranked.partition_point(|other| (Reverse(other.policy.priority), identity(&other.policy)) < rank);
        ranked.insert(at, record);
    }

    /// Removes a policy if it is there, and gives the queues of its virtual host a new revision.
    pub(crate) fn remove_policy(&mut self, wanted: (&str, PolicyKind, &str)) {
        texts::store(self, TextKey::Policy(wanted.0.to_owned(), wanted.1, wanted.2.to_owned()), None);
        let revision = self.next_revision();
        let of_host = self.extensions.policies.entry(wanted.0.to_owned()).or_default();
        let before = of_host.bytes();
        of_host.revision = revision;
        of_host.ranked.retain(|record| identity(&record.policy) != wanted);
        self.named_bytes = self.named_bytes.saturating_sub(before - of_host.bytes());
    }

    /// Refreshes the state derived from policies after a change.
    pub(crate) fn index_policies(&mut self) {
        self.configurations.lock().clear();
        let has_alternate = self.policies().any(|record| record.policy.alternate().is_some());
        self.has_alternate_policy = has_alternate;
    }
}

/// Checks the limits on the number of policies. A later policy replaces an earlier one with the same identity.
pub(crate) fn check_numbers<'a>(policies: impl Iterator<Item = &'a Policy>) -> Result<(), String> {
    let mut all = BTreeMap::new();
    all.extend(policies.map(|policy| (identity(policy), policy)));
    if all.len() > MOST_POLICIES {
        return Err(format!("a cluster may have at most {MOST_POLICIES} policies"));
    }
    let mut by_host: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for ((host, ..), policy) in all {
        let (count, looking_around) = by_host.entry(host).or_default();
        *count += 1;
        *looking_around += usize::from(may_look_around(&policy.pattern));
        if *count > MOST_OF_A_HOST || *looking_around > MOST_WITH_LOOK_AROUND {
            return Err(format!(
                "vhost '{host}' may have at most {MOST_OF_A_HOST} policies, {MOST_WITH_LOOK_AROUND} of them with look-around"
            ));
        }
    }
    Ok(())
}
