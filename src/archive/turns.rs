//! Calls to a directory take turns.
//!
//! Each has one of the runtime's threads until the system answers, also when nobody waits for it any more, and a file server
//! that is gone does not answer for hours. The process needs those threads for its own disk, and to look up names.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use futures::{
    FutureExt as _, StreamExt as _, TryStreamExt as _,
    future::BoxFuture,
    stream::{BoxStream, iter, try_unfold},
};
use object_store::{ObjectMeta, Result};
use tokio::{sync::Semaphore, time::timeout};

use crate::Place;

/// Calls to one directory at a time.
const AT_A_TIME: usize = 16;
/// How long a part of a list may take. Longer than other calls: it asks a file server a thousand times.
const PART_WITHIN: Duration = Duration::from_secs(300);

/// Objects, as they are listed.
pub(crate) type Objects = BoxStream<'static, Result<ObjectMeta>>;
/// The same, as a directory gives them: in parts, each of which is little work, and may be empty.
pub(crate) type Parts = BoxStream<'static, Result<Vec<ObjectMeta>>>;

/// The turns at a directory; none at a store, whose calls end when they are given up. Its clones are the same turns.
#[derive(Debug, Clone, Default)]
pub(crate) struct Turns(Option<Arc<Semaphore>>);

impl Turns {
    /// The same ones however often a place is opened, which it is anew after each failure.
    pub(crate) fn at(place: &Place) -> Self {
        static ALL: Mutex<BTreeMap<PathBuf, Weak<Semaphore>>> = Mutex::new(BTreeMap::new());
        let Place::Directory { path } = place else { return Self::default() };
        let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, turns| turns.strong_count() > 0);
        let turns = all.get(path).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Semaphore::new(AT_A_TIME)));
        all.insert(path.clone(), Arc::downgrade(&turns));
        Self(Some(turns))
    }

    /// Makes a call in its turn, which lasts until it has ended, whether that is waited for or not.
    pub(crate) fn call<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        let Some(turns) = self.0.clone() else { return Box::pin(call) };
        Box::pin(async move {
            // Never closed.
            let turn = turns.acquire_owned().await;
            let task = tokio::spawn(async move {
                let ended = call.await;
                drop(turn);
                ended
            });
            task.await.unwrap_or_else(|error| Err(object_store::Error::from(error)))
        })
    }

    /// Takes a turn for each part of a list, and none in between: whoever reads it makes other calls meanwhile. Each part has a
    /// time limit, and the whole has none: it may have millions of objects.
    pub(crate) fn list(&self, parts: Parts) -> Objects {
        let turns = self.clone();
        let parts = try_unfold(parts, move |parts| {
            timeout(PART_WITHIN, turns.call(first_of(parts))).map(|ended| ended.unwrap_or_else(|_| Err(late())))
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
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_list_may_take_long_and_is_given_up_once_it_does_not_get_on() {
        let slow = iter(0..4_u32).then(|_| sleep(PART_WITHIN / 2)).map(|()| Ok(Vec::new()));
        let parts: Parts = Box::pin(slow.chain(pending()));
        let (mut objects, begun) = (Turns::at(&Place::Directory { path: "hangs".into() }).list(parts), Instant::now());
        let error = timeout(PART_WITHIN * 4, objects.next()).await.unwrap().unwrap().unwrap_err();
        assert!(error.to_string().contains("no answer"), "{error}");
        assert!(begun.elapsed() >= PART_WITHIN * 3, "{:?}", begun.elapsed());
    }
}
