//! Scrapes all nodes of a cluster as Prometheus does.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Result};
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::{metrics, proc};

use super::TIMEOUT;
use super::timeline::is_used_by_rules;

#[derive(Debug)]
pub struct Scrape {
    pub at: Instant,
    /// The series that any rule mentions, with `job` and with the node's id as `instance`.
    pub samples: BTreeMap<String, f64>,
}

impl Scrape {
    /// Fails if a running node does not respond.
    fn take(cluster: &Cluster) -> Result<Scrape> {
        let mut samples = BTreeMap::new();
        for id in cluster.ids() {
            let address = cluster.spec(id).setting("http.listeners").and_then(|address| address.rsplit_once(':'));
            let port = address.context("no HTTP listener")?.1.parse()?;
            let page = cluster.pid(id).map(|_| metrics(port)).transpose()?;
            let target = format!("job=\"millrace\",instance=\"{id}\"");
            samples.insert(format!("up{{{target}}}"), f64::from(page.is_some()));

            for line in page.unwrap_or_default().lines().filter(|line| !line.starts_with('#')) {
                let (series, value) = line.rsplit_once(' ').context("a sample without a value")?;
                let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
                if is_used_by_rules(name) {
                    samples.insert(format!("{name}{{{target},{labels}"), value.parse()?);
                }
            }
        }
        Ok(Scrape { at: Instant::now(), samples })
    }

    /// The first scrape that satisfies `condition`.
    #[track_caller]
    pub fn when(cluster: &Cluster, mut condition: impl FnMut(&Scrape) -> bool) -> Result<Scrape> {
        let what = format!("the scrape at {}", std::panic::Location::caller());
        let mut last = None;
        let found = proc::wait_for(&what, TIMEOUT, || match Scrape::take(cluster) {
            Ok(scrape) if condition(&scrape) => Ok(Some(scrape)),
            other => {
                last = Some(other);
                Ok(None)
            }
        });
        found.with_context(|| format!("{last:#?}\n{}", cluster.logs()))
    }

    /// The first scrape in which all of `names` are above 0.
    #[track_caller]
    pub fn with(cluster: &Cluster, names: &[&str]) -> Result<Scrape> {
        Scrape::when(cluster, |scrape| names.iter().all(|name| scrape.sum(name) > 0.0))
    }

    /// The first scrape in which all of `names` exist and are 0.
    #[track_caller]
    pub fn without(cluster: &Cluster, names: &[&str]) -> Result<Scrape> {
        Scrape::when(cluster, |scrape| names.iter().all(|name| scrape.sum(name) == 0.0))
    }

    /// Two scrapes between which an age has grown by more than its rounding.
    #[track_caller]
    pub fn aging(cluster: &Cluster, name: &str) -> Result<[Scrape; 2]> {
        let first = Scrape::with(cluster, &[name])?;
        let second = Scrape::when(cluster, |scrape| scrape.sum(name) >= first.sum(name) + 2.0)?;
        Ok([first, second])
    }

    /// NaN if there is no such series, so that no comparison holds.
    pub fn sum(&self, name: &str) -> f64 {
        self.sum_where(name, "")
    }

    /// Like [`Scrape::sum`], for the series whose labels contain `part`.
    pub fn sum_where(&self, name: &str, part: &str) -> f64 {
        let found = self.samples.iter().filter(|(series, _)| name_of(series) == name && series.contains(part));
        found.map(|(_, value)| *value).reduce(|sum, value| sum + value).unwrap_or(f64::NAN)
    }
}

pub fn name_of(series: &str) -> &str {
    series.split_once('{').map_or(series, |(name, _)| name)
}
