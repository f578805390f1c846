//! Which publishes of a channel are confirmed, and how to tell its client in the fewest words.

use std::collections::BTreeMap;

use ferrymq_core::Confirmation;

/// News that room is kept for. What a connection may have under way, it can have on each of its channels in turn.
const ROOM: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Waiting,
    Decided(Confirmation),
}

/// What to tell the client: `basic.ack` or `basic.nack`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Word {
    pub(crate) confirmation: Confirmation,
    pub(crate) delivery_tag: u64,
    pub(crate) multiple: bool,
}

/// The publishes of a channel that are not told about yet.
#[derive(Debug)]
pub(crate) struct Confirms {
    /// How many were numbered.
    count: u64,
    /// By number. One may wait for as long as its shard has no leader, while any number of others overtake it.
    states: BTreeMap<u64, State>,
    /// Decided since the client was last told.
    news: Vec<u64>,
}

impl Confirms {
    pub(crate) fn new() -> Self {
        Self { count: 0, states: BTreeMap::new(), news: Vec::new() }
    }

    /// Numbers a publish.
    pub(crate) fn next(&mut self) -> u64 {
        self.count += 1;
        self.states.insert(self.count, State::Waiting);
        self.count
    }

    /// How many were numbered.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Whether some were not told about yet.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.states.is_empty()
    }

    /// A publish is decided. What is decided already, or was never numbered, is passed over.
    pub(crate) fn decide(&mut self, number: u64, confirmation: Confirmation) {
        if let Some(state @ State::Waiting) = self.states.get_mut(&number) {
            *state = State::Decided(confirmation);
            self.news.push(number);
        }
    }

    /// Tells all that is new: what is decided up to the oldest that waits in one word each run, the others singly.
    pub(crate) fn tell(&mut self, mut say: impl FnMut(Word)) {
        let mut run: Option<Word> = None;
        while let Some(oldest) = self.states.first_entry() {
            let State::Decided(confirmation) = *oldest.get() else { break };
            let (number, _) = oldest.remove_entry();
            match &mut run {
                // No run spans one that was told. Some libraries keep what overtook others until it is its turn, and let a later
                // word that spans it count for it: Go's would take a rejected message for stored.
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
