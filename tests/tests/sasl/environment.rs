//! Security settings from JAAS files and from the variables of other Kafka images.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use millrace_tests::harness::{Broker, Peer, Spec, free_port, program};
use millrace_tests::raw::Conn;

use crate::sasl::broker::{PLAIN, SCRAM, kcat};

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// A broker with a SASL listener and these variables, and that listener's port.
fn spec_with(variables: &[(&str, &str)]) -> Result<(Spec, u16)> {
    let (spec, port) = (Spec::new(Peer::Millrace)?, free_port()?);
    let listeners = format!("PLAINTEXT://{},SASL_PLAINTEXT://127.0.0.1:{port}", spec.addr());
    let mut spec = spec.set("listeners", &listeners);
    spec.env = variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    Ok((spec, port))
}

fn authenticates(port: u16, login: (&str, &str, &str)) -> bool {
    Conn::open(port).unwrap().log_in_by(login.0, login.1, login.2).is_ok()
}

#[test]
fn a_jaas_file_is_read_as_java_reads_it() -> Result<()> {
    let (mut spec, port) = spec_with(&[("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN,SCRAM-SHA-256")])?;
    let file = spec.dir.path().join("jaas.conf");
    let text = format!(
        "\u{feff}KafkaServer {{\r\n {SCRAM} required;\r\n {PLAIN} required\r\n // user_bob=\"bob\"\r\n user_ann=\"n}}e//w\";\r\n}};\r\n\
         // KafkaServer {{ {PLAIN} required user_ann=\"revoked\"; }};\r\n"
    );
    fs::write(&file, text)?;
    spec.env.push(("KAFKA_OPTS".into(), format!("-Xmx1g -Djava.security.auth.login.config={}", file.display())));
    let _broker = Broker::start(&spec)?;
    assert!(kcat(port, ("PLAIN", "ann", "n}e//w"), &["-L"]).0);
    assert!(!authenticates(port, ("PLAIN", "ann", "revoked")) && !authenticates(port, ("PLAIN", "bob", "bob")));
    Ok(())
}

#[test]
fn bitnamis_variables_secure_the_broker() -> Result<()> {
    let (spec, port) = spec_with(&[
        ("KAFKA_CFG_AUTHORIZER_CLASS_NAME", AUTHORIZER),
        ("KAFKA_CFG_SUPER_USERS", "User:ann"),
        ("KAFKA_CLIENT_USERS", "ann,bob"),
        ("KAFKA_CLIENT_PASSWORDS", "secret,other"),
    ])?;
    let broker = Broker::start(&spec)?;
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        assert!(kcat(port, (mechanism, "ann", "secret"), &["-L"]).0, "{mechanism}");
    }
    assert!(!authenticates(port, ("PLAIN", "ann", "other")) && !authenticates(port, ("PLAIN", "user", "bitnami")));
    assert_eq!(Conn::open(broker.port())?.create_topic("t", 1, &[])?, 29);
    assert_eq!(Conn::open(port)?.log_in("ann", "secret")?.create_topic("t", 1, &[])?, 0);
    Ok(())
}

#[test]
fn bitnamis_controller_listener_takes_only_the_controller_mechanism() -> Result<()> {
    let variables = [
        ("KAFKA_CFG_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_CFG_LISTENERS", "PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2"),
        ("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"),
        ("KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL", "PLAIN"),
        ("KAFKA_CONTROLLER_USER", "node"),
        ("KAFKA_CONTROLLER_PASSWORD", "between-us"),
    ];
    let done = std::process::Command::new(program("millrace-broker")).envs(variables).arg("--print-config").output()?;
    let printed = String::from_utf8([done.stdout, done.stderr].concat())?;
    let line = printed.lines().find(|line| line.contains("listener.name.controller.sasl.enabled.mechanisms"));
    assert!(line.is_some_and(|line| line.contains("PLAIN") && !line.contains("SCRAM")), "{printed}");
    Ok(())
}

#[test]
fn a_security_setting_that_cannot_be_honoured_stops_the_start() -> Result<()> {
    for (name, value, named) in [
        ("KAFKA_CFG_ALLOW_EVERYONE_IF_NO_ACL_FOUND", "false", "authorizer.class.name"),
        ("KAFKA_CFG_AUTHORIZER_CLASS", AUTHORIZER, "KAFKA_CFG_AUTHORIZER_CLASS"),
        ("KAFKA_CLIENT_USERS", "ann", "KAFKA_CLIENT_PASSWORDS"),
    ] {
        let mut spec = Spec::new(Peer::Millrace)?;
        spec.env.push((name.to_owned(), value.to_owned()));
        let mut broker = Broker::spawn(&spec)?;
        assert!(!broker.wait_exit(Duration::from_secs(60))?.success());
        assert!(broker.log_text().contains(named), "{}", broker.log_text());
    }
    Ok(())
}

#[test]
fn the_images_defaults_rank_below_a_file_with_a_byte_order_mark() -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, "\u{feff}listeners=PLAINTEXT://localhost:9094\n")?;
    let mut command = std::process::Command::new(program("millrace-broker"));
    let printed = String::from_utf8(command.args(["--container", "--print-config"]).arg(file.path()).output()?.stdout)?;
    assert!(printed.contains("localhost:9094") && printed.contains("/var/lib/kafka/data"), "{printed}");
    assert!(!printed.contains("0.0.0.0:9092") && !printed.contains("localhost:9092"), "{printed}");
    Ok(())
}

#[test]
fn text_from_a_client_cannot_forge_a_log_line() -> Result<()> {
    const FORGED: &str = "x\n2026-01-01T00:00:00Z ERROR forged\u{1b}[2J";
    let (spec, port) = spec_with(&[
        ("KAFKA_CLIENT_USERS", "ann"),
        ("KAFKA_CLIENT_PASSWORDS", "secret"),
        ("KAFKA_LOG4J_ROOT_LOGLEVEL", "DEBUG"),
    ])?;
    let broker = Broker::start(&spec)?;
    assert!(Conn::open(port)?.named(FORGED).log_in(FORGED, "wrong").is_err());
    assert!(Conn::open(port)?.log_in_by(FORGED, "ann", "secret").is_err());
    assert_ne!(Conn::open(broker.port())?.named(FORGED).create_topic(FORGED, 1, &[])?, 0);
    let log = millrace_tests::harness::proc::wait_for("the log line", Duration::from_secs(60), || {
        Ok(Some(broker.log_text()).filter(|log| log.contains("forged")))
    })?;
    assert!(!log.contains('\u{1b}') && !log.contains("\n2026-01-01"), "{log}");
    Ok(())
}
