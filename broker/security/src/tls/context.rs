//! A listener's TLS configuration, built from its settings.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, ServerConfig, SupportedProtocolVersion};
use thiserror::Error;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::cipher_suites;
use super::client;
use super::distinguished_name::java_name;
use super::error::TlsError;
use super::keystore::{self, Identity, KEYSTORE, TRUSTSTORE};
use super::node_identity::{self, NodeCertError};
use super::principal_mapper::PrincipalRules;
use super::settings::{ClientAuth, TlsSettings};
use super::truststore::Trust;
use super::verifier::{ClientVerifier, ServerVerifier};
use crate::Principal;

/// The certificates, keys and principal mapping rules of one listener. Immutable: after a reload, holders of the old
/// context keep using it.
#[derive(Debug)]
pub struct TlsContext {
    server: Arc<ServerConfig>,
    client: Option<Arc<ClientConfig>>,
    rules: PrincipalRules,
    key: Arc<CertifiedKey>,
    /// Whether an enabled cipher suite works with the key.
    has_usable_suite: bool,
    certificate: CertificateInfo,
    trust: Option<Trust>,
    proof: NodeAuth,
}

/// How the listener distinguishes cluster nodes from clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeAuth {
    /// The certificate must be valid for the node.
    Certificate,
    /// No client certificate is requested (`ssl.client.auth=none`).
    NotRequested,
    /// Any trusted certificate passes (`ssl.endpoint.identification.algorithm` is empty).
    AnyCertificate,
}

/// Details of the broker's certificate.
#[derive(Debug, Clone)]
struct CertificateInfo {
    /// Leaf first.
    chain: Vec<CertificateDer<'static>>,
    subject: String,
    /// Subject alternative names.
    names: BTreeSet<String>,
    valid_from: SystemTime,
    expires: SystemTime,
}

/// Why a trusted certificate yields no principal.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PrincipalError {
    /// No mapping rule matches the distinguished name.
    #[error("no rule of ssl.principal.mapping.rules matches {0}; append DEFAULT to the rules")]
    NoMatchingRule(String),
    /// The client resumed a session whose certificate has since expired.
    #[error("the certificate of {0} is not valid now; renew it")]
    Expired(String),
}

/// Shared by the server and the client configuration.
struct Shared {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
    identity: Arc<SingleCertAndKey>,
    trust: Option<Trust>,
}

impl TlsContext {
    /// Reads the files that the settings name.
    ///
    /// # Errors
    /// Names the setting, the file and the remedy.
    pub fn load(settings: &TlsSettings) -> Result<Self, TlsError> {
        let identity = keystore::identity(settings)?;
        let info = describe(&identity)?;
        let key = keystore::certified(identity, &cipher_suites::default_provider())?;
        Self::build(settings, Arc::new(key), info, configured_trust(settings)?)
    }

    /// Like [`TlsContext::load`], with this context's certificate and key in place of the keystore.
    ///
    /// # Errors
    /// Names the setting, the file and the remedy.
    pub fn with_settings(&self, settings: &TlsSettings) -> Result<Self, TlsError> {
        Self::build(settings, self.key.clone(), self.certificate.clone(), configured_trust(settings)?)
    }

    /// Like [`TlsContext::with_settings`] for an empty truststore file, which trusts no peer. `None` for any other.
    pub fn with_empty_truststore(&self, settings: &TlsSettings) -> Option<Self> {
        let build = || Self::build(settings, self.key.clone(), self.certificate.clone(), Some(Vec::new()));
        keystore::is_truststore_empty(settings).then(build)?.ok()
    }

    fn build(
        settings: &TlsSettings,
        key: Arc<CertifiedKey>,
        info: CertificateInfo,
        trusted: Option<Vec<CertificateDer<'static>>>,
    ) -> Result<Self, TlsError> {
        let rules = PrincipalRules::parse(&settings.principal_rules)?;
        let versions = cipher_suites::versions(&settings.protocols)?;
        let provider = Arc::new(cipher_suites::provider(&settings.cipher_suites)?);
        let trust = trusted.map(|trusted| Trust::new(trusted, provider.signature_verification_algorithms));
        let trust = trust.transpose().map_err(|error| TlsError::unreadable(TRUSTSTORE, &error))?;
        let has_usable_suite = provider.cipher_suites.iter().any(|suite| {
            versions.contains(&suite.version()) && suite.usable_for_signature_algorithm(key.key.algorithm())
        });

        let shared = Shared { provider, versions, identity: Arc::new(SingleCertAndKey::from(key.clone())), trust };
        let server = Arc::new(shared.server(settings.client_auth)?);
        let client = shared.client(settings.check_host)?.map(Arc::new);
        let proof = match (settings.client_auth, settings.check_host) {
            (ClientAuth::None, _) => NodeAuth::NotRequested,
            (_, false) => NodeAuth::AnyCertificate,
            (_, true) => NodeAuth::Certificate,
        };
        Ok(Self { server, client, rules, key, has_usable_suite, certificate: info, trust: shared.trust, proof })
    }

    /// Validates a reload as Kafka does (`SslFactory.java`): clients and other brokers may depend on the certificate's
    /// names.
    ///
    /// # Errors
    /// It has expired or is not valid yet. Or the subject changed or an alternative name was removed, and no setting
    /// allows that. Or no cipher suite fits the key. Or nodes use the listener, and its own truststore would stop
    /// accepting its certificate.
    pub fn may_replace(&self, old: &Self, settings: &TlsSettings) -> Result<(), TlsError> {
        self.check_certificate_change(old, settings)?;
        if old.has_usable_suite && !self.has_usable_suite {
            let reason = "none of them works with the certificate's key; enable one for its algorithm, or TLSv1.3";
            return Err(TlsError::new("ssl.cipher.suites", reason));
        }

        // The peers' truststores are unknown. One that accepted this node's certificate is probably the same as theirs.
        if settings.is_between_nodes
            && old.verify_own_certificate().is_ok()
            && let Err(error) = self.verify_own_certificate()
        {
            if self.has_certificate_of(old) {
                let reason = format!(
                    "it rejects this node's own certificate ({error}), so new connections between nodes fail; replace the certificates of all nodes before you remove their CA"
                );
                return Err(TlsError::new(TRUSTSTORE, reason));
            }

            let reason = format!(
                "other nodes would reject the certificate, because this node's truststore does ({error}); trust its CA on all nodes first, and allow it for clients and servers"
            );
            return Err(TlsError::new(KEYSTORE, reason));
        }
        Ok(())
    }

    /// Whether both present the same certificate chain.
    pub fn has_certificate_of(&self, other: &Self) -> bool {
        self.certificate.chain == other.certificate.chain
    }

    /// Verifies the certificate as a node with the same settings would, apart from the host name.
    fn verify_own_certificate(&self) -> Result<(), rustls::Error> {
        let trust = self.trust.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        let (leaf, intermediates) = self.certificate.chain.split_first().ok_or(CertificateError::BadEncoding)?;
        let now = UnixTime::now();

        let servers = ServerVerifier { trust: trust.clone(), check_host: false };
        servers.verify_server_cert(leaf, intermediates, &ServerName::from(Ipv4Addr::UNSPECIFIED), &[], now)?;

        if self.proof != NodeAuth::NotRequested {
            let clients = ClientVerifier::new(trust.clone(), true, self.server.crypto_provider().clone());
            clients.map_err(|_| CertificateError::UnknownIssuer)?.verify_client_cert(leaf, intermediates, now)?;
        }
        Ok(())
    }

    fn check_certificate_change(&self, old: &Self, settings: &TlsSettings) -> Result<(), TlsError> {
        let new = &self.certificate;
        let old = &old.certificate;
        let now = SystemTime::now();
        if new.expires < now.min(old.expires) {
            return Err(TlsError::new(KEYSTORE, "the new certificate has expired"));
        }
        if new.valid_from > now.max(old.valid_from) {
            let seconds = new.valid_from.duration_since(now).unwrap_or_default().as_secs() + 1;
            return Err(TlsError::new(KEYSTORE, format!("the new certificate is not valid for another {seconds} s")));
        }

        if !settings.allow_dn_changes && new.subject != old.subject {
            let reason = format!(
                "the new certificate is for {}, and the one in use for {}; restart the broker, or set ssl.allow.dn.changes=true",
                new.subject, old.subject
            );
            return Err(TlsError::new(KEYSTORE, reason));
        }

        match old.names.difference(&new.names).next() {
            Some(name) if !settings.allow_san_changes => {
                let reason = format!(
                    "the new certificate lacks {name}, which the one in use has; restart the broker, or set ssl.allow.san.changes=true"
                );
                Err(TlsError::new(KEYSTORE, reason))
            }
            _ => Ok(()),
        }
    }

    /// For incoming connections.
    pub fn server(&self) -> &Arc<ServerConfig> {
        &self.server
    }

    /// For connections to other brokers. `None` without a truststore.
    pub fn client(&self) -> Option<&Arc<ClientConfig>> {
        self.client.as_ref()
    }

    /// The subject of the broker's certificate.
    pub fn subject(&self) -> &str {
        &self.certificate.subject
    }

    /// When the broker's certificate becomes valid.
    pub fn valid_from(&self) -> SystemTime {
        self.certificate.valid_from
    }

    /// When the broker's certificate expires.
    pub fn expires(&self) -> SystemTime {
        self.certificate.expires
    }

    /// How peers prove that they are cluster nodes.
    pub fn node_auth(&self) -> NodeAuth {
        self.proof
    }

    /// Checks that the certificate belongs to `node`, which is reachable at one of `hosts`. Every peer passes if the
    /// listener requests no certificates.
    ///
    /// # Errors
    /// The certificate is missing or not valid for that node.
    pub fn check_node<H: AsRef<str>>(
        &self,
        certificate: Option<&CertificateDer<'_>>,
        node: i32,
        hosts: &[H],
    ) -> Result<(), NodeCertError> {
        match (self.proof, certificate) {
            (NodeAuth::NotRequested, _) | (NodeAuth::AnyCertificate, Some(_)) => Ok(()),
            (NodeAuth::AnyCertificate | NodeAuth::Certificate, None) => Err(NodeCertError::Missing),
            (NodeAuth::Certificate, Some(certificate)) => node_identity::check(certificate, node, hosts),
        }
    }

    /// Maps a client's certificate chain to its principal (`DefaultKafkaPrincipalBuilder.java`). Also checks expiry: on
    /// session resumption, `rustls` returns the chain of the first handshake without validating it again.
    ///
    /// # Errors
    /// No mapping rule matches, or the certificate is outside its validity period.
    pub fn principal(&self, certificates: Option<&[CertificateDer<'_>]>) -> Result<Principal, PrincipalError> {
        let certificate = certificates.and_then(<[_]>::first);
        certificate.map(check_validity).transpose()?;
        self.principal_of_connection(certificate)
    }

    /// The principal of an established connection, which outlives its certificate.
    ///
    /// # Errors
    /// No mapping rule matches.
    pub fn principal_of_connection(
        &self,
        certificate: Option<&CertificateDer<'_>>,
    ) -> Result<Principal, PrincipalError> {
        let Some(certificate) = certificate else { return Ok(Principal::anonymous()) };
        let name = java_name(parse_peer(certificate)?.subject());
        self.rules.apply(&name).map(Principal::user).ok_or(PrincipalError::NoMatchingRule(name))
    }
}

/// # Errors
/// The peer's certificate is outside its validity period.
pub fn check_validity(certificate: &CertificateDer<'_>) -> Result<(), PrincipalError> {
    let parsed = parse_peer(certificate)?;
    if parsed.validity().is_valid() { Ok(()) } else { Err(PrincipalError::Expired(java_name(parsed.subject()))) }
}

fn parse_peer<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, PrincipalError> {
    let parsed = X509Certificate::from_der(certificate).map(|(_, parsed)| parsed);
    parsed.map_err(|_| PrincipalError::NoMatchingRule("an unparsable certificate".to_owned()))
}

/// `None` without a truststore.
fn configured_trust(settings: &TlsSettings) -> Result<Option<Vec<CertificateDer<'static>>>, TlsError> {
    keystore::trusted(settings).map(keystore::non_empty)
}

fn describe(identity: &Identity) -> Result<CertificateInfo, TlsError> {
    let parsed = identity.chain.first().and_then(|certificate| X509Certificate::from_der(certificate).ok());
    let (_, parsed) = parsed.ok_or_else(|| TlsError::new(KEYSTORE, "its certificate cannot be read"))?;
    let names = parsed.subject_alternative_name().ok().flatten();
    let names = names.map(|names| names.value.general_names.iter().map(ToString::to_string).collect());
    let time = |seconds: i64| SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
    Ok(CertificateInfo {
        chain: identity.chain.clone(),
        subject: java_name(parsed.subject()),
        names: names.unwrap_or_default(),
        valid_from: time(parsed.validity().not_before.timestamp()),
        expires: time(parsed.validity().not_after.timestamp()),
    })
}

impl Shared {
    fn server(&self, auth: ClientAuth) -> Result<ServerConfig, TlsError> {
        let builder = ServerConfig::builder_with_provider(self.provider.clone());
        let builder =
            builder.with_protocol_versions(&self.versions).map_err(|error| TlsError::incompatible_suites(&error))?;
        let mut config =
            builder.with_client_cert_verifier(self.verifier(auth)?).with_cert_resolver(self.identity.clone());
        config.ignore_client_order = true;
        // Session resumption saves the broker a signature.
        config.ticketer = ring::Ticketer::new().map_err(|error| TlsError::incompatible_suites(&error))?;
        Ok(config)
    }

    fn verifier(&self, auth: ClientAuth) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        if auth == ClientAuth::None {
            return Ok(WebPkiClientVerifier::no_client_auth());
        }
        let Some(trust) = &self.trust else {
            let reason = "is not set, and ssl.client.auth requests client certificates; set it to a file with their CA certificates, or set ssl.client.auth=none";
            return Err(TlsError::new(TRUSTSTORE, reason));
        };
        let verifier = ClientVerifier::new(trust.clone(), auth == ClientAuth::Required, self.provider.clone());
        Ok(Arc::new(verifier.map_err(|error| TlsError::new(TRUSTSTORE, format!("cannot be used: {error}")))?))
    }

    fn client(&self, check_host: bool) -> Result<Option<ClientConfig>, TlsError> {
        let Some(trust) = self.trust.clone() else { return Ok(None) };
        client::build(self.provider.clone(), &self.versions, trust, check_host, Some(self.identity.clone())).map(Some)
    }
}
