//! Writes a client's keystore and truststore as the text of settings, for a process that cannot read the files.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::error::TlsError;
use super::keystore;
use super::settings::TlsSettings;

const LINE_BYTES: usize = 48;

/// The settings that give a client the same configuration as `settings`. They include its private key, unencrypted.
///
/// # Errors
/// A store cannot be read.
pub fn inline_settings(settings: &TlsSettings) -> Result<BTreeMap<&'static str, String>, TlsError> {
    let mut inline = BTreeMap::from([
        ("ssl.truststore.certificates", certificates(&keystore::trusted(settings)?)),
        ("ssl.enabled.protocols", settings.protocols.join(",")),
        ("ssl.cipher.suites", settings.cipher_suites.join(",")),
        ("ssl.endpoint.identification.algorithm", if settings.check_host { "https" } else { "" }.to_owned()),
    ]);

    if settings.has_identity() {
        let identity = keystore::identity(settings)?;
        let label = match identity.key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        inline.insert("ssl.keystore.key", section(label, identity.key.secret_der()));
        inline.insert("ssl.keystore.certificate.chain", certificates(&identity.chain));
    }

    Ok(inline)
}

fn certificates(all: &[CertificateDer<'_>]) -> String {
    all.iter().map(|certificate| section("CERTIFICATE", certificate)).collect()
}

fn section(label: &str, der: &[u8]) -> String {
    let lines: Vec<String> = der.chunks(LINE_BYTES).map(|line| STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}
