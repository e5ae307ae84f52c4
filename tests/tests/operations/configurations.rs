//! Configuration rollouts under load: success, rollback when a broker cannot start, and controller failover.

use std::time::Duration;

use anyhow::Context;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use serde_json::Value;

use super::background_producer::BackgroundProducer;
use super::{TIMEOUT, TOPIC, millrace};

/// Enough for three rolling restarts on a busy machine.
const ROLLING: Duration = Duration::from_secs(180);

fn cli_json(cluster: &Cluster, args: &[&str]) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&millrace(cluster, &[args, &["-o", "json"]].concat())?)?)
}

/// The revision that each broker runs.
fn running(cluster: &Cluster, configuration: &str) -> anyhow::Result<Vec<Option<String>>> {
    let described = cli_json(cluster, &["configuration", "describe", configuration])?;
    let brokers = described["brokers"].as_array().context("no brokers")?;
    Ok(brokers.iter().map(|broker| broker["runs"].as_str().map(str::to_owned)).collect())
}

fn partitions(cluster: &mut Cluster, topic: &str) -> anyhow::Result<usize> {
    cluster.create_topic(topic, -1, -1, &[])?;
    Ok(cluster.leaders(topic)?.len())
}

#[test]
fn a_revision_is_rolled_out_and_back_under_load() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3))?;
    cluster.create_topic(TOPIC, 6, 3, &[("min.insync.replicas", "2")])?;
    let producer = BackgroundProducer::start(&cluster, TOPIC)?;
    producer.wait_for_acks(&mut cluster, 200)?;
    let before = cluster.pids();
    let settings = ["-c", "num.partitions=5", "-c", "log.retention.hours=3"];
    let made = cli_json(&cluster, &[&["configuration", "create", "small"][..], &settings].concat())?;
    assert_eq!(made["need_restart"], serde_json::json!(["num.partitions"]));
    let plan = millrace(&cluster, &["configuration", "apply", "small", "--dry-run"])?;
    assert!(plan.contains("brokers 1,2,3 restart, one at a time"), "{plan}");
    let refused = millrace(&cluster, &["configuration", "apply", "small"]).unwrap_err().to_string();
    assert!(refused.contains("retention.ms becomes 10800000") && refused.contains("--yes"), "{refused}");
    assert_eq!(millrace(&cluster, &["configuration", "apply", "small", "--yes"])?, "small:1 is applied\n");
    assert_eq!(running(&cluster, "small")?, vec![Some("small:1".to_owned()); 3]);
    cluster.wait("the preferred leaders", TIMEOUT, |cluster| {
        let brokers = cli_json(cluster, &["broker", "list"])?;
        Ok(brokers.as_array().into_iter().flatten().all(|broker| broker["leaders"] == 2).then_some(()))
    })?;
    assert_eq!(partitions(&mut cluster, "after")?, 5);
    let explained = cli_json(&cluster, &["config", "explain", "broker", "2", "num.partitions"])?;
    assert_eq!(explained[0]["synonyms"][0]["place"], "configuration small:1", "{explained}");
    producer.wait_for_acks(&mut cluster, 200)?;
    for id in cluster.ids() {
        assert!(cluster.log_text(id).contains("restarting to apply small:1"), "{}", cluster.log_text(id));
    }
    // The process ids are unchanged, so no supervisor is involved.
    assert_eq!(cluster.pids(), before);
    assert_eq!(millrace(&cluster, &["configuration", "rollback"])?, "no configuration is applied\n");
    assert_eq!(running(&cluster, "small")?, [None, None, None]);
    assert_eq!(partitions(&mut cluster, "back")?, 1);
    producer.wait_for_acks(&mut cluster, 200)?;
    assert_eq!(producer.errors(), Vec::<String>::new());
    let count = producer.check(&cluster, TOPIC)?;
    eprintln!("{count} acknowledged, all read once");
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}

#[test]
fn a_revision_is_compared_with_the_settings_in_force() -> anyhow::Result<()> {
    let plan = Plan::combined(Peer::Millrace, 1).set("num.partitions", "4").set("log.retention.hours", "2160");
    let mut cluster = Cluster::start(&plan)?;
    let run = |cluster: &Cluster, line: &str| millrace(cluster, &Vec::from_iter(line.split(' ')));
    let restarts = |cluster: &Cluster| cluster.log_text(1).matches("restarting to apply").count();
    assert!(
        !run(&cluster, "configuration create p -c num.partitions=4 -c log.retention.hours=720")?.contains("restart")
    );
    let plan = run(&cluster, "configuration apply p --dry-run")?;
    let has_row = |row: [&str; 3]| plan.lines().any(|line| line.split_whitespace().take(3).eq(row));
    assert!(has_row(["num.partitions", "4", "4"]) && has_row(["log.retention.hours", "2160", "720"]), "{plan}");
    assert!(plan.contains("no broker restarts") && plan.contains("and was 7776000000"), "{plan}");
    run(&cluster, "configuration apply p --yes")?;
    assert_eq!(restarts(&cluster), 0);

    assert!(run(&cluster, "configuration revise p -c num.partitions=5")?.contains("restart for num.partitions"));
    run(&cluster, "configuration apply p")?;
    assert!(!run(&cluster, "configuration revise p -c metrics.level=PER_BROKER")?.contains("restart"));
    assert!(run(&cluster, "configuration revise p -u num.partitions")?.contains("restart for num.partitions"));
    run(&cluster, "configuration apply p")?;
    assert_eq!((restarts(&cluster), partitions(&mut cluster, "t")?), (2, 4));
    Ok(())
}

#[test]
fn a_revision_that_fails_on_one_broker_is_rolled_back() -> anyhow::Result<()> {
    // The revision is invalid only in combination with this broker's own file.
    let plan = Plan::combined(Peer::Millrace, 3).set_on(3, "group.min.session.timeout.ms", "20000");
    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic(TOPIC, 3, 3, &[("min.insync.replicas", "2")])?;
    let producer = BackgroundProducer::start(&cluster, TOPIC)?;
    // Broker 1 handles the request, and cannot see the conflict.
    millrace(&cluster, &["configuration", "create", "strict", "-c", "group.max.session.timeout.ms=10000"])?;
    let refused = millrace(&cluster, &["configuration", "apply", "strict"]).unwrap_err().to_string();
    assert!(refused.contains("broker 3 does not start with strict:1"), "{refused}");
    assert!(refused.contains("group.min.session.timeout.ms=20000"), "{refused}");
    assert_eq!(running(&cluster, "strict")?, [None, None, None]);
    let history = cli_json(&cluster, &["configuration", "history"])?;
    assert_eq!(history[0]["state"], "failed");
    producer.wait_for_acks(&mut cluster, 200)?;
    assert_eq!(producer.errors(), Vec::<String>::new());
    producer.check(&cluster, TOPIC)?;
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}

/// A cluster under load that has just started a rollout.
fn start_rollout() -> anyhow::Result<(Cluster, BackgroundProducer)> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3))?;
    cluster.create_topic(TOPIC, 3, 3, &[("min.insync.replicas", "2")])?;
    let producer = BackgroundProducer::start(&cluster, TOPIC)?;
    millrace(&cluster, &["configuration", "create", "small", "-c", "num.partitions=5"])?;
    millrace(&cluster, &["configuration", "apply", "small", "--no-wait"])?;
    Ok((cluster, producer))
}

#[test]
fn a_rollout_is_paused_and_cancelled() -> anyhow::Result<()> {
    let (mut cluster, producer) = start_rollout()?;
    let steps = |cluster: &Cluster, state: &str| {
        let output = cli_json(cluster, &["operation", "describe", "1"])?;
        let steps = output["steps"].as_array().into_iter().flatten();
        anyhow::Ok(steps.filter(|step| step["state"] == state).count())
    };
    cluster.wait("the first broker's turn", TIMEOUT, |cluster| Ok((steps(cluster, "waiting")? < 3).then_some(())))?;
    millrace(&cluster, &["operation", "pause", "1"])?;
    // The current broker finishes its step, and no other starts.
    cluster.wait("the end of its turn", TIMEOUT, |cluster| Ok((steps(cluster, "changing")? == 0).then_some(())))?;
    let left = steps(&cluster, "waiting")?;
    producer.wait_for_acks(&mut cluster, 1000)?;
    assert!(left > 0 && steps(&cluster, "waiting")? == left, "{left}");
    assert_eq!(cli_json(&cluster, &["operation", "describe", "1"])?["state"], "paused");
    assert_eq!(running(&cluster, "small")?.iter().flatten().count(), 3 - left);
    millrace(&cluster, &["operation", "cancel", "1"])?;
    cluster.wait("the former configuration", ROLLING, |cluster| {
        Ok((cli_json(cluster, &["operation", "describe", "1"])?["state"] == "cancelled").then_some(()))
    })?;
    assert_eq!(running(&cluster, "small")?, [None, None, None]);
    producer.wait_for_acks(&mut cluster, 200)?;
    assert_eq!(producer.errors(), Vec::<String>::new());
    producer.check(&cluster, TOPIC)?;
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}

#[test]
fn a_rollout_continues_after_a_controller_failover() -> anyhow::Result<()> {
    let (mut cluster, producer) = start_rollout()?;
    let state = |cluster: &Cluster| cli_json(cluster, &["operation", "describe", "1"]);
    cluster.wait("the first broker's turn", TIMEOUT, |cluster| {
        let output = state(cluster)?;
        let mut steps = output["steps"].as_array().into_iter().flatten();
        Ok(steps.any(|step| step["state"] != "waiting").then_some(()))
    })?;
    let active = cluster.active_controller()?;
    cluster.kill9(active)?;
    cluster.wait("a new active controller", TIMEOUT, |cluster| {
        Ok(cluster.active_controller().is_ok_and(|id| id != active && id >= 0).then_some(()))
    })?;
    let waits = cluster.wait("what the operation waits for", TIMEOUT, |cluster| {
        let output = state(cluster)?["waits_for"].as_str().map(str::to_owned);
        Ok(output.filter(|why| why.contains("is not active")))
    })?;
    eprintln!("the operation waits: {waits}");
    cluster.start_node(active)?;
    let end = cluster.wait("the end of the operation", ROLLING, |cluster| {
        let output = state(cluster)?;
        Ok((!output["ended_ms"].is_null()).then_some(output))
    })?;
    assert_eq!(end["state"], "done", "{end}");
    assert_eq!(running(&cluster, "small")?, vec![Some("small:1".to_owned()); 3]);
    producer.wait_for_acks(&mut cluster, 200)?;
    producer.check(&cluster, TOPIC)?;
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}
