//! Brokers in this process, for `dev`.

use ferrymq_admin_api::Configuration;
use ferrymq_cli::dev::{Launch, LaunchedBroker};
use ferrymq_server::Running;

/// Starts brokers in this process.
pub(crate) struct InThisProcess;

/// A broker in this process.
pub(crate) struct Broker {
    running: Running,
    /// One does it for all: they have one allocator, and the same high-water mark.
    purges: bool,
}

impl Launch for InThisProcess {
    type Broker = Broker;

    async fn launch(&self, configuration: Configuration, ordinal: u32) -> Result<Broker, String> {
        let started = ferrymq_server::start(configuration, ordinal, None).await;
        let started = started.map(|running| Broker { running, purges: ordinal == 0 });
        started.map_err(|error| format!("{:#}", anyhow::Error::from(error)))
    }
}

impl LaunchedBroker for Broker {
    async fn ended(&mut self) -> String {
        tokio::select! {
            reason = self.running.failed() => reason,
            never = crate::purge(&self.running), if self.purges => match never {},
        }
    }

    async fn stop(self) {
        self.running.stop().await;
    }
}
