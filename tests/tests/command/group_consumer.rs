//! `millrace consume --group` is a regular group member.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::time::Duration;

use kafka_protocol::messages::{GroupId, LeaveGroupRequest};
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::proc::{signal, wait_for};
use millrace_tests::harness::{Broker, Peer, Spec};
use millrace_tests::raw::Conn;
use rustix::process::Signal;
use serde_json::Value;

use crate::command::records::{command, shell};
use crate::link_kafka::writer::Writer;

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn committed_offsets_are_shared_with_other_clients() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let home = tempfile::tempdir()?;
    let run = |line: &str| shell(home.path(), &broker.addr(), line);
    run("millrace topic create t; seq 10 | millrace produce t");
    assert_eq!(run("millrace consume t --group g --count 4"), "1\n2\n3\n4\n");
    assert_eq!(run("kcat -b $B -q -G g -c 2 -X auto.offset.reset=earliest t 2>/dev/null"), "5\n6\n");
    assert_eq!(run("millrace consume t --group g"), "7\n8\n9\n10\n");
    assert_eq!(run("millrace consume t --group g"), "");
    assert_eq!(run("millrace consume t --group other --from 9"), "10\n");
    broker.stop().map(|_| ())
}

/// Consumes `records` of 1 KB as the group `g`, and calls `meanwhile` while the output's pipe is full.
fn consume_slowly(
    broker: &Broker,
    records: usize,
    meanwhile: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let home = broker.spec.dir.path();
    shell(home, &broker.addr(), &format!("seq -f %01000.0f {records} | millrace produce t"));

    let mut member =
        command(home, &broker.addr(), "exec millrace consume t --group g").stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(member.stdout.take().unwrap()).lines().map_while(Result::ok).peekable();
    lines.peek();
    meanwhile()?;

    let numbers: Vec<usize> = lines.map(|line| line.parse().unwrap()).collect();
    assert!(member.wait()?.success());
    assert!(numbers.iter().copied().eq(1..=records), "{} records", numbers.len());
    Ok(())
}

#[test]
fn records_that_arrive_during_a_run_are_left_for_the_next() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let run = |line: &str| shell(broker.spec.dir.path(), &broker.addr(), line);
    run("millrace topic create t");

    consume_slowly(&broker, 3500, || {
        run("echo later | millrace produce t");
        Ok(())
    })?;
    assert_eq!(run("millrace consume t --group g"), "later\n");
    broker.stop().map(drop)
}

/// The test removes the member as its session timeout would.
#[test]
fn a_member_that_a_slow_reader_has_blocked_repeats_nothing() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let run = |line: &str| shell(broker.spec.dir.path(), &broker.addr(), line);
    run("millrace topic create t");

    for records in [500, 3500] {
        consume_slowly(&broker, records, || {
            let groups: Value = serde_json::from_str(&run("millrace group describe g -o json"))?;
            let id = groups[0]["members"][0]["id"].as_str().unwrap().to_owned();
            let request = LeaveGroupRequest::default().with_group_id(GroupId("g".into())).with_member_id(id.into());
            assert_eq!(Conn::open(broker.port())?.request(1, &request)?.error_code, 0);
            Ok(())
        })?;
        assert_eq!(run("millrace consume t --group g"), "");
    }
    broker.stop().map(drop)
}

#[test]
fn a_start_at_the_end_is_committed_and_an_offset_beyond_it_is_reset() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let run = |line: &str| shell(broker.spec.dir.path(), &broker.addr(), line);
    run("millrace topic create t; echo before | millrace produce t");

    assert_eq!(run("millrace consume t --group g --from end"), "");
    run("echo after | millrace produce t");
    assert_eq!(run("millrace consume t --group g --from end"), "after\n");

    assert_eq!(Conn::open(broker.port())?.commit("g", "t", 100)?, 0);
    assert_eq!(run("millrace consume t --group g 2> warnings"), "before\nafter\n");
    assert!(run("cat warnings").contains("no longer has offset 100"));
    broker.stop().map(drop)
}

#[test]
fn the_end_is_before_an_open_transaction() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 1))?;
    cluster.create_topic("t", 1, 1, &[])?;
    let home = tempfile::tempdir()?;
    let run = |line: &str| shell(home.path(), &cluster.bootstrap(), line);
    let writer = Writer::transactional(&cluster, "application")?;
    writer.write("t", 0, 0..3)?;

    assert_eq!(run("millrace consume t --group committed --from end"), "");
    assert_eq!(run("millrace consume t --group all --from end --uncommitted"), "");
    writer.commit()?;
    assert_eq!(run("timeout 60 millrace consume t --group committed --follow --count 3").lines().count(), 3);
    assert_eq!(run("millrace consume t --group all"), "");
    Ok(())
}

#[test]
fn following_finds_new_partitions_and_warns_of_a_recreated_topic() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let home = broker.spec.dir.path();
    let run = |line: &str| shell(home, &broker.addr(), line);
    let wait_for_text = |file: &str, text: &str| {
        wait_for(text, TIMEOUT, || Ok(std::fs::read_to_string(home.join(file))?.contains(text).then_some(())))
    };
    run("millrace topic create t; echo one | millrace produce t; touch alone member");

    let mut alone = command(home, &broker.addr(), "exec millrace consume t --follow &> alone").spawn()?;
    run("millrace group reset-offsets g --topic t --to-offset 0 --yes");
    let mut member =
        command(home, &broker.addr(), "exec millrace consume t -g g -F --from end -n 2 > member").spawn()?;
    wait_for_text("alone", "one")?;
    wait_for_text("member", "one")?;

    run("millrace topic alter t -p 2 --yes; echo two | millrace produce t -p 1");
    wait_for_text("alone", "two")?;
    wait_for_text("member", "two")?;
    assert!(member.wait()?.success());

    signal(alone.id(), Signal::STOP)?;
    run("millrace topic delete t --yes; millrace topic create t -p 2; seq 2 | millrace produce t -p 0");
    signal(alone.id(), Signal::CONT)?;
    let warned = wait_for_text("alone", "topic t was recreated");
    alone.kill()?;
    alone.wait()?;
    warned.and(broker.stop().map(drop))
}

/// The coordinator is killed, and the member rejoins at the new one.
#[test]
fn a_member_survives_a_coordinator_failover() -> anyhow::Result<()> {
    let mut cluster =
        Cluster::start(&Plan::combined(Peer::from_env(), 3).set("offsets.topic.replication.factor", "3"))?;
    cluster.create_topic("t", 1, 3, &[])?;
    let (home, address) = (tempfile::tempdir()?, cluster.bootstrap());
    let run = |line: &str| shell(home.path(), &address, line);
    let file = std::fs::File::create(home.path().join("read"))?;
    let reading = "exec millrace consume t --group g --follow";
    let mut member = command(home.path(), &address, reading).stdout(file).stderr(Stdio::inherit()).spawn()?;
    let read = || std::fs::read_to_string(home.path().join("read")).unwrap();
    run("echo one | millrace produce t");
    cluster.wait("the first record", TIMEOUT, |_| Ok((read() == "one\n").then_some(())))?;
    let output: Value = serde_json::from_str(&run("millrace group describe g -o json"))?;
    let coordinator = output[0]["coordinator"].as_i64().unwrap();
    cluster.kill9(i32::try_from(coordinator)?)?;
    run("echo two | millrace produce t");
    cluster.wait("the second record", TIMEOUT, |_| Ok(read().contains("two").then_some(())))?;
    signal(member.id(), Signal::INT)?;
    assert_eq!(member.wait()?.code(), Some(130));
    assert_eq!(run("millrace consume t --group g"), "");
    Ok(())
}

#[test]
fn partitions_are_shared_and_released_on_ctrl_c() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let (home, address) = (tempfile::tempdir()?, broker.addr());
    let run = |line: &str| shell(home.path(), &address, line);
    run("millrace topic create t --partitions 4");
    let start = |line: &str, to: &str| -> anyhow::Result<Child> {
        let file = std::fs::File::create(home.path().join(to))?;
        Ok(command(home.path(), &address, &format!("exec {line}")).stdout(file).stderr(Stdio::null()).spawn()?)
    };
    let seen = |file: &str| std::fs::read_to_string(home.path().join(file)).unwrap().lines().count();
    let mut ours = start("millrace consume t --group g --follow", "ours")?;
    let mut theirs = start("kcat -b $B -q -u -G g -X auto.offset.reset=earliest t", "theirs")?;
    // Produce one record per partition until both members have read something.
    let round = "for at in 0 1 2 3; do echo x | millrace produce t -p $at > /dev/null; done";
    wait_for("both members to read", TIMEOUT, || {
        run(round);
        Ok((seen("ours") > 0 && seen("theirs") > 0).then_some(()))
    })?;
    let members = || {
        let groups: Value = serde_json::from_str(&run("millrace group describe g -o json")).unwrap();
        groups[0]["members"].as_array().unwrap().len()
    };
    assert_eq!(members(), 2);
    signal(ours.id(), Signal::INT)?;
    assert_eq!(ours.wait()?.code(), Some(130));
    // The member left the group before it exited, so the other one need not wait for a session timeout.
    assert_eq!(members(), 1);
    let before = seen("theirs");
    run(round);
    wait_for("the other member to read everything", TIMEOUT, || Ok((seen("theirs") >= before + 4).then_some(())))?;
    theirs.kill()?;
    theirs.wait()?;
    broker.stop().map(|_| ())
}

#[test]
fn a_member_commits_and_leaves_on_sigterm() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let (home, address) = (tempfile::tempdir()?, broker.addr());
    let run = |line: &str| shell(home.path(), &address, line);
    run("millrace topic create t; echo one | millrace produce t; touch read");
    let mut member = command(home.path(), &address, "exec millrace consume t --group g --follow > read").spawn()?;
    wait_for("the record", TIMEOUT, || Ok((run("cat read") == "one\n").then_some(())))?;
    signal(member.id(), Signal::TERM)?;
    assert_eq!(member.wait()?.code(), Some(130));
    let groups: Value = serde_json::from_str(&run("millrace group describe g -o json"))?;
    assert!(groups[0]["state"] == "Empty" && groups[0]["lag"] == 0, "{groups}");
    broker.stop().map(drop)
}

/// The leader is also the broker that the command asks for metadata.
#[test]
fn consume_continues_after_its_broker_hangs_or_restarts() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 3, 1))?;
    cluster.create_topic("t", 1, 3, &[])?;
    let (home, address) = (tempfile::tempdir()?, cluster.bootstrap());
    let leader = cluster.leader("t", 0)?;
    let file = std::fs::File::create(home.path().join("read"))?;
    let follow = |timeout: u32| {
        let line = format!("exec millrace consume t --follow --from 1 --count 2 --timeout {timeout}");
        command(home.path(), &cluster.spec(leader).addr(), &line)
    };
    let (mut impatient, mut patient) = (follow(6), follow(60));
    let read = || std::fs::read_to_string(home.path().join("read")).unwrap();
    shell(home.path(), &address, "printf 'zero\\none\\n' | millrace produce t");

    let mut consumer = impatient.stdout(file.try_clone()?).spawn()?;
    cluster.wait("the first record", TIMEOUT, |_| Ok((read() == "one\n").then_some(())))?;
    cluster.pause(leader)?;
    let other = cluster.spec(leader % 3 + 1).addr();
    let others = [leader % 3 + 1, (leader + 1) % 3 + 1];
    cluster.wait("a new leader", TIMEOUT, |cluster| {
        Ok(others.contains(&cluster.connect(others[0])?.partitions("t")?[0].leader).then_some(()))
    })?;
    shell(home.path(), &other, "echo two | millrace produce t");
    assert_eq!((consumer.wait()?.code(), read().as_str()), (Some(0), "one\ntwo\n"));

    cluster.resume(leader)?;
    shell(home.path(), &other, "millrace topic trim t --before 2 --yes");
    cluster.wait_in_sync("t", TIMEOUT)?;
    let mut consumer = patient.stdout(file).spawn()?;
    cluster.wait("the record again", TIMEOUT, |_| Ok(read().ends_with("two\ntwo\n").then_some(())))?;
    cluster.brokers().into_iter().try_for_each(|id| cluster.kill9(id))?;
    cluster.brokers().into_iter().try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    shell(home.path(), &address, "echo three | millrace produce t");
    assert_eq!((consumer.wait()?.code(), read().as_str()), (Some(0), "one\ntwo\ntwo\nthree\n"));
    Ok(())
}

#[test]
fn a_topic_that_is_named_twice_is_read_once() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let run = |line: &str| shell(broker.spec.dir.path(), &broker.addr(), line);
    run("millrace topic create t; seq 2 | millrace produce t");
    assert_eq!(run("millrace consume t t --group g"), "1\n2\n");
    broker.stop().map(|_| ())
}

#[test]
fn readers_return_to_where_an_unclean_election_has_changed_the_log() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).set("offsets.topic.num.partitions", "1"))?;
    let configs = vec![("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
    cluster.create(&NewTopic { name: "t", partitions: -1, replicas: -1, assignment: vec![vec![1, 2]], configs })?;
    let home = tempfile::tempdir()?;
    let address = cluster.addr(3).to_string();
    let run = |line: &str| shell(home.path(), &address, line);

    run("seq 1 2 | millrace produce t; millrace consume t --group g");
    cluster.stop(2)?;
    run("seq 3 4 | millrace produce t");
    assert_eq!(run("millrace consume t --group g"), "3\n4\n");

    let mut follower = command(home.path(), &address, "exec millrace consume t -F -n 7 --timeout 60")
        .stdout(Stdio::piped())
        .spawn()?;
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.by_ref().take(4).eq(["1", "2", "3", "4"]));
    signal(follower.id(), Signal::STOP)?;

    cluster.kill9(1)?;
    cluster.start_node(2)?;
    cluster.wait("the election", TIMEOUT, |cluster| Ok(cluster.leader("t", 0).ok().filter(|leader| *leader == 2)))?;
    run("seq 11 13 | millrace produce t");
    signal(follower.id(), Signal::CONT)?;

    assert_eq!(lines.next().as_deref(), Some("11"));
    assert!(follower.wait()?.success());
    assert_eq!(run("millrace consume t --group g --dry-run 2>/dev/null"), "11\n12\n13\n");
    assert_eq!(run("millrace consume t --group g 2>/dev/null"), "11\n12\n13\n");
    Ok(())
}

#[test]
fn the_idle_timeout_does_not_hide_a_partition_without_a_leader() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 1))?;
    let home = tempfile::tempdir()?;
    let address = cluster.addr(1).to_string();
    shell(home.path(), &address, "millrace topic create t; seq -f %01000g 8000 | millrace produce t");

    let line = "exec millrace consume t --follow --idle 0.2 --timeout 2";
    let mut reader = command(home.path(), &address, line).stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(reader.stdout.take().unwrap()).lines();
    lines.next();
    cluster.kill9(1)?;

    assert!(lines.count() < 7999);
    assert!(!reader.wait()?.success());
    Ok(())
}
