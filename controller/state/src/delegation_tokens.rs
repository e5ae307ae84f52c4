//! CreateDelegationToken, RenewDelegationToken and ExpireDelegationToken (`DelegationTokenControlManager`). Brokers
//! hold the secret key and authorize the request; the controller manages the token's lifecycle.

use std::sync::Arc;

use millrace_metadata::delegation_token::{DelegationToken, TokenAction, TokenCommand};
use millrace_metadata::features::require_delegation_tokens;
use millrace_metadata::limits::{
    DELEGATION_TOKEN_TEXT_MAX, DELEGATION_TOKENS_MAX, DELEGATION_TOKENS_PER_REQUESTER_MAX, RECORDS_PER_DECISION_MAX,
};
use millrace_metadata::{ApiError, ErrorCode, Record, TokenId};

use crate::validation::limit_reached;
use crate::{Cx, Draft};

pub(crate) fn decide(draft: &mut Draft, command: &TokenCommand, cx: &mut Cx<'_>) -> Result<DelegationToken, ApiError> {
    require_delegation_tokens(draft.image())?;
    let TokenCommand { requester, action } = command;
    let now_ms = cx.wall_ms;
    match action {
        TokenAction::Create { owner, renewers, max_lifetime_ms } => {
            create(draft, requester.clone(), owner.clone(), renewers.clone(), *max_lifetime_ms, cx)
        }
        TokenAction::Renew { id, period_ms } => {
            let token = find(draft, *id)?;
            if token.is_expired(now_ms) {
                return Err(ErrorCode::DelegationTokenExpired.into());
            }
            check_renewer(&token, requester)?;
            Ok(extend(draft, &token, now_ms, capped(cx.defaults.token_renewal_ms, *period_ms)))
        }
        TokenAction::Expire { id, period_ms } => {
            let token = find(draft, *id)?;
            check_renewer(&token, requester)?;
            if *period_ms < 0 {
                draft.push(Record::RemoveDelegationToken { id: *id });
                return Ok(DelegationToken { expires_ms: now_ms, ..Arc::unwrap_or_clone(token) });
            }
            if token.is_expired(now_ms) {
                return Err(ErrorCode::DelegationTokenExpired.into());
            }
            Ok(extend(draft, &token, now_ms, *period_ms))
        }
    }
}

/// Caps the requested period. A request of 0 or less selects the maximum.
fn capped(allowed_ms: i64, requested_ms: i64) -> i64 {
    if requested_ms > 0 { allowed_ms.min(requested_ms) } else { allowed_ms }
}

fn create(
    draft: &mut Draft,
    requester: String,
    owner: String,
    renewers: Vec<String>,
    max_lifetime_ms: i64,
    cx: &mut Cx<'_>,
) -> Result<DelegationToken, ApiError> {
    let bytes = requester.len() + owner.len() + renewers.iter().map(String::len).sum::<usize>();
    if bytes > DELEGATION_TOKEN_TEXT_MAX {
        let why =
            format!("The principals of a delegation token are limited to {DELEGATION_TOKEN_TEXT_MAX} bytes in total.");
        return Err(limit_reached(why));
    }

    check_limits(draft, &requester)?;
    let issued_ms = cx.wall_ms;
    let defaults = cx.defaults;
    let max_ms = issued_ms.saturating_add(capped(defaults.token_lifetime_ms, max_lifetime_ms));
    let expires_ms = max_ms.min(issued_ms.saturating_add(defaults.token_renewal_ms));
    let mut random = [0; 16];
    cx.rng.fill_bytes(&mut random);

    let id = TokenId::from_random(random);
    let token = DelegationToken { id, owner, requester, renewers, issued_ms, max_ms, expires_ms };
    draft.push(Record::DelegationToken(Box::new(token.clone())));
    Ok(token)
}

fn check_limits(draft: &Draft, requester: &str) -> Result<(), ApiError> {
    let tokens = draft.image().delegation_tokens();
    if tokens.len() >= DELEGATION_TOKENS_MAX {
        return Err(limit_reached(format!(
            "The cluster has reached the limit of {DELEGATION_TOKENS_MAX} delegation tokens."
        )));
    }

    let own = tokens.values().filter(|token| token.requester == requester).count();
    if own >= DELEGATION_TOKENS_PER_REQUESTER_MAX {
        return Err(limit_reached(format!(
            "{requester} has reached the limit of {DELEGATION_TOKENS_PER_REQUESTER_MAX} delegation tokens; expire some."
        )));
    }
    Ok(())
}

fn find(draft: &Draft, id: TokenId) -> Result<Arc<DelegationToken>, ApiError> {
    draft.image().delegation_tokens().get(&id).cloned().ok_or_else(|| ErrorCode::DelegationTokenNotFound.into())
}

fn check_renewer(token: &DelegationToken, requester: &str) -> Result<(), ApiError> {
    if token.is_renewable_by(requester) { Ok(()) } else { Err(ErrorCode::DelegationTokenOwnerMismatch.into()) }
}

fn extend(draft: &mut Draft, token: &DelegationToken, now_ms: i64, period_ms: i64) -> DelegationToken {
    let token = DelegationToken { expires_ms: token.max_ms.min(now_ms.saturating_add(period_ms)), ..token.clone() };
    draft.push(Record::DelegationToken(Box::new(token.clone())));
    token
}

/// Removes the tokens that are expired at `wall_ms`, as many as fit in one Raft entry (`sweepExpiredDelegationTokens`).
pub fn remove_expired(draft: &mut Draft, wall_ms: i64) {
    let tokens = Arc::clone(draft.image().delegation_tokens());
    let expired = tokens.values().filter(|token| token.is_expired(wall_ms)).take(RECORDS_PER_DECISION_MAX);
    for token in expired {
        draft.push(Record::RemoveDelegationToken { id: token.id });
    }
}
