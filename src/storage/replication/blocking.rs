//! Runs disk I/O off the serving threads.

use std::io;

use crate::task;

/// Runs `work` on a blocking thread and returns its result.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    task::blocking(work).await.map_err(io::Error::other)?
}

/// Helps to test that work runs on a blocking thread. The runtime has only one, which a test can keep busy.
#[cfg(test)]
pub(crate) mod one_thread {
    use std::sync::mpsc;

    use futures::FutureExt as _;

    pub(crate) fn run(test: impl Future<Output = ()>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build();
        runtime.unwrap().block_on(test);
    }

    /// Returns whether `by` stays pending while the blocking thread is busy. An idle thread might finish before the
    /// check.
    pub(crate) fn is_waited_for(by: impl Future) -> bool {
        let (_busy, freed) = mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || freed.recv());
        by.now_or_never().is_none()
    }
}
