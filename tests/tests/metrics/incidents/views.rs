//! What the command, the console, the metrics and the alerts say about a cluster.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use millrace_tests::harness::{console_get, metrics};
use serde_json::Value;

use crate::command::conventions::Cli;
use crate::metrics::prometheus::Prometheus;
use crate::metrics::value;

/// The alerts that the incidents cause. Others react to a failover, because the test removes their delays.
const ALERTS: [&str; 5] = [
    "MillraceControllerLagging",
    "MillraceFencedBrokers",
    "MillraceGroupFallsBehind",
    "MillraceNoActiveController",
    "MillraceOfflinePartitions",
];
const HOUR_MS: i64 = 3_600_000;

/// What all four must agree on.
#[derive(Debug, Clone, Default)]
pub struct Expected {
    pub state: &'static str,
    pub brokers_up: usize,
    pub brokers: usize,
    /// The lag of groups in topic `orders`, in records and in whole hours.
    pub lags: BTreeMap<&'static str, (i64, i64)>,
    pub hanging_producer: Option<i64>,
    pub alerts: BTreeSet<&'static str>,
}

pub struct Views<'a> {
    pub cli: Cli<'a>,
    pub console: u16,
    /// The HTTP ports of all nodes.
    pub ports: Vec<u16>,
    pub prometheus: Prometheus,
}

impl Expected {
    fn is_stale(&self) -> bool {
        self.state == "no_controller"
    }
}

/// A console page's text, with single spaces.
pub fn page_text(port: u16, path: &str) -> Result<String> {
    let (status, html) = console_get(port, path)?;
    ensure!(status == 200, "{path}: {status} {html}");
    let texts = html.split('<').map(|part| part.split_once('>').map_or(part, |(_, text)| text));
    Ok(texts.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" "))
}

impl Views<'_> {
    /// The error names the first difference.
    pub fn compare(&self, expected: &Expected) -> Result<()> {
        self.metrics(expected).context("metrics")?;
        let firing = self.prometheus.alerts();
        let firing: BTreeSet<&str> = ALERTS.into_iter().filter(|alert| firing.contains(*alert)).collect();
        ensure!(firing == expected.alerts, "alerts: {firing:?}");
        self.command(expected).context("command")?;
        self.console(expected).context("console")
    }

    /// The exit code and the output.
    pub fn json(&self, args: &str) -> Result<(i32, Value)> {
        let (code, out, err) = self.cli.run(&format!("{args} -o json"));
        Ok((code, serde_json::from_str(&out).with_context(|| format!("{args}: {err}"))?))
    }

    pub fn page(&self, path: &str) -> Result<String> {
        page_text(self.console, path)
    }

    fn command(&self, expected: &Expected) -> Result<()> {
        let (code, status) = self.json("cluster status")?;
        let is_serving = ["ok", "degraded"].contains(&expected.state);
        ensure!(status["state"] == expected.state && code == if is_serving { 0 } else { 6 }, "{code} {status}");
        ensure!(status["brokers"].as_array().map(Vec::len) == Some(expected.brokers_up), "{status}");
        ensure!(status["stale"].is_string() == expected.is_stale(), "{status}");

        let findings = status["findings"].to_string();
        let remedy = expected.hanging_producer.map(|id| format!("txn abort --producer {id}"));
        ensure!(remedy.map_or(!findings.contains("hanging"), |remedy| findings.contains(&remedy)), "{findings}");

        for (group, (records, hours)) in &expected.lags {
            let (_, listed) = self.json("group list")?;
            let listed = listed.as_array().and_then(|all| all.iter().find(|one| one["name"] == *group));
            let (_, explained) = self.json(&format!("group explain {group}"))?;
            for lag in [listed.context("not listed")?, &explained["partitions"][0]] {
                let age = lag["behind_ms"].as_i64().map(|ms| if *records == 0 { ms } else { ms / HOUR_MS });
                ensure!(lag["lag"] == *records && age == Some(*hours), "{group}: {lag}");
            }
            ensure!(findings.contains(&format!("group {group} is")) == (*hours > 0), "{findings}");
        }
        Ok(())
    }

    fn console(&self, expected: &Expected) -> Result<()> {
        let overview = self.page("")?;
        let state = expected.state.replace('_', " ");
        let tiles = format!("State {state} Brokers up {} of {}", expected.brokers_up, expected.brokers);
        ensure!(overview.contains(&tiles), "{overview}");
        ensure!(overview.contains("Offline partitions unknown") == expected.is_stale(), "{overview}");

        for path in ["topics", "groups", "transactions", "topic?name=orders"] {
            let page = self.page(path)?;
            ensure!(page.contains("there is no active controller") == expected.is_stale(), "{page}");
        }

        let transactions = self.page("transactions")?;
        let remedy = expected.hanging_producer.map(|id| format!("txn abort --producer {id}"));
        ensure!(remedy.map_or(!transactions.contains("Hanging"), |it| transactions.contains(&it)), "{transactions}");

        for (group, (records, hours)) in &expected.lags {
            let time = if *records == 0 { "0 s".to_owned() } else { format!("{hours} h") };
            let page = self.page(&format!("group?name={group}"))?;
            ensure!(page.contains(&format!("Lag in records {records} Lag in time {time}")), "{page}");
            let list = self.page("groups")?;
            ensure!(list.contains(&format!("{group} classic Empty orders {records} {time}")), "{list}");
        }
        Ok(())
    }

    fn metrics(&self, expected: &Expected) -> Result<()> {
        let pages: Vec<String> = self.ports.iter().filter_map(|port| metrics(*port).ok()).collect();
        let sample = |series: &str| pages.iter().find_map(|page| value(page, series));
        for state in ["ok", "degraded", "unavailable"] {
            let found = sample(&format!("millrace_cluster_state{{state=\"{state}\"}}"));
            ensure!(found == (!expected.is_stale()).then_some(f64::from(state == expected.state)), "{state} {found:?}");
        }

        let brokers = sample("millrace_cluster_active_brokers");
        ensure!(brokers == (!expected.is_stale()).then_some(expected.brokers_up as f64), "{brokers:?} brokers");
        let open = pages.iter().any(|page| value(page, "millrace_transaction_oldest_open_seconds") > Some(0.0));
        ensure!(open == expected.hanging_producer.is_some(), "an open transaction: {open}");

        for (group, (records, hours)) in &expected.lags {
            let of_group = |name: &str| sample(&format!("{name}{{group=\"{group}\",topic=\"orders\"}}"));
            let seconds = of_group("millrace_group_max_lag_seconds");
            let age = seconds.map(|seconds| if *records == 0 { seconds } else { (seconds / 3600.0).floor() });
            let found = (of_group("millrace_group_lag"), age);
            ensure!(found == (Some(*records as f64), Some(*hours as f64)), "{group}: {found:?}");
        }
        Ok(())
    }
}
