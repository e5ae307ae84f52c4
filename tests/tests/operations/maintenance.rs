//! Maintenance mode keeps leadership away from a broker, and never makes a partition unavailable.

use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::Peer;
use serde_json::{Value, json};

use super::background_producer::BackgroundProducer;
use super::{TIMEOUT, TOPIC, millrace};
use crate::command::conventions::Cli;

/// How many partitions `leader` leads according to each of the brokers.
fn leaderships(cluster: &Cluster, leader: i32, brokers: &[i32]) -> anyhow::Result<Vec<usize>> {
    let count = |id: &i32| Ok(cluster.connect(*id)?.partitions(TOPIC)?.iter().filter(|p| p.leader == leader).count());
    brokers.iter().map(count).collect()
}

#[test]
fn leadership_stays_away_across_restarts_and_failover_and_then_returns() -> anyhow::Result<()> {
    let plan = Plan::combined(Peer::Millrace, 3).set("leader.imbalance.check.interval.seconds", "1");
    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic(TOPIC, 6, 3, &[])?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    let producer = BackgroundProducer::start(&cluster, TOPIC)?;

    // Its restart also changes the active controller.
    let node = cluster.active_controller()?;
    let id = node.to_string();
    let out = millrace(&cluster, &["broker", "maintenance", "start", &id, "--wait", "60"])?;
    assert!(out.contains(&format!("it is safe to stop node {node}")), "{out}");
    assert_eq!(leaderships(&cluster, node, &[1, 2, 3])?, [0, 0, 0]);

    cluster.stop(node)?;
    producer.wait_for_acks(&mut cluster, 10)?;
    cluster.start_node(node)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    cluster.wait_controller_reachable(TIMEOUT)?;
    let refused = millrace(&cluster, &["leader", "elect", TOPIC]).unwrap_err().to_string();
    assert!(refused.contains("PREFERRED_LEADER_NOT_AVAILABLE"), "{refused}");

    let brokers: Value = serde_json::from_str(&millrace(&cluster, &["broker", "list", "-o", "json"])?)?;
    for broker in brokers.as_array().into_iter().flatten() {
        let is_node = broker["id"] == node;
        assert!(broker["maintenance"] == is_node && (broker["leaders"] == 0) == is_node, "{brokers:#}");
    }

    let out = millrace(&cluster, &["broker", "maintenance", "stop", &id])?;
    assert_eq!(out, format!("broker {node} has left maintenance mode and leads 2 partition(s)\n"));
    producer.wait_for_acks(&mut cluster, 10)?;
    assert_eq!(producer.errors(), [""; 0]);
    producer.check(&cluster, TOPIC).map(drop)
}

#[test]
fn the_command_says_what_stopping_the_node_would_break() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).stable_controller())?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", cluster.addr(1).to_string())] };
    let start = |args: &str| -> anyhow::Result<(i32, Value)> {
        let (code, out, err) = cli.run(&format!("broker maintenance start {args} -o json"));
        Ok((code, serde_json::from_str(&out).map_err(|_| anyhow::anyhow!("{args}: {code} {out}{err}"))?))
    };
    for (name, replicas) in [("single", vec![1]), ("pair", vec![1, 2]), ("triple", vec![1, 2, 3])] {
        cluster.create(&NewTopic {
            name,
            partitions: -1,
            replicas: -1,
            assignment: vec![replicas],
            configs: Vec::new(),
        })?;
        cluster.wait_in_sync(name, TIMEOUT)?;
    }

    for args in ["1 --dry-run", "1"] {
        assert_eq!(cli.json("broker list")[0]["maintenance"], false);
        let (code, started) = start(args)?;
        assert_eq!((code, &started["leaders_moved"], &started["still_leads"]), (6, &json!(2), &json!(["single-0"])));
        let risks = json!([
            "1 partition(s) would be offline, because no other replica is in sync: single-0",
            "1 partition(s) would fall below min.insync.replicas, and reject writes with acks=all: pair-0",
        ]);
        assert_eq!(started["risks"], risks);
    }
    std::fs::write(home.path().join("records"), "one\n")?;
    cli.json("produce single records");

    // Broker 1 may stop at any moment.
    let (code, second) = start("3 --dry-run")?;
    let risks = second["risks"].to_string();
    assert!(code == 6 && risks.contains("triple-0") && risks.contains("lose its majority"), "{second:#}");

    cli.json("topic delete single pair triple --yes");
    assert_eq!(start("1 --wait 60")?.0, 0);
    cluster.kill9(3)?;
    cluster.wait_controller_reachable(TIMEOUT)?;
    cluster.wait("the dead voter to count", TIMEOUT, |_| {
        let (code, out, _) = cli.run("broker maintenance start 1");
        Ok((code == 6 && out.contains("it needs 2 of 3 voter(s)")).then_some(()))
    })?;

    for verb in ["start", "stop"] {
        let (code, _, err) = cli.run(&format!("broker maintenance {verb} 9"));
        assert!(code == 1 && err.contains("BROKER_ID_NOT_REGISTERED"), "{code} {err}");
    }
    Ok(())
}
