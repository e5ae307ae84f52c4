//! The programs that read the generated files.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use millrace_tests::harness::{Broker, Peer, Spec, free_port, kafka_tool, repo_root, require};

/// Returns the standard output of a command that must succeed.
pub fn run(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output()?;
    ensure!(output.status.success(), "{command:?}\n{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// OpenSSL, Java, Go and Node.js accept the keystore's certificate for each host, but not for another host or CA.
pub fn verify(ca: &Path, keystore: &Path, hosts: &[&str]) -> Result<()> {
    for program in ["openssl", "java", "go", "node"] {
        require::program(program);
    }

    let script = repo_root().join("tests/tests/generated/verifiers/handshakes.py");
    run(require::command("python3").arg(script).arg(ca).arg(keystore).args(hosts)).map(drop)
}

/// Creates a topic with Kafka's Java tool.
pub fn create_topic(servers: &str, settings: &Path, topic: &str) -> Result<()> {
    let settings = settings.display().to_string();
    let args = ["--bootstrap-server", servers, "--command-config", settings.as_str(), "--create", "--topic", topic];
    kafka_tool(&[], "org.apache.kafka.tools.TopicCommand", &args).map(drop)
}

/// Requests metadata with kcat, over TLS and with SCRAM.
fn authenticate_with_kcat(servers: &str, ca: &Path, user: &str, password: &str) -> Result<()> {
    let mut kcat = require::command("kcat");
    // Cargo adds the directory of its own librdkafka, which has no TLS.
    kcat.env_remove("LD_LIBRARY_PATH");
    kcat.args(["-L", "-m", "30", "-b", servers, "-Xsecurity.protocol=SASL_SSL", "-Xsasl.mechanism=SCRAM-SHA-512"]);
    kcat.arg(format!("-Xssl.ca.location={}", ca.display()));
    kcat.arg(format!("-Xsasl.username={user}")).arg(format!("-Xsasl.password={password}"));
    run(&mut kcat).map(drop)
}

/// Starts a broker with `admin.scram` of `dir`. Java connects with `admin.properties`, and kcat with its password.
pub fn connect_as_admin(dir: &Path, ca: &Path, keystore: &Path) -> Result<()> {
    let servers = format!("localhost:{}", free_port()?);
    let spec = Spec::new(Peer::Millrace)?;
    let listeners = format!("PLAINTEXT://{},SASL_SSL://{servers}", spec.addr());
    let spec = spec
        .set("listeners", &listeners)
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.location", &keystore.to_string_lossy())
        .set("sasl.enabled.mechanisms", "SCRAM-SHA-512")
        .initial_user(fs::read_to_string(dir.join("admin.scram"))?.trim());
    let broker = Broker::start(&spec)?;

    let settings = dir.join("admin.properties");
    create_topic(&servers, &settings, "orders")?;

    let text = fs::read_to_string(settings)?;
    let (_, rest) = text.split_once("password=\"").context("no password")?;
    let (password, _) = rest.split_once('"').context("no closing quote")?;
    authenticate_with_kcat(&servers, ca, "admin", password)?;

    broker.stop().map(drop)
}
