//! The bytes of AMQP 0-9-1: frames, methods, content headers, field tables. No state, no I/O.
//!
//! | file | what is in it |
//! |---|---|
//! | `frame.rs` | splits the input into frames; writes frames |
//! | `method.rs` | every method of the protocol, in the order of the specification |
//! | `content.rs` | the content header, and parsing of message properties |
//! | `table.rs` | field tables and their values |
//! | `reader.rs`, `writer.rs` | read and write the primitive types |
//! | `error.rs` | decoding errors |
//!
//! Invariants: no input makes it panic; what it allocates is bounded by the bytes that it was given; tables deeper than
//! [`MAX_DEPTH`] are refused.

mod content;
mod error;
mod frame;
mod method;
mod reader;
mod table;
mod writer;

pub use content::{
    ContentHeader, PARTITION_HEADER, PropertyScan, header, headers, respelled, scan_properties, with_header,
    with_headers,
};
pub(crate) use content::{DELAY_HEADER, DIRECT_REPLY_TO, with_reply_to, without_expiration};
pub use error::DecodeError;
pub use frame::{
    Frame, FrameError, FrameKind, FrameSlice, MINIMUM_FRAME_BYTES, OVERHEAD_BYTES, peek_frame, put_body,
    put_content_header, put_heartbeat, put_method, take_frame,
};
pub(crate) use frame::{announced_bytes, announced_frame, begin_frame, end_frame, put_body_start};
pub use method::*;
pub use reader::Reader;
pub(crate) use table::deeper;
pub use table::{MAX_DEPTH, Table, Value};
pub use writer::Writer;

/// What a client sends first.
pub const PROTOCOL_HEADER: [u8; 8] = *b"AMQP\0\0\x09\x01";

/// The octet that every frame ends with.
pub const FRAME_END: u8 = 0xce;
