//! Request ordering, session expiry and re-authentication.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_metadata::ErrorCode;

use super::*;
use crate::Principal;

const LIFETIME: Duration = Duration::from_secs(10);

fn session(lifetime: Option<Duration>) -> Session {
    let users = [("alice", "wonder"), ("bob", "builder")];
    let plain = PlainUsers::new(users.map(|(name, password)| (name.to_owned(), Secret::new(password))));
    let mechanisms = vec![Mechanism::Plain, Mechanism::ALL[1]];
    let lifetimes: BTreeMap<_, _> = lifetime.iter().map(|life| (Mechanism::Plain, *life)).collect();
    let scram = Arc::new(ScramCredentialCache::new([0; 32]));
    let clock = Duration::default;
    let config = SaslConfig { mechanisms, plain, scram, lifetimes, tokens: None, access_keys: None, clock };
    Session::new(Arc::new(config))
}

fn handshake(session: &mut Session, mechanism: &str, now: Instant) -> Result<(), AuthError> {
    session.handshake(mechanism, true, now, "nonce".into())
}

fn authenticate(session: &mut Session, token: &[u8], now: Instant) -> Result<AuthProgress, AuthError> {
    handshake(session, "PLAIN", now)?;
    session.token(token, now)
}

fn admitted(session: &Session, now: Instant) -> [bool; 4] {
    [RequestKind::Versions, RequestKind::Handshake, RequestKind::Authenticate, RequestKind::Other]
        .map(|call| session.admits(call, now) == Admission::Served)
}

#[test]
fn each_phase_admits_only_its_requests() {
    let now = Instant::now();
    let mut session = session(None);
    assert_eq!(admitted(&session, now), [true, true, false, false]);
    handshake(&mut session, "PLAIN", now).unwrap();
    assert_eq!(admitted(&session, now), [false, false, true, false]);
    assert_eq!(session.admits(RequestKind::Other, now), Admission::Refused);
    let progress = session.token(b"\0alice\0wonder", now).unwrap();
    assert_eq!(progress, AuthProgress { token: vec![], user: Some(Principal::user("alice")), lifetime_ms: 0 });
    assert_eq!(admitted(&session, now + 100 * LIFETIME), [true; 4]);
    // As in Kafka, a session without an expiry cannot re-authenticate.
    let errors = [handshake(&mut session, "PLAIN", now).unwrap_err(), session.token(b"", now).unwrap_err()];
    assert!(errors.iter().all(|error| error.code == ErrorCode::IllegalSaslState && error.keep_open));
    assert_eq!(admitted(&session, now), [true; 4]);
}

#[test]
fn failed_authentication_ends_the_session() {
    let now = Instant::now();
    let mut session = session(None);
    let error = authenticate(&mut session, b"\0alice\0builder", now).unwrap_err();
    assert_eq!((error.code, error.keep_open), (ErrorCode::SaslAuthenticationFailed, false));
    assert!(error.reason.contains("alice") && !error.reason.contains("builder"), "{}", error.reason);
    assert_eq!(admitted(&session, now), [false; 4]);
    assert!(session.token(b"\0alice\0wonder", now).is_err());
}

#[test]
fn only_enabled_mechanisms_are_accepted() {
    for name in ["SCRAM-SHA-512", "GSSAPI", "plain", ""] {
        let mut session = session(None);
        let error = handshake(&mut session, name, Instant::now()).unwrap_err();
        assert_eq!(error.code, ErrorCode::UnsupportedSaslMechanism);
        assert_eq!(session.mechanisms().collect::<Vec<_>>(), ["PLAIN", "SCRAM-SHA-256"]);
        assert_eq!(admitted(&session, Instant::now()), [false; 4]);
    }
}

#[test]
fn session_expires_unless_the_same_principal_reauthenticates() {
    let now = Instant::now();
    let mut session = session(Some(LIFETIME));
    assert_eq!(authenticate(&mut session, b"\0alice\0wonder", now).unwrap().lifetime_ms, 10_000);
    assert_eq!(admitted(&session, now + LIFETIME), [true; 4]);
    let late = now + LIFETIME + Duration::from_millis(1);
    assert_eq!(admitted(&session, late), [false, true, true, false]);
    assert_eq!(authenticate(&mut session, b"\0alice\0wonder", late).unwrap().user, Some(Principal::user("alice")));
    assert_eq!(admitted(&session, late + LIFETIME), [true; 4]);
    // A second re-authentication within one second is rejected, and the session is unaffected.
    let error = authenticate(&mut session, b"\0alice\0wonder", late + Duration::from_millis(999)).unwrap_err();
    assert_eq!((error.code, error.keep_open), (ErrorCode::IllegalSaslState, true));
    assert_eq!(admitted(&session, late + LIFETIME), [true; 4]);
    let error = authenticate(&mut session, b"\0bob\0builder", late + LIFETIME).unwrap_err();
    assert_eq!(error.message, "Cannot change principals during re-authentication from User.alice: User.bob");
    assert_eq!(admitted(&session, late + LIFETIME), [false; 4]);
}

#[test]
fn reauthentication_cannot_change_the_mechanism() {
    let now = Instant::now();
    let mut session = session(Some(LIFETIME));
    authenticate(&mut session, b"\0alice\0wonder", now).unwrap();
    handshake(&mut session, "SCRAM-SHA-256", now).unwrap();
    let error = session.token(b"n,,n=alice,r=x", now).unwrap_err();
    assert!(error.message.contains("'SCRAM-SHA-256'") && error.message.contains("'PLAIN'"), "{}", error.message);
}

#[test]
fn handshake_v0_uses_raw_tokens() {
    let mut session = session(None);
    session.handshake("PLAIN", false, Instant::now(), "nonce".into()).unwrap();
    assert!(session.takes_raw_token());
    session.token(b"\0alice\0wonder", Instant::now()).unwrap();
    assert!(!session.takes_raw_token());
}
