//! `millrace produce` and `consume` interoperate with other clients. `PEER=kafka` validates the tests.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::proc::{signal, wait_for};
use millrace_tests::harness::{Broker, Peer, Spec, program, require};
use rustix::process::Signal;
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a line in a shell that has `millrace` and the cluster's address. Returns its stdout.
pub fn shell(home: &Path, address: &str, line: &str) -> String {
    let done = command(home, address, line).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    assert!(done.status.success(), "{line}\n{}{}", text(&done.stdout), text(&done.stderr));
    text(&done.stdout)
}

pub fn command(home: &Path, address: &str, line: &str) -> Command {
    if line.contains("kcat") {
        require::program("kcat");
    }
    let folder = program("millrace").parent().unwrap().canonicalize().unwrap();
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").unwrap());
    let mut command = Command::new("bash");
    command.args(["-eo", "pipefail", "-c", line]).current_dir(home).stdin(Stdio::null());
    command.env("PATH", path).env("HOME", home).env("MILLRACE_BOOTSTRAP_SERVER", address).env("B", address);
    // Cargo's library path would make kcat load the tests' librdkafka instead of its own.
    command.env_remove("LD_LIBRARY_PATH");
    command
}

#[test]
fn commands_that_would_lose_data_by_mistake_are_refused() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::Millrace)?)?;
    let run = |line: &str| shell(broker.spec.dir.path(), &broker.addr(), line);
    run("millrace topic create t; seq 20 | millrace produce t; millrace consume t --group g --count 4");
    let refused = run("! millrace topic trim t --before 1798183596032 --yes 2>&1");
    assert!(refused.contains("the highest end offset is 20") && refused.contains("@1798183596032"), "{refused}");
    let refused = run("! millrace topic alter __consumer_offsets -p 60 --yes 2>&1");
    assert!(refused.contains("would hide the stored state"), "{refused}");
    assert_eq!(run("millrace consume t --group g").lines().count(), 16);
    broker.stop().map(drop)
}

#[test]
fn a_rejected_record_is_reported_with_its_cause() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::Millrace)?)?;
    let run = |line: &str| shell(broker.spec.dir.path(), &broker.addr(), line);
    run("millrace topic create t --config cleanup.policy=compact");
    let refused = run("! echo keyless | millrace produce t 2>&1");
    assert!(refused.contains("a compacted topic does not accept a record without key"), "{refused}");
    broker.stop().map(drop)
}

#[test]
fn records_round_trip_with_kcat_in_every_codec() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let home = tempfile::tempdir()?;
    let run = |line: &str| shell(home.path(), &broker.addr(), line);
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        run(&format!("millrace topic create {codec} --partitions 3"));
        let written = run(&format!(
            "printf 'ann:a coffee\\nbob:\\n' | millrace produce {codec} -K : -Z -H at=bar -H at=2 -z {codec}"
        ));
        assert!(written.starts_with(&format!("2 record(s) written to {codec}\n")), "{written}");
        let read = run(&format!("kcat -b $B -C -e -q -t {codec} -f '%k|%S|%s|%h\\n' | sort"));
        assert_eq!(read, "ann|8|a coffee|at=bar,at=2\nbob|-1||at=bar,at=2\n", "{codec}");
        // Keys are partitioned with murmur2, as in Java clients.
        run(&format!(
            "printf 'ann:more\\nbob:more\\n' | kcat -b $B -P -t {codec} -K : -z {codec} -X partitioner=murmur2_random"
        ));
        let all = run(&format!("millrace consume {codec} -o json"));
        let all: Vec<Value> = all.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let of = |key: &str| all.iter().filter(|record| record["key"] == key).collect::<Vec<_>>();
        assert_eq!((of("ann").len(), of("bob").len()), (2, 2), "{codec}: {all:?}");
        for key in ["ann", "bob"] {
            assert_eq!(of(key)[0]["partition"], of(key)[1]["partition"], "{codec}: {all:?}");
        }
        assert_eq!(of("bob")[0]["value"], Value::Null);
        assert_eq!(of("ann")[0]["headers"], json!([{"name": "at", "value": "bar"}, {"name": "at", "value": "2"}]));
    }
    broker.stop().map(|_| ())
}

#[test]
fn ranges_are_selected_by_offset_time_and_count() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let home = tempfile::tempdir()?;
    let run = |line: &str| shell(home.path(), &broker.addr(), line);
    run("millrace topic create t");
    let stamped = |at: i64| format!(r#"{{"value":"{at}","timestamp":{}}}"#, 1_700_000_000_000 + at * 1000);
    let lines: Vec<String> = (0..10).map(stamped).collect();
    std::fs::write(home.path().join("lines"), lines.join("\n"))?;
    run("millrace produce t lines -f json");
    let cases = [
        ("", "0 1 2 3 4 5 6 7 8 9"),
        ("--last 3", "7 8 9"),
        ("--from 4 --to 6", "4 5"),
        ("--from 4 --count 3", "4 5 6"),
        ("--from @1700000008000", "8 9"),
        ("--from 2023-11-14T22:13:27Z", "7 8 9"),
        ("--to 2023-11-14T22:13:22Z", "0 1"),
        ("--from end", ""),
        ("--from 50", ""),
        ("--partitions 0 --last 1 --offsets --timestamps", "2023-11-14T22:13:29Z t-0@9 9"),
    ];
    for (args, expected) in cases {
        let read = run(&format!("millrace consume t {args}"));
        assert_eq!(read.split_whitespace().collect::<Vec<_>>().join(" "), expected, "{args}");
    }
    // A closed pipe ends the command, even with `--follow`.
    assert_eq!(run("millrace consume t --follow | head -1"), "0\n");
    run("millrace topic trim t --before 4 --yes");
    assert_eq!(run("millrace consume t --count 1"), "4\n");
    assert!(
        run("millrace topic trim t --before 2023-11-14T22:13:27Z --dry-run").starts_with("3 record(s) of t would be")
    );
    run("millrace topic trim t --before end --yes");
    assert_eq!(run("millrace consume t"), "");
    broker.stop().map(|_| ())
}

#[test]
fn an_interrupted_produce_reports_the_records_written() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let home = tempfile::tempdir()?;
    let run = |line: &str| shell(home.path(), &broker.addr(), line);
    run("millrace topic create t");
    let broken =
        r#"printf '{"value":"1"}\n{"value":"2"}\n{"vlaue":"3"}\n{"value":"4"}\n' | millrace produce t -f json"#;
    let done = command(home.path(), &broker.addr(), broken).output()?;
    let (out, err) = (String::from_utf8(done.stdout)?, String::from_utf8(done.stderr)?);
    assert_eq!(done.status.code(), Some(5), "{out}{err}");
    assert!(
        out.starts_with("2 record(s) written") && err.contains("standard input: line 3: unknown field"),
        "{out}{err}"
    );
    // Each line is produced as it arrives, and Ctrl-C stops between lines.
    let mut writing = command(home.path(), &broker.addr(), "exec millrace produce t");
    let mut writing = writing.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let mut keys = writing.stdin.take().unwrap();
    keys.write_all(b"3\n")?;
    wait_for("the third line", TIMEOUT, || Ok((run("millrace consume t") == "1\n2\n3\n").then_some(())))?;
    signal(writing.id(), Signal::INT)?;
    let done = writing.wait_with_output()?;
    let err = String::from_utf8(done.stderr)?;
    assert!(done.status.code() == Some(130) && err.contains("1 record(s) were written before"), "{err}");
    broker.stop().map(|_| ())
}

#[test]
fn aborted_records_are_hidden_by_default() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let home = tempfile::tempdir()?;
    let run = |line: &str| shell(home.path(), &broker.addr(), line);
    run("millrace topic create t");
    let write = |value: &str, commit: bool| -> anyhow::Result<()> {
        use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
        let producer: BaseProducer = rdkafka::ClientConfig::new()
            .set("bootstrap.servers", broker.addr())
            .set("transactional.id", value)
            .create()?;
        producer.init_transactions(TIMEOUT)?;
        producer.begin_transaction()?;
        producer.send(BaseRecord::<(), _>::to("t").payload(value)).map_err(|(error, _)| error)?;
        producer.flush(TIMEOUT)?;
        if commit {
            producer.commit_transaction(TIMEOUT)?
        } else {
            producer.abort_transaction(TIMEOUT)?
        }
        Ok(())
    };
    for (value, commit) in [("one", true), ("two", false), ("three", true), ("four", false)] {
        write(value, commit)?;
    }
    assert_eq!(run("millrace consume t"), "one\nthree\n");
    assert_eq!(run("millrace consume t --uncommitted"), "one\ntwo\nthree\nfour\n");
    broker.stop().map(|_| ())
}

/// The leader is killed during production. Each record must appear once, in order.
#[test]
fn a_leader_kill_loses_and_duplicates_nothing() -> anyhow::Result<()> {
    const COUNT: u32 = 30_000;
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 3))?;
    cluster.create_topic("t", 1, 3, &[("min.insync.replicas", "2")])?;
    let home = tempfile::tempdir()?;
    // A slow pipe produces many batches. The last one follows the kill, when stdin closes.
    let (last, batch) = (COUNT - 1000, "seq $((at + 1)) $((at + 1000)); sleep 0.05");
    let line = format!("for at in $(seq 0 1000 {last}); do ((at < {last})) || cat; {batch}; done | millrace produce t");
    let writing = command(home.path(), &cluster.bootstrap(), &line)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let bootstrap = cluster.bootstrap();
    cluster.wait("the first records", TIMEOUT, |_| {
        Ok((!shell(home.path(), &bootstrap, "millrace consume t -n 1").is_empty()).then_some(()))
    })?;
    let leader = cluster.leader("t", 0)?;
    cluster.kill9(leader)?;
    let done = writing.wait_with_output()?;
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let read = shell(home.path(), &bootstrap, "millrace consume t");
    let expected: String = (1..=COUNT).map(|at| format!("{at}\n")).collect();
    assert!(read == expected, "{} of {COUNT} lines, or in another order", read.lines().count());
    Ok(())
}
