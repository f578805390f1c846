//! Headers of messages and arguments of bindings, in the form in which they are compared.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Properties;

/// Values by name.
pub type Headers = BTreeMap<String, HeaderValue>;

/// Reads the headers of a message; properties that cannot be read have none. The broker knows no protocol, so whoever starts
/// it passes this in.
pub type HeaderReader = fn(&Properties) -> Headers;

/// A value that is equal to another where RabbitMQ's headers exchange finds it so. It is stored: new variants come last.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum HeaderValue {
    /// No value. In a binding it asks only that the header is there.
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
