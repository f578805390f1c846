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
    fn addresses(&self) -> Vec<(String, std::net::SocketAddr)> {
        self.running.client_addresses().to_vec()
    }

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

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::{fs, hint::black_box};

    use futures::FutureExt as _;

    use super::*;

    fn resident_mebibytes() -> u64 {
        let statm = fs::read_to_string("/proc/self/statm").unwrap();
        statm.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() * 4096 / (1 << 20)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_first_broker_has_freed_memory_go_back_to_the_system() {
        ferrymq_tls::install();
        let folder = tempfile::tempdir().unwrap();
        let token_file = folder.path().join("token");
        fs::write(&token_file, "0123456789abcdef".repeat(4)).unwrap();
        let anywhere = || "127.0.0.1:0".to_owned();
        let configuration = Configuration {
            cluster: "shop".to_owned(),
            data_directory: folder.path().join("shop-0"),
            peer_address: anywhere(),
            link_listen: anywhere(),
            admin_listen: anywhere(),
            metrics_listen: None,
            token_file,
            listeners: Vec::new(),
            internal_tls: None,
            memory_high_water_bytes: None,
            archive: None,
            restore_from: None,
        };
        let mut broker = InThisProcess.launch(configuration, 0).await.unwrap();
        // Its cluster is not formed, so that from its first look on nothing is kept.
        assert_eq!(broker.ended().now_or_never(), None);
        let before = resident_mebibytes();
        drop(black_box(vec![7_u8; 128 << 20]));
        let kept = resident_mebibytes().saturating_sub(before);
        broker.stop().await;
        assert!(kept < 64, "{kept} MiB that were freed stay");
    }
}
