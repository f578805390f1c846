//! Decides what to generate, based on the existing certificates and the time. Pure.

use std::time::{Duration, SystemTime};

use ferrymq_tls::{BACKDATED, Certificate, certificates};

use super::{There, Wanted, there::Leaf};

/// How long files take to reach every broker, with a margin. Kubernetes propagates a changed Secret to its pods within
/// about a minute and a half.
pub(crate) const GRACE: Duration = Duration::from_secs(300);

/// Which parts of a CA and certificate pair to generate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Decision {
    pub(crate) authority: Next,
    pub(crate) certificate: Next,
    /// Authorities that are trusted besides the one that signs, in the order in which they were found.
    pub(crate) also_trusted: Vec<Certificate>,
    /// When the next renewal is due, if nobody interferes. `None` if it is due now.
    pub(crate) renewal: Option<SystemTime>,
}

/// What happens to the CA or to the certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Next {
    /// It stays.
    Keep,
    /// Generate it, for the first time or after it was lost.
    Make,
    /// Renew it. Holds the reason as a sentence fragment.
    Renew(&'static str),
}

impl Decision {
    /// Whether anything is generated.
    pub(crate) fn makes(&self) -> bool {
        self.authority != Next::Keep || self.certificate != Next::Keep
    }
}

pub(crate) fn decide(there: &There, wanted: &Wanted, now: SystemTime) -> Decision {
    let current = there.authority.as_ref().map(|authority| &authority.certificate);
    let authority = match current {
        None => Next::Make,
        Some(current) if current.renewal() <= now => Next::Renew("two thirds of its life are over"),
        Some(current) if is_early(current, there.authority_written, now) => Next::Renew(EARLY),
        Some(_) => Next::Keep,
    };
    // The CA that signs from now on, if it already exists.
    let signs = current.filter(|_| authority == Next::Keep);
    let others = others(there, signs, now);
    let certificate = certificate(there, wanted, signs, &others, now);
    let leaf = there.certificate.as_ref().map(|leaf| &leaf.said).filter(|_| certificate == Next::Keep);
    let settled = signs.zip(leaf).is_some_and(|(signs, leaf)| leaf.is_from(signs) && made(leaf) + GRACE <= now);
    let renewal = signs.zip(leaf).map(|(signs, leaf)| {
        let hands_over = made(signs) + GRACE;
        let leaf = if leaf.is_from(signs) { leaf.renewal() } else { hands_over };
        leaf.min(signs.renewal())
    });
    Decision { authority, certificate, also_trusted: if settled { Vec::new() } else { others }, renewal }
}

fn certificate(
    there: &There,
    wanted: &Wanted,
    signs: Option<&Certificate>,
    others: &[Certificate],
    now: SystemTime,
) -> Next {
    let Some(Leaf { said: leaf, written, .. }) = &there.certificate else { return Next::Make };
    if leaf.not_after <= now {
        return Next::Renew("it has expired");
    }
    if is_early(leaf, *written, now) {
        return Next::Renew(EARLY);
    }
    let signed = signs.filter(|signs| leaf.is_from(signs));
    if signed.is_none() {
        // Nobody would accept the certificate.
        if !others.iter().any(|other| leaf.is_from(other)) {
            return Next::Renew("its authority is gone");
        }
        // First every broker must trust the new authority.
        if signs.is_none_or(|signs| now < made(signs) + GRACE) {
            return Next::Keep;
        }
        return Next::Renew("there is a new authority");
    }
    if leaf.names != wanted.names {
        return Next::Renew("it is to be for other names");
    }
    if leaf.renewal() <= now {
        return Next::Renew("two thirds of its life are over");
    }
    Next::Keep
}

/// The reason for renewing a certificate that [`is_early`].
const EARLY: &str = "it is not good yet, as it was made by a clock that was ahead";

/// Whether a certificate is not valid yet, so that nobody accepts it. If it was valid when written, by the API server's
/// clock, it is fine: then this machine's clock is behind, and a certificate generated now would already be expired.
fn is_early(certificate: &Certificate, written: Option<SystemTime>, now: SystemTime) -> bool {
    now < certificate.not_before && written.is_none_or(|written| written < certificate.not_before)
}

/// Returns the previously trusted CAs that are still valid, except the signing one.
fn others(there: &There, signs: Option<&Certificate>, now: SystemTime) -> Vec<Certificate> {
    let before = there.authority.iter().map(|authority| authority.certificate.clone());
    let all = before.chain(certificates(&there.trusted).into_iter().map(|(certificate, _)| certificate));
    let mut others: Vec<Certificate> = Vec::new();
    for other in all.filter(|other| other.is_authority && other.not_after > now) {
        if signs != Some(&other) && !others.contains(&other) {
            others.push(other);
        }
    }
    others
}

/// When a certificate was made.
fn made(certificate: &Certificate) -> SystemTime {
    certificate.not_before + BACKDATED
}
