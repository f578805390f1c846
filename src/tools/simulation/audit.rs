//! The end of a seed with tokens: transactions commit again, the cluster comes to rest, and each token is in one place.

use std::{sync::atomic::Ordering, time::Duration};

use ferrymq_testkit::Chance;
use tokio::time::Instant;

use crate::{
    Coverage, Failure,
    clients::Tokens,
    schedule::wait,
    world::{LOOK, World, lock},
};

/// Each step ends within this time in a cluster that is whole.
const WITHIN: Duration = Duration::from_secs(90);
/// The time between two looks at all replicas. It is longer than any time to live.
const QUIET: Duration = Duration::from_millis(500);
/// Every token is due within this time, and has expired if it is to.
const DUE_WITHIN: Duration = Duration::from_secs(3);
/// A stamp that is more milliseconds ahead than this came from a wrong clock.
const FAR_AHEAD: i64 = 10_000;

/// Waits until a new transaction is committed.
pub(crate) async fn until_committed(world: &mut World, tokens: &Tokens) -> Result<(), Failure> {
    let since = world.story.now();
    let committed = async {
        while !lock(&tokens.ledger).has_commit_since(since) {
            tokio::time::sleep(LOOK).await;
        }
    };
    wait(world, WITHIN, "no transaction was committed, though nothing is wrong", committed).await
}

/// Counts the policies that were set, and the dead letters that the full queue has left at their sources.
pub(crate) async fn count_changes(world: &mut World, tokens: &Tokens, coverage: &mut Coverage) -> Result<(), Failure> {
    // All that is not refused arrives meanwhile.
    world.pass(DUE_WITHIN).await?;
    let nodes = world.ordinals_up().into_iter().filter_map(|ordinal| world.up_at(ordinal));
    let waiting: u64 = nodes.map(|(_, node)| node.statistics().queues.outbound).sum();
    coverage.tokens.insert("dead letters that waited for room".to_owned(), waiting);
    coverage.tokens.insert("policies set".to_owned(), tokens.policies_set.load(Ordering::Relaxed));
    Ok(())
}

/// Lets the dead-letter queue take all that waits for it. The cluster cannot come to rest before that.
pub(crate) async fn make_room(world: &mut World, tokens: &Tokens, chance: &mut Chance) -> Result<(), Failure> {
    wait(world, WITHIN, "no policy can be set, though nothing is wrong", tokens.lift_limit(chance)).await
}

/// Waits until nothing is held, locked, undecided or on its way, at two looks in a row.
pub(crate) async fn until_at_rest(world: &mut World) -> Result<(), Failure> {
    reach_time_of_shards(world).await?;
    let (until, mut was_at_rest) = (Instant::now() + WITHIN, false);
    loop {
        match unfinished(world) {
            None if was_at_rest => return Ok(()),
            Some(what) if Instant::now() > until => {
                return Err(world.failure(format_args!("the cluster does not come to rest: {what}")));
            }
            what => was_at_rest = what.is_none(),
        }
        world.pass(QUIET).await?;
    }
}

/// A leader that knows only two clocks stamps by the later one, and deadlines then wait until that time has come (decision 0062).
/// Where that happened, this sets all clocks forward, as hours cannot be simulated.
async fn reach_time_of_shards(world: &mut World) -> Result<(), Failure> {
    let ahead = world.brokers.iter().filter_map(|broker| {
        let (process, node) = world.up_at(broker.ordinal)?;
        let latest = node.replica_states().iter().map(|state| state.time).max()?;
        Some(latest.cast_signed() - process.time_of_day().cast_signed() + broker.clock)
    });
    let is_unreached = |ahead: &i64| world.brokers.iter().any(|broker| ahead - broker.clock.max(0) > FAR_AHEAD);
    let Some(ahead) = ahead.max().filter(is_unreached) else { return Ok(()) };
    // No token may seem to be early because of it.
    world.pass(DUE_WITHIN).await?;
    world.story.tell(format_args!("a shard's time is {ahead} ms ahead, and all clocks are set to it"));
    for broker in &mut world.brokers {
        broker.clock = ahead;
        if let Some(process) = broker.process() {
            process.set_clock(ahead);
        }
    }
    Ok(())
}

fn unfinished(world: &World) -> Option<String> {
    world.ordinals_up().into_iter().find_map(|ordinal| {
        let (_, node) = world.up_at(ordinal)?;
        let held = node.statistics().queues.unacknowledged;
        if held > 0 {
            return Some(format!("broker {ordinal} counts {held} messages as held"));
        }
        let state = node.replica_states().into_iter().find(|state| !state.is_at_rest())?;
        Some(format!("broker {ordinal} has {state:?}"))
    })
}

/// Takes the inventory and checks the ledger. `backup` is when the backup was asked for that the cluster is restored from.
pub(crate) async fn audit(
    world: &mut World,
    tokens: &Tokens,
    backup: Option<u64>,
    chance: &mut Chance,
) -> Result<(), Failure> {
    const LATE: &str = "the queues of tokens are not empty in time";
    // A backup is older than the removal of the limit.
    if tokens.changes_rules && backup.is_some() {
        make_room(world, tokens, chance).await?;
    }
    until_at_rest(world).await?;
    let until = Instant::now() + WITHIN;
    while !wait(world, WITHIN, LATE, tokens.take_inventory(chance)).await? {
        if Instant::now() > until {
            return Err(world.failure(LATE));
        }
        until_at_rest(world).await?;
    }
    // No queue refuses what is in the tail of a backup.
    if backup.is_none() {
        tokens.check_length();
    }
    if let Some(complaint) = tokens.clients.complaint() {
        return Err(world.failure(complaint));
    }
    let ledger = lock(&tokens.ledger);
    let found = backup.map_or_else(|| ledger.audit(), |began| ledger.audit_backup(began));
    let Some((last, _)) = found.last() else {
        world.story.tell("all tokens are accounted for");
        return Ok(());
    };
    // In a backup, a token that is lost leaves the earlier ones uncovered that it was issued for.
    ledger.story_of(*last).into_iter().for_each(|line| world.story.tell(line));
    let shown: Vec<String> = found.iter().rev().take(5).map(|(token, what)| format!("token {token} {what}")).collect();
    Err(world.failure(format_args!("{} promises broken: {}", found.len(), shown.join("; "))))
}
