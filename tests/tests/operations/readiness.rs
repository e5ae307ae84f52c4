//! Whoever waits for `/readyz`, or asks a command, stops no node that the cluster needs.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, free_port, http_get, program};

use super::background_producer::BackgroundProducer;
use super::{TIMEOUT, TOPIC, attempt, create_on, run, wait_for_output, write_backlog};

fn start(mut plan: Plan) -> Result<Cluster> {
    for id in plan.prepare()?.ids() {
        plan = plan.set_on(id, "http.listeners", &format!("127.0.0.1:{}", free_port()?));
    }
    Cluster::start(&plan)
}

fn readiness(cluster: &Cluster, id: i32) -> Result<String> {
    let (_, port) = cluster.spec(id).setting("http.listeners").and_then(|it| it.split_once(':')).context("no port")?;
    Ok(http_get(port.parse()?, "/readyz", "*/*").map(|(_, text)| text).unwrap_or_default())
}

fn wait_for(cluster: &mut Cluster, id: i32, part: &str) -> Result<()> {
    let what = format!("{part:?} from node {id}");
    cluster.wait(&what, TIMEOUT, |cluster| Ok(readiness(cluster, id)?.contains(part).then_some(())))
}

fn wait_ready(cluster: &mut Cluster, id: i32) -> Result<()> {
    wait_for(cluster, id, "ready\n")
}

fn empty_disk(cluster: &mut Cluster, id: i32) -> Result<()> {
    Ok(fs::remove_dir_all(cluster.spec(id).data_dir())?)
}

/// Stops each node in turn under load, changes it, and waits only for its readiness.
pub fn roll(plan: Plan, change: fn(&mut Cluster, i32) -> Result<()>) -> Result<()> {
    let mut cluster = start(plan)?;
    cluster.create_topic(TOPIC, 6, 3, &[("min.insync.replicas", "2")])?;
    let producer = BackgroundProducer::start(&cluster, TOPIC)?;
    producer.wait_for_acks(&mut cluster, 100)?;

    for id in cluster.ids().into_iter().rev() {
        cluster.stop(id)?;
        change(&mut cluster, id)?;
        cluster.spawn(id)?;
        wait_ready(&mut cluster, id)?;
    }

    producer.wait_for_acks(&mut cluster, 100)?;
    producer.check_without_errors(&cluster, TOPIC)
}

#[test]
fn every_disk_is_replaced_with_dedicated_controllers() -> Result<()> {
    roll(Plan::split(Peer::Millrace, 3, 3), empty_disk)
}

#[test]
fn every_disk_is_replaced_with_combined_nodes() -> Result<()> {
    roll(Plan::combined(Peer::Millrace, 3), empty_disk)
}

#[test]
fn an_emptied_controller_is_missing_until_it_votes() -> Result<()> {
    let mut cluster = start(Plan::split(Peer::Millrace, 1, 3).dynamic())?;
    wait_for_output(&mut cluster, "cluster status", "101,102,103")?;
    run(&cluster, "cluster can-stop 101 --wait 60")?;

    assert_eq!(attempt(&cluster, 1, "cluster can-stop 101 102 --allow-unavoidable")?.0, 6);

    cluster.stop(103)?;
    empty_disk(&mut cluster, 103)?;
    cluster.spawn(103)?;
    wait_for(&mut cluster, 103, "does not vote")?;

    let status = run(&cluster, "cluster status")?;
    assert!(status.contains("missing 103") && status.contains("Do not stop node 101"), "{status}");
    assert_eq!(attempt(&cluster, 1, "cluster can-stop 102 --allow-unavoidable")?.0, 6);
    assert_eq!(attempt(&cluster, 1, "cluster can-stop 9")?.0, 1);
    run(&cluster, "cluster can-stop 103").map(drop)
}

/// A new fetcher copies one response before its throttle applies, and a resumed one until it learns that it left the ISR.
fn write_long_backlog(cluster: &Cluster, topic: &str) -> Result<()> {
    (0..8).try_for_each(|_| write_backlog(cluster, topic))
}

/// Whether the metadata of `viewer` has broker `id` as unfenced.
fn lists(cluster: &Cluster, viewer: i32, id: i32) -> Result<bool> {
    Ok(cluster.connect(viewer)?.brokers()?.contains(&id))
}

/// Leaves the broker's replica out of the ISR, behind a throttle.
fn fall_behind(cluster: &mut Cluster, id: i32, topic: &str) -> Result<()> {
    run(cluster, &format!("config set topic {topic} follower.replication.throttled.replicas=* min.insync.replicas=1"))?;
    let leader = cluster.leader(topic, 0)?;

    cluster.pause(id)?;
    cluster.wait("its fencing", TIMEOUT, |cluster| Ok((!lists(cluster, leader, id)?).then_some(())))?;
    write_long_backlog(cluster, topic)?;

    // The resumed broker also lists itself before it learns that it was fenced, but then in the ISR.
    cluster.resume(id)?;
    cluster.wait("its return", TIMEOUT, |cluster| {
        let is_current = !cluster.connect(id)?.partitions(topic)?[0].isr.contains(&id);
        Ok((is_current && lists(cluster, id, id)? && lists(cluster, leader, id)?).then_some(()))
    })
}

#[test]
fn a_broker_that_falls_behind_is_unready_but_one_stays_ready() -> Result<()> {
    let plan = Plan::split(Peer::Millrace, 2, 1).set("broker.session.timeout.ms", "60000");
    let mut cluster = start(plan.set("replica.lag.time.max.ms", "3000"))?;
    cluster.restart(2)?;
    create_on(&mut cluster, "first", &[1, 2])?;
    run(&cluster, "config set cluster follower.replication.throttled.rate=100")?;
    wait_ready(&mut cluster, 2)?;

    fall_behind(&mut cluster, 2, "first")?;
    wait_for(&mut cluster, 2, "not in sync")?;
    let (code, decision) = attempt(&cluster, 1, "cluster can-stop 1 --allow-unavoidable")?;
    assert!(code == 6 && decision.contains("first-0"), "{decision}");

    let remedy = "config unset cluster follower.replication.throttled.rate";
    let (_, doctor) = attempt(&cluster, 1, "doctor")?;
    assert!(doctor.contains(remedy) && doctor.contains("node 1 must not stop"), "{doctor}");

    create_on(&mut cluster, "second", &[2, 1])?;
    fall_behind(&mut cluster, 1, "second")?;
    wait_for_output(&mut cluster, "cluster status", "2 under-replicated")?;
    wait_for(&mut cluster, 2, "not in sync")?;
    wait_ready(&mut cluster, 1)?;
    assert!(readiness(&cluster, 2)?.contains("not in sync"));

    run(&cluster, remedy)?;
    wait_ready(&mut cluster, 2)
}

#[test]
fn another_broker_is_ready_while_the_exempt_one_rebuilds_its_disk() -> Result<()> {
    let plan = Plan::split(Peer::Millrace, 3, 1).set("broker.session.timeout.ms", "60000");
    let mut cluster = start(plan.set("replica.lag.time.max.ms", "3000"))?;
    create_on(&mut cluster, TOPIC, &[2, 1])?;
    write_long_backlog(&cluster, TOPIC)?;
    run(&cluster, "config set cluster follower.replication.throttled.rate=100")?;
    run(&cluster, &format!("config set topic {TOPIC} follower.replication.throttled.replicas=*"))?;

    cluster.stop(1)?;
    empty_disk(&mut cluster, 1)?;
    cluster.spawn(1)?;
    wait_for(&mut cluster, 1, "replaced directory")?;
    cluster.restart(2)?;
    cluster.restart(3)?;

    for (id, topic, replicas) in [(2, "second", [3, 2]), (3, "third", [2, 3])] {
        create_on(&mut cluster, topic, &replicas)?;
        fall_behind(&mut cluster, id, topic)?;
    }
    wait_for_output(&mut cluster, "cluster status", "3 under-replicated")?;

    wait_for(&mut cluster, 3, "not in sync")?;
    wait_ready(&mut cluster, 2)?;
    assert!(readiness(&cluster, 1)?.contains("replaced directory"));
    assert!(readiness(&cluster, 3)?.contains("not in sync"));

    // The rate's debt, which would take hours, ends with the list.
    run(&cluster, "config unset topic third follower.replication.throttled.replicas")?;
    wait_ready(&mut cluster, 3)
}

#[test]
fn a_restarted_broker_holds_the_rollout_although_only_it_is_in_sync() -> Result<()> {
    let plan = Plan::split(Peer::Millrace, 3, 1).set("broker.session.timeout.ms", "60000");
    let mut cluster = start(plan.set("replica.lag.time.max.ms", "3000").set("readiness.rollout.delay.ms", "0"))?;
    run(&cluster, "config set cluster follower.replication.throttled.rate=100")?;
    for id in [1, 2, 3] {
        wait_ready(&mut cluster, id)?;
    }

    cluster.stop(3)?;
    for (id, topic, replicas) in [(1, "first", [2, 1]), (2, "second", [1, 2])] {
        create_on(&mut cluster, topic, &replicas)?;
        fall_behind(&mut cluster, id, topic)?;
    }
    wait_for_output(&mut cluster, "cluster status", "2 under-replicated")?;

    cluster.spawn(3)?;
    cluster.wait("the rollout to wait", TIMEOUT, |cluster| {
        let response = readiness(cluster, 3)?;
        assert_ne!(response, "ready\n");
        Ok(response.contains("a rollout must wait").then_some(()))
    })?;

    cluster.wait("one ready broker", TIMEOUT, |cluster| {
        let responses = [readiness(cluster, 1)?, readiness(cluster, 2)?];
        Ok((responses.iter().filter(|it| *it == "ready\n").count() == 1).then_some(()))
    })
}

#[test]
fn a_follower_that_its_peers_cannot_reach_does_not_count() -> Result<()> {
    let mut cluster = start(Plan::split(Peer::Millrace, 3, 1))?;
    create_on(&mut cluster, TOPIC, &[1, 2, 3])?;
    run(&cluster, "cluster can-stop 1 --wait 60")?;
    let original = cluster.spec(3).clone();

    // A stale address leads nowhere, or to another broker.
    for address in [format!("127.0.0.1:{}", free_port()?), cluster.addr(2).to_string()] {
        cluster.stop(3)?;
        *cluster.spec_mut(3)? = original.clone().set("advertised.listeners", &format!("PLAINTEXT://{address}"));
        cluster.spawn(3)?;
        wait_for(&mut cluster, 3, "have not reached")?;

        for line in ["cluster can-stop 1", "broker maintenance start 1 --dry-run"] {
            let (code, output) = attempt(&cluster, 1, line)?;
            assert!(code == 6 && output.contains("unreachable"), "{line}: {output}");
        }
    }

    cluster.stop(3)?;
    *cluster.spec_mut(3)? = original;
    cluster.spawn(3)?;
    wait_ready(&mut cluster, 3)
}

#[test]
fn a_rollout_waits_at_a_controller_while_another_is_down() -> Result<()> {
    let mut cluster = start(Plan::split(Peer::Millrace, 1, 3).set("readiness.rollout.delay.ms", "0"))?;
    wait_ready(&mut cluster, 102)?;
    cluster.stop(103)?;
    cluster.spawn(103)?;
    run(&cluster, "cluster can-stop 101 --wait 60")?;
    cluster.stop(101)?;
    wait_for_output(&mut cluster, "cluster can-stop 102", "lose its majority")?;

    wait_for(&mut cluster, 103, "node 102 may not stop")?;
    assert_eq!(readiness(&cluster, 102)?, "ready\n");
    cluster.spawn(101)?;
    wait_ready(&mut cluster, 103)
}

#[test]
fn a_configuration_restarts_no_voter_that_the_majority_needs() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 1, 1).combined_node(2).combined_node(3))?;
    cluster.create_topic(TOPIC, 1, 3, &[("min.insync.replicas", "2")])?;
    run(&cluster, "cluster can-stop 101 --wait 60")?;
    cluster.stop(101)?;
    wait_for_output(&mut cluster, "cluster can-stop 2", "lose its majority")?;

    run(&cluster, "configuration create c -c memory.limit=300000000")?;
    run(&cluster, "configuration apply c --no-wait")?;
    cluster.wait("the wait", TIMEOUT, |cluster| Ok(cluster.log_texts().contains("for c:1 waits").then_some(())))?;
    assert!([2, 3].iter().all(|id| !cluster.log_text(*id).contains("restarting to apply")));

    wait_for_output(&mut cluster, "operation describe 1", "may not stop: the controller quorum would lose")?;

    // The ISR shrinks while the restart waits for the voter.
    cluster.stop(1)?;
    cluster.spawn(101)?;
    cluster.wait("the wait for the replica", TIMEOUT, |cluster| {
        assert!([2, 3].iter().all(|id| !cluster.log_text(*id).contains("restarting to apply")));
        Ok(cluster.log_texts().contains("reject writes with acks=all: operations-0\n").then_some(()))
    })?;

    cluster.spawn(1)?;
    wait_for_output(&mut cluster, "operation describe 1 -o json", r#""state": "done""#).map(drop)
}

#[test]
fn a_configuration_restarts_no_broker_that_maintenance_needs() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 3, 1))?;
    cluster.create_topic(TOPIC, 1, 3, &[("min.insync.replicas", "2")])?;
    run(&cluster, "broker maintenance start 1 --wait 60")?;

    run(&cluster, "configuration create c -c memory.limit=300000000")?;
    run(&cluster, "configuration apply c --no-wait")?;
    cluster.wait("the wait", TIMEOUT, |cluster| {
        assert!([2, 3].iter().all(|id| !cluster.log_text(*id).contains("restarting to apply")));
        let (_, description) = attempt(cluster, 3, "operation describe 1")?;
        Ok((description.contains("broker 2 may not stop") && description.contains("maintenance")).then_some(()))
    })?;

    run(&cluster, "operation pause 1")?;
    run(&cluster, "broker maintenance stop 1")?;
    cluster.wait("the pause", TIMEOUT, |cluster| {
        assert!(!cluster.log_text(2).contains("restarting to apply"));
        Ok(cluster.log_text(2).contains("waits: the operation is paused").then_some(()))
    })?;

    run(&cluster, "operation resume 1")?;
    wait_for_output(&mut cluster, "operation describe 1 -o json", r#""state": "done""#)?;

    // Broker 1 restarts, broker 2 waits, and then broker 1 must wait to go back.
    run(&cluster, "broker maintenance start 1 --wait 60")?;
    run(&cluster, "configuration revise c -c memory.limit=310000000")?;
    run(&cluster, "configuration apply c --no-wait")?;
    wait_for_output(&mut cluster, "operation describe 2", "broker 2 may not stop")?;
    run(&cluster, "config set cluster maintenance.brokers=3")?;
    wait_for_output(&mut cluster, "operation describe 2", "unreachable: broker 3")?;
    run(&cluster, "operation cancel 2")?;
    wait_for_output(&mut cluster, "operation describe 2", "broker 1 may not stop")?;

    run(&cluster, "broker maintenance stop 3")?;
    wait_for_output(&mut cluster, "operation describe 2 -o json", r#""state": "cancelled""#).map(drop)
}

#[test]
fn an_emptied_broker_is_unready_although_the_others_were_too() -> Result<()> {
    let mut cluster = start(Plan::split(Peer::Millrace, 3, 1).set("readiness.rollout.delay.ms", "3600000"))?;
    create_on(&mut cluster, TOPIC, &[2, 3])?;
    write_backlog(&cluster, TOPIC)?;
    run(&cluster, "config set cluster follower.replication.throttled.rate=100")?;
    run(&cluster, &format!("config set topic {TOPIC} follower.replication.throttled.replicas=*"))?;

    // One of them may be exempt.
    cluster.wait("the delay to apply", TIMEOUT, |cluster| {
        let responses = [readiness(cluster, 1)?, readiness(cluster, 2)?];
        Ok(responses.iter().any(|it| it.contains("readiness.rollout.delay.ms has not passed")).then_some(()))
    })?;

    cluster.stop(3)?;
    empty_disk(&mut cluster, 3)?;
    cluster.spawn(3)?;
    cluster.wait("the replica to count", TIMEOUT, |cluster| {
        let response = readiness(cluster, 3)?;
        assert_ne!(response, "ready\n");
        Ok(response.contains("not in sync").then_some(()))
    })?;

    // The copy stays incomplete when its source stops.
    cluster.stop(2)?;
    cluster.wait("no leader", TIMEOUT, |cluster| {
        Ok((cluster.connect(3)?.partitions(TOPIC)?[0].leader < 0).then_some(()))
    })?;
    assert!(readiness(&cluster, 3)?.contains("not in sync"));
    assert_eq!(attempt(&cluster, 3, "cluster can-stop 2 --allow-unavoidable")?.0, 6);
    Ok(())
}

#[test]
fn an_emptied_broker_is_unready_even_if_it_is_the_only_one() -> Result<()> {
    let mut cluster = start(Plan::split(Peer::Millrace, 2, 1))?;
    create_on(&mut cluster, TOPIC, &[1, 2])?;
    write_backlog(&cluster, TOPIC)?;
    cluster.stop(2)?;
    cluster.stop(1)?;
    empty_disk(&mut cluster, 2)?;

    // At the second start, the directory is no longer new.
    for _ in 0..2 {
        cluster.spawn(2)?;
        cluster.wait("the replica to count", TIMEOUT, |cluster| {
            let response = readiness(cluster, 2)?;
            assert_ne!(response, "ready\n");
            Ok(response.contains("replaced directory").then_some(()))
        })?;
        cluster.kill9(2)?;
    }

    cluster.spawn(1)?;
    cluster.spawn(2)?;
    wait_ready(&mut cluster, 2)?;
    let mark = cluster.spec(2).data_dir().join(".rebuilding");
    cluster.wait("the end of the rebuild", TIMEOUT, |_| Ok((!mark.exists()).then_some(())))?;

    // With their disks, brokers can start one after the other.
    cluster.stop(2)?;
    cluster.stop(1)?;
    cluster.spawn(2)?;
    wait_ready(&mut cluster, 2)
}

#[test]
fn the_check_also_waits_for_its_bootstrap_server() -> Result<()> {
    let line = format!("-b 127.0.0.1:{} --timeout 1 cluster can-stop 1 --wait 4", free_port()?);
    let begun = Instant::now();
    let output = Command::new(program("millrace")).args(line.split(' ')).output()?;

    assert_eq!(output.status.code(), Some(3));
    assert!(begun.elapsed() >= Duration::from_secs(4));
    Ok(())
}

#[test]
fn a_listed_controller_is_unready_while_fewer_than_three_others_vote() -> Result<()> {
    let mut cluster = start(Plan::split(Peer::Millrace, 1, 3))?;
    run(&cluster, "cluster can-stop 103 --wait 60")?;
    cluster.stop(103)?;
    wait_for_output(&mut cluster, "cluster can-stop 102", "lose its majority")?;
    run(&cluster, "cluster remove-controller 103 --yes")?;

    empty_disk(&mut cluster, 103)?;
    cluster.spawn(103)?;
    let remedy = cluster.wait("the remedy", TIMEOUT, |cluster| {
        let log = cluster.log_text(103);
        Ok(log.split('`').find(|part| part.starts_with("millrace cluster add-controller")).map(str::to_owned))
    })?;
    assert!(readiness(&cluster, 103)?.contains("does not vote"));

    run(&cluster, remedy.trim_start_matches("millrace "))?;
    wait_ready(&mut cluster, 103)?;

    for id in [103, 102] {
        run(&cluster, &format!("cluster remove-controller {id} --yes"))?;
    }
    wait_for(&mut cluster, 102, "does not vote")
}

#[test]
fn a_configuration_restarts_no_leader_whose_successor_is_unreachable() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 3, 1))?;
    create_on(&mut cluster, TOPIC, &[1, 2, 3])?;
    let original = cluster.spec(3).clone();
    cluster.stop(3)?;
    let nowhere = format!("PLAINTEXT://127.0.0.1:{}", free_port()?);
    *cluster.spec_mut(3)? = original.clone().set("advertised.listeners", &nowhere);
    cluster.spawn(3)?;

    run(&cluster, "configuration create c -c memory.limit=300000000")?;
    run(&cluster, "configuration apply c --no-wait")?;
    cluster.wait("the wait", TIMEOUT, |cluster| {
        assert!([1, 2].iter().all(|id| !cluster.log_text(*id).contains("restarting to apply")));
        Ok(cluster.log_texts().contains("unreachable: node 3").then_some(()))
    })?;

    cluster.stop(3)?;
    *cluster.spec_mut(3)? = original;
    cluster.spawn(3)?;
    wait_for_output(&mut cluster, "operation describe 1 -o json", r#""state": "done""#).map(drop)
}
