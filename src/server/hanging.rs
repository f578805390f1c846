//! Detects a hanging disk. Its broker would keep leading on the strength of the other replicas' disks, buffer all that
//! it cannot write, and finally block the publishers of the whole cluster. If only a read hangs, heartbeats continue,
//! so no other broker takes over the work that waits for it.

use std::time::Duration;

use ferrymq_journal::DiskWait;

const LOOK: Duration = Duration::from_secs(1);
/// The number of checks that one write or sync may last. A full disk answers at once, and a slow one moves on to the
/// next call.
const LOOKS_AT_A_CALL: u32 = 30;
/// The number of checks that a wait for the next segment may last. A segment equals eight of the largest writes.
const LOOKS_AT_A_SEGMENT: u32 = 8 * LOOKS_AT_A_CALL;
/// The number of checks that one read may last. Little memory fills up meanwhile, and the kernel may retry a bad sector
/// for minutes before it returns an error. But this is well below the 45 minutes after which the Raft library may stay
/// stuck even if the read completes.
const LOOKS_AT_A_READ: u32 = 600;

/// Calls `end` with the reason once the disk hangs. Runs as a separate task, because the task that closes the journal
/// blocks on the disk.
pub(crate) fn watch_disk(
    present: impl Fn() -> Option<DiskWait> + Send + 'static,
    oldest_read: impl Fn() -> Option<u64> + Send + 'static,
    end: impl FnOnce(String) + Send + 'static,
) {
    tokio::spawn(async move {
        let (what, seconds) = tokio::select! {
            seconds = until_it_hangs(present) => ("a write or a sync of the journal", seconds),
            seconds = until_it_lasts(oldest_read, |_| LOOKS_AT_A_READ) => ("a read", seconds),
        };
        end(format!(
            "the disk hangs: {what} has not ended in {seconds} s. This broker ends, so that it holds up no others; \
             look at its volume, and at the kernel's log on its machine"
        ));
    });
}

/// Returns once one wait of the journal's writer has lasted too long, with the seconds for which it was seen.
async fn until_it_hangs(present: impl Fn() -> Option<DiskWait>) -> u32 {
    let most = |wait: DiskWait| if matches!(wait, DiskWait::Segment(_)) { LOOKS_AT_A_SEGMENT } else { LOOKS_AT_A_CALL };
    until_it_lasts(present, most).await
}

/// Waits until the same disk wait has lasted for `most` checks. Returns the number of checks.
///
/// Counts checks instead of time, so that a suspension of the process or its machine does not count.
async fn until_it_lasts<W: Copy + PartialEq>(present: impl Fn() -> Option<W>, most: impl Fn(W) -> u32) -> u32 {
    let (mut before, mut looks) = (None, 0);
    loop {
        tokio::time::sleep(LOOK).await;
        let now = present();
        looks = if now.is_some() && now == before { looks + 1 } else { 0 };
        before = now;
        if now.is_some_and(|wait| looks >= most(wait)) {
            return looks;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::time::{Instant, advance, timeout};

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[tokio::test(start_paused = true)]
    async fn a_disk_hangs_where_one_wait_does_not_end() {
        for (wait, seconds) in [(DiskWait::Call(1), 30), (DiskWait::Segment(1), 240)] {
            let began = Instant::now();
            assert_eq!(timeout(HOUR, until_it_hangs(|| Some(wait))).await.unwrap(), seconds);
            assert_eq!(began.elapsed().as_secs(), u64::from(seconds) + 1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_disk_is_watched_whatever_is_done_meanwhile() {
        let (tell, mut told) = tokio::sync::oneshot::channel();
        watch_disk(|| Some(DiskWait::Call(1)), || None, move |why| tell.send(why).unwrap());
        tokio::time::sleep(HOUR).await;
        assert!(told.try_recv().unwrap().contains("has not ended in 30 s"));
    }

    #[tokio::test(start_paused = true)]
    async fn one_read_that_does_not_end_ends_the_broker_and_many_slow_ones_do_not() {
        let (began, (tell, mut told)) = (Instant::now(), tokio::sync::oneshot::channel());
        // Six that are slow, and from the end of the hour one that hangs.
        let oldest = move || Some((began.elapsed().as_secs() / 590).min(6));
        watch_disk(|| None, oldest, move |why| tell.send(why).unwrap());
        tokio::time::sleep(HOUR).await;
        assert!(told.try_recv().is_err());
        tokio::time::sleep(HOUR).await;
        assert!(told.try_recv().unwrap().contains("a read has not ended in 600 s"));
    }

    #[tokio::test(start_paused = true)]
    async fn neither_an_idle_disk_hangs_nor_a_slow_one() {
        assert!(timeout(HOUR, until_it_hangs(|| None)).await.is_err());
        let began = Instant::now();
        let slow = || Some(DiskWait::Call(began.elapsed().as_secs() / 29));
        assert!(timeout(HOUR, until_it_hangs(slow)).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_for_which_the_process_stood_still_does_not_count() {
        let mut hangs = pin!(until_it_hangs(|| Some(DiskWait::Call(1))));
        assert!(timeout(5 * LOOK, &mut hangs).await.is_err());
        advance(HOUR).await;
        assert!(timeout(5 * LOOK, &mut hangs).await.is_err());
        assert!(timeout(30 * LOOK, &mut hangs).await.is_ok());
    }
}
