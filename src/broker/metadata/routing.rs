//! Keeps costly matches off the threads that serve clients.

use std::{sync::LazyLock, thread::available_parallelism};

use ferrymq_catalogue::{Destinations, Queues, Step, Target, Walk};
use ferrymq_core::Refusal;
use tokio::{sync::Semaphore, task::spawn_blocking};

use super::CatalogueClient;
use crate::refusal::unavailable;

/// Places among patterns that a key is followed to by the task of its publisher: some tens of microseconds.
const PLACES_AT_ONCE: usize = 512;

/// Turns for keys that lead to more: they have half of the cores at most.
static COSTLY: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1))));

/// Returns the queues of a message, each once; nothing where the process ends. A costly match waits for its turn on another
/// thread: on this one, every client that it serves would wait for the milliseconds.
pub(crate) async fn find_queues(queues: Queues, key: &str) -> Option<Vec<Target>> {
    if let Some(found) = queues.find_within(PLACES_AT_ONCE, key) {
        return Some(found);
    }
    let key = key.to_owned();
    in_turn(move || queues.find(&key)).await
}

/// Takes a walk to its end. Its costly matches wait for their turn in the same way.
pub(crate) async fn finish_walk(catalogue: &CatalogueClient, walk: Box<Walk>) -> Result<Destinations, Refusal> {
    Ok(finish_walk_with_misses(catalogue, walk).await?.0)
}

/// Does the same, and also returns [`Walk::has_missed`], for a caller that has not caught up.
pub(crate) async fn finish_walk_with_misses(
    catalogue: &CatalogueClient,
    mut walk: Box<Walk>,
) -> Result<(Destinations, bool), Refusal> {
    let mut step = walk.advance(Some(PLACES_AT_ONCE));
    loop {
        match step {
            Step::Done(destinations) => return Ok((destinations, walk.has_missed())),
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
