//! A cluster configuration neither lapses on a broker nor deletes records without a question.

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, free_port};

use super::{TIMEOUT, attempt, create_on, run, wait_for_output, write_backlog};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

#[track_caller]
fn assert_asks(cluster: &Cluster, line: &str, loss: &str) {
    let (code, output) = attempt(cluster, 1, line).unwrap();
    assert!(code == 2 && output.contains(loss), "{line}: {output}");
}

fn replace_disk(cluster: &mut Cluster, id: i32) -> Result<()> {
    cluster.kill9(id)?;
    Ok(std::fs::remove_dir_all(cluster.spec(id).data_dir())?)
}

#[test]
fn a_broker_with_a_new_disk_never_serves_without_the_authorizer() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3))?;
    create_on(&mut cluster, "payroll", &[1, 2, 3])?;
    run(&cluster, &format!("configuration create p -c {AUTHORIZER} -c allow.everyone.if.no.acl.found=true"))?;
    run(&cluster, "configuration apply p")?;

    // No broker may restart now.
    run(&cluster, "broker maintenance start 2")?;
    run(&cluster, "acl add alice read topic payroll")?;
    replace_disk(&mut cluster, 3)?;
    cluster.start_node(3)?;

    let (code, output) = attempt(&cluster, 3, "topic delete payroll --yes")?;
    assert_eq!(code, 4, "{output}");
    Ok(())
}

#[test]
fn a_broker_that_a_rollout_has_changed_keeps_the_authorizer_on_a_new_disk() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 3, 1))?;
    create_on(&mut cluster, "payroll", &[1, 2, 3])?;
    run(&cluster, &format!("configuration create p -c {AUTHORIZER} -c allow.everyone.if.no.acl.found=true"))?;

    // Its own maintenance delays no broker, so the rollout stops at broker 2.
    run(&cluster, "broker maintenance start 1")?;
    run(&cluster, "configuration apply p --no-wait")?;
    cluster.wait("the turn of broker 2", TIMEOUT, |cluster| {
        Ok(attempt(cluster, 2, "operation describe 1")?.1.contains("changed").then_some(()))
    })?;
    run(&cluster, "acl add alice read topic payroll")?;

    replace_disk(&mut cluster, 1)?;
    cluster.start_node(1)?;
    let (code, output) = attempt(&cluster, 1, "topic delete payroll --yes")?;
    assert_eq!(code, 4, "{output}");
    Ok(())
}

#[test]
fn a_broker_that_cannot_run_the_applied_revision_does_not_join() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3))?;
    run(&cluster, "configuration create strict -c group.max.session.timeout.ms=10000")?;
    run(&cluster, "configuration apply strict")?;

    replace_disk(&mut cluster, 3)?;
    let spec = cluster.spec(3).clone();
    *cluster.spec_mut(3)? = spec.clone().set("group.min.session.timeout.ms", "20000");
    let log = cluster.start_failing(3, TIMEOUT)?;
    assert!(log.contains("does not start with strict:1") && log.contains("group.min.session.timeout.ms"), "{log}");

    *cluster.spec_mut(3)? = spec;
    cluster.start_node(3)?;
    assert!(run(&cluster, "config explain broker 3 group.max.session.timeout.ms")?.contains("strict:1"));
    Ok(())
}

#[test]
fn an_old_copy_of_the_revision_on_a_second_disk_does_not_return() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 2, 1))?;
    run(&cluster, "configuration create p -c num.partitions=7 -c offsets.retention.minutes=20000")?;
    run(&cluster, "configuration apply p")?;
    assert_asks(&cluster, "configuration rollback", "offsets.retention.minutes becomes 10080, and was 20000");

    let second = cluster.spec(2).data_dir();
    let first = second.with_file_name("first");
    cluster.stop(2)?;
    let dirs = format!("{},{}", first.display(), second.display());
    *cluster.spec_mut(2)? = cluster.spec(2).clone().set("log.dirs", &dirs);
    cluster.start_node(2)?;
    run(&cluster, "configuration revise p -u num.partitions")?;
    run(&cluster, "configuration apply p")?;

    cluster.stop(2)?;
    std::fs::remove_dir_all(first)?;
    cluster.start_node(2)?;
    let explained = run(&cluster, "config explain broker 2 num.partitions")?;
    assert!(!explained.contains("p:1"), "{explained}");
    Ok(())
}

#[test]
fn a_topic_that_is_created_during_a_cancelled_rollout_gets_the_former_defaults() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3))?;
    run(&cluster, "configuration create p -c message.max.bytes=100000")?;
    run(&cluster, "configuration apply p --paused")?;

    // The active controller goes last, so the rollout stops at the second of the others.
    let mut others = cluster.ids();
    let active = cluster.active_controller()?;
    others.retain(|id| *id != active);
    cluster.pause(others[1])?;
    attempt(&cluster, others[0], "operation resume 1")?;

    let get = format!("config get broker {} message.max.bytes", others[0]);
    cluster.wait("its turn", TIMEOUT, |cluster| {
        Ok(attempt(cluster, others[0], &get)?.1.contains("100000").then_some(()))
    })?;
    create_on(&mut cluster, "during", &others[..1])?;
    attempt(&cluster, others[0], "operation cancel 1")?;
    cluster.resume(others[1])?;

    wait_for_output(&mut cluster, "operation describe 1", "cancelled")?;
    write_backlog(&cluster, "during")
}

#[test]
fn a_revision_keeps_a_later_dynamic_retention_and_a_rollback_asks() -> Result<()> {
    let cluster = Cluster::start(&Plan::combined(Peer::Millrace, 1))?;
    run(&cluster, "config set cluster log.retention.ms=3600000 --yes")?;
    run(&cluster, "configuration create p -c log.retention.hours=72")?;
    run(&cluster, "configuration apply p")?;
    assert_asks(&cluster, "configuration rollback", "becomes 3600000, and was 259200000");

    run(&cluster, "config set cluster log.retention.ms=-1")?;
    run(&cluster, "configuration revise p -c message.max.bytes=2000000")?;
    run(&cluster, "configuration apply p")?;
    assert!(run(&cluster, "config explain cluster log.retention.ms")?.contains("-1"));

    run(&cluster, "configuration revise p -c log.retention.hours=96")?;
    assert_asks(&cluster, "configuration apply p", "becomes 345600000, and was -1");
    Ok(())
}

#[test]
fn a_change_of_retention_is_compared_with_each_brokers_file() -> Result<()> {
    let plan = Plan::combined(Peer::Millrace, 2).set("log.retention.bytes", "50000000");
    let plan = plan.set_on(1, "log.retention.hours", "8760").set_on(2, "log.retention.minutes", "90");
    let mut cluster = Cluster::start(&plan)?;

    assert_asks(&cluster, "config set cluster log.retention.ms=30d", "and was 31536000000");
    assert_asks(&cluster, "config set broker 1 log.retention.ms=30d", "and was 31536000000");
    run(&cluster, "config set broker 2 log.retention.ms=3d")?;
    assert_asks(&cluster, "config unset broker 2 log.retention.ms", "becomes 5400000,");

    run(&cluster, "config set cluster log.retention.bytes=-1")?;
    assert_asks(&cluster, "config unset cluster log.retention.bytes", "becomes 50000000,");

    cluster.create_topic("orders", 1, 2, &[("retention.ms", "432000000")])?;
    assert_asks(&cluster, "topic alter orders --delete-config retention.ms", "becomes 259200000,");
    Ok(())
}

#[test]
fn the_retention_of_an_unreachable_broker_is_not_lowered_silently() -> Result<()> {
    let plan = Plan::split(Peer::Millrace, 2, 1).set_on(2, "log.retention.hours", "8760");
    let plan = plan.set_on(2, "advertised.listeners", &format!("PLAINTEXT://127.0.0.1:{}", free_port()?));
    let mut cluster = plan.prepare()?;
    cluster.ids().into_iter().try_for_each(|id| cluster.spawn(id))?;
    cluster.wait("both brokers", TIMEOUT, |cluster| {
        Ok((cluster.on_any_broker(|conn| conn.brokers())?.len() == 2).then_some(()))
    })?;

    let (code, output) = attempt(&cluster, 1, "config set cluster log.retention.ms=30d")?;
    assert!(code == 3 && output.contains("(broker 2)"), "{output}");
    Ok(())
}
