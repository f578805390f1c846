//! A catalogue to restore that is too large for one command arrives in parts, before the cluster is formed from it.

use serde::{Deserialize, Serialize};

use super::{
    Catalogue,
    apply::denied,
    command::{Answer, Denied},
    restoration::RestoredFormation,
};

/// The maximum total size of the parts: a snapshot contains them, and earlier builds cannot read a snapshot above 1
/// GiB.
const MOST_BYTES: usize = 1023 << 20;

/// The parts of another cluster's catalogue received so far.
#[derive(Serialize, Deserialize)]
pub(crate) struct Parts {
    /// The digest of the whole catalogue. The next node to form the cluster may have found a different catalogue, whose
    /// parts must not be mixed with these.
    digest: String,
    bytes: Vec<u8>,
}

impl Catalogue {
    /// Returns how many bytes were received of the catalogue with `digest`.
    pub fn bytes_of_parts(&self, digest: &str) -> usize {
        self.parts.as_ref().filter(|parts| parts.digest == digest).map_or(0, |parts| parts.bytes.len())
    }

    /// Appends the new bytes of a part. The first part of a different catalogue replaces everything received so far.
    pub(crate) fn take_part(&mut self, digest: String, at: u64, bytes: &[u8]) -> Answer {
        if self.is_formed() {
            return Answer::Done;
        }
        let has = self.bytes_of_parts(&digest);
        let Some(known) = usize::try_from(at).ok().and_then(|at| has.checked_sub(at)) else {
            return incomplete();
        };
        let new = bytes.get(known..).unwrap_or_default();
        if has + new.len() > MOST_BYTES {
            let reason = format!("the catalogue to restore has more than {MOST_BYTES} bytes");
            return denied(Denied::Not { reason });
        }
        match &mut self.parts {
            Some(parts) if parts.digest == digest => parts.bytes.extend_from_slice(new),
            parts => *parts = Some(Parts { digest, bytes: new.to_vec() }),
        }
        Answer::Done
    }

    /// Forms the cluster from another cluster's catalogue, if all of its parts have arrived.
    pub(crate) fn form_of_parts(&mut self, digest: &str, length: u64, formation: RestoredFormation) -> Answer {
        if self.is_formed() {
            return Answer::Done;
        }
        match self.parts.take_if(|parts| parts.digest == digest && parts.bytes.len() as u64 == length) {
            Some(parts) => self.form_restored(RestoredFormation { saved: parts.bytes, ..formation }),
            None => incomplete(),
        }
    }
}

fn incomplete() -> Answer {
    denied(Denied::Not { reason: "parts of the catalogue to restore are missing; they are written again".into() })
}
