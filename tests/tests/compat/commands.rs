//! Commands, flags and exit codes.

use std::fs;
use std::net::TcpListener;

use anyhow::Result;
use millrace_tests::harness::{http_get, proc};
use regex::Regex;
use rustix::process::Signal;

use super::node::{Node, PASSWORD, TIMEOUT};
use super::{Lines, check_list, fixtures};

/// Commands that no other command's help lists.
const ROOTS: [&str; 13] = [
    "kafka-acls.sh",
    "kafka-broker-api-versions.sh",
    "kafka-cluster.sh",
    "kafka-configs.sh",
    "kafka-console-consumer.sh",
    "kafka-console-producer.sh",
    "kafka-consumer-groups.sh",
    "kafka-metadata-quorum.sh",
    "kafka-topics.sh",
    "millrace",
    "millrace reference",
    "millrace-broker",
    "millrace-controller",
];

/// Reads only what clap generates, so descriptions and value names may change.
#[test]
fn commands_and_flags_remain() -> Result<()> {
    let node = Node::new(&[])?;
    let continuation = Regex::new(r"\n {8,}")?;
    let flag = Regex::new(r"^ +(?:(-[a-zA-Z]), )?(--[a-z0-9.-]*[a-z0-9])( \[?<)?")?;
    let annotation = Regex::new(r"\[(possible values|alias|env)(?:es)?: ([^\]=]+)")?;
    let (mut pending, mut lines) = (Vec::from(ROOTS.map(String::from)), Lines::new());
    while let Some(command) = pending.pop() {
        let help = node.run(&format!("{command} -h"))?;
        let (mut section, mut position) = ("", 0);
        let help = continuation.replace_all(&help, " ");
        for line in help.lines().filter(|line| !line.trim().is_empty()) {
            let mut names = Vec::new();
            let mut suffix = "";
            if !line.starts_with(' ') {
                section = line;
            } else if let Some(found) = flag.captures(line) {
                suffix = if found.get(3).is_some() { "=" } else { "" };
                names.push(format!("{}{suffix}", &found[2]));
                lines.extend(found.get(1).map(|short| format!("{command} {}{suffix}", short.as_str())));
            } else if section == "Arguments:" {
                position += 1;
                names.push(format!("<{position}>"));
            } else if section == "Commands:" {
                let name = line.split_whitespace().next().filter(|name| *name != "help");
                pending.extend(name.map(|name| format!("{command} {name}")));
            }
            let annotations: Vec<[&str; 2]> = annotation.captures_iter(line).map(|found| found.extract().1).collect();
            let items =
                |kind: &'static str| annotations.iter().filter(move |a| a[0] == kind).flat_map(|a| a[1].split(", "));
            if section == "Commands:" {
                pending.extend(items("alias").map(|alias| format!("{command} {alias}")));
            } else {
                names.extend(items("alias").map(|alias| format!("{alias}{suffix}")));
            }
            for name in names {
                lines.insert(format!("{command} {name}"));
                lines.extend(items("possible values").map(|value| format!("{command} {name}{value}")));
                lines.extend(items("env").map(|variable| format!("{command} ${variable}")));
            }
        }
    }
    check_list("commands.txt", &lines)
}

#[test]
fn hidden_aliases_and_settings_are_accepted() -> Result<()> {
    let node = Node::new(&[])?;
    for file in fixtures("hidden.txt")? {
        for line in fs::read_to_string(file)?.lines() {
            node.run(line)?;
        }
    }
    // The probes prove something only while unknown names are rejected.
    for line in [
        "kafka-topics.sh --unknown=x --help",
        "millrace produce --acks=unknown --help",
        "millrace-broker --print-config --override unknown=1",
    ] {
        assert!(!node.command(line).output()?.status.success(), "{line}");
    }
    Ok(())
}

#[test]
fn exit_codes_remain() -> Result<()> {
    let node = Node::new(&[])?;
    let _broker = node.start()?;
    let properties = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=\
         org.apache.kafka.common.security.scram.ScramLoginModule required username=\"alice\" password=\"{PASSWORD}\";"
    );
    fs::write(node.dir().join("alice.properties"), properties)?;
    let alice = format!("millrace -b 127.0.0.1:{} --command-config alice.properties", node.sasl_port);
    let silent = TcpListener::bind("127.0.0.1:0")?;
    silent.set_nonblocking(true)?;
    let unanswered = format!("millrace -b {} topic list", silent.local_addr()?);

    let mut waiting = node.command(&unanswered).spawn()?;
    let _connection = proc::wait_for("a connection", TIMEOUT, || Ok(silent.accept().ok()))?;
    proc::signal(waiting.id(), Signal::INT)?;
    assert_eq!(waiting.wait()?.code(), Some(130));

    let cases: [(i32, &str); 13] = [
        (0, "millrace user create alice --password-file password"),
        (0, "millrace acl add alice delete topic a"),
        (0, "millrace acl add alice describe topic b"),
        (0, "millrace topic create a"),
        (0, "millrace topic create b"),
        (1, "millrace topic create a"),
        (2, "millrace topic delete a"),
        (3, &format!("{unanswered} --timeout 1")),
        (4, &format!("{alice} topic create c")),
        (5, &format!("{alice} topic delete a b --yes")),
        (6, "millrace broker maintenance start 0 --dry-run"),
        (1, "millrace-broker --print-config --override num.partitions=0"),
        (2, "millrace-broker --print-config --unknown"),
    ];
    for (code, line) in cases {
        let output = node.command(line).output()?;
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    }
    Ok(())
}

#[test]
fn programs_report_their_version_and_commit() -> Result<()> {
    let node = Node::new(&[])?;
    let _broker = node.start()?;
    let version = regex::escape(env!("CARGO_PKG_VERSION"));
    for program in ["millrace", "millrace-broker", "millrace-controller"] {
        let printed = node.run(&format!("{program} --version"))?;
        assert!(Regex::new(&format!(r"^{program} {version} \(commit \w{{7,8}}\)\n$"))?.is_match(&printed), "{printed}");
    }
    assert_eq!(http_get(node.http_port, "/version", "*/*")?.1, node.run("millrace-broker --version")?);
    Ok(())
}
