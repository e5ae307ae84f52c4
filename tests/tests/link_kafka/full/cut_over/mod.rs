//! The cut-over of `docs/migration.md`, between secured clusters and with running applications.

mod applications;
mod setup;
mod state;

use std::process::Command;

use anyhow::{Context, Result, ensure};
use millrace_tests::certs::Authority;
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::{Dir, program};
use serde_json::Value;

use super::admin::administer;
use crate::applications::process::run;
use crate::link_kafka::TIMEOUT;
use crate::link_kafka::clusters::{Clusters, Release};
use crate::link_kafka::link::{Link, command, printed};
use crate::link_kafka::reader::{Isolation, numbers, read};
use applications::{ALL, AUDIT, Applications, BILLING, PACKER, SHOP};
use setup::{ACLS, PASSWORD};
use state::{acls, group_offsets, quotas, wait_for_acl_count};

on_releases!(running_applications_move_and_process_each_input_once: v4_3 = V4_3);

const TOPICS: [&str; 2] = ["orders", "parcels"];
const PARTITIONS: i32 = 3;

/// The commands of `findings` that begin with `prefix`.
fn commands<'a>(findings: &'a Value, prefix: &str) -> Vec<&'a str> {
    let all = findings.as_array().into_iter().flatten().filter_map(|finding| finding["command"].as_str());
    all.filter(|line| line.starts_with(prefix)).collect()
}

/// Runs a printed command in a shell. It gets the password and the confirmation that a user would type.
fn run_printed(millrace: &Cluster, line: &str) -> Result<()> {
    let confirmation = if line.starts_with("millrace acl") && !line.contains("--yes") { "--yes" } else { "" };
    let script = format!(r#"millrace() {{ "$PROGRAM" "$@"; }}; echo {PASSWORD} | {line} {confirmation}"#);

    let mut shell = Command::new("sh");
    shell.env("PROGRAM", program("millrace")).env("MILLRACE_BOOTSTRAP_SERVER", millrace.bootstrap());
    run(shell.args(["-c", &script]))
}

/// Creates the users and the ACLs that the link leaves out.
fn run_commands_of_check(millrace: &Cluster, source: &str, flags: &[&str]) -> Result<()> {
    let output = command(&millrace.bootstrap(), &[&["check", "-o", "json", "--source", source], flags].concat())?;
    let report: Value = serde_json::from_slice(&output.stdout).with_context(|| printed(&output))?;
    let users = commands(&report["findings"], "millrace user create");
    let left_out = commands(&report["findings"], "millrace acl add");
    for name in ALL {
        ensure!(users.iter().any(|line| line.contains(name)), "no command creates the user {name}: {report:#}");
    }
    ensure!(left_out.iter().any(|line| line.contains(SHOP)), "no command adds the cluster ACL: {report:#}");

    for line in users.into_iter().chain(left_out) {
        run_printed(millrace, line)?;
    }
    Ok(())
}

fn move_audit(clusters: &Clusters) -> Result<()> {
    let moved = command(&clusters.millrace.bootstrap(), &["move-group", "old", AUDIT])?;
    ensure!(moved.status.success(), "{}", printed(&moved));

    assert_eq!(group_offsets(&clusters.millrace, AUDIT, "parcels")?, group_offsets(&clusters.kafka, AUDIT, "parcels")?);
    Ok(())
}

/// Afterwards, Millrace has the ACLs that Kafka had before the denial.
fn fence_and_promote(clusters: &Clusters, link: &Link) -> Result<()> {
    let unfenced = acls(&clusters.kafka)?;
    administer(&clusters.kafka, "acl add User:* write topic * --deny --yes")?;
    wait_for_acl_count(&clusters.kafka, ACLS.len() + 1)?;

    let output = link.output(&["promote", "--yes", "-o", "json"])?;
    ensure!(output.status.success(), "{}", printed(&output));
    let report: Value = serde_json::from_slice(&output.stdout).with_context(|| printed(&output))?;
    let removals = commands(&report["warnings"], "millrace acl");
    ensure!(removals.len() == 1, "expected one command that removes the denial: {report:#}");
    ensure!(report["left_behind"].as_array().is_some_and(Vec::is_empty), "{report:#}");
    wait_for_acl_count(&clusters.millrace, ACLS.len() + 1)?;
    assert_eq!(acls(&clusters.millrace)?, acls(&clusters.kafka)?);

    run_printed(&clusters.millrace, removals[0])?;
    wait_for_acl_count(&clusters.millrace, ACLS.len())?;
    assert_eq!(acls(&clusters.millrace)?, unfenced);
    Ok(())
}

fn compare_clusters(clusters: &mut Clusters) -> Result<()> {
    let orders = clusters.wait_for_copy("orders")?.len();
    let parcels = clusters.wait_for_copy("parcels")?.len();
    assert!(read(&clusters.millrace, "parcels", Isolation::Uncommitted)?.len() > parcels, "nothing was aborted");

    for group in [PACKER, BILLING] {
        let source = group_offsets(&clusters.kafka, group, "orders")?;
        assert_eq!(group_offsets(&clusters.millrace, group, "orders")?, source, "{group}");
        assert!(source.iter().sum::<i64>() < i64::try_from(orders)?, "{group} has no backlog");
    }

    assert_eq!(quotas(&clusters.kafka)?.len(), 1);
    assert_eq!(quotas(&clusters.millrace)?, quotas(&clusters.kafka)?);
    Ok(())
}

/// Lets the applications finish. Each must have seen every order once, and in the order of its partition.
fn check_each_input_was_processed_once(applications: &mut Applications, millrace: &Cluster) -> Result<()> {
    let by_partition = |mut numbers: Vec<i64>| {
        numbers.sort_by_key(|number| number % i64::from(PARTITIONS));
        numbers
    };
    applications.stop(&[SHOP])?;
    applications.let_billing_catch_up()?;
    let expected = by_partition(applications.done(SHOP)?);

    for name in [PACKER, BILLING, AUDIT] {
        applications.wait_for_count(name, expected.len())?;
        applications.stop(&[name])?;
        assert_eq!(by_partition(applications.done(name)?), expected, "{name}");
    }
    for topic in TOPICS {
        assert_eq!(numbers(&read(millrace, topic, Isolation::Committed)?), expected, "{topic}");
    }
    Ok(())
}

fn running_applications_move_and_process_each_input_once(release: Release) -> Result<()> {
    let dir = Dir::temp()?;
    let authority = Authority::new(dir.path(), "authority");
    let mut applications = Applications::new(&authority.file)?;
    let (kafka, source) = setup::start_kafka(release, &authority)?;
    let (millrace, target) = setup::start_millrace(&authority)?;
    let mut clusters = Clusters::of(kafka, millrace);
    applications.start(&ALL, &source)?;
    applications.wait_for_progress(&ALL)?;

    let config = setup::source_config(dir.path(), &authority)?;
    let flags = ["--source-config", &config, "--acls", "--quotas"];
    run_commands_of_check(&clusters.millrace, &source, &flags)?;
    let link = Link::create(&clusters.millrace, &source, &flags)?;
    for topic in TOPICS {
        clusters.millrace.wait_in_sync(topic, TIMEOUT)?;
    }
    wait_for_acl_count(&clusters.millrace, ACLS.len())?;
    applications.wait_for_progress(&ALL)?;
    link.run(&["status"])?;
    link.run(&["verify"])?;

    // One consumer reads the copy while its producer still writes to Kafka.
    applications.stop(&[AUDIT])?;
    move_audit(&clusters)?;
    applications.start(&[AUDIT], &target)?;
    applications.wait_for_progress(&ALL)?;

    // The transactional application stops first, so that it too has a backlog.
    applications.stop(&[PACKER])?;
    applications.wait_for_progress(&[SHOP])?;
    applications.stop(&[SHOP, BILLING])?;
    fence_and_promote(&clusters, &link)?;
    compare_clusters(&mut clusters)?;

    applications.start(&[SHOP, PACKER, BILLING], &target)?;
    applications.wait_for_progress(&ALL)?;
    link.run(&["status"])?;
    link.run(&["delete"])?;
    for id in clusters.kafka.ids() {
        clusters.kafka.kill9(id)?;
    }

    applications.wait_for_progress(&ALL)?;
    check_each_input_was_processed_once(&mut applications, &clusters.millrace)?;
    assert_eq!(acls(&clusters.millrace)?.len(), ACLS.len());
    clusters.finish()
}
