//! All that there is besides the operator, and the operator's lives.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use ferrymq_testkit::{Chance, set_time_of_day};
use serde_json::json;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep},
};

use super::{
    admission::Denial,
    api_server::{Asked, client},
    brokers::Brokers,
    events::Events,
    judge::Judge,
    kubernetes::Machine,
    objects::{Objects, Refusal},
};
use crate::{controllers::controllers, fixture::settings, metrics::Metrics, run::Clients};

/// When every story begins: 2026-11-22T12:00:00Z.
const BEGINS: Duration = Duration::from_secs(1_795_348_800);

pub(super) type Shared = Arc<Mutex<World>>;

pub(super) fn lock(world: &Shared) -> MutexGuard<'_, World> {
    world.lock().unwrap()
}

/// What becomes of a request.
#[derive(Debug, Clone)]
pub(super) enum Fate {
    /// Who sent it is no more.
    Dead,
    /// Who sends it dies with it.
    Dies {
        /// It does what it is to do all the same.
        arrives: bool,
    },
    Unreachable,
    Refused(Refusal),
    Answered,
}

/// How it is with the API server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Weather {
    /// One in so many requests fails; none where it is 0.
    pub(super) fails_one_in: u64,
    /// One in so many writes is a conflict; none where it is 0.
    pub(super) conflicts_one_in: u64,
    /// Watches tell of things so many milliseconds late, at most.
    pub(super) lag: u64,
}

/// What the operator is kept from seeing: it does as one would that has lost the rule for it, and must be found out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Blind {
    /// That the cluster is paused.
    Pause,
    /// That there is a cluster already.
    Cluster,
    /// That mirrors are behind or away.
    Mirrors,
}

pub(super) struct World {
    pub(super) blind: Option<Blind>,
    pub(super) chance: Chance,
    pub(super) objects: Objects,
    pub(super) events: Events,
    pub(super) brokers: Brokers,
    pub(super) machines: BTreeMap<String, Machine>,
    /// The pod that no machine takes, by its name.
    pub(super) unplaceable: Option<&'static str>,
    /// When the next thing happens to a pod, by its uid.
    pub(super) due: BTreeMap<String, u64>,
    pub(super) judge: Judge,
    pub(super) weather: Weather,
    pub(super) denial: Denial,
    /// Changes up to this version are forgotten: whoever asks for them begins anew.
    pub(super) forgotten: u64,
    /// The version that watches were woken for last.
    announced: u64,
    /// Wakes watches.
    pub(super) changed: watch::Sender<()>,
    /// The operator dies with so many more requests.
    pub(super) dies_in: Option<u64>,
    /// Volumes are on the disks of machines.
    pub(super) local_volumes: bool,
    pub(super) addresses: u32,
    began: Instant,
    life: u64,
    killed: Arc<Notify>,
}

impl World {
    pub(super) fn new(seed: u64, blind: Option<Blind>) -> Shared {
        set_time_of_day(BEGINS);
        let mut chance = Chance::new(seed);
        let local_volumes = chance.one_in(2);
        let mut world = Self {
            blind,
            chance,
            objects: Objects::default(),
            events: Events::default(),
            brokers: Brokers::default(),
            machines: BTreeMap::new(),
            unplaceable: None,
            due: BTreeMap::new(),
            judge: Judge::default(),
            weather: Weather::default(),
            denial: Denial::default(),
            forgotten: 0,
            announced: 0,
            changed: watch::Sender::new(()),
            dies_in: None,
            local_volumes,
            addresses: 0,
            began: Instant::now(),
            life: 1,
            killed: Arc::default(),
        };
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
        world.objects.put("namespaces/shop", namespace);
        for number in 1..=6 {
            world.add_machine(&format!("machine-{number}"), number % 3);
        }
        Arc::new(Mutex::new(world))
    }

    /// Milliseconds since the story began.
    pub(super) fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap()
    }

    /// Says what happens, for people who look into a seed, and for whoever compares two runs of it.
    pub(super) fn tell(&self, what: impl Into<String>) {
        println!("{:>9.3} {}", self.now() as f64 / 1_000.0, what.into());
    }

    pub(super) fn life(&self) -> u64 {
        self.life
    }

    pub(super) fn kill_operator(&mut self) {
        self.tell("the operator is killed");
        self.life += 1;
        self.killed.notify_one();
    }

    /// What becomes of a request, and how long it and its answer take.
    pub(super) fn fate(&mut self, life: u64, asked: &Asked) -> (Fate, Duration, Duration) {
        set_time_of_day(BEGINS + self.began.elapsed());
        let (there, back) = (self.chance.millis(0, 8), self.chance.millis(0, 8));
        let Weather { fails_one_in, conflicts_one_in, .. } = self.weather;
        let fate = if life != self.life {
            Fate::Dead
        } else if self.dies_in.is_some_and(|left| left == 0) {
            self.dies_in = None;
            Fate::Dies { arrives: self.chance.one_in(2) }
        } else if fails_one_in > 0 && self.chance.one_in(fails_one_in) {
            match self.chance.below(3) {
                0 => Fate::Unreachable,
                1 => Fate::Refused(Refusal(503, "apiserver is shutting down".to_owned())),
                _ => Fate::Refused(Refusal(500, "etcdserver: request timed out".to_owned())),
            }
        } else if asked.is_write() && conflicts_one_in > 0 && self.chance.one_in(conflicts_one_in) {
            Fate::Refused(Refusal(409, "the object has been modified".to_owned()))
        } else {
            Fate::Answered
        };
        self.dies_in = self.dies_in.map(|left| left.saturating_sub(1));
        (fate, there, back)
    }

    /// How late a watch tells of a change.
    pub(super) fn lag(&mut self) -> Duration {
        let most = self.weather.lag.max(5);
        self.chance.millis(0, most)
    }

    /// Everything but the operator goes on a little.
    fn step(&mut self) {
        set_time_of_day(BEGINS + self.began.elapsed());
        self.step_kubernetes();
        let now = self.now();
        self.brokers.step(now, &mut self.chance);
        self.judge_state();
        if self.objects.version() != self.announced {
            self.announced = self.objects.version();
            self.changed.send_replace(());
        }
    }
}

/// Time passes.
pub(super) async fn pass(world: &Shared, time: Duration) {
    let ends = Instant::now() + time;
    while Instant::now() < ends {
        let next = lock(world).chance.millis(100, 400);
        sleep(next).await;
        lock(world).step();
    }
}

/// The operator, which is started again each time that it is killed.
pub(super) async fn operate(world: &Shared) {
    loop {
        let (clients, killed) = {
            let client = client(world);
            (Clients { calls: client.clone(), watches: client }, Arc::clone(&lock(world).killed))
        };
        tokio::select! {
            biased;
            () = killed.notified() => {}
            () = controllers(clients, settings(), Metrics::default()) => panic!("the operator ended"),
        }
        let pause = lock(world).chance.millis(100, 15_000);
        sleep(pause).await;
        lock(world).tell("the operator is started");
    }
}
