//! What was logged lately, so that nobody fills a log by trying again and again.

use std::{
    net::IpAddr,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

use crate::counted_as;

/// Complaints that were told within a minute: about whom, what, and when.
#[derive(Debug, Default)]
pub struct Lately(Mutex<Vec<(Option<IpAddr>, String, Instant)>>);

impl Lately {
    /// The same complaint is not told again for so long: who dials a link tries ten times a second.
    pub const TELL_EVERY: Duration = Duration::from_secs(60);
    /// Different complaints that are remembered. No others are told meanwhile.
    pub const MOST: usize = 64;
    /// So many of them may be about one address: a stranger chooses some of their words, and would leave no room for others.
    pub const OF_ONE_ADDRESS: usize = 8;

    /// Whether a complaint is to be told; then it is remembered.
    pub fn is_news(&self, complaint: &str) -> bool {
        self.note(None, complaint)
    }

    /// The same for one about an address.
    pub fn is_news_of(&self, address: IpAddr, complaint: &str) -> bool {
        self.note(Some(counted_as(address)), complaint)
    }

    fn note(&self, about: Option<IpAddr>, complaint: &str) -> bool {
        let mut lately = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lately.retain(|(.., at)| at.elapsed() < Self::TELL_EVERY);
        let of_same = || lately.iter().filter(|(other, ..)| *other == about);
        let has_room = lately.len() < Self::MOST && (about.is_none() || of_same().count() < Self::OF_ONE_ADDRESS);
        let is_news = has_room && !of_same().any(|(_, before, _)| before == complaint);
        if is_news {
            lately.push((about, complaint.to_owned(), Instant::now()));
        }
        is_news
    }
}
