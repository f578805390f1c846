//! Issues certificates (RFC 5280). Keys are ECDSA P-256.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use x509_parser::{asn1_rs::Tag, certificate::X509Certificate, prelude::FromDer};

use crate::Certificate;

/// How far a certificate's validity is backdated. Clocks differ, sometimes by the hour of daylight saving time.
pub const BACKDATED: Duration = Duration::from_secs(3_600);
/// The time from 1970 to the last second of the year 9999. A certificate cannot hold a later time (RFC 5280, 4.1.2.5),
/// and the time library panics on one.
const CALENDAR: Duration = Duration::from_secs(253_402_300_799);

/// A certificate authority, with its key.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its parsed certificate.
    pub certificate: Certificate,
    pem: Issued,
}

/// An issued certificate and its key, as PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// Its private key, PKCS#8.
    pub key: String,
}

impl std::fmt::Debug for Issued {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Issued").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// What a certificate may be used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    /// By a server.
    Server,
    /// By both ends of a connection.
    BothEnds,
}

/// Why a certificate could not be issued.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// The authority's own certificate or key cannot be read.
    #[error("the certificate authority cannot be read; delete it, and a new one is made")]
    Authority(#[source] rcgen::Error),
    /// The authority's certificate is not a CA certificate.
    #[error("the certificate is none of an authority; delete it, and a new one is made")]
    NoAuthority,
    /// The key does not match the authority's certificate, so nobody would accept its signatures.
    #[error("the key is not that of the certificate authority; empty it, and a new authority is made")]
    OtherKey,
    /// The requested values are not valid in a certificate.
    #[error("the certificate cannot be made")]
    Certificate(#[source] rcgen::Error),
}

impl Authority {
    /// Creates an authority with a new key. `name` is human-readable; a number is appended to keep authorities
    /// distinct.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Certificate`].
    pub fn make(name: &str, now: SystemTime, life: Duration) -> Result<Self, AuthorityError> {
        let key = KeyPair::generate().map_err(AuthorityError::Certificate)?;
        let number: String = key.public_key_raw().iter().rev().take(4).map(|byte| format!("{byte:02x}")).collect();
        let mut parameters = parameters(&format!("{} {number}", shortened(name)), now, now + life)?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = parameters.self_signed(&key).map_err(AuthorityError::Certificate)?;
        Self::read(&certificate.pem(), &key.serialize_pem())
    }

    /// Loads an existing authority. If the PEM holds several certificates, uses the first.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Authority`], [`AuthorityError::NoAuthority`], [`AuthorityError::OtherKey`].
    pub fn read(certificate: &str, key: &str) -> Result<Self, AuthorityError> {
        let pem = Issued { certificate: certificate.to_owned(), key: key.to_owned() };
        let key = KeyPair::from_pem(key).map_err(AuthorityError::Authority)?;
        let der = CertificateDer::from_pem_slice(certificate.as_bytes()).ok().filter(has_writable_name);
        let der = der.ok_or(AuthorityError::Authority(rcgen::Error::CouldNotParseCertificate))?;
        if !is_key_of(&key, &der) {
            return Err(AuthorityError::OtherKey);
        }
        let issuer = Issuer::from_ca_cert_der(&der, key).map_err(AuthorityError::Authority)?;
        let certificate = Certificate::read(&der).filter(|certificate| certificate.is_authority);
        Ok(Self { issuer, certificate: certificate.ok_or(AuthorityError::NoAuthority)?, pem })
    }

    /// Whether the subject is one that [`Self::make`] generates for `name`. This distinguishes it from other
    /// authorities, but proves nothing.
    #[must_use]
    pub fn is_named(&self, name: &str) -> bool {
        self.certificate.subject.contains(&format!("CN={} ", shortened(name)))
    }

    /// Its certificate and key.
    #[must_use]
    pub fn pem(&self) -> &Issued {
        &self.pem
    }

    /// Issues a certificate for host names and IP addresses. It does not outlive the authority.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Certificate`] if one of the names is invalid.
    pub fn issue(
        &self,
        names: &[String],
        usage: Usage,
        now: SystemTime,
        life: Duration,
    ) -> Result<Issued, AuthorityError> {
        let failed = AuthorityError::Certificate;
        let key = KeyPair::generate().map_err(failed)?;
        let until = (now + life).min(self.certificate.not_after);
        let mut parameters = parameters(names.first().map_or("ferrymq", String::as_str), now, until)?;
        let with_names = CertificateParams::new(names.to_vec()).map_err(failed)?;
        parameters.subject_alt_names = with_names.subject_alt_names;
        parameters.use_authority_key_identifier_extension = true;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = match usage {
            Usage::Server => vec![ExtendedKeyUsagePurpose::ServerAuth],
            Usage::BothEnds => vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
        };
        let certificate = parameters.signed_by(&key, &self.issuer).map_err(failed)?;
        Ok(Issued { certificate: certificate.pem(), key: key.serialize_pem() })
    }
}

/// Whether the certificate matches `key`. rcgen signs with any key, without checking.
fn is_key_of(key: &KeyPair, der: &CertificateDer<'_>) -> bool {
    let Ok((_, parsed)) = X509Certificate::from_der(der) else { return false };
    parsed.public_key().subject_public_key.data[..] == *key.public_key_raw()
}

/// Whether rcgen can write the authority's name into the certificates it signs. rcgen parses some names that it panics
/// on when writing.
fn has_writable_name(der: &CertificateDer<'_>) -> bool {
    let Ok((_, parsed)) = X509Certificate::from_der(der) else { return false };
    parsed.subject().iter_attributes().all(|attribute| {
        let arcs: Vec<u64> = attribute.attr_type().iter().into_iter().flatten().collect();
        let value = attribute.attr_value();
        let is_unprintable = value.header.tag() == Tag::PrintableString && value.data.contains(&b'?');
        matches!(arcs[..], [0..=2, _, ..]) && !is_unprintable
    })
}

/// Truncates an authority's name to leave room for its number.
fn shortened(name: &str) -> String {
    name.chars().take(50).collect()
}

fn parameters(name: &str, now: SystemTime, until: SystemTime) -> Result<CertificateParams, AuthorityError> {
    let mut parameters = CertificateParams::new(Vec::new()).map_err(AuthorityError::Certificate)?;
    let mut subject = DistinguishedName::new();
    // A common name has 64 characters at most: RFC 5280, appendix A.1, ub-common-name.
    subject.push(DnType::CommonName, name.chars().take(64).collect::<String>());
    subject.push(DnType::OrganizationName, "FerryMQ");
    parameters.distinguished_name = subject;
    parameters.not_before = (now - BACKDATED).into();
    parameters.not_after = until.min(SystemTime::UNIX_EPOCH + CALENDAR).into();
    Ok(parameters)
}
