//! Request ordering, session expiry and re-authentication.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_metadata::ErrorCode;

use super::*;
use crate::Principal;

const LIFE: Duration = Duration::from_secs(10);

fn session(lifetime: Option<Duration>) -> Session {
    let users = [("alice", "wonder"), ("bob", "builder")];
    let plain = PlainUsers::new(users.map(|(name, password)| (name.to_owned(), Secret::new(password))));
    let mechanisms = vec![Mechanism::Plain, Mechanism::ALL[1]];
    let lifetimes: BTreeMap<_, _> = lifetime.iter().map(|life| (Mechanism::Plain, *life)).collect();
    let scram = Arc::new(ScramDirectory::new([0; 32]));
    let clock = Duration::default;
    let entrance = Entrance { mechanisms, plain, scram, lifetimes, tokens: None, access_keys: None, clock };
    Session::new(Arc::new(entrance))
}

fn shake(session: &mut Session, mechanism: &str, now: Instant) -> Result<(), Refusal> {
    session.handshake(mechanism, true, now, "nonce".into())
}

fn log_in(session: &mut Session, token: &[u8], now: Instant) -> Result<Welcome, Refusal> {
    shake(session, "PLAIN", now)?;
    session.token(token, now)
}

fn admitted(session: &Session, now: Instant) -> [bool; 4] {
    [Call::Versions, Call::Handshake, Call::Authenticate, Call::Other]
        .map(|call| session.admits(call, now) == Admission::Served)
}

#[test]
fn each_phase_has_its_requests() {
    let now = Instant::now();
    let mut session = session(None);
    assert_eq!(admitted(&session, now), [true, true, false, false]);
    shake(&mut session, "PLAIN", now).unwrap();
    assert_eq!(admitted(&session, now), [false, false, true, false]);
    assert_eq!(session.admits(Call::Other, now), Admission::Refused);
    let welcome = session.token(b"\0alice\0wonder", now).unwrap();
    assert_eq!(welcome, Welcome { token: vec![], user: Some(Principal::user("alice")), lifetime_ms: 0 });
    assert_eq!(admitted(&session, now + 100 * LIFE), [true; 4]);
    // As in Kafka, a session without an expiry cannot re-authenticate.
    let refused = [shake(&mut session, "PLAIN", now).unwrap_err(), session.token(b"", now).unwrap_err()];
    assert!(refused.iter().all(|refusal| refusal.code == ErrorCode::IllegalSaslState && refusal.stays));
    assert_eq!(admitted(&session, now), [true; 4]);
}

#[test]
fn a_failure_is_the_end() {
    let now = Instant::now();
    let mut session = session(None);
    let refusal = log_in(&mut session, b"\0alice\0builder", now).unwrap_err();
    assert_eq!((refusal.code, refusal.stays), (ErrorCode::SaslAuthenticationFailed, false));
    assert!(refusal.why.contains("alice") && !refusal.why.contains("builder"), "{}", refusal.why);
    assert_eq!(admitted(&session, now), [false; 4]);
    assert!(session.token(b"\0alice\0wonder", now).is_err());
}

#[test]
fn only_enabled_mechanisms_are_served() {
    for name in ["SCRAM-SHA-512", "GSSAPI", "plain", ""] {
        let mut session = session(None);
        let refusal = shake(&mut session, name, Instant::now()).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::UnsupportedSaslMechanism);
        assert_eq!(session.mechanisms().collect::<Vec<_>>(), ["PLAIN", "SCRAM-SHA-256"]);
        assert_eq!(admitted(&session, Instant::now()), [false; 4]);
    }
}

#[test]
fn a_session_ends_unless_the_same_user_comes_again() {
    let now = Instant::now();
    let mut session = session(Some(LIFE));
    assert_eq!(log_in(&mut session, b"\0alice\0wonder", now).unwrap().lifetime_ms, 10_000);
    assert_eq!(admitted(&session, now + LIFE), [true; 4]);
    let late = now + LIFE + Duration::from_millis(1);
    assert_eq!(admitted(&session, late), [false, true, true, false]);
    assert_eq!(log_in(&mut session, b"\0alice\0wonder", late).unwrap().user, Some(Principal::user("alice")));
    assert_eq!(admitted(&session, late + LIFE), [true; 4]);
    // A second re-authentication within one second is rejected, and the session is unaffected.
    let refusal = log_in(&mut session, b"\0alice\0wonder", late + Duration::from_millis(999)).unwrap_err();
    assert_eq!((refusal.code, refusal.stays), (ErrorCode::IllegalSaslState, true));
    assert_eq!(admitted(&session, late + LIFE), [true; 4]);
    let refusal = log_in(&mut session, b"\0bob\0builder", late + LIFE).unwrap_err();
    assert_eq!(refusal.told, "Cannot change principals during re-authentication from User.alice: User.bob");
    assert_eq!(admitted(&session, late + LIFE), [false; 4]);
}

#[test]
fn another_mechanism_is_refused_with_the_first_token() {
    let now = Instant::now();
    let mut session = session(Some(LIFE));
    log_in(&mut session, b"\0alice\0wonder", now).unwrap();
    shake(&mut session, "SCRAM-SHA-256", now).unwrap();
    let refusal = session.token(b"n,,n=alice,r=x", now).unwrap_err();
    assert!(refusal.told.contains("'SCRAM-SHA-256'") && refusal.told.contains("'PLAIN'"), "{}", refusal.told);
}

#[test]
fn old_clients_send_tokens_as_they_are() {
    let mut session = session(None);
    session.handshake("PLAIN", false, Instant::now(), "nonce".into()).unwrap();
    assert!(session.takes_raw_token());
    session.token(b"\0alice\0wonder", Instant::now()).unwrap();
    assert!(!session.takes_raw_token());
}
