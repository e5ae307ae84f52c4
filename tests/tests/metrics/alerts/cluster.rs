//! Nodes that die.

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;

use super::scrape::Scrape;
use super::{TIMEOUT, Timeline, create_on, monitored};

const ACTIVE: &str = "millrace_active_controllers";
const UNCLEAN: &str = "millrace_unclean_elections_total";
const SYMPTOMS: [&str; 5] = [
    "millrace_cluster_fenced_brokers",
    "millrace_cluster_lagging_controllers",
    "millrace_cluster_offline_partitions",
    "millrace_under_min_isr_partitions",
    "millrace_under_replicated_partitions",
];

pub fn a_cluster_loses_a_node_and_then_its_quorum(timeline: &mut Timeline) -> Result<()> {
    // With this limit, the disk metrics do not depend on how full the machine's disk is.
    let plan = Plan::combined(Peer::Millrace, 3).set("log.dir.max.bytes", "1073741824");
    let mut cluster = Cluster::start(&monitored(plan)?)?;
    let unclean = [("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")];
    create_on(&mut cluster, "unclean", &[&[1, 3], &[2, 3]], &unclean)?;
    create_on(&mut cluster, "strict", &[&[1, 2, 3]], &[("min.insync.replicas", "3")])?;
    create_on(&mut cluster, "alone", &[&[3]], &[])?;

    // The first idle ratio covers the start of the node.
    let healthy = Scrape::without(&cluster, &SYMPTOMS)?;
    timeline.hold(&healthy, 10).healthy().expect_empty("ALERTS{alertname!='MillraceWorkersBusy'}");

    cluster.kill9(3)?;
    cluster.wait("an ISR without the dead broker", TIMEOUT, |cluster| {
        Ok(cluster.leaders("unclean")?.iter().all(|view| !view.isr.contains(&3)).then_some(()))
    })?;
    let degraded = Scrape::with(&cluster, &SYMPTOMS)?;
    timeline.hold(&degraded, 3).fires(&["NodeDown", "OfflinePartitions", "UnderMinIsr"]);
    timeline.silent(&["FencedBrokers", "ControllerLagging"]);
    timeline.hold(&degraded, 8).fires(&["FencedBrokers", "ControllerLagging"]).silent(&["UnderReplicated"]);
    timeline.hold(&degraded, 10).fires(&["UnderReplicated"]).silent(&["NoActiveController"]);

    // The count of offline partitions disappears with the active controller.
    let active = if degraded.sum_where(ACTIVE, "instance=\"1\"") > 0.0 { 1 } else { 2 };
    cluster.kill9(active)?;
    let leaderless = Scrape::when(&cluster, |scrape| scrape.sum(ACTIVE).is_nan())?;
    timeline.hold(&leaderless, 15).fires(&["NoActiveController", "OfflinePartitions"]);

    cluster.spawn(3)?;
    let elected = Scrape::when(&cluster, |scrape| scrape.sum(UNCLEAN) > leaderless.sum(UNCLEAN))?;
    timeline.hold(&elected, 2).fires(&["UncleanElection"]);

    cluster.spawn(active)?;
    let recovered = Scrape::without(&cluster, &SYMPTOMS)?;
    timeline.hold(&recovered, 2).silent(&["NoActiveController", "OfflinePartitions", "ControllerLagging"]);
    timeline.hold(&recovered, 60).healthy();
    Ok(())
}
