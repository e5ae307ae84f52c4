//! Compares every output format with the files in `formats/`, one per noun. Programs parse the JSON, YAML and name
//! formats, so a change must be deliberate. `UPDATE_EXPECT=1` rewrites the files.

use expect_test::expect_file;
use millrace_tests::harness::{Broker, Peer, Spec};
use millrace_tests::raw::Conn;
use regex::{Captures, Regex};

use crate::command::conventions::Cli;
use crate::command::formats_dynamic;
use crate::command::groups::write;

pub const FORMATS: [&str; 5] = ["table", "wide", "json", "yaml", "name"];

/// A noun's set-up and commands. Changes are dry runs, so that every format shows the same state.
struct Noun {
    name: &'static str,
    given: &'static [&'static str],
    commands: &'static [&'static str],
}

const NOUNS: [Noun; 14] = [
    Noun {
        name: "topic",
        given: &["topic create invoices --partitions 2 --config retention.ms=-1"],
        commands: &[
            "topic list",
            "topic create refunds --partitions 3 --dry-run",
            "topic describe orders invoices",
            "topic alter orders --partitions 5 --config retention.ms=5000 --dry-run",
            "topic copy orders orders-12 --partitions 12 --dry-run",
            "topic trim orders --before 1 --dry-run",
            "topic delete orders --dry-run",
        ],
    },
    Noun {
        name: "acl",
        given: &[
            "acl add alice read,describe_configs topic ord --prefixed",
            "acl add * write topic orders --deny --host 10.0.0.0/8",
        ],
        commands: &[
            "acl list",
            "acl add alice read group billing --dry-run",
            "acl remove topic orders --dry-run",
            "acl test alice read topic orders",
            "acl test alice write topic orders --host 10.0.0.7",
            "acl test bob create cluster",
        ],
    },
    Noun {
        name: "user",
        given: &["user create alice --password-file secret"],
        commands: &[
            "user list",
            "user create bob --mechanism SCRAM-SHA-512 --dry-run",
            "user password alice --iterations 8192 --dry-run",
            "user delete alice --dry-run",
        ],
    },
    Noun {
        name: "quota",
        given: &[
            "quota set producer_byte_rate=1048576 request_percentage=12.5 --user alice",
            "quota set consumer_byte_rate=2048 --user-defaults --client app",
        ],
        commands: &[
            "quota list",
            "quota set producer_byte_rate=2097152 --user alice --dry-run",
            "quota unset --user alice --dry-run",
        ],
    },
    Noun {
        name: "config",
        given: &["topic create payments"],
        commands: &[
            "config list topic orders",
            "config get topic orders retention.ms cleanup.policy",
            "config set topic orders retention.ms=5000 --dry-run",
            "config unset topic orders retention.ms --dry-run",
            "config explain topic orders retention.ms",
            "config diff topic orders payments",
        ],
    },
    Noun {
        name: "group",
        given: &[
            "group reset-offsets billing --topic orders --to-offset 1 --yes",
            "group reset-offsets audit --topic orders --to-latest --yes",
        ],
        commands: &[
            "group list",
            "group describe billing",
            "group explain audit",
            "group reset-offsets billing --to-latest --dry-run",
            "group delete-offsets billing orders --dry-run",
            "group delete billing audit --dry-run",
        ],
    },
    Noun {
        name: "cluster",
        given: &["cluster downgrade streams.version=0 --yes"],
        commands: &[
            "cluster status",
            "cluster can-stop 0 --allow-unavoidable",
            "cluster describe",
            "cluster brokers",
            "cluster controllers",
            "cluster features",
            "cluster upgrade --dry-run",
            "cluster downgrade share.version=0 --dry-run",
        ],
    },
    Noun {
        name: "broker",
        given: &[],
        commands: &["broker list", "broker maintenance start 0 --dry-run", "broker maintenance stop 0 --dry-run"],
    },
    Noun { name: "leader", given: &[], commands: &["leader elect orders", "leader elect orders --dry-run"] },
    Noun {
        name: "reassign",
        given: &[],
        commands: &["reassign start orders 0 --replicas 0 --dry-run", "reassign status", "reassign cancel orders"],
    },
    Noun { name: "rebalance", given: &[], commands: &["rebalance status", "rebalance cancel"] },
    Noun {
        name: "context",
        given: &["context add prod -b kafka1:9094,kafka2:9094", "context add test -b localhost:9092"],
        commands: &[
            "context list",
            "context add next -b localhost:9093 --dry-run",
            "context use test",
            "context remove prod --dry-run",
        ],
    },
    Noun {
        name: "configuration",
        given: &[
            "configuration create production -c num.partitions=3 -c log.retention.hours=48 -d first",
            "configuration revise production -u num.partitions -d second",
            "configuration apply production --yes",
            "configuration create old -c num.partitions=6",
        ],
        commands: &[
            "configuration list",
            "configuration create test -c num.partitions=6 --dry-run",
            "configuration revise production -c num.partitions=6 --dry-run",
            "configuration describe production",
            "configuration diff production:1 production:2",
            "configuration apply production:1 --dry-run",
            "configuration rollback --dry-run",
            "configuration history",
            "configuration delete old --dry-run",
        ],
    },
    Noun {
        name: "operation",
        given: &["configuration apply production:1 --paused"],
        commands: &[
            "operation list",
            "operation describe 2",
            "operation pause 2 --dry-run",
            "operation resume 2 --dry-run",
            "operation cancel 2 --dry-run",
        ],
    },
];

/// Runs each command in every format and returns the transcript.
pub fn transcript(cli: &Cli<'_>, commands: &[&str]) -> anyhow::Result<String> {
    let mut output = String::new();
    for args in commands {
        for format in FORMATS {
            let (code, out, err) = cli.run(&format!("{args} -o {format}"));
            // Exit code 6 means that `doctor` has findings.
            anyhow::ensure!([0, 6].contains(&code) && err.is_empty(), "{args}: {code}\n{out}{err}");
            output += &format!("$ millrace {args} -o {format}\n{out}\n");
        }
    }
    Ok(output)
}

/// Whether one of the commands uses `verb`.
pub fn uses_verb(verb: &str, commands: &[&str]) -> bool {
    commands.iter().any(|args| format!("{args} ").starts_with(&format!("{verb} ")))
}

/// Replaces the port, ids, timestamps and the age of the records with fixed values, and the release with as many `v`.
pub fn normalize(output: &str, port: u16) -> String {
    const VERSION: &str = env!("CARGO_PKG_VERSION");
    let output = output.replace(VERSION, &"v".repeat(VERSION.len()));
    let output = Regex::new(r"\b[A-Za-z0-9_-]{22}\b").unwrap().replace_all(&output, |found: &Captures<'_>| {
        let is_id = found[0].contains(|c: char| c.is_ascii_uppercase());
        if is_id { "Aa0Aa0Aa0Aa0Aa0Aa0Aa0A".to_owned() } else { found[0].to_owned() }
    });
    let output = Regex::new(r"\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b").unwrap().replace_all(&output, "UUID");
    let output = Regex::new(r"((_ms|timestamp)\W+)\d{13}\b").unwrap().replace_all(&output, "${1}1700000000000");
    let output = Regex::new(r"(behind_ms\W+)\d{11,12}\b").unwrap().replace_all(&output, "${1}95000000000");
    let output = Regex::new(r"\b\d years\b").unwrap().replace_all(&output, "3 years");
    let output = Regex::new(&format!(r"\b{port}\b")).unwrap().replace_all(&output, "9092");
    Regex::new(r"\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ").unwrap().replace_all(&output, "2023-11-14T22:13:20Z").into_owned()
}

#[test]
fn output_matches_the_golden_files() -> anyhow::Result<()> {
    let spec = Spec::new(Peer::Millrace)?
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS");
    let broker = Broker::start(&spec)?;
    let home = tempfile::tempdir()?;
    std::fs::write(home.path().join("secret"), "wonderland")?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    assert_eq!(cli.run("topic create orders --config retention.ms=-1").0, 0);
    write(&mut Conn::open(broker.port())?, "orders", 2)?;
    let verbs = cli.json("reference");
    for Noun { name, given, commands } in NOUNS {
        for args in given {
            let (code, out, err) = cli.run(args);
            anyhow::ensure!(code == 0, "{args}: {code}\n{out}{err}");
        }
        for verb in verbs.as_array().into_iter().flatten().filter(|verb| verb["command"][0] == name) {
            // The tests of the manager check the output of its verbs.
            if verb["examples"][0]["on"] == "manager" {
                continue;
            }
            let typed = format!("{name} {}", verb["command"][1].as_str().unwrap_or_default());
            assert!(uses_verb(&typed, commands) || formats_dynamic::covers(&typed), "no command covers {typed}");
        }
        expect_file![format!("formats/{name}.txt")].assert_eq(&normalize(&transcript(&cli, commands)?, broker.port()));
    }
    broker.stop().map(|_| ())
}
