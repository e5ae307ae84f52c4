//! The HTTP client for the manager and its workloads, which are on the same machine.

use std::time::Duration;

use millrace_aws_client::http::{direct, no_tls};

use crate::error::{Context, Result};

/// A client without a proxy, redirects or trusted certificates.
pub fn client(timeout: Duration) -> Result<reqwest::Client> {
    direct(no_tls()).timeout(timeout).build().context("failed to create an HTTP client")
}

/// `object_store` builds no client without a process-wide provider.
#[allow(deprecated, reason = "the workspace uses ring, which lacks post-quantum key exchange")]
pub fn install_crypto_provider() {
    // This fails only if a provider is installed already.
    let _ = rustls::crypto::ring::default_provider().install_default();
}
