//! Kafka's `ssl.*` settings of one listener (`SslConfigs.java`, `BrokerSecurityConfigs.java`).

use std::path::PathBuf;

use crate::secret::Secret;

/// Whether clients must present a certificate (`ssl.client.auth`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    /// Optional, but a presented certificate must be valid.
    Requested,
    Required,
}

/// A keystore or truststore file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreFile {
    pub(super) location: Option<PathBuf>,
    pub(super) password: Option<Secret>,
}

/// A listener's TLS settings, before any file is read or any value is validated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsSettings {
    pub(super) keystore: StoreFile,
    /// Inline PEM from `ssl.keystore.key` and `ssl.keystore.certificate.chain`.
    pub(super) key: Option<Secret>,
    pub(super) chain: Option<Secret>,
    pub(super) key_password: Option<Secret>,
    pub(super) truststore: StoreFile,
    /// `ssl.truststore.certificates`.
    pub(super) trusted: Option<Secret>,
    pub(super) client_auth: ClientAuth,
    pub(super) protocols: Vec<String>,
    pub(super) cipher_suites: Vec<String>,
    pub(super) principal_rules: String,
    /// Host name verification: `ssl.endpoint.identification.algorithm` is not empty.
    pub(super) check_host: bool,
    /// Whether a reload may change the subject (`ssl.allow.dn.changes`) or remove alternative names
    /// (`ssl.allow.san.changes`).
    pub(super) allow_dn_changes: bool,
    pub(super) allow_san_changes: bool,
    /// Whether this is the inter-broker or the controller listener.
    pub(super) is_between_nodes: bool,
}

/// The settings that have an effect. Kafka's other `ssl.*` settings select parts of Java's library.
pub const SETTINGS: [&str; 18] = [
    "ssl.allow.dn.changes",
    "ssl.allow.san.changes",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.principal.mapping.rules",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
    "ssl.engine.factory.class",
];

impl TlsSettings {
    /// Whether both name the same certificate and key.
    pub fn has_keystore_of(&self, other: &TlsSettings) -> bool {
        self.keystore == other.keystore
            && self.key == other.key
            && self.chain == other.chain
            && self.key_password == other.key_password
    }

    /// `value` returns the effective value of a setting: the listener's, else the broker's, else the default.
    pub fn read(value: &dyn Fn(&str) -> Option<String>) -> Self {
        let text = |key: &str| value(key).map(|v| v.trim().to_owned()).filter(|v| !v.is_empty());
        let secret = |key: &str| text(key).map(Secret::new);
        let flag = |key: &str| text(key).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let list = |key: &str| {
            let items = text(key).unwrap_or_default();
            items.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
        };
        let store = |location: &str, password: &str| StoreFile {
            location: text(location).map(PathBuf::from),
            password: secret(password),
        };

        Self {
            keystore: store("ssl.keystore.location", "ssl.keystore.password"),
            key: secret("ssl.keystore.key"),
            chain: secret("ssl.keystore.certificate.chain"),
            key_password: secret("ssl.key.password"),
            truststore: store("ssl.truststore.location", "ssl.truststore.password"),
            trusted: secret("ssl.truststore.certificates"),
            client_auth: match text("ssl.client.auth").as_deref() {
                Some("required") => ClientAuth::Required,
                Some("requested") => ClientAuth::Requested,
                _ => ClientAuth::None,
            },
            protocols: list("ssl.enabled.protocols"),
            cipher_suites: list("ssl.cipher.suites"),
            principal_rules: value("ssl.principal.mapping.rules").unwrap_or_else(|| "DEFAULT".to_owned()),
            check_host: text("ssl.endpoint.identification.algorithm").is_some(),
            allow_dn_changes: flag("ssl.allow.dn.changes"),
            allow_san_changes: flag("ssl.allow.san.changes"),
            is_between_nodes: false,
        }
    }

    /// Says whether nodes connect to each other with these settings.
    #[must_use]
    pub fn between_nodes(self, is_between_nodes: bool) -> Self {
        Self { is_between_nodes, ..self }
    }

    /// Whether a truststore is configured, as a file or inline.
    pub fn has_truststore(&self) -> bool {
        self.truststore.location.is_some() || self.trusted.is_some()
    }

    /// Whether clients are asked for a certificate.
    pub fn requests_certificates(&self) -> bool {
        self.client_auth != ClientAuth::None
    }

    /// Whether any keystore setting is present.
    pub(super) fn has_identity(&self) -> bool {
        self.keystore.location.is_some() || self.key.is_some() || self.chain.is_some()
    }

    /// The keystore and truststore files.
    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        self.keystore.location.iter().chain(&self.truststore.location)
    }
}
