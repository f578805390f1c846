//! Recognizes deliveries from RabbitMQ that an interrupted import has already put into FerryMQ.
//!
//! They are recognized by digest, at any position in the queue, because a quorum queue puts requeued messages after
//! those requeued earlier. A message only counts as imported if that is certain: when messages cannot be told apart, a
//! duplicate is preferred.

use serde::{Deserialize, Serialize};

use super::digest::Digest;

/// Messages that are in FerryMQ and that RabbitMQ will redeliver: a few slices at most.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Known(Vec<Digest>);

impl Known {
    /// Adds messages that FerryMQ stored but whose confirms never arrived. None of them was acknowledged.
    pub(super) fn add_stored(&mut self, digests: impl IntoIterator<Item = Digest>) {
        self.0.extend(digests);
    }

    /// Adds messages whose joint acknowledgement RabbitMQ may or may not have processed. Decides by comparing its count
    /// `now` with `unless_taken`, the count if it has not. Returns how many may be duplicated because that is
    /// inconclusive.
    pub(super) fn add_confirmed(&mut self, digests: Vec<Digest>, now: u64, unless_taken: u64) -> usize {
        if now == unless_taken {
            self.0.extend(digests);
            return 0;
        }
        if unless_taken.checked_sub(now) == u64::try_from(digests.len()).ok() {
            return 0;
        }
        // Other messages came or went, so the count proves nothing. Nor does a digest, which another message may share.
        // All may be duplicated, however low `now` is: RabbitMQ does not count messages that it has yet to requeue from
        // a lost connection.
        digests.len()
    }

    /// Returns how many redeliveries are still expected.
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether the message is a known one, and stops expecting it. A message that is not `redelivered` never
    /// matches.
    pub(super) fn take(&mut self, digest: &Digest, redelivered: bool) -> bool {
        let found = if redelivered { self.0.iter().position(|known| known == digest) } else { None };
        found.map(|at| self.0.remove(at)).is_some()
    }

    /// Clears the list when there are no more messages, because a later message may have the same digest. Returns how
    /// many never arrived and may be duplicated: another client received them and may requeue them.
    #[must_use]
    pub(super) fn forget(&mut self) -> usize {
        std::mem::take(&mut self.0).len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digests(names: &str) -> Vec<Digest> {
        names.bytes().map(|name| Digest::of(&[&[name]])).collect()
    }

    /// What is left to be published of what RabbitMQ hands out; capital letters were handed out before.
    fn published(known: &mut Known, handed_out: &str) -> String {
        let is_new = |name: &char| {
            let digest = Digest::of(&[name.to_ascii_lowercase().to_string().as_bytes()]);
            !known.take(&digest, name.is_ascii_uppercase())
        };
        handed_out.chars().filter(is_new).collect()
    }

    fn after_storing(stored: &str, handed_out: &str) -> String {
        let mut known = Known::default();
        known.add_stored(digests(stored));
        published(&mut known, handed_out)
    }

    fn after_confirming(confirmed: &str, now: u64, unless_taken: u64, handed_out: &str) -> (usize, String) {
        let mut known = Known::default();
        let doubled = known.add_confirmed(digests(confirmed), now, unless_taken);
        (doubled, published(&mut known, handed_out))
    }

    #[test]
    fn what_was_stored_without_a_confirm_is_not_published_again_wherever_it_comes() {
        assert_eq!(after_storing("abc", "ABCDef"), "Def");
        assert_eq!(after_storing("abc", "DefABC"), "Def");
        assert_eq!(after_storing("aa", "AAAa"), "Aa");
    }

    #[test]
    fn what_was_confirmed_and_not_acknowledged_is_not_published_again() {
        assert_eq!(after_confirming("abc", 6, 6, "ABCdef"), (0, "def".to_owned()));
        assert_eq!(after_confirming("aab", 4, 4, "AABa"), (0, "a".to_owned()));
    }

    #[test]
    fn where_others_came_or_went_all_is_published_and_the_doubt_is_counted() {
        // Acknowledged, and four came: this is another one, which a consumer gave back.
        assert_eq!(after_confirming("abc", 7, 6, "Aefghij"), (3, "Aefghij".to_owned()));
        // Not acknowledged, and some expired.
        assert_eq!(after_confirming("abc", 5, 6, "BCdef"), (3, "BCdef".to_owned()));
    }

    #[test]
    fn a_window_that_may_still_come_back_is_counted_however_few_are_ready() {
        // Not acknowledged, and a program took some of the others, or all.
        assert_eq!(after_confirming("abc", 2, 6, "efABC"), (3, "efABC".to_owned()));
        assert_eq!(after_confirming("abc", 0, 6, "ABC"), (3, "ABC".to_owned()));
        // The last one of a queue that nobody else has changed.
        assert_eq!(after_confirming("abc", 0, 3, ""), (0, String::new()));
    }

    #[test]
    fn a_message_that_only_looks_like_one_that_is_there_is_published() {
        // Acknowledged: too few are left.
        assert_eq!(after_confirming("a", 1, 2, "A"), (0, "A".to_owned()));
        // It came later.
        assert_eq!(after_confirming("a", 1, 1, "a"), (0, "a".to_owned()));
        // Acknowledged or not, and all the same.
        assert_eq!(after_confirming("aa", 5, 4, "AAAAA"), (2, "AAAAA".to_owned()));
    }
}
