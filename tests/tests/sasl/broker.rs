//! One broker with a plaintext listener and a SASL listener.

use std::io::Write;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use millrace_tests::harness::{Broker, Peer, Spec, free_port, kafka_tool, proc, require};
use millrace_tests::raw::Conn;

const TIMEOUT: Duration = Duration::from_secs(60);
pub const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
pub const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// Returns the spec and the SASL listener's port.
pub fn spec() -> anyhow::Result<(Spec, u16)> {
    let (spec, port) = (Spec::new(Peer::from_env())?, free_port()?);
    let (open, controller) = (spec.addr(), spec.controller_port);
    let listeners = format!("PLAINTEXT://{open},SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}");
    let names = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
    let prefix = "listener.name.sasl_plaintext";
    let spec = spec
        .set("listeners", &listeners)
        .set("controller.listener.names", "CONTROLLER")
        .set("listener.security.protocol.map", names)
        .set("controller.quorum.voters", &format!("0@127.0.0.1:{controller}"))
        .set("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512")
        .set(&format!("{prefix}.plain.sasl.jaas.config"), &format!("{PLAIN} required user_paul=\"p=a,ul\";"))
        .set(&format!("{prefix}.scram-sha-256.sasl.jaas.config"), &format!("{SCRAM} required;"))
        .set(&format!("{prefix}.scram-sha-512.sasl.jaas.config"), &format!("{SCRAM} required;"))
        .set(&format!("{prefix}.scram-sha-256.connections.max.reauth.ms"), "2000");
    Ok((spec, port))
}

pub fn users(broker: &Broker, args: &[&str]) -> anyhow::Result<String> {
    let address = broker.addr();
    let args = [&["--bootstrap-server", address.as_str(), "--entity-type", "users"], args].concat();
    kafka_tool(&[], "org.apache.kafka.tools.ConfigCommand", &args)
}

/// Runs kcat. Returns whether it succeeded, and its output.
pub fn kcat(port: u16, (mechanism, user, password): (&str, &str, &str), args: &[&str]) -> (bool, String) {
    let own =
        [format!("sasl.mechanism={mechanism}"), format!("sasl.username={user}"), format!("sasl.password={password}")];
    kcat_with(port, &own.each_ref().map(String::as_str), args)
}

/// Like [`kcat`], with arbitrary librdkafka options.
pub fn kcat_with(port: u16, options: &[&str], args: &[&str]) -> (bool, String) {
    let mut command = require::command("kcat");
    // Cargo's library path points to the tests' librdkafka, which supports only PLAIN.
    command.env_remove("LD_LIBRARY_PATH");
    command.args(["-b", &format!("127.0.0.1:{port}"), "-m", "5", "-X", "security.protocol=SASL_PLAINTEXT"]);
    let options = options.iter().flat_map(|option| ["-X", option]);
    let piped = command.args(options).args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = piped.spawn().unwrap();
    // kcat may already have exited if authentication failed.
    let _ = child.stdin.take().unwrap().write_all(b"hello\n");
    let out = child.wait_with_output().unwrap();
    (out.status.success(), format!("{}{}", String::from_utf8_lossy(&out.stdout), String::from_utf8_lossy(&out.stderr)))
}

/// Writes a Java client's SASL properties to a file.
pub fn java_config(spec: &Spec, mechanism: &str, user: &str, password: &str) -> anyhow::Result<PathBuf> {
    let module = if mechanism == "PLAIN" { PLAIN } else { SCRAM };
    let path = spec.dir.path().join(format!("{user}-{mechanism}.properties"));
    let lines = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config={module} required username=\"{user}\" password=\"{password}\";\n"
    );
    std::fs::write(&path, lines)?;
    Ok(path)
}

fn java(spec: &Spec, port: u16, (mechanism, user, password): (&str, &str, &str)) -> anyhow::Result<String> {
    let config = java_config(spec, mechanism, user, password)?.display().to_string();
    let address = format!("127.0.0.1:{port}");
    let args = ["--bootstrap-server", &address, "--command-config", &config, "--list"];
    kafka_tool(&[], "org.apache.kafka.tools.TopicCommand", &args)
}

#[test]
fn users_are_created_authenticated_and_deleted() -> anyhow::Result<()> {
    let (spec, port) = spec()?;
    let broker = Broker::start(&spec)?;
    Conn::open(spec.port)?.create_and_wait("orders", 1, &[])?;
    for one in ["SCRAM-SHA-256=[iterations=8192,password=wonder]", "SCRAM-SHA-512=[password=land]"] {
        users(&broker, &["--alter", "--entity-name", "alice", "--add-config", one])?;
    }
    let shown = users(&broker, &["--describe"])?;
    assert!(shown.contains("'alice'") && shown.contains("SCRAM-SHA-256=iterations=8192"), "{shown}");

    let good = [("SCRAM-SHA-256", "alice", "wonder"), ("SCRAM-SHA-512", "alice", "land"), ("PLAIN", "paul", "p=a,ul")];
    for who in good {
        let (sent, text) = kcat(port, who, &["-P", "-t", "orders"]);
        assert!(sent, "{who:?}: {text}");
        assert!(java(&spec, port, who)?.contains("orders"), "{who:?}");
    }
    let (_, read) = kcat(port, good[1], &["-C", "-t", "orders", "-e"]);
    assert_eq!(read.matches("hello").count(), 3, "{read}");

    let bad = [("SCRAM-SHA-256", "alice", "land"), ("SCRAM-SHA-512", "bob", "land"), ("PLAIN", "paul", "paul")];
    for who in bad {
        let (sent, text) = kcat(port, who, &["-L"]);
        assert!(!sent && text.to_lowercase().contains("authentication fail"), "{who:?}: {text}");
    }
    assert!(java(&spec, port, bad[1]).is_err());

    // Credentials survive a restart, and deleted ones stop working.
    broker.stop()?;
    let broker = Broker::start(&spec)?;
    assert!(kcat(port, good[0], &["-L"]).0);
    users(&broker, &["--alter", "--entity-name", "alice", "--delete-config", "SCRAM-SHA-256"])?;
    proc::wait_for("the deleted credential to be rejected", TIMEOUT, || {
        Ok((!kcat(port, good[0], &["-L"]).0).then_some(()))
    })?;
    assert!(kcat(port, good[1], &["-L"]).0);
    broker.stop().map(|_| ())
}

/// Runs a Java producer for a few seconds, on the topic with its user's name. Fails if a record is lost.
fn produce(spec: &Spec, port: u16, who: (&str, &str, &str)) -> anyhow::Result<String> {
    let config = java_config(spec, who.0, who.1, who.2)?.display().to_string();
    let address = format!("127.0.0.1:{port}");
    let args = ["--bootstrap-server", &address, "--command-config", &config, "--topic", who.1];
    let rate = ["--max-messages", "3000", "--throughput", "500"];
    kafka_tool(&[], "org.apache.kafka.tools.VerifiableProducer", &[&args[..], &rate].concat())
}

#[test]
fn password_changes_and_reauthentication_do_not_disturb_producers() -> anyhow::Result<()> {
    let (spec, port) = spec()?;
    let broker = Broker::start(&spec)?;
    for topic in ["alice", "bob"] {
        Conn::open(spec.port)?.create_and_wait(topic, 1, &[])?;
    }
    let add = |name, config| users(&broker, &["--alter", "--entity-name", name, "--add-config", config]);
    add("alice", "SCRAM-SHA-512=[password=old]")?;
    add("bob", "SCRAM-SHA-256=[password=builder]")?;
    let begin = Instant::now();
    std::thread::scope(|scope| {
        // SCRAM-SHA-256 sessions last two seconds, so this producer reauthenticates several times.
        let renewing = scope.spawn(|| produce(&spec, port, ("SCRAM-SHA-256", "bob", "builder")));
        let staying = scope.spawn(|| produce(&spec, port, ("SCRAM-SHA-512", "alice", "old")));
        proc::wait_for("records", Duration::from_secs(60), || {
            let end = Conn::open(spec.port)?.list_offset("alice", 0, -1)?.1;
            Ok((end > 500).then_some(()))
        })?;
        add("alice", "SCRAM-SHA-512=[password=new]")?;
        proc::wait_for("the new password", TIMEOUT, || {
            Ok(kcat(port, ("SCRAM-SHA-512", "alice", "new"), &["-L"]).0.then_some(()))
        })?;
        assert!(!kcat(port, ("SCRAM-SHA-512", "alice", "old"), &["-L"]).0);
        for sending in [renewing, staying] {
            let text = sending.join().unwrap()?;
            assert!(text.contains("\"acked\":3000"), "{text}");
        }
        anyhow::Ok(())
    })?;
    assert!(begin.elapsed() > Duration::from_secs(5), "no session ended: {:?}", begin.elapsed());
    broker.stop().map(|_| ())
}

#[test]
fn acls_apply_to_the_authenticated_user() -> anyhow::Result<()> {
    let (spec, port) = spec()?;
    let spec = spec
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS");
    let broker = Broker::start(&spec)?;
    Conn::open(spec.port)?.create_and_wait("orders", 1, &[])?;
    for name in ["alice", "bob"] {
        users(&broker, &["--alter", "--entity-name", name, "--add-config", "SCRAM-SHA-512=[password=same]"])?;
    }
    let address = broker.addr();
    let rule = ["--add", "--allow-principal", "User:alice", "--producer", "--topic", "orders"];
    kafka_tool(&[], "org.apache.kafka.tools.AclCommand", &[&["--bootstrap-server", &address], &rule[..]].concat())?;
    let send =
        |name| kcat(port, ("SCRAM-SHA-512", name, "same"), &["-P", "-t", "orders", "-X", "message.timeout.ms=5000"]);
    proc::wait_for("the ACL", TIMEOUT, || Ok(send("alice").0.then_some(())))?;
    let (sent, text) = send("bob");
    assert!(!sent && text.contains("authorization failed"), "{text}");
    broker.stop().map(|_| ())
}
