//! Verifies peer certificates: the checks of `rustls`, plus the exceptions of [`Trust`].

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::truststore::{Trust, issuers};

/// The signature methods that both verifier traits of `rustls` require, delegated to the [`Trust`] in a field.
macro_rules! signature_methods {
    ($trust:ident) => {
        signature_methods!($trust, verify_tls12_signature);
        signature_methods!($trust, verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.$trust.algorithms.supported_schemes()
        }
    };
    ($trust:ident, $method:ident) => {
        fn $method(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            dss: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.$trust.$method(message, cert, dss)
        }
    };
}

/// Verifies client certificates.
#[derive(Debug)]
pub struct ClientVerifier {
    trust: Trust,
    required: bool,
    /// `None` if the truststore has no CA, only individual client certificates.
    webpki: Option<Arc<dyn ClientCertVerifier>>,
}

impl ClientVerifier {
    /// If `required`, a client without a certificate is rejected.
    pub fn new(
        trust: Trust,
        required: bool,
        provider: Arc<rustls::crypto::CryptoProvider>,
    ) -> Result<Self, VerifierBuilderError> {
        let build = || WebPkiClientVerifier::builder_with_provider(trust.roots.clone(), provider).build();
        let webpki = (!trust.roots.is_empty()).then(build).transpose()?;
        Ok(Self { trust, required, webpki })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.subjects
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        // webpki ignores the key usage. The client proves its identity with a signature (RFC 8446, 4.4.2.2).
        let (_, parsed) = X509Certificate::from_der(end_entity).map_err(|_| CertificateError::BadEncoding)?;
        if parsed.key_usage().map_or(true, |usage| usage.is_some_and(|usage| !usage.value.digital_signature())) {
            return Err(CertificateError::InvalidPurpose.into());
        }

        let verified = match &self.webpki {
            Some(webpki) => webpki.verify_client_cert(end_entity, &issuers(intermediates), now),
            None => Err(CertificateError::UnknownIssuer.into()),
        };
        match verified {
            Err(_) if self.trust.accepts(end_entity, now) => Ok(ClientCertVerified::assertion()),
            verified => verified,
        }
    }

    signature_methods!(trust);
}

/// Verifies the certificates of brokers on outgoing connections.
#[derive(Debug)]
pub struct ServerVerifier {
    pub trust: Trust,
    /// Enables host name verification.
    pub check_host: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let trust = &self.trust;
        let accepted = trust.accepts(end_entity, now);
        if !accepted || self.check_host {
            let parsed = ParsedCertificate::try_from(end_entity)?;
            if !accepted {
                let algorithms = trust.algorithms.all;
                let issuers = issuers(intermediates);
                verify_server_cert_signed_by_trust_anchor(&parsed, &trust.roots, &issuers, now, algorithms)?;
            }
            if self.check_host {
                verify_server_name(&parsed, server_name)?;
            }
        }

        Ok(ServerCertVerified::assertion())
    }

    signature_methods!(trust);
}
