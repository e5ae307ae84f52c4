//! `millrace manager`, with boto3 and the `millrace` command. The cases are in `python/`.

mod examples;
pub mod fixture;

use anyhow::Result;
use millrace_tests::harness::{conda_package, debezium_jars, repo_root, require};

use self::fixture::Machine;

#[test]
fn the_process_driver_keeps_the_contract() -> Result<()> {
    Machine::isolated()?.python("clusters", "contract")
}

#[test]
fn all_of_the_contract_holds_for_the_docker_driver() -> Result<()> {
    require::program("dockerd");
    require::root();
    Machine::isolated()?.python("docker", "contract")
}

#[test]
fn invalid_and_unauthorized_requests_change_nothing() -> Result<()> {
    require::program("openssl");
    Machine::isolated()?.python("refusals", "test_")
}

#[test]
fn several_brokers_cannot_share_aws_listeners() -> Result<()> {
    Machine::isolated()?.python("refusals", "aws_listeners")
}

#[test]
fn each_listener_admits_only_its_own_clients() -> Result<()> {
    Machine::isolated()?.python("clusters", "listeners")
}

#[test]
fn commands_need_no_running_manager() -> Result<()> {
    Machine::isolated()?.python("clusters", "commands")
}

#[test]
fn a_failed_creation_states_its_cause() -> Result<()> {
    Machine::isolated()?.python("clusters", "failed_creation")
}

#[test]
fn all_exported_values_reach_the_charts_objects() -> Result<()> {
    let (helm, chart) = (conda_package("kubernetes-helm")?.join("bin/helm"), repo_root().join("docker/helm/millrace"));
    Machine::isolated()?.with("HELM", helm).with("CHART", chart).python("clusters", "helm_values")
}

#[test]
fn all_updates_under_load_lose_nothing() -> Result<()> {
    Machine::isolated()?.python("updates", "under_load")
}

#[test]
fn all_failed_updates_are_rolled_back() -> Result<()> {
    Machine::isolated()?.python("updates", "rollback")
}

#[test]
fn all_writes_stop_at_the_volume_size_until_it_grows() -> Result<()> {
    Machine::isolated()?.python("updates", "volume")
}

#[test]
fn all_connector_operations_take_effect() -> Result<()> {
    Machine::with_connect()?.python("connectors", "lifecycle")
}

#[test]
fn all_connector_failures_state_their_cause_without_secrets() -> Result<()> {
    Machine::with_connect()?.python("connectors", "failures")
}

#[test]
fn all_connectors_can_use_iam() -> Result<()> {
    Machine::with_connect()?.python("connectors", "secured_by_iam")
}

#[test]
fn all_connectors_can_use_scram() -> Result<()> {
    Machine::with_connect()?.python("connectors", "secured_by_scram")
}

#[test]
fn all_database_changes_reach_the_sink_across_kills() -> Result<()> {
    require::program("pg_createcluster");
    require::root();
    let jars = debezium_jars()?;
    Machine::with_connect()?.with("DEBEZIUM_JARS", jars).python("debezium", "pipeline")
}
