//! The brokers that run, and how all of them stop.

use std::{net::SocketAddr, time::Duration};

use ferrymq_admin_api::Configuration;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::timeout,
};

use super::launch::{Launch, LaunchedBroker};

/// How long brokers may take to stop. Aborting them loses nothing, because confirmed data is on disk.
const STOP_LIMIT: Duration = Duration::from_secs(5);

/// The brokers that run.
pub(super) struct Crew {
    /// The bound addresses of the first broker's listeners, by name.
    pub(super) addresses: Vec<(String, SocketAddr)>,
    tasks: JoinSet<()>,
    stop: watch::Sender<bool>,
    ended: mpsc::UnboundedReceiver<(u32, String)>,
}

impl Crew {
    /// Starts a broker for each configuration, the first one with ordinal 0.
    ///
    /// # Errors
    ///
    /// The ordinal of the broker that failed to start, and why. Brokers that were already started are stopped.
    pub(super) async fn start<L: Launch>(launch: &L, configurations: &[Configuration]) -> Result<Self, (u32, String)> {
        let (stop, stopping) = watch::channel(false);
        let (tell_ended, ended) = mpsc::unbounded_channel();
        let mut crew = Self { addresses: Vec::new(), tasks: JoinSet::new(), stop, ended };
        for (ordinal, configuration) in (0..).zip(configurations) {
            let mut broker = match launch.launch(configuration.clone(), ordinal).await {
                Ok(broker) => broker,
                Err(why) => {
                    crew.stop().await;
                    return Err((ordinal, why));
                }
            };
            if ordinal == 0 {
                crew.addresses = broker.addresses();
            }
            let (mut stopping, tell_ended) = (stopping.clone(), tell_ended.clone());
            crew.tasks.spawn(async move {
                tokio::select! {
                    why = broker.ended() => {
                        // Nobody receives this if all brokers are being stopped.
                        let _ = tell_ended.send((ordinal, why));
                    }
                    _ = stopping.wait_for(|stop| *stop) => {}
                }
                broker.stop().await;
            });
        }
        Ok(crew)
    }

    /// Waits until a broker exits unexpectedly, and returns its ordinal and the reason.
    pub(super) async fn one_ended(&mut self) -> (u32, String) {
        match self.ended.recv().await {
            Some(ended) => ended,
            None => std::future::pending().await,
        }
    }

    /// Stops all brokers at once. Returns whether all stopped within five seconds.
    pub(super) async fn stop(mut self) -> bool {
        self.stop.send_replace(true);
        let all = async { while self.tasks.join_next().await.is_some() {} };
        timeout(STOP_LIMIT, all).await.is_ok()
    }
}
