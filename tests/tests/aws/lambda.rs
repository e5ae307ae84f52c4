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
    start(1, |plan, _| Ok(plan))?.python("test_lambda_failures", "test_")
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
    aws.python("test_lambda_cluster", "rights_")
}
