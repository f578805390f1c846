//! One seed, from a cluster that is formed to one that is healed, drained and checked.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use ferrymq_replication::simulation::Flaw;
use ferrymq_testkit::{Broken, Chance, Event, History, follow_seed};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::{
    Coverage, Failure, Fault, Story,
    audit::{audit, count_changes, make_room, until_at_rest, until_committed},
    backups::Backups,
    clients::{Clients, LOG, SHORT_LOG, Tokens},
    plan::{Extra, Plan, changes_rules},
    reach::Reach,
    restoring::restored,
    throwing::InFlight,
    world::{LOOK, World, lock},
};

/// The cluster is to serve again within this time after all is healed.
const HEAL_WITHIN: Duration = Duration::from_secs(120);
const DRAIN_WITHIN: Duration = Duration::from_secs(120);
/// Every consumer gets something within this time, where there are messages and all is well.
const SERVE_WITHIN: Duration = Duration::from_secs(30);
/// What nothing needs of the journals is free within this time.
const FREE_WITHIN: Duration = Duration::from_secs(30);
/// Replicas are to agree within this time when nothing is asked of them.
const AGREE_WITHIN: Duration = Duration::from_secs(60);
/// Within this time a broker that was started with a wrong clock leads its share again, and has looked what is too old.
const LEADS_AND_TRIMS: Duration = Duration::from_secs(15);
/// Within this time every shard has something in the archive: before that there is no gap in anything.
const ARCHIVE_BEGINS: Duration = Duration::from_secs(3);
/// Within this time a shard's log is let go of twice, where little may be held: once for a gap, and again behind its base.
const OUTRUN_WITHIN: Duration = Duration::from_secs(12);
/// How long a part of a base takes after that, until all is healed. A base has two as a rule.
const SLOW_PART: Duration = Duration::from_secs(3);
/// Within this time a part is tried again.
const TRIED_AGAIN: Duration = Duration::from_secs(1);
/// How long tokens go on moving for a first backup to be complete.
const BACKUP_TAKES: Duration = Duration::from_secs(10);
/// Queues whose messages have one consumer at a time, and those that have several.
const ORDERED: [u32; 2] = [0, 1];
const SHARED: [u32; 2] = [2, 3];
/// A queue whose messages wait until the end: what mirrors have of it is still needed then.
const WAITING: u32 = 4;
/// A queue that is purged.
const PURGED: u32 = 5;
/// The most messages that a consumer takes at a time.
const PREFETCH: u64 = 12;

/// What came of a seed.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// What was wrong; nothing where all promises were kept.
    pub failure: Option<Failure>,
    /// What happened.
    pub story: Vec<String>,
    /// The same for every run of the seed.
    pub trace: u64,
    /// What was thrown.
    pub coverage: Coverage,
    /// Messages that were confirmed.
    pub confirmed: usize,
    /// Milliseconds that passed in the cluster.
    pub simulated: u64,
}

/// Simulates a seed on a thread of its own. With a flaw, one of the promises is broken on purpose.
///
/// # Errors
///
/// The thread cannot be started, or panicked.
pub fn simulate(seed: u64, flaw: Option<Flaw>) -> Result<Outcome, String> {
    on_own_thread(seed, flaw, move || schedule(seed, flaw))
}

/// Runs something on a thread whose time is paused, and on which all that is random follows from the seed.
pub(crate) fn on_own_thread<T: Send + 'static, F: Future<Output = T>>(
    seed: u64,
    flaw: Option<Flaw>,
    what: impl FnOnce() -> F + Send + 'static,
) -> Result<T, String> {
    let run = move || {
        follow_seed(seed);
        ferrymq_archive::seal_here();
        Flaw::set(flaw);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .map_err(|error| format!("no runtime: {error}"))?;
        Ok(runtime.block_on(what()))
    };
    let thread = std::thread::Builder::new().name(format!("seed-{seed}")).stack_size(8 << 20).spawn(run);
    let thread = thread.map_err(|error| format!("no thread: {error}"))?;
    thread.join().map_err(|panic| format!("seed {seed} panicked: {}", text_of(&*panic)))?
}

fn text_of(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("without a word")
}

async fn schedule(seed: u64, flaw: Option<Flaw>) -> Outcome {
    let story = Story::new(Instant::now());
    let mut coverage = Coverage::default();
    let history = Arc::new(Mutex::new(History::new(ORDERED.into_iter().chain([WAITING]))));
    let failure = run(seed, flaw, &story, &history, &mut coverage).await.err();
    let history = lock(&history);
    let is_confirmed = |event: &&(u64, Event)| matches!(event, (_, Event::Confirmed { .. }));
    story.note(history.events().len());
    Outcome {
        seed,
        failure,
        trace: story.trace(),
        simulated: story.now(),
        story: story.lines(),
        coverage,
        confirmed: history.events().iter().filter(is_confirmed).count(),
    }
}

async fn run(
    seed: u64,
    flaw: Option<Flaw>,
    story: &Story,
    history: &Arc<Mutex<History>>,
    coverage: &mut Coverage,
) -> Result<(), Failure> {
    let mut chance = Chance::new(seed);
    let reach = Reach::new(history.clone());
    let plan = Plan::new(&mut chance, flaw);
    let mut world = World::form(plan, chance.branch(1), story.clone(), reach.clone()).await?;
    if matches!(plan.extra, Some(Extra::SlowLinks | Extra::BigMessages)) {
        reach.disturb_for_good(plan.brokers);
    }
    let clients = Clients::new(world.directory.clone(), history.clone(), reach, plan.big());
    let mut programs = JoinSet::new();
    let mut all: Vec<u32> = ORDERED.into_iter().chain(SHARED).chain([WAITING]).collect();
    if plan.extra == Some(Extra::Purges) {
        all.push(PURGED);
        // Little room is soon used up, where somebody forgets to give it back.
        programs.spawn(clients.clone().consume(PURGED, 2, chance.branch(30)));
        programs.spawn(clients.clone().purge(PURGED, chance.branch(31)));
    }
    if plan.extra == Some(Extra::Bindings) {
        programs.spawn(clients.clone().bind(SHARED[0], chance.branch(80)));
    }
    if plan.extra == Some(Extra::PassingQueues) {
        for number in 0..2 {
            programs.spawn(clients.clone().pass(chance.branch(40 + number)));
        }
    }
    if plan.extra == Some(Extra::DesertedQueues) {
        programs.spawn(clients.clone().desert(chance.branch(70)));
    }
    let has_logs = plan.extra == Some(Extra::Logs);
    let logs = [LOG, SHORT_LOG].into_iter().filter(|_| has_logs);
    for (number, log) in (0..).zip(logs.clone()) {
        programs.spawn(clients.clone().read(log, chance.branch(50 + number)));
    }
    let published: Vec<u32> = all.iter().copied().chain(logs).collect();
    let tokens = plan.has_tokens.then(|| Tokens::new(clients.clone(), story.clone(), changes_rules(seed, flaw)));
    if let Some(tokens) = &tokens {
        programs.spawn(tokens.clone().run(chance.branch(110)));
    }
    // Tokens take the place of one, so that their seeds take little longer.
    let publishers = if plan.has_tokens { 1 } else { 2 };
    for number in 0..publishers {
        programs.spawn(clients.clone().publish(published.clone(), chance.branch(10 + number)));
    }
    for (number, queue) in (0..).zip(ORDERED.into_iter().chain(SHARED).chain(SHARED)) {
        programs.spawn(clients.clone().consume(queue, PREFETCH, chance.branch(20 + number)));
    }
    let backups = Backups::default();
    if plan.extra == Some(Extra::Backups) {
        programs.spawn(backups.clone().make(clients.clone(), tokens.clone(), WAITING, chance.branch(100)));
    }
    break_things(&mut world, flaw, tokens.as_ref(), &mut chance, coverage).await?;
    clients.rest();
    heal(&mut world, coverage).await?;
    serve(&mut world, &clients).await?;
    if let Some(tokens) = &tokens {
        until_committed(&mut world, tokens).await?;
        // Only a backup has tokens that are on their way.
        let until = Instant::now() + BACKUP_TAKES;
        while plan.extra == Some(Extra::Backups) && backups.is_empty() && Instant::now() < until {
            world.pass(LOOK).await?;
        }
    }
    clients.stop();
    let ended = async { while programs.join_next().await.is_some() {} };
    wait(&mut world, HEAL_WITHIN, "the clients did not end", ended).await?;
    if let Some(complaint) = clients.complaint() {
        return Err(world.failure(complaint));
    }
    if let Some(tokens) = tokens.as_ref().filter(|tokens| tokens.changes_rules) {
        count_changes(&mut world, tokens, coverage).await?;
        make_room(&mut world, tokens, &mut chance).await?;
    }
    if let Some(store) = world.store.clone() {
        // Where no backup is complete, all that is archived is restored.
        let backup = if plan.extra == Some(Extra::Backups) { backups.pick(&mut chance) } else { None };
        let began = backup.as_ref().map(|backup| backup.began);
        if plan.has_tokens {
            // The archives of shards end at different moments, which loses nothing only while nothing moves.
            until_at_rest(&mut world).await?;
        }
        let (mut restored, clients) = restored(&mut world, (store, backup), history, WAITING, &mut chance).await?;
        drain(&mut restored, &clients, &mut chance, &[WAITING]).await?;
        check(&restored, &clients.history)?;
        if let Some(tokens) = &tokens {
            audit(&mut restored, &tokens.restored(clients), began, &mut chance).await?;
        }
    }
    if let Some(tokens) = &tokens {
        audit(&mut world, tokens, None, &mut chance).await?;
        coverage.tokens.extend(lock(&tokens.ledger).figures());
    }
    if has_logs {
        let read = clients.read_whole(LOG, &mut chance);
        wait(&mut world, HEAL_WITHIN, "a log was not read in time", read).await?;
    }
    drain(&mut world, &clients, &mut chance, &all).await?;
    let outlasting = clients.outlasting(&mut chance);
    if let Some(queue) = wait(&mut world, HEAL_WITHIN, "queues were not looked for in time", outlasting).await? {
        return Err(world.failure(format_args!("queue {queue} did not go with its last consumer")));
    }
    agree(&mut world).await?;
    // Whoever cleans as much by hand as that does has cleaned enough for long, by the broker's own bound.
    if coverage.of(Fault::FilledWhileCleaned) == (0, 0) {
        free(&mut world).await?;
    }
    check(&world, history)?;
    // Last, so that it changes no story.
    if let Some(store) = world.store.clone() {
        coverage.stand_ins = store.stand_ins().await.map_err(|error| world.failure(error))?;
        story.tell(format_args!("stand-ins for bases in the archive: {}", coverage.stand_ins));
    }
    Ok(())
}

/// Throws faults of a few kinds for a while.
async fn break_things(
    world: &mut World,
    flaw: Option<Flaw>,
    tokens: Option<&Tokens>,
    chance: &mut Chance,
    coverage: &mut Coverage,
) -> Result<(), Failure> {
    let of = flaw.map_or(Fault::of_any_seed(), Fault::that_show);
    let kinds: Vec<Fault> = (0..=chance.below(4)).filter_map(|_| chance.pick(of).copied()).collect();
    let mut kinds: Vec<Fault> = kinds.into_iter().chain(world.store.as_ref().map(|_| Fault::ArchiveAway)).collect();
    let faults = 2 + chance.below(7);
    let mut under_way: Vec<InFlight> = Vec::new();
    if let Some(tokens) = tokens.filter(|_| !world.plan.raises_among_faults) {
        until_committed(world, tokens).await?;
    }
    pass(world, chance.millis(200, 2000), &mut under_way, coverage).await?;
    if world.plan.outruns_bases {
        outrun_bases(world, coverage).await?;
    }
    if world.plan.extra == Some(Extra::Removal) {
        // With an empty volume it would come in again as a new broker; and where another one is emptied, too few may be left.
        kinds.retain(|fault| !fault.destroys() && *fault != Fault::Drain);
        under_way.extend(world.throw(Fault::Remove, coverage).await);
    }
    for _ in 0..faults {
        let Some(fault) = chance.pick(&kinds).copied() else { continue };
        if let Some(tokens) = tokens {
            wait(world, HEAL_WITHIN, "the wait for a commit did not end", tokens.until_within_commit(chance)).await?;
        }
        if !fault.destroys() || (under_way.is_empty() && world.can_spare_a_volume().await?) {
            under_way.extend(world.throw(fault, coverage).await);
        }
        pass(world, chance.millis(0, 4000), &mut under_way, coverage).await?;
    }
    if world.plan.extra == Some(Extra::Logs) && world.brokers.iter().any(|broker| broker.clock != 0) {
        pass(world, LEADS_AND_TRIMS, &mut under_way, coverage).await?;
    }
    while let Some(ended) = under_way.pop() {
        under_way.extend(world.end_of(ended, coverage));
    }
    Ok(())
}

/// Has logs go on behind stand-ins, and their bases take long: faults come while these are owed.
async fn outrun_bases(world: &mut World, coverage: &mut Coverage) -> Result<(), Failure> {
    let Some(store) = world.store.clone() else { return Ok(()) };
    pass(world, ARCHIVE_BEGINS, &mut Vec::new(), coverage).await?;
    world.story.tell(format_args!("the archive is away for {OUTRUN_WITHIN:?}, and little may wait for it"));
    store.set_away(true);
    pass(world, OUTRUN_WITHIN, &mut Vec::new(), coverage).await?;
    world.story.tell(format_args!("the archive is there again, and takes {SLOW_PART:?} for each part of a base"));
    store.set_away(false);
    store.set_base_part(SLOW_PART);
    // A base is given up only once its part is through.
    pass(world, TRIED_AGAIN + SLOW_PART, &mut Vec::new(), coverage).await
}

/// Lets time go by.
async fn pass(
    world: &mut World,
    time: Duration,
    under_way: &mut Vec<InFlight>,
    coverage: &mut Coverage,
) -> Result<(), Failure> {
    let until = Instant::now() + time;
    while Instant::now() < until {
        let step = world.step();
        world.pass(step).await?;
        while let Some(at) = under_way.iter().position(|fault| fault.until <= Instant::now()) {
            let ended = under_way.remove(at);
            under_way.extend(world.end_of(ended, coverage));
        }
    }
    Ok(())
}

/// Looks after the cluster until a future is ready, and fails with `what` where that takes too long.
pub(crate) async fn wait<T>(
    world: &mut World,
    limit: Duration,
    what: &str,
    future: impl Future<Output = T>,
) -> Result<T, Failure> {
    let until = Instant::now() + limit;
    let mut future = std::pin::pin!(future);
    loop {
        match timeout(LOOK, &mut future).await {
            Ok(done) => return Ok(done),
            Err(_) if Instant::now() > until => return Err(world.failure(what)),
            Err(_) => world.look()?,
        }
    }
}

/// Ends all faults, and waits until the cluster is whole.
async fn heal(world: &mut World, coverage: &mut Coverage) -> Result<(), Failure> {
    world.story.tell("all is healed");
    world.heal();
    world.store.iter().for_each(|store| store.set_base_part(Duration::ZERO));
    coverage.hit_where(Fault::Remove, world.end_removal().await?);
    let until = Instant::now() + HEAL_WITHIN;
    while !world.is_whole().await || !world.has_all().await? {
        if Instant::now() > until {
            let state = world.describe().await;
            return Err(world.failure(format_args!("the cluster is not whole in time: {state}")));
        }
        world.pass(Duration::from_millis(100)).await?;
    }
    world.story.tell("the cluster is whole");
    Ok(())
}

/// Publishes to all queues, and waits until each consumer that is there got something: also one that was there before, and
/// whose room somebody may have forgotten.
async fn serve(world: &mut World, clients: &Clients) -> Result<(), Failure> {
    clients.publish_again();
    let began = Instant::now();
    while let Some(queue) = clients.served.unserved_since(began) {
        if began.elapsed() > SERVE_WITHIN {
            return Err(world.failure(format_args!("a consumer of queue {queue} got nothing for {SERVE_WITHIN:?}")));
        }
        world.pass(LOOK).await?;
    }
    world.story.tell("all consumers are served");
    Ok(())
}

async fn drain(world: &mut World, clients: &Clients, chance: &mut Chance, queues: &[u32]) -> Result<(), Failure> {
    let until = Instant::now() + DRAIN_WITHIN;
    let mut left: Vec<u32> = queues.to_vec();
    while !left.is_empty() {
        if Instant::now() > until {
            return Err(world.failure(format_args!("the queues {left:?} are not drained in time")));
        }
        let mut still = Vec::new();
        for queue in left {
            let drained = clients.drain(queue, chance, 8);
            let drained = wait(world, DRAIN_WITHIN, "a queue was not drained in time", drained).await?;
            if drained != Some(0) {
                still.push(queue);
            }
        }
        let missing = lock(&clients.history).missing();
        if still.is_empty() && !missing.is_empty() {
            // Once more: what was just given back may be on its way.
            still = queues.iter().copied().filter(|queue| missing.iter().any(|(of, _)| of == queue)).collect();
            if Instant::now() + DRAIN_WITHIN / 2 > until {
                return Ok(());
            }
        }
        left = still;
        if !left.is_empty() {
            // What is refused at once would be asked for again at once, for ever.
            world.pass(LOOK).await?;
        }
    }
    world.story.tell("all queues are empty");
    Ok(())
}

/// Every replica of a shard has applied the same, and has the same state.
async fn agree(world: &mut World) -> Result<(), Failure> {
    let until = Instant::now() + AGREE_WITHIN;
    loop {
        let (agreed, apart) = world.compare();
        if let Some(apart) = apart {
            return Err(world.failure(apart));
        }
        if agreed {
            return Ok(());
        }
        if Instant::now() > until {
            return Err(world.failure("the replicas have not applied the same in time"));
        }
        world.pass(LOOK).await?;
    }
}

/// Journals take about as much as what is in the queues.
async fn free(world: &mut World) -> Result<(), Failure> {
    let began = Instant::now();
    while let Some(wasted) = world.wasted_space() {
        if began.elapsed() > FREE_WITHIN {
            return Err(world.failure(format_args!("space that nothing needs is not free in time: {wasted}")));
        }
        world.pass(Duration::from_millis(200)).await?;
    }
    Ok(())
}

fn check(world: &World, history: &Mutex<History>) -> Result<(), Failure> {
    let is_confirmed = |(_, event): &(u64, Event)| matches!(event, Event::Confirmed { .. });
    if !lock(history).events().iter().any(is_confirmed) {
        return Err(world.failure("nothing was confirmed in all that time: no promise was ever made"));
    }
    let mut broken = lock(history).check();
    broken.extend(lock(history).unmarked());
    match broken.first() {
        None => Ok(()),
        Some(first) => {
            for (queue, message) in first.about() {
                world.story.tell(format_args!("what happened to {message} of queue {queue}:"));
                for line in lock(history).story_of(queue, message) {
                    world.story.tell(line);
                }
            }
            let shown: Vec<String> = broken.iter().take(5).map(Broken::to_string).collect();
            Err(world.failure(format_args!("{} promises broken: {}", broken.len(), shown.join("; "))))
        }
    }
}
