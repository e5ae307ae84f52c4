//! Changes the broker's certificate, a password and an ACL while clients produce and consume over TLS.

use std::io::Write;
use std::process::{Child, Output};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kafka_protocol::messages::AlterUserScramCredentialsRequest;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::protocol::StrBytes;
use millrace_tests::certs::Authority;
use millrace_tests::harness::{Broker, Peer, Spec, free_port, proc};
use millrace_tests::raw::calls::{FETCH_VERSION, fetch_body, fetch_response};
use millrace_tests::raw::{AclRule, Conn, FetchPart, ProducePart, key, sample_batch};

use crate::tls::clients::Client;
use crate::tls::{TIMEOUT, expiry};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const DENIED: i16 = 29;
const RECORDS: usize = 20_000;
/// The password `new` with the salt `salt`: PBKDF2 with HMAC-SHA-512 and 4096 iterations.
const NEW: &str = "2597b6c074c8c5144385b7e455851cfba414ae3c7ec8daf68d91b5ec035e5080\
    950a1a88cc5776e1fb8a094d00093a82e48bad9e379ab0477edf530138d3764c";

/// Returns three ports: SASL_SSL for alice with SCRAM, SASL_PLAINTEXT for bob and paul, and HTTP.
fn spec() -> (Spec, [u16; 3], Authority) {
    let spec = Spec::new(Peer::Millrace).unwrap();
    let authority = Authority::new(&spec.dir.path().join("certs"), "authority");
    let ports = [(); 3].map(|()| free_port().unwrap());
    let [secure, inside, http] = ports;
    let harness = spec.addr();
    let spec = spec
        .set(
            "listeners",
            &format!("PLAINTEXT://{harness},SASL_SSL://localhost:{secure},SASL_PLAINTEXT://127.0.0.1:{inside}"),
        )
        .set("ssl.keystore.location", &authority.issue("broker"))
        .set("http.listeners", &format!("127.0.0.1:{http}"))
        .set("listener.name.sasl_ssl.sasl.enabled.mechanisms", "SCRAM-SHA-512")
        .set("listener.name.sasl_plaintext.sasl.enabled.mechanisms", "PLAIN")
        .set(
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            &format!("{PLAIN} user_bob=\"builder\" user_paul=\"same\";"),
        )
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS;User:paul")
        .wrap(["sh", "-c", "exec \"$@\" --add-scram 'SCRAM-SHA-512=[name=alice,password=old]'", "sh"]);
    (spec, ports, authority)
}

fn rule(principal: &'static str, operation: i8) -> AclRule {
    AclRule { kind: 2, pattern: 3, name: "*", principal, host: "*", operation, permission: 3 }
}

/// Stops the other threads on drop, even if the test fails.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Produces and fetches on one connection until `done`. Any error fails the test.
fn work(mut conn: Conn, done: &AtomicBool) {
    let (mut rounds, batch) = (0, sample_batch(10, 100));
    while rounds <= 100 || !done.load(Ordering::Relaxed) {
        let written = conn.produce(&ProducePart { topic: "steady", partition: 0, batch: &batch }, -1).unwrap();
        let part = FetchPart { topic: "steady", partition: 0, offset: written.base_offset, max_bytes: 1 << 20 };
        let read = conn.fetch(&part, 1000).unwrap();
        assert_eq!((written.error, read.error, read.records.is_empty()), (0, 0, false));
        rounds += 1;
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn change_password(admin: &mut Conn) {
    const SHA_512: i8 = 2;
    let salted: Vec<u8> =
        (0..NEW.len()).step_by(2).map(|at| u8::from_str_radix(&NEW[at..at + 2], 16).unwrap()).collect();
    let change = ScramCredentialUpsertion::default()
        .with_name(StrBytes::from_static_str("alice"))
        .with_mechanism(SHA_512)
        .with_iterations(4096)
        .with_salt(b"salt".as_slice().into())
        .with_salted_password(salted.into());
    let response =
        admin.request(0, &AlterUserScramCredentialsRequest::default().with_upsertions(vec![change])).unwrap();
    assert_eq!(response.results[0].error_code, 0);
}

/// Feeds the client one line at a time until `done`, then all remaining lines.
fn write_lines(mut client: Child, done: &AtomicBool) -> Output {
    let mut lines = client.stdin.take().unwrap();
    for line in 0..RECORDS {
        writeln!(lines, "{line}").unwrap();
        // The second half waits for `done`, so the client is connected throughout the changes.
        while !done.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(2));
            if line < RECORDS / 2 {
                break;
            }
        }
    }
    drop(lines);
    client.wait_with_output().unwrap()
}

/// Bob has two open connections. One fetches repeatedly, and the other has a pending fetch.
fn revoke_bobs_acl(admin: &mut Conn, inside: u16) {
    let bob = || Conn::open(inside).unwrap().log_in("bob", "builder").unwrap();
    let part = FetchPart { topic: "still", partition: 0, offset: 0, max_bytes: 1 << 20 };
    let (mut reading, mut waiting) = (bob(), bob());
    assert_eq!(reading.fetch(&part, 0).unwrap().error, 0);
    waiting.send(key::FETCH, FETCH_VERSION, &fetch_body(&part, 60_000, 1)).unwrap();
    // After this round trip, the other fetch is parked.
    assert_eq!(reading.fetch(&part, 100).unwrap().error, 0);
    admin.delete_acls(Some("User:bob")).unwrap();
    // A request that starts after the broker has applied the deletion is denied, also on an open connection.
    proc::wait_for("the deletion of the ACL", TIMEOUT, || Ok((admin.count_acls()? == 1).then_some(()))).unwrap();
    assert_eq!(reading.fetch(&part, 0).unwrap().error, DENIED);
    admin.produce(&ProducePart { topic: "still", partition: 0, batch: &sample_batch(1, 100) }, -1).unwrap();
    let (_, response) = waiting.receive().unwrap();
    let (error, _, records) = fetch_response(&response).unwrap();
    assert_eq!((error, records.len()), (DENIED, 0), "a pending fetch returned records after the ACL was deleted");
}

#[test]
fn certificates_passwords_and_acls_change_under_load() {
    const LATER: u64 = 2_500_000_000;
    let (spec, [secure, inside, http], authority) = spec();
    let broker = Broker::start(&spec).unwrap();
    let mut admin = Conn::open(broker.port()).unwrap();
    for topic in ["load", "steady", "still"] {
        admin.create_and_wait(topic, 1, &[]).unwrap();
    }
    // All for alice, Read for bob.
    admin.create_acls(&[rule("User:alice", 2), rule("User:bob", 3)]).unwrap();
    proc::wait_for("the ACLs", TIMEOUT, || Ok((admin.count_acls()? == 2).then_some(()))).unwrap();
    let alice = |password| Client {
        port: secure,
        ca_file: &authority.file,
        certificate: None,
        user: Some(("SCRAM-SHA-512", "alice", password)),
    };
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let end = End(&done);
        let writer = scope.spawn(|| write_lines(alice("old").writer("load"), &done));
        let reader = scope.spawn(|| alice("old").read_first("load", RECORDS));
        let worker = scope.spawn(|| work(Conn::open(inside).unwrap().log_in("paul", "same").unwrap(), &done));
        proc::wait_for("records", TIMEOUT, || Ok((admin.list_offset("load", 0, -1)?.1 > 100).then_some(()))).unwrap();

        authority.issue_until("broker", Duration::from_secs(LATER));
        proc::wait_for("the certificate", TIMEOUT, || Ok((expiry(http)? == LATER).then_some(()))).unwrap();
        revoke_bobs_acl(&mut admin, inside);
        change_password(&mut admin);
        alice("new").write("steady", "hello").unwrap();
        assert!(alice("old").write("steady", "no").unwrap_err().to_lowercase().contains("authentication"));

        assert!(admin.list_offset("load", 0, -1).unwrap().1 < RECORDS as i64, "the load ended before the changes");
        drop(end);
        let written = writer.join().unwrap();
        assert!(written.status.success(), "{}", String::from_utf8_lossy(&written.stderr));
        assert!(reader.join().unwrap().lines().eq((0..RECORDS).map(|line| line.to_string())), "in order and once");
        worker.join().unwrap();
    });
    assert_eq!(admin.list_offset("load", 0, -1).unwrap(), (0, RECORDS as i64));
    broker.stop().unwrap();
}
