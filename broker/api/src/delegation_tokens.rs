//! Who may ask for delegation tokens (KIP-48, KIP-373), and the way to the controller, which decides about them. What
//! proves a token stays between brokers and clients.

use millrace_metadata::delegation::{DelegationToken, TokenCommand, TokenWish, supported};
use millrace_metadata::{ApiError, Command, ErrorCode, Reply, TokenId};
use millrace_security::{Operation, Principal, ResourceKind};

use crate::Cx;

/// Kafka's time of what did not happen, where a client is refused before the controller is asked.
pub const NEVER_MS: i64 = -1;

impl Cx {
    /// Whether the client showed who it is, and not by a token (`KafkaApis.allowTokenRequests`): tokens would live forever
    /// if they could make others.
    pub fn may_use_tokens(&self) -> bool {
        match self.conn.login() {
            Some(session) => !session.lock().is_by_token(),
            None => *self.conn.principal() != Principal::anonymous(),
        }
    }

    /// Whether the client may have tokens that are another one's.
    pub fn may_create_tokens_of(&self, owner: &str) -> bool {
        self.broker.authorizer.allows(self.subject(), Operation::CreateTokens, ResourceKind::User, owner)
    }

    /// Whether the client may see the token (`DelegationTokenManager.filterToken`).
    pub fn sees_token(&self, token: &DelegationToken) -> bool {
        let may =
            |operation, kind, name: &str| self.broker.authorizer.would_allow(self.subject(), operation, kind, name);
        token.concerns(&self.conn.principal().to_string())
            || may(Operation::Describe, ResourceKind::DelegationToken, &token.id.to_string())
            || may(Operation::DescribeTokens, ResourceKind::User, &token.owner)
    }

    /// Whether there can be tokens at all. Nothing is sent to an active controller that may not know what it means.
    fn has_tokens(&self) -> Result<(), ApiError> {
        if !self.broker.tokens.is_enabled() {
            return Err(ErrorCode::DelegationTokenAuthDisabled.into());
        }
        supported(&self.broker.image())
    }

    /// Has the controller do what the client wants of a token, and returns it.
    ///
    /// # Errors
    /// `DELEGATION_TOKEN_AUTH_DISABLED` without a secret key; those of the controller.
    pub async fn change_token(&self, wish: TokenWish) -> Result<DelegationToken, ApiError> {
        self.has_tokens()?;
        let requester = self.conn.principal().to_string();
        match self.broker.submit_and_serve(Command::DelegationToken(TokenCommand { requester, wish })).await? {
            Reply::DelegationToken(result) => result,
            _ => Err(ErrorCode::UnknownServerError.into()),
        }
    }

    /// Changes the token that the client proves: error code, and when the token ends.
    pub async fn change_proved_token(&self, hmac: &[u8], wish: impl FnOnce(TokenId) -> TokenWish) -> (i16, i64) {
        if !self.may_use_tokens() {
            return (ErrorCode::DelegationTokenRequestNotAllowed.code(), NEVER_MS);
        }
        let changed = async {
            self.has_tokens()?;
            let id = self.broker.tokens.proved_by(hmac).ok_or(ErrorCode::DelegationTokenNotFound)?;
            self.change_token(wish(id)).await
        };
        match changed.await {
            Ok(token) => (ErrorCode::None.code(), token.expires_ms),
            Err(error) => (error.code.code(), 0),
        }
    }
}
