//! Long sorted tables that keep only their ends unpacked in memory. They hold the locations of messages and of entries.
//!
//! ```text
//!   page ── page ── page ── page ── page ── last rows
//!   open    packed: a few bytes a row        open       <── push
//!    ^                 │   ^
//!    │ update, remove  v   │ looked at: one page unpacked beside it
//!                   PageStore: what is cold goes to the disk, its first row stays in memory
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `table.rs` | [`Table`]: rows ordered by key, searchable by any value that grows with the key |
//! | `list.rs` | the list of a table's pages, split into chunks if it is long |
//! | `page.rs` | a page: open, packed, or on the disk |
//! | `row.rs` | [`Row`], and the varints that rows are packed with |
//! | `store.rs` | [`PageStore`]: storage for cold pages |
//!
//! Invariant: how rows are stored never affects what is read, as long as the store returns what was put into it. A
//! store that cannot reports this through [`PageStore::is_broken`], and nothing read since then can be trusted.

mod list;
mod page;
mod row;
mod store;
mod table;

pub use row::{Row, Unpacker, put_number, put_signed};
pub use store::{PageStore, Sizes, Slot};
pub use table::{At, Table};
