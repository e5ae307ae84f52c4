//! `millrace topic copy` copies every record once and unchanged, even if it is interrupted.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Stdio;
use std::time::Duration;

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::proc::wait_for;
use millrace_tests::harness::{Broker, Peer, Spec};
use millrace_tests::raw::Conn;
use serde_json::{Value, json};

use crate::command::records::{command, shell};

const TIMEOUT: Duration = Duration::from_secs(60);
const KEYS: u32 = 50;
const COUNT: u32 = 60_000;

#[test]
fn a_killed_copy_resumes_and_copies_each_record_once() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let (home, address) = (tempfile::tempdir()?, broker.addr());
    let run = |line: &str| shell(home.path(), &address, line);
    run("millrace topic create t --partitions 3 --config cleanup.policy=delete --config retention.ms=-1");
    let lines: String = (0..COUNT).map(|at| format!("{}:{at} {}\n", at % KEYS, "x".repeat(200))).collect();
    std::fs::write(home.path().join("lines"), lines)?;
    run("millrace produce t lines -K :");
    let copying = "exec millrace topic copy t u --partitions 5 -z gzip";
    let planned = run(&format!("{copying} --dry-run"));
    assert!(
        planned.starts_with("60000 record(s) of t would be copied to u, which would have 5 partition(s)\n"),
        "{planned}"
    );
    assert_eq!(run("test -e t-u.offsets || millrace topic list -o name"), "t\n");
    // A consumer is too slow here: the copy could finish while it reads.
    let mut conn = Conn::open(broker.port())?;
    let mut copied =
        || (0..5).map(|partition| Ok(conn.list_offset("u", partition, -1)?.1.max(0))).sum::<anyhow::Result<i64>>();
    let mut interrupted = 0;
    for _ in 0..3 {
        let before = copied()?;
        let mut child = command(home.path(), &address, copying).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        wait_for("some records to be copied", TIMEOUT, || {
            let done = child.try_wait()?.is_some();
            Ok((done || copied()? > before).then_some(()))
        })?;
        interrupted += usize::from(child.try_wait()?.is_none());
        child.kill()?;
        child.wait()?;
    }
    assert!(interrupted > 0, "the copy was never interrupted");
    // The broker may still be appending the last batch.
    wait_for("a dry run that reports the remaining records", TIMEOUT, || {
        let there = ends(&run("millrace consume u -o json"));
        let rest: Value = serde_json::from_str(&run(&format!("{copying} --dry-run -o json")))?;
        Ok((rest["records"] == json!(COUNT as usize - there) && rest["partitions"] == 5).then_some(()))
    })?;
    run(copying);
    let copy = run("millrace consume u -o json");
    let mut of_key: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    let mut placements: BTreeSet<(String, i64)> = BTreeSet::new();
    for line in copy.lines() {
        let record: Value = serde_json::from_str(line)?;
        let key = record["key"].as_str().unwrap().to_owned();
        let number = record["value"].as_str().unwrap().split(' ').next().unwrap().parse()?;
        placements.insert((key.clone(), record["partition"].as_i64().unwrap()));
        of_key.entry(key).or_default().push(number);
    }
    assert_eq!(placements.len(), KEYS as usize, "a key has one partition");
    for (key, numbers) in of_key {
        let first: u32 = key.parse()?;
        let expected: Vec<u32> = (first..COUNT).step_by(KEYS as usize).collect();
        assert!(numbers == expected, "key {key}: {} of {}, or in another order", numbers.len(), expected.len());
    }
    assert!(run("millrace topic describe u").contains("retention.ms"));
    let (done, refused) =
        (run(copying), command(home.path(), &address, "millrace topic copy t u --offset-map new").output()?);
    assert!(done.starts_with("0 record(s)"), "{done}");
    assert!(String::from_utf8(refused.stderr)?.contains("already exists"));
    let refusal = |line: &str| {
        let done = command(home.path(), &address, line).output()?;
        anyhow::ensure!(!done.status.success(), "{line} is not refused");
        anyhow::Ok(String::from_utf8(done.stderr)?)
    };
    let others = refusal("millrace topic copy t u --partitions 7")?;
    assert!(others.contains("already has 5 partition(s)"), "{others}");
    // The offset map belongs to this target topic, not to a later one with the same name.
    run("millrace topic delete u --yes");
    let gone = refusal(copying)?;
    run("millrace topic create u --partitions 5");
    let another = refusal(copying)?;
    assert!(
        [&gone, &another].iter().all(|why| why.contains("t-u.offsets belongs to an earlier topic")),
        "{gone}{another}"
    );
    broker.stop().map(|_| ())
}

#[test]
fn timestamps_are_preserved_despite_the_topics_timestamp_settings() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?.set("log.message.timestamp.type", "LogAppendTime"))?;
    let (home, address) = (tempfile::tempdir()?, broker.addr());
    let run = |line: &str| shell(home.path(), &address, line);
    run("millrace topic create t --partitions 1 --config message.timestamp.before.max.ms=1");
    // The second round continues a completed copy.
    for _ in 0..2 {
        run("seq 3 | millrace produce t");
        run("millrace topic copy t u");
        assert_eq!(run("millrace consume u --timestamps"), run("millrace consume t --timestamps"));
        let settings = |topic: &str| run(&format!("millrace config list topic {topic} --all"));
        wait_for("the settings of the topic", TIMEOUT, || Ok((settings("u") == settings("t")).then_some(())))?;
    }
    broker.stop().map(|_| ())
}

fn ends(records: &str) -> usize {
    records.lines().count()
}

#[test]
fn a_resumed_copy_does_not_repeat_uncommitted_records() -> anyhow::Result<()> {
    // The paused follower stays in the ISR, so the high watermark stops.
    let plan = Plan::split(Peer::Millrace, 2, 1)
        .set("replica.lag.time.max.ms", "600000")
        .set("broker.session.timeout.ms", "600000")
        .set("broker.heartbeat.interval.ms", "500");
    let mut cluster = Cluster::start(&plan)?;
    let (home, address) = (tempfile::tempdir()?, cluster.addr(1).to_string());
    let run = |line: &str| shell(home.path(), &address, line);
    run("millrace topic create t --partitions 1 --replication-factor 1; millrace topic copy t u");
    for replicas in ["t 0 --replicas 1", "u 0 --replicas 1", "u 0 --replicas 1,2"] {
        run(&format!("millrace reassign start {replicas}"));
    }
    run("millrace topic alter u --config min.insync.replicas=2; seq 3 | millrace produce t");
    cluster.pause(2)?;
    let mut killed = command(home.path(), &address, "exec millrace topic copy t u").spawn()?;
    cluster.wait("the append", TIMEOUT, |cluster| Ok((cluster.connect(1)?.log_bytes("u")? > 0).then_some(())))?;
    killed.kill()?;
    killed.wait()?;
    let refused = run("! millrace topic copy t u 2>&1");
    cluster.resume(2)?;
    cluster.wait("the commit", TIMEOUT, |cluster| {
        Ok((cluster.connect(1)?.list_offset("u", 0, -1)?.1 > 0).then_some(()))
    })?;
    assert_eq!(run("millrace topic copy t u >&2; millrace consume u"), "1\n2\n3\n");
    assert!(refused.contains("partition u-0 is unavailable or has uncommitted records"), "{refused}");
    Ok(())
}

#[test]
fn records_produced_to_a_complete_copy_do_not_count_as_copied() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let run = |line: &str| shell(broker.spec.dir.path(), &broker.addr(), line);
    run("millrace topic create t --partitions 1; echo old | millrace produce t; millrace topic copy t u");
    run("echo other | millrace produce u; echo new | millrace produce t");
    let planned = run("millrace topic copy t u --dry-run");
    assert_eq!(run("millrace topic copy t u >&2; millrace consume u"), "old\nother\nnew\n");
    assert!(planned.starts_with("1 record(s)"), "{planned}");
    Ok(())
}
