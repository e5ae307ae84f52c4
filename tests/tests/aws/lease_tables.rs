//! The lease tables with boto3. The assertions are in `python/test_lease_tables*.py`.

use anyhow::Result;
use millrace_tests::cluster::Plan;
use millrace_tests::harness::{program, require};

use super::fixture::Aws;

#[test]
fn operations_behave_as_in_dynamodb() -> Result<()> {
    require::program("kcat");
    Aws::start(1, |plan, _| Ok(plan))?.python("test_lease_tables", "test_")
}

#[test]
fn applications_appear_as_groups() -> Result<()> {
    Aws::start(3, |plan, _| Ok(plan))?.python("test_lease_tables_groups", "test_")
}

#[test]
fn writes_are_linearizable_across_kills_and_pauses() -> Result<()> {
    Aws::start(3, |plan, _| Ok(plan))?.python("test_lease_tables_cluster", "test_")
}

#[test]
fn the_topic_waits_for_its_replicas() -> Result<()> {
    let four = |plan: Plan| plan.set("aws.replication.factor", "4").set("offsets.topic.replication.factor", "4");
    Aws::start(3, |plan, _| Ok(four(plan)))?.python("test_lease_tables_cluster", "replicas_")
}

#[test]
fn tables_survive_compaction_and_a_backup() -> Result<()> {
    let mut aws = Aws::start(1, |plan, _| Ok(plan.set("log.cleaner.backoff.ms", "100")))?;
    aws.python("test_lease_tables_cluster", "durable_before")?;

    aws.cluster.kill9(1)?;
    let data = aws.cluster.spec(1).data_dir();
    std::fs::remove_dir_all(&data)?;
    aws.run(aws.command(program("millrace")).args(["backup", "restore", "backup"]).arg(data))?;
    aws.cluster.start_node(1)?;
    aws.python("test_lease_tables_cluster", "durable_after")
}

#[test]
fn other_consumers_have_sort_keys_paths_and_functions() -> Result<()> {
    Aws::start(1, |plan, _| Ok(plan.set("aws.volumes.encrypted", "true")))?
        .python("test_lease_tables_expressions", "test_")
}
