//! A cluster's generated certificates. Two CAs keep a client's certificate from passing as a node's.

use std::path::Path;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use time::OffsetDateTime;

use crate::error::{Context, Result};
use crate::files;

/// Signs [`SERVER`] and clients' certificates.
pub const CA: &str = "ca.pem";
const CA_KEY: &str = "ca.key";
/// The key and certificate of the client listeners.
pub const SERVER: &str = "server.pem";
/// The key and certificate of a first client, `User:CN=client`.
const CLIENT: &str = "client.pem";
/// Signs only [`NODE`]. Its key is discarded.
pub const NODE_CA: &str = "node-ca.pem";
/// The key and certificate of all nodes and the manager, on the internal listeners.
pub const NODE: &str = "node.pem";

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const VALID_DAYS: u32 = 3650;

/// The common name of [`NODE`]. It contains the cluster's id, so no SCRAM user or client has it by accident.
pub fn node_name(cluster_id: &str) -> String {
    format!("node-{cluster_id}")
}

/// Writes all files into `dir`. Clients reach the brokers at `host`.
pub fn generate(dir: &Path, cluster_id: &str, host: &str) -> Result<()> {
    let files = create(cluster_id, host).context("failed to generate certificates")?;
    files.into_iter().try_for_each(|(name, text)| files::write(&dir.join(name), text))
}

fn create(cluster_id: &str, host: &str) -> Result<[(&'static str, String); 6], rcgen::Error> {
    let (ca, ca_pem) = authority(&format!("ca-{cluster_id}"))?;
    let (node_ca, node_ca_pem) = authority(&format!("node-ca-{cluster_id}"))?;
    Ok([
        (CA, ca_pem),
        (CA_KEY, ca.key().serialize_pem()),
        (SERVER, issue(&ca, "broker", &[host, "localhost"])?),
        (CLIENT, issue(&ca, "client", &[])?),
        (NODE_CA, node_ca_pem),
        (NODE, issue(&node_ca, &node_name(cluster_id), &["127.0.0.1"])?),
    ])
}

fn authority(name: &str) -> Result<(Issuer<'static, KeyPair>, String), rcgen::Error> {
    let mut params = params(name, &[])?;
    let key = KeyPair::generate()?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let pem = params.self_signed(&key)?.pem();
    Ok((Issuer::new(params, key), pem))
}

fn issue(issuer: &Issuer<'_, KeyPair>, name: &str, hosts: &[&str]) -> Result<String, rcgen::Error> {
    let mut params = params(name, hosts)?;
    let key = KeyPair::generate()?;
    // Python's strict verification requires it.
    params.use_authority_key_identifier_extension = true;
    Ok(key.serialize_pem() + &params.signed_by(&key, issuer)?.pem())
}

fn params(name: &str, hosts: &[&str]) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts.iter().map(|host| (*host).to_owned()).collect::<Vec<_>>())?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = OffsetDateTime::now_utc();
    params.not_before = now - DAY;
    params.not_after = now + DAY * VALID_DAYS;
    Ok(params)
}
