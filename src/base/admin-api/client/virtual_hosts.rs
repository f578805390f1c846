//! The calls for virtual hosts and policies.

use hyper::Method;

use super::{CallError, Client, written};
use crate::{
    PolicyDeclaration, PolicyRemoval, QueueLookup, QueueView, VirtualHost, VirtualHostRemoval, VirtualHostSet,
    VirtualHostView, routes,
};

impl Client {
    /// Returns all virtual hosts and their policies. The read is linearizable.
    ///
    /// # Errors
    ///
    /// [`CallError`]; refused as [`NotFound`](crate::Reason::NotFound) by a node that is too old to have policies.
    pub async fn virtual_hosts(&self) -> Result<Vec<VirtualHostView>, CallError> {
        self.get(routes::VIRTUAL_HOSTS).await
    }

    /// Replaces the managed settings and policies, and returns all virtual hosts as they are then.
    ///
    /// # Errors
    ///
    /// [`CallError`]; refused as [`Invalid`](crate::Reason::Invalid) if any part is invalid, such as a pattern.
    pub async fn declare_virtual_hosts(&self, set: &VirtualHostSet) -> Result<Vec<VirtualHostView>, CallError> {
        let (status, body) = self.declare(routes::VIRTUAL_HOSTS, set).await?;
        self.read(routes::VIRTUAL_HOSTS, status, &body)
    }

    /// Creates a virtual host, or replaces its settings.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn put_virtual_host(&self, host: &VirtualHost) -> Result<(), CallError> {
        self.send(Method::PUT, routes::VIRTUAL_HOST, host).await
    }

    /// Deletes a virtual host with everything in it. Succeeds if it does not exist.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn remove_virtual_host(&self, removal: &VirtualHostRemoval) -> Result<(), CallError> {
        self.send(Method::DELETE, routes::VIRTUAL_HOST, removal).await
    }

    /// Creates or replaces a policy.
    ///
    /// # Errors
    ///
    /// [`CallError`]; refused as [`NotFound`](crate::Reason::NotFound) if its virtual host does not exist.
    pub async fn put_policy(&self, policy: &PolicyDeclaration) -> Result<(), CallError> {
        self.send(Method::PUT, routes::POLICY, policy).await
    }

    /// Deletes a policy. Succeeds if it does not exist.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn remove_policy(&self, removal: &PolicyRemoval) -> Result<(), CallError> {
        self.send(Method::DELETE, routes::POLICY, removal).await
    }

    /// Returns a queue with its effective attributes and its policies.
    ///
    /// # Errors
    ///
    /// [`CallError`]; refused as [`NotFound`](crate::Reason::NotFound) if the queue does not exist.
    pub async fn queue(&self, lookup: &QueueLookup) -> Result<QueueView, CallError> {
        let body = written(routes::QUEUE, lookup)?;
        let (status, body) = self.call(Method::POST, routes::QUEUE, body, self.timeout).await?;
        self.read(routes::QUEUE, status, &body)
    }
}
