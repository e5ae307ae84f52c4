//! TLS: less of it than there could be, something else in its place, and more of it than anybody needs.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use millrace_tests::cluster::Clock;
use millrace_tests::harness::require;
use millrace_tests::raw::{frame, key};
use rustls::HandshakeKind;

use crate::hostile::secured::{guarded, secure, serves, speaks};
use crate::hostile::{limited, survives_beside};

const PATIENCE: Duration = Duration::from_secs(20);
/// Kinds of TLS records.
const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const DATA: u8 = 23;
/// What the alerts say.
const HANDSHAKE_FAILURE: u8 = 40;
const PROTOCOL_VERSION: u8 = 70;
/// TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256.
const GOOD_SUITE: [u8; 2] = [0xc0, 0x2b];

fn record(kind: u8, version: u16, body: &[u8]) -> Vec<u8> {
    [&[kind][..], &version.to_be_bytes(), &(body.len() as u16).to_be_bytes(), body].concat()
}

/// What stands behind its length, which has two bytes.
fn sized(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u16).to_be_bytes()[..], body].concat()
}

/// A ClientHello of a client that knows nothing later than TLS 1.2.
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

/// Sends bytes to a listener and returns what comes back until the broker closes, or until there are `most` bytes.
fn answer(port: u16, bytes: &[u8], most: usize) -> Vec<u8> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    // It may be closed before all is sent.
    let _ = stream.write_all(bytes);
    let mut got = Vec::new();
    if let Err(error) = stream.take(most as u64).read_to_end(&mut got) {
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset, "neither answered nor closed");
    }
    got
}

#[test]
fn nothing_less_than_tls_1_2_is_spoken() {
    let (spec, doors) = guarded();
    survives_beside(limited(spec), doors.friend(), |broker| {
        for port in [doors.ssl, doors.sasl_ssl] {
            for old in [0x0300, 0x0301, 0x0302] {
                let got = answer(port, &hello(old, &GOOD_SUITE), 1000);
                assert_eq!((got[0], got[6]), (ALERT, PROTOCOL_VERSION), "version {old:x}: {got:?}");
            }
            // Without encryption, with RC4, without forward secrecy.
            for weak in [[0x00, 0x01], [0x00, 0x05], [0x00, 0x2f], [0x00, 0x9c]] {
                let got = answer(port, &hello(0x0303, &weak), 1000);
                assert_eq!((got[0], got[6]), (ALERT, HANDSHAKE_FAILURE), "suite {weak:x?}: {got:?}");
            }
            // Whoever took TLS 1.3 out of the client's offer is found out by the end of the server's random bytes.
            let got = answer(port, &hello(0x0303, &GOOD_SUITE), 43);
            assert_eq!(got[0], HANDSHAKE);
            assert_eq!(&got[35..43], b"DOWNGRD\x01");
        }
        serves(broker, &doors);
    });
}

#[test]
fn what_comes_before_a_handshake_is_no_request() {
    let (spec, doors) = guarded();
    survives_beside(limited(spec), doors.friend(), |broker| {
        let request = frame(key::API_VERSIONS, 0, 7, &[]);
        let good = hello(0x0303, &GOOD_SUITE);
        let attempts = [
            request.clone(),
            [&request[..], &good].concat(),
            record(DATA, 0x0303, &request),
            [&good[..], &record(DATA, 0x0303, &request)].concat(),
            record(ALERT, 0x0303, &[1, 0]),
            // A message of 16 MiB, and one of which the length is not true.
            record(HANDSHAKE, 0x0303, &[1, 0xff, 0xff, 0xff, 3, 3]),
            record(HANDSHAKE, 0x0303, &[1, 0, 0, 2, 3, 3]),
            record(HANDSHAKE, 0x0303, &[]),
            [HANDSHAKE; 600].to_vec(),
            // How SSL 2 begins.
            vec![0x80, 0x2e, 1, 3, 1, 0, 21, 0, 0, 0, 16],
        ];
        for port in [doors.ssl, doors.sasl_ssl] {
            for attempt in &attempts {
                let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
                stream.set_read_timeout(Some(PATIENCE)).unwrap();
                let _ = stream.write_all(attempt).and_then(|()| stream.shutdown(std::net::Shutdown::Write));
                let mut got = Vec::new();
                let _ = stream.read_to_end(&mut got);
                // Something of the handshake or an alert, and never what was asked for.
                assert!(got.first().is_none_or(|kind| [ALERT, HANDSHAKE].contains(kind)), "{attempt:x?}: {got:x?}");
            }
        }
        serves(broker, &doors);
    });
}

/// One message after the other that is never the last one.
#[test]
fn a_handshake_without_end_is_ended() {
    const CONNECTIONS: usize = 100;
    let (spec, doors) = guarded();
    survives_beside(limited(spec), doors.friend(), |broker| {
        let begin = record(HANDSHAKE, 0x0303, &[&[1, 0, 0xff, 0xff][..], &[0; 16_000]].concat());
        let more = record(HANDSHAKE, 0x0303, &[0; 16_000]);
        for _ in 0..CONNECTIONS {
            let mut stream = TcpStream::connect(("127.0.0.1", doors.sasl_ssl)).unwrap();
            stream.set_write_timeout(Some(PATIENCE)).unwrap();
            stream.write_all(&begin).unwrap();
            let taken = (0..1000).take_while(|_| stream.write_all(&more).is_ok()).count();
            assert!(taken < 1000, "16 MB of handshake were taken in");
        }
        serves(broker, &doors);
    });
}

/// The client asks for another handshake and waits for it until the broker has had enough of its silence.
#[test]
fn nobody_negotiates_again() {
    let (spec, doors) = guarded();
    survives_beside(limited(spec.set("connections.max.idle.ms", "4000")), doors.friend(), |broker| {
        let mut client = require::command("openssl");
        // Cargo's leads to the library that the tests are linked with.
        client.env_remove("LD_LIBRARY_PATH");
        client.args(["s_client", "-tls1_2", "-connect", &format!("127.0.0.1:{}", doors.ssl)]);
        let piped = client.args(["-CAfile", &doors.authority.file]).stdin(Stdio::piped());
        let mut child = piped.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // A line with this letter alone asks for another handshake.
        child.stdin.as_mut().unwrap().write_all(b"R\n").unwrap();
        let out = child.wait_with_output().unwrap();
        let said = String::from_utf8_lossy(&out.stderr).into_owned() + &String::from_utf8_lossy(&out.stdout);
        // In each handshake it looks at the certificate.
        assert!(said.contains("RENEGOTIATING") && said.matches("depth=0").count() == 1, "{said}");
        serves(broker, &doors);
    });
}

/// A client that resumes a session shows no certificate: the one of its first handshake counts, as long as it is valid.
#[test]
fn a_session_does_not_outlive_its_certificate() {
    const LIFETIME: Duration = Duration::from_secs(1800);
    let (mut spec, doors) = guarded();
    let clock = Clock::new(spec.dir.path()).unwrap();
    spec.env.extend(clock.env());
    survives_beside(limited(spec), doors.friend(), |broker| {
        let end = SystemTime::now().duration_since(UNIX_EPOCH).unwrap() + LIFETIME;
        let config = doors.client(Some(&doors.authority.issue_until("brief", end)));
        speaks(&mut secure(doors.ssl, &config)).unwrap();
        let mut again = secure(doors.ssl, &config);
        speaks(&mut again).unwrap();
        assert_eq!(again.conn.handshake_kind(), Some(HandshakeKind::Resumed));
        clock.set(LIFETIME.as_secs() as i64 + 1).unwrap();
        let mut late = secure(doors.ssl, &config);
        assert!(speaks(&mut late).is_err(), "it is over, and the client still in");
        assert_eq!(late.conn.handshake_kind(), Some(HandshakeKind::Resumed));
        serves(broker, &doors);
    });
}
