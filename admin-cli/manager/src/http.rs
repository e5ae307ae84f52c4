//! HTTP clients: for the manager and its workloads, and for S3.

use std::time::Duration;

use millrace_http_client::{direct, no_tls};
use object_store::aws::AmazonS3Builder;
use object_store::{ClientOptions, RetryConfig};

use crate::error::{Context, Result};

const S3_READ_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_S3_RETRIES: usize = 3;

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

/// A client of one bucket. Unless the caller adds keys, it asks the instance metadata service for them.
pub(crate) fn s3(bucket: &str, region: Option<&str>) -> AmazonS3Builder {
    install_crypto_provider();
    let options = ClientOptions::new().with_timeout_disabled().with_read_timeout(S3_READ_TIMEOUT).with_allow_http(true);

    AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(region.unwrap_or("us-east-1"))
        .with_client_options(options)
        .with_retry(RetryConfig { max_retries: MAX_S3_RETRIES, ..RetryConfig::default() })
}
