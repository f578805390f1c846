//! What an import does through FerryMQ's admin API. It replaces nothing that is there.

use ferrymq_admin_api::{
    Attributes, CallError, Client, PolicyDeclaration, QueueLookup, Reason, VirtualHost, VirtualHostView,
};

use super::{
    ImportError, Side,
    link::LOCK,
    plan::{Left, Plan},
    rest,
    rules::missing_safeguards,
};
use crate::{ctl::policies, table::pairs, told::told};

/// The admin API, and the virtual host that is imported into.
pub(super) struct AdminApi {
    pub(super) client: Client,
    pub(super) host: String,
}

impl AdminApi {
    /// Creates the virtual host, unless it exists.
    pub(super) async fn create_host(&self) -> Result<(), ImportError> {
        if self.view().await?.is_none() {
            self.client.put_virtual_host(&VirtualHost { name: self.host.clone(), ..VirtualHost::default() }).await?;
        }
        Ok(())
    }

    /// Sets the planned policies that are missing. It comes after the lock is taken, and before queues are declared.
    pub(super) async fn put_policies(&self, plan: &mut Plan) -> Result<(), ImportError> {
        // Checks that this is the cluster of --to: only that one has the lock queue.
        self.attributes(LOCK).await?;
        let Some(view) = self.view().await? else { return Ok(()) };
        let cluster = self.client.cluster().await?;
        // Any policy can remove messages, if only by displacing one with a dead-letter exchange.
        let is_empty = view.queues <= 1 || (cluster.messages == 0 && cluster.shards_without_leader() == 0);
        for policy in std::mem::take(&mut plan.policies) {
            let mut there = view.policies.iter().map(|view| &view.policy);
            let refusal = match there.find(|it| it.name == policy.name && it.operator == policy.operator) {
                Some(there) => {
                    (*there != policy).then(|| "FerryMQ has another one of this name, which stays".to_owned())
                }
                None if !is_empty => Some(format!(
                    "it could remove messages that FerryMQ has already; set it by `ferrymq ctl policy set` with \
                     --apply-to {} --priority {}{}",
                    serde_json::json!(policy.apply_to).as_str().unwrap_or_default(),
                    policy.priority,
                    if policy.operator { " --operator" } else { "" }
                )),
                None => {
                    let declared = PolicyDeclaration { virtual_host: self.host.clone(), policy: policy.clone() };
                    match self.client.put_policy(&declared).await {
                        Err(CallError::Refused(refused)) if refused.reason == Reason::Invalid => Some(refused.message),
                        answer => answer.map(|()| None)?,
                    }
                }
            };
            match refusal {
                Some(why) => {
                    let gives = policies::settings(&policy);
                    plan.leave("policy", &policy.name, format!("{why}; it gives '{}' {gives}", policy.pattern));
                }
                None => plan.policies.push(policy),
            }
        }
        Ok(())
    }

    /// Applies the virtual host's settings. This runs after the queues are declared, because its limit and default type
    /// must not apply to them.
    pub(super) async fn put_settings(&self, plan: &mut Plan) -> Result<(), ImportError> {
        let (Some(wanted), Some(view)) = (plan.host.clone(), self.view().await?) else { return Ok(()) };
        if !view.managed && rest::settings(&view.host).is_empty() {
            self.client.put_virtual_host(&wanted).await?;
        } else if view.host != wanted {
            let why = format!("it keeps the settings that it has in FerryMQ; RabbitMQ has {}", rest::settings(&wanted));
            plan.leave("vhost", &self.host, why);
            plan.host = None;
        }
        Ok(())
    }

    /// Returns the queues that can drop what they would keep, dead-letter or refuse in RabbitMQ. A declaration does not show that: it
    /// succeeds where a `Topic` has made the queue without a type, or another policy displaces the imported one.
    pub(super) async fn unguarded_queues(&self, plan: &Plan) -> Result<Vec<Left>, ImportError> {
        let mut found = Vec::new();
        for queue in &plan.queues {
            let lacking = missing_safeguards(queue, &self.attributes(&queue.name).await?);
            if !lacking.is_empty() {
                let why = format!(
                    "queue '{}' lacks {} in FerryMQ, and can drop messages that RabbitMQ would not; see \
                     docs/migrating-from-rabbitmq.md#settings-that-a-queue-lacks",
                    queue.name,
                    pairs(lacking)
                );
                found.push(Left { kind: "rules", name: queue.name.clone(), why });
            }
        }
        Ok(found)
    }

    /// Returns the attributes that are in force for a queue.
    pub(super) async fn attributes(&self, queue: &str) -> Result<Attributes, ImportError> {
        let lookup = QueueLookup { virtual_host: self.host.clone(), name: queue.to_owned() };
        Ok(self.client.queue(&lookup).await?.effective.unwrap_or_default().attributes)
    }

    async fn view(&self) -> Result<Option<VirtualHostView>, CallError> {
        Ok(self.client.virtual_hosts().await?.into_iter().find(|view| view.host.name == self.host))
    }
}

impl From<CallError> for ImportError {
    fn from(error: CallError) -> Self {
        let (side, reason) = (Side::FerryMq, told(&error));
        match error.refusal().map(|refusal| refusal.reason) {
            None | Some(Reason::Unavailable) => Self::Lost { side, reason },
            Some(_) => Self::Refused {
                side,
                what: "a call of its admin API".to_owned(),
                reason: format!("{reason}; see that --admin or --config names the cluster of --to"),
            },
        }
    }
}
