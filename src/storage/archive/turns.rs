//! Calls to a directory take turns.
//!
//! Each has one of the runtime's threads until the system answers, also when nobody waits for it any more, and a file server
//! that is gone does not answer for hours. The process needs those threads for its own disk, and to look up names.
//!
//! Where only one file or folder hangs, it is asked for again and again. Those calls leave turns for the rest of the directory.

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

use crate::Place;

/// Calls to one directory at a time.
const AT_A_TIME: usize = 16;
/// How many of them may be to names that another call is at. Not none: a second call may get the answer that the first never does.
const REPEATS_AT_A_TIME: usize = AT_A_TIME / 2;
/// How long a part of a list may take. Longer than other calls: it asks a file server a thousand times.
const PART_WITHIN: Duration = Duration::from_secs(300);

/// Objects, as they are listed.
pub(crate) type Objects = BoxStream<'static, Result<ObjectMeta>>;
/// The same, as a directory gives them: in parts, each of which is little work, and may be empty.
pub(crate) type Parts = BoxStream<'static, Result<Vec<ObjectMeta>>>;

/// The turns at a directory; none at a store, whose calls end when they are given up. Its clones are the same turns.
#[derive(Debug, Clone, Default)]
pub(crate) struct Turns(Option<Arc<Shared>>);

/// What all calls to one directory share. No semaphore is ever closed.
#[derive(Debug)]
struct Shared {
    turns: Arc<Semaphore>,
    /// For each name that calls are at or wait for, the right of one of them to wait for a turn.
    firsts: Mutex<BTreeMap<Name, Weak<Semaphore>>>,
    /// The same right for others, of whichever name.
    repeats: Arc<Semaphore>,
}

/// The one that is in use under this key, or else a new one. Those that are in use no more are forgotten.
fn in_use<K: Ord, V>(all: &Mutex<BTreeMap<K, Weak<V>>>, key: K, new: impl FnOnce() -> V) -> Arc<V> {
    let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|_, one| one.strong_count() > 0);
    let one = all.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(new()));
    all.insert(key, Arc::downgrade(&one));
    one
}

impl Turns {
    /// The same ones however often a place is opened, which it is anew after each failure.
    pub(crate) fn at(place: &Place) -> Self {
        static ALL: Mutex<BTreeMap<PathBuf, Weak<Shared>>> = Mutex::new(BTreeMap::new());
        let Place::Directory { path } = place else { return Self::default() };
        Self(Some(in_use(&ALL, path.clone(), || Shared {
            turns: Arc::new(Semaphore::new(AT_A_TIME)),
            firsts: Mutex::default(),
            repeats: Arc::new(Semaphore::new(REPEATS_AT_A_TIME)),
        })))
    }

    /// Makes a call to a file or folder in its turn, which lasts until it has ended, whether that is waited for or not.
    pub(crate) fn call<T: Send + 'static>(
        &self,
        name: Name,
        call: impl Future<Output = Result<T>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        let Some(shared) = self.0.clone() else { return Box::pin(call) };
        Box::pin(async move {
            let first = Box::pin(in_use(&shared.firsts, name, || Semaphore::new(1)).acquire_owned());
            let repeat = Box::pin(shared.repeats.clone().acquire_owned());
            // The first where both are to be had.
            let right = select(first, repeat).await.factor_first().0;
            let turn = shared.turns.clone().acquire_owned().await;
            let task = tokio::spawn(async move {
                let ended = call.await;
                // Only now: whoever opens the place anew is to find what this call has taken.
                drop((turn, right, shared));
                ended
            });
            task.await.unwrap_or_else(|error| Err(object_store::Error::from(error)))
        })
    }

    /// Takes a turn for each part of a list, and none in between: whoever reads it makes other calls meanwhile. Each part has a
    /// time limit, and the whole has none: it may have millions of objects.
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
        let (mut objects, begun) =
            (Turns::at(&Place::Directory { path: "hangs".into() }).list(Name::from("log"), parts), Instant::now());
        let error = timeout(PART_WITHIN * 4, objects.next()).await.unwrap().unwrap().unwrap_err();
        assert!(error.to_string().contains("no answer"), "{error}");
        assert!(begun.elapsed() >= PART_WITHIN * 3, "{:?}", begun.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn calls_to_a_name_that_hangs_leave_turns_for_other_names() {
        // Anew for each call, as after each failure.
        let turns = || Turns::at(&Place::Directory { path: "hangs in part".into() });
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
