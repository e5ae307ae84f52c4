//! SASL: how a client proves who it is (RFC 4422), as machines that know neither sockets nor clocks.
//!
//! ```text
//! Session   the state of one connection: handshake, tokens, logged in, again after a while (KIP-368)
//!  └ Exchange   one log-in with one mechanism: a token in, a token out
//! Login     the other side, for a broker that connects to another one
//! ```

mod client;
mod delegation;
mod directory;
mod exchange;
mod iam;
pub mod jaas;
mod mechanism;
mod oauth;
mod plain;
mod scram;
mod secret;
mod session;
#[cfg(test)]
mod session_tests;
mod step;

pub use client::{Login, LoginError, LoginStep};
pub use delegation::TokenDirectory;
pub use directory::ScramDirectory;
pub use exchange::Exchange;
pub use iam::IamServer;
pub use mechanism::Mechanism;
pub use oauth::{Issuers, KeyError, KeySet, OauthServer, TokenRules};
pub use plain::PlainUsers;
pub use scram::{ScramServer, credential, random_text, salted_password};
pub use secret::{Credentials, Secret};
pub use session::{Admission, Call, Entrance, Refusal, Session, Welcome};
pub use step::{Failure, Step};

/// Longest token of a client, in bytes. What a mechanism needs is far below; what comes before anybody is known is kept
/// in memory as long as the exchange takes.
pub const MAX_TOKEN_BYTES: usize = 16 * 1024;
