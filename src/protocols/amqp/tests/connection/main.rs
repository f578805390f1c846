//! Connections, spoken to in bytes by [`client::Client`] and by a client library, against a broker in memory.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may")]

mod client;
mod confirming;
mod consuming;
mod declaring;
mod gone;
mod handshake;
mod hostile;
mod keeping;
mod library;
mod memory;
mod publishing;
mod reading;
mod waiting;
