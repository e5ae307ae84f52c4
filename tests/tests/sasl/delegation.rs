//! Delegation tokens, through Kafka's tools and Java clients, and through raw requests for the edge cases.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    ExpireDelegationTokenRequest, RenewDelegationTokenRequest,
};
use kafka_protocol::protocol::StrBytes;
use millrace_tests::harness::{Broker, Peer, Spec, kafka_tool, proc};
use millrace_tests::raw::Conn;
use ring::{digest, hmac, pbkdf2};

use crate::sasl::broker::{PLAIN, SCRAM, java_config, spec, users};
use crate::sasl::requests::metadata;

const TIMEOUT: Duration = Duration::from_secs(60);
const SECRET: &str = "the-secret-of-all-brokers";
const DAY_MS: i64 = 24 * 3600 * 1000;

const DISABLED: i16 = 61;
const NOT_FOUND: i16 = 62;
const NOT_THE_OWNER: i16 = 63;
const NOT_ALLOWED: i16 = 64;
const NOT_AUTHORIZED: i16 = 65;
const NO_PRINCIPAL: i16 = 67;

fn with_tokens() -> anyhow::Result<(Spec, u16)> {
    let (spec, port) = spec()?;
    Ok((spec.set("delegation.token.secret.key", SECRET), port))
}

/// A connection authenticated with a password.
fn paul(port: u16) -> anyhow::Result<Conn> {
    let mut conn = Conn::open(port)?;
    conn.sasl_handshake(1, "PLAIN")?;
    anyhow::ensure!(conn.sasl_authenticate(b"\0paul\0p=a,ul")?.error_code == 0);
    Ok(conn)
}

fn create(conn: &mut Conn, owner: Option<&str>, life_ms: i64) -> anyhow::Result<CreateDelegationTokenResponse> {
    let text = |text: &str| Some(StrBytes::from_string(text.to_owned()));
    let request = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(owner.and_then(|_| text("User")))
        .with_owner_principal_name(owner.and_then(text))
        .with_max_lifetime_ms(life_ms);
    conn.request(3, &request)
}

fn renew(conn: &mut Conn, proof: &[u8], period_ms: i64) -> anyhow::Result<(i16, i64)> {
    let request =
        RenewDelegationTokenRequest::default().with_hmac(proof.to_vec().into()).with_renew_period_ms(period_ms);
    let response = conn.request(2, &request)?;
    Ok((response.error_code, response.expiry_timestamp_ms))
}

fn expire(conn: &mut Conn, proof: &[u8], period_ms: i64) -> anyhow::Result<i16> {
    let request = ExpireDelegationTokenRequest::default().with_hmac(proof.to_vec().into());
    Ok(conn.request(2, &request.with_expiry_time_period_ms(period_ms))?.error_code)
}

fn describe(conn: &mut Conn) -> anyhow::Result<(i16, Vec<String>)> {
    let response = conn.request(3, &DescribeDelegationTokenRequest::default().with_owners(None))?;
    Ok((response.error_code, response.tokens.iter().map(|token| token.token_id.to_string()).collect()))
}

/// Authenticates with a delegation token, as Kafka's client does.
fn connect_with_token(port: u16, id: &str, proof: &[u8]) -> anyhow::Result<Conn> {
    let mut conn = Conn::open(port)?;
    conn.sasl_handshake(1, "SCRAM-SHA-512")?;
    let first = format!("n={id},r=client,tokenauth=true");
    let response = conn.sasl_authenticate(format!("n,,{first}").as_bytes())?;
    anyhow::ensure!(response.error_code == 0, "{:?}", response.error_message);
    let challenge = String::from_utf8(response.auth_bytes.to_vec())?;
    let part = |name| challenge.split(',').find_map(|part| part.strip_prefix(name)).unwrap_or_default();
    let mut salted = [0; 64];
    let (salt, rounds) = (STANDARD.decode(part("s="))?, part("i=").parse()?);
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA512, rounds, &salt, STANDARD.encode(proof).as_bytes(), &mut salted);
    let sign = |key: &[u8], text: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, key), text);
    let client_key = sign(&salted, b"Client Key");
    let stored_key = digest::digest(&digest::SHA512, client_key.as_ref());
    let last = format!("c=biws,r={}", part("r="));
    let signature = sign(stored_key.as_ref(), format!("{first},{challenge},{last}").as_bytes());
    let shown: Vec<u8> = client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
    let response = conn.sasl_authenticate(format!("{last},p={}", STANDARD.encode(shown)).as_bytes())?;
    anyhow::ensure!(response.error_code == 0, "{:?}", response.error_message);
    Ok(conn)
}

/// Whether the token authenticates and a request succeeds.
fn authenticates(port: u16, id: &str, proof: &[u8]) -> bool {
    connect_with_token(port, id, proof).is_ok_and(|mut conn| metadata(&mut conn))
}

#[test]
fn a_token_belongs_to_its_owner_and_cannot_manage_tokens() -> anyhow::Result<()> {
    let (spec, port) = with_tokens()?;
    let broker = Broker::start(&spec)?;
    let mut paul = paul(port)?;
    let token = create(&mut paul, None, -1)?;
    assert_eq!((token.error_code, &*token.principal_name, &*token.token_requester_principal_name), (0, "paul", "paul"));
    assert_eq!(token.expiry_timestamp_ms - token.issue_timestamp_ms, DAY_MS);
    assert_eq!(token.max_timestamp_ms - token.issue_timestamp_ms, 7 * DAY_MS);
    let expected = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, SECRET.as_bytes()), token.token_id.as_bytes());
    assert_eq!(&token.hmac[..], expected.as_ref());

    let mut conn = connect_with_token(port, &token.token_id, &token.hmac)?;
    assert!(metadata(&mut conn));
    assert_eq!(create(&mut conn, None, -1)?.error_code, NOT_ALLOWED);
    assert_eq!(renew(&mut conn, &token.hmac, -1)?.0, NOT_ALLOWED);
    assert_eq!(expire(&mut conn, &token.hmac, -1)?, NOT_ALLOWED);
    assert_eq!(describe(&mut conn)?.0, NOT_ALLOWED);
    // An unauthenticated client cannot create a token either.
    assert_eq!(create(&mut Conn::open(spec.port)?, None, -1)?.error_code, NOT_ALLOWED);
    let group = CreatableRenewers::default().with_principal_type(StrBytes::from_static_str("Group"));
    let odd = CreateDelegationTokenRequest::default().with_renewers(vec![group]);
    assert_eq!(paul.request(2, &odd)?.error_code, NO_PRINCIPAL);

    // Without an authorizer, any user can create a token for another owner, but cannot renew it.
    let other = create(&mut paul, Some("alice"), -1)?;
    assert_eq!(
        (other.error_code, &*other.principal_name, &*other.token_requester_principal_name),
        (0, "alice", "paul")
    );
    assert!(authenticates(port, &other.token_id, &other.hmac));
    assert!(!authenticates(port, &other.token_id, &token.hmac));
    assert_eq!(renew(&mut paul, &other.hmac, -1)?.0, NOT_THE_OWNER);
    let (error, seen) = describe(&mut paul)?;
    assert!(error == 0 && seen.len() == 2 && seen.contains(&token.token_id.to_string()), "{seen:?}");

    let (error, until) = renew(&mut paul, &token.hmac, 2 * DAY_MS)?;
    assert!(error == 0 && until >= token.expiry_timestamp_ms, "{error} {until}");
    // Tokens survive a restart.
    broker.stop()?;
    let broker = Broker::start(&spec)?;
    let mut paul = self::paul(port)?;
    assert!(authenticates(port, &token.token_id, &token.hmac));
    assert_eq!(expire(&mut paul, &token.hmac, -1)?, 0);
    proc::wait_for("the token to expire", TIMEOUT, || {
        Ok((!authenticates(port, &token.token_id, &token.hmac)).then_some(()))
    })?;
    assert_eq!(renew(&mut paul, &token.hmac, -1)?.0, NOT_FOUND);
    if spec.peer == Peer::Millrace {
        let log = broker.wait_for_log("no such delegation token")?;
        assert!(!log.contains(SECRET) && !log.contains(&STANDARD.encode(&token.hmac)), "{log}");
    }
    broker.stop().map(|_| ())
}

#[test]
fn the_open_default_gives_nobody_another_users_token() -> anyhow::Result<()> {
    let (spec, port) = with_tokens()?;
    let spec = spec
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("allow.everyone.if.no.acl.found", "true")
        .set(
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            &format!(r#"{PLAIN} required user_paul="p=a,ul" user_admin="admin";"#),
        )
        .set("super.users", "User:admin");
    let broker = Broker::start(&spec)?;

    let mut admin = Conn::open(port)?;
    admin.sasl_handshake(1, "PLAIN")?;
    admin.sasl_authenticate(b"\0admin\0admin")?;
    assert_eq!(create(&mut admin, None, -1)?.error_code, 0);

    let mut paul = paul(port)?;
    assert_eq!(create(&mut paul, Some("admin"), -1)?.error_code, NOT_AUTHORIZED);
    let own = create(&mut paul, None, -1)?;
    assert_eq!(describe(&mut paul)?, (0, vec![own.token_id.to_string()]));
    broker.stop().map(|_| ())
}

#[test]
fn a_session_ends_with_its_token_which_is_then_removed() -> anyhow::Result<()> {
    const LIFE_MS: i64 = 5_000;
    let (spec, port) = with_tokens()?;
    let broker = Broker::start(&spec.set("delegation.token.expiry.check.interval.ms", "1000"))?;
    let mut paul = paul(port)?;
    let begun = Instant::now();
    let token = create(&mut paul, None, LIFE_MS)?;
    assert_eq!(token.max_timestamp_ms, token.issue_timestamp_ms + LIFE_MS);
    let mut conn = connect_with_token(port, &token.token_id, &token.hmac)?;
    assert!(metadata(&mut conn));
    proc::wait_for("the session to expire", TIMEOUT, || Ok((!metadata(&mut conn)).then_some(())))?;
    assert!(begun.elapsed() >= Duration::from_millis(LIFE_MS as u64), "{:?}", begun.elapsed());
    assert!(!authenticates(port, &token.token_id, &token.hmac));
    assert!(metadata(&mut paul), "a password session must stay open");
    proc::wait_for("the token's removal", TIMEOUT, || Ok(describe(&mut paul)?.1.is_empty().then_some(())))?;
    broker.stop().map(|_| ())
}

#[test]
fn without_a_secret_key_there_are_no_tokens() -> anyhow::Result<()> {
    let (spec, port) = spec()?;
    let broker = Broker::start(&spec)?;
    let mut paul = paul(port)?;
    assert_eq!(create(&mut paul, None, -1)?.error_code, DISABLED);
    assert_eq!(renew(&mut paul, b"proof", -1)?.0, DISABLED);
    assert_eq!(expire(&mut paul, b"proof", -1)?, DISABLED);
    assert_eq!(describe(&mut paul)?.0, DISABLED);
    broker.stop().map(|_| ())
}

/// `kafka-delegation-tokens.sh` as this user.
fn tokens(spec: &Spec, port: u16, who: (&str, &str), args: &[&str]) -> anyhow::Result<String> {
    let config = java_config(spec, "SCRAM-SHA-512", who.0, who.1)?.display().to_string();
    let address = format!("127.0.0.1:{port}");
    let args = [&["--bootstrap-server", &address, "--command-config", &config], args].concat();
    kafka_tool(&[], "org.apache.kafka.tools.DelegationTokenCommand", &args)
}

/// Lists topics with a Java client that authenticates with only the token.
fn list(spec: &Spec, port: u16, mechanism: &str, (id, proof): (&str, &str)) -> anyhow::Result<String> {
    let path = spec.dir.path().join(format!("token-{mechanism}.properties"));
    let module = format!("{SCRAM} required username=\"{id}\" password=\"{proof}\" tokenauth=\"true\";");
    let lines = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config={module}\n");
    std::fs::write(&path, lines)?;
    let (address, config) = (format!("127.0.0.1:{port}"), path.display().to_string());
    let args = ["--bootstrap-server", &address, "--command-config", &config, "--list"];
    kafka_tool(&[], "org.apache.kafka.tools.TopicCommand", &args)
}

mod full {
    use super::*;

    #[test]
    fn kafkas_tools_create_tokens_and_java_clients_use_them() -> anyhow::Result<()> {
        let (spec, port) = with_tokens()?;
        let broker = Broker::start(&spec)?;
        Conn::open(spec.port)?.create_and_wait("orders", 1, &[])?;
        let (alice, yarn) = (("alice", "wonder"), ("yarn", "spin"));
        for (name, password) in [alice, yarn] {
            let config = format!("SCRAM-SHA-512=[password={password}]");
            users(&broker, &["--alter", "--entity-name", name, "--add-config", &config])?;
        }
        let made = tokens(
            &spec,
            port,
            alice,
            &["--create", "--max-life-time-period", "-1", "--renewer-principal", "User:yarn"],
        )?;
        let line = made.lines().find(|line| line.contains("User:alice")).unwrap_or_else(|| panic!("{made}"));
        let mut words = line.split_whitespace();
        let token @ (id, proof) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());

        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
            assert!(list(&spec, port, mechanism, token)?.contains("orders"), "{mechanism}");
        }
        let seen = tokens(&spec, port, yarn, &["--describe", "--owner-principal", "User:alice"])?;
        assert!(seen.contains(id) && seen.contains(proof) && seen.contains("[User:yarn]"), "{seen}");
        let renewed = tokens(&spec, port, yarn, &["--renew", "--renew-time-period", "-1", "--hmac", proof])?;
        assert!(renewed.contains("Completed renew operation"), "{renewed}");
        let ended = tokens(&spec, port, alice, &["--expire", "--expiry-time-period", "-1", "--hmac", proof])?;
        assert!(ended.contains("Completed expire operation"), "{ended}");
        assert!(list(&spec, port, "SCRAM-SHA-512", token).is_err());
        if spec.peer == Peer::Millrace {
            broker.wait_for_log("no such delegation token")?;
        }
        broker.stop().map(|_| ())
    }
}
