//! The tools with which Apache Kafka tests its own transactions and compaction.

use anyhow::{Result, ensure};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, kafka_jars, kafka_tool};

use super::process::{Java, LOG};
use super::{TIMEOUT, produce, start, wait_for};
use crate::compaction::read_committed;

mod full {
    use super::*;

    #[test]
    fn copier_and_broker_kills_leave_an_exact_copy() -> Result<()> {
        const PER_ROUND: usize = 20_000;
        let (mut cluster, dir) = (start(3)?, tempfile::tempdir()?);
        ["in", "out"].iter().try_for_each(|topic| cluster.create_topic(topic, 1, 3, &[]))?;
        let (log, bootstrap) = (dir.path().join(LOG), cluster.bootstrap());
        // A new copier waits up to a minute for stable offsets before it fences the old one, so the old one's
        // transaction must time out sooner.
        let line = format!(
            "--broker-list {bootstrap} --input-topic in --input-partition 0 --output-topic out --consumer-group copier \
         --transactional-id copier --transaction-size 50 --transaction-timeout 20000 --enable-random-aborts"
        );
        let java = Java::new(&kafka_jars()?, dir.path());
        let copier =
            || java.start("org.apache.kafka.tools.TransactionalMessageCopier", &Vec::from_iter(line.split(' ')));
        produce(&cluster, "in", (0..3 * PER_ROUND).map(|n| n.to_string()))?;
        for id in 1..=3 {
            let _copier = copier()?;
            let copied = read_committed(&cluster, "out", 0)?.len();
            wait_for(&mut cluster, "out", (copied + 500).min(3 * PER_ROUND), &log)?;
            cluster.kill9(id)?;
            wait_for(&mut cluster, "out", (copied + 5_000).min(3 * PER_ROUND), &log)?;
            cluster.start_node(id)?;
            cluster.wait_in_sync("out", TIMEOUT)?;
        }
        let _copier = copier()?;
        let copy = wait_for(&mut cluster, "out", 3 * PER_ROUND, &log)?;
        ensure!(copy.into_iter().map(|(_, value)| value).eq((0..3 * PER_ROUND).map(|n| Some(n.to_string()))));
        Ok(())
    }

    #[test]
    fn latest_values_survive_kafkas_compaction_tester() -> Result<()> {
        let plan = Plan::combined(Peer::from_env(), 1).set("log.cleaner.backoff.ms", "100").set("log.roll.ms", "200");
        let cluster = Cluster::start(&plan)?;
        let line =
            format!("--bootstrap-server {} --messages 200000 --percent-deletes 10 --sleep 3", cluster.bootstrap());
        let output = kafka_tool(&[], "org.apache.kafka.tools.LogCompactionTester", &Vec::from_iter(line.split(' ')))?;
        ensure!(output.contains("Data verification is completed") && !output.contains("(0.0% reduction)"), "{output}");
        Ok(())
    }
}
