//! Serves HTTP, with limits: for the admin API, the metrics and the console.
//!
//! ```text
//!   listener --(permit)--> TLS --> HTTP/1 --(request with its Remote)--> the caller's router
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `server.rs` | [`Server`]: accepts connections within their limits, until shutdown |
//! | `connection.rs` | one connection; [`Remote`], [`Tls`] |
//! | `socket.rs` | cuts off a client that does not read |
//! | `body.rs` | [`hold_until_sent`]: ties a permit to a response |
//!
//! Invariants: connections and the heads of requests are bounded in number, size and time. The router bounds bodies.

mod body;
mod connection;
mod server;
mod socket;

pub use axum::Router;
pub use body::hold_until_sent;
pub use connection::{Remote, Tls};
pub use server::{IsReserved, Server};
