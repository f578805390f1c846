//! TLS: reloads certificates from files while the process runs, and issues certificates.
//!
//! ```text
//!   tls.crt, tls.key, ca.crt --read--> Files --check--> Identity --+--> ClientTlsConfig   (listeners for clients)
//!      (a mounted Secret)                                          +--> ClusterTlsConfig  (links between brokers, admin API)
//!                ^                                                        ^
//!                +------- looked at every second by Reloaded -------------+
//!
//!   Authority --issue--> certificate and key, as PEM      (the operator, `ferrymq dev`)
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `provider.rs` | the crypto provider |
//! | `files.rs` | [`Files`]: reads the files of a certificate directory as one consistent set |
//! | `certificate.rs` | [`Certificate`]: a parsed certificate: names, validity period, issuer |
//! | `identity.rs` | [`Identity`]: a validated certificate with its key and CAs |
//! | `reloaded.rs` | [`Reloaded`]: reloads a certificate directory when its files change |
//! | `configs.rs` | [`ClientTlsConfig`], [`ClusterTlsConfig`], [`Trust`]: TLS configurations |
//! | `accept.rs` | [`accept()`]: the server handshake, with a timeout and a clear error for plaintext clients |
//! | `guarded.rs` | [`Guarded`]: closes an accepted connection that sends empty TLS records |
//! | `peer.rs` | mutual TLS within a cluster: both ends present a certificate of this cluster |
//! | `authority.rs` | [`Authority`]: a CA that issues certificates |
//!
//! Invariants: the files are validated together before use, so a key is never paired with the wrong certificate;
//! invalid files are logged and change nothing; private keys never appear in messages or `Debug` output.

mod accept;
mod authority;
mod certificate;
mod configs;
mod files;
mod guarded;
mod identity;
mod peer;
mod provider;
mod reloaded;

pub use accept::{AcceptError, accept};
pub use authority::{Authority, AuthorityError, BACKDATED, Issued, Usage};
pub use certificate::{Certificate, certificates, pem};
pub use configs::{ClientTlsConfig, ClusterTlsConfig, Trust, TrustError};
pub use files::{CA_FILE, CERTIFICATE_FILE, FileError, Files, KEY_FILE};
pub use guarded::Guarded;
pub use identity::{Identity, IdentityError};
pub use provider::install;
pub use reloaded::{LoadError, POLL, Reloaded, Side};
pub use rustls::pki_types::ServerName;
pub use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The first byte of every TLS connection: the type of the record with the client's hello (RFC 8446, section 5.1). No
/// protocol that is spoken here begins with it.
pub const HANDSHAKE_BYTE: u8 = 0x16;
