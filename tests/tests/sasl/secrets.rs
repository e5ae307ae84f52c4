//! Secrets never appear in the log at any level, in responses, in metrics or in `--print-config`.

use std::process::Command;

use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::protocol::StrBytes;
use millrace_tests::harness::{Broker, free_port, metrics, millrace_binary, require};
use millrace_tests::raw::Conn;

use crate::sasl::broker::{PLAIN, spec};

/// Every secret in this test contains this text.
const HUSH: &str = "hush";
const BROKER: i8 = 4;

/// The broker's full DescribeConfigs response.
fn settings(conn: &mut Conn, node: &str) -> anyhow::Result<String> {
    let broker = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(StrBytes::from_string(node.to_owned()))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![broker])
        .with_include_synonyms(true)
        .with_include_documentation(true);
    Ok(format!("{:?}", conn.request(4, &request)?))
}

#[test]
fn secrets_are_never_disclosed() -> anyhow::Result<()> {
    let (spec, port) = spec()?;
    require::millrace(spec.peer);
    let http = free_port()?;
    let users = format!("{PLAIN} required username=\"own\" password=\"hush-own\" user_paul=\"hush-paul\";");
    let mut spec = spec
        .set("http.listeners", &format!("127.0.0.1:{http}"))
        .set("listener.name.sasl_plaintext.plain.sasl.jaas.config", &users)
        .set("delegation.token.secret.key", "hush-tokens")
        .set("ssl.keystore.password", "hush-store")
        .set("listener.name.sasl_plaintext.ssl.key.password", "hush-key")
        .initial_user("SCRAM-SHA-512=[name=alice,password=hush-alice]");
    spec.env.push(("KAFKA_LOG4J_ROOT_LOGLEVEL".to_owned(), "TRACE".to_owned()));
    // At this level, openraft also warns about normal election steps.
    spec.expected_log.push("openraft::".to_owned());
    let mut printed = Command::new(millrace_binary());
    for (key, value) in &spec.settings {
        printed.args(["--override", &format!("{key}={value}")]);
    }
    let printed = printed.arg("--print-config").output()?;
    let printed = String::from_utf8_lossy(&printed.stdout).into_owned() + &String::from_utf8_lossy(&printed.stderr);

    let broker = Broker::start(&spec)?;
    Conn::open(port)?.log_in("paul", "hush-paul")?;
    Conn::open(port)?.log_in_by("SCRAM-SHA-512", "alice", "hush-alice")?;
    assert!(Conn::open(port)?.log_in("paul", "hush-guess").is_err());
    assert!(Conn::open(port)?.log_in_by("SCRAM-SHA-512", "alice", "hush-guess").is_err());
    let described = settings(&mut Conn::open(broker.port())?, spec.setting("node.id").unwrap_or("1"))?;

    for (what, text, part) in [
        ("printed settings", printed, "delegation.token.secret.key=[hidden]"),
        ("DescribeConfigs", described, "delegation.token.secret.key"),
        ("metrics", metrics(http)?, "millrace_failed_authentications_total 2"),
        ("log", broker.log_text(), "TRACE"),
    ] {
        assert!(text.contains(part), "{what}: {text}");
        let leaks: Vec<_> = text.lines().filter(|line| line.contains(HUSH)).collect();
        assert!(leaks.is_empty(), "{what}: {leaks:#?}");
    }
    broker.stop().map(|_| ())
}
