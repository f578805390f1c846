//! One broker of a simulated cluster: its disk, and the process that runs on it.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use ferrymq_broker::{Node, StartError};
use ferrymq_replication::simulation::Process;
use ferrymq_testkit::{Chance, SimulatedDisk};
use tokio::{task::JoinHandle, time::Instant};

use crate::disk::{Behaviour, QUICK};

/// A broker.
pub(crate) struct Broker {
    pub(crate) ordinal: u32,
    pub(crate) disk: SimulatedDisk,
    pub(crate) behaviour: Arc<Behaviour>,
    pub(crate) life: Life,
    /// How far its clock is off, in milliseconds.
    pub(crate) clock: i64,
    /// Its disk may refuse to take or to sync anything.
    pub(crate) failing: bool,
    /// Bytes that its disk takes, also for its next life; no limit where there is none.
    pub(crate) capacity: Option<u64>,
    /// How often it gave up by itself, and lost its power within a write.
    pub(crate) failed: u64,
    pub(crate) torn: u64,
}

/// Whether it runs.
pub(crate) enum Life {
    /// It does not, until then, or until it is told to.
    Down { until: Option<Instant> },
    /// It opens its data.
    Starting { process: Process, starting: JoinHandle<Result<Node, StartError>> },
    /// It does.
    Up { process: Process, node: Node },
}

impl Broker {
    pub(crate) fn new(ordinal: u32, chance: &mut Chance) -> Self {
        Self {
            ordinal,
            disk: SimulatedDisk::new(chance.any()),
            behaviour: Behaviour::new(chance.branch(2)),
            life: Life::Down { until: None },
            clock: 0,
            failing: false,
            capacity: None,
            failed: 0,
            torn: 0,
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        matches!(self.life, Life::Up { .. })
    }

    pub(crate) fn process(&self) -> Option<&Process> {
        match &self.life {
            Life::Up { process, .. } | Life::Starting { process, .. } => Some(process),
            Life::Down { .. } => None,
        }
    }

    /// That it does not start for this reason is no surprise. On a full disk it does: but there may be no room for a new journal
    /// beside one that is damaged.
    pub(crate) fn may_fail_by(&self, error: &StartError) -> bool {
        self.failing || (self.capacity.is_some() && matches!(error, StartError::SetAside(_)))
    }

    /// What was on its disk is gone.
    pub(crate) fn new_volume(&mut self, seed: u64) {
        self.disk = SimulatedDisk::new(seed);
    }

    /// Its power is not about to fail any more. A disk on which it is to start full stays so: else it could have more on it by
    /// then than it holds.
    pub(crate) fn keep_power(&self) {
        self.disk.mend();
        self.disk.set_capacity(self.capacity);
    }

    /// Nothing is wrong with its disk from now on.
    pub(crate) fn mend_disk(&mut self) {
        self.disk.mend();
        self.behaviour.slowest.store(QUICK, Ordering::Relaxed);
        self.behaviour.held.store(false, Ordering::Relaxed);
        self.failing = false;
        self.capacity = None;
    }

    /// Nothing is wrong with its disk and its process from now on; where it does not run, it is started.
    pub(crate) fn mend(&mut self) {
        self.mend_disk();
        if let Life::Down { until } = &mut self.life {
            until.get_or_insert_with(Instant::now);
        }
        if let Some(process) = self.process() {
            process.go_on();
            process.read_slowly(Duration::ZERO);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ferrymq_journal::Disk as _;

    use super::*;

    #[test]
    fn a_disk_that_is_full_stays_so_when_a_loss_of_power_is_called_off() {
        let mut broker = Broker::new(0, &mut Chance::new(1));
        broker.disk.create_directory(Path::new("/data")).unwrap();
        broker.capacity = Some(1000);
        broker.keep_power();
        let file = broker.disk.create(Path::new("/data/segment")).unwrap();
        file.allocate(1000).unwrap();
        file.allocate(1001).unwrap_err();
    }
}
