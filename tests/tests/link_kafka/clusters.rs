//! A Kafka cluster of some release, and the Millrace cluster that copies it.

use std::ops::Range;

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, ZooKeeper, kafka_jars, release_jars};

use super::TIMEOUT;
use super::link::Link;
use super::reader::{Isolation, Record, read};

const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Release {
    /// The release that all other tests compare with.
    Reference,
    V4_3,
    V3_9,
    /// Has `inter.broker.protocol.version=2.8`, without which 3.x stores only message format 2.
    V3_9ZooKeeper,
    /// Has ZooKeeper, and no topic ids in Fetch.
    V2_8,
}

impl Release {
    /// Downloads the release, and starts ZooKeeper if it needs one.
    pub fn plan(self, nodes: i32) -> Result<(Plan, Option<ZooKeeper>)> {
        let jars = match self {
            Release::Reference => kafka_jars()?,
            Release::V4_3 => release_jars("4.3.1")?,
            Release::V3_9 | Release::V3_9ZooKeeper => release_jars("3.9.1")?,
            Release::V2_8 => release_jars("2.8.2")?,
        };
        let needs_zookeeper = matches!(self, Release::V3_9ZooKeeper | Release::V2_8);
        let zookeeper = needs_zookeeper.then(|| ZooKeeper::start(&jars)).transpose()?;

        let plan = match &zookeeper {
            None => Plan::combined(Peer::Kafka, nodes),
            Some(zookeeper) => Plan::split(Peer::Kafka, nodes, 0)
                .set("zookeeper.connect", &zookeeper.address)
                .set("inter.broker.protocol.version", "2.8"),
        };
        let plan = plan
            .binary(&jars)
            .env("JDK_JAVA_OPTIONS", "-XX:TieredStopAtLevel=1")
            .set("offsets.topic.num.partitions", "3")
            .set("transaction.state.log.num.partitions", "3")
            .set("log.cleaner.backoff.ms", "100");
        Ok((plan, zookeeper))
    }
}

pub struct Clusters {
    pub kafka: Cluster,
    pub millrace: Cluster,
    _zookeeper: Option<ZooKeeper>,
}

impl Clusters {
    /// Starts `nodes` nodes on each side.
    pub fn start(release: Release, nodes: i32) -> Result<Clusters> {
        let (plan, zookeeper) = release.plan(nodes)?;
        let kafka = Cluster::start(&plan)?;
        let millrace = Cluster::start(&Plan::combined(Peer::Millrace, nodes))?;
        Ok(Clusters { kafka, millrace, _zookeeper: zookeeper })
    }

    pub fn of(kafka: Cluster, millrace: Cluster) -> Clusters {
        Clusters { kafka, millrace, _zookeeper: None }
    }

    /// Creates a link that looks for new topics every second.
    pub fn link(&self, flags: &[&str]) -> Result<Link> {
        let flags = [flags, &["-c", "refresh.topics.interval.seconds=1"]].concat();
        Link::create(&self.millrace, &self.kafka.bootstrap(), &flags)
    }

    /// Waits until the copy has Kafka's start and end offsets, and compares the records at both isolation levels.
    /// Returns the committed ones.
    pub fn wait_for_copy(&mut self, topic: &str) -> Result<Vec<Record>> {
        let mut source = None;
        let mut copy = None;
        let waited = self.millrace.wait(&format!("the copy of {topic}"), TIMEOUT, |millrace| {
            source = offsets(&self.kafka, topic).ok();
            copy = offsets(millrace, topic).ok();
            Ok((source.is_some() && source == copy).then_some(()))
        });
        waited.with_context(|| format!("Kafka has {source:?}, and Millrace {copy:?}"))?;

        self.compare(topic, Isolation::Uncommitted)?;
        self.compare(topic, Isolation::Committed)
    }

    fn compare(&self, topic: &str, isolation: Isolation) -> Result<Vec<Record>> {
        let source = read(&self.kafka, topic, isolation)?;
        let copy = read(&self.millrace, topic, isolation)?;

        let difference = source.iter().zip(&copy).find(|(source, copy)| source != copy);
        let counts = format!("{} records in Kafka and {} in Millrace", source.len(), copy.len());
        ensure!(source == copy, "{topic}, {isolation:?}: {counts}; the first difference: {difference:?}");
        Ok(copy)
    }

    /// Fails if Millrace logged an error or a panic.
    pub fn finish(self) -> Result<()> {
        let errors = self.millrace.logged_errors();
        ensure!(errors.is_empty(), "{errors:#?}");
        Ok(())
    }
}

/// Each partition's start offset and high watermark.
pub fn offsets(cluster: &Cluster, topic: &str) -> Result<Vec<Range<i64>>> {
    let mut ranges = Vec::new();
    for partition in cluster.leaders(topic)? {
        ensure!(partition.leader >= 0, "{topic}-{} has no leader", partition.index);
        let mut leader = cluster.connect(partition.leader)?;
        let start = leader.list_offset(topic, partition.index, EARLIEST)?;
        let end = leader.list_offset(topic, partition.index, LATEST)?;
        ensure!(start.0 == 0 && end.0 == 0, "ListOffsets returned {start:?} and {end:?}");
        ranges.push(start.1..end.1);
    }

    ensure!(!ranges.is_empty(), "no topic {topic}");
    Ok(ranges)
}

/// Replaces `to`.
pub fn copy_dir(from: &std::path::Path, to: &std::path::Path) -> Result<()> {
    let _ = std::fs::remove_dir_all(to);
    anyhow::ensure!(millrace_tests::harness::require::command("cp").arg("-a").args([from, to]).status()?.success());
    Ok(())
}
