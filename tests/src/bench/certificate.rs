//! A certificate that both brokers can show, and what the light client makes of it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore, version};

use crate::harness::require;

pub const PASSWORD: &str = "bench-secret";

/// RSA with 2048 bits, as guides for Kafka make it, for `localhost`.
pub struct Certificate {
    /// PKCS#12, with the key.
    pub keystore: PathBuf,
    pem: PathBuf,
}

impl Certificate {
    pub fn new(dir: &Path) -> anyhow::Result<Certificate> {
        std::fs::create_dir_all(dir)?;
        let at = |name: &str| dir.join(name).display().to_string();
        let (key, pem, keystore) = (at("bench.key"), at("bench.crt"), at("bench.p12"));
        let names = ["-subj", "/CN=broker", "-addext", "subjectAltName=DNS:localhost"];
        let own = ["-addext", "basicConstraints=critical,CA:FALSE", "-keyout", &key, "-out", &pem];
        openssl(&[&["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "365"][..], &names, &own].concat())?;
        let password = format!("pass:{PASSWORD}");
        openssl(&["pkcs12", "-export", "-in", &pem, "-inkey", &key, "-out", &keystore, "-passout", &password])?;
        Ok(Certificate { keystore: keystore.into(), pem: pem.into() })
    }

    /// TLS 1.3 with the suite that Millrace chooses, so that both brokers compute the same.
    pub fn client(&self, resumption: Resumption) -> anyhow::Result<Arc<ClientConfig>> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&self.pem)?)?;
        #[expect(deprecated, reason = "for its want of post-quantum key exchange, which no client of Kafka asks for")]
        let provider = ring::default_provider();
        let suites = vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256];
        let provider = Arc::new(CryptoProvider { cipher_suites: suites, ..provider });
        let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[&version::TLS13])?;
        let mut config = builder.with_root_certificates(roots).with_no_client_auth();
        config.resumption = resumption;
        Ok(Arc::new(config))
    }
}

fn openssl(args: &[&str]) -> anyhow::Result<()> {
    let out = require::command("openssl").args(args).output().context("openssl")?;
    anyhow::ensure!(out.status.success(), "openssl {}: {}", args[0], String::from_utf8_lossy(&out.stderr));
    Ok(())
}
