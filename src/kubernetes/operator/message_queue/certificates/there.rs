//! The observed state of a CA and its certificate.

use std::time::SystemTime;

use ferrymq_tls::{Authority, CA_FILE, CERTIFICATE_FILE, Certificate, Files, Identity, Issued, KEY_FILE};
use k8s_openapi::api::core::v1::Secret;

use super::data;

/// The existing parts of a pair. An unusable part counts as missing.
#[derive(Default)]
pub(crate) struct There {
    pub(crate) authority: Option<Authority>,
    /// When the authority's Secret was written last, by the API server's clock.
    pub(crate) authority_written: Option<SystemTime>,
    /// Every authority that is trusted now: PEM.
    pub(crate) trusted: Vec<u8>,
    pub(crate) certificate: Option<Leaf>,
}

/// An existing certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Leaf {
    pub(crate) said: Certificate,
    pub(crate) pem: Issued,
    /// When its Secret was written last, by the API server's clock.
    pub(crate) written: Option<SystemTime>,
}

impl There {
    pub(crate) fn of(authority: Option<&Secret>, certificate: Option<&Secret>) -> Self {
        let mut trusted = Vec::new();
        for secret in [authority, certificate].into_iter().flatten() {
            trusted.extend_from_slice(data(secret, CA_FILE).unwrap_or_default());
            trusted.push(b'\n');
        }
        let authority_written = authority.and_then(written);
        let authority = authority.and_then(issued).and_then(|pem| Authority::read(&pem.certificate, &pem.key).ok());
        Self { authority, authority_written, trusted, certificate: certificate.and_then(leaf) }
    }
}

fn issued(secret: &Secret) -> Option<Issued> {
    let text = |key| String::from_utf8(data(secret, key)?.to_vec()).ok();
    Some(Issued { certificate: text(CERTIFICATE_FILE)?, key: text(KEY_FILE)? })
}

fn leaf(secret: &Secret) -> Option<Leaf> {
    let pem = issued(secret)?;
    let files = Files {
        certificate: pem.certificate.clone().into_bytes(),
        key: pem.key.clone().into_bytes(),
        ..Files::default()
    };
    // Expiry is checked elsewhere, where the time is known.
    let said = Identity::check(&files, SystemTime::UNIX_EPOCH).ok()?.certificate;
    Some(Leaf { said, pem, written: written(secret) })
}

fn written(secret: &Secret) -> Option<SystemTime> {
    let entries = secret.metadata.managed_fields.iter().flatten().filter_map(|entry| entry.time.as_ref());
    let last = entries.chain(&secret.metadata.creation_timestamp).map(|time| time.0).max();
    last.map(SystemTime::from)
}
