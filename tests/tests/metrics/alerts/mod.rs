//! Provokes the incident of each alert on real nodes, and replays their scrapes through the unmodified rules.

mod clients;
mod cluster;
mod links;
mod resources;
mod scrape;
mod storage;
mod timeline;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::{Peer, free_port, proc};
use millrace_tests::raw::ProducePart;

use crate::command::conventions::Cli;
use timeline::{Timeline, alert_rules};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Defines a test for each scenario. It fails unless each of its alerts is silent at one time and fires at another.
/// Alerts are named without the prefix `Millrace`.
macro_rules! scenarios {
    ($($(#[$attribute:meta])* $module:ident::$name:ident: $alerts:expr,)*) => {
        const TESTED: &[&[&str]] = &[$(&$alerts),*];

        $(
            #[test]
            $(#[$attribute])*
            fn $name() -> Result<()> {
                let mut timeline = Timeline::new(&$alerts)?;
                $module::$name(&mut timeline)?;
                timeline.replay()
            }
        )*
    };
}

scenarios! {
    cluster::a_cluster_loses_a_node_and_then_its_quorum: [
        "NodeDown", "FencedBrokers", "ControllerLagging", "UnderReplicated", "UnderMinIsr", "OfflinePartitions",
        "NoActiveController", "UncleanElection",
    ],
    storage::a_disk_fills_and_fails: [
        "DiskFullWithinADay", "DiskFilling", "DiskFull", "OfflineLogDirs", "OfflineReplicas",
    ],
    storage::files_are_damaged: ["StorageDamaged", "StorageRepaired", "CompactionFailing", "StorageSetAside"],
    storage::a_bucket_fails_and_uploads_fall_behind: ["UploadsStalled", "BucketFailing"],
    clients::a_listener_rejects_clients_and_its_certificate_expires: [
        "ManyNewConnections", "FailedLogIns", "ConnectionsTurnedAway", "CertificateExpires",
    ],
    clients::a_consumer_and_a_producer_stall: ["GroupFallsBehind", "TransactionOpenTooLong"],
    resources::a_node_is_overloaded: ["WorkersBusy", "CpuBusy"],
    resources::a_node_exceeds_its_limits: ["MemoryHigh", "SeriesLeftOut"],
    // Release builds cannot inject a panic.
    #[cfg(debug_assertions)]
    resources::a_task_panics: ["Panics"],
    links::a_link_is_paused_loses_its_source_and_fails: ["LinkFailing", "LinkStale"],
    links::a_link_cannot_compare_and_then_lags: ["LinkLagging", "LinkStale"],
}

#[test]
fn every_alert_has_a_scenario() -> Result<()> {
    let rules = alert_rules()?;
    let defined: BTreeSet<&str> = rules.keys().map(String::as_str).collect();
    let tested: BTreeSet<&str> = TESTED.concat().into_iter().collect();
    let unmatched: Vec<_> = defined.symmetric_difference(&tested).collect();
    ensure!(unmatched.is_empty(), "these alerts lack a scenario or a rule: {unmatched:?}");
    Ok(())
}

fn single_node() -> Plan {
    Plan::combined(Peer::Millrace, 1)
}

/// Gives each node an HTTP listener.
fn monitored(plan: Plan) -> Result<Plan> {
    let mut plan = plan.set("offsets.topic.num.partitions", "1").set("transaction.state.log.num.partitions", "1");
    for node in &mut plan.nodes {
        node.settings.push(("http.listeners".to_owned(), format!("127.0.0.1:{}", free_port()?)));
    }
    Ok(plan)
}

/// Changes a setting for the next start of node 1.
fn configure(cluster: &mut Cluster, key: &str, value: &str) -> Result<()> {
    *cluster.spec_mut(1)? = cluster.spec(1).clone().set(key, value);
    Ok(())
}

fn create_on(cluster: &mut Cluster, name: &str, replicas: &[&[i32]], configs: &[(&str, &str)]) -> Result<()> {
    let assignment = replicas.iter().map(|ids| ids.to_vec()).collect();
    cluster.create(&NewTopic { name, partitions: 0, replicas: 0, assignment, configs: configs.to_vec() })
}

/// Writes to partition 0, once it has a leader.
fn write(cluster: &Cluster, topic: &str, batch: &[u8]) -> Result<()> {
    let part = ProducePart { topic, partition: 0, batch };
    proc::wait_for("an acknowledged batch", TIMEOUT, || {
        let result = cluster.leader(topic, 0).and_then(|id| cluster.connect_long_timeout(id)?.produce(&part, -1));
        Ok(result.is_ok_and(|result| result.error == 0).then_some(()))
    })
}

/// Commits for the group `billing` in the topic `orders`, on a single node.
fn commit(cluster: &Cluster, offset: i64) -> Result<()> {
    let mut conn = cluster.connect_long_timeout(1)?;
    conn.coordinator("billing")?;
    proc::wait_for("a commit", TIMEOUT, || Ok((conn.commit("billing", "orders", offset)? == 0).then_some(())))
}

fn run(cluster: &Cluster, args: &str) -> Result<()> {
    let cli = Cli { home: cluster.spec(1).dir.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", cluster.bootstrap())] };
    let (code, out, err) = cli.run(&format!("{args} --timeout {}", TIMEOUT.as_secs()));
    ensure!(code == 0, "{args}: {code}\n{out}{err}");
    Ok(())
}
