//! SASL requests in every wrong order, and every kind of invalid token.

use base64::prelude::{BASE64_STANDARD, Engine};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    ApiVersionsRequest, BrokerId, FetchRequest, MetadataRequest, SaslAuthenticateResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use millrace_tests::raw::{Conn, frame, key};

use crate::hostile::secured::{assert_serving, secured_spec};
use crate::hostile::{limited, survives_with};

const HANDSHAKE: i16 = 17;
const AUTHENTICATE: i16 = 36;
const FAILED: i16 = 58;
/// Maximum size of a response that holds only an error.
const ERROR_BYTES: usize = 100;

/// A stage of authentication: its name, the steps that reach it, and the APIs allowed next.
type Stage = (&'static str, fn(&mut Conn), &'static [i16]);

const STAGES: [Stage; 4] = [
    ("at the start", |_| {}, &[HANDSHAKE, key::API_VERSIONS]),
    (
        "after ApiVersions",
        |conn| drop(conn.request(0, &ApiVersionsRequest::default()).unwrap()),
        &[HANDSHAKE, key::API_VERSIONS],
    ),
    ("before the first token", |conn| assert_eq!(conn.sasl_handshake(1, "PLAIN").unwrap().0, 0), &[AUTHENTICATE]),
    ("before the last token", |conn| drop(challenge(conn, "carol", "abc")), &[AUTHENTICATE]),
];

/// Starts SCRAM and returns the server-first message.
fn challenge(conn: &mut Conn, user: &str, nonce: &str) -> String {
    assert_eq!(conn.sasl_handshake(1, "SCRAM-SHA-256").unwrap().0, 0);
    let response = conn.sasl_authenticate(format!("n,,n={user},r={nonce}").as_bytes()).unwrap();
    assert_eq!(response.error_code, 0);
    String::from_utf8(response.auth_bytes.to_vec()).unwrap()
}

#[test]
fn no_request_is_served_before_authentication() {
    let (spec, listeners) = secured_spec();
    survives_with(limited(spec), listeners.authenticated(), |broker| {
        let served = Conn::open(broker.port()).unwrap().request(0, &ApiVersionsRequest::default()).unwrap().api_keys;
        assert!(served.len() > 40);
        for (stage, prepare, allowed) in STAGES {
            let at_stage = || {
                let mut conn = Conn::open(listeners.sasl).unwrap();
                prepare(&mut conn);
                conn
            };
            for api in served.iter().filter(|api| !allowed.contains(&api.api_key)) {
                for version in [api.min_version, api.max_version] {
                    let mut conn = at_stage();
                    conn.send(api.api_key, version, &[0; 64]).unwrap();
                    assert!(conn.closes_after(ERROR_BYTES), "API {} version {version} {stage}", api.api_key);
                }
            }
            // Well-formed requests that would have an effect, alone and pipelined.
            assert_ne!(at_stage().create_topic("intruder", 1, &[]).unwrap_or(FAILED), 0, "{stage}");
            let mut conn = at_stage();
            let both = [frame(key::METADATA, 1, 1, &0i32.to_be_bytes()), frame(key::METADATA, 1, 2, &[0; 4])].concat();
            conn.send_bytes(&both).unwrap();
            assert!(conn.closes_after(ERROR_BYTES), "{stage}");
        }
        // A request pipelined after an invalid token is ignored.
        let mut conn = Conn::open(listeners.sasl).unwrap();
        conn.sasl_handshake(0, "PLAIN").unwrap();
        let token = b"\0alice\0wrong";
        let sized = [&(token.len() as i32).to_be_bytes()[..], token].concat();
        conn.send_bytes(&[sized, frame(key::METADATA, 1, 1, &0i32.to_be_bytes())].concat()).unwrap();
        assert!(conn.closes_after(0));
        let all = listeners.authenticated().request(12, &MetadataRequest::default().with_topics(None)).unwrap().topics;
        assert!(all.iter().all(|topic| topic.name.as_ref().is_some_and(|name| name.as_str() != "intruder")), "{all:?}");
        assert_serving(broker, &listeners);
    });
}

/// Asserts an error response, followed by a close.
fn assert_rejected(conn: &mut Conn, token: &[u8]) -> SaslAuthenticateResponse {
    let shown: String = String::from_utf8_lossy(token).chars().take(80).collect();
    let response = conn.sasl_authenticate(token).unwrap_or_else(|error| panic!("{shown:?}: {error}"));
    assert_eq!(response.error_code, FAILED, "{shown:?}");
    assert!(response.auth_bytes.is_empty() && conn.closes_after(0), "{shown:?}");
    response
}

#[test]
fn invalid_tokens_are_rejected() {
    let (spec, listeners) = secured_spec();
    survives_with(limited(spec), listeners.authenticated(), |broker| {
        let begin = |mechanism| {
            let mut conn = Conn::open(listeners.sasl).unwrap();
            assert_eq!(conn.sasl_handshake(1, mechanism).unwrap().0, 0);
            conn
        };
        let long = "x".repeat(16 << 10);
        for token in [
            &b""[..],
            b"\0",
            b"\0alice",
            b"\0alice\0",
            b"\0\0wonder",
            b"\0Alice\0wonder",
            b"\0alice\0wonder ",
            b"\0alice\0wonder\0",
            b"admin\0alice\0wonder",
            b"\0alice\0wonder\xff",
            b"n,,n=alice,r=abc",
            format!("\0alice\0wonder{long}").as_bytes(),
            format!("\0{long}{long}{long}\0wonder").as_bytes(),
        ] {
            assert_rejected(&mut begin("PLAIN"), token);
        }
        for first in [
            "",
            "n,,n=carol",
            "n,,n=carol,r=",
            "n,,n=carol,r=a b",
            "n,,n=carol,r=\u{7f}",
            "n,,n=carol,r=é",
            "n,,n=carol=,r=abc",
            "n,,n=carol=2d,r=abc",
            "n,a=admin,n=carol,r=abc",
            "y,,n=carol,r=abc",
            "p=tls-server-end-point,,n=carol,r=abc",
            "n,,m=1,n=carol,r=abc",
            "n,,n=carol,r=abc,m=1",
            &format!("n,,n=carol,r={long}"),
            "\0alice\0wonder",
        ] {
            assert_rejected(&mut begin("SCRAM-SHA-256"), first.as_bytes());
        }
        // `%` stands for the nonce as extended by the server.
        for last in [
            "",
            "c=biws,r=%",
            "c=biws,r=abc,p=AAAA",
            "c=biws,r=%x,p=AAAA",
            "c=b!ws,r=%,p=AAAA",
            "c=biws,r=%,p=",
            "c=biws,r=%,p=AAAA",
            "c=biws,r=%,p=AAA",
            "c=biws,r=%,i=1,p=AAAA",
            "c=biws,r=%,m=1,p=AAAA",
            "r=%,c=biws,p=AAAA",
            "v=AAAA",
        ] {
            let mut conn = Conn::open(listeners.sasl).unwrap();
            let server_first = challenge(&mut conn, "carol", "abc");
            let nonce =
                server_first.strip_prefix("r=").and_then(|server_first| server_first.split(',').next()).unwrap();
            assert_rejected(&mut conn, last.replace('%', nonce).as_bytes());
        }
        // This exceeds the frame limit before authentication, so the broker reads none of it.
        let mut conn = begin("PLAIN");
        let _ = conn.send(AUTHENTICATE, 0, &vec![0; 600 << 10]);
        assert!(conn.closes_after(0));
        assert_serving(broker, &listeners);
    });
}

/// The unit tests of `broker/security` check that both cases also take the same work.
#[test]
fn an_unknown_user_is_indistinguishable_from_a_wrong_password() {
    let (spec, listeners) = secured_spec();
    survives_with(limited(spec), listeners.authenticated(), |broker| {
        let plain = |token: &[u8]| {
            let mut conn = Conn::open(listeners.sasl).unwrap();
            conn.sasl_handshake(1, "PLAIN").unwrap();
            assert_rejected(&mut conn, token)
        };
        assert_eq!(plain(b"\0alice\0wrong"), plain(b"\0nobody\0wonder"));
        let scram = |user: &str| {
            let mut conn = Conn::open(listeners.sasl).unwrap();
            let server_first = challenge(&mut conn, user, "abc");
            let (nonce, rest) = server_first.split_once(",s=").unwrap();
            let (salt, iterations) = rest.split_once(',').unwrap();
            let proof = format!("c=biws,{nonce},p={}=", "A".repeat(43));
            (salt.to_owned(), iterations.to_owned(), assert_rejected(&mut conn, proof.as_bytes()))
        };
        let [known, unknown, again] = ["carol", "nobody", "nobody"].map(scram);
        assert_eq!((&known.1, &known.2), (&unknown.1, &unknown.2));
        // Both are 130 random bits in base 36, as in Kafka. Leading zeros are dropped, so the length varies.
        for salt in [&known.0, &unknown.0] {
            let digits = BASE64_STANDARD.decode(salt).unwrap();
            let is_base_36 = digits.iter().all(|digit| digit.is_ascii_digit() || digit.is_ascii_lowercase());
            assert!(is_base_36 && (16..=26).contains(&digits.len()), "{salt}");
        }
        assert_eq!(unknown, again, "a changing salt would reveal that the user is unknown");
        assert_serving(broker, &listeners);
    });
}

/// A follower's fetch session evicts those of consumers, and any client can claim to be a follower.
#[test]
fn a_client_posing_as_a_follower_evicts_no_fetch_session() {
    let (spec, listeners) = secured_spec();
    let spec = spec
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:alice")
        .set("max.incremental.fetch.session.cache.slots", "1");
    survives_with(limited(spec), listeners.authenticated(), |broker| {
        let mut alice = listeners.authenticated();
        alice.create_and_wait("mine", 1, &[]).unwrap();
        let topic = FetchTopic::default().with_topic(TopicName(StrBytes::from_static_str("mine")));
        let part = FetchPartition::default().with_partition_max_bytes(1000);
        let begin = FetchRequest::default().with_topics(vec![topic.with_partitions(vec![part])]).with_session_epoch(0);
        let session = alice.request(12, &begin.clone().with_replica_id(BrokerId(-1))).unwrap().session_id;
        assert_ne!(session, 0);
        let mut unknown = Conn::open(broker.port()).unwrap();
        assert_eq!(unknown.request(12, &begin.with_replica_id(BrokerId(7))).unwrap().session_id, 0);
        let next = FetchRequest::default().with_replica_id(BrokerId(-1)).with_session_id(session).with_session_epoch(1);
        assert_eq!(alice.request(12, &next).unwrap().error_code, 0, "the session is gone");
    });
}
