//! TLS protocol versions and cipher suites, by their Java names.

use rustls::crypto::{CryptoProvider, ring};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion, version};

use super::error::TlsError;

const PROTOCOLS: &str = "ssl.enabled.protocols";
const SUITES: &str = "ssl.cipher.suites";

/// The broker's order decides. It prefers the cheapest suites that all clients support.
const ORDER: [&str; 2] = ["TLS_AES_128_GCM_SHA256", "_AES_128_GCM_SHA256"];

/// The IANA name, which `ssl.cipher.suites` uses.
fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

/// A provider with the suites of `ssl.cipher.suites`, in that order. An empty list enables all supported suites.
///
/// # Errors
/// A suite is unsupported. The message lists the supported ones.
pub fn provider(wanted: &[String]) -> Result<CryptoProvider, TlsError> {
    let mut cipher_suites = ring::ALL_CIPHER_SUITES.to_vec();
    if wanted.is_empty() {
        let rank = |suite: &SupportedCipherSuite| {
            let name = java_name(suite);
            ORDER.iter().position(|end| name.ends_with(end)).unwrap_or(ORDER.len())
        };
        cipher_suites.sort_by_key(rank);
    } else {
        let find = |name: &String| {
            let found = cipher_suites.iter().find(|suite| java_name(suite) == *name);
            found.copied().ok_or_else(|| {
                let all = cipher_suites.iter().map(java_name).collect::<Vec<_>>().join(", ");
                TlsError::value(SUITES, name, format!("is not available; remove it, or choose from {all}"))
            })
        };
        cipher_suites = wanted.iter().map(find).collect::<Result<_, _>>()?;
    }

    Ok(CryptoProvider { cipher_suites, ..default_provider() })
}

#[expect(deprecated, reason = "ring lacks post-quantum key exchange, which no Kafka client requests")]
pub fn default_provider() -> CryptoProvider {
    ring::default_provider()
}

/// The versions of `ssl.enabled.protocols`.
///
/// # Errors
/// A version is unsupported.
pub fn versions(wanted: &[String]) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    let find = |name: &String| match name.as_str() {
        "TLSv1.3" => Ok(&version::TLS13),
        "TLSv1.2" => Ok(&version::TLS12),
        other => Err(TlsError::value(PROTOCOLS, other, "is not available; choose from TLSv1.3 and TLSv1.2")),
    };

    // Java disables these too, so a list may name them beside a newer version.
    let is_current = |name: &&String| !["TLSv1", "TLSv1.1"].contains(&name.as_str());
    match wanted {
        [] => Ok(vec![&version::TLS13, &version::TLS12]),
        wanted if wanted.iter().any(|name| is_current(&name)) => wanted.iter().filter(is_current).map(find).collect(),
        wanted => wanted.iter().map(find).collect(),
    }
}
