//! Rate-limits log messages, so that nobody can flood the log by retrying.

use std::{
    net::IpAddr,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

use crate::counted_as;

/// The complaints logged in the last minute: address, text and time.
#[derive(Debug, Default)]
pub struct Lately(Mutex<Vec<(Option<IpAddr>, String, Instant)>>);

impl Lately {
    /// How long repeats of a complaint are suppressed. A peer that dials a link retries ten times a second.
    pub const TELL_EVERY: Duration = Duration::from_secs(60);
    /// The maximum number of distinct complaints remembered. While the list is full, no others are logged.
    pub const MOST: usize = 64;
    /// The maximum number of complaints about one address. An unauthenticated client controls part of their text, and
    /// could otherwise fill the list.
    pub const OF_ONE_ADDRESS: usize = 8;

    /// Returns whether `complaint` should be logged, and remembers it if so.
    pub fn is_news(&self, complaint: &str) -> bool {
        self.note(None, complaint)
    }

    /// Like `is_news`, for a complaint about `address`.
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
