//! Work that waits for the disk, off the threads that serve.

use std::io;

use crate::task;

/// Does the work on a thread for such, and gives its result.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    task::blocking(work).await.map_err(io::Error::other)?
}

/// For tests of what must be done on such a thread: they have only one, which they can keep busy.
#[cfg(test)]
pub(crate) mod one_thread {
    use std::sync::mpsc;

    use futures::FutureExt as _;

    pub(crate) fn run(test: impl Future<Output = ()>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build();
        runtime.unwrap().block_on(test);
    }

    /// Whether this waits while the thread is busy. One that is free may be done before anybody looks.
    pub(crate) fn is_waited_for(by: impl Future) -> bool {
        let (_busy, freed) = mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || freed.recv());
        by.now_or_never().is_none()
    }
}
