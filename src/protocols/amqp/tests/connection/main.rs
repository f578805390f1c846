//! Connections, spoken to in bytes by [`client::Client`] and by a client library, against a broker in memory.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may")]

mod annotations;
mod arguments;
mod client;
mod confirming;
mod consuming;
mod declaring;
mod failures;
mod gone;
mod handshake;
mod hostile;
mod keeping;
mod library;
mod memory;
mod publishing;
mod reading;
mod register;
mod replies;
mod timeouts;
mod transactions;
mod waiting;
