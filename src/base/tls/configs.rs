//! TLS configs: TLS 1.2 and 1.3, with the ciphers that rustls considers safe.

use std::sync::Arc;

use rustls::{
    ClientConfig, ServerConfig,
    client::Resumption,
    pki_types::ServerName,
    server::{NoServerSessionStorage, WebPkiClientVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::{
    Certificate, Identity, IdentityError, Side, files::CA_FILE, identity::authorities, peer::OfCluster,
    provider::provider,
};

/// The broker's TLS config for client connections. Clients present no certificate.
pub struct ClientTlsConfig {
    certificate: Certificate,
    /// Accepts client connections.
    pub acceptor: TlsAcceptor,
}

impl Side for ClientTlsConfig {
    type Name = ();

    fn make(identity: &Identity, (): &()) -> Result<Self, String> {
        let server = server(&identity.key)?;
        Ok(Self { certificate: identity.certificate.clone(), acceptor: TlsAcceptor::from(Arc::new(server)) })
    }

    fn certificate(&self) -> &Certificate {
        &self.certificate
    }
}

/// A broker's TLS configs within its cluster: for incoming and outgoing peer links, and for the admin API.
pub struct ClusterTlsConfig {
    certificate: Certificate,
    /// Accepts links. The peer must present a certificate of this cluster.
    pub links: TlsAcceptor,
    /// Dials links. Presents a certificate, and requires one of this cluster.
    pub dialler: TlsConnector,
    /// Accepts admin API connections. Callers present a token, not a certificate.
    pub admin: TlsAcceptor,
}

impl Side for ClusterTlsConfig {
    /// The name that the brokers' certificates are issued for.
    type Name = ServerName<'static>;

    fn make(identity: &Identity, name: &Self::Name) -> Result<Self, String> {
        if identity.authorities.is_empty() {
            return Err(format!("there is no {CA_FILE}; brokers need it to know each other by their certificates"));
        }
        let roots = Arc::new(identity.authorities.clone());
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider())
            .build()
            .map_err(|error| text(&error))?;
        let mut links = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| text(&error))?
            .with_client_cert_verifier(Arc::new(OfCluster::new(verifier, name.clone())))
            .with_cert_resolver(resolver(&identity.key));
        let mut dialler = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| text(&error))?
            .with_root_certificates(roots)
            .with_client_cert_resolver(resolver(&identity.key));
        // A resumed session skips the certificate check and enables the next resumption, so an expired certificate
        // would work forever.
        links.session_storage = Arc::new(NoServerSessionStorage {});
        dialler.resumption = Resumption::disabled();
        Ok(Self {
            certificate: identity.certificate.clone(),
            links: TlsAcceptor::from(Arc::new(links)),
            dialler: TlsConnector::from(Arc::new(dialler)),
            admin: TlsAcceptor::from(Arc::new(server(&identity.key)?)),
        })
    }

    fn certificate(&self) -> &Certificate {
        &self.certificate
    }
}

/// The TLS config of an admin API client, which trusts the brokers of one cluster.
#[derive(Clone)]
pub struct Trust {
    /// The settings of its connections.
    pub client: ClientConfig,
    /// The name that the brokers' certificates are issued for, regardless of the address dialled.
    pub name: ServerName<'static>,
    authorities: Vec<u8>,
}

impl PartialEq for Trust {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.authorities) == (&other.name, &other.authorities)
    }
}

impl Eq for Trust {}

impl std::fmt::Debug for Trust {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trust").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Why a `Trust` cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TrustError {
    /// There are no authorities.
    #[error(transparent)]
    Authorities(#[from] IdentityError),
    /// The name is not a valid host name.
    #[error("'{0}' is no name of a host")]
    Name(String),
    /// TLS cannot be set up.
    #[error("TLS cannot be set up: {0}")]
    Setup(String),
}

impl Trust {
    /// Trusts servers that present a certificate for `name`, issued by an authority in `authorities_pem`.
    ///
    /// # Errors
    ///
    /// [`TrustError`].
    pub fn new(authorities_pem: &[u8], name: &str) -> Result<Self, TrustError> {
        let name = ServerName::try_from(name.to_owned()).map_err(|_| TrustError::Name(name.to_owned()))?;
        let client = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| TrustError::Setup(error.to_string()))?
            .with_root_certificates(authorities(authorities_pem)?)
            .with_no_client_auth();
        Ok(Self { client, name, authorities: authorities_pem.to_vec() })
    }

    /// Returns a connector that uses this config.
    #[must_use]
    pub fn connector(&self) -> TlsConnector {
        TlsConnector::from(Arc::new(self.client.clone()))
    }
}

fn server(key: &Arc<CertifiedKey>) -> Result<ServerConfig, String> {
    let server = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_no_client_auth()
        .with_cert_resolver(resolver(key));
    Ok(server)
}

fn resolver(key: &Arc<CertifiedKey>) -> Arc<SingleCertAndKey> {
    Arc::new(SingleCertAndKey::from((**key).clone()))
}
