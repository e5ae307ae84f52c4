//! A cluster's generated certificates. Two CAs keep a client's certificate from passing as a node's.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};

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

/// Writes all files into `dir`.
pub fn generate(dir: &Path, cluster_id: &str, server_hosts: &[String], node_hosts: &[String]) -> Result<()> {
    let files = create(cluster_id, server_hosts, node_hosts).context("failed to generate certificates")?;
    files.into_iter().try_for_each(|(name, text)| files::write(&dir.join(name), text))
}

/// Writes a [`SERVER`] file for other hosts into `node_dir`. `dir` holds the cluster's files.
pub fn issue_public(dir: &Path, cluster_id: &str, hosts: &[String], node_dir: &Path) -> Result<()> {
    let file = dir.join(CA_KEY);
    let key = KeyPair::from_pem(&std::fs::read_to_string(&file).at(&file)?).at(&file)?;
    let issued = params(&ca_name(cluster_id), &[]).and_then(|ca| issue(&Issuer::new(ca, key), "broker", hosts));

    files::create_dir(node_dir)?;
    files::write(&node_dir.join(SERVER), issued.context("failed to issue a certificate")?)
}

fn ca_name(cluster_id: &str) -> String {
    format!("ca-{cluster_id}")
}

fn create(
    cluster_id: &str,
    server_hosts: &[String],
    node_hosts: &[String],
) -> Result<[(&'static str, String); 6], rcgen::Error> {
    let (ca, ca_pem) = authority(&ca_name(cluster_id))?;
    let (node_ca, node_ca_pem) = authority(&format!("node-ca-{cluster_id}"))?;
    Ok([
        (CA, ca_pem),
        (CA_KEY, ca.key().serialize_pem()),
        (SERVER, issue(&ca, "broker", server_hosts)?),
        (CLIENT, issue(&ca, "client", &[])?),
        (NODE_CA, node_ca_pem),
        (NODE, issue(&node_ca, &node_name(cluster_id), node_hosts)?),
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

fn issue(issuer: &Issuer<'_, KeyPair>, name: &str, hosts: &[String]) -> Result<String, rcgen::Error> {
    let mut params = params(name, hosts)?;
    let key = KeyPair::generate()?;
    // Python's strict verification requires it.
    params.use_authority_key_identifier_extension = true;
    Ok(key.serialize_pem() + &params.signed_by(&key, issuer)?.pem())
}

fn params(name: &str, hosts: &[String]) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = rcgen::date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().unwrap_or_default();
    params.not_before = now - DAY;
    params.not_after = now + DAY * VALID_DAYS;
    Ok(params)
}
