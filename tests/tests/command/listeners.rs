//! The CLI connects to a listener of each security protocol.

use std::path::Path;

use millrace_tests::certs::Authority;
use millrace_tests::harness::{Broker, Peer, Spec, free_port, kafka_tool, require};

use crate::command::{PLAIN, millrace, user};

const KINDS: [&str; 3] = ["SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// A broker, its listeners' addresses and its CA.
pub struct Secured {
    pub broker: Broker,
    pub ssl: String,
    pub sasl: String,
    pub both: String,
    pub authority: Authority,
}

impl Secured {
    /// The SSL listener requires client certificates. `paul` authenticates with PLAIN, and `alice` with SCRAM.
    pub fn start() -> anyhow::Result<Secured> {
        let spec = Spec::new(Peer::from_env())?;
        let authority = Authority::new(&spec.dir.path().join("certs"), "authority");
        let ports = [free_port()?, free_port()?, free_port()?];
        let mut listeners = format!("PLAINTEXT://{}", spec.addr());
        if spec.peer == Peer::Kafka {
            listeners += &format!(",CONTROLLER://127.0.0.1:{}", spec.controller_port);
        }
        let mut map = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned();
        for (kind, port) in KINDS.iter().zip(ports) {
            listeners += &format!(",{kind}://localhost:{port}");
            map += &format!(",{kind}:{kind}");
        }
        let mut spec = spec
            .set("listeners", &listeners)
            .set("listener.security.protocol.map", &map)
            .set("ssl.keystore.type", "PEM")
            .set("ssl.keystore.location", &authority.issue("broker"))
            .set("ssl.truststore.type", "PEM")
            .set("ssl.truststore.location", &authority.file)
            .set("listener.name.ssl.ssl.client.auth", "required")
            .set("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");
        for kind in ["sasl_plaintext", "sasl_ssl"] {
            let users = format!("{PLAIN} required user_paul=\"p=a,ul\";");
            let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
            spec = spec
                .set(&format!("listener.name.{kind}.plain.sasl.jaas.config"), &users)
                .set(&format!("listener.name.{kind}.scram-sha-256.sasl.jaas.config"), scram)
                .set(&format!("listener.name.{kind}.scram-sha-512.sasl.jaas.config"), scram);
        }
        let users = ["SCRAM-SHA-256=[name=alice,password=wonder]", "SCRAM-SHA-512=[name=alice,password=land]"];
        if spec.peer == Peer::Millrace {
            spec = spec.wrap(["sh", "-c", "exec \"$@\" --add-scram \"$ONE\" --add-scram \"$TWO\"", "sh"]);
            spec.env = vec![("ONE".to_owned(), users[0].to_owned()), ("TWO".to_owned(), users[1].to_owned())];
        }
        let broker = Broker::start(&spec)?;
        if spec.peer == Peer::Kafka {
            let address = broker.addr();
            let who = ["--bootstrap-server", &address, "--entity-type", "users", "--entity-name", "alice", "--alter"];
            for one in users {
                let config = one.replace("name=alice,", "");
                kafka_tool(
                    &[],
                    "org.apache.kafka.tools.ConfigCommand",
                    &[&who[..], &["--add-config", &config]].concat(),
                )?;
            }
        }
        let [ssl, sasl, both] = ports.map(|port| format!("localhost:{port}"));
        Ok(Secured { broker, ssl, sasl, both, authority })
    }

    pub fn dir(&self) -> &Path {
        self.broker.spec.dir.path()
    }

    /// Client properties that trust the broker's CA.
    pub fn trust(&self) -> String {
        format!("ssl.truststore.type=PEM\nssl.truststore.location={}\n", self.authority.file)
    }
}

#[test]
fn the_cli_connects_with_every_security_protocol() -> anyhow::Result<()> {
    let at = Secured::start()?;
    let (trust, duke) = (at.trust(), at.authority.issue("duke"));
    let p12 = format!("{duke}.p12");
    let made = require::command("openssl")
        .args(["pkcs12", "-export", "-in", &duke, "-passout", "pass:changeit", "-out", &p12])
        .status()?;
    assert!(made.success());
    let cases = [
        (&at.ssl, format!("security.protocol=SSL\n{trust}ssl.keystore.type=PEM\nssl.keystore.location={duke}\n")),
        (
            &at.ssl,
            format!("security.protocol=ssl\n{trust}ssl.keystore.location={p12}\nssl.keystore.password=changeit\n"),
        ),
        (&at.sasl, user("SASL_PLAINTEXT", "PLAIN", ("paul", "p=a,ul"))),
        (&at.sasl, user("SASL_PLAINTEXT", "SCRAM-SHA-512", ("alice", "land"))),
        (&at.both, user("SASL_SSL", "SCRAM-SHA-256", ("alice", "wonder")) + &trust),
    ];
    for (n, (address, lines)) in cases.iter().enumerate() {
        let topic = format!("topic-{n}");
        let run = |args: &[&str]| millrace(at.dir(), address, lines, args);
        let (made, text) = run(&["topic", "create", &topic]);
        assert!(made, "{lines}: {text}");
        let (seen, text) = run(&["topic", "describe", &topic]);
        assert!(seen && text.contains(&topic), "{lines}: {text}");
        // This command connects to the advertised address.
        let (listed, text) = run(&["group", "list"]);
        assert!(listed && text.starts_with("GROUP"), "{lines}: {text}");
    }
    // Other application properties are harmless, and those without effect are reported.
    let more = format!("{}bootstrap.servers=nowhere:1\nretries=7\nacks=all\n", cases[2].1);
    let (listed, text) = millrace(at.dir(), &at.sasl, &more, &["topic", "list"]);
    assert!(listed && text.contains("ignored settings: acks\n"), "{text}");
    at.broker.stop().map(|_| ())
}
