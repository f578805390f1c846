//! Headers of messages and arguments of bindings, in the form in which they are compared.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Properties;

/// Values by name.
pub type Headers = BTreeMap<String, HeaderValue>;

/// Reads a message's headers; unparsable properties yield none. The broker knows no protocol, so this function is
/// injected at startup.
pub type HeaderReader = fn(&Properties) -> Headers;

/// A header value, with the same equality as in RabbitMQ's headers exchange. It is stored, so add new variants last.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum HeaderValue {
    /// No value. In a binding, it only requires that the header is present.
    Void,
    /// True or false.
    Boolean(bool),
    /// A whole number of any width.
    Integer(i64),
    /// The bits of an `f64`.
    Float(u64),
    /// A text or an array of bytes.
    Text(Vec<u8>),
    /// Anything else, as its protocol encodes it.
    Other(Vec<u8>),
}
