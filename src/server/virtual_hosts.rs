//! Converts virtual hosts and policies between the admin API and the node. Nothing is normalised: the operator compares them.

use ferrymq_admin_api::{
    AdminError, ApplyTo, HostInSet, Policy, PolicyDeclaration, PolicyRemoval, PolicyView, QueueLookup, QueueView,
    Reason, VirtualHost, VirtualHostPort, VirtualHostRemoval, VirtualHostSet, VirtualHostView,
};
use ferrymq_broker::{self as broker, HostRefusal, HostSettings, HostView, Managed, PolicyKind};

use crate::admin::{Port, queue_of};

impl VirtualHostPort for Port {
    async fn virtual_hosts(&self) -> Result<Vec<VirtualHostView>, AdminError> {
        self.formed()?;
        Ok(self.node.virtual_hosts().await.map_err(refused)?.into_iter().map(view_of).collect())
    }

    async fn declare_virtual_hosts(
        &self,
        set: VirtualHostSet,
        seen: Option<u64>,
    ) -> Result<Vec<VirtualHostView>, AdminError> {
        self.formed()?;
        let mut managed = Managed::default();
        for HostInSet { host, policies } in set.hosts {
            if managed.virtual_hosts.insert(host.name.clone(), settings_of(&host)).is_some() {
                return Err(AdminError::new(Reason::Invalid, format!("vhost '{:.255}' is named twice", host.name)));
            }
            // Each policy gets a copy of the name, so its length is checked first.
            ferrymq_core::VirtualHostName::new(host.name.as_str())
                .map_err(|why| AdminError::new(Reason::Invalid, format!("vhost '{:.255}': {why}", host.name)))?;
            managed.policies.extend(policies.into_iter().map(|policy| stored(host.name.clone(), policy)));
        }
        self.node.set_managed(managed, seen).await.map_err(refused)?;
        self.virtual_hosts().await
    }

    async fn put_virtual_host(&self, host: VirtualHost) -> Result<(), AdminError> {
        self.formed()?;
        let settings = settings_of(&host);
        self.node.put_virtual_host(host.name, settings).await.map_err(refused)
    }

    async fn remove_virtual_host(&self, removal: VirtualHostRemoval) -> Result<(), AdminError> {
        self.formed()?;
        self.node.remove_virtual_host(removal.name).await.map_err(refused)
    }

    async fn put_policy(&self, declared: PolicyDeclaration) -> Result<(), AdminError> {
        self.formed()?;
        self.node.put_policy(stored(declared.virtual_host, declared.policy)).await.map_err(refused)
    }

    async fn remove_policy(&self, removal: PolicyRemoval) -> Result<(), AdminError> {
        self.formed()?;
        self.node.remove_policy(removal.virtual_host, kind_of(removal.operator), removal.name).await.map_err(refused)
    }

    async fn queue(&self, QueueLookup { virtual_host, name }: QueueLookup) -> Result<QueueView, AdminError> {
        self.formed()?;
        let found = self.node.queue(&virtual_host, &name).await.map_err(refused)?;
        found.map(queue_of).ok_or_else(|| {
            AdminError::new(Reason::NotFound, format!("there is no queue '{name:.255}' in vhost '{virtual_host:.255}'"))
        })
    }
}

/// Sets what one of RabbitMQ's policy keys stands for, such as `message-ttl`. A number is given in digits.
///
/// # Errors
///
/// A message, if the key is not supported or the value is invalid for it.
pub fn set_policy_key(policy: &mut Policy, key: &str, value: &str) -> Result<(), String> {
    let mut changed = stored(String::new(), policy.clone());
    changed.set(key, value)?;
    *policy = shown(changed);
    Ok(())
}

fn settings_of(&VirtualHost { default_queue_type, max_connections, max_queues, .. }: &VirtualHost) -> HostSettings {
    HostSettings { default_queue_type, max_connections, max_queues }
}

fn view_of(HostView { name, settings, managed, queues, policies }: HostView) -> VirtualHostView {
    let HostSettings { default_queue_type, max_connections, max_queues } = settings;
    let host = VirtualHost { name, default_queue_type, max_connections, max_queues };
    let policies = policies.into_iter().map(|(policy, managed)| PolicyView { policy: shown(policy), managed });
    VirtualHostView { host, managed, queues, policies: policies.collect() }
}

fn kind_of(operator: bool) -> PolicyKind {
    if operator { PolicyKind::Operator } else { PolicyKind::Regular }
}

fn stored(virtual_host: String, policy: Policy) -> broker::Policy {
    broker::Policy {
        virtual_host,
        kind: kind_of(policy.operator),
        name: policy.name,
        pattern: policy.pattern,
        apply_to: match policy.apply_to {
            ApplyTo::All => broker::ApplyTo::All,
            ApplyTo::Queues => broker::ApplyTo::Queues,
            ApplyTo::ClassicQueues => broker::ApplyTo::ClassicQueues,
            ApplyTo::QuorumQueues => broker::ApplyTo::QuorumQueues,
            ApplyTo::Exchanges => broker::ApplyTo::Exchanges,
        },
        priority: policy.priority.into(),
        attributes: policy.attributes.into(),
        alternate_exchange: policy.alternate_exchange,
    }
}

fn shown(policy: broker::Policy) -> Policy {
    Policy {
        operator: policy.kind == PolicyKind::Operator,
        name: policy.name,
        pattern: policy.pattern,
        apply_to: match policy.apply_to {
            broker::ApplyTo::All => ApplyTo::All,
            broker::ApplyTo::Queues => ApplyTo::Queues,
            broker::ApplyTo::ClassicQueues => ApplyTo::ClassicQueues,
            broker::ApplyTo::QuorumQueues => ApplyTo::QuorumQueues,
            broker::ApplyTo::Exchanges => ApplyTo::Exchanges,
        },
        priority: policy.priority.clamp(i32::MIN.into(), i32::MAX.into()) as i32,
        attributes: policy.attributes.into(),
        alternate_exchange: policy.alternate_exchange,
    }
}

fn refused(refusal: HostRefusal) -> AdminError {
    let reason = match &refusal {
        HostRefusal::Invalid(_) => Reason::Invalid,
        HostRefusal::NotFound(_) => Reason::NotFound,
        HostRefusal::Unavailable(_) => Reason::Unavailable,
    };
    AdminError::new(reason, refusal.to_string())
}
