//! RabbitMQ's JSON for what is declared. A file of definitions and the body of a `PUT` are read by the same code.
//!
//! | file | what is in it |
//! |---|---|
//! | `json.rs` | [`Entry`]: an object from outside, of bounded size; `object!` builds one |
//! | `read.rs`, `write.rs` | from an entry to changes, and from an object to its entry |
//! | `document.rs` | [`Document`]: a file, cut into entries in the order of their dependencies |
//! | `import.rs` | checks all entries, and then applies them |
//!
//! A parsed entry takes many times the memory of its text. So a file stays text, and each entry is parsed twice: to be
//! checked, and to be applied.

mod document;
pub(crate) mod import;
mod json;
pub(crate) mod read;
#[cfg(test)]
mod tests;
pub(crate) mod write;

pub(crate) use document::Document;
pub(crate) use json::{Entry, merge, object, without_nulls};

/// Whether only a broker may create an exchange or a queue of this name.
pub(crate) fn is_reserved(name: &str) -> bool {
    name.is_empty() || name.starts_with("amq.")
}
