//! The authentication state of one connection to a SASL listener (`SaslServerAuthenticator`, `KafkaChannel`).
//!
//! ```text
//! Start ─handshake─▶ Authenticating ─last token─▶ Authenticated ─handshake─▶ Authenticating …   (KIP-368)
//! ```
//! ApiVersions is allowed before the handshake. Any other request in the wrong phase closes the connection.
//! Re-authentication cannot change the principal. After a session expires, any request that does not start
//! re-authentication closes the connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_metadata::ErrorCode;

use super::exchange::Exchange;
use super::mechanism::Mechanism;
use super::msk_iam::IamServer;
use super::oauth::{Issuers, OauthServer, TokenRules};
use super::plain::{PlainServer, PlainUsers};
use super::scram::{ScramDirectory, ScramServer};
use super::step::{Failure, Step};
use crate::iam::{AccessKeys, KeyUse};
use crate::principal::Principal;

/// Minimum time between re-authentications (`KafkaChannel.MIN_REAUTH_INTERVAL_ONE_SECOND_NANOS`).
const REAUTH_PAUSE: Duration = Duration::from_secs(1);

/// The SASL configuration of a listener.
#[derive(Debug)]
pub struct Entrance {
    /// The enabled mechanisms, in the configured order.
    pub mechanisms: Vec<Mechanism>,
    pub plain: PlainUsers,
    pub scram: Arc<ScramDirectory>,
    /// Maximum session lifetime. For a mechanism without an entry, the listener sets no limit.
    pub lifetimes: BTreeMap<Mechanism, Duration>,
    /// Validates OAUTHBEARER tokens.
    pub tokens: Option<Arc<TokenRules>>,
    /// Required for AWS_MSK_IAM. While that mechanism is enabled, OAUTHBEARER accepts signed requests too.
    pub access_keys: Option<Arc<AccessKeys>>,
    /// Returns the time since the Unix epoch.
    pub clock: fn() -> Duration,
}

/// The request types that the session distinguishes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Call {
    /// ApiVersions.
    Versions,
    /// SaslHandshake.
    Handshake,
    /// SaslAuthenticate.
    Authenticate,
    /// Anything else.
    Other,
}

/// Whether a request is allowed in the current phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// Handle the request.
    Served,
    /// Respond with `ILLEGAL_SASL_STATE`, then close the connection.
    Refused,
    /// Close the connection for this reason.
    Closed(&'static str),
}

/// The result of an accepted token: a challenge, or success.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Welcome {
    /// The SASL bytes for the response.
    pub token: Vec<u8>,
    /// Set once authentication is complete.
    pub user: Option<Principal>,
    /// Time until the client must re-authenticate, or 0 for no limit.
    pub lifetime_ms: i64,
}

/// A rejected SASL request. The connection closes unless `stays` is set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub code: ErrorCode,
    /// The error message for the client.
    pub told: String,
    /// The log message. It contains no secrets.
    pub why: String,
    /// No authentication was attempted, so the connection stays open and unchanged.
    pub stays: bool,
}

impl Refusal {
    /// Kafka's error for a SASL request after authentication, or on a listener without SASL.
    pub fn late(request: &str) -> Refusal {
        let told = format!("{request} request received after successful authentication");
        Refusal { code: ErrorCode::IllegalSaslState, why: told.clone(), told, stays: true }
    }
}

/// The SASL state machine of one connection.
#[derive(Debug)]
pub struct Session {
    entrance: Arc<Entrance>,
    phase: Phase,
    /// Fixed by the first authentication.
    identity: Option<(Mechanism, Principal)>,
    /// Whether the last authentication used a delegation token.
    by_token: bool,
    /// The session ends when this key is revoked.
    access_key: Option<KeyUse>,
    expires: Option<Instant>,
    renewed: Option<Instant>,
}

#[derive(Debug)]
enum Phase {
    Start,
    Tokens {
        mechanism: Mechanism,
        exchange: Exchange,
        /// Tokens arrive in SaslAuthenticate requests instead of raw frames.
        framed: bool,
    },
    In,
    Out,
}

impl Session {
    pub fn new(entrance: Arc<Entrance>) -> Self {
        Self {
            entrance,
            phase: Phase::Start,
            identity: None,
            by_token: false,
            access_key: None,
            expires: None,
            renewed: None,
        }
    }

    /// Whether the next frame is a raw token without a header, as clients that predate SaslAuthenticate send it.
    pub fn takes_raw_token(&self) -> bool {
        matches!(self.phase, Phase::Tokens { framed: false, .. })
    }

    /// Whether the client authenticated with a delegation token (`KafkaPrincipal.tokenAuthenticated`).
    pub fn is_by_token(&self) -> bool {
        self.by_token
    }

    /// Checks a request against the phase, the session expiry and access key revocation.
    pub fn admits(&self, call: Call, now: Instant) -> Admission {
        match (&self.phase, call) {
            (Phase::Start, Call::Versions | Call::Handshake) | (Phase::Tokens { .. }, Call::Authenticate) => {
                Admission::Served
            }
            (Phase::Start, _) => Admission::Closed("a request before authentication"),
            (Phase::Tokens { .. }, _) => Admission::Refused,
            (Phase::In, Call::Handshake | Call::Authenticate) => Admission::Served,
            (Phase::In, _) if self.expires.is_some_and(|at| now > at) => {
                Admission::Closed("the session expired, and the client did not authenticate again")
            }
            (Phase::In, _) if self.access_key.as_ref().is_some_and(|key| !key.is_valid()) => {
                Admission::Closed("the access key was revoked, or its user lost kafka-cluster:Connect")
            }
            (Phase::In, _) => Admission::Served,
            (Phase::Out, _) => Admission::Closed("a request after authentication failed"),
        }
    }

    /// The names of the enabled mechanisms.
    pub fn mechanisms(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.entrance.mechanisms.iter().map(|mechanism| mechanism.name())
    }

    /// Handles SaslHandshake. `framed` means that tokens will arrive in SaslAuthenticate requests (version 1). For
    /// `nonce`, see [`ScramServer::new`].
    ///
    /// # Errors
    /// The mechanism is not enabled, or re-authentication is not allowed now.
    pub fn handshake(&mut self, name: &str, framed: bool, now: Instant, nonce: String) -> Result<(), Refusal> {
        if self.identity.is_some() {
            self.begin_again(now)?;
        }
        let mechanism = Mechanism::from_name(name).filter(|mechanism| self.entrance.mechanisms.contains(mechanism));
        let Some((mechanism, exchange)) = mechanism.and_then(|m| Some((m, self.exchange(m, nonce)?))) else {
            self.phase = Phase::Out;
            let told = format!("Unsupported SASL mechanism {name}");
            let why = format!("SASL mechanism {} is not enabled", shown(name));
            return Err(Refusal { code: ErrorCode::UnsupportedSaslMechanism, told, why, stays: false });
        };
        self.phase = Phase::Tokens { mechanism, exchange, framed };
        Ok(())
    }

    fn exchange(&self, mechanism: Mechanism, nonce: String) -> Option<Exchange> {
        let Entrance { plain, scram, access_keys, clock, .. } = &*self.entrance;
        Some(match mechanism {
            Mechanism::Plain => Exchange::Plain(PlainServer::new(plain.clone())),
            Mechanism::Scram(variant) => Exchange::Scram(Box::new(ScramServer::new(variant, scram.clone(), nonce))),
            Mechanism::OauthBearer => Exchange::Oauth(OauthServer::new(self.issuers()?, *clock)),
            Mechanism::AwsMskIam => Exchange::Iam(IamServer::new(access_keys.clone()?, *clock, nonce)),
        })
    }

    /// `None` if OAUTHBEARER can validate no kind of token.
    fn issuers(&self) -> Option<Issuers> {
        let Entrance { mechanisms, tokens, access_keys, .. } = &*self.entrance;
        let access_keys = access_keys.clone().filter(|_| mechanisms.contains(&Mechanism::AwsMskIam));
        let some = tokens.is_some() || access_keys.is_some();
        some.then(|| Issuers { rules: tokens.clone(), access_keys })
    }

    /// Only a session that expires may re-authenticate, and at most once per second.
    fn begin_again(&mut self, now: Instant) -> Result<(), Refusal> {
        let soon = self.renewed.is_some_and(|at| now < at + REAUTH_PAUSE);
        if self.expires.is_none() || soon {
            return Err(Refusal::late("SaslHandshake"));
        }
        self.renewed = Some(now);
        Ok(())
    }

    /// Handles the client's next SASL token.
    ///
    /// # Errors
    /// Invalid credentials, a malformed token, a changed principal or mechanism, or no exchange in progress.
    pub fn token(&mut self, token: &[u8], now: Instant) -> Result<Welcome, Refusal> {
        let Phase::Tokens { mechanism, exchange, .. } = &mut self.phase else {
            return Err(Refusal::late("SaslAuthenticate"));
        };
        let mechanism = *mechanism;
        let step = match &self.identity {
            Some((before, _)) if *before != mechanism => Err(Failure {
                told: Some(format!(
                    "SASL mechanism '{mechanism}' requested by client is not supported for re-authentication of mechanism '{before}'"
                )),
                why: "another mechanism than before",
                user: None,
            }),
            _ => exchange.step(token),
        };
        self.by_token = exchange.is_by_token();
        self.access_key = exchange.take_access_key();
        match step {
            Ok(Step::Challenge(token)) => Ok(Welcome { token, user: None, lifetime_ms: 0 }),
            Ok(Step::Done { last, user, lifetime }) => self.let_in(mechanism, (last, user), lifetime, now),
            Err(failure) => Err(self.turn_away(mechanism, failure)),
        }
    }

    /// The session expires with the credential or at the listener's maximum lifetime, whichever comes first.
    fn let_in(
        &mut self,
        mechanism: Mechanism,
        (token, user): (Vec<u8>, Principal),
        valid: Option<Duration>,
        now: Instant,
    ) -> Result<Welcome, Refusal> {
        if let Some((_, before)) = self.identity.as_ref().filter(|(_, before)| *before != user) {
            let named = |user: &Principal| format!("{}.{}", user.kind(), user.name());
            let told =
                format!("Cannot change principals during re-authentication from {}: {}", named(before), named(&user));
            let failure =
                Failure { told: Some(told), why: "another user than before", user: Some(user.name().to_owned()) };
            return Err(self.turn_away(mechanism, failure));
        }
        let granted = self.entrance.lifetimes.get(&mechanism).copied();
        let lifetime = granted.into_iter().chain(valid).min();
        self.expires = lifetime.and_then(|lifetime| now.checked_add(lifetime));
        self.identity = Some((mechanism, user.clone()));
        self.phase = Phase::In;
        let lifetime_ms = lifetime.map_or(0, |lifetime| i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX));
        Ok(Welcome { token, user: Some(user), lifetime_ms })
    }

    fn turn_away(&mut self, mechanism: Mechanism, failure: Failure) -> Refusal {
        self.phase = Phase::Out;
        let Failure { told, why, user } = failure;
        let what = if self.identity.is_some() { "re-authentication" } else { "authentication" };
        let hidden = || {
            format!("Authentication failed during {what} due to invalid credentials with SASL mechanism {mechanism}")
        };
        let user = user.map(|user| format!(" of user {}", shown(&user)));
        Refusal {
            code: ErrorCode::SaslAuthenticationFailed,
            told: told.unwrap_or_else(hidden),
            why: format!("{what}{} failed: {why} ({mechanism})", user.unwrap_or_default()),
            stays: false,
        }
    }
}

/// Truncates and escapes untrusted text for the log.
fn shown(text: &str) -> String {
    text.chars().take(64).flat_map(char::escape_debug).collect()
}
