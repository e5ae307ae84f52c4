//! SASL authentication (RFC 4422), as state machines without I/O. The caller supplies the time.
//!
//! ```text
//! Session   one connection: handshake, token exchange, authenticated, re-authentication (KIP-368)
//!  └ Exchange   one authentication with one mechanism: a token in, a token out
//! Login     the client side, for inter-broker connections and tools
//! ```

mod client;
mod exchange;
pub mod jaas;
mod mechanism;
mod msk_iam;
mod oauth;
mod plain;
mod scram;
mod session;
#[cfg(test)]
mod session_tests;
mod step;

pub use crate::secret::{Credentials, Secret};
pub use client::{Login, LoginError, LoginStep};
pub use exchange::Exchange;
pub use mechanism::Mechanism;
pub use msk_iam::AwsCredentials;
pub use msk_iam::IamServer;
pub use oauth::{Issuers, JwksError, JwtValidator, KeySet, OauthServer};
pub use plain::PlainUsers;
pub use scram::{DelegationTokenCache, ScramCredentialCache, ScramServer, credential, random_text, salted_password};
pub use session::{Admission, AuthError, AuthProgress, RequestKind, SaslConfig, Session};
pub use step::{Failure, Step};

/// Far above what any mechanism needs. It bounds the memory that an unauthenticated client holds during the exchange.
pub const MAX_TOKEN_BYTES: usize = 16 * 1024;

#[doc(hidden)]
pub use crate::compat::in_sasl::*;
