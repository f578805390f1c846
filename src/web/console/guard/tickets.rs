//! Links that sign in once, for `kubectl mq console`. Only the broker that issued a ticket knows it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

use super::session::SignIn;

const LIFETIME_MILLISECONDS: u64 = 60_000;
const MAX_TICKETS: usize = 1024;
const MAX_OF_ONE_USER: usize = 32;

/// The tickets that were issued and not used.
#[derive(Default)]
pub(super) struct Tickets(Mutex<Vec<(String, SignIn)>>);

impl Tickets {
    /// Returns a new ticket, unless too many are unused.
    pub(super) fn issue(&self, sign_in: SignIn) -> Option<String> {
        let mut random = [0; 32];
        aws_lc_rs::rand::fill(&mut random).ok()?;
        let mut valid = self.valid(sign_in.time);
        if valid.len() >= MAX_TICKETS
            || valid.iter().filter(|(_, other)| other.user == sign_in.user).count() >= MAX_OF_ONE_USER
        {
            return None;
        }
        let ticket = URL_SAFE_NO_PAD.encode(random);
        valid.push((ticket.clone(), sign_in));
        Some(ticket)
    }

    pub(super) fn redeem(&self, shown: &str, now: u64) -> Option<SignIn> {
        let mut valid = self.valid(now);
        let at = valid
            .iter()
            .position(|(ticket, _)| verify_slices_are_equal(ticket.as_bytes(), shown.as_bytes()).is_ok())?;
        Some(valid.swap_remove(at).1)
    }

    fn valid(&self, now: u64) -> MutexGuard<'_, Vec<(String, SignIn)>> {
        let mut tickets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        tickets.retain(|(_, sign_in)| sign_in.time.abs_diff(now) < LIFETIME_MILLISECONDS);
        tickets
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_signs_in_once_and_within_a_minute() {
        let (tickets, ann) = (Tickets::default(), SignIn { user: "ann".to_owned(), stamp: String::new(), time: 0 });
        let (first, second) = (tickets.issue(ann.clone()).unwrap(), tickets.issue(ann.clone()).unwrap());
        assert_eq!(tickets.redeem("", 0), None);
        assert_eq!(tickets.redeem(&first, 59_999), Some(ann));
        assert_eq!(tickets.redeem(&first, 59_999), None);
        assert_eq!(tickets.redeem(&second, 60_000), None);
    }
}
