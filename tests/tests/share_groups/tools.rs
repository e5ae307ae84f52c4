//! Kafka's tools, `millrace` and the metrics on a share group.

use anyhow::{Result, ensure};
use millrace_tests::cluster::share_consumer::ACCEPT;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{self, Peer, free_port, kafka_tool};

use super::{STATE, configure, consumer, produce, range, start};

/// Its output with single spaces, whatever its exit code.
pub fn millrace(cluster: &Cluster, line: &str) -> Result<String> {
    let mut command = std::process::Command::new(harness::program("millrace"));
    let output = command.env("MILLRACE_BOOTSTRAP_SERVER", cluster.bootstrap()).args(line.split(' ')).output()?;
    Ok(words(&String::from_utf8_lossy(&[output.stdout, output.stderr].concat())))
}

fn words(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[track_caller]
fn expect(printed: Result<String>, part: &str) {
    let printed = printed.unwrap();
    assert!(printed.contains(part), "no `{part}` in: {printed}");
}

#[test]
fn kafkas_tools_consume_describe_reset_and_delete_with_default_settings() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 1))?;
    cluster.create_topic("t", 1, 1, &[])?;
    configure(&cluster, &[("share.auto.offset.reset", "earliest")])?;
    produce(&mut cluster, 0, 0..3)?;
    ensure!(cluster.connect(1)?.partitions_with_leader(STATE)? == 0, "{STATE} precedes its first use");
    let run = |class: &str, line: &str| {
        let line = format!("--bootstrap-server {} {line}", cluster.bootstrap());
        kafka_tool(&[], &format!("org.apache.kafka.tools.consumer.{class}"), &Vec::from_iter(line.split(' ')))
            .map(|text| words(&text))
    };
    let groups = |line: &str| run("group.ShareGroupCommand", line);
    expect(run("ConsoleShareConsumer", "--group g --topic t --max-messages 3"), "v0 v1 v2");
    expect(groups("--list --state"), "g Empty");
    expect(groups("--describe --group g"), "g t 0 3 0");
    expect(groups("--reset-offsets --group g --topic t --to-earliest --execute"), "g t 0 0");
    expect(run("ConsoleShareConsumer", "--group g --topic t --max-messages 1"), "v0");
    expect(groups("--delete-offsets --group g --topic t"), "t Successful");
    expect(groups("--delete --group g"), "successful");
    ensure!(!millrace(&cluster, "group list")?.contains("share"));
    Ok(())
}

#[test]
fn millrace_and_the_metrics_leave_finished_records_out_of_the_lag() -> Result<()> {
    let port = free_port()?;
    let listener = format!("127.0.0.1:{port}");
    let mut cluster = start(1, 1, &[("http.listeners", &listener)])?;
    produce(&mut cluster, 0, 0..10)?;
    let mut member = consumer(&cluster, "a")?;
    member.fetch(&[], ACCEPT)?;
    member.acknowledge(&[range(0, 1, 1), range(5, 7, 1)], ACCEPT)?;
    expect(harness::metrics(port), "millrace_group_lag{group=\"g\",topic=\"t\"} 5");
    expect(millrace(&cluster, "group list"), "g share share Stable");
    expect(millrace(&cluster, "group describe g"), "t 0 2 10 5");
    expect(millrace(&cluster, "group delete g --yes"), "1 active member");
    member.leave()?;
    expect(millrace(&cluster, "doctor"), "share group g has 5 unfinished record(s) and no members");
    // The start offset stays, and the records after it are delivered again.
    expect(millrace(&cluster, "group reset-offsets g --to-offset 2 --yes"), "t 0 2 2");
    let mut member = consumer(&cluster, "b")?;
    assert_eq!(member.fetch(&[], ACCEPT)?, [range(2, 9, 1)]);
    member.leave()?;
    expect(millrace(&cluster, "group delete g --yes"), "offsets of 1 partition(s)");
    ensure!(!harness::metrics(port)?.contains("group=\"g\""));
    Ok(())
}
