//! The interface for starting brokers. Another crate implements it.

use std::{future::Future, net::SocketAddr};

use ferrymq_admin_api::Configuration;

/// Starts brokers.
pub trait Launch {
    /// A broker that runs.
    type Broker: LaunchedBroker;

    /// Starts the broker with this ordinal. Returns when it listens.
    ///
    /// # Errors
    ///
    /// A sentence that says why it does not run.
    fn launch(
        &self,
        configuration: Configuration,
        ordinal: u32,
    ) -> impl Future<Output = Result<Self::Broker, String>> + Send;
}

/// A broker that runs.
pub trait LaunchedBroker: Send + 'static {
    /// Returns the name and the bound address of each listener.
    fn addresses(&self) -> Vec<(String, SocketAddr)>;

    /// Waits until the broker exits by itself, and returns the reason. The future may be dropped and the call repeated.
    fn ended(&mut self) -> impl Future<Output = String> + Send;

    /// Stops it.
    fn stop(self) -> impl Future<Output = ()> + Send;
}
