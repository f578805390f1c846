//! A cluster that is made of what another one archived, and whether it has what was confirmed there.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use ferrymq_broker::RestoreTarget;
use ferrymq_testkit::{Chance, Event, History};
use tokio::time::Instant;

use crate::{
    Failure,
    backups::Backup,
    clients::Clients,
    plan::Big,
    reach::Reach,
    store::Store,
    world::{World, lock},
};

/// What is confirmed is archived within this time, where nothing is wrong.
const ARCHIVE_WITHIN: Duration = Duration::from_secs(60);
/// What was confirmed a moment ago is looked at by then.
const LOOKED_AT: Duration = Duration::from_millis(600);

/// A cluster that is made of the archive, and clients of it who know what was confirmed to a queue that nobody consumed.
/// Where it is made of a backup, they know what was confirmed before that began.
pub(crate) async fn restored(
    world: &mut World,
    (store, backup): (Store, Option<Backup>),
    history: &Mutex<History>,
    queue: u32,
    chance: &mut Chance,
) -> Result<(World, Clients), Failure> {
    let (target, events_before) = if let Some(Backup { name, events_before, .. }) = backup {
        world.story.tell(format_args!("{name} is restored"));
        (RestoreTarget::Backup(name), events_before)
    } else {
        until_archived(world).await?;
        (RestoreTarget::Latest, usize::MAX)
    };
    let known = Arc::new(Mutex::new(History::new([queue])));
    for (number, (at, event)) in lock(history).events().iter().enumerate() {
        if let Event::Sent { queue: of, .. } | Event::Confirmed { queue: of, .. } = event
            && *of == queue
            && (number < events_before || matches!(event, Event::Sent { .. }))
        {
            lock(&known).record(*at, *event);
        }
    }
    let reach = Reach::new(known.clone());
    let restored = World::restore((store, target), chance.branch(60), world.story.clone(), reach.clone()).await?;
    let clients = Clients::new(restored.directory.clone(), known, reach, Big::default());
    Ok((restored, clients))
}

/// Waits until all that was confirmed is archived.
async fn until_archived(world: &mut World) -> Result<(), Failure> {
    // Twice: what was confirmed a moment ago waits to be seen.
    for _ in 0..2 {
        let until = Instant::now() + ARCHIVE_WITHIN;
        while let Some(why) = not_archived(world) {
            if Instant::now() > until {
                return Err(world.failure(format_args!("not all is archived in time: {why}")));
            }
            world.pass(Duration::from_millis(100)).await?;
        }
        world.pass(LOOKED_AT).await?;
    }
    Ok(())
}

/// Why a broker has not archived all that it leads.
fn not_archived(world: &World) -> Option<String> {
    world.up().iter().filter_map(|(_, node)| node.archive_figures()).find_map(|figures| match figures.failing {
        Some((why, _)) => Some(why),
        None if !figures.reached => Some("the archive was never reached".to_owned()),
        None if !figures.lag.is_zero() => Some(format!("something waits since {:?}", figures.lag)),
        None => None,
    })
}
