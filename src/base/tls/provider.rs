//! The single crypto provider.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};

/// Installs aws-lc-rs as the process-wide crypto provider. Call it first in `main`; further calls have no effect.
pub fn install() {
    if aws_lc_rs::default_provider().install_default().is_err() {
        tracing::debug!("an implementation of cryptography was installed before");
    }
}

/// Returns the provider for this crate's TLS configs, which must not depend on whether [`install`] was called.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(aws_lc_rs::default_provider()))
}
