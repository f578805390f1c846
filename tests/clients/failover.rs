//! Three brokers, each a process of its own, of which one leads everything and can be killed.
//!
//! `ferrymq dev` runs all brokers in one process, so it only forms the cluster. Since one broker leads every shard and the
//! catalogue, its death changes the leader of every queue, wherever a program's queues were placed.

use std::{
    process::Command,
    thread,
    time::{Duration, Instant},
};

use crate::dev::{Dev, Home, PATIENCE, SHOP, binary};

/// The broker that leads and is killed. Clients connect to broker 0.
const LEADER: u16 = 2;

/// A cluster that is about to lose its leader.
pub(crate) struct Failover {
    leader: Option<Dev>,
    _followers: [Dev; 2],
    home: Home,
}

impl Failover {
    pub(crate) fn start() -> Self {
        let home = Home::with(SHOP);
        home.start().stop();
        let broker = |ordinal| home.start_alone(ordinal);
        let cluster = Self { leader: Some(broker(LEADER)), _followers: [0, 1].map(broker), home };
        cluster.gather_leadership();
        cluster
    }

    /// Returns the address of a broker that survives.
    pub(crate) fn uri(&self) -> String {
        self.home.uri()
    }

    /// Kills the leader with SIGKILL. It does not wait for the election, so that clients go on while nobody leads.
    pub(crate) fn kill_leader(&mut self) {
        // On a busy machine there may have been an election since the start.
        self.gather_leadership();
        self.leader = None;
    }

    /// Returns whether the leader was killed.
    pub(crate) fn has_happened(&self) -> bool {
        self.leader.is_none()
    }

    /// Has the other brokers hand over until every shard is healthy and led by [`LEADER`].
    fn gather_leadership(&self) {
        let (deadline, leader) = (Instant::now() + PATIENCE, LEADER.to_string());
        loop {
            let status = self.ctl(0, "cluster");
            let table = status.lines().skip_while(|line| !line.starts_with("SHARD")).skip(1);
            let shards: Vec<Vec<&str>> =
                table.take_while(|line| !line.is_empty()).map(|line| line.split_whitespace().collect()).collect();
            if shards.len() > 1 && shards.iter().all(|shard| shard[1] == "yes") {
                if shards.iter().all(|shard| shard[3] == leader) {
                    return;
                }
                self.ctl(0, "hand-over");
                self.ctl(1, "hand-over");
            }
            assert!(Instant::now() < deadline, "broker {LEADER} does not lead everything:\n{status}");
            thread::park_timeout(Duration::from_millis(50));
        }
    }

    /// Returns what `ferrymq ctl` prints, also where it fails because the broker is still starting.
    fn ctl(&self, ordinal: u16, command: &str) -> String {
        let configuration = self.home.configuration(ordinal);
        let output = Command::new(binary()).args(["ctl", "--config"]).arg(configuration).arg(command).output().unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }
}
