//! Journal reads for callers with a timeout.
//!
//! If the queue of reads is longer than the timeout, each read would begin just before it is abandoned, and all would
//! be wasted. So the deadline applies to the start of a read, and a read that has begun is awaited.

use std::pin::pin;

use ferrymq_replication::DiskReader;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

/// Runs `work` on the reader in its turn. Returns `None` if it has not begun by `begin_by`. It then never runs, nor
/// does it if the future is dropped before it begins.
pub(super) async fn read_in_turn<T: Send + 'static>(
    reader: &DiskReader,
    begin_by: Option<Instant>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (begins, mut begun) = oneshot::channel();
    let mut read = pin!(reader.read_in_turn(move || begins.send(()).is_ok().then(work)));
    if let Some(begin_by) = begin_by {
        if let Ok(done) = timeout_at(begin_by, read.as_mut()).await {
            return done.flatten();
        }
        // After this, the work cannot begin.
        begun.close();
        begun.try_recv().ok()?;
    }
    read.await.flatten()
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, time::Duration};

    use tokio::time::timeout;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_read_that_is_late_or_given_up_is_not_done() {
        let reader = DiskReader::start("reader").unwrap();
        let (release, held) = mpsc::channel::<()>();
        reader.read(move || held.recv().unwrap_or_default());
        let (does, done) = mpsc::channel();
        let read = |begin_by: Option<Instant>, number: u32| {
            let does = does.clone();
            read_in_turn(&reader, begin_by, move || does.send(number).is_ok())
        };
        assert_eq!(timeout(2 * LIMIT, read(Some(Instant::now() + LIMIT), 1)).await, Ok(None));
        assert!(timeout(LIMIT, read(None, 2)).await.is_err());
        drop(release);
        assert_eq!(read(None, 3).await, Some(true));
        assert_eq!(done.try_iter().collect::<Vec<_>>(), [3]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_that_has_begun_in_time_is_waited_for() {
        let reader = DiskReader::start("reader").unwrap();
        let ((release, held), (begins, begun)) = (mpsc::channel::<()>(), mpsc::channel());
        let work = move || begins.send(()).is_ok() && held.recv().is_err();
        let mut read = pin!(read_in_turn(&reader, Some(Instant::now() + LIMIT), work));
        assert!(futures::poll!(read.as_mut()).is_pending());
        begun.recv().unwrap();
        assert!(timeout(2 * LIMIT, read.as_mut()).await.is_err());
        drop(release);
        assert_eq!(read.await, Some(true));
    }
}
