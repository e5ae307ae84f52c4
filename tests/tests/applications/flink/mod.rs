//! Flink's exactly-once Kafka sink, restored from checkpoints.

use anyhow::{Context, Result, ensure};
use millrace_tests::harness::flink_jars;

use super::TIMEOUT;
use super::pipeline::{Pipeline, counted};
use super::process::Java;

/// To abort the transactions of a killed job, the `naming` strategy `INCREMENTING` probes with InitProducerId, and
/// `POOLING` uses ListTransactions and DescribeProducers.
fn sink_is_exactly_once(nodes: i32, naming: &str) -> Result<()> {
    let jars = flink_jars()?;
    let mut pipeline = Pipeline::between_topics(nodes, counted)?;
    let (java, bootstrap) = (Java::new(&jars, pipeline.dir()), pipeline.cluster.bootstrap());
    java.compile("flink/Count.java")?;
    let start = |mode| java.start("Count", &[&bootstrap, naming, mode]);
    drop(pipeline.run_with_kills(|_| start("run"))?);

    // The job dies between a checkpoint and its commit. The next one must commit that transaction by producer id and
    // epoch, on a coordinator that has restarted, because it does not write those records again.
    pipeline.feed(500)?;
    let mut job = start("halt")?;
    let halted = pipeline.cluster.wait("the halt", TIMEOUT, |_| Ok(job.has_exited()?.then_some(())));
    halted.with_context(|| pipeline.log_tail())?;
    ensure!(pipeline.has_open_transaction()?, "no transaction to resume\n{}", pipeline.log_tail());
    for id in pipeline.cluster.brokers() {
        pipeline.cluster.kill9(id)?;
        pipeline.cluster.start_node(id)?;
    }
    pipeline.catch_up(&mut start("run")?)
}

mod full {
    use super::*;

    #[test]
    fn restores_are_exact_on_one_node() -> Result<()> {
        sink_is_exactly_once(1, "INCREMENTING")
    }

    #[test]
    fn restores_are_exact_on_three_nodes() -> Result<()> {
        sink_is_exactly_once(3, "INCREMENTING")
    }

    #[test]
    fn restores_with_pooled_ids_are_exact_on_three_nodes() -> Result<()> {
        sink_is_exactly_once(3, "POOLING")
    }
}
