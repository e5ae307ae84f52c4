//! The state of one connection to a listener that asks who its clients are (`SaslServerAuthenticator`,
//! `KafkaChannel`).
//!
//! ```text
//! Start ─handshake─▶ Tokens ─last token─▶ In ─handshake─▶ Tokens ─▶ In …      (KIP-368)
//! ```
//! ApiVersions is served at the start; whatever else comes at the wrong time ends the connection. A client that is in
//! stays the same user. Where sessions have an end, a request after it ends the connection, unless it begins a new
//! log-in.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_metadata::ErrorCode;

use super::directory::ScramDirectory;
use super::exchange::Exchange;
use super::iam::IamServer;
use super::mechanism::Mechanism;
use super::oauth::{Issuers, OauthServer, TokenRules};
use super::plain::{PlainServer, PlainUsers};
use super::scram::ScramServer;
use super::step::{Failure, Step};
use crate::iam::{AccessKeys, KeyUse};
use crate::principal::Principal;

/// Shortest time between two log-ins of a connection (`KafkaChannel.MIN_REAUTH_INTERVAL_ONE_SECOND_NANOS`).
const REAUTH_PAUSE: Duration = Duration::from_secs(1);

/// What a listener asks of its clients.
#[derive(Debug)]
pub struct Entrance {
    /// The mechanisms that are enabled, in their order.
    pub mechanisms: Vec<Mechanism>,
    /// Users of PLAIN.
    pub plain: PlainUsers,
    /// Users of SCRAM.
    pub scram: Arc<ScramDirectory>,
    /// How long a session lasts; mechanisms that are not here: as long as the connection.
    pub lifetimes: BTreeMap<Mechanism, Duration>,
    /// What OAUTHBEARER asks of tokens.
    pub tokens: Option<Arc<TokenRules>>,
    /// Whose requests AWS_MSK_IAM takes; without it the mechanism is not there. Where it is, OAUTHBEARER takes them too.
    pub access_keys: Option<Arc<AccessKeys>>,
    /// The time since 1970.
    pub clock: fn() -> Duration,
}

/// What a client asks for, as far as it matters here.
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

/// Whether a request is served now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// It is.
    Served,
    /// It is answered with `ILLEGAL_SASL_STATE`, and the connection closed.
    Refused,
    /// The connection is closed for this reason.
    Closed(&'static str),
}

/// A client was let in, or has to go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Welcome {
    /// Bytes for the client.
    pub token: Vec<u8>,
    /// Set with the last token: who the client is.
    pub user: Option<Principal>,
    /// Ms until the client has to log in again; 0: never.
    pub lifetime_ms: i64,
}

/// A client is turned away. The connection ends, unless `stays`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Kafka's number.
    pub code: ErrorCode,
    /// What the client is told.
    pub told: String,
    /// What the log says; no secrets.
    pub why: String,
    /// The connection goes on as it was: nothing was tried.
    pub stays: bool,
}

impl Refusal {
    /// Kafka's words for a SASL request of a client that is in, or that nobody asks who it is.
    pub fn late(request: &str) -> Refusal {
        let told = format!("{request} request received after successful authentication");
        Refusal { code: ErrorCode::IllegalSaslState, why: told.clone(), told, stays: true }
    }
}

/// See the module.
#[derive(Debug)]
pub struct Session {
    entrance: Arc<Entrance>,
    phase: Phase,
    /// Who logged in first and how, which cannot change.
    identity: Option<(Mechanism, Principal)>,
    /// Whether the last log-in was with a delegation token.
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
        /// Tokens come in SaslAuthenticate requests, and not as they are.
        framed: bool,
    },
    In,
    /// Turned away.
    Out,
}

impl Session {
    /// Of a client that just connected.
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

    /// Whether the next frame is a token without a header, as clients from before SaslAuthenticate send them.
    pub fn takes_raw_token(&self) -> bool {
        matches!(self.phase, Phase::Tokens { framed: false, .. })
    }

    /// Whether the client is in by a delegation token (`KafkaPrincipal.tokenAuthenticated`).
    pub fn is_by_token(&self) -> bool {
        self.by_token
    }

    /// Whether the request comes at the right time.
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

    /// The names of the mechanisms that are enabled.
    pub fn mechanisms(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.entrance.mechanisms.iter().map(|mechanism| mechanism.name())
    }

    /// SaslHandshake. `framed`: the tokens will come in SaslAuthenticate requests (version 1). `nonce`: see
    /// [`ScramServer::new`].
    ///
    /// # Errors
    /// Another mechanism, or a wrong time.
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

    /// Whose tokens OAUTHBEARER takes; `None` if nobody's.
    fn issuers(&self) -> Option<Issuers> {
        let Entrance { mechanisms, tokens, access_keys, .. } = &*self.entrance;
        let access_keys = access_keys.clone().filter(|_| mechanisms.contains(&Mechanism::AwsMskIam));
        let some = tokens.is_some() || access_keys.is_some();
        some.then(|| Issuers { rules: tokens.clone(), access_keys })
    }

    /// A client that is in may log in again if its session has an end, and not all the time.
    fn begin_again(&mut self, now: Instant) -> Result<(), Refusal> {
        let soon = self.renewed.is_some_and(|at| now < at + REAUTH_PAUSE);
        if self.expires.is_none() || soon {
            return Err(Refusal::late("SaslHandshake"));
        }
        self.renewed = Some(now);
        Ok(())
    }

    /// The client's next token.
    ///
    /// # Errors
    /// Wrong credentials, a malformed token, another user than before, or a wrong time.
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

    /// A session ends with what proved the user, and with the time that the listener grants.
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

/// What a stranger sent, fit for a log: not too long, and without control characters.
fn shown(text: &str) -> String {
    text.chars().take(64).flat_map(char::escape_debug).collect()
}
