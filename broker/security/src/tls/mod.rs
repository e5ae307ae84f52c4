//! TLS: builds `rustls` configurations from Kafka's `ssl.*` settings, and maps client certificates to principals.

mod certificate_probe;
mod cipher_suites;
mod client;
mod context;
mod distinguished_name;
mod ec_key;
mod error;
#[cfg(test)]
mod impersonation_tests;
mod inline;
mod java_case;
mod java_pattern;
mod jks;
mod keystore;
mod node_identity;
mod pem;
mod principal_mapper;
mod settings;
mod truststore;
mod verifier;

#[cfg(test)]
mod tests;

pub use certificate_probe::CertificateProbe;
pub use client::{anonymous_client_config, client_config};
pub use context::{NodeAuth, PrincipalError, TlsContext, check_validity};
pub use error::TlsError;
pub use inline::inline_settings;
pub use node_identity::NodeCertError;
pub use settings::{SETTINGS as TLS_SETTINGS, TlsSettings};

#[doc(hidden)]
pub use crate::compat::in_tls::*;
