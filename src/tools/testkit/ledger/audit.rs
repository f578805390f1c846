//! Finds the promises that a ledger shows to be broken.

use std::{collections::BTreeSet, fmt};

use ferrymq_core::{DeathReason, Settlement};

use super::{Ledger, Transfer, Verdict};

/// What is wrong with a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Discrepancy {
    /// It was delivered and never published.
    Forged,
    /// Its transfer was refused, and it was delivered.
    Refused,
    /// Its transfer was confirmed, and it is nowhere.
    Lost,
    /// It is nowhere, and its transfer has had an effect.
    Partial,
    /// It arrived twice, was settled twice, or stayed though a transaction settled it.
    Doubled,
    /// It was delivered before it was due, or expired before its time.
    Early,
    /// It was dead-lettered as rejected, and no rejection of it took effect.
    NotRejected,
}

impl fmt::Display for Discrepancy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Forged => "was never published",
            Self::Refused => "was refused, and is there",
            Self::Lost => "was confirmed, and is lost",
            Self::Partial => "is missing, though its transfer has had an effect",
            Self::Doubled => "is there twice",
            Self::Early => "came before its time",
            Self::NotRejected => "was dead-lettered by a rejection that did not take effect",
        })
    }
}

impl Ledger {
    /// Returns the tokens with which something is wrong, once the inventory is complete.
    #[must_use]
    pub fn audit(&self) -> BTreeSet<(usize, Discrepancy)> {
        let mut found = self.audit_sightings();
        let seen: BTreeSet<usize> = self.sightings.iter().map(|seen| seen.token).collect();
        let took_effect = |transfer: &&Transfer| {
            matches!(transfer.verdict, Some((Verdict::Confirmed, _)))
                || transfer.issues.iter().any(|token| seen.contains(token))
        };
        let effective = || self.transfers.iter().filter(took_effect);
        let settled =
            effective().flat_map(|transfer| &transfer.settles).map(|(seen, how)| (seen.token, seen.queue, *how));
        let counted = self.inventory.iter().map(|((token, queue, _), how)| (*token, *queue, *how));
        let (mut left, mut accepted, mut rejected) = (BTreeSet::new(), BTreeSet::new(), self.rejected.clone());
        for (token, queue, how) in settled.chain(counted).filter(|(.., how)| !how.requeues()) {
            let is_accepted_again = how == Settlement::Accept && !accepted.insert(token);
            if !left.insert((token, queue)) || is_accepted_again {
                found.insert((token, Discrepancy::Doubled));
            }
            rejected.extend((how == Settlement::Discard).then_some(token));
        }
        for transfer in effective() {
            for token in &transfer.issues {
                let discrepancy = match transfer.verdict {
                    Some((Verdict::Refused, _)) if seen.contains(token) => Discrepancy::Refused,
                    _ if accepted.contains(token) => continue,
                    Some((Verdict::Confirmed, _)) => Discrepancy::Lost,
                    _ => Discrepancy::Partial,
                };
                found.insert((*token, discrepancy));
            }
        }
        let dead = self.sightings.iter().filter(|seen| seen.death == Some(DeathReason::Rejected));
        found.extend(
            dead.filter(|seen| !rejected.contains(&seen.token)).map(|seen| (seen.token, Discrepancy::NotRejected)),
        );
        found
    }

    /// The same for the inventory of a cluster that is restored from a backup, which was asked for at this time.
    ///
    /// The backup may have anything that came later, also twice or though it was refused (decisions 0055 and 0064). It has every token
    /// that was confirmed earlier, and all tokens of a transaction or none; or in the place of a token, those issued for it.
    #[must_use]
    pub fn audit_backup(&self, began: u64) -> BTreeSet<(usize, Discrepancy)> {
        let mut found = self.audit_sightings();
        let counted = self.inventory.iter().filter(|(_, how)| **how == Settlement::Accept);
        let counted: BTreeSet<usize> = counted.map(|((token, ..), _)| *token).collect();
        let mut covered = counted.clone();
        // A token is settled by a later transfer than the one that issued it.
        for transfer in self.transfers.iter().rev() {
            let verdict = transfer.verdict.filter(|(_, at)| *at < began).map(|(verdict, _)| verdict);
            let present = transfer.issues.iter().find(|token| counted.contains(token));
            let accepted =
                transfer.settles.iter().filter(|(_, how)| *how == Settlement::Accept).map(|(seen, _)| seen.token);
            match (transfer.issues.iter().find(|token| !covered.contains(token)), verdict) {
                (_, Some(Verdict::Refused)) => found.extend(present.map(|token| (*token, Discrepancy::Refused))),
                (Some(missing), Some(Verdict::Confirmed)) => found.extend([(*missing, Discrepancy::Lost)]),
                (Some(missing), None) => found.extend(present.map(|_| (*missing, Discrepancy::Partial))),
                (None, _) => covered.extend(accepted.clone()),
            }
            if verdict == Some(Verdict::Confirmed) {
                found.extend(
                    accepted.filter(|token| counted.contains(token)).map(|token| (token, Discrepancy::Doubled)),
                );
            }
        }
        found
    }

    fn audit_sightings(&self) -> BTreeSet<(usize, Discrepancy)> {
        let wrong = self.sightings.iter().filter_map(|seen| {
            let Some(token) = self.tokens.get(seen.token) else { return Some((seen.token, Discrepancy::Forged)) };
            let expired_early =
                seen.death == Some(DeathReason::Expired) && token.expiry.is_none_or(|expiry| seen.at < expiry);
            (seen.at < token.due || expired_early).then_some((seen.token, Discrepancy::Early))
        });
        wrong.collect()
    }
}
