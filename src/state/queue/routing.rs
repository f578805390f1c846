//! From routing keys to queues.
//!
//! Patterns are matched by walking a tree of them, to all places at once that a key leads to. So what a message costs is
//! bounded by the words of its key times the places that they lead to, whatever patterns somebody binds.
//!
//! The tree is copied on write: a [`Match`] keeps the one that it began with, and a binding that changes meanwhile copies the
//! places on the way to its pattern. So neither waits for the other.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    hash::{BuildHasherDefault, Hasher},
    sync::Arc,
};

use ferrymq_core::{ExchangeKind, MAX_NAME_BYTES};

/// The most words of a key or pattern that are told apart; what comes after counts as one word. No key that a client can
/// send has more: it is a short string, and of its 255 bytes each may be a dot.
const MAX_WORDS: usize = MAX_NAME_BYTES + 1;

/// The bindings of one exchange. `Q` is what stands for a queue.
#[derive(Debug)]
pub struct Exchange<Q> {
    kind: ExchangeKind,
    /// All of them, as they were made: queues by key.
    bindings: BTreeMap<String, BTreeSet<Q>>,
    exact: HashMap<String, BTreeSet<Q>>,
    /// Only a topic exchange has any.
    patterns: Arc<PatternNode<Q>>,
    everyone: BTreeMap<Q, u32>,
}

impl<Q: Copy + Ord> Exchange<Q> {
    /// An exchange without bindings.
    #[must_use]
    pub fn new(kind: ExchangeKind) -> Self {
        Self {
            kind,
            bindings: BTreeMap::new(),
            exact: HashMap::new(),
            patterns: Arc::default(),
            everyone: BTreeMap::new(),
        }
    }

    /// Binds a queue; gives whether that is new.
    pub fn bind(&mut self, key: &str, queue: Q) -> bool {
        if !self.bindings.entry(key.to_owned()).or_default().insert(queue) {
            return false;
        }
        *self.everyone.entry(queue).or_default() += 1;
        match TopicPattern::of(key) {
            Some(pattern) if self.kind == ExchangeKind::Topic => {
                Arc::make_mut(&mut self.patterns).insert(&pattern.words, queue);
            }
            _ => {
                self.exact.entry(key.to_owned()).or_default().insert(queue);
            }
        }
        true
    }

    /// Removes a binding; gives whether it was there.
    pub fn unbind(&mut self, key: &str, queue: Q) -> bool {
        let Some(queues) = self.bindings.get_mut(key) else { return false };
        if !queues.remove(&queue) {
            return false;
        }
        if queues.is_empty() {
            self.bindings.remove(key);
        }
        if let Some(count) = self.everyone.get_mut(&queue) {
            *count -= 1;
            if *count == 0 {
                self.everyone.remove(&queue);
            }
        }
        match TopicPattern::of(key) {
            Some(pattern) if self.kind == ExchangeKind::Topic => {
                Arc::make_mut(&mut self.patterns).remove(&pattern.words, queue);
            }
            _ => {
                if let Some(queues) = self.exact.get_mut(key) {
                    queues.remove(&queue);
                    if queues.is_empty() {
                        self.exact.remove(key);
                    }
                }
            }
        }
        true
    }

    /// Puts the queues that a message with this key goes to, each once.
    pub fn route(&self, key: &str, queues: &mut Vec<Q>) {
        self.route_within(usize::MAX, key, queues);
    }

    /// The same, but it gives up where the key leads to more than about so many places among the patterns. Returns whether all
    /// queues were found.
    pub fn route_within(&self, places: usize, key: &str, queues: &mut Vec<Q>) -> bool {
        self.route_without_patterns(key, queues);
        self.patterns.route_within(places, key, queues)
    }

    /// Begins to find the queues that a message with this key goes to. All that can take long is left to [`Match::finish`].
    #[must_use]
    pub fn begin_match<'a>(&self, key: &'a str) -> Match<'a, Q> {
        let mut queues = Vec::new();
        self.route_without_patterns(key, &mut queues);
        Match { key, queues, patterns: Arc::clone(&self.patterns) }
    }

    fn route_without_patterns(&self, key: &str, queues: &mut Vec<Q>) {
        match self.kind {
            ExchangeKind::Fanout | ExchangeKind::Headers => queues.extend(self.everyone.keys()),
            ExchangeKind::Direct | ExchangeKind::Topic => queues.extend(self.exact.get(key).into_iter().flatten()),
        }
    }

    /// How many queues are bound by just this key or pattern.
    #[must_use]
    pub fn queues_bound_by(&self, key: &str) -> usize {
        self.bindings.get(key).map_or(0, BTreeSet::len)
    }

    /// Whether it has no bindings.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.bindings.is_empty()
    }
}

/// A key that is being matched with the bindings that its exchange had when that began. The exchange may change meanwhile.
#[derive(Debug)]
pub struct Match<'a, Q> {
    key: &'a str,
    /// Those that were found so far.
    queues: Vec<Q>,
    patterns: Arc<PatternNode<Q>>,
}

impl<Q: Copy + Ord> Match<'_, Q> {
    /// The queues that the message goes to, each once.
    #[must_use]
    pub fn finish(self) -> Vec<Q> {
        let Self { key, mut queues, patterns } = self;
        patterns.route_within(usize::MAX, key, &mut queues);
        queues
    }
}

/// A binding key of a topic exchange that holds `*` (one word) or `#` (any number of words).
#[derive(Debug)]
struct TopicPattern {
    words: Vec<String>,
}

impl TopicPattern {
    /// The pattern, where the key is one and not just words.
    fn of(key: &str) -> Option<Self> {
        let mut words: Vec<String> = key.splitn(MAX_WORDS, '.').map(str::to_owned).collect();
        if !words.iter().any(|word| word == "*" || word == "#") {
            return None;
        }
        // `#.#` is `#`: keeping one bounds the work of matching.
        words.dedup_by(|next, word| next == "#" && word == "#");
        Some(Self { words })
    }
}

/// Patterns as a tree, a word a level.
#[derive(Debug, Clone)]
struct PatternNode<Q> {
    /// What follows each word.
    next: BTreeMap<Box<str>, Arc<PatternNode<Q>>>,
    /// What follows `*`.
    star: Option<Arc<PatternNode<Q>>>,
    /// What follows `#`.
    hash: Option<Arc<PatternNode<Q>>>,
    /// The queues bound by what leads here, each with the number of its patterns: `a.#.#` leads where `a.#` does.
    queues: BTreeMap<Q, u32>,
    /// Behind a `#`, the patterns that go on: how many words they end with, or 0 where another `#` follows. And how many
    /// patterns do.
    ends: BTreeMap<usize, u32>,
}

impl<Q> Default for PatternNode<Q> {
    fn default() -> Self {
        Self { next: BTreeMap::new(), star: None, hash: None, queues: BTreeMap::new(), ends: BTreeMap::new() }
    }
}

impl<Q: Copy + Ord> PatternNode<Q> {
    fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.next.is_empty() && self.star.is_none() && self.hash.is_none()
    }

    /// Adds the queues whose patterns take a key, and leaves each once. Returns whether that took no more than about so many places.
    fn route_within(&self, places: usize, key: &str, queues: &mut Vec<Q>) -> bool {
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

    fn insert(&mut self, words: &[String], queue: Q) {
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
    fn remove(&mut self, words: &[String], queue: Q) {
        let Some((word, rest)) = words.split_first() else { return take_one(&mut self.queues, &queue) };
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

/// How many words a pattern ends with, or 0 where a `#` is among them.
fn words_at_end(rest: &[String]) -> usize {
    if rest.iter().any(|word| word == "#") { 0 } else { rest.len() }
}

/// Counts one less, and none no more.
fn take_one<K: Ord>(counts: &mut BTreeMap<K, u32>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}

/// A walk through the tree, word by word, to all places at once that the words so far lead to. A word leads to each place
/// twice at most.
struct Walk<'a, Q> {
    words: Vec<&'a str>,
    /// Where the last word led, and the number of the last `#` before that, if there is one.
    places: Vec<(&'a PatternNode<Q>, Option<usize>)>,
    /// For each `#` that was reached, by its number: the patterns that have yet to reach their next one.
    searching: Vec<u32>,
    /// Places behind a `#` that any word may follow, as another `#` does later: they stay while a pattern searches for that.
    /// To reach a `#` later than the first time leads nowhere new.
    staying: Vec<(&'a PatternNode<Q>, usize)>,
    /// Places behind a `#` that is a pattern's last, by the word with which their ends begin.
    ending: BTreeMap<usize, Vec<(&'a PatternNode<Q>, usize)>>,
    /// Places behind a `#` that can be reached more than once, because another one comes before.
    reached: HashSet<*const PatternNode<Q>, BuildHasherDefault<AddressHasher>>,
}

impl<'a, Q: Copy + Ord> Walk<'a, Q> {
    /// Puts the queues that a message with this key goes to; one may be there more than once. Returns whether it got to the
    /// end of the key without going on from more than `most` places.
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
            // Those that this word leads to take the next one.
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
        walk.places.iter().for_each(|(place, _)| queues.extend(place.queues.keys()));
        true
    }

    /// Goes where the word at this place in the key leads to.
    fn step(&mut self, place: &'a PatternNode<Q>, at: usize, behind_hash: Option<usize>, queues: &mut Vec<Q>) {
        let next = self.words.get(at).and_then(|word| place.next.get(*word)).map(|next| &**next);
        for next in [next, place.star.as_deref()].into_iter().flatten() {
            self.enter(next, at + 1, behind_hash, queues);
        }
    }

    /// Goes to a place, with so many words taken, and on to what a `#` behind it leads to without taking one.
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
        queues.extend(hash.queues.keys());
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

/// Addresses are as good as random once they are multiplied, and there is nobody who could choose them.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::QueueId;

    fn routed(bindings: &[&str], key: &str) -> Vec<u64> {
        let mut exchange = Exchange::new(ExchangeKind::Topic);
        for (at, binding) in bindings.iter().enumerate() {
            exchange.bind(binding, QueueId::new(at as u64 + 1).unwrap());
        }
        let mut queues = Vec::new();
        exchange.route(key, &mut queues);
        queues.into_iter().map(QueueId::get).collect()
    }

    #[test]
    fn a_star_is_one_word_and_a_hash_is_any_number() {
        let bindings = ["stock.*.nyse", "stock.#", "#", "*.*", "stock.usd.nyse", "#.nyse", "stock.#.nyse.#"];
        assert_eq!(routed(&bindings, "stock.usd.nyse"), [1, 2, 3, 5, 6, 7]);
        assert_eq!(routed(&bindings, "stock.nyse"), [2, 3, 4, 6, 7]);
        assert_eq!(routed(&bindings, "stock"), [2, 3]);
        assert_eq!(routed(&bindings, ""), [3]);
        assert_eq!(routed(&["*", "#", "*.#"], ""), [2]);
        assert_eq!(routed(&bindings, "stock.a.b.c"), [2, 3]);
    }

    #[test]
    fn a_queue_that_is_bound_twice_gets_a_message_once() {
        let queue = QueueId::MIN;
        let mut exchange = Exchange::new(ExchangeKind::Topic);
        exchange.bind("a.*", queue);
        exchange.bind("#", queue);
        exchange.bind("a.b", queue);
        let mut queues = Vec::new();
        exchange.route("a.b", &mut queues);
        assert_eq!(queues, [queue]);
    }

    #[test]
    fn what_is_unbound_gets_nothing() {
        let queue = QueueId::MIN;
        for (kind, key) in [(ExchangeKind::Topic, "a.*"), (ExchangeKind::Direct, "a.b"), (ExchangeKind::Fanout, "x")] {
            let mut exchange = Exchange::new(kind);
            assert!(exchange.bind(key, queue));
            assert!(!exchange.bind(key, queue));
            assert!(exchange.unbind(key, queue));
            assert!(!exchange.unbind(key, queue));
            let mut queues = Vec::new();
            exchange.route("a.b", &mut queues);
            assert_eq!(queues, []);
            assert!(exchange.is_unused());
        }
    }

    #[test]
    fn of_two_bindings_that_mean_the_same_one_may_go() {
        let queue = QueueId::MIN;
        for (kept, gone) in [("a.#", "a.#.#"), ("a.#.#", "a.#"), ("#.b", "#.#.#.b")] {
            let mut exchange = Exchange::new(ExchangeKind::Topic);
            assert!(exchange.bind(kept, queue) && exchange.bind(gone, queue));
            assert!(exchange.unbind(gone, queue));
            let mut queues = Vec::new();
            exchange.route("a.b", &mut queues);
            assert_eq!(queues, [queue], "{kept} without {gone}");
            assert!(exchange.unbind(kept, queue) && exchange.patterns.is_empty());
        }
    }

    #[test]
    fn a_pattern_that_ends_where_another_goes_on_may_go_alone() {
        let [stays, goes] = [QueueId::MIN, QueueId::new(2).unwrap()];
        let mut exchange = Exchange::new(ExchangeKind::Topic);
        assert!(exchange.bind("#.error.#", stays) && exchange.bind("#", goes));
        assert!(exchange.unbind("#", goes));
        let mut queues = Vec::new();
        exchange.route("shop.error.disk", &mut queues);
        assert_eq!(queues, [stays]);
    }

    #[test]
    fn bindings_change_beside_a_match_which_ends_with_those_that_it_began_with() {
        let mut exchange = Exchange::<u8>::new(ExchangeKind::Topic);
        for (queue, key) in [(1, "a.b"), (2, "a.*"), (3, "#.b.#"), (4, "other.*")] {
            exchange.bind(key, queue);
        }
        let begun = exchange.begin_match("a.b");
        assert!(exchange.unbind("a.b", 1) && exchange.unbind("#.b.#", 3));
        assert!(exchange.bind("a.*", 5) && exchange.bind("#.b", 6));
        assert!(Arc::ptr_eq(&begun.patterns.next["other"], &exchange.patterns.next["other"]), "the rest is not copied");
        assert_eq!(exchange.begin_match("a.b").finish(), [2, 5, 6]);
        assert_eq!(begun.finish(), [1, 2, 3]);
    }

    #[test]
    fn every_word_of_the_longest_key_is_told_apart() {
        let key = ["a"; 128].join(".");
        assert_eq!(key.len(), MAX_NAME_BYTES);
        let stars = ["*"; 128].join(".");
        assert_eq!(routed(&[&stars, &stars[2..], "#.a", "#.b"], &key), [1, 3]);
        let dots = ".".repeat(MAX_NAME_BYTES);
        assert_eq!(routed(&["#.*", &["*"; 128].join("."), "#.a"], &dots), [1]);
    }

    /// Whether a pattern takes a key, looked at word by word.
    fn takes(pattern: &[&str], key: &[&str]) -> bool {
        match (pattern.split_first(), key.split_first()) {
            (None, None) => true,
            (Some((&"#", rest)), _) if takes(rest, key) => true,
            (Some((&"#", _)), Some((_, after))) => takes(pattern, after),
            (Some((&"*", rest)), Some((_, after))) => takes(rest, after),
            (Some((wanted, rest)), Some((word, after))) => wanted == word && takes(rest, after),
            _ => false,
        }
    }

    #[test]
    fn patterns_take_what_each_of_them_takes_alone() {
        let words = ["a", "b", "*", "#"];
        let patterns: Vec<Vec<&str>> =
            (0..256).map(|at| (0..4).map(|place| words[(at >> (2 * place)) & 3]).collect()).collect();
        let keys = (1..=6).flat_map(|length| {
            (0..1 << length).map(move |at| (0..length).map(|place| ["a", "b"][(at >> place) & 1]).collect::<Vec<_>>())
        });
        let bindings: Vec<String> = patterns.iter().map(|pattern| pattern.join(".")).collect();
        let bindings: Vec<&str> = bindings.iter().map(String::as_str).collect();
        for key in keys {
            let expected: Vec<u64> =
                (1..).zip(&patterns).filter(|(_, pattern)| takes(pattern, &key)).map(|(number, _)| number).collect();
            assert_eq!(routed(&bindings, &key.join(".")), expected, "{key:?}");
        }
    }

    proptest::proptest! {
        /// Few patterns, so that all of them get beyond a `#` before the key ends.
        #[test]
        fn a_few_long_patterns_take_what_each_of_them_takes_alone(
            patterns in proptest::collection::vec(r"[ab*#](\.(a|b|\*|#|#)){0,6}", 1..6),
            key in r"[ab](\.[ab]){0,9}",
        ) {
            let words: Vec<&str> = key.split('.').collect();
            let bindings: Vec<&str> = patterns.iter().map(String::as_str).collect();
            let taking = (1..).zip(&bindings).filter(|(_, it)| takes(&it.split('.').collect::<Vec<_>>(), &words));
            assert_eq!(routed(&bindings, &key), taking.map(|(number, _)| number).collect::<Vec<u64>>());
        }
    }

    /// Patterns that all fit the same key, and do not end with it.
    fn costly(stars: u32) -> Exchange<QueueId> {
        let mut exchange = Exchange::new(ExchangeKind::Topic);
        for at in 0..1_u64 << stars {
            let words = (0..stars).map(|place| if at >> place & 1 == 0 { "a." } else { "*." }).collect::<String>();
            exchange.bind(&format!("{words}#.a.#.b"), QueueId::new(at + 1).unwrap());
            exchange.bind(&format!("{words}#"), QueueId::new(at + 1).unwrap());
        }
        exchange
    }

    #[test]
    fn a_message_costs_what_its_words_lead_to_and_not_the_square_of_it() {
        let key = ["a"; 127].join(".");
        for stars in [8, 12] {
            let (exchange, patterns, mut queues) = (costly(stars), 2 << stars, Vec::new());
            assert!(exchange.route_within(4 * patterns, &key, &mut queues), "{patterns} patterns");
            assert_eq!(queues.len(), patterns / 2);
            assert!(!exchange.route_within(patterns / 2, &key, &mut Vec::new()), "{patterns} patterns");
        }
    }
}
