//! The panic policies of background tasks, with panics that `MILLRACE_PANIC_DIR` injects.

use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Broker, Peer, Spec, free_port, metrics, program};
use millrace_tests::raw::{Conn, ProducePart, sample_batch};

const TIMEOUT: Duration = Duration::from_secs(60);
const PANIC_DIR: &str = "MILLRACE_PANIC_DIR";

fn single_node() -> Result<Spec> {
    let mut spec = Spec::new(Peer::Millrace)?.expect_log("panicked");
    spec.env.push((PANIC_DIR.to_owned(), spec.dir.path().display().to_string()));
    Ok(spec)
}

fn assert_stopped_by(mut broker: Broker, task: &str) -> Result<()> {
    assert_eq!(broker.wait_exit(TIMEOUT)?.code(), Some(1), "{task}");
    let log = broker.log_text();
    assert!(log.contains("injected panic") && log.contains(&format!("{task} panicked; restart the node")), "{log}");
    Ok(())
}

#[test]
fn a_critical_task_stops_a_running_node() -> Result<()> {
    let spec = single_node()?;
    for task in ["marker-sender", "metadata-applier", "coordinator-writer", "kafka-listener", "decision-loop"] {
        let broker = Broker::start(&spec)?;
        Conn::open(broker.port())?.coordinator("g")?;

        std::fs::write(spec.dir.path().join(task), "")?;
        assert_stopped_by(broker, task)?;
    }
    Ok(())
}

#[test]
fn a_critical_task_or_thread_stops_a_starting_node() -> Result<()> {
    for task in ["broker-lifecycle", "log-cleaner"] {
        let spec = single_node()?;
        std::fs::write(spec.dir.path().join(task), "")?;
        assert_stopped_by(Broker::spawn(&spec)?, task)?;
    }
    Ok(())
}

#[test]
fn a_panic_stops_the_manager() -> Result<()> {
    let dir = tempfile::tempdir()?;
    for task in ["manager-listener", "cluster-reconciler", "connector-reconciler", "audit-log"] {
        std::fs::write(dir.path().join(task), "")?;
        let mut manager = Command::new("timeout");
        manager.arg(TIMEOUT.as_secs().to_string()).arg(program("millrace")).env(PANIC_DIR, dir.path());
        manager.args(["manager", "--listen", "127.0.0.1:0", "--data-dir", "data", "--audit-log", "audit.jsonl"]);

        let done = manager.current_dir(dir.path()).output()?;
        let printed = String::from_utf8(done.stderr)?;
        assert_eq!(done.status.code(), Some(1), "{printed}");
        assert!(printed.contains(&format!("{task} panicked")), "{printed}");
    }
    Ok(())
}

#[test]
fn a_fetcher_restarts_and_its_panics_are_counted() -> Result<()> {
    let requests = tempfile::tempdir()?;
    let ports = [free_port()?, free_port()?];
    let plan = Plan::split(Peer::Millrace, 2, 1)
        .env(PANIC_DIR, &requests.path().display().to_string())
        .set_on(1, "http.listeners", &format!("127.0.0.1:{}", ports[0]))
        .set_on(2, "http.listeners", &format!("127.0.0.1:{}", ports[1]));
    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic("t", 1, 2, &[("min.insync.replicas", "2")])?;
    let leader = cluster.leader("t", 0)?;
    let follower = 3 - leader;
    let batch = sample_batch(100, 100);

    for panics in 1..=2 {
        std::fs::write(requests.path().join("replica-fetcher"), "")?;
        cluster.wait("a counted panic", TIMEOUT, |_| {
            let page = metrics(ports[follower as usize - 1])?;
            Ok(page.contains(&format!("millrace_panics_total {panics}\n")).then_some(()))
        })?;

        let part = ProducePart { topic: "t", partition: 0, batch: &batch };
        assert_eq!(cluster.connect_long_timeout(leader)?.produce(&part, -1)?.error, 0);
    }
    assert!(cluster.log_text(follower).contains("task replica-fetcher panicked; restarting it"));
    Ok(())
}
