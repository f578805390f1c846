//! Bindings whose key is a pattern.
//!
//! Patterns form a tree, and matching follows all nodes that a key leads to at once. So the cost of a message is
//! bounded by the words of its key times the nodes that they reach, whatever patterns are bound.
//!
//! The tree is copy-on-write: a [`Match`](super::Match) keeps the version that it started with, and a concurrent
//! binding change copies the nodes on the path to its pattern. So neither waits for the other.

use std::{
    collections::{BTreeMap, HashSet},
    hash::{BuildHasherDefault, Hasher},
    sync::Arc,
};

use ferrymq_core::MAX_NAME_BYTES;

use super::take_one;

/// The maximum number of words into which a key or pattern is split; the remainder counts as one word. No client can
/// send a key with more: it is a short string of 255 bytes, each of which may be a dot.
const MAX_WORDS: usize = MAX_NAME_BYTES + 1;

/// A binding key of a topic exchange that holds `*` (one word) or `#` (any number of words).
#[derive(Debug)]
pub(super) struct TopicPattern {
    pub(super) words: Vec<String>,
}

impl TopicPattern {
    /// Parses `key` as a pattern. Returns `None` if it has no wildcard.
    pub(super) fn of(key: &str) -> Option<Self> {
        let mut words: Vec<String> = key.splitn(MAX_WORDS, '.').map(str::to_owned).collect();
        if !words.iter().any(|word| word == "*" || word == "#") {
            return None;
        }
        // `#.#` is `#`: keeping one bounds the work of matching.
        words.dedup_by(|next, word| next == "#" && word == "#");
        Some(Self { words })
    }
}

/// A tree of patterns, with one word per level.
#[derive(Debug, Clone)]
pub(super) struct PatternNode<Q> {
    /// The child for each literal word.
    pub(super) next: BTreeMap<Box<str>, Arc<PatternNode<Q>>>,
    /// The child for `*`.
    star: Option<Arc<PatternNode<Q>>>,
    /// The child for `#`.
    hash: Option<Arc<PatternNode<Q>>>,
    /// The queues whose patterns end at this node, each with its number of such patterns: `a.#.#` ends at the same node
    /// as `a.#`.
    queues: BTreeMap<Q, u32>,
    /// In a node after a `#`: counts the patterns that continue, keyed by their number of remaining words, or by 0 if
    /// another `#` follows.
    ends: BTreeMap<usize, u32>,
}

impl<Q> Default for PatternNode<Q> {
    fn default() -> Self {
        Self { next: BTreeMap::new(), star: None, hash: None, queues: BTreeMap::new(), ends: BTreeMap::new() }
    }
}

impl<Q: Clone + Ord> PatternNode<Q> {
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.next.is_empty() && self.star.is_none() && self.hash.is_none()
    }

    /// Adds the queues whose patterns match `key`, and removes duplicates. Returns false if that needs more than about
    /// `places` node visits.
    pub(super) fn route_within(&self, places: usize, key: &str, queues: &mut Vec<Q>) -> bool {
        if self.is_empty() {
            return true;
        }
        if !Walk::route(self, places, key, queues) {
            return false;
        }
        queues.sort_unstable();
        queues.dedup();
        true
    }

    pub(super) fn insert(&mut self, words: &[String], queue: Q) {
        let Some((word, rest)) = words.split_first() else {
            *self.queues.entry(queue).or_default() += 1;
            return;
        };
        let next = match word.as_str() {
            "*" => self.star.get_or_insert_default(),
            "#" => {
                let hash = self.hash.get_or_insert_default();
                if !rest.is_empty() {
                    *Arc::make_mut(hash).ends.entry(words_at_end(rest)).or_default() += 1;
                }
                hash
            }
            _ => self.next.entry(word.as_str().into()).or_default(),
        };
        Arc::make_mut(next).insert(rest, queue);
    }

    /// Removes a pattern, which must be there.
    pub(super) fn remove(&mut self, words: &[String], queue: &Q) {
        let Some((word, rest)) = words.split_first() else { return take_one(&mut self.queues, queue) };
        let remove_from = |place: &mut Option<Arc<Self>>| {
            if let Some(next) = place {
                Arc::make_mut(next).remove(rest, queue);
                if next.is_empty() {
                    *place = None;
                }
            }
        };
        match word.as_str() {
            "*" => remove_from(&mut self.star),
            "#" => {
                if let Some(hash) = self.hash.as_mut().filter(|_| !rest.is_empty()) {
                    take_one(&mut Arc::make_mut(hash).ends, &words_at_end(rest));
                }
                remove_from(&mut self.hash);
            }
            _ => {
                if let Some(next) = self.next.get_mut(word.as_str()) {
                    Arc::make_mut(next).remove(rest, queue);
                    if next.is_empty() {
                        self.next.remove(word.as_str());
                    }
                }
            }
        }
    }
}

/// Returns the number of words in `rest`, or 0 if one of them is `#`.
fn words_at_end(rest: &[String]) -> usize {
    if rest.iter().any(|word| word == "#") { 0 } else { rest.len() }
}

/// Walks the tree word by word, tracking all nodes that the words so far lead to. A word leads to each node at most
/// twice.
struct Walk<'a, Q> {
    words: Vec<&'a str>,
    /// The nodes that the last word led to, each with the number of the last `#` before it, if any.
    places: Vec<(&'a PatternNode<Q>, Option<usize>)>,
    /// For each `#` reached, by its number: how many patterns have not reached their next `#` yet.
    searching: Vec<u32>,
    /// Nodes after a `#` that may continue at any word, because another `#` follows. They stay active while a pattern
    /// has not reached that `#`. Reaching a `#` again later finds nothing new.
    staying: Vec<(&'a PatternNode<Q>, usize)>,
    /// Nodes after a pattern's last `#`, by the index of the word at which the pattern's suffix must start.
    ending: BTreeMap<usize, Vec<(&'a PatternNode<Q>, usize)>>,
    /// Visited nodes after a `#` that can be reached more than once, because another `#` precedes it.
    reached: HashSet<*const PatternNode<Q>, BuildHasherDefault<AddressHasher>>,
}

impl<'a, Q: Clone + Ord> Walk<'a, Q> {
    /// Adds the queues that match `key`, possibly with duplicates. Returns whether it reached the end of the key within
    /// `most` node visits.
    fn route(patterns: &'a PatternNode<Q>, most: usize, key: &'a str, queues: &mut Vec<Q>) -> bool {
        // The empty key has no words, not one that is empty.
        let words = key.splitn(MAX_WORDS, '.').filter(|_| !key.is_empty()).collect();
        let (staying, ending, reached) = (Vec::new(), BTreeMap::new(), HashSet::default());
        let mut walk = Self { words, places: Vec::new(), searching: Vec::new(), staying, ending, reached };
        walk.enter(patterns, 0, None, queues);
        let (mut before, mut steps) = (Vec::new(), 0);
        for at in 0..walk.words.len() {
            std::mem::swap(&mut before, &mut walk.places);
            walk.staying.retain(|(_, number)| walk.searching.get(*number) != Some(&0));
            // Nodes that this word adds only start matching at the next word.
            let stayed = walk.staying.len();
            let ending = walk.ending.remove(&at).unwrap_or_default();
            steps += before.len() + ending.len() + stayed;
            if steps > most {
                return false;
            }
            for (place, behind_hash) in before.drain(..) {
                walk.step(place, at, behind_hash, queues);
            }
            for (place, number) in ending {
                walk.step(place, at, Some(number), queues);
            }
            for place in 0..stayed {
                if let Some((place, number)) = walk.staying.get(place).copied() {
                    walk.step(place, at, Some(number), queues);
                }
            }
        }
        walk.places.iter().for_each(|(place, _)| queues.extend(place.queues.keys().cloned()));
        true
    }

    /// Follows the children of `place` that match the word at index `at`.
    fn step(&mut self, place: &'a PatternNode<Q>, at: usize, behind_hash: Option<usize>, queues: &mut Vec<Q>) {
        let next = self.words.get(at).and_then(|word| place.next.get(*word)).map(|next| &**next);
        for next in [next, place.star.as_deref()].into_iter().flatten() {
            self.enter(next, at + 1, behind_hash, queues);
        }
    }

    /// Enters `place` with `taken` words consumed, and also its `#` child, without consuming a word.
    fn enter(&mut self, place: &'a PatternNode<Q>, taken: usize, behind_hash: Option<usize>, queues: &mut Vec<Q>) {
        self.places.push((place, behind_hash));
        let Some(hash) = place.hash.as_deref() else { return };
        if let Some(searching) = behind_hash.and_then(|number| self.searching.get_mut(number)) {
            if !self.reached.insert(hash) {
                return;
            }
            *searching = searching.saturating_sub(hash.queues.values().chain(hash.ends.values()).sum());
        }
        // These get the message whatever words follow.
        queues.extend(hash.queues.keys().cloned());
        if hash.ends.is_empty() {
            return;
        }
        let number = self.searching.len();
        self.searching.push(hash.ends.get(&0).copied().unwrap_or(0));
        for words in hash.ends.keys() {
            if *words == 0 {
                self.staying.push((hash, number));
            } else if let Some(begins) = self.words.len().checked_sub(*words).filter(|begins| *begins >= taken) {
                self.ending.entry(begins).or_default().push((hash, number));
            }
        }
    }
}

/// Multiplication spreads addresses well enough, and no attacker can choose them.
#[derive(Default)]
struct AddressHasher(u64);

impl Hasher for AddressHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_usize(usize::from(*byte)));
    }

    fn write_usize(&mut self, address: usize) {
        self.0 = (self.0 ^ address as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32);
    }
}
