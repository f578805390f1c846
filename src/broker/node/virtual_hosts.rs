//! The node's API for virtual hosts, policies and queue attributes.

use ferrymq_catalogue::{Command, HostSettings, Managed, Policy, PolicyKind};

use super::Node;
use crate::admin::{HostRefusal, HostView, QueueView};

impl Node {
    /// Returns all virtual hosts with their policies, in the order of their names.
    ///
    /// # Errors
    ///
    /// [`HostRefusal::Unavailable`]: this node does not reach a majority.
    pub async fn virtual_hosts(&self) -> Result<Vec<HostView>, HostRefusal> {
        Ok(self.0.admin.virtual_hosts().await?)
    }

    /// Atomically replaces everything that the cluster's spec has set. For `seen`, see [`Node::catalogue_entry`].
    ///
    /// # Errors
    ///
    /// [`HostRefusal`].
    pub async fn set_managed(&self, managed: Managed, seen: Option<u64>) -> Result<(), HostRefusal> {
        self.0.admin.change_hosts(Command::SetManaged(managed), seen).await
    }

    /// Creates a virtual host, or replaces its settings.
    ///
    /// # Errors
    ///
    /// [`HostRefusal`].
    pub async fn put_virtual_host(&self, name: String, settings: HostSettings) -> Result<(), HostRefusal> {
        self.0.admin.change_hosts(Command::PutVirtualHost { name, settings }, None).await
    }

    /// Deletes a virtual host with all its messages. Succeeds if it does not exist.
    ///
    /// # Errors
    ///
    /// [`HostRefusal`].
    pub async fn remove_virtual_host(&self, name: String) -> Result<(), HostRefusal> {
        self.0.admin.change_hosts(Command::DeleteVirtualHost { name }, None).await
    }

    /// Creates or replaces a policy.
    ///
    /// # Errors
    ///
    /// [`HostRefusal`].
    pub async fn put_policy(&self, policy: Policy) -> Result<(), HostRefusal> {
        self.0.admin.change_hosts(Command::PutPolicy(Box::new(policy)), None).await
    }

    /// Deletes a policy. Succeeds if it does not exist.
    ///
    /// # Errors
    ///
    /// [`HostRefusal`].
    pub async fn remove_policy(&self, virtual_host: String, kind: PolicyKind, name: String) -> Result<(), HostRefusal> {
        self.0.admin.change_hosts(Command::DeletePolicy { virtual_host, kind, name }, None).await
    }

    /// Returns a queue with the attributes that are in force, if it exists.
    ///
    /// # Errors
    ///
    /// [`HostRefusal::Unavailable`]: this node does not reach a majority.
    pub async fn queue(&self, virtual_host: &str, name: &str) -> Result<Option<QueueView>, HostRefusal> {
        Ok(self.0.admin.queue(virtual_host, name).await?)
    }
}
