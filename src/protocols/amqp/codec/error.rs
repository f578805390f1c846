//! Errors in decoding AMQP 0-9-1.

/// Why decoding failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A length extends past the end of the frame.
    #[error("{wanted} bytes are announced where {left} are left")]
    Truncated {
        /// The number of bytes that the field needs.
        wanted: usize,
        /// The number of bytes left.
        left: usize,
    },
    /// Something follows the last field.
    #[error("{0} bytes are left after the last field")]
    Trailing(usize),
    /// A short string is not text.
    #[error("a short string is not UTF-8")]
    NotText,
    /// No such type of table value.
    #[error("a table value has the unknown type {0:#04x}")]
    UnknownType(u8),
    /// Tables and arrays are nested too deeply.
    #[error("tables are nested deeper than {}", super::MAX_DEPTH)]
    TooDeep,
    /// No such method.
    #[error("there is no method {method} in class {class}")]
    UnknownMethod {
        /// The class.
        class: u16,
        /// The method.
        method: u16,
    },
    /// A content header names a class other than `basic`.
    #[error("class {0} has no content")]
    NoContent(u16),
    /// Property flags that the class does not have.
    #[error("the property flags {0:#06x} are not all known")]
    UnknownProperties(u16),
}
