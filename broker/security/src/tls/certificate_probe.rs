//! Fetches a server's certificate without verifying it, to report its expiry.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use super::cipher_suites;
use super::error::TlsError;

/// A verifier that accepts and records any server certificate.
#[derive(Debug)]
pub struct CertificateProbe {
    certificate: OnceLock<Vec<u8>>,
    schemes: Vec<SignatureScheme>,
}

impl CertificateProbe {
    /// Returns the probe and its client configuration. The server is unauthenticated: send nothing after the handshake.
    ///
    /// # Errors
    /// Never in practice: the default cipher suites and protocol versions are compatible.
    pub fn new() -> Result<(Arc<CertificateProbe>, Arc<ClientConfig>), TlsError> {
        let provider = Arc::new(cipher_suites::provider(&[])?);
        let schemes = provider.signature_verification_algorithms.supported_schemes();
        let probe = Arc::new(CertificateProbe { certificate: OnceLock::new(), schemes });
        let builder =
            ClientConfig::builder_with_provider(provider).with_protocol_versions(&cipher_suites::versions(&[])?);
        let builder = builder.map_err(|error| TlsError::incompatible_suites(&error))?.dangerous();
        let config = builder.with_custom_certificate_verifier(probe.clone()).with_no_client_auth();
        Ok((probe, Arc::new(config)))
    }

    /// The server's certificate in DER. Available even if the server aborted the handshake after sending it.
    pub fn certificate(&self) -> Option<&[u8]> {
        self.certificate.get().map(Vec::as_slice)
    }
}

impl ServerCertVerifier for CertificateProbe {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.certificate.get_or_init(|| end_entity.to_vec());
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.schemes.clone()
    }
}
