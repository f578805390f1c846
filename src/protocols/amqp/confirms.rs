//! Tracks a channel's publisher confirms, and sends them in as few frames as possible.

use std::collections::BTreeMap;

use ferrymq_core::Confirmation;

/// The capacity that `news` retains. A connection can reach its in-flight limit on each of its channels in turn.
const ROOM: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Waiting,
    Decided(Confirmation),
}

/// A confirm to send: `basic.ack` or `basic.nack`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Word {
    pub(crate) confirmation: Confirmation,
    pub(crate) delivery_tag: u64,
    pub(crate) multiple: bool,
}

/// A channel's publishes whose confirms have not been sent yet.
#[derive(Debug)]
pub(crate) struct Confirms {
    /// The number of sequence numbers assigned.
    count: u64,
    /// Keyed by sequence number. A publish may wait for as long as its shard has no leader, while any number of others
    /// overtake it.
    states: BTreeMap<u64, State>,
    /// The publishes decided since confirms were last sent.
    news: Vec<u64>,
}

impl Confirms {
    pub(crate) fn new() -> Self {
        Self { count: 0, states: BTreeMap::new(), news: Vec::new() }
    }

    /// Assigns the next sequence number to a publish.
    pub(crate) fn next(&mut self) -> u64 {
        self.count += 1;
        self.states.insert(self.count, State::Waiting);
        self.count
    }

    /// Returns the number of sequence numbers assigned.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Returns the number of confirms that have not been sent yet.
    pub(crate) fn waiting(&self) -> usize {
        self.states.len()
    }

    /// Whether any confirm has not been sent yet.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.states.is_empty()
    }

    /// Records the outcome of a publish. Ignores a `number` that is already decided or was never assigned.
    pub(crate) fn decide(&mut self, number: u64, confirmation: Confirmation) {
        if let Some(state @ State::Waiting) = self.states.get_mut(&number) {
            *state = State::Decided(confirmation);
            self.news.push(number);
        }
    }

    /// Emits all new confirms: one per run of equal outcomes up to the oldest undecided publish, and the rest
    /// individually.
    pub(crate) fn tell(&mut self, mut say: impl FnMut(Word)) {
        let mut run: Option<Word> = None;
        while let Some(oldest) = self.states.first_entry() {
            let State::Decided(confirmation) = *oldest.get() else { break };
            let (number, _) = oldest.remove_entry();
            match &mut run {
                // A run never spans a confirm that was already sent. Some libraries buffer an out-of-order confirm
                // until its turn, and let a later `multiple` confirm override it: Go's would report a rejected message
                // as stored.
                Some(word) if word.confirmation == confirmation && word.delivery_tag + 1 == number => {
                    word.delivery_tag = number;
                    word.multiple = true;
                }
                run => {
                    if let Some(ended) = run.replace(Word { confirmation, delivery_tag: number, multiple: false }) {
                        say(ended);
                    }
                }
            }
        }
        if let Some(word) = run {
            say(word);
        }
        for number in self.news.drain(..) {
            if let Some(State::Decided(confirmation)) = self.states.remove(&number) {
                say(Word { confirmation, delivery_tag: number, multiple: false });
            }
        }
        self.news.shrink_to(ROOM);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Confirmation::{Rejected, Stored};

    fn told(confirms: &mut Confirms) -> Vec<(Confirmation, u64, bool)> {
        let mut words = Vec::new();
        confirms.tell(|word| words.push((word.confirmation, word.delivery_tag, word.multiple)));
        words
    }

    fn confirms(count: u64) -> Confirms {
        let mut confirms = Confirms::new();
        for number in 1..=count {
            assert_eq!(confirms.next(), number);
        }
        confirms
    }

    #[test]
    fn what_is_stored_without_a_gap_is_told_in_one_word() {
        let mut confirms = confirms(5);
        for number in [3, 1, 4, 2] {
            confirms.decide(number, Stored);
        }
        assert_eq!(told(&mut confirms), [(Stored, 4, true)]);
        confirms.decide(5, Stored);
        assert_eq!(told(&mut confirms), [(Stored, 5, false)]);
        assert_eq!(told(&mut confirms), []);
    }

    #[test]
    fn what_overtook_others_is_told_singly_and_once() {
        let mut confirms = confirms(4);
        confirms.decide(3, Stored);
        assert_eq!(told(&mut confirms), [(Stored, 3, false)]);
        confirms.decide(1, Stored);
        confirms.decide(2, Stored);
        assert_eq!(told(&mut confirms), [(Stored, 2, true)]);
        confirms.decide(4, Stored);
        assert_eq!(told(&mut confirms), [(Stored, 4, false)]);
    }

    #[test]
    fn no_word_spans_one_that_was_told_before() {
        let mut confirms = confirms(4);
        confirms.decide(2, Rejected);
        assert_eq!(told(&mut confirms), [(Rejected, 2, false)]);
        for number in [1, 3, 4] {
            confirms.decide(number, Stored);
        }
        assert_eq!(told(&mut confirms), [(Stored, 1, false), (Stored, 4, true)]);
    }

    #[test]
    fn no_room_is_kept_for_publishes_that_waited_once() {
        let mut confirms = confirms(50_001);
        for number in 1..=50_000 {
            confirms.decide(number, Stored);
        }
        assert_eq!(told(&mut confirms), [(Stored, 50_000, true)]);
        assert!(confirms.news.capacity() < 200);
        confirms.decide(50_001, Stored);
        assert_eq!(told(&mut confirms), [(Stored, 50_001, false)]);
    }

    #[test]
    fn nothing_is_kept_of_what_was_told_behind_one_that_waits() {
        let mut confirms = confirms(1);
        for _ in 0..1000 {
            let number = confirms.next();
            confirms.decide(number, Stored);
            assert_eq!(told(&mut confirms), [(Stored, number, false)]);
        }
        assert_eq!(confirms.states.len(), 1);
        confirms.decide(1, Stored);
        assert_eq!(told(&mut confirms), [(Stored, 1, false)]);
        assert!(!confirms.is_waiting());
        assert_eq!(confirms.next(), 1002);
    }

    #[test]
    fn a_rejected_one_parts_the_runs() {
        let mut confirms = confirms(6);
        for number in [1, 2, 4, 5] {
            confirms.decide(number, Stored);
        }
        confirms.decide(3, Rejected);
        assert_eq!(told(&mut confirms), [(Stored, 2, true), (Rejected, 3, false), (Stored, 5, true)]);
    }

    #[test]
    fn a_number_that_was_never_given_or_is_decided_changes_nothing() {
        let mut confirms = confirms(1);
        confirms.decide(0, Stored);
        confirms.decide(2, Stored);
        confirms.decide(1, Rejected);
        confirms.decide(1, Stored);
        assert_eq!(told(&mut confirms), [(Rejected, 1, false)]);
    }
}
