//! OAUTHBEARER settings: required claims and the JWKS location (`BrokerJwtValidator.java`, `RefreshingHttpsJwks.java`).
//!
//! Kafka also requires the URL in the system property `org.apache.kafka.sasl.oauthbearer.allowed.urls`, because its
//! settings can come from someone other than the operator who started the process. Here these settings cannot, so no
//! allowlist is needed.

use std::path::PathBuf;
use std::time::Duration;

use http::Uri;
use millrace_metadata::config::{list_items, parse_bool};
use millrace_security::sasl::Mechanism;
use millrace_security::tls::TlsSettings;

use crate::login_module::{HANDLER, UNSECURED, entry, first_set, names};
use crate::reader::Reader;

const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const REFRESH: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms";
const BACKOFF: &str = "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms";
const BACKOFF_MAX: &str = "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms";
const CONNECT_TIMEOUT: &str = "sasl.login.connect.timeout.ms";
const READ_TIMEOUT: &str = "sasl.login.read.timeout.ms";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const ANY_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer";
const ANY_AUDIENCE: &str = "sasl.oauthbearer.allow.unverified.audience";
const USER_CLAIM: &str = "sasl.oauthbearer.sub.claim.name";
const SKEW: &str = "sasl.oauthbearer.clock.skew.seconds";

/// Settings that can be overridden per listener, or per listener and mechanism.
pub const LISTENER_KEYS: [&str; 12] = [
    JWKS_URL,
    REFRESH,
    BACKOFF,
    BACKOFF_MAX,
    CONNECT_TIMEOUT,
    READ_TIMEOUT,
    ISSUER,
    AUDIENCE,
    ANY_ISSUER,
    ANY_AUDIENCE,
    USER_CLAIM,
    SKEW,
];

/// Kafka's default connect and read timeout for the JWKS endpoint.
const DEFAULT_TIMEOUT_MS: u64 = 20_000;

/// Token validation (`sasl.oauthbearer.*`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenConfig {
    /// The signing keys. `None` accepts unsigned tokens.
    pub keys: Option<JwksSource>,
    pub issuer: Option<String>,
    pub audiences: Vec<String>,
    pub allows_unverified_audience: bool,
    pub user_claim: String,
    pub skew_seconds: u64,
}

/// A JWK Set and its refresh policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwksSource {
    pub location: JwksLocation,
    /// Refresh interval.
    pub refresh: Duration,
    /// Delay after the first failure. It doubles with each retry.
    pub backoff: Duration,
    /// Total time to keep retrying.
    pub backoff_max: Duration,
}

impl std::fmt::Display for JwksSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.location {
            JwksLocation::File(path) => write!(f, "{}", path.display()),
            JwksLocation::Server(server) => write!(f, "{}", server.url),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JwksLocation {
    File(PathBuf),
    Server(Box<JwksServer>),
}

/// An HTTP endpoint that serves a JWK Set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwksServer {
    /// Has a host and the scheme `http` or `https`.
    pub url: Uri,
    /// Connect timeout.
    pub connect_timeout: Duration,
    /// Timeout for the whole response.
    pub read_timeout: Duration,
    /// Verifies the server certificate. Taken from the login module's `ssl.*` options, as in Kafka.
    pub tls: TlsSettings,
}

/// Reads the listener's token settings. With `iam_enabled`, the listener also accepts tokens signed with access keys;
/// `None` means that it accepts only those.
pub(super) fn tokens(read: &Reader<'_>, listener: &str, iam_enabled: bool) -> Result<Option<TokenConfig>, String> {
    let set = |setting| first_set(read, names(listener, Some(Mechanism::OauthBearer), setting));
    let value = |setting| set(setting).map(|(_, value)| value);
    let unsecured = value(HANDLER).as_deref() == Some(UNSECURED);
    let keys = match set(JWKS_URL) {
        Some((key, _)) if unsecured => {
            return Err(format!("{key}: unsecured tokens have no keys; remove one of the two settings"));
        }
        Some((key, url)) => Some(source(read, listener, &key, &url)?),
        None if unsecured => None,
        None if iam_enabled => return Ok(None),
        None => {
            return Err(format!(
                "listener {listener} has OAUTHBEARER enabled and no keys for its tokens; set {JWKS_URL} to a JWK Set, or, to accept unsecured tokens in a test, set {}={UNSECURED}",
                names(listener, Some(Mechanism::OauthBearer), HANDLER)[0]
            ));
        }
    };

    let is_on = |setting| value(setting).and_then(|value| parse_bool(&value)).unwrap_or_default();
    if keys.is_some() && value(ISSUER).is_none() && !is_on(ANY_ISSUER) {
        return Err(format!(
            "listener {listener} cannot verify issuers, which {ANY_ISSUER}=false requires; set {ISSUER}"
        ));
    }

    Ok(Some(TokenConfig {
        keys,
        issuer: value(ISSUER),
        audiences: list_items(&value(AUDIENCE).unwrap_or_default()).into_iter().map(str::to_owned).collect(),
        allows_unverified_audience: is_on(ANY_AUDIENCE),
        user_claim: value(USER_CLAIM).unwrap_or_default(),
        skew_seconds: value(SKEW).and_then(|seconds| seconds.parse().ok()).unwrap_or_default(),
    }))
}

fn source(read: &Reader<'_>, listener: &str, key: &str, url: &str) -> Result<JwksSource, String> {
    let ms = |setting| {
        let set = first_set(read, names(listener, Some(Mechanism::OauthBearer), setting));
        Duration::from_millis(set.and_then(|(_, ms)| ms.parse().ok()).unwrap_or(DEFAULT_TIMEOUT_MS))
    };

    let place = match url.strip_prefix("file:") {
        Some(path) => {
            let path = path.strip_prefix("//").unwrap_or(path);
            path.starts_with('/').then(|| JwksLocation::File(path.into()))
        }
        None => server_url(url)
            .map(|url| {
                let tls = server_tls(read, listener)?;
                let server =
                    JwksServer { url, connect_timeout: ms(CONNECT_TIMEOUT), read_timeout: ms(READ_TIMEOUT), tls };
                Ok::<_, String>(JwksLocation::Server(Box::new(server)))
            })
            .transpose()?,
    };

    let place = place.ok_or_else(|| format!("{key}: write it as https://host/path or file:///path"))?;
    let source =
        JwksSource { location: place, refresh: ms(REFRESH), backoff: ms(BACKOFF), backoff_max: ms(BACKOFF_MAX) };
    if source.backoff_max < source.backoff {
        return Err(format!("{BACKOFF_MAX} is less than {BACKOFF}; raise it"));
    }
    Ok(source)
}

/// Returns `None` unless this is an HTTP(S) URL with a host. User info is rejected, because it would not be sent.
fn server_url(url: &str) -> Option<Uri> {
    let url: Uri = url.parse().ok()?;
    let known = matches!(url.scheme_str(), Some("http" | "https"));
    let host = url.authority().is_some_and(|auth| !auth.host().is_empty() && !auth.as_str().contains('@'));
    (known && host).then_some(url)
}

/// Like Java, always verifies the host name, regardless of the options.
fn server_tls(read: &Reader<'_>, listener: &str) -> Result<TlsSettings, String> {
    let module = entry(read, listener, Mechanism::OauthBearer)?;
    Ok(TlsSettings::read(&|key| match key {
        "ssl.endpoint.identification.algorithm" => Some("https".to_owned()),
        key => module.as_ref()?.option(key).map(str::to_owned),
    }))
}
