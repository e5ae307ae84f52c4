//! The manager and both Helm charts on a real control plane of Kubernetes. The cases are in `python/`.

mod full {
    use std::env;
    use std::path::PathBuf;
    use std::process::Command;

    use anyhow::{Result, ensure};
    use millrace_tests::harness::{SeaweedFs, cache_dir, conda_package, old_flink_jars, program, repo_root, require};

    use crate::compat::{archive, recording};
    use crate::manager::fixture::Machine;

    const PACKAGES: [&str; 4] = ["etcd", "kubernetes-server", "kubernetes-client", "kubernetes-helm"];

    /// Call it after all other downloads.
    fn machine() -> Result<Machine> {
        require::root();
        for name in ["bwrap", "nsenter", "openssl", "setpriv"] {
            require::program(name);
        }

        let programs = PACKAGES.iter().map(|name| Ok(conda_package(name)?.join("bin"))).collect::<Result<Vec<_>>>()?;
        let cases =
            ["kubernetes", "analytics", "terraform"].map(|it| repo_root().join(format!("tests/tests/{it}/python")));
        Ok(Machine::isolated()?
            .with("KUBERNETES_PATH", env::join_paths(programs)?)
            .with("PYTHONPATH", env::join_paths(cases)?)
            .with("MILLRACE_CACHE", cache_dir()))
    }

    /// With the jars of the manager's image, and S3.
    fn with_java(case: &str, variables: &[(&'static str, PathBuf)]) -> Result<Machine> {
        require::program("java");
        let mut fetch = Command::new(program("millrace"));
        let fetched = fetch.args(["manager", "--fetch-jars"]).env("MILLRACE_CACHE", cache_dir()).output()?;
        ensure!(fetched.status.success(), "{}", String::from_utf8_lossy(&fetched.stderr));

        let seaweedfs = conda_package("seaweedfs")?;
        let machine = variables.iter().fold(machine()?, |machine, (name, value)| machine.with(name, value));
        let s3 = SeaweedFs::start(&seaweedfs)?;
        s3.upload_probe("state")?;
        let machine = machine.with("S3_URL", &s3.url);
        machine.python("java_workloads", case)?;
        Ok(machine)
    }

    #[test]
    fn three_zones_lose_nothing_that_was_acknowledged() -> Result<()> {
        with_java("zones", &[]).map(drop)
    }

    #[test]
    fn applications_run_on_their_own_flink_cluster() -> Result<()> {
        with_java("applications", &[]).map(drop)
    }

    #[test]
    fn a_jar_for_the_older_flink_continues_from_s3() -> Result<()> {
        require::program("javac");
        let (flink, connector) = old_flink_jars()?;
        with_java("old_jar", &[("FLINK_JARS", flink), ("CONNECTOR_JARS", connector)]).map(drop)
    }

    #[test]
    fn connectors_are_updated_and_replicators_copy() -> Result<()> {
        with_java("connectors", &[]).map(drop)
    }

    /// The manager's unit tests open the files that this records from a release.
    #[test]
    fn every_kind_of_resource_is_stored_on_the_managers_claim() -> Result<()> {
        let machine = with_java("records", &[])?;
        match recording("kubernetes.tar.zst")? {
            Some(file) => archive::pack(machine.home(), "records", &file),
            None => Ok(()),
        }
    }

    #[test]
    fn clients_connect_from_inside_and_outside() -> Result<()> {
        machine()?.python("managed_clusters", "access")
    }

    #[test]
    fn updates_go_one_node_at_a_time_or_are_rolled_back() -> Result<()> {
        machine()?.python("managed_clusters", "updates")
    }

    #[test]
    fn operations_that_kubernetes_refuses_are_rolled_back() -> Result<()> {
        machine()?.python("managed_clusters", "refusals")
    }

    #[test]
    fn volumes_grow_although_a_broker_is_unready() -> Result<()> {
        machine()?.python("managed_clusters", "resize")
    }

    #[test]
    fn terraform_manages_a_cluster() -> Result<()> {
        let tofu = conda_package("opentofu")?.join("bin/tofu");
        let plugins = conda_package("terraform-provider-aws")?.join("plugins");
        machine()?.with("TOFU", tofu).with("TOFU_PLUGINS", plugins).python("managed_clusters", "terraform")
    }

    #[test]
    fn the_cluster_chart_has_racks_and_guards_its_upgrades() -> Result<()> {
        machine()?.python("cluster_chart", "upgrades")
    }

    #[test]
    fn helm_stops_no_node_that_the_cluster_needs() -> Result<()> {
        machine()?.python("chart_operations", "needed_nodes")
    }

    #[test]
    fn a_rollout_waits_for_dns_and_for_a_failed_broker() -> Result<()> {
        machine()?.python("chart_operations", "stale_names")
    }

    #[test]
    fn a_rollback_removes_no_broker_with_replicas() -> Result<()> {
        machine()?.python("chart_operations", "fewer_brokers")
    }

    #[test]
    fn a_rollback_waits_until_all_pods_accept_its_certificate() -> Result<()> {
        machine()?.python("chart_operations", "unfinished_ca_change")
    }

    #[test]
    fn helm_stops_no_node_for_pods_that_cannot_work() -> Result<()> {
        machine()?.python("chart_operations", "hooks")
    }

    #[test]
    fn the_cluster_chart_keeps_unusual_values_and_guards_its_volumes() -> Result<()> {
        machine()?.python("chart_operations", "guards")
    }

    #[test]
    fn an_old_release_upgrades_in_place_and_moves_to_a_valid_ca() -> Result<()> {
        machine()?.python("chart_operations", "old_release")
    }

    #[test]
    fn the_cluster_chart_passes_values_and_recovers_a_node_on_ipv6() -> Result<()> {
        machine()?.python("chart_operations", "values_and_recovery")
    }

    #[test]
    fn the_managers_chart_passes_values_and_recovers_a_node_on_ipv6() -> Result<()> {
        machine()?.python("chart_operations", "managed_values")
    }

    #[test]
    fn an_evicted_worker_does_not_block_its_connector() -> Result<()> {
        with_java("evicted_worker", &[]).map(drop)
    }
}
