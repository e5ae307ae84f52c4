//! Drains a data directory, then its whole broker, under load.

use std::process::Command;

use millrace_tests::cluster::{BreakableDisk, Cluster, Plan, Plane};
use millrace_tests::harness::{Peer, program};
use millrace_tests::raw::{Batch, ProducePart, sample_batch};
use serde_json::Value;

use super::background_producer::BackgroundProducer;
use super::{TIMEOUT, TOPIC, millrace};

const LEAVING: i32 = 3;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;

/// The replica count of each of the broker's directories, sorted by path.
fn held(cluster: &Cluster) -> anyhow::Result<Vec<u64>> {
    let output = millrace(cluster, &["broker", "log-dirs", &LEAVING.to_string(), "-o", "json"])?;
    let mut dirs: Vec<Value> = serde_json::from_str(&output)?;
    dirs.sort_by_key(|dir| dir["path"].to_string());
    Ok(dirs.iter().filter_map(|dir| dir["replicas"].as_u64()).collect())
}

#[test]
fn an_added_directory_receives_new_partitions() -> anyhow::Result<()> {
    let mut cluster = Plan::combined(Peer::Millrace, 3).prepare()?;
    let home = cluster.spec(LEAVING).dir.path().to_owned();
    let (first, second) = (home.join("a").display().to_string(), home.join("b").display().to_string());
    *cluster.spec_mut(LEAVING)? = cluster.spec(LEAVING).clone().set("log.dirs", &first);
    (1..=3).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    cluster.create_topic(TOPIC, 4, 3, &[])?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    assert_eq!(held(&cluster)?, [4]);
    cluster.stop(LEAVING)?;
    *cluster.spec_mut(LEAVING)? = cluster.spec(LEAVING).clone().set("log.dirs", &format!("{first},{second}"));
    cluster.start_node(LEAVING)?;
    cluster.create_topic("later", 4, 3, &[])?;
    cluster.wait_in_sync("later", TIMEOUT)?;
    assert_eq!(held(&cluster)?, [4, 4], "the empty directory must be preferred");
    Ok(())
}

#[test]
fn a_directory_drain_waits_for_space() -> anyhow::Result<()> {
    let mut cluster = Plan::combined(Peer::Millrace, 3).prepare()?;
    let home = cluster.spec(LEAVING).dir.path().to_owned();
    let disk = BreakableDisk::mount(&home.join("b"), 32 << 10)?;
    let [source, target] = [home.join("a"), disk.path().join("data")].map(|path| path.display().to_string());
    *cluster.spec_mut(LEAVING)? = cluster.spec(LEAVING).clone().set("log.dirs", &format!("{source},{target}"));
    (1..=3).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    cluster.create_topic(TOPIC, 2, 3, &[])?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    let batch = sample_batch(1024, 1024);
    for (partition, view) in (0..).zip(cluster.leaders(TOPIC)?) {
        let part = ProducePart { topic: TOPIC, partition, batch: &batch };
        cluster.wait("a write", TIMEOUT, |cluster| {
            Ok((cluster.connect(view.leader)?.produce(&part, -1)?.error == 0).then_some(()))
        })?;
    }
    let filler = disk.leave_free(3)?;
    let drain = |cluster: &mut Cluster, operation: i64| {
        millrace(cluster, &["broker", "drain", &LEAVING.to_string(), "--directory", &source, "--no-wait"])?;
        let is_warning = |line: &str| line.contains("keep 5 % of") && line.contains(&format!("operation={operation}"));
        cluster
            .wait("a warning", TIMEOUT, |cluster| Ok(cluster.log_text(LEAVING).lines().any(is_warning).then_some(())))
    };
    drain(&mut cluster, 1)?;
    millrace(&cluster, &["operation", "cancel", "1"])?;
    drain(&mut cluster, 2)?;
    assert_eq!(held(&cluster)?, [1, 1]);
    drop(filler);
    cluster.wait("the move", TIMEOUT, |cluster| Ok((held(cluster)? == [0, 2]).then_some(())))
}

/// The command submits the drain to the directory's broker, and reads its state from the bootstrap server.
#[test]
fn a_directory_is_drained_through_a_lagging_broker() -> anyhow::Result<()> {
    let mut cluster = Plan::split(Peer::Millrace, 2, 1).namespaces().prepare()?;
    let home = cluster.spec(2).dir.path().to_owned();
    let dirs = ["a", "b"].map(|name| home.join(name).display().to_string());
    *cluster.spec_mut(2)? = cluster.spec(2).clone().set("log.dirs", &dirs.join(","));
    cluster.ids().into_iter().try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    let [lagging, owner] = [1, 2].map(|id| cluster.spec(id).addr());
    let run = |address: &str, args: &[&str]| {
        Command::new(program("millrace")).args(["--timeout", "60", "-b", address]).args(args).output()
    };
    cluster.cut(cluster.controllers()[0], 1, Plane::All)?;
    std::thread::scope(|scope| {
        let drain = scope.spawn(|| run(&lagging, &["broker", "drain", "2", "--directory", &dirs[1]]));
        cluster.wait("the operation", TIMEOUT, |_| {
            Ok(run(&owner, &["operation", "describe", "1"])?.status.success().then_some(()))
        })?;
        cluster.heal()?;
        let output = drain.join().unwrap()?;
        assert!(output.status.success(), "{output:?}");
        Ok(())
    })
}

#[test]
fn a_directory_and_then_its_broker_are_drained() -> anyhow::Result<()> {
    let mut cluster = Plan::combined(Peer::Millrace, 3).prepare()?;
    let home = cluster.spec(LEAVING).dir.path().to_owned();
    let (first, second) = (home.join("a").display().to_string(), home.join("b").display().to_string());
    let spec = cluster.spec(LEAVING).clone().set("log.dirs", &format!("{first},{second}"));
    *cluster.spec_mut(LEAVING)? = spec;
    (1..=3).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    cluster.create_topic(TOPIC, 12, 2, &[])?;
    let producer = BackgroundProducer::start(&cluster, TOPIC)?;
    producer.wait_for_acks(&mut cluster, 200)?;
    let before = held(&cluster)?;
    assert!(before.iter().all(|count| *count > 0), "{before:?}");

    let id = LEAVING.to_string();
    let output = millrace(&cluster, &["broker", "drain", &id, "--directory", &second])?;
    assert!(
        output.starts_with(&format!("{} replica(s) moved away from {second} of broker {id}\n", before[1])),
        "{output}"
    );
    assert_eq!(held(&cluster)?, [before[0] + before[1], 0]);
    cluster.create_topic("later", 6, 2, &[])?;
    let later = held(&cluster)?;
    assert!(later[0] > before[0] + before[1] && later[1] == 0, "{later:?}");
    producer.wait_for_acks(&mut cluster, 200)?;

    // With `--no-wait`, the drain continues in the background.
    let output = millrace(&cluster, &["broker", "drain", &id, "--no-wait", "-o", "json"])?;
    let output: Value = serde_json::from_str(&output)?;
    let operation = output["operation"].to_string();
    cluster.wait("the end of the operation", TIMEOUT, |cluster| {
        let output = millrace(cluster, &["operation", "describe", &operation, "-o", "json"])?;
        let output: Value = serde_json::from_str(&output)?;
        anyhow::ensure!(output["reason"].is_null(), "{output}");
        Ok((output["state"] == "done").then_some(()))
    })?;
    let brokers: Value = serde_json::from_str(&millrace(&cluster, &["broker", "list", "-o", "json"])?)?;
    assert_eq!(brokers[2]["drained"], true, "{brokers}");
    for topic in [TOPIC, "later"] {
        assert!(cluster.leaders(topic)?.iter().all(|view| !view.replicas.contains(&LEAVING)));
    }
    // The drained broker returns one error and closes the connection, so the client refreshes all its leaders.
    let batch = Batch::of_values([&b"late"[..]], 0).encode();
    // The drain ends with an election.
    let leader = cluster.wait("all brokers to name the preferred leader", TIMEOUT, |cluster| {
        let mut views = Vec::new();
        for id in cluster.brokers() {
            let view = cluster.connect(id)?.partitions(TOPIC)?.swap_remove(0);
            views.extend([view.leader, view.replicas[0]]);
        }
        Ok(views.iter().all(|id| *id == views[0]).then_some(views[0]))
    })?;
    let other = if leader == 1 { 2 } else { 1 };
    for (id, stays) in [(other, true), (LEAVING, false)] {
        let mut client = cluster.connect(id)?;
        let mut write = || client.produce(&ProducePart { topic: TOPIC, partition: 0, batch: &batch }, 1);
        assert_eq!(write()?.error, NOT_LEADER_OR_FOLLOWER);
        assert_eq!((0..10).all(|_| write().is_ok()), stays, "broker {id}");
    }
    producer.wait_for_acks(&mut cluster, 200)?;
    producer.check(&cluster, TOPIC)?;
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}
