//! Golden output that varies between runs or machines: clusters, records and measurements. `formats.rs` covers the
//! rest.

use std::process::Stdio;
use std::time::Duration;

use expect_test::expect_file;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Broker, Peer, Spec, proc, require};
use regex::Regex;

use crate::command::conventions::Cli;
use crate::command::formats::{FORMATS, normalize, transcript, uses_verb};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Lines kept of each output, enough to show its structure.
const LINES: usize = 10;

const NODE_COMMANDS: [&str; 8] = [
    "broker drain 3 --dry-run",
    "broker undrain 3 --dry-run",
    "rebalance plan",
    "rebalance apply orders --replication-factor 3 --dry-run",
    "reassign start orders 0 --replicas 1,3 --dry-run",
    "cluster remove-controller 3 --dry-run",
    "cluster add-controller 4 --address localhost:9093 --dry-run",
    "doctor",
];
/// Run while broker 3 is down.
const FAULT_COMMANDS: [&str; 5] =
    ["doctor", "cluster status", "broker list", "broker describe 3", "broker remove 3 --dry-run"];
/// Run while the group has a member.
const MEMBER_COMMANDS: [&str; 2] = ["group describe billing", "group explain billing"];
const RECORD_COMMANDS: [&str; 1] = ["produce coffees cups --partition 0"];
/// `consume` has its own formats.
const RECORDS: [&str; 3] = ["text --keys", "json", "raw"];
const WITH_NUMBERS: [&str; 3] = ["broker log-dirs", "bench --seconds 1", "api-versions"];
const BUNDLE_COMMAND: [&str; 1] = ["cluster support-bundle support.zip"];

/// Whether this module checks the output of `verb`.
pub fn covers(verb: &str) -> bool {
    [&NODE_COMMANDS[..], &FAULT_COMMANDS, &RECORD_COMMANDS, &WITH_NUMBERS, &BUNDLE_COMMAND]
        .iter()
        .any(|commands| uses_verb(verb, commands))
}

#[test]
fn cluster_output_matches_the_golden_files() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).controller(4).stable_controller())?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", cluster.bootstrap())] };
    cluster.wait_observer(4, TIMEOUT)?;
    let topic = "topic create orders --partitions 3 --replication-factor 2 --config min.insync.replicas=1";
    for args in [topic, "reassign start orders 0 --replicas 1,2", "reassign start orders 1 --replicas 2,3"]
        .into_iter()
        .chain(["reassign start orders 2 --replicas 3,1", "leader elect"])
    {
        let (code, out, err) = cli.run(args);
        anyhow::ensure!(code == 0, "{args}: {code}\n{out}{err}");
    }
    let normalize = |cluster: &Cluster, output: String| {
        let ports = cluster.ids().into_iter().fold(output, |output, id| normalize(&output, cluster.spec(id).port));
        let late = Regex::new(r"\b\d+ s behind( and lacks \d+ record\(s\))?").unwrap();
        late.replace_all(&ports, "10 s behind").into_owned()
    };
    expect_file!["formats/nodes.txt"].assert_eq(&normalize(&cluster, transcript(&cli, &NODE_COMMANDS)?));
    cluster.kill9(3)?;
    cluster.wait("both findings about node 3", TIMEOUT, |_| {
        let output = cli.run("doctor").1;
        Ok((output.contains("broker 3 is down") && output.contains("controller 3 is")).then_some(()))
    })?;
    expect_file!["formats/faults.txt"].assert_eq(&normalize(&cluster, transcript(&cli, &FAULT_COMMANDS)?));
    Ok(())
}

#[test]
fn record_and_measurement_output_matches_the_golden_files() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::Millrace)?)?;
    let home = tempfile::tempdir()?;
    std::fs::write(home.path().join("cups"), "one\ntwo\n")?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    assert_eq!(cli.run("topic create coffees").0, 0);
    let mut records = transcript(&cli, &RECORD_COMMANDS)?;
    for format in RECORDS {
        let args = format!("consume coffees --to 2 --format {format}");
        records += &format!("$ millrace {args}\n{}\n", cli.run(&args).1);
    }
    expect_file!["formats/records.txt"].assert_eq(&normalize(&records, broker.port()));
    let mut reader = require::command("kcat")
        .args([
            "-b",
            &broker.addr(),
            "-X",
            "client.id=till",
            "-X",
            "auto.offset.reset=earliest",
            "-G",
            "billing",
            "coffees",
        ])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    let read = proc::wait_for("a member that has read everything", TIMEOUT, || {
        let (_, out, _) = cli.run("group explain billing");
        Ok((out.contains("there is no lag") && out.contains("state Stable")).then_some(()))
    });
    let members = read.and_then(|()| transcript(&cli, &MEMBER_COMMANDS));
    reader.kill()?;
    reader.wait()?;
    expect_file!["formats/members.txt"].assert_eq(&normalize(&members?, broker.port()));
    let outputs = transcript(&cli, &WITH_NUMBERS)?;
    let shapes = outputs.split("\n\n$ ").map(|output| output.lines().take(LINES).collect::<Vec<_>>().join("\n"));
    expect_file!["formats/numbers.txt"].assert_eq(&shape(&shapes.collect::<Vec<_>>().join("\n\n$ ")));
    broker.stop().map(|_| ())
}

#[test]
fn support_bundle_output_matches_the_golden_file() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::Millrace)?)?;
    let mut output = String::new();
    for format in FORMATS {
        let home = tempfile::tempdir()?;
        let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
        let args = format!("{} -o {format}", BUNDLE_COMMAND[0]);
        output += &format!("$ millrace {args}\n{}\n", cli.run(&format!("{args} --timeout 120")).1);
    }

    let output = Regex::new(r#""?\d+\.\d+\.\d+\S* \(commit \w+\)"?"#)?.replace_all(&output, "\"VERSION\"");
    expect_file!["formats/bundle.txt"].assert_eq(&shape(&output));
    broker.stop().map(|_| ())
}

/// Replaces paths, numbers and units with fixed values, and collapses padding.
fn shape(output: &str) -> String {
    let rules =
        [(r#"([ :"])/[\w./-]+"#, "$1/data"), (r"\b\d+(\.\d+)?\b", "1"), (r"\b[KMGT]iB\b", "B"), (r"(\S) +", "$1 ")];
    rules
        .iter()
        .fold(output.to_owned(), |text, (pattern, all)| Regex::new(pattern).unwrap().replace_all(&text, *all).into())
}
