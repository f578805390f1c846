//! Calls to a directory take turns.
//!
//! Each has one of the runtime's threads until the system answers, also when nobody waits for it any more, and a file server
//! that is gone does not answer for hours. The process needs those threads for its own disk, and to look up names.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use futures::{
    StreamExt as _,
    future::BoxFuture,
    stream::{BoxStream, try_unfold},
};
use object_store::{ObjectMeta, Result};
use tokio::sync::Semaphore;

use crate::Place;

/// Calls to one directory at a time.
const AT_A_TIME: usize = 16;

/// Objects, as they are listed.
pub(crate) type Objects = BoxStream<'static, Result<ObjectMeta>>;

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

    /// Takes a turn for each object of a list, and none in between: whoever reads it makes other calls meanwhile.
    pub(crate) fn list(&self, objects: Objects) -> Objects {
        if self.0.is_none() {
            return objects;
        }
        let turns = self.clone();
        Box::pin(try_unfold(objects, move |objects| turns.call(first_of(objects))))
    }
}

/// The first object of a list, and the rest.
async fn first_of(mut objects: Objects) -> Result<Option<(ObjectMeta, Objects)>> {
    let first = objects.next().await.transpose()?;
    Ok(first.map(|first| (first, objects)))
}
