//! RabbitMQ's management API, and the console.
//!
//! ```text
//!                                                  /api, with Basic
//!   listener --> guard: origin, sign-in, limits --+--> api ----+--> Access --> the broker's ports
//!                                                 +--> pages --+
//!                                                  all else, with a cookie
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `guard/` | [`router`]: everything between a connection and an answer |
//! | `request.rs` | a request that the guard has let in; queries and forms |
//! | `api/` | the management API |
//! | `definitions/` | RabbitMQ's files of definitions |
//! | `pages/` | the console's pages |
//! | `diagnosis.rs` | says why a queue is stuck |
//! | `decode.rs` | shows the bodies of messages |
//! | `payload.rs` | writes a message as JSON, a piece at a time |
//! | `assets/` | the style sheet, the script and the icon |
//!
//! Invariants: only the sign-in form and the assets are served without a user. The API and the pages reach the broker
//! only through that user's [`Access`](ferrymq_overseer::Access). Requests are bounded in number, size and time.

mod api;
mod decode;
mod definitions;
mod diagnosis;
mod guard;
mod pages;
mod payload;
mod request;

pub use guard::{LONGEST_REQUEST, router};
use request::{Fields, Request, encode_segment};

/// What the console knows about its broker.
#[derive(Clone, Default)]
pub struct Settings {
    /// The cluster's name.
    pub cluster: String,
    /// The version of FerryMQ.
    pub version: String,
    /// The version of RabbitMQ that the broker reports.
    pub rabbitmq_version: String,
    /// A secret that all brokers of the cluster share. Whoever knows it can forge sign-ins.
    pub secret: String,
    /// The bytes of memory that the broker may use. Requests get a part of them.
    pub memory: u64,
}
