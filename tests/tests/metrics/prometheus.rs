//! Tests the alerts and dashboard in `docker/` with a real Prometheus.

use std::collections::BTreeSet;
use std::fs;
use std::process::{Child, Stdio};

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, free_port, http_get, proc, repo_root, require};
use millrace_tests::raw::FetchPart;
use serde_json::Value;
use tempfile::TempDir;

use super::{TIMEOUT, now_ms, produce};

/// The alerts for a dead broker, sorted by name.
const DEAD_BROKER: [&str; 3] = ["MillraceFencedBrokers", "MillraceNodeDown", "MillraceUnderReplicated"];

/// Alerts that the test machine can cause by itself, such as a nearly full disk.
const MACHINE: [&str; 5] = [
    "MillraceCpuBusy",
    "MillraceDiskFilling",
    "MillraceDiskFullWithinADay",
    "MillraceMemoryHigh",
    "MillraceWorkersBusy",
];

/// A Prometheus that scrapes every second, with the alerts' `for` delays removed.
pub struct Prometheus {
    child: Child,
    port: u16,
    _dir: TempDir,
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Prometheus {
    pub fn start(targets: &[u16]) -> Prometheus {
        let (dir, port) = (tempfile::tempdir().unwrap(), free_port().unwrap());
        for rules in fs::read_dir(repo_root().join("docker/prometheus/rules")).unwrap() {
            let path = rules.unwrap().path();
            let text = fs::read_to_string(&path).unwrap();
            let is_kept = |line: &&str| !line.trim_start().starts_with("for: ");
            let without_delays: Vec<&str> = text.lines().filter(is_kept).collect();
            fs::write(dir.path().join(path.file_name().unwrap()), without_delays.join("\n")).unwrap();
        }
        let targets: Vec<String> = targets.iter().map(|port| format!("'127.0.0.1:{port}'")).collect();
        let config = format!(
            "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\n\
             rule_files: ['*.yml']\n\
             scrape_configs:\n  - job_name: millrace\n    static_configs: [{{targets: [{}]}}]\n",
            targets.join(", ")
        );
        let file = dir.path().join("config");
        fs::write(&file, config).unwrap();
        let child = require::command("prometheus")
            .arg(format!("--config.file={}", file.display()))
            .arg(format!("--storage.tsdb.path={}", dir.path().join("data").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .stdout(Stdio::null())
            .stderr(fs::File::create(dir.path().join("log")).unwrap())
            .spawn()
            .unwrap();
        let prometheus = Prometheus { child, port, _dir: dir };
        let ready = || Ok(http_get(port, "/-/ready", "*/*").ok().filter(|(status, _)| *status == 200));
        proc::wait_for("Prometheus", TIMEOUT, ready).unwrap();
        prometheus
    }

    /// The current result of a PromQL expression.
    fn query(&self, expression: &str) -> Vec<Value> {
        let encoded: String = expression.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let (_, response) = http_get(self.port, &format!("/api/v1/query?query={encoded}"), "*/*").unwrap();
        let response: Value = serde_json::from_str(&response).unwrap();
        assert_eq!(response["status"], "success", "{expression}: {response}");
        response["data"]["result"].as_array().unwrap().clone()
    }

    /// Waits until every rule group has completed an evaluation that began after this call.
    fn wait_for_evaluation(&self) {
        let times = || {
            let rules: Value = serde_json::from_str(&http_get(self.port, "/api/v1/rules", "*/*").unwrap().1).unwrap();
            let groups = rules["data"]["groups"].as_array().unwrap();
            groups.iter().map(|group| group["lastEvaluation"].to_string()).collect::<Vec<_>>()
        };
        // The first one to complete may have begun earlier.
        for _ in 0..2 {
            let before = times();
            let evaluated = || Ok(times().iter().zip(&before).all(|(now, then)| now != then).then_some(()));
            proc::wait_for("an evaluation of the rules", TIMEOUT, evaluated).unwrap();
        }
    }

    /// The names of firing alerts, except [`MACHINE`].
    pub fn alerts(&self) -> BTreeSet<String> {
        let firing = self.query("ALERTS{alertstate=\"firing\"}");
        let names = firing.iter().map(|alert| alert["metric"]["alertname"].as_str().unwrap().to_owned());
        names.filter(|name| !MACHINE.contains(&name.as_str())).collect()
    }
}

pub fn promtool(args: &[&str]) {
    let output = require::command("promtool").args(args).current_dir(repo_root()).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "promtool {args:?}:\n{}", String::from_utf8_lossy(&text));
}

#[test]
fn the_rule_files_are_valid() {
    promtool(&["check", "rules", "docker/prometheus/rules/alerts.yml", "docker/prometheus/rules/records.yml"]);
}

/// Every expression that the dashboard shows, for all nodes, topics and groups.
fn dashboard() -> Vec<String> {
    let text = fs::read_to_string(repo_root().join("docker/grafana/millrace.json")).unwrap();
    let dashboard: Value = serde_json::from_str(&text).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.filter_map(|panel| panel["targets"].as_array()).flatten();
    let mut expressions: Vec<String> = targets.map(|target| target["expr"].as_str().unwrap().to_owned()).collect();
    for (variable, value) in [("$__rate_interval", "10s"), ("$instance", ".*"), ("$topic", ".*"), ("$group", ".*")] {
        for expression in expressions.iter_mut() {
            *expression = expression.replace(variable, value);
        }
    }
    expressions
}

#[test]
fn prometheus_fills_the_dashboard_and_alerts_on_a_dead_broker() {
    let ports = [0; 3].map(|_| free_port().unwrap());
    let bucket = TempDir::new().unwrap();
    let mut plan = Plan::combined(Peer::Millrace, 3)
        .set("metrics.level", "PER_TOPIC_PER_PARTITION")
        .set("remote.log.storage.system.enable", "true")
        .set("rsm.config.url", &format!("file://{}", bucket.path().display()));
    let ids = plan.prepare().unwrap().ids();
    for (id, port) in ids.iter().zip(ports) {
        plan = plan.set_on(*id, "http.listeners", &format!("127.0.0.1:{port}"));
    }
    let mut cluster = Cluster::start(&plan).unwrap();
    cluster.create_topic("t", 1, 3, &[("remote.storage.enable", "true")]).unwrap();
    let leader = cluster.leader("t", 0).unwrap();
    let mut conn = cluster.connect(leader).unwrap();
    // Use the current time, or the group's lag would be half a century.
    produce(&mut conn, "t", 0, 10, now_ms());
    conn.fetch(&FetchPart { topic: "t", partition: 0, offset: 0, max_bytes: 1 << 20 }, 0).unwrap();
    let coordinator = cluster.on_any_broker(|conn| conn.coordinator("g")).unwrap();
    let commit = |cluster: &mut Cluster| Ok((cluster.connect(coordinator)?.commit("g", "t", 3)? == 0).then_some(()));
    cluster.wait("a commit", TIMEOUT, commit).unwrap();

    let prometheus = Prometheus::start(&ports);
    let mut without = dashboard();
    assert!(without.len() > 50);
    let shown = || {
        without.retain(|expression| prometheus.query(expression).is_empty());
        Ok(without.is_empty().then_some(()))
    };
    if let Err(error) = proc::wait_for("data for each panel", TIMEOUT, shown) {
        panic!("{error}; none for {without:#?}");
    }
    // Before the first scrape, the rules see no active controller.
    prometheus.wait_for_evaluation();
    assert_eq!(prometheus.alerts(), BTreeSet::new());
    assert_eq!(
        prometheus.query("millrace_cluster_topics").len(),
        1,
        "only the active controller exports cluster metrics"
    );

    let victim = *ids.iter().find(|id| **id != leader).unwrap();
    cluster.kill9(victim).unwrap();
    let fires = || Ok(DEAD_BROKER.iter().all(|alert| prometheus.alerts().contains(*alert)).then_some(()));
    proc::wait_for("alerts", TIMEOUT, fires).unwrap();
    cluster.start_node(victim).unwrap();
    // Other alerts may fire too: without their `for` delay, they react to this test's faults.
    let clear = || Ok(DEAD_BROKER.iter().all(|alert| !prometheus.alerts().contains(*alert)).then_some(()));
    proc::wait_for("the end of the alerts", TIMEOUT, clear).unwrap();
}
