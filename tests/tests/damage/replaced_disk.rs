//! A broker starts on an empty directory, and one of its partitions has no other replica.

use anyhow::{Context, Result};
use millrace_tests::cluster::NewTopic;

use super::ledger::{Ledger, TOPIC};
use super::{TIMEOUT, UNHEALTHY, millrace, split_plan};

#[test]
fn only_unreplicated_partitions_wait_for_the_operator() -> Result<()> {
    let (mut cluster, ledger) = Ledger::start(&split_plan())?;
    // Broker 3 stays in the ELR of `pair` while it is down.
    for (name, replicas) in [("single", vec![3]), ("pair", vec![3, 1])] {
        let configs = vec![("min.insync.replicas", "2")];
        cluster.create(&NewTopic { name, partitions: -1, replicas: -1, assignment: vec![replicas], configs })?;
    }
    cluster.stop(3)?;
    std::fs::remove_dir_all(cluster.spec(3).data_dir())?;

    let mut report = String::new();
    for _ in 0..2 {
        cluster.start_node(3)?;
        for topic in [TOPIC, "pair", "__consumer_offsets"] {
            cluster.wait_in_sync(topic, TIMEOUT)?;
        }
        cluster.wait("broker 3 to serve its copy", TIMEOUT, |cluster| {
            let moved =
                cluster.on_any_broker(|conn| conn.reassign(TOPIC, 0, Some(&[3, 1, 2])).and(conn.elect_preferred()));
            Ok((moved.is_ok() && ledger.is_served_by(cluster, 3, 0)?).then_some(()))
        })?;
        assert!(cluster.leader("single", 0).is_err());

        report = cluster.wait("doctor to report the directory", TIMEOUT, |cluster| {
            let (code, report, _) = millrace(cluster, &["doctor", "-o", "json"])?;
            Ok(Some(report).filter(|report| code == UNHEALTHY && report.contains("the only replica of single-0")))
        })?;
        assert!(!report.contains("Replace the disk") && !report.contains("missing brokers"), "{report}");
        cluster.stop(3)?;
    }

    let id = report.split("accept.lost.log.dirs=").nth(1).and_then(|rest| rest.split(';').next());
    *cluster.spec_mut(3)? = cluster.spec(3).clone().set("accept.lost.log.dirs", id.context("no directory id")?);
    cluster.start_node(3)?;
    cluster.wait_in_sync("single", TIMEOUT)?;
    ledger.wait_served(&mut cluster)
}
