//! Authorizes delegation token requests (KIP-48, KIP-373) and forwards them to the controller. Token HMACs pass only
//! between brokers and clients.

use millrace_metadata::delegation_token::{DelegationToken, TokenAction, TokenCommand};
use millrace_metadata::features::require_delegation_tokens;
use millrace_metadata::{ApiError, Command, ErrorCode, Reply, TokenId};
use millrace_security::{Operation, Principal, ResourceKind};

use crate::NodeCx;

/// Kafka's timestamp in responses to requests that are rejected before they reach the controller.
pub const ERROR_TIMESTAMP: i64 = -1;

impl NodeCx {
    /// Whether the client authenticated by other means than a token (`KafkaApis.allowTokenRequests`). A token that
    /// could create tokens would never expire.
    pub fn allows_token_requests(&self) -> bool {
        match self.conn.sasl_session() {
            Some(session) => !session.lock().is_token_authenticated(),
            None => *self.conn.principal() != Principal::anonymous(),
        }
    }

    /// Whether the client may create tokens for another principal.
    pub fn allows_creating_tokens_for(&self, owner: &str) -> bool {
        self.node().authorizer().allows(self.subject(), Operation::CreateTokens, ResourceKind::User, owner)
    }

    /// Whether the client may describe the token (`DelegationTokenManager.filterToken`).
    pub fn is_token_visible(&self, token: &DelegationToken) -> bool {
        let allows =
            |operation, kind, name: &str| self.node().authorizer().would_allow(self.subject(), operation, kind, name);
        token.involves(&self.conn.principal().to_string())
            || allows(Operation::Describe, ResourceKind::DelegationToken, &token.id.to_string())
            || allows(Operation::DescribeTokens, ResourceKind::User, &token.owner)
    }

    /// Checks that tokens are enabled. The feature level check keeps token commands from a controller that may not
    /// understand them.
    fn require_tokens(&self) -> Result<(), ApiError> {
        if !self.node().tokens().is_enabled() {
            return Err(ErrorCode::DelegationTokenAuthDisabled.into());
        }
        require_delegation_tokens(&self.node().image())
    }

    /// Submits a token action to the controller and returns the resulting token.
    ///
    /// # Errors
    /// `DELEGATION_TOKEN_AUTH_DISABLED` if no secret key is configured, or the controller's error.
    pub async fn change_token(&self, action: TokenAction) -> Result<DelegationToken, ApiError> {
        self.require_tokens()?;
        let requester = self.conn.principal().to_string();
        match self.node().submit_and_apply(Command::DelegationToken(TokenCommand { requester, action })).await? {
            Reply::DelegationToken(result) => result,
            _ => Err(ErrorCode::UnknownServerError.into()),
        }
    }

    /// Changes the token identified by `hmac`. Returns the error code and the expiry timestamp.
    pub async fn change_token_by_hmac(&self, hmac: &[u8], action: impl FnOnce(TokenId) -> TokenAction) -> (i16, i64) {
        if !self.allows_token_requests() {
            return (ErrorCode::DelegationTokenRequestNotAllowed.code(), ERROR_TIMESTAMP);
        }

        let changed = async {
            self.require_tokens()?;
            let id = self.node().tokens().find_by_hmac(hmac).ok_or(ErrorCode::DelegationTokenNotFound)?;
            self.change_token(action(id)).await
        };
        match changed.await {
            Ok(token) => (ErrorCode::None.code(), token.expires_ms),
            Err(error) => (error.code.code(), 0),
        }
    }
}

#[doc(hidden)]
pub use crate::compat::in_delegation_tokens::*;
