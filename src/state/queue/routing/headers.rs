//! Bindings whose arguments are compared with the headers of a message.

use std::{collections::BTreeMap, ops::Bound};

use ferrymq_core::{HeaderValue, Headers};

const X_MATCH: &str = "x-match";

/// What the `x-match` argument of a binding asks for.
#[derive(Debug, Clone, Copy)]
pub struct MatchMode {
    any: bool,
    with_x: bool,
}

impl MatchMode {
    /// Reads the mode from the arguments of a binding. The default is `all`.
    ///
    /// # Errors
    ///
    /// The error text that RabbitMQ's clients expect for an invalid `x-match`.
    pub fn of(arguments: &Headers) -> Result<Self, String> {
        let word = match arguments.get(X_MATCH) {
            None => b"all".as_slice(),
            Some(HeaderValue::Text(word)) => word,
            Some(_) => return Err("Invalid x-match field type; expected longstr".into()),
        };
        match word {
            b"all" | b"any" | b"all-with-x" | b"any-with-x" => {
                Ok(Self { any: word.starts_with(b"any"), with_x: word.ends_with(b"x") })
            }
            _ => Err(format!(
                "Invalid x-match field value <<\"{:.64}\">>; expected all, any, all-with-x, or any-with-x",
                String::from_utf8_lossy(word)
            )),
        }
    }

    fn matches(self, arguments: &Headers, headers: &Headers) -> bool {
        let mut counted =
            arguments.iter().filter(|(name, _)| *name != X_MATCH && (self.with_x || !name.starts_with("x-")));
        let holds = |(name, wanted): (&String, &HeaderValue)| {
            headers.get(name).is_some_and(|value| *wanted == HeaderValue::Void || value == wanted)
        };
        if self.any { counted.any(holds) } else { counted.all(holds) }
    }
}

/// A binding of a headers exchange.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct HeaderBinding<Q> {
    /// Where matching messages go.
    pub destination: Q,
    /// The binding key. It only distinguishes bindings.
    pub key: String,
    /// What is matched.
    pub arguments: Headers,
}

/// The bindings of a headers exchange that have arguments.
#[derive(Debug)]
pub struct HeaderBindings<Q>(BTreeMap<HeaderBinding<Q>, MatchMode>);

impl<Q> Default for HeaderBindings<Q> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<Q: Clone + Ord> HeaderBindings<Q> {
    /// Adds a binding. One with an invalid `x-match` matches nothing.
    pub fn bind(&mut self, binding: HeaderBinding<Q>) {
        if let Ok(mode) = MatchMode::of(&binding.arguments) {
            self.0.insert(binding, mode);
        }
    }

    /// Removes a binding.
    pub fn unbind(&mut self, binding: &HeaderBinding<Q>) {
        self.0.remove(binding);
    }

    /// Returns whether there is no binding.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the destinations of the matching bindings that follow `after`. Stops after about `most` comparisons, so
    /// that the caller can release its lock, and then returns the binding to resume after.
    pub fn route(
        &self,
        headers: &Headers,
        after: Option<&HeaderBinding<Q>>,
        most: usize,
        found: &mut Vec<Q>,
    ) -> Option<HeaderBinding<Q>> {
        let mut compared = 0;
        for (binding, mode) in self.0.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)) {
            if mode.matches(&binding.arguments, headers) {
                found.push(binding.destination.clone());
            }
            compared += binding.arguments.len();
            if compared >= most {
                return Some(binding.clone());
            }
        }
        None
    }
}
