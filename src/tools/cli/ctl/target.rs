//! Determines the target broker and its token.

use std::{
    fs, io,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use ferrymq_admin_api::{Client, ClientError, Configuration, InternalTls};
use ferrymq_tls::{CA_FILE, Trust, TrustError};

use super::Arguments;

/// Why the target broker cannot be determined.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    /// The configuration file cannot be read.
    #[error(
        "cannot read {path}: {source}; name the broker's configuration file by --config, or its admin API by --admin and --token-file"
    )]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// The configuration file is invalid.
    #[error("{path} is no broker's configuration: {source}")]
    NotConfiguration {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: serde_json::Error,
    },
    /// The admin API's address in the configuration file is invalid.
    #[error(
        "{path} names '{address}' as the address of the admin API, which is no address and port; write one such as [::]:7500"
    )]
    Address {
        /// The file.
        path: PathBuf,
        /// The invalid address.
        address: String,
    },
    /// The token cannot be read.
    #[error("cannot read the token from {path}: {source}; name its file by --token-file")]
    Token {
        /// The file.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// The authorities cannot be read.
    #[error("cannot read the authorities from {path}: {source}; name their file by --ca-file")]
    Authorities {
        /// The file.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// The authorities cannot be used to verify the broker.
    #[error("{path} cannot be used to know the broker by: {source}")]
    Trust {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: TrustError,
    },
    /// The authorities or the server name for TLS are missing.
    #[error(
        "'{base}' is called over TLS, and it is not known whom to trust; name the broker's configuration file by --config, or \
         the authorities by --ca-file and the name in the broker's certificate by --server-name"
    )]
    Nobody {
        /// The address.
        base: String,
    },
    /// The address or the token is invalid.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Returns a client for the broker that `arguments` select.
pub(super) fn client(arguments: &Arguments) -> Result<Client, TargetError> {
    // The configuration file is not needed if both the address and the token file are given.
    let configuration = match (&arguments.admin, &arguments.token_file) {
        (Some(_), Some(_)) => None,
        _ => Some(configuration(&arguments.config)?),
    };
    let tls = configuration.as_ref().and_then(|configuration| configuration.internal_tls.as_ref());
    let base = match (&arguments.admin, &configuration) {
        (Some(admin), _) => admin.clone(),
        (None, Some(configuration)) => base(&arguments.config, &configuration.admin_listen, tls.is_some())?,
        (None, None) => String::new(),
    };
    let trust = if base.starts_with("https:") { Some(trust(arguments, tls, &base)?) } else { None };
    let token_file = match (&arguments.token_file, configuration) {
        (Some(file), _) => file.clone(),
        (None, Some(configuration)) => configuration.token_file,
        (None, None) => PathBuf::new(),
    };
    let token = fs::read_to_string(&token_file).map_err(|source| TargetError::Token { path: token_file, source })?;
    Ok(match trust {
        Some(trust) => Client::over_tls(&base, &token, &trust)?,
        None => Client::new(&base, &token)?,
    })
}

/// Returns how to verify the broker's certificate: from `arguments`, or else from the broker's own configuration.
fn trust(arguments: &Arguments, tls: Option<&InternalTls>, base: &str) -> Result<Trust, TargetError> {
    let nobody = || TargetError::Nobody { base: base.to_owned() };
    let path = arguments.ca_file.clone().or_else(|| tls.map(|tls| tls.directory.join(CA_FILE))).ok_or_else(nobody)?;
    let name = arguments.server_name.clone().or_else(|| tls.map(|tls| tls.name.clone())).ok_or_else(nobody)?;
    let authorities = fs::read(&path).map_err(|source| TargetError::Authorities { path: path.clone(), source })?;
    Trust::new(&authorities, &name).map_err(|source| TargetError::Trust { path, source })
}

fn configuration(path: &Path) -> Result<Configuration, TargetError> {
    let text = fs::read(path).map_err(|source| TargetError::Unreadable { path: path.to_owned(), source })?;
    serde_json::from_slice(&text).map_err(|source| TargetError::NotConfiguration { path: path.to_owned(), source })
}

/// Returns the base URL of the local broker that listens on `listen`.
fn base(path: &Path, listen: &str, tls: bool) -> Result<String, TargetError> {
    let wrong = || TargetError::Address { path: path.to_owned(), address: listen.to_owned() };
    let mut address: SocketAddr = listen.parse().map_err(|_| wrong())?;
    if address.ip().is_unspecified() {
        // On `[::]` the broker always listens on IPv4, but on IPv6 only if the machine has it.
        address = (Ipv4Addr::LOCALHOST, address.port()).into();
    }
    Ok(format!("{}://{address}", if tls { "https" } else { "http" }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_listens_everywhere_is_asked_at_the_loopback() {
        let path = Path::new("broker.json");
        assert_eq!(base(path, "0.0.0.0:7500", false).unwrap(), "http://127.0.0.1:7500");
        assert_eq!(base(path, "[::]:7500", true).unwrap(), "https://127.0.0.1:7500");
        assert_eq!(base(path, "10.0.0.7:7501", false).unwrap(), "http://10.0.0.7:7501");
        assert!(matches!(base(path, "7500", false), Err(TargetError::Address { .. })));
    }
}
