use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::TokenId;
use millrace_metadata::delegation_token::DelegationToken;
use millrace_metadata::scram::{ScramMechanism, ScramUser, ScramUsers};
use proptest::prelude::*;

use super::keys::text_of;
use super::messages::{ClientFinal, ClientFirst, escaped, unescaped};
use super::*;
use crate::principal::Principal;
use crate::sasl::step::{Failure, Step};
use crate::sasl::{
    Credentials, DelegationTokenCache, Login, LoginError, LoginStep, MAX_TOKEN_BYTES, Mechanism, ScramCredentialCache,
    Secret,
};

const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";

/// Mechanism, salt, server nonce, client proof and server signature for user `user` with password `pencil`. The first
/// is the example of RFC 7677.
const EXAMPLES: [(ScramMechanism, &str, &str, &str, &str); 2] = [
    (
        ScramMechanism::Sha256,
        "W22ZaJ0SNY7soEsUEjb6gQ==",
        "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0",
        "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
        "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
    ),
    (
        ScramMechanism::Sha512,
        "Yin2FuHTt/M0kJWb0t9OI32n2VmOGi3m+JfjOvuDF88=",
        "02431b08-2f89-4bad-a4e6-80c0564ec865",
        "Hc5yec3NmCD7t+kFRw4/3yD6/F3SQHc7AVYschRja+Bc3sbdjlA0eH1OjJc0DD4ghn1tnXN5/Wr6qm9xmaHt4A==",
        "BQuhnKHqYDwQWS5jAw4sZed+C9KFUALsbrq81bB0mh+bcUUbbMPNNmBIupnS2AmyyDnG5CTBQtkjJ9kyY4kzmw==",
    ),
];

fn scram_users(mechanism: ScramMechanism, salt: &[u8], users: &[(&str, &str)]) -> ScramUsers {
    let mut all = ScramUsers::default();
    for (name, password) in users {
        let salted = salted_password(mechanism, password, salt, 4096);
        let credential = credential(mechanism, &salted, salt, 4096);
        all.set(&ScramUser { name: (*name).to_owned(), mechanism, credential });
    }
    all
}

fn cache(mechanism: ScramMechanism, salt: &[u8], users: &[(&str, &str)]) -> Arc<ScramCredentialCache> {
    let cache = ScramCredentialCache::new([7; 32]);
    cache.update(&scram_users(mechanism, salt, users));
    Arc::new(cache)
}

fn server(users: &[(&str, &str)]) -> ScramServer {
    ScramServer::new(ScramMechanism::Sha256, cache(ScramMechanism::Sha256, b"salt", users), "server".into())
}

fn client(user: &str, password: &str) -> Login {
    let credentials = Credentials { user: user.to_owned(), password: Secret::new(password) };
    Login::new(Mechanism::Scram(ScramMechanism::Sha256), credentials, "client".into())
}

/// Runs the exchange until it succeeds or fails.
fn authenticate(mut client: Login, mut server: ScramServer) -> Result<String, Failure> {
    let mut response = Vec::new();
    let mut principal = None;
    while let LoginStep::Send(token) = client.step(&response).unwrap() {
        response = match server.step(&token)? {
            Step::Challenge(response) => response,
            Step::Done { last, user, .. } => {
                principal = Some(user.name().to_owned());
                last
            }
        };
    }
    Ok(principal.unwrap())
}

#[test]
fn published_examples() {
    for (mechanism, salt, server_nonce, proof, signature) in EXAMPLES {
        let salt_bytes = base64::Engine::decode(&base64::engine::general_purpose::STANDARD, salt).unwrap();
        let users = cache(mechanism, &salt_bytes, &[("user", "pencil")]);
        let mut server = ScramServer::new(mechanism, users, server_nonce.to_owned());
        let credentials = Credentials { user: "user".into(), password: Secret::new("pencil") };
        let mut client = Login::new(Mechanism::Scram(mechanism), credentials, NONCE.to_owned());

        let first = format!("n,,n=user,r={NONCE}").into_bytes();
        assert_eq!(client.step(b""), Ok(LoginStep::Send(first.clone())));
        let challenge = format!("r={NONCE}{server_nonce},s={salt},i=4096").into_bytes();
        assert_eq!(server.step(&first), Ok(Step::Challenge(challenge.clone())));
        let last = format!("c=biws,r={NONCE}{server_nonce},p={proof}").into_bytes();
        assert_eq!(client.step(&challenge), Ok(LoginStep::Send(last.clone())));
        let done = format!("v={signature}").into_bytes();
        assert_eq!(
            server.step(&last),
            Ok(Step::Done { last: done.clone(), user: Principal::user("user"), lifetime: None })
        );
        assert_eq!(client.step(&done), Ok(LoginStep::Done));
    }
}

#[test]
fn unknown_user_fails_like_a_wrong_password() {
    let users = [("alice", "wonder")];
    let wrong = authenticate(client("alice", "wrong"), server(&users)).unwrap_err();
    let unknown = authenticate(client("mallory", "wonder"), server(&users)).unwrap_err();
    assert_eq!((wrong.client_message, wrong.reason), (unknown.client_message, unknown.reason));
}

thread_local! {
    /// The input length of each computed digest.
    static COMPUTED: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
}

/// Called for each digest.
pub fn count(bytes: usize) {
    COMPUTED.with_borrow_mut(|all| all.push(bytes));
}

/// The digests that the server computes for a client with a wrong proof.
fn work_for(user: &str) -> Vec<usize> {
    // Same length as the salts of Kafka's tools, and as decoy salts.
    let salt = b"6kxr2lyg0dpa2ov8thv2wv1s1p";
    let users = cache(ScramMechanism::Sha256, salt, &[("alice", "wonder"), ("bobby", "builder")]);
    let mut server = ScramServer::new(ScramMechanism::Sha256, users, "server".into());
    COMPUTED.take();
    let Ok(Step::Challenge(_)) = server.step(format!("n,,n={user},r=client").as_bytes()) else { panic!() };
    let proof = encoded(&[7; 32]);
    assert!(server.step(format!("c=biws,r=clientserver,p={proof}").as_bytes()).is_err());
    COMPUTED.take()
}

/// Counts digests, because measuring time would be flaky.
#[test]
fn unknown_user_costs_the_same_as_a_wrong_password() {
    let known = work_for("alice");
    assert!(known.len() > 3);
    assert_eq!(known, work_for("bobby"));
    assert_eq!(known, work_for("carol"));
}

#[test]
fn password_changed_during_the_exchange_is_rejected() {
    let users = cache(ScramMechanism::Sha256, b"salt", &[("alice", "old")]);
    for changed in [&[("alice", "new")][..], &[]] {
        let mut server = ScramServer::new(ScramMechanism::Sha256, users.clone(), "server".into());
        let mut client = client("alice", "old");
        let Ok(LoginStep::Send(first)) = client.step(b"") else { panic!() };
        let Ok(Step::Challenge(challenge)) = server.step(&first) else { panic!() };
        let Ok(LoginStep::Send(last)) = client.step(&challenge) else { panic!() };
        users.update(&scram_users(ScramMechanism::Sha256, b"salt", changed));
        assert!(server.step(&last).is_err());
        users.update(&scram_users(ScramMechanism::Sha256, b"salt", &[("alice", "old")]));
    }
}

#[test]
fn tokenauth_does_not_accept_a_user_name() {
    let mut server = server(&[("alice", "wonder")]);
    assert!(server.step(b"n,,n=alice,r=client,tokenauth=true").is_err());
}

/// Authenticates with a delegation token and returns the server's final step.
fn with_token(mechanism: ScramMechanism, id: TokenId, password: &str) -> Result<Step, Failure> {
    let clock = || Duration::from_secs(5);
    let tokens = DelegationTokenCache::new(Some(&Secret::new("key")), clock);
    let token = DelegationToken {
        id: TokenId([1; 16]),
        owner: "User:alice".into(),
        requester: "User:broker".into(),
        renewers: vec![],
        issued_ms: 0,
        max_ms: 10_000,
        expires_ms: 8_000,
    };
    tokens.update(&Arc::new([(token.id, Arc::new(token))].into()));
    let password = if password.is_empty() { encoded(&tokens.hmac(id).unwrap()) } else { password.to_owned() };
    let cache = ScramCredentialCache::new([7; 32]).with_tokens(Arc::new(tokens));
    let mut server = ScramServer::new(mechanism, Arc::new(cache), "server".into());
    let first = format!("n={id},r=client,tokenauth=true");
    let Step::Challenge(challenge) = server.step(format!("n,,{first}").as_bytes())? else { panic!() };
    assert!(server.is_by_token());
    let challenge = String::from_utf8(challenge).unwrap();
    let read = ServerFirst::read(&challenge).unwrap();
    let salted = salted_password(mechanism, &password, &read.salt, read.iterations);
    let bare = client_final_bare(read.nonce);
    let proof = encoded(&ClientKeys::new(mechanism, &salted).proof(&auth_message(&first, &challenge, &bare)));
    server.step(format!("{bare},p={proof}").as_bytes())
}

#[test]
fn delegation_token_authenticates_as_its_owner_until_expiry() {
    for mechanism in ScramMechanism::ALL {
        let Ok(Step::Done { user, lifetime, .. }) = with_token(mechanism, TokenId([1; 16]), "") else { panic!() };
        assert_eq!((user.name(), lifetime), ("alice", Some(Duration::from_secs(3))));
        assert!(with_token(mechanism, TokenId([1; 16]), "guess").is_err());
        let unknown = with_token(mechanism, TokenId([2; 16]), "").unwrap_err();
        assert_eq!((unknown.client_message, unknown.reason), (None, "no such delegation token"));
    }
}

#[test]
fn authzid_must_equal_the_user_name() {
    let users = [("a,b", "p")];
    assert!(server(&users).step(b"n,a=a=2Cb,n=a=2Cb,r=x").is_ok());
    let refused = server(&users).step(b"n,a=admin,n=a=2Cb,r=x").unwrap_err();
    assert_eq!(refused.client_message.as_deref(), Some(AUTHZID_MISMATCH));
}

/// librdkafka before 2.10 does this.
#[test]
fn a_client_may_send_its_part_of_the_nonce_twice() {
    let mut server = server(&[("a", "p")]);
    let Ok(Step::Challenge(challenge)) = server.step(b"n,,n=a,r=x") else { panic!() };
    let salted = salted_password(ScramMechanism::Sha256, "p", b"salt", 4096);
    let bare = client_final_bare("xxserver");
    let auth = auth_message("n=a,r=x", std::str::from_utf8(&challenge).unwrap(), &bare);
    let proof = encoded(&ClientKeys::new(ScramMechanism::Sha256, &salted).proof(&auth));
    assert!(server.step(format!("{bare},p={proof}").as_bytes()).is_ok());
}

#[test]
fn malformed_or_out_of_order_messages_end_the_exchange() {
    for first in [
        "",
        "n",
        "n,,",
        "y,,n=a,r=x",
        "p=tls-unique,,n=a,r=x",
        "n,,n=,r=x",
        "n,,n=a",
        "n,,n=a,r=",
        "n,,n=a=,r=x",
        "n,,n=a=2D,r=x",
        "n,,r=x,n=a",
        "n,b=a,n=a,r=x",
        "n,,m=1,n=a,r=x",
        "n,,n=a,r=x,",
        "n,,n=a,r=x,1=2",
        "n,,n=a,r=x,m=1",
        "n,,n=a,r=x,e=1,m=1",
        "n,,n=a,r=é",
    ] {
        let mut server = server(&[("a", "p")]);
        assert!(server.step(first.as_bytes()).is_err(), "{first}");
        assert!(server.step(b"n,,n=a,r=x").is_err(), "{first}: another try");
    }
    for last in
        ["", "n,,n=a,r=x", "c=biws,r=xserver", "c=biws,r=x,p=AAAA", "c=biws,r=xserver,p=!", "r=xserver,c=biws,p=AAAA"]
    {
        let mut server = server(&[("a", "p")]);
        assert!(server.step(b"n,,n=a,r=x").is_ok());
        assert!(server.step(last.as_bytes()).is_err(), "{last}");
        assert!(server.step(last.as_bytes()).is_err(), "{last}: another try");
    }
}

#[test]
fn client_rejects_a_fake_server() {
    let begun = || {
        let mut client = client("alice", "wonder");
        client.step(b"").unwrap();
        client
    };
    let malformed = Err(LoginError::Malformed(Mechanism::Scram(ScramMechanism::Sha256)));
    for response in [
        "r=client,s=AAAA,i=4096",
        "r=other,s=AAAA,i=4096",
        "r=client1,s=AAAA,i=1",
        "r=client1,s=AAAA,i=99999999",
        "e=x",
    ] {
        assert_eq!(begun().step(response.as_bytes()), malformed, "{response}");
    }
    let mut client = begun();
    assert!(client.step(b"r=client1,s=AAAA,i=4096").is_ok());
    assert_eq!(client.step(b"v=AAAA"), Err(LoginError::InvalidServerSignature));
}

#[test]
fn random_text_is_130_bits_in_base_36() {
    assert_eq!(random_text([0; 32]), "");
    let text = random_text([0xff; 32]);
    assert!(text.len() == 26 && text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit()), "{text}");
    assert_eq!(text_of(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0]), "74");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 4))]
    #[test]
    fn only_the_correct_password_authenticates(name in "[^\0]{1,20}", password in "\\PC{1,20}", other in "\\PC{1,20}") {
        let users = [(name.as_str(), password.as_str())];
        prop_assert_eq!(authenticate(client(&name, &password), server(&users)), Ok(name.clone()));
        prop_assert_eq!(authenticate(client(&name, &other), server(&users)).is_ok(), other == password);
    }
}

proptest! {
    #[test]
    fn escaped_names_round_trip(name in "[^\0]{1,20}") {
        let sent = escaped(&name);
        prop_assert!(!sent.contains(','));
        prop_assert_eq!(unescaped(&sent), Some(name));
    }

    #[test]
    fn arbitrary_messages_never_panic(bytes: Vec<u8>, text in "(n,,)?([a-z]=[^,]{0,5},?){0,5}") {
        let _ = server(&[]).step(&bytes);
        let _ = (ClientFirst::read(&text), ClientFinal::read(&text), ServerFirst::read(&text), unescaped(&text));
    }
}

#[test]
fn oversized_tokens_are_rejected() {
    let mut exchange = crate::sasl::Exchange::Scram(Box::new(server(&[("a", "p")])));
    let long = format!("n,,n=a,r={}", "x".repeat(MAX_TOKEN_BYTES));
    assert_eq!(exchange.step(long.as_bytes()).unwrap_err().reason, "the token is too long");
}
