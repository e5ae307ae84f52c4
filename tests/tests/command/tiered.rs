//! The readers of the command and of the console, with records that are only in a slow or broken bucket.

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io, thread};

use anyhow::{Result, ensure};
use millrace_tests::harness::{Broker, Peer, Spec, console_get, free_port, metrics, proc};
use millrace_tests::raw::{Batch, Conn, ProducePart};
use rustix::process::Signal;
use tempfile::TempDir;

use super::conventions::Cli;

const TIMEOUT: Duration = Duration::from_secs(90);
/// 2023-11-14.
const WRITTEN_MS: i64 = 1_700_000_000_000;

/// A broker with a directory as its bucket.
pub struct TieredBroker {
    pub process: Broker,
    pub http: u16,
    dir: TempDir,
}

impl TieredBroker {
    pub fn start(settings: &[(&str, &str)]) -> Result<TieredBroker> {
        let dir = tempfile::tempdir()?;
        let http = free_port()?;
        let spec = Spec::new(Peer::Millrace)?
            .set("http.listeners", &format!("127.0.0.1:{http}"))
            .set("remote.log.storage.system.enable", "true")
            .set("rsm.config.url", &format!("file://{}/bucket", dir.path().display()))
            .set("remote.log.manager.task.interval.ms", "200")
            .set("offsets.topic.num.partitions", "1")
            .expect_log("the bucket");

        let spec = settings.iter().fold(spec, |spec, (key, value)| spec.set(key, value));
        Ok(TieredBroker { process: Broker::start(&spec)?, http, dir })
    }

    pub fn cli(&self) -> Cli<'_> {
        Cli { home: self.dir.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", self.process.addr())] }
    }

    pub fn bucket(&self) -> PathBuf {
        self.dir.path().join("bucket")
    }

    /// Replaces the directory with a file.
    pub fn break_bucket(&self) -> Result<()> {
        self.while_suspended(|| {
            fs::rename(self.bucket(), self.dir.path().join("moved"))?;
            fs::write(self.bucket(), "")
        })
    }

    pub fn repair_bucket(&self) -> Result<()> {
        self.while_suspended(|| {
            fs::remove_file(self.bucket())?;
            fs::rename(self.dir.path().join("moved"), self.bucket())
        })
    }

    /// The broker sees none of the steps of `change`.
    pub fn while_suspended(&self, change: impl FnOnce() -> io::Result<()>) -> Result<()> {
        proc::suspend(self.process.pid())?;
        change()?;
        proc::signal(self.process.pid(), Signal::CONT)
    }

    /// Creates topics with the records `first`, `second` and `third`, and waits until these have left the disk.
    fn evicted_topics(&self, topics: &[&str]) -> Result<()> {
        let mut conn = Conn::open(self.process.port())?;
        let configs = [("remote.storage.enable", "true"), ("local.retention.ms", "0"), ("retention.ms", "-1")];
        let batch = &Batch::of_values([&b"first"[..], b"second", b"third"], WRITTEN_MS).encode();
        for topic in topics {
            conn.create_and_wait(topic, 1, &configs)?;
            ensure!(conn.produce(&ProducePart { topic, partition: 0, batch }, -1)?.error == 0);
        }

        proc::wait_for("the eviction", TIMEOUT, || {
            let listed = self.cli().json("topic list");
            let is_evicted = |index| listed[index]["tiering"]["local_bytes"] == 0;
            Ok((0..topics.len()).all(is_evicted).then_some(()))
        })
    }

    fn page(&self, path: &str) -> Result<String> {
        Ok(console_get(self.http, path)?.1)
    }
}

/// Each reader has its own topic, so that no cache has its records. A Fetch waits far less than a GET does.
#[test]
fn readers_wait_for_a_slow_bucket_and_report_a_broken_one() -> Result<()> {
    let slow = [("remote.log.manager.fetch.max.bytes.per.second", "600"), ("remote.fetch.max.wait.ms", "1")];
    let broker = TieredBroker::start(&slow)?;
    let cli = broker.cli();
    broker.evicted_topics(&["last", "idle", "newest", "search", "one", "export", "lag", "time", "broken"])?;

    assert_eq!(cli.run("consume last --last 2").1, "second\nthird\n");
    assert_eq!(cli.run("consume idle --from begin --follow --idle 0.01").1, "first\nsecond\nthird\n");
    for path in [
        "records?name=newest",
        "records?name=search&start=oldest&q=second",
        "record?name=one&offset=1",
        "export-records?name=export",
    ] {
        let page = broker.page(path)?;
        ensure!(page.contains("second"), "{path}: {page}");
    }

    cli.json("group reset-offsets readers --topic lag --to-offset 1 --yes");
    proc::wait_for("the lag in time", TIMEOUT, || {
        let partition = &cli.json("group explain readers")["partitions"][0];
        let page = metrics(broker.http)?;
        ensure!(partition["lag"] == 2, "{partition}");
        let has_metrics = page.contains("millrace_group_lag{group=\"readers\",topic=\"lag\"} 2\n")
            && page.contains("millrace_group_max_lag_seconds{group=\"readers\",topic=\"lag\"}");
        Ok((has_metrics && partition["behind_ms"].as_i64() > Some(86_400_000)).then_some(()))
    })?;
    let plan = cli.json("topic trim time --before 2023-01-01 --dry-run");
    ensure!(plan.to_string().contains(r#""begin":0"#), "{plan}");

    broker.break_bucket()?;
    let fails = |args: &str| {
        let (code, out, err) = cli.run(&format!("{args} --timeout 6"));
        assert!(code == 1 && out.is_empty() && err.contains("broken-0 cannot be read"), "{args}: {code} {out}{err}");
    };
    // Both retry until their timeout.
    thread::scope(|scope| {
        scope.spawn(|| fails("consume broken --from begin --follow --idle 0.01"));
        fails("topic trim broken --before 2023-01-01 --yes");
    });

    let page = broker.page("records?name=broken")?;
    ensure!(page.contains("Cannot read partition 0"), "{page}");
    let (_, report, _) = cli.run("doctor");
    ensure!(report.contains("partition broken-0") && report.contains("failed to read from the bucket"), "{report}");

    broker.repair_bucket()?;
    assert_eq!(cli.run("consume broken").1, "first\nsecond\nthird\n");
    broker.process.kill9()
}
