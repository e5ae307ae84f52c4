//! The certificate of both brokers, and the benchmark client's TLS configuration.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore, version};

use crate::harness::{Spec, require};

const PASSWORD: &str = "bench-secret";

/// A 2048-bit RSA certificate for `localhost`, as Kafka guides create it.
pub struct Certificate {
    /// PKCS#12, with the key.
    keystore: PathBuf,
    pub pem: PathBuf,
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

    /// Makes a broker present this certificate, and trust it.
    pub fn configure(&self, spec: Spec) -> Spec {
        spec.set("ssl.keystore.type", "PKCS12")
            .set("ssl.keystore.location", &self.keystore.display().to_string())
            .set("ssl.keystore.password", PASSWORD)
            .set("ssl.truststore.type", "PEM")
            .set("ssl.truststore.location", &self.pem.display().to_string())
            .set("ssl.enabled.protocols", "TLSv1.3")
    }

    /// TLS 1.3 with the cipher suite that Millrace prefers, so that both brokers do the same work.
    pub fn client(&self, resumption: Resumption) -> anyhow::Result<Arc<ClientConfig>> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&self.pem)?)?;
        #[expect(deprecated, reason = "deprecated for lacking post-quantum key exchange, which no Kafka client uses")]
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
