//! OpenTofu with the AWS provider, against a broker and a manager. The cases are in `python/`.

use anyhow::Result;
use millrace_tests::harness::{conda_package, repo_root, require};

use crate::analytics::fetch_flink;
use crate::manager::fixture::Machine;

/// `isolate` runs after the downloads.
fn run(isolate: fn() -> Result<Machine>, case: &str) -> Result<()> {
    let tofu = conda_package("opentofu")?.join("bin/tofu");
    let plugins = conda_package("terraform-provider-aws")?.join("plugins");
    let cases = repo_root().join("tests/tests/terraform/python");
    isolate()?.with("TOFU", tofu).with("TOFU_PLUGINS", plugins).with("PYTHONPATH", cases).python("terraform", case)
}

#[test]
fn the_example_of_the_manual_works() -> Result<()> {
    run(Machine::isolated, "manual")
}

mod full {
    use super::*;

    #[test]
    fn each_resource_type_has_a_definition() -> Result<()> {
        run(Machine::isolated, "coverage")
    }

    #[test]
    fn streams_have_a_life_cycle() -> Result<()> {
        run(Machine::isolated, "streams")
    }

    #[test]
    fn mappings_and_lease_tables_have_a_life_cycle() -> Result<()> {
        run(Machine::isolated, "consumers")
    }

    #[test]
    fn delivery_streams_have_a_life_cycle() -> Result<()> {
        run(Machine::isolated, "delivery_streams")
    }

    #[test]
    fn clusters_have_a_life_cycle() -> Result<()> {
        require::program("openssl");
        run(Machine::isolated, "clusters")
    }

    #[test]
    fn connectors_have_a_life_cycle() -> Result<()> {
        run(Machine::with_connect, "connectors")
    }

    #[test]
    fn replicators_have_a_life_cycle() -> Result<()> {
        run(Machine::with_connect, "replicators")
    }

    #[test]
    fn applications_have_a_life_cycle() -> Result<()> {
        fetch_flink()?;
        run(Machine::with_connect, "applications")
    }
}
