//! Kafka Streams with `exactly_once_v2`.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Result, ensure};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Dir, Peer, kafka_jars, kafka_tool, program};

use super::pipeline::{Input, OUTPUT, PARTITIONS, Pipeline, Record};
use super::process::{Java, LOG};
use super::{produce, start, wait_for};

/// The `application.id` of `JoinAndWindow.java`.
const GROUP: &str = "join-and-window";

/// Each round kills the application, which restores its state from the changelog, and then a broker.
fn streams_counts_each_word_once(nodes: i32, rounds: i32) -> Result<()> {
    const LINES: usize = 3_000;
    let (mut cluster, dir) = (start(nodes)?, tempfile::tempdir()?);
    ["lines", "counts"].iter().try_for_each(|topic| cluster.create_topic(topic, 1, nodes as i16, &[]))?;
    let java = Java::new(&kafka_jars()?, dir.path());
    java.compile("streams/WordCount.java")?;
    let (log, mut words) = (dir.path().join(LOG), 0);
    for round in 0..rounds {
        let state = dir.path().join(round.to_string()).display().to_string();
        let _application = java.start("WordCount", &[&cluster.bootstrap(), &state])?;
        let lines = || (0..LINES).map(|n| format!("a b{} c{}", n % 7, n % 100));
        produce(&cluster, "lines", lines())?;
        wait_for(&mut cluster, "counts", words + 1, &log)?;
        produce(&cluster, "lines", lines())?;
        cluster.kill9(round % nodes + 1)?;
        cluster.start_node(round % nodes + 1)?;
        words += 6 * LINES;
        let counts =
            wait_for(&mut cluster, "counts", if round + 1 < rounds { words - 3 * LINES } else { words }, &log)?;
        let mut seen = BTreeMap::new();
        for (word, count) in &counts {
            let expected = seen.entry(word).and_modify(|count| *count += 1).or_insert(1);
            ensure!(*count == Some(expected.to_string()), "{word} has count {count:?} instead of {expected}");
        }
        ensure!(counts.len() <= words, "{} updates for {words} words", counts.len());
    }
    Ok(())
}

#[test]
fn streams_is_exactly_once_on_three_nodes() -> Result<()> {
    streams_counts_each_word_once(3, 2)
}

/// The output of `JoinAndWindow.java` for input `n`.
pub fn joined_and_counted(n: usize) -> Vec<Record> {
    let Some(earlier) = n.checked_sub(1_000) else { return Vec::new() };
    let pair = (format!("pair {earlier}"), format!("{earlier}+{n}"));
    let count = (format!("digit {} in window {}", n % 10, n / 1_000), (n % 1_000 / 10 + 1).to_string());
    vec![pair, count]
}

/// Each start has an empty state directory, so it restores the join and window stores from their changelogs.
fn joins_and_windows_are_exact(nodes: i32, protocol: &str) -> Result<()> {
    let jars = kafka_jars()?;
    let mut pipeline = Pipeline::between_topics(nodes, joined_and_counted)?;
    let (java, bootstrap) = (Java::new(&jars, pipeline.dir()), pipeline.cluster.bootstrap());
    java.compile("streams/JoinAndWindow.java")?;
    pipeline.feed(2_000)?;
    pipeline.run_with_kills(|round| java.start("JoinAndWindow", &[&bootstrap, &format!("state-{round}"), protocol]))?;
    Ok(())
}

/// Two instances share the tasks and keep standbys. One is killed together with the coordinator.
#[test]
fn a_streams_group_moves_tasks_across_a_coordinator_crash() -> Result<()> {
    let jars = kafka_jars()?;
    let timing = [
        ("min.heartbeat.interval", "200"),
        ("heartbeat.interval", "200"),
        ("min.session.timeout", "10000"),
        ("session.timeout", "10000"),
    ];
    let plan = Plan::combined(Peer::from_env(), 3).set("group.streams.num.standby.replicas", "1");
    let mut cluster =
        Cluster::start(&timing.iter().fold(plan, |plan, (key, ms)| plan.set(&format!("group.streams.{key}.ms"), ms)))?;
    let input = Input::topic(&mut cluster, "input", &[])?;
    cluster.create_topic(OUTPUT, PARTITIONS, -1, &[])?;
    let mut pipeline = Pipeline::new(cluster, Dir::temp()?, input, joined_and_counted);
    let (java, bootstrap) = (Java::new(&jars, pipeline.dir()), pipeline.cluster.bootstrap());
    java.compile("streams/JoinAndWindow.java")?;
    let start = |state| java.start("JoinAndWindow", &[&bootstrap, state, "streams"]);
    let (mut first, second) = (start("first")?, start("second")?);
    let describe = format!("--bootstrap-server {bootstrap} --group {GROUP} --describe --members");
    pipeline.feed(2_000)?;
    pipeline.catch_up(&mut first)?;
    pipeline.wait("standbys on both instances", &mut first, |_| {
        let members = kafka_tool(
            &[],
            "org.apache.kafka.tools.streams.StreamsGroupCommand",
            &Vec::from_iter(describe.split(' ')),
        )?;
        Ok((members.lines().filter(|line| line.contains("ACTIVE") && line.contains("STANDBY")).count() == 2)
            .then_some(()))
    })?;
    let mut millrace = Command::new(program("millrace"));
    let output = millrace.env("MILLRACE_BOOTSTRAP_SERVER", &bootstrap).args(["group", "describe", GROUP]).output()?;
    let described = String::from_utf8_lossy(&output.stdout);
    ensure!(
        described.contains("sticky") && described.lines().any(|l| l.contains("input") && l.contains("StreamThread")),
        "{output:?}"
    );
    let coordinator = pipeline.cluster.on_any_broker(|conn| conn.coordinator(GROUP))?;
    drop(second);
    pipeline.cluster.kill9(coordinator)?;
    pipeline.catch_up(&mut first)
}

mod full {
    use super::*;

    #[test]
    fn streams_restarts_are_exactly_once_on_one_node() -> Result<()> {
        streams_counts_each_word_once(1, 3)
    }

    #[test]
    fn joins_and_windows_are_exact_on_one_node() -> Result<()> {
        joins_and_windows_are_exact(1, "classic")
    }

    #[test]
    fn joins_and_windows_are_exact_on_three_nodes() -> Result<()> {
        joins_and_windows_are_exact(3, "classic")
    }

    #[test]
    fn joins_and_windows_are_exact_in_a_streams_group_with_default_settings() -> Result<()> {
        joins_and_windows_are_exact(1, "streams")
    }
}
