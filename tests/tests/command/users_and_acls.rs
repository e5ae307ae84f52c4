//! The `user` and `acl` commands agree with the broker's behaviour. `PEER=kafka` validates the tests.

use std::path::Path;

use millrace_tests::certs::Authority;
use millrace_tests::harness::{Broker, Peer, Spec, free_port};

use crate::command::conventions::Cli;
use crate::command::terminal::CTRL_C;
use crate::command::{millrace, user};

/// A broker with an authorizer, and the address of its SASL listener. Plaintext clients are super users.
pub fn secured_broker() -> anyhow::Result<(Broker, String)> {
    let spec = Spec::new(Peer::from_env())?;
    let login = format!("127.0.0.1:{}", free_port()?);
    let mut listeners = format!("PLAINTEXT://{},SASL_PLAINTEXT://{login}", spec.addr());
    if spec.peer == Peer::Kafka {
        listeners += &format!(",CONTROLLER://127.0.0.1:{}", spec.controller_port);
    }
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
    let spec = spec
        .set("listeners", &listeners)
        .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT")
        .set("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512")
        .set("listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config", module)
        .set("listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config", module)
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS");
    Ok((Broker::start(&spec)?, login))
}

/// On a broker's host, its `server.properties` is a valid client configuration for the inter-broker listener.
#[test]
fn server_properties_work_as_command_config() -> anyhow::Result<()> {
    let spec = Spec::new(Peer::Millrace)?;
    let authority = Authority::new(&spec.dir.path().join("certs"), "authority");
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    let spec = spec
        .clone()
        .set("listeners", &format!("PLAINTEXT://{},INNER://localhost:{}", spec.addr(), free_port()?))
        .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,INNER:SASL_SSL")
        .set("inter.broker.listener.name", "INNER")
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.location", &authority.issue("broker"))
        .set("ssl.truststore.type", "PEM")
        .set("ssl.truststore.location", &authority.file)
        .set("sasl.enabled.mechanisms", "SCRAM-SHA-512")
        .set("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512")
        .set("sasl.jaas.config", &format!("{module} required username=\"root\" password=\"hush\";"))
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:root")
        .initial_user("SCRAM-SHA-512=[name=root,password=hush]");
    let broker = Broker::start(&spec)?;
    let home = tempfile::tempdir()?;
    let lines = spec.settings.iter().map(|(key, value)| format!("{key}={value}\n"));
    std::fs::write(home.path().join("server.properties"), lines.collect::<String>())?;
    let cli = Cli { home: home.path(), env: Vec::new() };
    let (code, out, err) = cli.run("--command-config server.properties topic create orders");
    assert!(code == 0 && err.is_empty(), "{code} {out}{err}");
    // An anonymous client is denied.
    let (code, ..) = cli.run(&format!("-b {} topic create more", broker.addr()));
    assert_eq!(code, 4);
    broker.stop().map(|_| ())
}

fn authenticates(dir: &Path, address: &str, mechanism: &str, who: (&str, &str)) -> bool {
    millrace(dir, address, &user("SASL_PLAINTEXT", mechanism, who), &["topic", "list"]).0
}

#[test]
fn users_authenticate_with_their_current_password() -> anyhow::Result<()> {
    let (broker, login) = secured_broker()?;
    let home = tempfile::tempdir()?;
    let root = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    // A terminal prompts twice and does not echo the password.
    let dialog = [("New password for alice", "wonderland\n"), ("Once more", "wonderland\n")];
    let (code, screen) = root.in_terminal("user create alice", &dialog);
    assert!(code == 0 && screen.contains("user alice created"), "{code} {screen}");
    assert!(!screen.contains("wonderland"), "{screen}");
    let (code, screen) = root.in_terminal("user create dora", &[("New password for dora", CTRL_C)]);
    assert!(code == 130 && screen.contains("interrupted"), "{code} {screen}");
    let output = root.json("user list");
    assert_eq!(
        output,
        serde_json::json!([{"name": "alice", "credentials": [
            {"mechanism": "SCRAM-SHA-256", "iterations": 4096}, {"mechanism": "SCRAM-SHA-512", "iterations": 4096}
        ]}])
    );
    let accepts = |mechanism, password| authenticates(home.path(), &login, mechanism, ("alice", password));
    assert!(accepts("SCRAM-SHA-256", "wonderland") && accepts("SCRAM-SHA-512", "wonderland"));
    let (code, _, err) = root.run("user create alice");
    assert!(code == 1 && err.contains("millrace user password alice"), "{code} {err}");
    std::fs::write(home.path().join("secret"), "cheshire\n")?;
    let (code, out, err) = root.run("user password alice --password-file secret --iterations 8192");
    assert!(code == 0 && out.contains("SCRAM-SHA-256 and SCRAM-SHA-512"), "{code} {out}{err}");
    assert!(accepts("SCRAM-SHA-256", "cheshire") && !accepts("SCRAM-SHA-512", "wonderland"));
    // Standard input is empty and not a terminal.
    let (code, _, err) = root.run("user password alice");
    assert!(code == 2 && err.contains("--password-file"), "{code} {err}");
    assert_eq!(root.run("user delete alice").0, 2);
    assert_eq!(root.run("user delete alice --yes").0, 0);
    assert!(!accepts("SCRAM-SHA-256", "cheshire"));
    assert_eq!(root.run("user delete alice --yes").0, 1);
    broker.stop().map(|_| ())
}

/// Compares each result of `acl test` with the broker's response to that user.
#[test]
fn acl_test_agrees_with_the_broker() -> anyhow::Result<()> {
    let (broker, login) = secured_broker()?;
    let home = tempfile::tempdir()?;
    let root = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    std::fs::write(home.path().join("secret"), "x")?;
    for args in ["user create alice --password-file secret", "topic create orders", "topic create secrets"] {
        let (code, out, err) = root.run(args);
        assert_eq!(code, 0, "{args}: {out}{err}");
    }
    let alice = user("SASL_PLAINTEXT", "SCRAM-SHA-512", ("alice", "x"));
    let sees = |topic: &str| millrace(home.path(), &login, &alice, &["topic", "describe", topic]).0;
    let verdict = |topic: &str| {
        let output = root.json(&format!("acl test alice describe topic {topic}"));
        assert_eq!(output["allowed"], sees(topic), "{output}");
        (output["decides"].as_str().unwrap().to_owned(), output["rule"]["permission"].clone())
    };
    assert_eq!(verdict("orders").0, "no_rule_covers");
    // Read implies Describe. `topic describe` also needs DescribeConfigs.
    assert_eq!(root.run("acl add alice read,describe_configs topic ord --prefixed").0, 0);
    assert_eq!(verdict("orders"), ("rule".to_owned(), "allow".into()));
    assert_eq!(verdict("secrets").0, "no_rule_covers");
    assert_eq!(root.run("acl add bob read topic secrets").0, 0);
    assert_eq!(verdict("secrets").0, "no_rule_allows");
    assert_eq!(root.run("acl add * describe topic orders --deny").0, 0);
    assert_eq!(verdict("orders"), ("rule".to_owned(), "deny".into()));
    let covering = root.json("acl list topic orders");
    assert_eq!(covering.as_array().unwrap().len(), 3, "{covering}");
    let (code, out, err) = root.run("acl remove topic orders --yes");
    assert!(code == 0 && out.contains("1 ACL(s) removed"), "{out}{err}");
    assert_eq!(verdict("orders").0, "rule");
    let none = root.json("acl remove --principal alice --dry-run");
    assert_eq!(none["rules"].as_array().unwrap().len(), 2, "{none}");
    assert_eq!(root.run("acl remove").0, 2);
    let own = root.json("acl test User:ANONYMOUS alter cluster");
    assert_eq!((&own["allowed"], &own["decides"]), (&true.into(), &"super_user".into()), "{own}");
    let other = root.json("acl test alice alter cluster");
    assert_eq!((&other["allowed"], &other["hidden"]), (&false.into(), &serde_json::json!([])), "{other}");
    broker.stop().map(|_| ())
}
