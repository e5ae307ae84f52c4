//! Real-world input: addresses copied from other tools, and files saved on Windows.

use std::net::TcpListener;

use millrace_tests::harness::{Broker, Peer, Spec, free_port};
use tempfile::TempDir;

use crate::command::records::{command, shell};

/// A broker with the topic `t`, and a shell.
struct Fixture {
    broker: Broker,
    home: TempDir,
}

impl Fixture {
    fn start(spec: &Spec) -> anyhow::Result<Fixture> {
        let fixture = Fixture { broker: Broker::start(spec)?, home: tempfile::tempdir()? };
        fixture.run("millrace topic create t --partitions 1");
        Ok(fixture)
    }

    fn run(&self, line: &str) -> String {
        shell(self.home.path(), &self.broker.addr(), line)
    }

    fn assert_fails(&self, line: &str, code: i32, why: &str) {
        let done = command(self.home.path(), &self.broker.addr(), line).output().unwrap();
        let output = String::from_utf8(done.stderr).unwrap();
        assert!(done.status.code() == Some(code) && output.contains(why), "{line}: {} {output}", done.status);
    }
}

#[test]
fn bootstrap_addresses_are_normalized_or_rejected() -> anyhow::Result<()> {
    let http = format!("127.0.0.1:{}", free_port()?);
    let fixture = Fixture::start(&Spec::new(Peer::Millrace)?.set("http.listeners", &http))?;
    assert_eq!(fixture.run("millrace topic list -o name -b PLAINTEXT://$B"), "t\n");
    fixture.assert_fails("millrace topic list -b ''", 2, "--bootstrap-server");
    fixture.run("echo bootstrap.servers= > empty");
    let by_file = "millrace topic list -o name --command-config empty";
    fixture.assert_fails(&format!("env -u MILLRACE_BOOTSTRAP_SERVER {by_file}"), 2, "bootstrap.servers is empty");
    assert_eq!(fixture.run(by_file), "t\n");
    fixture.assert_fails(&format!("millrace topic list -b {http}"), 3, "does not speak the Kafka protocol");
    fixture.broker.stop().map(drop)
}

#[test]
fn an_unresponsive_bootstrap_server_does_not_block_the_next() -> anyhow::Result<()> {
    let fixture = Fixture::start(&Spec::new(Peer::from_env())?)?;
    let hangs = TcpListener::bind("127.0.0.1:0")?;
    let silent = hangs.local_addr()?;
    assert_eq!(fixture.run(&format!("timeout 60 millrace topic list -o name --timeout 3600 -b {silent},$B")), "t\n");
    fixture.assert_fails(&format!("millrace topic list --timeout 2 -b {silent}"), 3, "no response within 2s");
    fixture.broker.stop().map(drop)
}

#[test]
fn properties_files_are_read_in_any_common_encoding() -> anyhow::Result<()> {
    let fixture = Fixture::start(&Spec::new(Peer::Millrace)?)?;
    let encoders = [r"sed '1s/^/\xef\xbb\xbf/'", "iconv -f UTF-8 -t UTF-16", "iconv -f UTF-8 -t ISO-8859-1"];
    for (number, encoder) in encoders.iter().enumerate() {
        let save = |line: &str| fixture.run(&format!(r#"printf "{line}\r\n# café\r\n" | {encoder} > saved"#));
        save("bootstrap.servers=$B");
        let listed = fixture.run("env -u MILLRACE_BOOTSTRAP_SERVER millrace topic list -o name --command-config saved");
        assert_eq!(listed, "t\n", "{encoder}");
        save("num.partitions=7");
        fixture.run(&format!("millrace configuration create c{number} -f saved"));
        assert!(fixture.run("millrace-broker saved --print-config").contains("\nnum.partitions=7 "), "{encoder}");
    }
    fixture.broker.stop().map(drop)
}

#[test]
fn a_password_must_be_utf_8() -> anyhow::Result<()> {
    let fixture = Fixture::start(&Spec::new(Peer::from_env())?)?;
    fixture.assert_fails(r"printf '\x9c\n\xf0\x01' | millrace user create ann", 1, "UTF-8");
    fixture.broker.stop().map(drop)
}

#[test]
fn a_multi_line_setting_is_replaced_as_a_whole() -> anyhow::Result<()> {
    let fixture = Fixture::start(&Spec::new(Peer::Millrace)?)?;
    fixture.run(r"printf 'metrics.exclude.topics=first,\\\n  second\n' | millrace configuration create c -f -");
    fixture.run("millrace configuration revise c -c metrics.exclude.topics=third");
    let output = fixture.run("millrace configuration diff c:1 c:2");
    assert!(output.contains("first,second") && output.contains("third"), "{output}");
    fixture.broker.stop().map(drop)
}

#[test]
fn byte_order_marks_and_crlf_are_stripped_from_records() -> anyhow::Result<()> {
    let fixture = Fixture::start(&Spec::new(Peer::from_env())?)?;
    fixture.run(r"printf '\xef\xbb\xbfa\r\n\r\nb' | millrace produce t");
    fixture.run(r#"printf '\xef\xbb\xbf{"value":"c"}\r\n\r\n{"value":"d"}\n\n' | millrace produce t --format json"#);
    fixture.run(r"printf '\xef\xbb\xbfe\r\n' | millrace produce t --format raw");
    fixture.assert_fails("echo f | iconv -t UTF-16 | millrace produce t", 1, "is UTF-16");
    fixture.assert_fails(
        r#"echo '{"value":7}' | millrace produce t --format json"#,
        1,
        "line 1: keys and values are a string",
    );
    assert_eq!(fixture.run("millrace consume t"), "a\n\nb\nc\nd\n\u{feff}e\r\n\n");
    fixture.broker.stop().map(drop)
}

#[test]
fn control_characters_in_client_chosen_names_are_escaped() -> anyhow::Result<()> {
    let fixture = Fixture::start(&Spec::new(Peer::from_env())?.set("group.initial.rebalance.delay.ms", "0"))?;
    let name = r"$'x\e[2J\nbilling'";
    fixture.run(&format!("echo a | millrace produce t; millrace consume t --group {name}"));
    for verb in ["list", "list -o name", &format!("describe {name}"), &format!("explain {name}")] {
        let output = fixture.run(&format!("millrace group {verb}"));
        assert!(output.contains(r"x\u{1b}[2J\nbilling") && !output.contains('\x1b'), "{verb}: {output:?}");
    }
    assert!(fixture.run("millrace group list -o json").contains(r#""x\u001b[2J\nbilling""#));
    fixture.broker.stop().map(drop)
}
