//! Limits the concurrent calls to a directory: each call needs a *turn*.
//!
//! Each call occupies a runtime thread until the system responds, even if the caller has given up, and a dead file
//! server does not respond for hours. The process needs those threads for its own disk and for name resolution.
//!
//! If only one file or folder hangs, callers keep retrying it. Those retries leave turns free for the rest of the
//! directory.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use futures::{
    FutureExt as _, StreamExt as _, TryStreamExt as _,
    future::{BoxFuture, select},
    stream::{BoxStream, iter, try_unfold},
};
use object_store::{ObjectMeta, Result, path::Path as Name};
use tokio::{sync::Semaphore, time::timeout};

use crate::ArchiveLocation;

/// The maximum number of concurrent calls to one directory.
const AT_A_TIME: usize = 16;
/// How many of those may target a name that another call is using. Not zero: a second call may succeed while the first
/// hangs forever.
const REPEATS_AT_A_TIME: usize = AT_A_TIME / 2;
/// The timeout for one batch of a listing. Longer than for other calls, because it makes a thousand requests to a file
/// server.
const PART_WITHIN: Duration = Duration::from_secs(300);

/// A stream of listed objects.
pub(crate) type Objects = BoxStream<'static, Result<ObjectMeta>>;
/// A directory's listing in batches. Each is cheap to produce, and may be empty.
pub(crate) type Parts = BoxStream<'static, Result<Vec<ObjectMeta>>>;

/// A directory's concurrency limit. An object store has none, because its calls end when they are cancelled. Clones
/// share the limit.
#[derive(Debug, Clone, Default)]
pub(crate) struct Turns(Option<Arc<Shared>>);

/// The state that all calls to one directory share. No semaphore is ever closed.
#[derive(Debug)]
struct Shared {
    turns: Arc<Semaphore>,
    /// For each name with running or waiting calls, a permit that lets one of them queue for a turn.
    firsts: Mutex<BTreeMap<Name, Weak<Semaphore>>>,
    /// The permits for additional calls, shared by all names.
    repeats: Arc<Semaphore>,
}

/// Returns the value in use for `key`, or creates one. Removes the entries that are no longer in use.
fn in_use<K: Ord, V>(all: &Mutex<BTreeMap<K, Weak<V>>>, key: K, new: impl FnOnce() -> V) -> Arc<V> {
    let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|_, one| one.strong_count() > 0);
    let one = all.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(new()));
    all.insert(key, Arc::downgrade(&one));
    one
}

impl Turns {
    /// Returns the same limit each time `place` is opened, because it is reopened after every failure.
    pub(crate) fn at(place: &ArchiveLocation) -> Self {
        static ALL: Mutex<BTreeMap<PathBuf, Weak<Shared>>> = Mutex::new(BTreeMap::new());
        let ArchiveLocation::Directory { path } = place else { return Self::default() };
        Self(Some(in_use(&ALL, path.clone(), || Shared {
            turns: Arc::new(Semaphore::new(AT_A_TIME)),
            firsts: Mutex::default(),
            repeats: Arc::new(Semaphore::new(REPEATS_AT_A_TIME)),
        })))
    }

    /// Runs `call` on a file or folder once it has a turn. It holds the turn until it finishes, even if the caller
    /// gives up.
    pub(crate) fn call<T: Send + 'static>(
        &self,
        name: Name,
        call: impl Future<Output = Result<T>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        let Some(shared) = self.0.clone() else { return Box::pin(call) };
        Box::pin(async move {
            let first = Box::pin(in_use(&shared.firsts, name, || Semaphore::new(1)).acquire_owned());
            let repeat = Box::pin(shared.repeats.clone().acquire_owned());
            // Prefers `first` if both permits are available.
            let right = select(first, repeat).await.factor_first().0;
            let turn = shared.turns.clone().acquire_owned().await;
            let task = tokio::spawn(async move {
                let ended = call.await;
                // Drop these only now, so that a reopened location still sees the permits that this call holds.
                drop((turn, right, shared));
                ended
            });
            task.await.unwrap_or_else(|error| Err(object_store::Error::from(error)))
        })
    }

    /// Takes a turn for each batch of a listing and holds none in between, because the reader makes other calls
    /// meanwhile. Each batch has a timeout. The whole listing has none: it may have millions of objects.
    pub(crate) fn list(&self, folder: Name, parts: Parts) -> Objects {
        let turns = self.clone();
        let parts = try_unfold(parts, move |parts| {
            timeout(PART_WITHIN, turns.call(folder.clone(), first_of(parts)))
                .map(|ended| ended.unwrap_or_else(|_| Err(late())))
        });
        Box::pin(parts.map_ok(|part| iter(part.into_iter().map(Ok::<_, object_store::Error>))).try_flatten())
    }
}

/// The first part of a list, and the rest.
async fn first_of(mut parts: Parts) -> Result<Option<(Vec<ObjectMeta>, Parts)>> {
    let first = parts.next().await.transpose()?;
    Ok(first.map(|first| (first, parts)))
}

fn late() -> object_store::Error {
    let reason = format!("there was no answer within {} s", PART_WITHIN.as_secs());
    object_store::Error::Generic { store: "directory", source: reason.into() }
}

#[cfg(test)]
mod tests {
    use futures::stream::pending;
    use tokio::{
        sync::oneshot,
        time::{Instant, sleep},
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_list_may_take_long_and_is_given_up_once_it_does_not_get_on() {
        let slow = iter(0..4_u32).then(|_| sleep(PART_WITHIN / 2)).map(|()| Ok(Vec::new()));
        let parts: Parts = Box::pin(slow.chain(pending()));
        let (mut objects, begun) = (
            Turns::at(&ArchiveLocation::Directory { path: "hangs".into() }).list(Name::from("log"), parts),
            Instant::now(),
        );
        let error = timeout(PART_WITHIN * 4, objects.next()).await.unwrap().unwrap().unwrap_err();
        assert!(error.to_string().contains("no answer"), "{error}");
        assert!(begun.elapsed() >= PART_WITHIN * 3, "{:?}", begun.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn calls_to_a_name_that_hangs_leave_turns_for_other_names() {
        // Anew for each call, as after each failure.
        let turns = || Turns::at(&ArchiveLocation::Directory { path: "hangs in part".into() });
        let answers = |name: &str| timeout(PART_WITHIN, turns().call(Name::from(name), async { Ok(()) }));
        let mut hanging = Vec::new();
        for attempt in 0..2 * AT_A_TIME {
            assert_eq!(answers("hangs").await.is_ok(), attempt <= REPEATS_AT_A_TIME, "attempt {attempt}");
            let (end, ended) = oneshot::channel::<()>();
            let call = turns().call(Name::from("hangs"), ended.map(Ok));
            assert!(timeout(PART_WITHIN, call).await.is_err());
            hanging.push(end);
            assert!(answers("other").await.is_ok(), "attempt {attempt}");
        }
        drop(hanging);
        assert!(answers("hangs").await.is_ok());
    }
}
