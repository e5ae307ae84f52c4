//! `millrace sql` and the Analytics v2 API, with real Flink. The cases are in `python/`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use millrace_tests::harness::{
    Broker, Peer, Spec, cache_dir, old_flink_jars, program, repo_root, require, virtual_environment,
};

use crate::manager::fixture::Machine;

/// Has `millrace sql` fill the cache while the network is still there.
pub fn fetch_flink() -> Result<()> {
    require::program("java");
    let broker = Broker::start(&Spec::new(Peer::Millrace)?)?;
    let mut command = Command::new(program("millrace"));
    let output = command
        .env("MILLRACE_CACHE", cache_dir())
        .args(["-b", &broker.addr(), "sql", "( 'format' = 'avro'"])
        .output()?;
    broker.stop()?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(error.contains("syntax error"), "{error}");
    Ok(())
}

fn cases() -> PathBuf {
    repo_root().join("tests/tests/analytics/python")
}

fn machine() -> Result<Machine> {
    fetch_flink()?;
    Ok(Machine::isolated()?.with("MILLRACE_CACHE", cache_dir()).with("PYTHONPATH", cases()))
}

#[test]
fn invalid_requests_change_nothing() -> Result<()> {
    Machine::isolated()?.with("PYTHONPATH", cases()).python("applications", "requests")
}

#[test]
fn a_query_aggregates_a_topic() -> Result<()> {
    machine()?.python("sql", "aggregation")
}

mod full {
    use super::*;

    #[test]
    fn sql_writes_to_a_merged_stream_and_in_avro() -> Result<()> {
        machine()?.python("destinations", "merged_stream_and_avro")
    }

    #[test]
    fn topics_are_tables() -> Result<()> {
        machine()?.python("sql", "tables")
    }

    #[test]
    fn an_application_decodes_schemas_on_an_existing_cluster() -> Result<()> {
        machine()?.python("flink_cluster", "schemas")
    }

    #[test]
    fn kpl_aggregates_are_unpacked() -> Result<()> {
        machine()?.python("results", "aggregates")
    }

    #[test]
    fn inferred_types_change_no_value() -> Result<()> {
        machine()?.python("results", "inferred_types")
    }

    #[test]
    fn values_stay_in_their_columns_and_keep_their_text() -> Result<()> {
        machine()?.python("results", "exact_values")
    }

    #[test]
    fn a_bounded_query_stops_before_an_open_transaction() -> Result<()> {
        require::program("javac");
        machine()?.python("results", "open_transaction")
    }

    #[test]
    fn a_named_connector_keeps_flinks_defaults() -> Result<()> {
        machine()?.python("results", "flink_defaults")
    }

    #[test]
    fn an_application_of_0_2_0_keeps_its_table_defaults() -> Result<()> {
        machine()?.python("applications", "legacy_defaults")
    }

    #[test]
    fn windows_count_the_records_of_new_shards() -> Result<()> {
        machine()?.python("results", "windows_across_a_split")
    }

    #[test]
    fn a_bounded_query_has_no_late_rows() -> Result<()> {
        machine()?.python("results", "bounded_windows")
    }

    #[test]
    fn a_failed_insert_ends_the_query_after_it() -> Result<()> {
        machine()?.python("results", "failed_insert")
    }

    #[test]
    fn late_rows_are_reported() -> Result<()> {
        machine()?.python("results", "late_rows")
    }

    #[test]
    fn errors_have_a_position_or_a_remedy() -> Result<()> {
        machine()?.python("sql", "errors")
    }

    #[test]
    fn endless_queries_end_with_their_command() -> Result<()> {
        machine()?.python("sql", "endless")
    }

    #[test]
    fn credentials_reach_flink_and_stay_hidden() -> Result<()> {
        require::program("openssl");
        machine()?.python("sql", "secured")
    }

    #[test]
    fn sql_can_use_iam() -> Result<()> {
        fetch_flink()?;
        Machine::with_connect()?.with("PYTHONPATH", cases()).python("listeners", "iam")
    }

    #[test]
    fn applications_can_use_scram() -> Result<()> {
        machine()?.python("listeners", "scram")
    }

    #[test]
    fn taxi_results_match_the_manual() -> Result<()> {
        machine()?.python("forest", "taxi")
    }

    #[test]
    fn output_is_exact_across_kills_and_updates() -> Result<()> {
        machine()?.python("applications", "exactly_once")
    }

    #[test]
    fn a_ready_snapshot_has_committed_its_output() -> Result<()> {
        machine()?.python("applications", "committed_snapshot")
    }

    #[test]
    fn application_failures_state_their_cause() -> Result<()> {
        machine()?.python("applications", "failures")
    }

    #[test]
    fn sql_that_would_lose_records_does_not_start() -> Result<()> {
        machine()?.python("applications", "unsafe_starts")
    }

    #[test]
    fn jars_run_with_their_properties() -> Result<()> {
        require::program("javac");
        machine()?.python("applications", "user_jar")
    }

    #[test]
    fn jobs_run_on_an_existing_cluster() -> Result<()> {
        machine()?.python("flink_cluster", "existing")
    }

    #[test]
    fn output_reaches_streams() -> Result<()> {
        machine()?.python("destinations", "streams")
    }

    #[test]
    fn output_reaches_firehose() -> Result<()> {
        machine()?.python("destinations", "firehose")
    }

    #[test]
    fn a_job_for_aws_runs_on_the_older_release() -> Result<()> {
        require::program("javac");
        let (flink, connector) = old_flink_jars()?;
        let machine = Machine::with_connect()?.with("FLINK_JARS", flink).with("CONNECTOR_JARS", connector);
        machine.with("PYTHONPATH", cases()).python("managed_flink", "old_job")
    }

    #[test]
    fn kinesis_tables_are_streams() -> Result<()> {
        machine()?.python("managed_flink", "kinesis_tables")
    }

    #[test]
    fn a_kinesis_table_skips_only_expired_records() -> Result<()> {
        machine()?.python("managed_flink", "expired_position")
    }

    #[test]
    fn sql_takes_connectors_from_jars() -> Result<()> {
        require::program("javac");
        machine()?.python("managed_flink", "extra_jars")
    }

    #[test]
    fn sql_reads_a_delivery_stream_and_writes_to_lambda() -> Result<()> {
        machine()?.python("managed_flink", "delivery_stream_to_lambda")
    }

    /// A line that starts with `# ` is output that the commands must print.
    #[test]
    fn steps_of_the_tutorial_work() -> Result<()> {
        require::program("jq");
        let python = virtual_environment("py-aws-cli", &repo_root().join("tests/tests/analytics/requirements.txt"))?;
        fetch_flink()?;
        let machine = Machine::with_connect()?;
        let page = std::fs::read_to_string(repo_root().join("docs/tutorial.md"))?;
        let script: String = page.split("```sh\n").skip(1).filter_map(|block| block.split("```").next()).collect();
        let mut shell = machine.command("bash")?;
        shell.env("AWS_CLI", python.with_file_name(""));
        // A pipe would stay open in the manager if a step failed.
        let log = tempfile::NamedTempFile::new()?;
        shell.args(["-eo", "pipefail", "-c", &format!("PATH=$AWS_CLI:$PATH\n{script}")]).stdout(log.reopen()?);
        let (status, output) = (shell.status()?, std::fs::read_to_string(log.path())?);
        ensure!(status.success(), "{status}\n{output}");
        for expected in script.lines().filter_map(|line| line.strip_prefix("# ")) {
            ensure!(output.contains(expected), "{expected:?} is missing from:\n{output}");
        }
        machine.wait_until_no_process_is_left()
    }
}
