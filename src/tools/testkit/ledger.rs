//! Accounts for tokens: messages that move between queues, and must be in exactly one place at the end.
//!
//! A *transfer* is a publish or a transaction. It issues new tokens, one at least, and a transaction also settles old ones. Clients
//! accept tokens in transactions only, so an unknown outcome shows later: a transfer took effect if any token of it was ever seen.
//! At the end the clients take an *inventory* of all queues.
//!
//! `ledger/audit.rs` has the checks.

mod audit;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub use audit::Discrepancy;
use ferrymq_core::{DeathReason, Settlement};

/// What the client of a transfer was told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It was confirmed or committed.
    Confirmed,
    /// It has no effect, and never will.
    Refused,
}

/// A token as it was published. Times are milliseconds by the clients' clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct Token {
    /// The queue that it goes to first.
    pub queue: u32,
    /// It is not delivered before this time.
    pub due: u64,
    /// It does not expire before this time; never where there is none.
    pub expiry: Option<u64>,
}

/// A delivery of a token.
#[derive(Debug, Clone, Copy, Default)]
pub struct Sighting {
    /// The token's number.
    pub token: usize,
    /// The queue that delivered it.
    pub queue: u32,
    /// Its number in that queue, which tells a redelivery from a copy.
    pub message: u64,
    /// Why it was dead-lettered, if it was. No token is dead-lettered twice.
    pub death: Option<DeathReason>,
    /// When the client got it.
    pub at: u64,
}

#[derive(Debug, Clone)]
struct Transfer {
    began: u64,
    settles: Vec<(Sighting, Settlement)>,
    issues: Vec<usize>,
    /// The answer, and when it came.
    verdict: Option<(Verdict, u64)>,
}

/// What clients did with tokens, and what they saw of them.
#[derive(Debug, Clone, Default)]
pub struct Ledger {
    tokens: Vec<Token>,
    transfers: Vec<Transfer>,
    sightings: Vec<Sighting>,
    /// Tokens that were rejected outside of a transaction, which nothing confirms.
    rejected: BTreeSet<usize>,
    /// By token, queue and number there: whether the inventory accepted it, or rejected it into a dead-letter queue.
    inventory: BTreeMap<(usize, u32, u64), Settlement>,
}

impl Ledger {
    /// Returns the number of a new token, for [`Ledger::begin`].
    pub fn issue(&mut self, token: Token) -> usize {
        self.tokens.push(token);
        self.tokens.len() - 1
    }

    /// Records a transfer that is about to be sent, and returns its number.
    pub fn begin(&mut self, at: u64, settles: Vec<(Sighting, Settlement)>, issues: Vec<usize>) -> usize {
        self.transfers.push(Transfer { began: at, settles, issues, verdict: None });
        self.transfers.len() - 1
    }

    /// Records the answer to a transfer. Without one its outcome is unknown.
    pub fn answer(&mut self, at: u64, transfer: usize, verdict: Verdict) {
        if let Some(transfer) = self.transfers.get_mut(transfer) {
            transfer.verdict = Some((verdict, at));
        }
    }

    /// Records a delivery.
    pub fn see(&mut self, sighting: Sighting) {
        self.sightings.push(sighting);
    }

    /// Records that a token is rejected outside of a transaction.
    pub fn reject(&mut self, token: usize) {
        self.rejected.insert(token);
    }

    /// Records what the inventory does with a delivery. A token that it discards counts where it arrives.
    pub fn count(&mut self, Sighting { token, queue, message, .. }: Sighting, settlement: Settlement) {
        self.inventory.insert((token, queue, message), settlement);
        if settlement == Settlement::Discard {
            self.reject(token);
        }
    }

    /// Returns how many messages the inventory found in a queue.
    #[must_use]
    pub fn counted_in(&self, queue: u32) -> usize {
        self.inventory.keys().filter(|(_, of, _)| *of == queue).count()
    }

    /// Whether a transaction is committed that began at this time or later.
    #[must_use]
    pub fn has_commit_since(&self, time: u64) -> bool {
        let mut recent = self.transfers.iter().rev().take_while(|transfer| transfer.began >= time);
        recent.any(|transfer| !transfer.settles.is_empty() && matches!(transfer.verdict, Some((Verdict::Confirmed, _))))
    }

    /// Returns how often each kind of thing happened, so that a workload which misses one shows.
    #[must_use]
    pub fn figures(&self) -> BTreeMap<String, u64> {
        let mut figures = BTreeMap::new();
        let mut add = |name: String, count: usize| figures.insert(name, count as u64);
        for (kind, settles) in [("publishes", false), ("transactions", true)] {
            let outcomes =
                [("confirmed", Some(Verdict::Confirmed)), ("refused", Some(Verdict::Refused)), ("unknown", None)];
            for (outcome, verdict) in outcomes {
                let of_kind = self.transfers.iter().filter(|transfer| transfer.settles.is_empty() != settles);
                let count = of_kind.filter(|transfer| transfer.verdict.map(|(verdict, _)| verdict) == verdict).count();
                add(format!("{kind} {outcome}"), count);
            }
        }
        for reason in [DeathReason::Rejected, DeathReason::Expired, DeathReason::MaxLength, DeathReason::DeliveryLimit]
        {
            let count = self.sightings.iter().filter(|seen| seen.death == Some(reason)).count();
            add(format!("deliveries after {}", reason.as_str()), count);
        }
        let was_delayed = |seen: &&Sighting| self.tokens.get(seen.token).is_some_and(|token| token.due > 0);
        add("deliveries after a delay".to_owned(), self.sightings.iter().filter(was_delayed).count());
        figures
    }

    /// Returns all that is known of a token, for people: a line each.
    #[must_use]
    pub fn story_of(&self, token: usize) -> Vec<String> {
        let mut lines = vec![format!("token {token}: {:?}", self.tokens.get(token))];
        for transfer in &self.transfers {
            if transfer.issues.contains(&token) || transfer.settles.iter().any(|(seen, _)| seen.token == token) {
                lines.push(format!("{transfer:?}"));
            }
        }
        lines.extend(self.sightings.iter().filter(|seen| seen.token == token).map(|seen| format!("{seen:?}")));
        let counted = self.inventory.keys().filter(|(of, ..)| *of == token);
        lines.extend(counted.map(|(_, queue, message)| format!("at the end it is message {message} of queue {queue}")));
        lines
    }
}
