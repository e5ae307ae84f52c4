//! Checks that a certificate belongs to a cluster node and not to a client. The same CA may sign both.
//!
//! A node must present a certificate that would be valid for a server at its own address: it names that host, and is
//! not restricted to client authentication. A URI among the subject alternative names distinguishes nodes that share a
//! host.

use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;

use super::distinguished_name::java_name;

/// Prefix of the URI that names a node, as in `millrace:node:3`.
const NODE_URI_PREFIX: &str = "millrace:node:";

/// Why a certificate does not identify a node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NodeCertError {
    /// The peer presented no certificate.
    #[error("it presented no certificate; set its ssl.keystore.location")]
    Missing,
    #[error("its certificate cannot be read")]
    Unreadable,
    /// The extended key usage lacks `serverAuth`.
    #[error("its certificate ({0}) is for client authentication only; a node's must also allow serverAuth")]
    ClientOnly(String),
    /// The URIs name other nodes.
    #[error("its certificate ({subject}) is for {named}, not for node {node}")]
    WrongNode { subject: String, named: String, node: i32 },
    /// The certificate is for other hosts.
    #[error("its certificate ({subject}) is not for {hosts}, where node {node} is reached; give the node one that is")]
    WrongHost { subject: String, hosts: String, node: i32 },
}

/// Checks that an already verified certificate belongs to `node`, which is reachable at one of `hosts`.
pub fn check<H: AsRef<str>>(certificate: &CertificateDer<'_>, node: i32, hosts: &[H]) -> Result<(), NodeCertError> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| NodeCertError::Unreadable)?;
    let subject = java_name(parsed.subject());
    let usage = parsed.extended_key_usage().map_err(|_| NodeCertError::Unreadable)?;
    if usage.is_some_and(|usage| !usage.value.server_auth && !usage.value.any) {
        return Err(NodeCertError::ClientOnly(subject));
    }

    let named = node_ids(&parsed);
    if !named.is_empty() && !named.contains(&node.to_string().as_str()) {
        return Err(NodeCertError::WrongNode { subject, named: format!("node {}", named.join(", ")), node });
    }

    let hosts = || hosts.iter().map(AsRef::as_ref);
    // A version 1 certificate has no alternative names and matches no host.
    let matches_host = |host: &str| {
        let name = ServerName::try_from(host).ok()?;
        verify_server_name(&ParsedCertificate::try_from(certificate).ok()?, &name).ok()
    };
    if hosts().any(|host| matches_host(host).is_some()) {
        return Ok(());
    }
    Err(NodeCertError::WrongHost { subject, hosts: hosts().collect::<Vec<_>>().join(" or "), node })
}

/// The node ids in the certificate's URIs.
fn node_ids<'a>(certificate: &'a X509Certificate<'_>) -> Vec<&'a str> {
    let names = certificate.subject_alternative_name().ok().flatten();
    let uri = |name: &'a GeneralName<'_>| match name {
        GeneralName::URI(uri) => uri.strip_prefix(NODE_URI_PREFIX),
        _ => None,
    };
    names.map(|names| names.value.general_names.iter().filter_map(uri).collect()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair, SanType};

    use super::*;

    fn certificate(names: &[&str], uris: &[&str], usage: &[ExtendedKeyUsagePurpose]) -> CertificateDer<'static> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.subject_alt_names.extend(uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())));
        params.extended_key_usages = usage.to_vec();
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    #[test]
    fn node_certificate_must_be_valid_for_a_server_at_its_host() {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let ordinary = certificate(&["node1.example", "10.0.0.1"], &[], &[]);
        for host in ["node1.example", "NODE1.example", "10.0.0.1"] {
            assert_eq!(check(&ordinary, 1, &["elsewhere", host]), Ok(()), "{host}");
        }
        let elsewhere = check(&ordinary, 2, &["node2.example", "10.0.0.2"]).unwrap_err().to_string();
        assert!(elsewhere.contains("not for node2.example or 10.0.0.2, where node 2 is reached"), "{elsewhere}");
        assert!(check::<&str>(&ordinary, 1, &[]).is_err());
        assert!(check(&certificate(&[], &[], &[]), 1, &["node1.example"]).is_err(), "a client without a host");

        let host = ["node1.example"];
        assert!(matches!(check(&certificate(&host, &[], &[ClientAuth]), 1, &host), Err(NodeCertError::ClientOnly(_))));
        assert_eq!(check(&certificate(&host, &[], &[ClientAuth, ServerAuth]), 1, &host), Ok(()));
    }

    #[test]
    fn uri_distinguishes_nodes_on_one_host() {
        let host = ["localhost"];
        let one = certificate(&host, &["millrace:node:1", "spiffe://other"], &[]);
        assert_eq!(check(&one, 1, &host), Ok(()));
        assert_eq!(
            check(&one, 11, &host).unwrap_err().to_string().split_once(" is for ").unwrap().1,
            "node 1, not for node 11"
        );
        assert!(check(&one, 1, &["elsewhere"]).is_err());
        assert_eq!(check(&certificate(&host, &["spiffe://other"], &[]), 1, &host), Ok(()));
    }
}
