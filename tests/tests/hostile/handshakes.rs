//! Obsolete, malformed and oversized TLS handshakes.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use millrace_tests::cluster::Clock;
use millrace_tests::harness::require;
use millrace_tests::raw::{frame, key};
use rustls::HandshakeKind;

use crate::hostile::secured::{api_versions, assert_serving, secure, secured_spec};
use crate::hostile::{limited, survives_with};

const TIMEOUT: Duration = Duration::from_secs(20);
/// TLS record types.
const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const DATA: u8 = 23;
/// TLS alert codes.
const HANDSHAKE_FAILURE: u8 = 40;
const PROTOCOL_VERSION: u8 = 70;
/// TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256.
const GOOD_SUITE: [u8; 2] = [0xc0, 0x2b];

fn record(kind: u8, version: u16, body: &[u8]) -> Vec<u8> {
    [&[kind][..], &version.to_be_bytes(), &(body.len() as u16).to_be_bytes(), body].concat()
}

/// Prefixes `body` with its two-byte length.
fn sized(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u16).to_be_bytes()[..], body].concat()
}

/// A ClientHello without support for TLS 1.3.
fn hello(version: u16, suites: &[u8]) -> Vec<u8> {
    let extension = |kind: u16, body: &[u8]| [&kind.to_be_bytes()[..], &sized(body)].concat();
    let groups = extension(10, &sized(&[0, 23, 0, 29]));
    let signatures = extension(13, &sized(&[4, 3, 5, 3, 8, 7, 8, 4, 4, 1]));
    let points = extension(11, &[1, 0]);
    let extensions = sized(&[groups, signatures, points].concat());
    let body = [&version.to_be_bytes()[..], &[7; 32], &[0], &sized(suites), &[1, 0], &extensions].concat();
    let message = [&[1, 0][..], &sized(&body)].concat();
    record(HANDSHAKE, 0x0301, &message)
}

/// Sends bytes to a listener. Returns the response up to the close, or its first `max_bytes` bytes.
fn exchange(port: u16, bytes: &[u8], max_bytes: usize) -> Vec<u8> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    // The broker may close the connection before all bytes are sent.
    let _ = stream.write_all(bytes);
    let mut got = Vec::new();
    if let Err(error) = stream.take(max_bytes as u64).read_to_end(&mut got) {
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset, "no response and no close");
    }
    got
}

#[test]
fn old_tls_versions_and_weak_ciphers_are_rejected() {
    let (spec, listeners) = secured_spec();
    survives_with(limited(spec), listeners.authenticated(), |broker| {
        for port in [listeners.ssl, listeners.sasl_ssl] {
            for old in [0x0300, 0x0301, 0x0302] {
                let got = exchange(port, &hello(old, &GOOD_SUITE), 1000);
                assert_eq!((got[0], got[6]), (ALERT, PROTOCOL_VERSION), "version {old:x}: {got:?}");
            }
            // Without encryption, with RC4, without forward secrecy.
            for weak in [[0x00, 0x01], [0x00, 0x05], [0x00, 0x2f], [0x00, 0x9c]] {
                let got = exchange(port, &hello(0x0303, &weak), 1000);
                assert_eq!((got[0], got[6]), (ALERT, HANDSHAKE_FAILURE), "suite {weak:x?}: {got:?}");
            }
            // The server random ends with the downgrade marker, so a client detects if TLS 1.3 was stripped from its
            // offer.
            let got = exchange(port, &hello(0x0303, &GOOD_SUITE), 43);
            assert_eq!(got[0], HANDSHAKE);
            assert_eq!(&got[35..43], b"DOWNGRD\x01");
        }
        assert_serving(broker, &listeners);
    });
}

#[test]
fn bytes_before_the_handshake_are_not_served_as_requests() {
    let (spec, listeners) = secured_spec();
    survives_with(limited(spec), listeners.authenticated(), |broker| {
        let request = frame(key::API_VERSIONS, 0, 7, &[]);
        let good = hello(0x0303, &GOOD_SUITE);
        let attempts = [
            request.clone(),
            [&request[..], &good].concat(),
            record(DATA, 0x0303, &request),
            [&good[..], &record(DATA, 0x0303, &request)].concat(),
            record(ALERT, 0x0303, &[1, 0]),
            // A 16 MiB message, and one with a false length.
            record(HANDSHAKE, 0x0303, &[1, 0xff, 0xff, 0xff, 3, 3]),
            record(HANDSHAKE, 0x0303, &[1, 0, 0, 2, 3, 3]),
            record(HANDSHAKE, 0x0303, &[]),
            [HANDSHAKE; 600].to_vec(),
            // An SSL 2 hello.
            vec![0x80, 0x2e, 1, 3, 1, 0, 21, 0, 0, 0, 16],
        ];
        for port in [listeners.ssl, listeners.sasl_ssl] {
            for attempt in &attempts {
                let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
                stream.set_read_timeout(Some(TIMEOUT)).unwrap();
                let _ = stream.write_all(attempt).and_then(|()| stream.shutdown(std::net::Shutdown::Write));
                let mut got = Vec::new();
                let _ = stream.read_to_end(&mut got);
                // The broker may send a handshake record or an alert, but never a Kafka response.
                assert!(got.first().is_none_or(|kind| [ALERT, HANDSHAKE].contains(kind)), "{attempt:x?}: {got:x?}");
            }
        }
        assert_serving(broker, &listeners);
    });
}

/// The client keeps sending handshake records without completing the message.
#[test]
fn an_endless_handshake_is_closed() {
    const CONNECTIONS: usize = 100;
    let (spec, listeners) = secured_spec();
    survives_with(limited(spec), listeners.authenticated(), |broker| {
        let begin = record(HANDSHAKE, 0x0303, &[&[1, 0, 0xff, 0xff][..], &[0; 16_000]].concat());
        let more = record(HANDSHAKE, 0x0303, &[0; 16_000]);
        for _ in 0..CONNECTIONS {
            let mut stream = TcpStream::connect(("127.0.0.1", listeners.sasl_ssl)).unwrap();
            stream.set_write_timeout(Some(TIMEOUT)).unwrap();
            stream.write_all(&begin).unwrap();
            let taken = (0..1000).take_while(|_| stream.write_all(&more).is_ok()).count();
            assert!(taken < 1000, "the broker read 16 MB of handshake");
        }
        assert_serving(broker, &listeners);
    });
}

/// The client requests renegotiation, and waits until the broker closes the idle connection.
#[test]
fn renegotiation_is_refused() {
    let (spec, listeners) = secured_spec();
    survives_with(limited(spec.set("connections.max.idle.ms", "4000")), listeners.authenticated(), |broker| {
        let mut client = require::command("openssl");
        // Cargo's library path points to the library that the tests link.
        client.env_remove("LD_LIBRARY_PATH");
        client.args(["s_client", "-tls1_2", "-connect", &format!("127.0.0.1:{}", listeners.ssl)]);
        let piped = client.args(["-CAfile", &listeners.authority.file]).stdin(Stdio::piped());
        let mut child = piped.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // This line makes `s_client` renegotiate.
        child.stdin.as_mut().unwrap().write_all(b"R\n").unwrap();
        let out = child.wait_with_output().unwrap();
        let output = String::from_utf8_lossy(&out.stderr).into_owned() + &String::from_utf8_lossy(&out.stdout);
        // `s_client` verifies the certificate once per handshake.
        assert!(output.contains("RENEGOTIATING") && output.matches("depth=0").count() == 1, "{output}");
        assert_serving(broker, &listeners);
    });
}

/// A resuming client sends no certificate. The one from its first handshake applies while it is valid.
#[test]
fn a_session_does_not_outlive_its_certificate() {
    const LIFETIME: Duration = Duration::from_secs(1800);
    let (mut spec, listeners) = secured_spec();
    let clock = Clock::new(spec.dir.path()).unwrap();
    spec.env.extend(clock.env());
    survives_with(limited(spec), listeners.authenticated(), |broker| {
        let end = SystemTime::now().duration_since(UNIX_EPOCH).unwrap() + LIFETIME;
        let config = listeners.client(Some(&listeners.authority.issue_until("brief", end)));
        api_versions(&mut secure(listeners.ssl, &config)).unwrap();
        let mut again = secure(listeners.ssl, &config);
        api_versions(&mut again).unwrap();
        assert_eq!(again.conn.handshake_kind(), Some(HandshakeKind::Resumed));
        clock.set(LIFETIME.as_secs() as i64 + 1).unwrap();
        let mut late = secure(listeners.ssl, &config);
        assert!(api_versions(&mut late).is_err(), "the session was accepted after its certificate expired");
        assert_eq!(late.conn.handshake_kind(), Some(HandshakeKind::Resumed));
        assert_serving(broker, &listeners);
    });
}
