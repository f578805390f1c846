//! What is wrong with others, told once a minute however often they try.

use std::{
    net::IpAddr,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_core::counted_as;
use tokio::time::Instant;

/// The same complaint is not told again for so long: who dials a link tries ten times a second.
const TELL_EVERY: Duration = Duration::from_secs(60);
/// Different complaints that are remembered. No others are told meanwhile.
const MOST: usize = 64;
/// So many of them may be about one address: a stranger chooses some of their words, and would leave no room for others.
const OF_ONE_ADDRESS: usize = 8;

/// Tells each thing once a minute.
#[derive(Debug, Default)]
pub struct Complaints(Mutex<Told>);

#[derive(Debug, Default)]
struct Told {
    /// About whom, what, and when.
    lately: Vec<(Option<IpAddr>, String, Instant)>,
    left_out: u64,
    /// When it was last said that some are left out.
    summed_up: Option<Instant>,
}

impl Told {
    /// Whether a complaint is to be told; then it is remembered.
    fn note(&mut self, about: Option<IpAddr>, complaint: &str) -> bool {
        self.lately.retain(|(.., at)| at.elapsed() < TELL_EVERY);
        let of_same = || self.lately.iter().filter(|(other, ..)| *other == about);
        let has_room = self.lately.len() < MOST && (about.is_none() || of_same().count() < OF_ONE_ADDRESS);
        let is_news = has_room && !of_same().any(|(_, before, _)| before == complaint);
        if is_news {
            self.lately.push((about, complaint.to_owned(), Instant::now()));
        }
        is_news
    }
}

impl Complaints {
    fn told(&self) -> MutexGuard<'_, Told> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs a warning, unless that was done lately.
    pub fn tell(&self, complaint: &str) {
        if self.told().note(None, complaint) {
            tracing::warn!("{complaint}");
        }
    }

    /// Whether the caller is to log that a client from this address did not get in, for this reason. Where not, it is counted,
    /// and the count is logged once a minute.
    pub fn is_news(&self, address: IpAddr, reason: &str) -> bool {
        let mut told = self.told();
        if told.note(Some(counted_as(address)), reason) {
            return true;
        }
        told.left_out += 1;
        let left_out = told.left_out;
        let is_time = told.summed_up.is_none_or(|at| at.elapsed() >= TELL_EVERY);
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

    /// How often [`Self::is_news`] has said no.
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
        tokio::time::advance(TELL_EVERY).await;
        assert!(complaints.is_news(address(1), "gone"));
        assert_eq!(complaints.left_out(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn one_address_leaves_room_for_others_and_all_together_are_bounded() {
        let complaints = Complaints::default();
        let of_one = (0..1000).filter(|number| complaints.is_news(address(0), &format!("user {number}"))).count();
        let of_others = (1..=255).filter(|last| complaints.is_news(address(*last), "gone")).count();
        assert_eq!((of_one, of_others), (OF_ONE_ADDRESS, MOST - OF_ONE_ADDRESS));
    }
}
