//! The regular expressions of permissions and policies. Only those with look-around use an engine that backtracks.

use regex::{Regex, RegexBuilder};

/// The maximum length of an expression, in characters.
pub(crate) const MOST_CHARACTERS: usize = 1024;
/// The maximum memory of a compiled expression, in bytes.
const MOST_BYTES: usize = 256 << 10;
/// The maximum additional memory for matching.
const MOST_BYTES_TO_MATCH: usize = 256 << 10;
/// A name that takes more backtracking does not match. Steps are counted, not time, so all nodes agree.
const MOST_BACKTRACKING: usize = 50_000;
/// With look-around, the limit on the product of all repetition counts, because forward steps are not counted.
const MOST_REPETITIONS: usize = 1024;
const LOOK_AROUND: [&str; 4] = ["(?=", "(?!", "(?<=", "(?<!"];

/// Why an expression is not valid in a permission or a policy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPattern {
    /// It has too many characters.
    #[error("it has {characters} characters; at most {MOST_CHARACTERS} are allowed")]
    TooLong {
        /// How many it has.
        characters: usize,
    },
    /// It takes too much memory.
    #[error("it takes too much memory; write it with fewer repetitions")]
    TooBig,
    /// It takes too long to compile.
    #[error(
        "it ignores the case of classes with many characters, which takes too long; write those that are meant, such as [a-z0-9_]"
    )]
    TooSlow,
    /// It is not a valid regular expression.
    #[error("{0}")]
    Syntax(String),
}

/// Names that an expression matches.
#[derive(Debug)]
pub enum Pattern {
    /// No name.
    Nothing,
    /// Every name.
    Everything,
    /// The names that this matches.
    Matching(Regex),
    /// The names that this matches within the limit of backtracking.
    LookingAround(Box<fancy_regex::Regex>),
}

impl Pattern {
    /// Compiles `expression`.
    pub fn new(expression: &str) -> Result<Self, InvalidPattern> {
        match expression {
            "" => return Ok(Self::Nothing),
            ".*" => return Ok(Self::Everything),
            _ => {}
        }
        let characters = expression.chars().count();
        if characters > MOST_CHARACTERS {
            return Err(InvalidPattern::TooLong { characters });
        }
        if ignores_case_of_many(expression) {
            return Err(InvalidPattern::TooSlow);
        }
        match Self::without_look_around(expression) {
            Err(InvalidPattern::Syntax(_)) if may_look_around(expression) => Self::with_look_around(expression),
            built => built,
        }
    }

    /// Compiles an expression that was checked when it was declared.
    pub(crate) fn or_nothing(expression: &str) -> Self {
        Self::new(expression).unwrap_or_else(|error| {
            tracing::error!(expression, %error, "a regular expression cannot be used, and matches nothing");
            Self::Nothing
        })
    }

    fn with_look_around(expression: &str) -> Result<Self, InvalidPattern> {
        // This bounds the size of the whole, and keeps out back-references and all else that only a backtracking engine has.
        Self::without_look_around(
            &LOOK_AROUND.iter().fold(expression.to_owned(), |text, opening| text.replace(opening, "(?:")),
        )?;
        let counts = expression.split('{').skip(1).filter_map(|rest| {
            let numbers = rest.split('}').next()?.split(|character: char| !character.is_ascii_digit());
            numbers.filter_map(|number| number.parse::<usize>().ok()).max()
        });
        if counts.filter(|count| *count > 0).fold(1, usize::saturating_mul) > MOST_REPETITIONS {
            return Err(InvalidPattern::TooBig);
        }
        let built = fancy_regex::RegexBuilder::new(expression)
            .backtrack_limit(MOST_BACKTRACKING)
            .delegate_size_limit(MOST_BYTES)
            .delegate_dfa_size_limit(MOST_BYTES_TO_MATCH)
            .build();
        built
            .map(|regex| Self::LookingAround(Box::new(regex)))
            .map_err(|error| InvalidPattern::Syntax(error.to_string()))
    }

    fn without_look_around(expression: &str) -> Result<Self, InvalidPattern> {
        let built = RegexBuilder::new(expression).size_limit(MOST_BYTES).dfa_size_limit(MOST_BYTES_TO_MATCH).build();
        built.map(Self::Matching).map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => InvalidPattern::TooBig,
            // The last line says what is wrong, those before show where.
            error => InvalidPattern::Syntax(error.to_string().lines().last().unwrap_or_default().trim().to_owned()),
        })
    }

    /// Returns whether the expression matches this name.
    pub fn matches(&self, name: &str) -> bool {
        match self {
            Self::Nothing => false,
            Self::Everything => true,
            Self::Matching(regex) => regex.is_match(name),
            Self::LookingAround(regex) => regex.is_match(name).unwrap_or(false),
        }
    }
}

/// Whether an expression ignores case in character classes that may be large. Compiling that looks up every character
/// of the class: the five characters `[ -\u{10fffd}]` cost milliseconds, and all of a user's expressions minutes of a
/// thread. Classes such as `[a-z]`, `[^.]` or `\d` need few lookups. In doubt, as with an escaped bracket, a class
/// counts as large.
fn ignores_case_of_many(expression: &str) -> bool {
    let has = |part: &str| expression.contains(part);
    let is_flag = |flag: &char| flag.is_ascii_alphabetic() || *flag == '-';
    let has_flag = |wanted: char| {
        let groups = expression.split("(?").skip(1);
        groups.flat_map(|group| group.chars().take_while(is_flag)).any(|flag| flag == wanted)
    };
    let has_classes = ["[", "\\p", "\\P"].into_iter().any(has);
    let has_many = !expression.is_ascii()
        || ["\\p", "\\P", "\\x", "\\u", "\\U", "\\w", "\\W", "\\D", "\\S", "[:^"].into_iter().any(has)
        // A nested negated class adds all characters that it does not list to the enclosing class.
        || (has("[^") && expression.matches('[').count() > 1);
    // With the `x` flag, flags may be separated from their bracket.
    has_classes && (has_flag('x') || (has_flag('i') && has_many))
}

/// Returns whether an expression may have look-around. In doubt, as with an escaped bracket, returns true.
pub(crate) fn may_look_around(expression: &str) -> bool {
    LOOK_AROUND.iter().any(|opening| expression.contains(opening))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(expression: &str, name: &str) -> bool {
        Pattern::new(expression).unwrap().matches(name)
    }

    #[test]
    fn an_expression_matches_anywhere_unless_it_says_where() {
        assert!(matches("orders", "all-orders-of-today"));
        assert!(matches("^orders\\.", "orders.eu") && !matches("^orders\\.", "all.orders.eu"));
        assert!(matches("^(a|b)$", "b") && !matches("^(a|b)$", "ab"));
    }

    #[test]
    fn an_empty_expression_matches_nothing_and_a_full_one_everything() {
        assert!(!matches("", "orders") && !matches("", ""));
        assert!(matches(".*", "orders") && matches(".*", ""));
    }

    #[test]
    fn what_is_no_expression_is_refused_with_its_fault() {
        assert!(matches!(Pattern::new("orders("), Err(InvalidPattern::Syntax(why)) if why.contains("unclosed group")));
        assert_eq!(Pattern::new("((a{100}){100}){100}").unwrap_err(), InvalidPattern::TooBig);
        let slow = format!("(?i){}", "[ -\u{10fffd}]".repeat(200));
        assert_eq!(Pattern::new(&slow).unwrap_err(), InvalidPattern::TooSlow);
        assert_eq!(Pattern::new("(?i)[a[^b]]").unwrap_err(), InvalidPattern::TooSlow);
        assert!(matches("(?i)^orders\\.", "Orders.eu") && matches("^(?P<id>[0-9]+)$", "7"));
        assert!(matches("(?i)^orders-[a-z]+$", "Orders-EU") && !matches("(?i)^[^.]+$", "orders.eu"));
        let long = "a".repeat(1025);
        assert_eq!(Pattern::new(&long).unwrap_err(), InvalidPattern::TooLong { characters: 1025 });
    }

    #[test]
    fn look_around_works_within_bounds() {
        assert!(matches(r"^(?!amq\.).*", "orders") && !matches(r"^(?!amq\.).*", "amq.gen-1"));
        assert!(matches(r"(?<!\.dlq)$", "orders") && !matches(r"(?<!\.dlq)$", "orders.dlq"));
        let exponential = "^(?:(?:a|a(?=a))*b|a*c)";
        assert!(matches(exponential, "aac") && !matches(exponential, &format!("{}c", "a".repeat(200))));
        assert_eq!(Pattern::new("(?:(?=)){4000000000}").unwrap_err(), InvalidPattern::TooBig);
        assert!(matches!(Pattern::new(r"(?=a)(a)\1"), Err(InvalidPattern::Syntax(_))));
    }
}
