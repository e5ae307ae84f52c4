//! Runs third-party client suites. Each gets a new broker or three-node cluster. Its script prints `name TAB
//! pass|fail|skip TAB detail`, and those lines are compared with a checked-in list.

mod verdict;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::Context;

use crate::cluster::{Cluster, Plan};
use crate::harness::{Broker, Peer, Spec, cache_dir, free_port, kafka_jars, millrace_binary, msk_jars, repo_root};
use verdict::{EITHER, Line, all_passing, compare, parse};
pub use verdict::{Row, Verdict};

/// The target of a run, and how its results are used.
#[derive(Clone, Copy, Debug)]
pub struct Mode {
    pub peer: Peer,
    /// Write the lists instead of comparing with them.
    pub record: bool,
    /// Three brokers with replication factor 3 instead of one.
    pub cluster: bool,
    /// kgo closes its own connections about once a second.
    pub chaos: bool,
}

/// One suite: its script is `tests/suites/NAME.sh`, its list `tests/suites/expected/NAME.tsv`, and for a cluster
/// `tests/suites/expected/cluster/NAME.tsv`.
pub struct Suite {
    pub name: &'static str,
    settings: &'static [(&'static str, &'static str)],
    /// Some suites hard-code the port.
    port: Option<u16>,
    /// Whether Apache Kafka runs beside the broker under test.
    reference: bool,
    /// Whether the suite runs only against a single broker.
    single: bool,
    /// Whether `tests/suites/NAME/settings.sh` prints the broker's settings.
    own_settings: bool,
    /// Part of the warnings that the suite causes on purpose.
    warning: Option<&'static str>,
}

const fn plain(name: &'static str) -> Suite {
    Suite { name, settings: &[], port: None, reference: false, single: false, own_settings: false, warning: None }
}

pub const SUITES: [Suite; 11] = [
    Suite { single: true, ..plain("readme") },
    plain("kcat"),
    plain("python"),
    plain("kafkajs"),
    plain("kafka_go"),
    Suite { own_settings: true, ..plain("tools") },
    Suite { own_settings: true, single: true, ..plain("secured") },
    Suite { settings: &[("num.partitions", "3")], port: Some(9092), warning: Some(IGNORED_FLUSH), ..plain("rdkafka") },
    // Its records are dated 1970, so the first retention check would delete them.
    Suite { settings: &[("auto.create.topics.enable", "false"), ("log.retention.ms", "-1")], ..plain("rskafka") },
    // TestShareGroupETL expects every record, but its own consumers can release one five times, which archives it.
    Suite { settings: &[("num.partitions", "3"), ("group.share.delivery.count.limit", "10")], ..plain("kgo") },
    Suite { reference: true, single: true, settings: &[NO_STREAMS_DELAY], ..plain("conformance") },
];

/// rdkafka's test of AlterConfigs sets `log.flush.interval.messages` and `log.flush.interval.ms` on the broker.
const IGNORED_FLUSH: &str = "these settings are recognized but have no effect: log.flush.interval.m";

/// Responses would otherwise depend on the time since a group's first heartbeat.
const NO_STREAMS_DELAY: (&str, &str) = ("group.streams.initial.rebalance.delay.ms", "0");

/// Apache Kafka without the optimizing JIT compiler, which would take a core for most of a short run.
fn start_reference() -> anyhow::Result<Broker> {
    let mut spec = Spec::new(Peer::Kafka)?.set(NO_STREAMS_DELAY.0, NO_STREAMS_DELAY.1);
    spec.env.push(("JAVA_TOOL_OPTIONS".to_owned(), "-XX:TieredStopAtLevel=1".to_owned()));
    Broker::start(&spec)
}

impl Suite {
    fn script(&self) -> PathBuf {
        repo_root().join(format!("tests/suites/{}.sh", self.name))
    }

    /// Whether the suite applies to this mode.
    pub fn fits(&self, mode: Mode) -> bool {
        !(mode.cluster && self.single)
    }

    fn expected_file(&self, mode: Mode) -> PathBuf {
        let dir = if mode.cluster { "expected/cluster" } else { "expected" };
        repo_root().join(format!("tests/suites/{dir}/{}.tsv", self.name))
    }

    /// Fetches and compiles what the suite needs.
    pub fn build(&self) -> anyhow::Result<()> {
        fs::create_dir_all(cache_dir())?;
        if matches!(self.name, "readme" | "tools" | "secured" | "conformance") {
            kafka_jars()?;
        }
        if matches!(self.name, "readme" | "secured") {
            msk_jars()?;
        }
        let done = Command::new("bash").arg(self.script()).arg("build").stdin(Stdio::null()).status()?;
        anyhow::ensure!(done.success(), "{} could not be built", self.name);
        Ok(())
    }

    /// Runs the suite against a fresh broker or cluster.
    pub fn run(&self, mode: Mode) -> anyhow::Result<Vec<Row>> {
        let reference = self.reference.then(start_reference).transpose()?;
        let mut target = self.start_target(mode)?;
        let lines = self.lines(&target, mode, reference.as_ref())?;
        if mode.record {
            self.write(&lines, mode)?;
        }
        let expected = if self.reference {
            // The conformance run has its own list of accepted differences.
            all_passing(&lines)
        } else {
            parse(&fs::read_to_string(self.expected_file(mode)).context("no list of expected results")?)
        };
        let mut rows = compare(&lines, &expected);

        let mut problems = target.problems();
        problems.retain(|line| self.warning.is_none_or(|warning| !line.contains(warning)));
        rows.extend(problems.into_iter().map(|line| Row::failure(format!("{}.log", self.name), line)));
        if let Err(error) = target.stop() {
            rows.push(Row::failure(format!("{}.stop", self.name), format!("{error:#}")));
        }
        Ok(rows)
    }

    fn start_target(&self, mode: Mode) -> anyhow::Result<Target> {
        const BROKERS: i32 = 3;
        if mode.cluster {
            let plan = self.settings.iter().fold(Plan::combined(mode.peer, BROKERS), |plan, (k, v)| plan.set(k, v));
            return Ok(Target::Three(Box::new(Cluster::start(&plan)?)));
        }
        let mut spec = self.settings.iter().fold(Spec::new(mode.peer)?, |spec, (k, v)| spec.set(k, v));
        spec.expected_log.extend(self.warning.map(str::to_owned));
        if let Some(port) = self.port {
            spec.port = port;
        }
        if self.own_settings {
            spec = self.add_settings(spec)?;
        }
        Ok(Target::One(Box::new(Broker::start(&spec)?)))
    }

    /// Adds the settings that the suite's `settings.sh` prints. The script gets free ports, and may write files to the
    /// broker's directory.
    fn add_settings(&self, spec: Spec) -> anyhow::Result<Spec> {
        let ports = [free_port()?, free_port()?, free_port()?, free_port()?].map(|port| port.to_string());
        let out = Command::new("bash")
            .arg(repo_root().join(format!("tests/suites/{}/settings.sh", self.name)))
            .env("DIR", spec.dir.path())
            .env("PORTS", ports.join(" "))
            .env("OPEN", spec.addr())
            .env("CONTROLLER", format!("{}:{}", spec.host, spec.controller_port))
            .env("PEER", spec.peer.name())
            .stdin(Stdio::null())
            .stderr(Stdio::inherit())
            .output()?;
        anyhow::ensure!(out.status.success(), "{} has no settings", self.name);
        let text = String::from_utf8(out.stdout)?;
        Ok(text.lines().filter_map(|line| line.split_once('=')).fold(spec, |spec, (key, value)| spec.set(key, value)))
    }

    fn lines(&self, target: &Target, mode: Mode, reference: Option<&Broker>) -> anyhow::Result<BTreeMap<String, Line>> {
        let raw = target.dir().join("suite.log");
        let mut command = Command::new("bash");
        command
            .arg(self.script())
            .env("BROKERS", target.bootstrap())
            .env("DIR", target.dir())
            .env("MILLRACE_BROKER", millrace_binary())
            .env("RAW_LOG", &raw)
            .stdin(Stdio::null())
            .stderr(Stdio::inherit());
        if mode.cluster {
            command.env("RF", "3").env("IDS", "1,2,3");
        }
        if mode.chaos {
            command.env("KGO_TEST_CHAOS", "1");
        }
        if let Some(reference) = reference {
            command.env("REFERENCE_PORT", reference.port().to_string());
        }
        if mode.peer == Peer::Kafka {
            command.env("PEER", "kafka");
        }
        let out = command.output()?;
        let lines = parse(&String::from_utf8_lossy(&out.stdout));
        let shown = fs::read_to_string(&raw).unwrap_or_default();
        if let Some(keep) = std::env::var_os("MILLRACE_SUITE_LOGS") {
            fs::create_dir_all(&keep)?;
            fs::write(PathBuf::from(&keep).join(format!("{}.log", self.name)), &shown)?;
            fs::write(PathBuf::from(&keep).join(format!("{}.tsv", self.name)), &out.stdout)?;
            fs::write(PathBuf::from(keep).join(format!("{}.broker.log", self.name)), target.log_text())?;
        }
        anyhow::ensure!(!lines.is_empty(), "{} printed no line\n{}", self.name, last(&shown));
        Ok(lines)
    }

    fn write(&self, lines: &BTreeMap<String, Line>, mode: Mode) -> anyhow::Result<()> {
        let old = parse(&fs::read_to_string(self.expected_file(mode)).unwrap_or_default());
        let mut text = String::from("# name\tresult\treason, where it is not a pass\n");
        for (name, line) in lines {
            let kept = old.get(name).filter(|o| o.result == line.result || o.result == EITHER);
            let result = kept.map_or(line.result.as_str(), |o| o.result.as_str());
            let reason = kept.filter(|_| result != "pass").map_or("", |o| o.detail.as_str());
            text += &format!("{name}\t{result}\t{reason}\n");
        }
        Ok(fs::write(self.expected_file(mode), text)?)
    }
}

/// The broker or cluster under test.
enum Target {
    One(Box<Broker>),
    Three(Box<Cluster>),
}

impl Target {
    fn bootstrap(&self) -> String {
        match self {
            Target::One(broker) => broker.addr(),
            Target::Three(cluster) => cluster.bootstrap(),
        }
    }

    fn dir(&self) -> PathBuf {
        match self {
            Target::One(broker) => broker.spec.dir.path().to_owned(),
            Target::Three(cluster) => cluster.spec(1).dir.path().to_owned(),
        }
    }

    fn log_text(&self) -> String {
        match self {
            Target::One(broker) => broker.log_text(),
            Target::Three(cluster) => cluster.log_texts(),
        }
    }

    /// Unexpected log lines. Suites inject no faults, so a cluster has no reason to warn either.
    fn problems(&mut self) -> Vec<String> {
        match self {
            Target::One(broker) => broker.problems().into_iter().map(|p| p.0).collect(),
            Target::Three(cluster) => {
                let ended = cluster.fail_if_dead().err().map(|e| format!("{e:#}").replace('\n', " "));
                ended.into_iter().chain(cluster.logged_errors()).collect()
            }
        }
    }

    fn stop(self) -> anyhow::Result<()> {
        match self {
            Target::One(broker) => broker.stop().map(|_| ()),
            Target::Three(mut cluster) => cluster.ids().into_iter().try_for_each(|id| cluster.stop(id).map(|_| ())),
        }
    }
}

fn last(text: &str) -> &str {
    const SHOWN: usize = 2_000;
    let mut at = text.len().saturating_sub(SHOWN);
    while !text.is_char_boundary(at) {
        at += 1;
    }
    &text[at..]
}
