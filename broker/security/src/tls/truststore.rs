//! The truststore, including certificates that Java accepts and `webpki` rejects. Existing clusters use them.
//!
//! Only CA certificates act as trust anchors. A client certificate in the truststore trusts that client, and not the
//! certificates that it signs. Accepted beyond `webpki`:
//!
//! - A certificate that is itself in the truststore, even if marked as a CA. `openssl req -x509` creates these.
//! - A version 1 certificate signed directly by a trusted CA. `openssl x509 -req` creates these without an extension
//!   file, as many Kafka guides do.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore};
use webpki::RawPublicKeyEntity;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

/// Trusted certificates and the allowed signature algorithms.
#[derive(Debug, Clone)]
pub struct Trust {
    /// The CA certificates.
    pub roots: Arc<RootCertStore>,
    /// The subjects of all certificates. Clients use them to choose which certificate to present.
    pub subjects: Vec<DistinguishedName>,
    certificates: Vec<CertificateDer<'static>>,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// # Errors
    /// A certificate cannot be parsed.
    pub fn new(
        certificates: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Result<Self, Error> {
        let mut all = RootCertStore::empty();
        let mut roots = RootCertStore::empty();
        for certificate in &certificates {
            all.add(certificate.clone())?;
            if parse(certificate).is_some_and(|parsed| is_ca(&parsed)) {
                roots.add(certificate.clone())?;
            }
        }
        Ok(Self { roots: Arc::new(roots), subjects: all.subjects(), certificates, algorithms })
    }

    /// The system's CAs, skipping unparsable ones. `None` if there are none.
    pub fn from_system(algorithms: WebPkiSupportedAlgorithms) -> Option<Self> {
        let certificates = rustls_native_certs::load_native_certs().certs;
        let mut roots = RootCertStore::empty();
        let (added, _) = roots.add_parsable_certificates(certificates.iter().cloned());
        (added > 0).then(|| Self { subjects: roots.subjects(), roots: Arc::new(roots), certificates, algorithms })
    }

    /// Whether one of the two exceptions in the module documentation applies.
    pub fn accepts(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> bool {
        let Some(parsed) = parse(certificate) else { return false };
        let now = i64::try_from(now.as_secs()).ok().and_then(|secs| ASN1Time::from_timestamp(secs).ok());
        if !now.is_some_and(|now| parsed.validity().is_valid_at(now)) {
            return false;
        }
        self.certificates.contains(certificate)
            || (parsed.version() == X509Version::V1 && self.is_signed_by_ca(&parsed))
    }

    fn is_signed_by_ca(&self, certificate: &X509Certificate<'_>) -> bool {
        self.certificates.iter().filter_map(parse).filter(is_ca).any(|issuer| {
            issuer.subject().as_raw() == certificate.issuer().as_raw()
                && self.algorithms.all.iter().any(|algorithm| {
                    let signature = &certificate.signature_value.data;
                    let key = SubjectPublicKeyInfoDer::from(issuer.public_key().raw);
                    let key = RawPublicKeyEntity::try_from(&key);
                    key.is_ok_and(|key| {
                        key.verify_signature(*algorithm, certificate.tbs_certificate.as_ref(), signature).is_ok()
                    })
                })
        })
    }

    /// Verifies a TLS 1.2 handshake signature, also for version 1 certificates, which `rustls` cannot parse.
    pub fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(key) = v1_public_key(certificate) else {
            return verify_tls12_signature(message, certificate, signed, &self.algorithms);
        };
        let algorithms = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let is_valid = RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
            let mut algorithms = algorithms.iter().flat_map(|(_, algorithms)| algorithms.iter());
            algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok())
        });
        if is_valid { Ok(HandshakeSignatureValid::assertion()) } else { Err(CertificateError::BadSignature.into()) }
    }

    /// The same for TLS 1.3.
    pub fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match v1_public_key(certificate) {
            Some(key) => verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms),
            None => verify_tls13_signature(message, certificate, signed, &self.algorithms),
        }
    }
}

/// The certificates of a peer's chain that may sign others. webpki ignores their key usage.
pub fn issuers<'a>(intermediates: &[CertificateDer<'a>]) -> Vec<CertificateDer<'a>> {
    intermediates.iter().filter(|certificate| parse(certificate).is_some_and(|it| is_ca(&it))).cloned().collect()
}

/// Whether the certificate may act as a trust anchor (Java's `PKIXValidator.verifyTrustAnchor`).
fn is_ca(certificate: &X509Certificate<'_>) -> bool {
    if certificate.version() != X509Version::V3 {
        return true;
    }
    let has_ca_flag = certificate.basic_constraints().is_ok_and(|found| found.is_some_and(|found| found.value.ca));
    has_ca_flag && certificate.key_usage().is_ok_and(|found| found.is_none_or(|found| found.value.key_cert_sign()))
}

/// The public key of a version 1 certificate, or `None` for other versions.
fn v1_public_key<'a>(certificate: &'a CertificateDer<'_>) -> Option<SubjectPublicKeyInfoDer<'a>> {
    let parsed = parse(certificate).filter(|parsed| parsed.version() == X509Version::V1)?;
    Some(SubjectPublicKeyInfoDer::from(parsed.tbs_certificate.subject_pki.raw))
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(certificate).ok().map(|(_, parsed)| parsed)
}
