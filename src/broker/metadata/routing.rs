//! Keeps costly matches off the threads that serve clients.

use std::{sync::LazyLock, thread::available_parallelism};

use ferrymq_catalogue::{Destinations, Queues, Step, Target, Walk};
use ferrymq_core::Refusal;
use tokio::{sync::Semaphore, task::spawn_blocking};

use super::CatalogueClient;
use crate::refusal::unavailable;

/// How many pattern positions a publisher's own task may visit to match a key. That takes some tens of microseconds.
const PLACES_AT_ONCE: usize = 512;

/// Permits for matches that visit more positions. They use at most half of the cores.
static COSTLY: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1))));

/// Returns a message's queues without duplicates, or `None` if the process is ending. A costly match waits for a permit
/// and runs on another thread, because here it would stall every client of this thread for milliseconds.
pub(crate) async fn find_queues(queues: Queues, key: &str) -> Option<Vec<Target>> {
    if let Some(found) = queues.find_within(PLACES_AT_ONCE, key) {
        return Some(found);
    }
    let key = key.to_owned();
    in_turn(move || queues.find(&key)).await
}

/// Runs a walk to completion. Its costly matches are offloaded in the same way.
///
/// Returns the finished walk too, which knows what the result depends on.
pub(crate) async fn finish_walk(
    catalogue: &CatalogueClient,
    mut walk: Box<Walk>,
) -> Result<(Destinations, Box<Walk>), Refusal> {
    let mut step = walk.advance(Some(PLACES_AT_ONCE));
    loop {
        match step {
            Step::Done(destinations) => return Ok((destinations, walk)),
            Step::LookUp => {
                tokio::task::coop::consume_budget().await;
                catalogue.read(|catalogue| catalogue.look_up(&mut walk))?;
                step = walk.advance(Some(PLACES_AT_ONCE));
            }
            Step::Costly => {
                let advanced = in_turn(move || (walk.advance(None), walk)).await;
                (step, walk) = advanced.ok_or_else(|| unavailable("the broker is stopping"))?;
            }
            Step::TooWide => {
                let reason = "the message has too many routing keys for the exchanges that it passes".to_owned();
                return Err(Refusal::Precondition { reason });
            }
        }
    }
}

async fn in_turn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let turn = COSTLY.acquire().await.ok()?;
    let work = move || {
        let _turn = turn;
        work()
    };
    spawn_blocking(work).await.ok()
}
