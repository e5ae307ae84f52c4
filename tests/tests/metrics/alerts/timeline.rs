//! Stretches scrapes over the minutes and hours that the rules need, for `promtool test rules`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::panic::Location;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use millrace_tests::harness::repo_root;
use serde_json::{Value, json};

use super::scrape::{Scrape, name_of};
use crate::metrics::now_ms;
use crate::metrics::prometheus::promtool;

pub const MINUTE: Duration = Duration::from_secs(60);

static RULE_FILES: LazyLock<BTreeMap<PathBuf, String>> = LazyLock::new(|| {
    let paths = fs::read_dir(repo_root().join("docker/prometheus/rules")).unwrap().map(|file| file.unwrap().path());
    paths.map(|path| (path.clone(), fs::read_to_string(path).unwrap())).collect()
});

pub fn is_used_by_rules(name: &str) -> bool {
    static WORDS: LazyLock<BTreeSet<&str>> = LazyLock::new(|| RULE_FILES.values().flat_map(|it| words(it)).collect());
    WORDS.contains(name)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
}

/// Each alert, with the labels that its annotations show.
pub fn alert_rules() -> Result<BTreeMap<String, Vec<String>>> {
    let mut alerts = BTreeMap::new();
    for text in RULE_FILES.values() {
        let file: Value = serde_saphyr::from_str(text)?;
        let groups = file["groups"].as_array().context("no groups")?;
        for rule in groups.iter().filter_map(|group| group["rules"].as_array()).flatten() {
            let Some(name) = rule["alert"].as_str() else { continue };
            let annotations = rule["annotations"].to_string();
            let labels = annotations.split("$labels.").skip(1).filter_map(|rest| words(rest).next());
            let name = name.trim_start_matches("Millrace");
            ensure!(alerts.insert(name.to_owned(), labels.map(str::to_owned).collect()).is_none(), "two rules: {name}");
        }
    }
    Ok(alerts)
}

/// Samples for each minute, and expectations. Each expectation applies to the minute that was added last.
pub struct Timeline {
    alerts: &'static [&'static str],
    rules: BTreeMap<String, Vec<String>>,
    minutes: Vec<BTreeMap<String, f64>>,
    expectations: Vec<Value>,
    fired: BTreeSet<&'static str>,
    was_healthy: bool,
}

impl Timeline {
    pub fn new(alerts: &'static [&'static str]) -> Result<Timeline> {
        let rules = alert_rules()?;
        Ok(Timeline {
            alerts,
            rules,
            minutes: Vec::new(),
            expectations: Vec::new(),
            fired: BTreeSet::new(),
            was_healthy: false,
        })
    }

    /// Repeats a scrape.
    pub fn hold(&mut self, scrape: &Scrape, minutes: usize) -> &mut Self {
        self.minutes.extend(std::iter::repeat_n(scrape.samples.clone(), minutes));
        self
    }

    /// Repeats the second scrape, while the series `name` keeps changing at its measured rate.
    pub fn extrapolate(&mut self, name: &str, scrapes: &[Scrape; 2], minutes: usize) -> &mut Self {
        self.stretch(&[name], scrapes, scrapes[1].at - scrapes[0].at, minutes)
    }

    /// Like [`Timeline::extrapolate`], as if the scrapes were `period` apart. The machine's speed then has no effect.
    pub fn stretch(&mut self, names: &[&str], scrapes: &[Scrape; 2], period: Duration, minutes: usize) -> &mut Self {
        for minute in 0..minutes {
            let mut samples = scrapes[1].samples.clone();
            for (series, value) in samples.iter_mut().filter(|(series, _)| names.contains(&name_of(series))) {
                *value += (*value - scrapes[0].samples[series]) * minute as f64 * MINUTE.div_duration_f64(period);
            }
            self.minutes.push(samples);
        }
        self
    }

    /// Each alert fires, and has the labels that its annotations show.
    #[track_caller]
    pub fn fires(&mut self, alerts: &[&'static str]) -> &mut Self {
        for alert in alerts {
            let labels: String = self.rules[*alert].iter().map(|label| format!(",{label}!=''")).collect();
            self.expect_empty(&format!("absent(ALERTS{{alertname='Millrace{alert}',alertstate='firing'{labels}}})"));
        }
        self.fired.extend(alerts);
        self
    }

    /// None of the alerts fires. They may be pending.
    #[track_caller]
    pub fn silent(&mut self, alerts: &[&str]) -> &mut Self {
        assert!(alerts.iter().all(|alert| self.rules.contains_key(*alert)), "{alerts:?}");
        self.expect_empty(&format!("ALERTS{{alertname=~'Millrace({})',alertstate='firing'}}", alerts.join("|")))
    }

    /// None of the scenario's alerts fires or is pending.
    #[track_caller]
    pub fn healthy(&mut self) -> &mut Self {
        self.was_healthy = true;
        self.expect_empty(&format!("ALERTS{{alertname=~'Millrace({})'}}", self.alerts.join("|")))
    }

    #[track_caller]
    pub fn expect_empty(&mut self, expression: &str) -> &mut Self {
        // promtool prints a failed expression with its comment.
        let expression = format!("{expression} # {}", Location::caller());
        let time = format!("{}m", self.minutes.len() - 1);
        self.expectations.push(json!({"expr": expression, "eval_time": time, "exp_samples": []}));
        self
    }

    pub fn replay(self) -> Result<()> {
        ensure!(self.was_healthy, "the scenario has no healthy scrape");
        for alert in self.alerts {
            ensure!(self.fired.contains(alert), "the scenario has no incident for {alert}");
        }

        let all: BTreeSet<&String> = self.minutes.iter().flat_map(BTreeMap::keys).collect();
        let input: Vec<Value> = all.iter().map(|it| json!({"series": it, "values": self.values(it)})).collect();
        let test = json!({
            "rule_files": RULE_FILES.keys().collect::<Vec<_>>(),
            "evaluation_interval": "1m",
            "tests": [{"interval": "1m", "input_series": input, "promql_expr_test": self.expectations}],
        });

        let file = tempfile::NamedTempFile::new()?;
        fs::write(&file, format!("{test:#}"))?;
        promtool(&["test", "rules", &file.path().display().to_string()]);
        Ok(())
    }

    fn values(&self, series: &str) -> String {
        // promtool's clock starts at 0, so points in time move with it.
        let origin = if name_of(series).ends_with("_timestamp_seconds") { (now_ms() / 1000) as f64 } else { 0.0 };
        let values = self.minutes.iter().map(|samples| samples.get(series));
        values
            .map(|it| it.map_or("stale".to_owned(), |value| (value - origin).to_string()))
            .collect::<Vec<_>>()
            .join(" ")
    }
}
