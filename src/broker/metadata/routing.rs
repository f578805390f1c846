//! Keeps costly matches off the threads that serve clients.

use std::{sync::LazyLock, thread::available_parallelism};

use ferrymq_catalogue::{Queues, Target};
use tokio::{sync::Semaphore, task::spawn_blocking};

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
    let (turn, key) = (COSTLY.acquire().await.ok()?, key.to_owned());
    let find = move || {
        let _turn = turn;
        queues.find(&key)
    };
    spawn_blocking(find).await.ok()
}
