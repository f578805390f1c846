//! Finds a disk that hangs. Its broker would go on leading by the disks of the others, keep in memory all that it cannot write,
//! and in the end hold back the publishers of the whole cluster.

use std::time::Duration;

use ferrymq_journal::DiskWait;

const LOOK: Duration = Duration::from_secs(1);
/// For so many looks one write or sync may last. A full disk answers at once, and a slow one goes on to the next.
const LOOKS_AT_A_CALL: u32 = 30;
/// For so many the next segment may be waited for, which is as much as eight of the largest writes.
const LOOKS_AT_A_SEGMENT: u32 = 8 * LOOKS_AT_A_CALL;

/// Tells `end` why, once the disk hangs. That is a task of its own: who closes the journal waits for the disk, and does nothing
/// else meanwhile.
pub(crate) fn watch_disk(
    present: impl Fn() -> Option<DiskWait> + Send + 'static,
    end: impl FnOnce(String) + Send + 'static,
) {
    tokio::spawn(async move {
        let seconds = until_it_hangs(present).await;
        end(format!(
            "the disk hangs: a write or a sync of the journal has not ended in {seconds} s. This broker ends, so that it holds up \
             no others; look at its volume, and at the kernel's log on its machine"
        ));
    });
}

/// Returns once one wait for the disk has lasted too long, with the seconds for which it was seen.
///
/// Looks are counted, and not the time: a process that was itself stopped, or whose machine was, has missed them.
async fn until_it_hangs(present: impl Fn() -> Option<DiskWait>) -> u32 {
    let (mut before, mut looks) = (None, 0);
    loop {
        tokio::time::sleep(LOOK).await;
        let now = present();
        looks = if now.is_some() && now == before { looks + 1 } else { 0 };
        before = now;
        let most = if matches!(now, Some(DiskWait::Segment(_))) { LOOKS_AT_A_SEGMENT } else { LOOKS_AT_A_CALL };
        if looks >= most {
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
        watch_disk(|| Some(DiskWait::Call(1)), move |why| tell.send(why).unwrap());
        tokio::time::sleep(HOUR).await;
        assert!(told.try_recv().unwrap().contains("has not ended in 30 s"));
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
