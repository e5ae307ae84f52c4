//! Delegation tokens (KIP-48, KIP-900, `DelegationTokenRecord`). A token's HMAC is computed from its id and the
//! brokers' secret key, and is never stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::ids::TokenId;

/// Principals have the form `User:alice`. Times are in ms since the Unix epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelegationToken {
    pub id: TokenId,
    /// The principal that the token authenticates as.
    pub owner: String,
    /// The principal that requested the token.
    pub requester: String,
    /// Principals other than the owner that may renew the token.
    pub renewers: Vec<String>,
    pub issued_ms: i64,
    /// Renewals cannot extend the token beyond this time.
    pub max_ms: i64,
    pub expires_ms: i64,
}

/// All tokens of a cluster, including expired ones that have not been removed yet.
pub type DelegationTokens = BTreeMap<TokenId, Arc<DelegationToken>>;

impl DelegationToken {
    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.max_ms < now_ms || self.expires_ms < now_ms
    }

    /// Whether the principal may renew or expire the token (`DelegationTokenControlManager.allowedToRenew`). Having
    /// requested it on behalf of another user is not enough.
    pub fn is_renewable_by(&self, principal: &str) -> bool {
        self.owner == principal || self.renewers.iter().any(|renewer| renewer == principal)
    }

    /// Whether the principal is the token's owner, requester or one of its renewers
    /// (`TokenInformation.ownerOrRenewer`).
    pub fn involves(&self, principal: &str) -> bool {
        self.requester == principal || self.is_renewable_by(principal)
    }
}

/// A request to create, renew or expire a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenCommand {
    /// The authenticated principal.
    pub requester: String,
    pub action: TokenAction,
}

/// See [`TokenCommand`]. Periods are in ms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TokenAction {
    /// A `max_lifetime_ms` of 0 or less selects the cluster's maximum.
    Create { owner: String, renewers: Vec<String>, max_lifetime_ms: i64 },
    /// A period of 0 or less selects the cluster's default.
    Renew { id: TokenId, period_ms: i64 },
    /// A negative period removes the token.
    Expire { id: TokenId, period_ms: i64 },
}

#[doc(hidden)]
pub use crate::compat::in_delegation_token::*;
