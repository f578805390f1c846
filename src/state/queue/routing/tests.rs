use ferrymq_core::MAX_NAME_BYTES;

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
