//! Logs other parties' errors once a minute, however often they retry.

use std::{
    net::IpAddr,
    sync::{Mutex, MutexGuard, PoisonError},
};

use ferrymq_core::Lately;
use tokio::time::Instant;

/// Logs each complaint at most once a minute.
#[derive(Debug, Default)]
pub struct Complaints {
    lately: Lately,
    told: Mutex<Told>,
}

#[derive(Debug, Default)]
struct Told {
    left_out: u64,
    /// When the number of suppressed messages was last logged.
    summed_up: Option<Instant>,
}

impl Complaints {
    fn told(&self) -> MutexGuard<'_, Told> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs a warning, unless it was logged recently.
    pub fn tell(&self, complaint: &str) {
        if self.lately.is_news(complaint) {
            tracing::warn!("{complaint}");
        }
    }

    /// Returns whether the caller should log that a client from `address` failed to connect for `reason`. If not, the
    /// failure is counted, and the count is logged once a minute.
    pub fn is_news(&self, address: IpAddr, reason: &str) -> bool {
        if self.lately.is_news_of(address, reason) {
            return true;
        }
        let mut told = self.told();
        told.left_out += 1;
        let left_out = told.left_out;
        let is_time = told.summed_up.is_none_or(|at| at.elapsed() >= Lately::TELL_EVERY);
        if is_time {
            told.summed_up = Some(Instant::now());
        }
        drop(told);
        tracing::debug!(%address, reason, "a client did not get in");
        if is_time {
            tracing::info!(%address, reason, left_out, "clients fail to get in more often than is logged");
        }
        false
    }

    /// Returns how often [`Self::is_news`] has returned false.
    #[must_use]
    pub fn left_out(&self) -> u64 {
        self.told().left_out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[tokio::test(start_paused = true)]
    async fn the_same_of_one_address_is_news_once_a_minute() {
        let complaints = Complaints::default();
        assert!(complaints.is_news(address(1), "gone"));
        assert!(!complaints.is_news(address(1), "gone"));
        assert!(complaints.is_news(address(1), "silent") && complaints.is_news(address(2), "gone"));
        tokio::time::advance(Lately::TELL_EVERY).await;
        assert!(complaints.is_news(address(1), "gone"));
        assert_eq!(complaints.left_out(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn one_address_leaves_room_for_others_and_all_together_are_bounded() {
        let complaints = Complaints::default();
        let of_one = (0..1000).filter(|number| complaints.is_news(address(0), &format!("user {number}"))).count();
        let of_others = (1..=255).filter(|last| complaints.is_news(address(*last), "gone")).count();
        assert_eq!((of_one, of_others), (Lately::OF_ONE_ADDRESS, Lately::MOST - Lately::OF_ONE_ADDRESS));
    }
}
