//! Reads JSON objects as leniently as RabbitMQ does, and builds them.

use ferrymq_overseer::{Error, Result, Table};
use serde_json::Value;

/// The most values in one entry. A nested object takes a hundred times more memory than text.
const MAX_VALUES: usize = 4096;
/// Under a key that begins so, serde_json parses a string as JSON again, with a new limit on its depth.
const RESERVED_PREFIX: &str = "$serde_json::private::";
/// The longest that such a key can be written, with every letter escaped.
const MAX_RESERVED_BYTES: usize = 256;

/// Builds an object. It omits fields that are `None`, because typed clients accept a missing number but no `null`.
macro_rules! object {
    ($($key:literal: $value:expr),* $(,)?) => {
        $crate::definitions::without_nulls(&mut [$(($key, ::serde_json::Value::from($value))),*])
    };
}
pub(crate) use object;

/// Moves the fields that are not `null` into an object.
#[inline(never)]
pub(crate) fn without_nulls(fields: &mut [(&str, Value)]) -> Value {
    let mut table = Table::new();
    for (key, value) in fields.iter_mut().filter(|(_, value)| !value.is_null()) {
        table.insert((*key).to_owned(), value.take());
    }
    table.into()
}

/// Adds the fields of `more` to an object.
pub(crate) fn merge(mut object: Value, more: Value) -> Value {
    if let (Value::Object(table), Value::Object(more)) = (&mut object, more) {
        table.extend(more);
    }
    object
}

/// An object from outside. A field that is `null` counts as missing. No error repeats a value: it may be a password.
#[derive(Default)]
pub(crate) struct Entry(pub(crate) Table);

impl Entry {
    /// Parses an object. An empty text and `null` are `{}`.
    pub(crate) fn parse(text: &[u8]) -> Result<Self> {
        if text.trim_ascii().is_empty() {
            return Ok(Self::default());
        }
        if count_values(text)? > MAX_VALUES {
            return Err(Error::Invalid(format!("an object may contain at most {MAX_VALUES} values")));
        }
        match serde_json::from_slice(text) {
            Ok(Value::Object(table)) => Ok(Self(table)),
            Ok(Value::Null) => Ok(Self::default()),
            Ok(_) => Err(Error::Invalid("a JSON object is expected".to_owned())),
            Err(why) => Err(Error::Invalid(format!("this is not JSON: {why}"))),
        }
    }

    pub(crate) fn set(&mut self, key: &str, text: &str) {
        self.0.insert(key.to_owned(), text.into());
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Value> {
        self.0.get(key).filter(|value| !value.is_null())
    }

    pub(crate) fn text(&self, key: &str) -> Result<Option<&str>> {
        self.get(key).map(|value| value.as_str().ok_or_else(|| Self::wrong(key, "a string"))).transpose()
    }

    pub(crate) fn required(&self, key: &str) -> Result<String> {
        self.text(key)?.map(str::to_owned).ok_or_else(|| Self::missing(key))
    }

    /// Reads a boolean, which may be quoted. It is false if it is missing.
    pub(crate) fn flag(&self, key: &str) -> Result<bool> {
        let Some(value) = self.get(key) else { return Ok(false) };
        value.as_bool().or_else(|| value.as_str()?.parse().ok()).ok_or_else(|| Self::wrong(key, "true or false"))
    }

    /// Reads an integer, which may be quoted.
    pub(crate) fn integer(&self, key: &str) -> Result<Option<i64>> {
        let Some(value) = self.get(key) else { return Ok(None) };
        value.as_i64().or_else(|| value.as_str()?.parse().ok()).map(Some).ok_or_else(|| Self::wrong(key, "an integer"))
    }

    /// Reads an object. RabbitMQ writes some as a list of pairs, and many empty ones as `[]`.
    pub(crate) fn table(&self, key: &str) -> Result<Table> {
        let pair = |pair: &Value| match pair.as_array()?.as_slice() {
            [Value::String(key), value] => Some((key.clone(), value.clone())),
            _ => None,
        };
        let table = match self.get(key) {
            None => Some(Table::new()),
            Some(Value::Object(table)) => Some(table.clone()),
            Some(other) => other.as_array().and_then(|pairs| pairs.iter().map(pair).collect()),
        };
        table.ok_or_else(|| Self::wrong(key, "an object"))
    }

    /// Reads a list of strings, or one string with commas.
    pub(crate) fn words(&self, key: &str) -> Result<Vec<String>> {
        let words: Option<Vec<&str>> = match self.get(key) {
            None => Some(Vec::new()),
            Some(Value::String(text)) if text.len() <= MAX_VALUES => Some(text.split(',').map(str::trim).collect()),
            Some(other) => other.as_array().and_then(|list| list.iter().map(Value::as_str).collect()),
        };
        let words = words.ok_or_else(|| Self::wrong(key, "a list of strings"))?;
        Ok(words.into_iter().filter(|word| !word.is_empty()).map(str::to_owned).collect())
    }

    pub(crate) fn missing(key: &str) -> Error {
        Error::Invalid(format!("the field '{key}' is missing"))
    }

    pub(crate) fn wrong(key: &str, expected: &str) -> Error {
        Error::Invalid(format!("'{key}' must be {expected}"))
    }
}

/// Returns an upper bound of the number of nested values, and refuses a string that could hide more of them.
fn count_values(text: &[u8]) -> Result<usize> {
    let (mut count, mut quoted_from, mut escaped) = (0, None::<usize>, false);
    for (at, byte) in text.iter().enumerate() {
        match (*byte, quoted_from) {
            _ if escaped => escaped = false,
            (b'\\', Some(_)) => escaped = true,
            (b'"', None) => quoted_from = Some(at),
            (b'"', Some(from)) if text.get(from..=at).is_some_and(is_reserved_key) => {
                return Err(Error::Invalid(format!("a name must not begin with '{RESERVED_PREFIX}'")));
            }
            (b'"', Some(_)) => quoted_from = None,
            (b',' | b'[' | b'{', None) => count += 1,
            _ => {}
        }
    }
    Ok(count)
}

/// Checks a string with its quotes. Any string may become a key, through a list of pairs.
fn is_reserved_key(quoted: &[u8]) -> bool {
    (RESERVED_PREFIX.len()..=MAX_RESERVED_BYTES).contains(&quoted.len())
        && serde_json::from_slice::<String>(quoted).is_ok_and(|key| key.starts_with(RESERVED_PREFIX))
}
