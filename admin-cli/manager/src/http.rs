//! The HTTP client for the manager and its workloads, which are on the same machine.

use std::time::Duration;

use crate::error::{Context, Result};

/// A client without a proxy, redirects or trusted certificates.
pub fn client(timeout: Duration) -> Result<reqwest::Client> {
    install_crypto_provider();
    let builder = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
    builder.tls_certs_only([]).timeout(timeout).build().context("failed to create an HTTP client")
}

/// reqwest builds no client without a process-wide provider.
#[allow(deprecated, reason = "the workspace uses ring, which lacks post-quantum key exchange")]
pub fn install_crypto_provider() {
    // This fails only if a provider is installed already.
    let _ = rustls::crypto::ring::default_provider().install_default();
}
