//! Benchmarks of the web console.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::load::PARTITIONS;
use super::report::median;
use super::scenarios::{Bench, Row, TOPIC};
use super::{MIB, Variant};
use crate::harness::{Broker, Peer, console_get, free_port, http_get, playwright, proc, repo_root};
use crate::raw::Conn;

/// Row names for the command line.
pub const ROWS: [Row; 3] = [
    ("console-lists", Bench::console_lists),
    ("console-search", Bench::console_search),
    ("console-unused", Bench::console_unused),
];

const TOPICS: f64 = 5000.0;
const GROUPS: f64 = 2000.0;
const SEARCH_GIGABYTES: f64 = 2.0;
const LOADS: usize = 9;
const STARTS: usize = 3;

impl Bench {
    /// Also returns the HTTP port.
    fn start_console(&self, variant: Variant, enabled: bool) -> Result<(Broker, u16)> {
        let port = free_port()?;
        let spec = self.options.spec(variant)?.set("http.listeners", &format!("127.0.0.1:{port}"));
        let broker = Broker::start(&spec.set("console.enable", &enabled.to_string()))?;
        let is_ready = || Ok((http_get(port, "/readyz", "*/*")?.0 == 200).then_some(()));
        proc::wait_for("readiness", Duration::from_secs(60), is_ready)?;
        Ok((broker, port))
    }

    /// From navigation to the load event in Chromium, sorted by lag, which needs the offsets of every group.
    fn console_lists(&mut self, variant: Variant) -> Result<()> {
        if variant.peer() != Peer::Millrace {
            return Ok(());
        }
        let (modules, (broker, port)) = (playwright()?, self.start_console(variant, true)?);
        let mut conn = Conn::open(broker.port())?;
        let topics = conn.create_numbered_topics((TOPICS * self.options.scale).ceil() as usize, 1)?;
        for (number, topic) in topics.iter().enumerate().take((GROUPS * self.options.scale).ceil() as usize) {
            let group = format!("g{number}");
            let commit = || Ok((conn.coordinator(&group).is_ok() && conn.commit(&group, topic, 0)? == 0).then_some(()));
            proc::wait_for("a commit", Duration::from_secs(60), commit)?;
        }
        for list in ["topics", "groups"] {
            let mut node = Command::new("node");
            node.env("NODE_PATH", &modules).arg(repo_root().join("tests/src/bench/console.js"));
            let output = node
                .arg(format!("http://127.0.0.1:{port}/console/{list}?sort=-lag"))
                .arg(LOADS.to_string())
                .output()?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            let times: Vec<f64> = serde_json::from_slice(&output.stdout)?;
            self.add(&format!("console: list of {list} rendered, ms"), variant, median(&times));
        }
        broker.kill9()
    }

    /// Searches all partitions for text that no record has, following the page's link as its script does.
    fn console_search(&mut self, variant: Variant) -> Result<()> {
        if variant.peer() != Peer::Millrace {
            return Ok(());
        }
        let (broker, port) = self.start_console(variant, true)?;
        Conn::open(broker.port())?.create_and_wait(TOPIC, PARTITIONS, &[])?;
        let produced = self.produce_on(&broker, 128 << 10, SEARCH_GIGABYTES)?;
        for start in ["newest", "oldest"] {
            let (begin, mut next) = (Instant::now(), format!("records?name={TOPIC}&start={start}&q=no-such-text"));
            loop {
                let (status, page) = console_get(port, &next)?;
                ensure!(status == 200, "status {status}: {page}");
                let Some((_, link)) = page.split_once(r#"id="next" href=""#) else {
                    ensure!(page.contains("to the end"), "the search stopped early: {page}");
                    break;
                };
                next = link.split('"').next().context("link")?.replace("&amp;", "&").replace(".&#x2f;", "");
            }
            let rate = produced.values as f64 / 1e6 / begin.elapsed().as_secs_f64();
            self.add(&format!("console: search, {start} first, MB/s"), variant, rate);
        }
        broker.kill9()
    }

    /// Resident memory of an idle broker with the console, less that of one without.
    fn console_unused(&mut self, variant: Variant) -> Result<()> {
        if variant.peer() != Peer::Millrace {
            return Ok(());
        }
        let resident = |enabled| {
            let (broker, _) = self.start_console(variant, enabled)?;
            let mib = proc::settled_rss_bytes(broker.pid())? as f64 / MIB;
            broker.kill9().map(|()| mib)
        };
        let added: Vec<f64> = (0..STARTS).map(|_| Ok(resident(true)? - resident(false)?)).collect::<Result<_>>()?;
        self.add("console: resident MiB added while unused", variant, median(&added));
        Ok(())
    }
}
