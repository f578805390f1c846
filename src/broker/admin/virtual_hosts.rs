//! Lists and changes virtual hosts and their policies.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ferrymq_catalogue::{Answer, Command, Denied, HostSettings, Policy};
use ferrymq_core::Refusal;
use ferrymq_queue::QueueId;
use tokio::time::{Instant, timeout_at};

use super::Admin;
use crate::refusal::refusal_of;

/// How long a deletion waits for the shards. A client of the admin API waits five seconds in all.
const SHARDS_WITHIN: Duration = Duration::from_secs(3);

/// The current state of a virtual host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostView {
    /// Its name.
    pub name: String,
    /// Its limits and its default type of queues.
    pub settings: HostSettings,
    /// The cluster's spec names it.
    pub managed: bool,
    /// How many queues it has, without those of delayed exchanges.
    pub queues: u64,
    /// Its policies in order of precedence, each with whether the cluster's spec manages it.
    pub policies: Vec<(Policy, bool)>,
}

/// Why a virtual host or a policy was not changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HostRefusal {
    /// The change is wrong, too large, or not allowed.
    #[error("{0}")]
    Invalid(String),
    /// The virtual host of a policy does not exist.
    #[error("there is no virtual host '{0}'; create it first")]
    NotFound(String),
    /// The cluster has no majority, or cannot reach the level that is needed.
    #[error("{0}")]
    Unavailable(String),
}

impl From<Refusal> for HostRefusal {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Precondition { reason } => Self::Invalid(reason),
            other => Self::Unavailable(other.to_string()),
        }
    }
}

impl Admin {
    pub(crate) async fn virtual_hosts(&self) -> Result<Vec<HostView>, Refusal> {
        self.catalogue.catch_up_unless_cut_off().await?;
        self.catalogue.read(|catalogue| {
            let mut policies: BTreeMap<&str, Vec<_>> = BTreeMap::new();
            for record in catalogue.policies() {
                policies.entry(&record.policy.virtual_host).or_default().push((record.policy.clone(), record.managed));
            }
            let view = |name: &String| HostView {
                name: name.clone(),
                settings: catalogue.host_settings(name),
                managed: catalogue.is_managed_host(name),
                queues: catalogue.queue_count(name),
                policies: policies.remove(name.as_str()).unwrap_or_default(),
            };
            catalogue.records.virtual_hosts.keys().map(view).collect()
        })
    }

    /// Carries out a command for virtual hosts, policies, texts or unowned users. One that changes nothing is not
    /// written, so it raises no level.
    pub(crate) async fn change_hosts(&self, command: Command, seen: Option<u64>) -> Result<(), HostRefusal> {
        self.catalogue.catch_up().await?;
        // A delayed deletion must not remove a virtual host that was created again meanwhile.
        let mut seen = seen.or(Some(self.catalogue.applied_index()));
        let unchanged = || self.catalogue.read(|catalogue| catalogue.answer_if_unchanged(&command));
        if let Some(answer) = unchanged()? {
            return outcome(answer);
        }
        for policy in policies_of(&command) {
            policy.check().map_err(HostRefusal::Invalid)?;
            // A set may have a thousand patterns to compile.
            tokio::task::yield_now().await;
        }
        let answer = match self.catalogue.propose_as_seen(command.clone(), &mut seen).await? {
            // The overtaking change may be an earlier attempt whose reply was lost.
            overtaken @ Answer::Denied(Denied::Overtaken) => unchanged()?.unwrap_or(overtaken),
            answer => answer,
        };
        if let Answer::Gone { queues } = &answer {
            self.delete_in_shards(queues).await;
        }
        outcome(answer)
    }

    /// Deletes queues that the catalogue has dropped, without waiting for upkeep. A node that is behind still routes to them, and
    /// they would confirm messages that are meant for a new virtual host of the same name.
    async fn delete_in_shards(&self, queues: &[(u64, u32)]) {
        let mut shards = BTreeSet::new();
        for &(queue, shard) in queues {
            let Some(queue) = QueueId::new(queue) else { continue };
            self.shards.put(shard, None, |commands| commands.delete(queue));
            shards.insert(shard);
        }
        let deadline = Instant::now() + SHARDS_WITHIN;
        for shard in shards {
            // The commands stay on their way to a shard that has no leader.
            let _ = timeout_at(deadline, self.shards.until_taken_effect(shard)).await;
        }
    }
}

fn policies_of(command: &Command) -> &[Policy] {
    match command {
        Command::PutPolicy(policy) => std::slice::from_ref(policy.as_ref()),
        Command::SetManaged(managed) => &managed.policies,
        _ => &[],
    }
}

fn outcome(answer: Answer) -> Result<(), HostRefusal> {
    match answer {
        Answer::Denied(Denied::NotFound { name, .. }) => Err(HostRefusal::NotFound(name)),
        Answer::Denied(why) => Err(refusal_of(why, "/").into()),
        _ => Ok(()),
    }
}
