//! `millrace manager`, with boto3 and the `millrace` command. The cases are in `python/`.

mod examples;
pub mod fixture;

use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use millrace_tests::harness::{conda_package, debezium_jars, repo_root, require};

use self::fixture::Machine;

/// Release 0.2.0, the first with a manager.
const PREVIOUS_RELEASE: &str = "8babb661";

#[test]
fn the_process_driver_keeps_the_contract() -> Result<()> {
    Machine::isolated()?.python("clusters", "contract")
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
fn scram_users_and_cas_come_from_files_or_endpoints() -> Result<()> {
    require::program("openssl");
    Machine::isolated()?.python("identities", "test_")
}

#[test]
fn topics_and_replicators_need_the_rights_of_what_they_reach() -> Result<()> {
    Machine::isolated()?.python("topics", "rights")
}

#[test]
fn two_brokers_survive_the_loss_of_either() -> Result<()> {
    Machine::isolated()?.python("clusters", "two_brokers")
}

#[test]
fn a_tiered_cluster_owns_its_prefix() -> Result<()> {
    Machine::isolated()?.python("tiering", "created")
}

#[test]
fn the_command_creates_a_tiered_cluster() -> Result<()> {
    Machine::isolated()?.python("tiering", "command")
}

#[test]
fn a_local_cluster_becomes_tiered() -> Result<()> {
    Machine::isolated()?.python("tiering", "updated")
}

#[test]
fn a_copied_data_directory_leaves_the_original_alone() -> Result<()> {
    Machine::isolated()?.python("tiering", "copied")
}

#[test]
fn a_manager_that_a_command_starts_keeps_the_keys_and_the_audit_log() -> Result<()> {
    Machine::isolated()?.python("access", "stored_options")
}

#[test]
fn brokers_follow_the_managers_key_file_and_run_its_image() -> Result<()> {
    Machine::isolated()?.python("access", "another_key_file")
}

#[test]
fn an_operation_that_cannot_begin_ends() -> Result<()> {
    Machine::isolated()?.python("updates", "endless_wait")
}

#[test]
fn an_application_keeps_its_arn_when_policies_begin() -> Result<()> {
    Machine::isolated()?.python("access", "application_arn")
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
fn a_client_id_lifts_no_acl() -> Result<()> {
    require::program("kcat");
    Machine::isolated()?.python("access", "client_id")
}

#[test]
fn no_acl_opens_connect_topics_to_clients() -> Result<()> {
    Machine::isolated()?.python("access", "control_topics")
}

#[test]
fn iam_rights_come_from_a_policy_for_that_cluster() -> Result<()> {
    Machine::isolated()?.python("access", "iam_")
}

#[test]
fn only_the_operator_sets_paths_programs_and_endpoints() -> Result<()> {
    Machine::isolated()?.python("settings", "test_")
}

#[test]
fn only_creators_read_secrets_back() -> Result<()> {
    Machine::isolated()?.python("secrets", "read_back")
}

#[test]
fn master_keys_encrypt_the_records() -> Result<()> {
    Machine::isolated()?.python("secrets", "encrypted")
}

#[test]
fn requests_for_other_hosts_are_refused() -> Result<()> {
    Machine::isolated()?.python("access", "hosts")
}

#[test]
fn the_audit_log_has_authentications_denials_and_changes() -> Result<()> {
    Machine::isolated()?.python("audit", "test_")
}

mod full {
    use super::*;

    #[test]
    fn the_contract_holds_for_the_docker_driver() -> Result<()> {
        require::program("dockerd");
        require::root();
        Machine::isolated()?.python("docker", "contract")
    }

    #[test]
    fn exported_values_reach_the_charts_objects() -> Result<()> {
        let (helm, chart) =
            (conda_package("kubernetes-helm")?.join("bin/helm"), repo_root().join("docker/helm/millrace"));
        Machine::isolated()?.with("HELM", helm).with("CHART", chart).python("clusters", "helm_values")
    }

    #[test]
    fn updates_under_load_lose_nothing() -> Result<()> {
        Machine::isolated()?.python("updates", "under_load")
    }

    #[test]
    fn failed_updates_are_rolled_back() -> Result<()> {
        Machine::isolated()?.python("updates", "rollback")
    }

    #[test]
    fn writes_stop_at_the_volume_size_until_it_grows() -> Result<()> {
        Machine::isolated()?.python("updates", "volume")
    }

    #[test]
    fn a_replicator_copies_all_that_follows_its_creation() -> Result<()> {
        Machine::with_connect()?.python("topics", "replication")
    }

    #[test]
    fn a_replicator_survives_large_records_topic_settings_and_key_rotation() -> Result<()> {
        Machine::with_connect()?.python("topics", "obstacles")
    }

    #[test]
    fn a_replicator_copies_a_recreated_topic_from_its_start() -> Result<()> {
        Machine::with_connect()?.python("topics", "recreation")
    }

    #[test]
    fn an_update_whose_validation_throws_is_rolled_back() -> Result<()> {
        Machine::with_connect()?.python("connectors", "validation_throws")
    }

    #[test]
    fn a_connector_is_failed_while_its_worker_does_not_respond() -> Result<()> {
        Machine::with_connect()?.python("connectors", "unresponsive_worker")
    }

    #[test]
    fn connector_operations_take_effect() -> Result<()> {
        Machine::with_connect()?.python("connectors", "lifecycle")
    }

    #[test]
    fn connector_failures_state_their_cause_without_secrets() -> Result<()> {
        Machine::with_connect()?.python("connectors", "failures")
    }

    #[test]
    fn connectors_can_use_iam() -> Result<()> {
        Machine::with_connect()?.python("connectors", "secured_by_iam")
    }

    #[test]
    fn connectors_can_use_scram() -> Result<()> {
        Machine::with_connect()?.python("connectors", "secured_by_scram")
    }

    #[test]
    fn database_changes_reach_the_sink_across_kills() -> Result<()> {
        require::program("pg_createcluster");
        require::root();
        let jars = debezium_jars()?;
        Machine::with_connect()?.with("DEBEZIUM_JARS", jars).python("debezium", "pipeline")
    }

    #[test]
    fn workers_are_protected_and_tasks_keep_their_identity() -> Result<()> {
        Machine::with_connect()?.python("access", "running_connector")
    }

    #[test]
    fn exactly_once_sources_can_be_granted_their_offsets() -> Result<()> {
        Machine::with_connect()?.python("access", "exactly_once")
    }

    #[test]
    fn workloads_of_the_previous_release_survive_an_upgrade() -> Result<()> {
        let mut build = Command::new("bash");
        build.arg(repo_root().join("tests/previous.sh")).env("PREVIOUS", PREVIOUS_RELEASE);
        let built = build.stderr(Stdio::inherit()).output()?;
        ensure!(built.status.success(), "failed to build release {PREVIOUS_RELEASE}");

        let broker = String::from_utf8(built.stdout)?;
        Machine::with_connect()?.with("MILLRACE_PREVIOUS_BROKER", broker.trim()).python("upgrade", "rolling")
    }
}
