//! `millrace storage recover-quorum`, after a majority of the controllers is lost.

use anyhow::Result;
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::Peer;

use super::ledger::{Ledger, PARTITIONS, TOPIC};
use super::rollbacks::SKIPPED_EPOCHS;
use super::{TIMEOUT, UNHEALTHY, data, histories, millrace, plan, small, succeed};
use crate::link_kafka::writer::Writer;

fn start(plan: &Plan) -> Result<(Cluster, Ledger)> {
    let mut cluster = Cluster::start(plan)?;
    let mut ledger = Ledger::default();
    cluster.create_topic(TOPIC, PARTITIONS, cluster.brokers().len() as i16, &[("retention.ms", "-1")])?;
    ledger.write_small(&mut cluster)?;
    Ok((cluster, ledger))
}

fn lose_disks(cluster: &mut Cluster, ids: [i32; 2]) -> Result<()> {
    for id in ids {
        cluster.kill9(id)?;
    }
    for id in ids {
        std::fs::remove_dir_all(data(cluster, id))?;
    }
    Ok(())
}

fn recover(cluster: &Cluster, id: i32) -> Result<String> {
    succeed(cluster, &["storage", "recover-quorum", &data(cluster, id), "--yes"])
}

/// Waits for three voters and full ISRs, then shows that the cluster no longer depends on the survivor.
fn assert_healed(cluster: &mut Cluster, ledger: &mut Ledger, survivor: i32) -> Result<()> {
    cluster.wait("three voters with the same log", TIMEOUT, |cluster| {
        let voters = cluster.on_any_broker(|conn| conn.quorum())?.voters;
        Ok((voters.len() == 3 && voters.iter().all(|(_, end)| *end == voters[0].1)).then_some(()))
    })?;
    cluster.wait_formed(TIMEOUT)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    cluster.wait_in_sync("__consumer_offsets", TIMEOUT)?;
    ledger.wait_served(cluster)?;
    ledger.write_small(cluster)?;

    cluster.kill9(survivor)?;
    ledger.wait_served(cluster)?;
    cluster.create_topic("later", 1, 2, &[])
}

#[test]
fn one_intact_node_of_three_restores_the_cluster() -> Result<()> {
    let (mut cluster, mut ledger) = start(&plan(3)?)?;
    lose_disks(&mut cluster, [2, 3])?;
    cluster.wait("doctor to name the command", TIMEOUT, |cluster| {
        let (code, report, _) = millrace(cluster, &["doctor", "-o", "json"])?;
        Ok((code == UNHEALTHY && report.contains("millrace storage recover-quorum")).then_some(()))
    })?;
    cluster.spawn(2)?;
    cluster.spawn(3)?;
    // They now belong to the cluster, and will copy the new quorum's log from its start.
    cluster.wait("the emptied nodes", TIMEOUT, |cluster| {
        // A survivor that was the leader rejects them instead of reporting them.
        let are_rejected = [2, 3].iter().all(|id| cluster.log_text(*id).contains("failed to join the quorum"));
        Ok((are_rejected || cluster.log_text(1).contains("voters run without their metadata")).then_some(()))
    })?;

    let dir = data(&cluster, 1);
    assert!(recover(&cluster, 1).unwrap_err().to_string().contains("stop it first"));
    cluster.kill9(1)?;
    assert!(succeed(&cluster, &["storage", "recover-quorum", &dir]).unwrap_err().to_string().contains("--yes"));
    assert!(succeed(&cluster, &["storage", "recover-quorum", &dir, "--dry-run"])?.contains("nodes: 2, 3"));
    assert!(recover(&cluster, 1)?.contains("the only voter of a new quorum"));
    assert!(recover(&cluster, 1)?.contains("nothing to recover"));

    cluster.spawn(1)?;
    assert_healed(&mut cluster, &mut ledger, 1)
}

#[test]
fn nodes_with_new_ids_replace_two_lost_ones() -> Result<()> {
    let mut cluster = small(Plan::combined(Peer::Millrace, 3).broker(4).broker(5)).prepare()?;
    (1..=3).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    cluster.create_topic(TOPIC, PARTITIONS, 3, &[("retention.ms", "-1")])?;
    let mut ledger = Ledger::default();
    ledger.write_small(&mut cluster)?;
    lose_disks(&mut cluster, [2, 3])?;
    cluster.kill9(1)?;
    recover(&cluster, 1)?;
    [1, 4, 5].into_iter().try_for_each(|id| cluster.start_node(id))?;

    for id in ["3", "2"] {
        succeed(&cluster, &["broker", "drain", id, "--no-wait"])?;
    }
    cluster.wait("both drains", TIMEOUT, |cluster| {
        Ok((succeed(cluster, &["operation", "list"])?.matches(" done ").count() == 2).then_some(()))
    })?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    ledger.wait_served(&mut cluster)?;
    ledger.write_small(&mut cluster)
}

#[test]
fn a_survivor_outside_the_isr_leads_once_the_others_return_empty() -> Result<()> {
    let (mut cluster, mut ledger) = start(&plan(3)?)?;
    cluster.stop(1)?;
    lose_disks(&mut cluster, [2, 3])?;

    for id in [1, 2, 3] {
        cluster.spawn(id)?;
    }
    cluster.wait("the survivor's log to name the command", TIMEOUT, |cluster| {
        Ok(cluster.log_text(1).contains("2 of 3 voters run without their metadata").then_some(()))
    })?;
    for id in [1, 2, 3] {
        cluster.kill9(id)?;
    }

    assert!(recover(&cluster, 1)?.contains("orders-0, which has no surviving in-sync replica"));
    for id in [1, 2, 3] {
        cluster.spawn(id)?;
    }
    assert_healed(&mut cluster, &mut ledger, 1)
}

#[test]
fn running_brokers_follow_a_survivor_that_was_behind() -> Result<()> {
    let (mut cluster, mut ledger) = start(&small(Plan::split(Peer::Millrace, 3, 3).dynamic()))?;
    cluster.kill9(101)?;
    cluster.create_topic("forgotten", 1, 3, &[])?;
    let (old_producer, _) = cluster.on_any_broker(|conn| conn.init_producer_id())?;
    lose_disks(&mut cluster, [102, 103])?;

    recover(&cluster, 101)?;
    for id in [101, 102, 103] {
        cluster.spawn(id)?;
    }
    assert_healed(&mut cluster, &mut ledger, 101)?;
    for id in cluster.brokers() {
        assert!(cluster.connect(id)?.init_producer_id()?.0 > old_producer);
    }
    Ok(())
}

#[test]
fn an_old_majority_that_returns_stops_and_then_joins_the_new_quorum() -> Result<()> {
    let (mut cluster, mut ledger) = start(&plan(3)?.set("min.insync.replicas", "1"))?;
    cluster.kill9(1)?;
    ledger.clone().write_small(&mut cluster)?;
    cluster.pause(2)?;
    cluster.pause(3)?;

    recover(&cluster, 1)?;
    cluster.start_node(1)?;
    ledger.write_small(&mut cluster)?;
    ledger.write_small(&mut cluster)?;

    cluster.resume(2)?;
    cluster.resume(3)?;
    millrace_tests::harness::proc::wait_for("the old controllers to stop", TIMEOUT, || {
        cluster.reap()?;
        Ok((cluster.pid(2).is_none() && cluster.pid(3).is_none()).then_some(()))
    })?;
    assert!(cluster.logged_errors().iter().any(|line| line.contains("belongs to a recovered quorum")));

    cluster.spawn(2)?;
    cluster.spawn(3)?;
    assert_healed(&mut cluster, &mut ledger, 1)?;
    assert!(cluster.spec(2).data_dir().join("__cluster_metadata.superseded-1").is_dir());
    Ok(())
}

#[test]
fn a_broker_keeps_the_logs_that_the_survivor_does_not_assign_to_it() -> Result<()> {
    let on_broker =
        |name, id| NewTopic { name, partitions: -1, replicas: -1, assignment: vec![vec![id]], configs: Vec::new() };
    let mut cluster = Cluster::start(&small(Plan::split(Peer::Millrace, 2, 3).dynamic()))?;
    cluster.create(&on_broker("moved", 1))?;
    // A restarted controller is ready once it follows the leader.
    cluster.restart(101)?;
    Writer::idempotent(&cluster)?.write("moved", 0, 7001..7002)?;
    cluster.kill9(101)?;

    cluster.create(&on_broker("forgotten", 2))?;
    Writer::idempotent(&cluster)?.write("forgotten", 0, 7002..7003)?;
    assert_eq!(cluster.connect(2)?.reassign("moved", 0, Some(&[2]))?, 0);
    let wait_for_replica = |cluster: &mut Cluster, id| {
        cluster.wait("the assignment", TIMEOUT, |cluster| {
            Ok((cluster.connect(2)?.partitions("moved")?[0].replicas == [id]).then_some(()))
        })
    };
    wait_for_replica(&mut cluster, 2)?;

    lose_disks(&mut cluster, [102, 103])?;
    recover(&cluster, 101)?;
    cluster.spawn(101)?;
    wait_for_replica(&mut cluster, 1)?;
    cluster.restart(2)?;

    // The operator repeats the lost reassignment.
    assert_eq!(cluster.connect(2)?.reassign("moved", 0, Some(&[2]))?, 0);
    wait_for_replica(&mut cluster, 2)?;
    cluster.restart(2)?;
    cluster.stop(2)?;

    let dump = succeed(&cluster, &["storage", "dump", &data(&cluster, 2), "--records", "-o", "json"])?;
    assert!(dump.contains("\"7001\"") && dump.contains("\"7002\""), "{dump}");
    Ok(())
}

#[test]
fn the_most_complete_surviving_log_leads_although_the_survivor_knows_another_leader() -> Result<()> {
    let plan = small(Plan::split(Peer::Millrace, 2, 2).combined_node(3).dynamic());
    let mut cluster = histories::start(&plan, &[1, 2, 3], "delete", "2")?;
    cluster.restart(101)?;
    histories::put(&cluster, &[("early", Some("1"))])?;
    cluster.kill9(101)?;

    cluster.pause(1)?;
    histories::wait_for_isr(&mut cluster, &[2, 3])?;
    histories::put(&cluster, &[("late", Some("1"))])?;
    histories::put(&cluster, &[("late", Some("2"))])?;

    cluster.kill9(2)?;
    lose_disks(&mut cluster, [3, 102])?;
    recover(&cluster, 101)?;
    cluster.resume(1)?;
    cluster.spawn(101)?;
    cluster.wait("the recovered metadata", TIMEOUT, |cluster| {
        Ok((cluster.connect(1)?.partitions(histories::TOPIC)?[0].leader_epoch >= SKIPPED_EPOCHS).then_some(()))
    })?;
    cluster.start_node(3)?;
    histories::wait_for_isr(&mut cluster, &[1, 3])?;

    cluster.start_node(2)?;
    histories::expect_everywhere(&mut cluster, &[("early", "1"), ("late", "2")])
}
