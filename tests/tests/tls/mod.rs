//! TLS for clients and between brokers, with generated certificates.

mod clients;
mod dynamic;
pub mod nodes;
mod rotation;
mod stores;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use clients::Client;
use millrace_tests::certs::Authority;
use millrace_tests::cluster::Plan;
use millrace_tests::harness::{Broker, Peer, Spec, free_port, kafka_tool, metrics, proc, require};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The values of `ssl.client.auth`, which also serve as listener names.
const CLIENT_AUTH: [&str; 3] = ["none", "requested", "required"];

/// A broker with one listener per [`CLIENT_AUTH`] value. Returns their ports and the trusted CA.
fn secured() -> (Spec, [u16; 3], Authority) {
    let spec = Spec::new(Peer::from_env()).unwrap();
    let authority = Authority::new(&spec.dir.path().join("certs"), "authority");
    let ports = CLIENT_AUTH.map(|_| free_port().unwrap());
    let mut listeners = format!("PLAINTEXT://{}", spec.addr());
    let mut map = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned();
    if spec.peer == Peer::Kafka {
        listeners += &format!(",CONTROLLER://127.0.0.1:{}", spec.controller_port);
    }
    let mut spec = spec
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.location", &authority.issue("broker"))
        .set("ssl.truststore.type", "PEM")
        .set("ssl.truststore.location", &authority.file);
    for (name, port) in CLIENT_AUTH.iter().zip(ports) {
        listeners += &format!(",{name}://localhost:{port}");
        map += &format!(",{name}:SSL");
        spec = spec.set(&format!("listener.name.{name}.ssl.client.auth"), name);
    }
    (spec.set("listeners", &listeners).set("listener.security.protocol.map", &map), ports, authority)
}

/// Only super users may write, so a successful write proves the principal mapping.
#[test]
fn client_certificates_determine_the_principal() {
    let (spec, [none, requested, required], authority) = secured();
    let spec = spec
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("ssl.principal.mapping.rules", "RULE:^CN=([^,]+),O=tests$/$1/L,DEFAULT")
        .set("super.users", "User:duke;User:elder");
    let broker = Broker::start(&spec).unwrap();
    let untrusted = Authority::new(&spec.dir.path().join("other"), "stranger");
    let (duke, other) = (authority.issue("Duke"), authority.issue("other"));
    let (old, expired, foreign) =
        (authority.issue_v1("elder"), authority.issue_expired("late"), untrusted.issue("Duke"));
    let client = |port, certificate| Client { port, ca_file: &authority.file, certificate, user: None };

    for (port, certificate) in [(requested, &duke), (required, &duke), (required, &old)] {
        client(port, Some(certificate)).write("t", "hello").unwrap();
    }
    assert_eq!(client(required, Some(&duke)).read("t"), "hello\nhello\nhello\n");
    client(required, Some(&duke)).write_with_java("t", 1000).unwrap();

    // Authenticated without permission, or anonymous.
    for (port, certificate) in [(required, Some(&other)), (requested, None), (none, Some(&duke)), (none, None)] {
        let why = client(port, certificate.map(String::as_str)).write("t", "no").unwrap_err();
        assert!(why.contains("authorization") || why.contains("authorized"), "{why}");
    }
    // The handshake fails.
    for (port, certificate) in
        [(required, None), (required, Some(&foreign)), (requested, Some(&foreign)), (required, Some(&expired))]
    {
        let why = client(port, certificate.map(String::as_str)).write("t", "no").unwrap_err();
        assert!(!why.contains("authoriz"), "{why}");
    }
    let deceived =
        Client { port: none, ca_file: &untrusted.file, certificate: None, user: None }.write("t", "no").unwrap_err();
    assert!(deceived.contains("certificate verify failed") || deceived.contains("verif"), "{deceived}");
    broker.stop().unwrap();
}

#[test]
fn a_number_sign_in_a_distinguished_name_is_escaped_as_in_kafka() {
    let (spec, [.., required], authority) = secured();
    let spec = spec
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", r"User:CN=team\#1,O=tests;User:CN=team#2,O=tests");
    let broker = Broker::start(&spec).unwrap();
    let [escaped, unescaped] = ["team#1", "team#2"].map(|name| authority.issue(name));
    let client =
        |certificate| Client { port: required, ca_file: &authority.file, certificate: Some(certificate), user: None };
    client(&escaped).write("t", "hello").unwrap();
    let error = client(&unescaped).write("t", "no").unwrap_err();
    assert!(error.contains("authoriz"), "{error}");
    broker.stop().unwrap();
}

#[test]
fn a_name_outside_ascii_does_not_become_another_user() {
    let (spec, [.., required], authority) = secured();
    let spec = spec
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("ssl.principal.mapping.rules", r"RULE:(?iu)^cn=([\w.]+),o=tests$/$1/L,DEFAULT")
        .set("super.users", "User:kafka");
    let broker = Broker::start(&spec).unwrap();
    let [ascii, kelvin_sign] = ["Kafka", "\u{212a}afka"].map(|name| authority.issue(name));
    let client =
        |certificate| Client { port: required, ca_file: &authority.file, certificate: Some(certificate), user: None };

    client(&ascii).write("t", "hello").unwrap();
    let error = client(&kelvin_sign).write("t", "no").unwrap_err();
    assert!(error.contains("authoriz"), "{error}");
    broker.stop().unwrap();
}

#[test]
fn a_sasl_listener_admits_a_certificate_without_a_mapping_rule() {
    let (spec, [_, requested, required], authority) = secured();
    let protocols =
        spec.setting("listener.security.protocol.map").unwrap().replace("required:SSL", "required:SASL_SSL");
    let users = "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"wonder\";";
    let spec = spec
        .set("listener.security.protocol.map", &protocols)
        .set("listener.name.required.sasl.enabled.mechanisms", "PLAIN")
        .set("listener.name.required.plain.sasl.jaas.config", users)
        .set("ssl.principal.mapping.rules", "RULE:^CN=(service-.*),O=tests$/$1/");
    let broker = Broker::start(&spec).unwrap();

    let laptop = authority.issue("laptop");
    let client = |port, user| Client { port, ca_file: &authority.file, certificate: Some(&laptop), user };
    client(required, Some(("PLAIN", "alice", "wonder"))).write("t", "hello").unwrap();
    client(requested, None).write("t", "no").unwrap_err();
    broker.stop().unwrap();
}

#[test]
fn a_listener_prefix_applies_in_any_case() {
    let (spec, [none, ..], authority) = secured();
    let broker = Broker::start(&spec.set("listener.name.NONE.ssl.client.auth", "required")).unwrap();
    let client = |certificate| Client { port: none, ca_file: &authority.file, certificate, user: None };
    let duke = authority.issue("duke");
    client(Some(&duke)).write("t", "hello").unwrap();
    client(None).write("t", "no").unwrap_err();
    broker.stop().unwrap();
}

#[test]
fn a_client_certificate_must_be_for_signatures() {
    let (spec, [.., required], authority) = secured();
    let broker = Broker::start(&spec).unwrap();
    let (duke, encrypting) = (authority.issue("duke"), authority.issue_for_encryption("encrypting"));
    let client =
        |certificate| Client { port: required, ca_file: &authority.file, certificate: Some(certificate), user: None };
    client(&duke).write("t", "hello").unwrap();
    client(&encrypting).write("t", "no").unwrap_err();
    broker.stop().unwrap();
}

#[test]
fn protocol_mismatches_are_logged() {
    let (spec, [none, ..], _) = secured();
    let broker = Broker::start(&spec).unwrap();
    let send = |port: u16, bytes: &[u8]| {
        let mut stream = TcpStream::connect(("localhost", port)).unwrap();
        stream.write_all(bytes).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        // The broker closes or resets the connection without a response.
        assert_eq!(stream.read(&mut [0; 100]).unwrap_or(0), 0);
    };
    send(none, &[0, 0, 0, 20, 0, 18, 0, 3]);
    send(none, b"GET / HTTP/1.1\r\n\r\n");
    send(spec.port, &[22, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3]);
    for part in ["plaintext on a TLS listener", "neither TLS nor the Kafka protocol", "TLS on a plaintext listener"] {
        let seen = || Ok(broker.log_text().contains(part).then_some(()));
        proc::wait_for(part, TIMEOUT, seen).unwrap();
    }
    broker.stop().unwrap();
}

/// The certificate has host names, so a client could not verify an advertised IP address.
#[test]
fn the_advertised_host_is_the_one_that_the_client_requested() {
    let (spec, [none, ..], authority) = secured();
    require::millrace(spec.peer);
    let bound = spec.setting("listeners").unwrap().replace("none://localhost", "none://127.0.0.1");
    let broker = Broker::start(&spec.set("listeners", &bound)).unwrap();
    let metadata = Client { port: none, ca_file: &authority.file, certificate: None, user: None }.brokers();
    assert!(metadata.contains(&format!("broker 0 at localhost:{none}")), "{metadata}");
    broker.stop().unwrap();
}

/// More handshakes stall than the broker has slots for.
#[test]
fn stalled_handshakes_do_not_block_other_clients() {
    const IDLERS: usize = 700;
    let (spec, [none, ..], authority) = secured();
    let broker = Broker::start(&spec).unwrap();
    let idler = |_| {
        let mut stream = TcpStream::connect(("localhost", none)).unwrap();
        stream.write_all(&[22, 3, 1, 2, 0, 1]).unwrap();
        stream
    };
    let idlers: Vec<TcpStream> = (0..IDLERS).map(idler).collect();
    Client { port: none, ca_file: &authority.file, certificate: None, user: None }.write("t", "hello").unwrap();
    for mut idler in idlers {
        idler.set_read_timeout(Some(TIMEOUT)).unwrap();
        // An alert may precede the close.
        while idler.read(&mut [0; 100]).is_ok_and(|read| read > 0) {}
    }
    broker.stop().unwrap();
}

/// The certificate's expiry time from the broker's metrics.
fn expiry(port: u16) -> anyhow::Result<u64> {
    let page = metrics(port)?;
    let line = page.lines().find(|line| line.starts_with("millrace_tls_certificate_expiry_timestamp_seconds{"));
    Ok(line.and_then(|line| line.rsplit_once(' ')).map_or(Ok(0), |(_, value)| value.parse())?)
}

/// Sets the keystore of the listener `none`.
fn set_keystore(broker: &Broker, file: &str) -> anyhow::Result<String> {
    let (address, setting) = (broker.addr(), format!("listener.name.none.ssl.keystore.location={file}"));
    let whom = ["--bootstrap-server", &address, "--entity-type", "brokers", "--entity-name", "0"];
    kafka_tool(
        &[],
        "org.apache.kafka.tools.ConfigCommand",
        &[&whom[..], &["--alter", "--add-config", &setting]].concat(),
    )
}

#[test]
fn certificates_are_reloaded_under_load() {
    const LATER: u64 = 2_500_000_000;
    let (spec, [none, ..], authority) = secured();
    let http = free_port().unwrap();
    let spec = spec.set("http.listeners", &format!("127.0.0.1:{http}")).expect_log("failed to reload certificates");
    let broker = Broker::start(&spec).unwrap();
    let client = Client { port: none, ca_file: &authority.file, certificate: None, user: None };
    let (done, begin) = (AtomicBool::new(false), Instant::now());
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut writes = 0;
            while writes <= 10 || (!done.load(Ordering::Relaxed) && begin.elapsed() < TIMEOUT * 3) {
                client.write("t", "hello").unwrap();
                writes += 1;
            }
        });
        let until =
            |seconds| proc::wait_for("the new certificate", TIMEOUT, || Ok((expiry(http)? == seconds).then_some(())));
        authority.issue_until("broker", Duration::from_secs(LATER));
        until(LATER).unwrap();
        // An invalid file is ignored, and a later valid one is loaded.
        std::fs::write(spec.setting("ssl.keystore.location").unwrap(), "nonsense").unwrap();
        let logged = || Ok(broker.log_text().contains("failed to reload certificates").then_some(()));
        proc::wait_for("the warning", TIMEOUT, logged).unwrap();
        assert_eq!(expiry(http).unwrap(), LATER);
        authority.issue_until("broker", Duration::from_secs(LATER + 1));
        until(LATER + 1).unwrap();
        // A dynamic listener config, changed with Kafka's tool.
        let copy = spec.dir.path().join("copy.pem").to_str().unwrap().to_owned();
        std::fs::copy(spec.setting("ssl.keystore.location").unwrap(), &copy).unwrap();
        authority.issue_until("broker", Duration::from_secs(LATER + 2));
        until(LATER + 2).unwrap();
        let refused = set_keystore(&broker, &authority.issue("somebody-else")).unwrap_err().to_string();
        assert!(refused.contains("ssl.allow.dn.changes"), "{refused}");
        set_keystore(&broker, &copy).unwrap();
        until(LATER + 1).unwrap();
        done.store(true, Ordering::Relaxed);
        writer.join().unwrap();
    });
    broker.stop().unwrap();
}

#[test]
fn a_new_certificate_is_loaded_once_it_is_valid() {
    const END: u64 = 2_500_000_000;
    let (spec, _, authority) = secured();
    require::millrace(spec.peer);
    let http = free_port().unwrap();
    let spec = spec.set("http.listeners", &format!("127.0.0.1:{http}")).expect_log("failed to reload certificates");
    let broker = Broker::start(&spec).unwrap();

    // The broker checks its files every 5 s.
    let start = Duration::from_secs(UNIX_EPOCH.elapsed().unwrap().as_secs() + 8);
    authority.issue_between("broker", start, Duration::from_secs(END));
    proc::wait_for("the new certificate", TIMEOUT, || Ok((expiry(http)? == END).then_some(()))).unwrap();
    assert!(UNIX_EPOCH.elapsed().unwrap() >= start, "the certificate is in use before it is valid");
    broker.stop().unwrap();
}

/// The harness keeps its plaintext listener. Followers fetch through the TLS one.
#[test]
fn brokers_replicate_over_ssl() {
    followers_use("SSL", Plan::combined(Peer::from_env(), 3));
}

#[test]
fn brokers_replicate_over_sasl_ssl() {
    const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"broker\" password=\"b\" user_broker=\"b\" user_alice=\"wonder\";";
    let plan = Plan::combined(Peer::from_env(), 3)
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("sasl.mechanism.inter.broker.protocol", "PLAIN")
        .set("listener.name.sasl_ssl.plain.sasl.jaas.config", JAAS);
    followers_use("SASL_SSL", plan);
}

/// Three brokers and their clients use `protocol` while one broker is killed.
fn followers_use(protocol: &str, plan: Plan) {
    let mut cluster = plan.prepare().unwrap();
    let dir = cluster.spec(1).dir.path().parent().unwrap().join("certs");
    let authority = Authority::new(&dir, "authority");
    let mut ports = Vec::new();
    for id in cluster.ids() {
        let port = free_port().unwrap();
        ports.push(port);
        let spec = cluster.spec_mut(id).unwrap();
        let listeners = format!("{},{protocol}://localhost:{port}", spec.setting("listeners").unwrap());
        *spec = spec
            .clone()
            .set("listeners", &listeners)
            .set(
                "listener.security.protocol.map",
                &format!("PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,{protocol}:{protocol}"),
            )
            .set("inter.broker.listener.name", protocol)
            .set("ssl.client.auth", "required")
            .set("ssl.keystore.type", "PEM")
            .set("ssl.keystore.location", &authority.issue(&format!("broker-{id}")))
            .set("ssl.truststore.type", "PEM")
            .set("ssl.truststore.location", &authority.file);
        cluster.spawn(id).unwrap();
    }
    cluster.wait_formed(TIMEOUT * 3).unwrap();
    cluster.create_topic("t", 3, 3, &[]).unwrap();
    cluster.wait_in_sync("t", TIMEOUT * 3).unwrap();
    let duke = authority.issue("duke");
    let user = (protocol == "SASL_SSL").then_some(("PLAIN", "alice", "wonder"));
    let client = Client { port: ports[0], ca_file: &authority.file, certificate: Some(&duke), user };
    client.write_with_java("t", 20_000).unwrap();
    if user.is_some() {
        client.write("t", "hello").unwrap();
        for untrusted in [None, Some(("PLAIN", "alice", "looking-glass"))] {
            assert!(Client { user: untrusted, ..client }.write("t", "no").is_err());
        }
    }
    let leader = cluster.leader("t", 0).unwrap();
    cluster.kill9(leader).unwrap();
    let healthy = ports[usize::from(leader == 1)];
    Client { port: healthy, ..client }.write_with_java("t", 1000).unwrap();
    cluster.start_node(leader).unwrap();
    cluster.wait_in_sync("t", TIMEOUT * 3).unwrap();
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
}
