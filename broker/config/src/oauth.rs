//! What tokens of OAUTHBEARER must say, and where the keys are that sign them (`BrokerJwtValidator.java`,
//! `RefreshingHttpsJwks.java`).
//!
//! Kafka asks for a URL to be named once more in a system property, `org.apache.kafka.sasl.oauthbearer.allowed.urls`: there
//! settings may come from others than who started the process. Here none of these can, so that no such list is needed.

use std::path::PathBuf;
use std::time::Duration;

use hyper::Uri;
use millrace_metadata::config::list_items;
use millrace_security::sasl::Mechanism;
use millrace_security::tls::TlsSettings;

use crate::login_module::{HANDLER, UNSECURED, entry, names, strongest};
use crate::reader::Reader;

const KEYS: &str = "sasl.oauthbearer.jwks.endpoint.url";
const REFRESH: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms";
const BACKOFF: &str = "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms";
const PATIENCE: &str = "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms";
const CONNECT: &str = "sasl.login.connect.timeout.ms";
const ANSWER: &str = "sasl.login.read.timeout.ms";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const USER_CLAIM: &str = "sasl.oauthbearer.sub.claim.name";
const SKEW: &str = "sasl.oauthbearer.clock.skew.seconds";

/// Settings of this file, which a single listener can have for itself, also for its mechanism alone.
pub const OF_LISTENERS: [&str; 10] =
    [KEYS, REFRESH, BACKOFF, PATIENCE, CONNECT, ANSWER, ISSUER, AUDIENCE, USER_CLAIM, SKEW];

/// How long Kafka waits for a connection to the server with the keys, and for its answer, unless it is told.
const WAIT_MS: u64 = 20_000;

/// What tokens must say (`sasl.oauthbearer.…`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenConfig {
    /// Where the keys are that sign them; `None`: nobody has to.
    pub keys: Option<KeySource>,
    pub issuer: Option<String>,
    pub audiences: Vec<String>,
    pub user_claim: String,
    pub skew_seconds: u64,
}

/// A JWK Set, and how it is kept fresh.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeySource {
    pub place: KeyPlace,
    /// How often it is read again.
    pub refresh: Duration,
    /// The pause after the first attempt that fails; each one after it is twice as long.
    pub backoff: Duration,
    /// How long that goes on.
    pub patience: Duration,
}

impl std::fmt::Display for KeySource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.place {
            KeyPlace::File(path) => write!(f, "{}", path.display()),
            KeyPlace::Server(server) => write!(f, "{}", server.url),
        }
    }
}

/// Where a JWK Set is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyPlace {
    File(PathBuf),
    Server(Box<KeyServer>),
}

/// A server that is asked for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyServer {
    /// With `http` or `https`, and a host.
    pub url: Uri,
    /// Longest wait for the connection.
    pub connect: Duration,
    /// Longest wait for the whole answer.
    pub answer: Duration,
    /// What the server's certificate is checked against; `ssl.…` options of the login module, as in Kafka.
    pub tls: TlsSettings,
}

/// Reads what the listener asks of tokens. `None`: those that are signed with access keys are all that it takes, which it
/// does besides if `by_access_keys`.
pub(super) fn tokens(read: &Reader<'_>, listener: &str, by_access_keys: bool) -> Result<Option<TokenConfig>, String> {
    let set = |setting| strongest(read, names(listener, Some(Mechanism::OauthBearer), setting));
    let value = |setting| set(setting).map(|(_, value)| value);
    let unsecured = value(HANDLER).as_deref() == Some(UNSECURED);
    let keys = match set(KEYS) {
        Some((key, _)) if unsecured => {
            return Err(format!("{key}: unsecured tokens have no keys; remove one of the two settings"));
        }
        Some((key, url)) => Some(source(read, listener, (&key, &url))?),
        None if unsecured => None,
        None if by_access_keys => return Ok(None),
        None => {
            return Err(format!(
                "listener {listener} has OAUTHBEARER enabled and no keys for its tokens; name a JWK Set in {KEYS}, or, to take unsecured tokens for a test, set {}={UNSECURED}",
                names(listener, Some(Mechanism::OauthBearer), HANDLER)[0]
            ));
        }
    };
    Ok(Some(TokenConfig {
        keys,
        issuer: value(ISSUER),
        audiences: list_items(&value(AUDIENCE).unwrap_or_default()).into_iter().map(str::to_owned).collect(),
        user_claim: value(USER_CLAIM).unwrap_or_default(),
        skew_seconds: value(SKEW).and_then(|seconds| seconds.parse().ok()).unwrap_or_default(),
    }))
}

fn source(read: &Reader<'_>, listener: &str, (key, url): (&str, &str)) -> Result<KeySource, String> {
    let ms = |setting| {
        let set = strongest(read, names(listener, Some(Mechanism::OauthBearer), setting));
        Duration::from_millis(set.and_then(|(_, ms)| ms.parse().ok()).unwrap_or(WAIT_MS))
    };
    let place = match url.strip_prefix("file:") {
        Some(path) => {
            let path = path.strip_prefix("//").unwrap_or(path);
            path.starts_with('/').then(|| KeyPlace::File(path.into()))
        }
        None => server_url(url)
            .map(|url| {
                let tls = server_tls(read, listener)?;
                let server = KeyServer { url, connect: ms(CONNECT), answer: ms(ANSWER), tls };
                Ok::<_, String>(KeyPlace::Server(Box::new(server)))
            })
            .transpose()?,
    };
    let place = place.ok_or_else(|| format!("{key}: write it as https://host/path or file:///path"))?;
    let source = KeySource { place, refresh: ms(REFRESH), backoff: ms(BACKOFF), patience: ms(PATIENCE) };
    if source.patience < source.backoff {
        return Err(format!("{PATIENCE} is less than {BACKOFF}; raise it"));
    }
    Ok(source)
}

/// `None` for what is no address of a server. A user's name in it would not be sent.
fn server_url(url: &str) -> Option<Uri> {
    let url: Uri = url.parse().ok()?;
    let known = matches!(url.scheme_str(), Some("http" | "https"));
    let host = url.authority().is_some_and(|place| !place.host().is_empty() && !place.as_str().contains('@'));
    (known && host).then_some(url)
}

/// Java checks the name in the certificate whatever the options say.
fn server_tls(read: &Reader<'_>, listener: &str) -> Result<TlsSettings, String> {
    let module = entry(read, listener, Mechanism::OauthBearer)?;
    Ok(TlsSettings::read(&|key| match key {
        "ssl.endpoint.identification.algorithm" => Some("https".to_owned()),
        key => module.as_ref()?.option(key).map(str::to_owned),
    }))
}
