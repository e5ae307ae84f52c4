//! Event source mappings with boto3. The assertions are in `python/test_lambda*.py`, whose functions listen on port 4000.

use std::path::Path;

use anyhow::Result;
use millrace_tests::cluster::Plan;
use millrace_tests::harness::require;
use serde_json::json;

use super::fixture::Aws;
use super::kinesis::{AUTHORIZER, with_keys};

fn start(nodes: i32, configure: impl FnOnce(Plan, &Path) -> Result<Plan>) -> Result<Aws> {
    require::program("kcat");
    Aws::start(nodes, |plan, dir| {
        let plan = plan.set("aws.s3.directory", &dir.join("buckets").to_string_lossy());
        configure(plan.set("aws.lambda.endpoint", "http://127.0.0.1:4000"), dir)
    })
}

#[test]
fn operations_and_events_are_those_of_aws() -> Result<()> {
    start(1, |plan, _| Ok(plan))?.python("test_lambda", "test_")
}

#[test]
fn failures_are_retried_isolated_and_reported() -> Result<()> {
    let mut aws = start(1, |plan, _| Ok(plan))?;
    aws.python("test_lambda_failures", "test_")?;

    assert!(aws.cluster.log_texts().contains("failed to commit a mapping's offsets to its group"));
    Ok(())
}

#[test]
fn tumbling_windows_keep_their_state() -> Result<()> {
    start(1, |plan, _| Ok(plan))?.python("test_lambda_windows", "test_")
}

#[test]
fn keys_stay_in_order_across_resharding_and_failover() -> Result<()> {
    start(3, |plan, _| Ok(plan))?.python("test_lambda_cluster", "test_")
}

#[test]
fn failing_functions_leave_the_memory_to_others() -> Result<()> {
    start(1, |plan, _| Ok(plan.set("aws.lambda.memory.bytes", "16777216")))?.python("test_lambda_failures", "memory_")
}

#[test]
fn a_mapping_needs_the_rights_of_what_it_reads_and_writes() -> Result<()> {
    let mut aws = start(3, |plan, dir| {
        let plan = plan.set("authorizer.class.name", AUTHORIZER).set("super.users", "User:ANONYMOUS;IAM:admin");
        with_keys(plan, dir, json!([]))
    })?;
    aws.python("test_lambda_cluster", "rights_")?;

    assert!(!aws.cluster.log_texts().contains("invalid card"));
    Ok(())
}

#[test]
fn slow_functions_leave_the_memory_to_others() -> Result<()> {
    start(1, |plan, _| Ok(plan.set("aws.lambda.memory.bytes", "16777216")))?.python("test_lambda_failures", "slow_")
}

#[test]
fn an_unclean_election_makes_no_reader_skip_records() -> Result<()> {
    let mut aws = start(3, |plan, _| {
        Ok(plan.set("aws.replication.factor", "2").set("aws.firehose.allowed.destinations", "127.0.0.1:4000"))
    })?;
    aws.python("test_positions", "election_")
}

#[test]
fn compaction_makes_no_retry_skip_records() -> Result<()> {
    let mut aws = start(1, |plan, _| {
        Ok(plan.set("log.cleaner.backoff.ms", "100").set("aws.firehose.allowed.destinations", "127.0.0.1:4000"))
    })?;
    aws.python("test_positions", "compaction_")
}

#[test]
fn a_restore_makes_no_reader_skip_records() -> Result<()> {
    start(1, |plan, _| Ok(plan))?.python("test_positions", "restore_")
}

#[test]
fn the_log_has_no_partition_key_of_a_delivery_stream() -> Result<()> {
    let mut aws = Aws::start(1, |plan, _| {
        let plan = plan.env("AWS_ACCESS_KEY_ID", "dummy").env("AWS_SECRET_ACCESS_KEY", "dummy");
        Ok(plan.set("aws.s3.endpoint", "http://127.0.0.1:4000/s3"))
    })?;
    aws.python("test_positions", "errors_")?;

    let log = aws.cluster.log_texts();
    assert!(log.contains("delivery failed: S3.") && !log.contains("/private"), "{log}");
    Ok(())
}

#[test]
fn a_planned_stop_keeps_the_order() -> Result<()> {
    start(3, |plan, _| Ok(plan))?.python("test_positions", "stop_")
}

#[test]
fn an_invocation_that_outlasts_a_stop_keeps_the_order() -> Result<()> {
    start(1, |plan, _| Ok(plan))?.python("test_positions", "outlasting_")
}

#[test]
fn positions_follow_the_horizon_and_idle_shards() -> Result<()> {
    let mut aws = start(1, |plan, _| Ok(plan.set("aws.firehose.allowed.destinations", "127.0.0.1:4000")))?;
    aws.python("test_positions", "test_")
}

#[test]
fn a_stream_waits_for_the_brokers_of_the_default_replication_factor() -> Result<()> {
    let mut aws = start(2, |plan, _| Ok(plan.set("default.replication.factor", "3")))?;
    aws.python("test_lambda_cluster", "too_few_")
}

mod full {
    use super::*;

    #[test]
    fn the_offsets_of_an_enabled_mapping_do_not_expire() -> Result<()> {
        let mut aws = start(1, |plan, _| {
            Ok(plan.set("offsets.retention.minutes", "1").set("offsets.retention.check.interval.ms", "1000"))
        })?;
        aws.python("test_lambda", "expiry_")
    }

    #[test]
    fn a_restart_keeps_the_old_records_of_an_open_window() -> Result<()> {
        start(1, |plan, _| Ok(plan))?.python("test_lambda_windows", "aged_")
    }

    #[test]
    fn one_users_streams_exclude_no_other_user() -> Result<()> {
        start(1, |plan, dir| with_keys(plan, dir, json!([])))?.python("test_lambda_cluster", "documents_")
    }
}
