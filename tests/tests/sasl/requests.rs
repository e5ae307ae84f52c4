//! Responses to requests that violate the SASL protocol.

use std::io::{Read, Write};
use std::time::{Duration, Instant};

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use millrace_tests::harness::{Broker, Peer};
use millrace_tests::raw::Conn;

use crate::sasl::broker::spec;

const UNSUPPORTED_MECHANISM: i16 = 33;
const ILLEGAL_STATE: i16 = 34;
const FAILED: i16 = 58;

pub fn metadata(conn: &mut Conn) -> bool {
    conn.request(12, &MetadataRequest::default().with_topics(None)).is_ok()
}

#[test]
fn requests_in_the_wrong_sasl_state_are_rejected() -> anyhow::Result<()> {
    const DELAY: Duration = Duration::from_millis(400);
    let (spec, port) = spec()?;
    let spec = spec.set("connection.failed.authentication.delay.ms", &DELAY.as_millis().to_string());
    let broker = Broker::start(&spec)?;
    let open = || Conn::open(port);

    let mut conn = open()?;
    assert!(conn.request(3, &versions()).is_ok() && !metadata(&mut conn), "before the handshake");
    let mut conn = open()?;
    assert!(conn.sasl_authenticate(b"\0paul\0p=a,ul").is_err(), "without a handshake");

    let mut conn = open()?;
    assert_eq!(conn.sasl_handshake(1, "GSSAPI")?, (UNSUPPORTED_MECHANISM, 3));
    assert!(conn.closes_after(0));

    let mut conn = open()?;
    assert_eq!(conn.sasl_handshake(1, "PLAIN")?, (0, 3));
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(StrBytes::from_static_str("t"))));
    let response = conn.request(12, &MetadataRequest::default().with_topics(Some(vec![topic])))?;
    assert!(response.brokers.is_empty(), "during the exchange");
    assert_eq!(response.topics[0].error_code, ILLEGAL_STATE);
    assert!(conn.closes_after(0));

    let mut conn = open()?;
    conn.sasl_handshake(1, "PLAIN")?;
    let begin = Instant::now();
    let response = conn.sasl_authenticate(b"\0paul\0wrong")?;
    assert!(begin.elapsed() >= DELAY, "the failure was not delayed: {:?}", begin.elapsed());
    let message = response.error_message.unwrap_or_default();
    assert_eq!((response.error_code, &*message), (FAILED, "Authentication failed: Invalid username or password"));
    assert!(conn.closes_after(0));

    let mut conn = open()?;
    conn.sasl_handshake(1, "PLAIN")?;
    assert_eq!(conn.sasl_authenticate(b"\0paul\0p=a,ul")?.error_code, 0);
    assert!(metadata(&mut conn));
    assert_eq!(conn.sasl_handshake(1, "PLAIN")?, (ILLEGAL_STATE, 0));
    assert_eq!(conn.sasl_authenticate(b"")?.error_code, ILLEGAL_STATE);
    assert!(metadata(&mut conn), "the session must remain usable");

    // A plaintext listener rejects SASL handshakes.
    let mut conn = Conn::open(spec.port)?;
    assert_eq!(conn.sasl_handshake(1, "PLAIN")?, (ILLEGAL_STATE, 0));
    broker.stop().map(|_| ())
}

fn versions() -> ApiVersionsRequest {
    let word = StrBytes::from_static_str;
    ApiVersionsRequest::default().with_client_software_name(word("test")).with_client_software_version(word("1"))
}

#[test]
fn raw_tokens_work_and_oversized_frames_are_rejected() -> anyhow::Result<()> {
    let (spec, port) = spec()?;
    let broker = Broker::start(&spec)?;
    let sized = |token: &[u8]| [&(token.len() as i32).to_be_bytes()[..], token].concat();

    let mut conn = Conn::open(port)?;
    assert_eq!(conn.sasl_handshake(0, "PLAIN")?, (0, 3));
    conn.stream().write_all(&sized(b"\0paul\0p=a,ul"))?;
    let mut response = [1; 4];
    conn.stream().read_exact(&mut response)?;
    assert_eq!(response, [0; 4], "an empty token");
    assert!(metadata(&mut conn));

    let mut conn = Conn::open(port)?;
    conn.sasl_handshake(0, "PLAIN")?;
    conn.stream().write_all(&sized(b"\0paul\0wrong"))?;
    assert!(conn.closes_after(0));

    let conn = Conn::open(port)?;
    conn.stream().write_all(&(1i32 << 20).to_be_bytes())?;
    assert!(conn.closes_after(0));
    if spec.peer == Peer::Millrace {
        let log = broker.wait_for_log("authentication of user paul failed")?;
        assert!(!log.contains("wrong\\0"), "{log}");
    }
    broker.stop().map(|_| ())
}
