//! The way back of `docs/migration.md`: MirrorMaker 2 copies records and group offsets to and from Apache Kafka.

use std::fs;

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Dir, Peer, connect_jars, kafka_jars, kafka_tool, repo_root};

use super::pipeline::{Input, KEYS, OUTPUT, Pipeline, start_cluster};
use super::process::Java;
use super::produce;

/// The guide's properties file with the addresses of these clusters.
fn properties(source: &Cluster, target: &Cluster) -> Result<String> {
    let page = fs::read_to_string(repo_root().join("docs/migration.md"))?;
    let block = page.split("```").find_map(|block| block.strip_prefix("properties")).context("no properties")?;
    Ok(block.replace("millrace-1:9092", &source.bootstrap()).replace("kafka-1:9092", &target.bootstrap()))
}

/// Reads `count` records as a member of the group `billing`, commits, and returns them sorted.
fn consume(cluster: &Cluster, count: usize) -> Result<Vec<usize>> {
    let line = format!(
        "--bootstrap-server {} --topic {OUTPUT} --group billing --from-beginning --isolation-level read_committed \
         --max-messages {count} --timeout-ms 60000",
        cluster.bootstrap()
    );
    let output = kafka_tool(&[], "org.apache.kafka.tools.consumer.ConsoleConsumer", &Vec::from_iter(line.split(' ')))?;
    let mut numbers = output.lines().map(str::parse).collect::<Result<Vec<usize>, _>>().context(output)?;
    numbers.sort_unstable();
    Ok(numbers)
}

enum Direction {
    FromKafka,
    ToKafka,
}

/// Millrace has `nodes` nodes, and Kafka one.
fn consumer_resumes_after_migration(direction: Direction, nodes: i32) -> Result<()> {
    let jars = connect_jars()?;
    kafka_jars()?;

    let millrace = start_cluster(nodes)?;
    let kafka = Cluster::start(&Plan::combined(Peer::Kafka, 1))?;
    let (mut source, target) = match direction {
        Direction::FromKafka => (kafka, millrace),
        Direction::ToKafka => (millrace, kafka),
    };

    let dir = Dir::temp()?;
    let input = Input::topic(&mut source, OUTPUT, &[("retention.ms", "123456789")])?;
    fs::write(dir.path().join("mm2.properties"), properties(&source, &target)?)?;
    let java = Java::new(&jars, dir.path());
    let mut pipeline = Pipeline::new(target, dir, input, |n| vec![((n % KEYS).to_string(), n.to_string())]);
    let start = |_| java.start("org.apache.kafka.connect.mirror.MirrorMaker", &["mm2.properties"]);
    let mut mirror = pipeline.run_with_kills(start)?;

    // The cut-over: the producer has stopped, the consumer finishes at the source, and MirrorMaker syncs its offsets.
    let copied = pipeline.fed;
    ensure!(consume(&source, copied)?.into_iter().eq(0..copied));
    pipeline.wait_until_consumed("billing", OUTPUT, &mut mirror)?;
    drop((mirror, source));

    let added = copied..copied + 100;
    produce(&pipeline.cluster, OUTPUT, added.clone().map(|n| n.to_string()))?;
    let resumed = consume(&pipeline.cluster, added.len())?;
    ensure!(resumed.iter().copied().eq(added.clone()), "the consumer read {resumed:?} instead of {added:?}");

    let line = format!("--bootstrap-server {} --describe --topic {OUTPUT}", pipeline.cluster.bootstrap());
    let topic = kafka_tool(&[], "org.apache.kafka.tools.TopicCommand", &Vec::from_iter(line.split(' ')))?;
    let factor = format!("ReplicationFactor: {}", pipeline.cluster.brokers().len());
    ensure!(topic.contains("retention.ms=123456789") && topic.contains(&factor), "{topic}");
    Ok(())
}

mod full {
    use super::*;

    #[test]
    fn records_and_offsets_migrate_to_one_node() -> Result<()> {
        consumer_resumes_after_migration(Direction::FromKafka, 1)
    }

    #[test]
    fn records_and_offsets_migrate_to_three_nodes() -> Result<()> {
        consumer_resumes_after_migration(Direction::FromKafka, 3)
    }

    #[test]
    fn records_and_offsets_return_to_kafka() -> Result<()> {
        consumer_resumes_after_migration(Direction::ToKafka, 1)
    }
}
