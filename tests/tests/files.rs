//! Configuration files, stores and input as users bring them from Kafka.

use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use millrace_tests::certs::Authority;
use millrace_tests::harness::{Broker, Dir, Peer, Spec, free_port, program, require};
use millrace_tests::raw::Conn;

/// Returns whether the command succeeded, and all its output.
fn run(command: &mut Command, input: &[u8]) -> Result<(bool, String)> {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    child.stdin.take().unwrap().write_all(input)?;
    let output = child.wait_with_output()?;
    Ok((output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()))
}

/// Runs the broker with `flag` on a file, in a directory that has `secrets/rack` and `values`.
fn inspect(flag: &str, file: &str) -> Result<(bool, String)> {
    let dir = Dir::temp()?;
    std::fs::create_dir(dir.path().join("secrets"))?;
    for (name, text) in [("server.properties", file), ("secrets/rack", "r1\n"), ("values", "\u{feff}n=7\r")] {
        std::fs::write(dir.path().join(name), text)?;
    }
    run(
        Command::new(program("millrace-broker"))
            .current_dir(dir.path())
            .env("ZONE", "z")
            .args([flag, "server.properties"]),
        b"",
    )
}

const PROVIDERS: &str = "config.providers=env,file,dir
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.env.param.allowlist.pattern=Z.*
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.dir.param.allowed.paths=secrets
";

#[test]
fn old_settings_and_placeholders_take_effect() -> Result<()> {
    let cases = [
        ("# shop\rnum.partitions=5\r", "num.partitions=5 "),
        (
            "authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer",
            "name=org.apache.kafka.metadata.authorizer.Standard",
        ),
        ("advertised.host.name=kafka\nport=9192", "advertised.listeners=PLAINTEXT://kafka:9192 "),
        ("listeners=PLAINTEXT://localhost:7\nport=9192", "\nlisteners=PLAINTEXT://localhost:7 "),
        ("listeners=PLAINTEXT://localhost:7,", "\nlisteners=PLAINTEXT://localhost:7 "),
        ("log.message.timestamp.difference.max.ms=9", "log.message.timestamp.before.max.ms=9 "),
        (
            &format!("{PROVIDERS}broker.rack=${{env:ZONE}}-${{other:x}}-${{dir:secrets:rack}}"),
            "broker.rack=z-${other:x}-r1 ",
        ),
        (&format!("{PROVIDERS}num.partitions=${{file:values:n}}"), "num.partitions=7 "),
        (PROVIDERS, "\nconfig.providers=env,file,dir    # server.properties line 1\n"),
    ];
    for (file, expected) in cases {
        let (ok, printed) = inspect("--print-config", file)?;
        ensure!(ok && printed.contains(expected), "{file}: {printed}");
    }
    Ok(())
}

#[test]
fn the_check_gives_each_setting_a_verdict() -> Result<()> {
    let (ok, report) = inspect("--check-config", "num.partitions=3\nport=9192\nzookeeper.connect=zk:2181")?;
    let parts = ["applied     num.partitions", "translated  port", "ignored     zookeeper.connect", "runs alone"];
    ensure!(ok && parts.iter().all(|part| report.contains(part)), "{report}");
    let refusals = [
        ("num.partition=3\nnum.partitions=0", "did you mean num.partitions?\nrefused     num.partitions=0"),
        ("zookeeper.connect=zk:2181\ndefault.replication.factor=3", "set controller.quorum.voters"),
        ("http.listeners=http://127.0.0.1:9644", "is not host:port"),
        (&format!("{PROVIDERS}num.partitions=${{env:ZONE}}"), "num.partitions=[hidden]"),
        (&format!("{PROVIDERS}broker.rack=${{env:ZERO}}"), "is not set"),
        (&format!("{PROVIDERS}broker.rack=${{env:PATH}}"), "allowlist.pattern"),
        (&format!("{PROVIDERS}broker.rack=${{dir:secrets/..:values}}"), "outside allowed.paths"),
    ];
    for (file, expected) in refusals {
        let (ok, report) = inspect("--check-config", file)?;
        ensure!(!ok && report.contains(expected), "{file}: {report}");
    }
    Ok(())
}

#[test]
fn topics_from_a_variable_exist_when_the_broker_is_ready() -> Result<()> {
    let mut spec = Spec::new(Peer::Millrace)?.expect_log("failed to create topic wide");
    spec.env.push(("KAFKA_CREATE_TOPICS".into(), "wide:1:3,orders:3:1,state:1:1:compact".into()));
    let broker = Broker::start(&spec)?;
    let millrace =
        |line: &str| run(Command::new(program("millrace")).args(["-b", &broker.addr()]).args(line.split(' ')), b"");
    assert_eq!(millrace("topic list -o name")?.1, "orders\nstate\n");
    assert_eq!(millrace("config get topic state cleanup.policy")?.1, "cleanup.policy=compact\n");
    assert_eq!(millrace("topic describe orders -o json")?.1.matches("\"leader\"").count(), 3);
    broker.stop().map(drop)
}

#[test]
fn settings_without_effect_and_risky_deletions_are_reported() -> Result<()> {
    let broker =
        Broker::start(&Spec::new(Peer::Millrace)?.set("zookeeper.connect", "zk:2181").expect_log("zookeeper"))?;
    Conn::open(broker.port())?.coordinator("g")?;
    for (line, expected) in [
        ("doctor", "controller.quorum.voters"),
        ("configuration create closed -c allow.everyone.if.no.acl.found=false", "authorizer.class.name"),
        ("topic delete __consumer_offsets", "the committed offsets of every consumer group"),
    ] {
        let (ok, output) =
            run(Command::new(program("millrace")).args(["-b", &broker.addr()]).args(line.split(' ')), b"")?;
        ensure!(output.contains(expected) && (line == "doctor" || !ok), "{line}: {output}");
    }
    broker.stop().map(drop)
}

#[test]
fn a_readable_key_and_a_key_file_with_a_byte_order_mark_start() -> Result<()> {
    let spec = Spec::new(Peer::Millrace)?;
    let (keys, certificate) =
        (spec.dir.path().join("keys.json"), Authority::new(spec.dir.path(), "ca").issue("broker"));
    let key = r#"{"UserName": "ann", "AccessKeyId": "K", "SecretAccessKey": "s"}"#;
    std::fs::write(&keys, format!("\u{feff}{{\"Hosts\": [\"localhost\"], \"AccessKeys\": [{key}]}}\r\n\r\n"))?;
    std::fs::set_permissions(&keys, PermissionsExt::from_mode(0o600))?;
    std::fs::set_permissions(&certificate, PermissionsExt::from_mode(0o644))?;
    let listeners = format!("PLAINTEXT://{},SASL_SSL://localhost:{}", spec.addr(), free_port()?);
    let spec = (spec.set("listeners", &listeners).set("sasl.enabled.mechanisms", "AWS_MSK_IAM,OAUTHBEARER"))
        .set("sasl.aws.msk.iam.keys.location", &keys.to_string_lossy())
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.location", &certificate);
    let warnings = ["run chmod 600 on it", "add that name to Hosts"];
    let broker = Broker::start(&warnings.into_iter().fold(spec, Spec::expect_log))?;
    let log = broker.log_text();
    ensure!(warnings.iter().all(|warning| log.contains(warning)), "{log}");
    broker.stop().map(drop)
}

pub fn tool(dir: &Path, line: &str) -> Result<()> {
    let words = Vec::from_iter(line.split(' '));
    let (ok, output) = run(require::command(words[0]).current_dir(dir).args(&words[1..]), b"")?;
    ensure!(ok, "{line}: {output}");
    Ok(())
}

#[test]
fn java_stores_and_librdkafka_settings_connect() -> Result<()> {
    let (spec, port) = (Spec::new(Peer::Millrace)?, free_port()?);
    let dir = spec.dir.path().join("certs");
    let authority = Authority::new(&dir, "authority");
    let (own, client) = (authority.issue("broker"), authority.issue("ann"));
    tool(&dir, &format!("openssl pkcs12 -export -in {own} -name broker -out key.p12 -passout pass:first-1"))?;
    let convert =
        "keytool -importkeystore -srckeystore key.p12 -srcstorepass first-1 -srcalias broker -deststoretype JKS";
    tool(&dir, &format!("{convert} -destkeystore key.jks -deststorepass store-1 -destkeypass second-2"))?;
    let trust = "keytool -importcert -noprompt -storetype JKS -keystore trust.jks -storepass trust-1 -file";
    tool(&dir, &format!("{trust} {}", authority.file))?;
    let (path, listeners) =
        (|name| dir.join(name).display().to_string(), format!("PLAINTEXT://{},SSL://localhost:{port}", spec.addr()));
    let spec = (spec.set("listeners", &listeners).set("ssl.client.auth", "required"))
        .set("ssl.keystore.location", &path("key.jks"))
        .set("ssl.keystore.password", "store-1")
        .set("ssl.key.password", "second-2")
        .set("ssl.truststore.location", &path("trust.jks"))
        .set("ssl.truststore.password", "trust-1");
    let _broker = Broker::start(&spec)?;
    let kcat = format!(
        "metadata.broker.list=localhost:{port}\nsecurity.protocol=ssl\nssl.certificate.location={client}\nssl.key.location={client}\n"
    );
    std::fs::write(dir.join("kcat.conf"), kcat)?;
    let millrace = |line: &str, input: &[u8]| {
        run(
            Command::new(program("millrace"))
                .current_dir(&dir)
                .args(["--command-config", "kcat.conf"])
                .args(line.split(' ')),
            input,
        )
    };
    let (ok, output) = millrace(&format!("topic create t -X ssl.ca.location={}", authority.file), b"")?;
    ensure!(ok && !output.contains("ignored"), "{output}");
    let produce = "produce t -K : -X ssl.truststore.location=trust.jks";
    ensure!(millrace(produce, b"a:1\r\n\r\n\n")?.0 && !millrace(produce, b"a:1\n\nb:2\n")?.0);
    ensure!(millrace(produce, b"a:1\rb:2\r")?.1.contains("has a CR"));
    let java = format!(
        "bootstrap.servers=localhost:{port}\nsecurity.protocol=SSL\nssl.truststore.location=trust.jks\n\
         ssl.truststore.password=trust-1\nssl.keystore.location=key.jks\nssl.keystore.password=store-1\n"
    );
    for (more, expected) in [("ssl.key.password=second-2", "t\n"), ("", "ssl.key.password")] {
        std::fs::write(dir.join("java.properties"), format!("{java}{more}"))?;
        let list = ["--command-config", "java.properties", "topic", "list", "-o", "name"];
        let (ok, output) = run(Command::new(program("millrace")).current_dir(&dir).args(list), b"")?;
        ensure!(ok != more.is_empty() && output.contains(expected), "{more}: {output}");
    }
    let (ok, output) = millrace(&format!("{produce} -X ssl.truststore.password=wrong"), b"")?;
    ensure!(!ok && output.contains("correct the password"), "{output}");
    Ok(())
}
