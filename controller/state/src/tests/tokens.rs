//! Creating, renewing and expiring delegation tokens.

use millrace_metadata::delegation_token::{DelegationToken, TokenAction, TokenCommand};
use millrace_metadata::features::LEGACY_TABLE;
use millrace_metadata::limits::{DELEGATION_TOKEN_TEXT_MAX, DELEGATION_TOKENS_PER_REQUESTER_MAX};
use millrace_metadata::{ApiError, Command, ErrorCode, Record, Reply, TokenId};

use super::{Cluster, code};
use crate::{Draft, remove_expired_tokens};

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

pub(super) fn command_for(requester: &str, action: TokenAction) -> Command {
    Command::DelegationToken(TokenCommand { requester: requester.to_owned(), action })
}

pub(super) fn new(owner: &str, max_lifetime_ms: i64) -> TokenAction {
    TokenAction::Create { owner: owner.to_owned(), renewers: vec!["User:yarn".to_owned()], max_lifetime_ms }
}

impl Cluster {
    fn token(&mut self, requester: &str, action: TokenAction) -> Result<DelegationToken, ApiError> {
        let Reply::DelegationToken(result) = self.run(&command_for(requester, action)) else { panic!("wrong reply") };
        result
    }

    fn renew(&mut self, principal: &str, id: TokenId, period_ms: i64) -> Result<i64, ErrorCode> {
        self.token(principal, TokenAction::Renew { id, period_ms }).map(|t| t.expires_ms).map_err(|e| e.code)
    }

    fn expire(&mut self, principal: &str, id: TokenId, period_ms: i64) -> Result<i64, ErrorCode> {
        self.token(principal, TokenAction::Expire { id, period_ms }).map(|t| t.expires_ms).map_err(|e| e.code)
    }

    fn sweep_tokens(&mut self) -> usize {
        let mut draft = Draft::new(self.image.clone());
        remove_expired_tokens(&mut draft, self.wall_ms);
        let records = draft.into_records();
        self.commit_records(records.clone());
        records.len()
    }
}

#[test]
fn token_lifetime_is_capped() {
    let mut cluster = Cluster::empty();
    let now = cluster.wall_ms;
    let token = cluster.token("User:alice", new("User:alice", -1)).unwrap();
    assert_eq!((token.issued_ms, token.expires_ms, token.max_ms), (now, now + DAY_MS, now + 7 * DAY_MS));
    assert_eq!(**cluster.image.delegation_tokens().get(&token.id).unwrap(), token);
    let short = cluster.token("User:alice", new("User:alice", HOUR_MS)).unwrap();
    assert_eq!((short.expires_ms, short.max_ms), (now + HOUR_MS, now + HOUR_MS));
    let long = cluster.token("User:alice", new("User:alice", i64::MAX)).unwrap();
    assert_eq!(long.max_ms, now + 7 * DAY_MS);

    cluster.wall_ms += HOUR_MS;
    let now = cluster.wall_ms;
    assert_eq!(cluster.renew("User:yarn", token.id, HOUR_MS), Ok(now + HOUR_MS));
    assert_eq!(cluster.renew("User:alice", token.id, -1), Ok(now + DAY_MS));
    assert_eq!(cluster.renew("User:alice", token.id, i64::MAX), Ok(now + DAY_MS));
    assert_eq!(cluster.expire("User:alice", token.id, i64::MAX), Ok(token.max_ms));
    assert_eq!(cluster.expire("User:alice", token.id, 5), Ok(now + 5));
    // The token is still valid at its expiry time.
    cluster.wall_ms = now + 5;
    assert_eq!(cluster.renew("User:alice", token.id, 7 * DAY_MS), Ok(now + 5 + DAY_MS));
    cluster.wall_ms = token.max_ms;
    assert_eq!(cluster.renew("User:alice", token.id, -1), Err(ErrorCode::DelegationTokenExpired));
}

#[test]
fn only_owner_and_renewers_can_renew_or_expire() {
    let mut cluster = Cluster::empty();
    let id = cluster.token("User:broker", new("User:alice", -1)).unwrap().id;
    for other in ["User:broker", "User:bob", "Group:alice"] {
        assert_eq!(cluster.renew(other, id, -1), Err(ErrorCode::DelegationTokenOwnerMismatch), "{other}");
        assert_eq!(cluster.expire(other, id, -1), Err(ErrorCode::DelegationTokenOwnerMismatch), "{other}");
    }
    let unknown = TokenId([1; 16]);
    assert_eq!(cluster.renew("User:alice", unknown, -1), Err(ErrorCode::DelegationTokenNotFound));
    assert_eq!(cluster.expire("User:alice", unknown, -1), Err(ErrorCode::DelegationTokenNotFound));
    let now = cluster.wall_ms;
    assert_eq!(cluster.expire("User:yarn", id, -1), Ok(now));
    assert!(cluster.image.delegation_tokens().is_empty());
    assert_eq!(cluster.expire("User:yarn", id, -1), Err(ErrorCode::DelegationTokenNotFound));
}

#[test]
fn expired_tokens_are_removed() {
    let mut cluster = Cluster::empty();
    let ids = [HOUR_MS, 2 * HOUR_MS, -1].map(|life| cluster.token("User:alice", new("User:alice", life)).unwrap().id);
    assert_eq!(cluster.sweep_tokens(), 0);
    cluster.wall_ms += HOUR_MS;
    assert_eq!(cluster.sweep_tokens(), 0);
    cluster.wall_ms += 1;
    // The token is expired even before the sweep removes it.
    assert_eq!(cluster.renew("User:alice", ids[0], -1), Err(ErrorCode::DelegationTokenExpired));
    assert_eq!(cluster.expire("User:alice", ids[0], 1), Err(ErrorCode::DelegationTokenExpired));
    assert_eq!(cluster.sweep_tokens(), 1);
    assert!(!cluster.image.delegation_tokens().contains_key(&ids[0]));
    cluster.wall_ms += DAY_MS;
    assert_eq!(cluster.sweep_tokens(), 2);
}

#[test]
fn token_size_and_count_per_requester_are_limited() {
    let mut cluster = Cluster::empty();
    let long = "n".repeat(DELEGATION_TOKEN_TEXT_MAX);
    assert_eq!(code(cluster.token("User:alice", new(&long, -1))), Some(ErrorCode::PolicyViolation));
    let first = cluster.token("User:alice", new("User:alice", -1)).unwrap();
    let more = (1..DELEGATION_TOKENS_PER_REQUESTER_MAX as u32).map(|n| {
        let mut id = [0; 16];
        id[..4].copy_from_slice(&n.to_be_bytes());
        Record::DelegationToken(Box::new(DelegationToken { id: TokenId(id), ..first.clone() }))
    });
    cluster.commit_records(more.collect());
    assert_eq!(code(cluster.token("User:alice", new("User:alice", -1))), Some(ErrorCode::PolicyViolation));
    assert!(cluster.token("User:bob", new("User:bob", -1)).is_ok());
}

#[test]
fn tokens_require_their_feature_level() {
    let mut cluster = Cluster::bootstrapped(LEGACY_TABLE);
    let refused = cluster.token("User:alice", new("User:alice", -1)).unwrap_err();
    assert_eq!(refused.code, ErrorCode::UnsupportedVersion);
    assert!(refused.message.contains("millrace.version at level 4"), "{}", refused.message);
}
