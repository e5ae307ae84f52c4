//! TLS configuration for outgoing connections.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};

use super::cipher_suites;
use super::error::TlsError;
use super::keystore::{self, TRUSTSTORE};
use super::settings::TlsSettings;
use super::truststore::Trust;
use super::verifier::ServerVerifier;

/// A configuration with rustls's defaults that presents no certificate, and trusts `roots`.
pub fn anonymous_client_config(roots: RootCertStore) -> ClientConfig {
    ClientConfig::builder_with_provider(Arc::new(cipher_suites::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the default provider supports the default versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
}

/// The configuration for a client that is not a broker. Without a keystore it presents no certificate. Without a
/// truststore it trusts the system's CAs, as Java does.
///
/// # Errors
/// Names the setting, the file and the remedy.
pub fn client_config(settings: &TlsSettings) -> Result<Arc<ClientConfig>, TlsError> {
    let versions = cipher_suites::versions(&settings.protocols)?;
    let provider = Arc::new(cipher_suites::provider(&settings.cipher_suites)?);
    let identity = if settings.has_identity() {
        Some(Arc::new(SingleCertAndKey::from(keystore::certified(keystore::identity(settings)?, &provider)?)))
    } else {
        None
    };
    let algorithms = provider.signature_verification_algorithms;

    let trust = match keystore::trusted(settings)? {
        none if none.is_empty() => Trust::from_system(algorithms).ok_or_else(|| {
            let reason = "is not set, and this machine has no system CA certificates; set it to a file with CA certificates, or install ca-certificates";
            TlsError::new(TRUSTSTORE, reason)
        })?,
        trusted => Trust::new(trusted, algorithms).map_err(|error| TlsError::unreadable(TRUSTSTORE, &error))?,
    };
    build(provider, &versions, trust, settings.check_host, identity).map(Arc::new)
}

/// Verifies the server against `trust`, and its host name if `check_host` is set. Presents `identity` if there is one.
pub(super) fn build(
    provider: Arc<CryptoProvider>,
    versions: &[&'static SupportedProtocolVersion],
    trust: Trust,
    check_host: bool,
    identity: Option<Arc<SingleCertAndKey>>,
) -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_protocol_versions(versions).map_err(|error| TlsError::incompatible_suites(&error))?;
    let verifier = Arc::new(ServerVerifier { trust, check_host });
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    Ok(match identity {
        Some(identity) => builder.with_client_cert_resolver(identity),
        None => builder.with_no_client_auth(),
    })
}
