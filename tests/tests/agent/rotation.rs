//! Real logrotate while the agent runs, while it is killed, and while its destination is down.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::proc::wait_for;
use millrace_tests::harness::require;
use serde_json::json;

use super::{Host, TIMEOUT, TOPIC, sorted_values, start_cluster, values};

const LINES_PER_WRITE: usize = 300;

struct Application<'a> {
    host: &'a Host,
    lines: usize,
}

fn line(number: usize) -> String {
    format!("{number:07} {}", "x".repeat(number % 200))
}

impl Application<'_> {
    fn write(&mut self) -> Result<()> {
        let numbers = self.lines..self.lines + LINES_PER_WRITE;
        self.lines = numbers.end;
        self.host.append("app.log", String::from_iter(numbers.map(|number| line(number) + "\n")))
    }

    /// Waits until the topic has every line and nothing else. Returns its number of records.
    fn wait_until_sent(&self, cluster: &Cluster) -> Result<usize> {
        let (written, mut missing) = (BTreeSet::from_iter((0..self.lines).map(line)), None);
        let sent = wait_for("every line", TIMEOUT, || {
            let sent = values(cluster, TOPIC)?;
            let distinct = BTreeSet::from_iter(sent.iter().cloned());
            ensure!(distinct.is_subset(&written), "not written: {:?}", distinct.difference(&written).next());
            missing = written.difference(&distinct).next().cloned();
            Ok(missing.is_none().then_some(sent.len()))
        });
        sent.with_context(|| format!("the first missing line is {missing:?}"))
    }

    fn write_and_rotate(&mut self) -> Result<()> {
        self.write()?;
        rotate(self.host)
    }
}

fn configure_logrotate(host: &Host, directives: &[&str]) -> Result<()> {
    let config = format!("{} {{\nrotate 100\n{}\n}}\n", host.path("app.log").display(), directives.join("\n"));
    host.append("rotate.conf", config)?;

    // logrotate refuses files and directories that others can write.
    fs::set_permissions(host.path("rotate.conf"), fs::Permissions::from_mode(0o600))?;
    Ok(fs::set_permissions(host.path(""), fs::Permissions::from_mode(0o700))?)
}

fn rotate(host: &Host) -> Result<()> {
    let mut logrotate = require::command("logrotate");
    let output = logrotate.args(["-f", "-s"]).args(["state", "rotate.conf"].map(|name| host.path(name))).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

fn no_line_is_lost(pattern: &str, directives: &[&str]) -> Result<()> {
    require::program("logrotate");
    let mut cluster = start_cluster()?;
    let settings = json!({"filePattern": pattern, "initialPosition": "END_OF_FILE", "retryMaxBackoffMillis": 200,
        "maxBufferSizeRecords": 50, "minTimeBetweenFilePollsMillis": 5});
    let host = Host::new(&cluster, settings)?;
    configure_logrotate(&host, directives)?;
    host.append("app.log", "before the first start\n")?;
    let (mut application, mut agent) = (Application { host: &host, lines: 0 }, host.start()?);

    for _ in 0..3 {
        application.write_and_rotate()?;
    }
    application.write()?;
    let sent = application.wait_until_sent(&cluster)?;
    ensure!(sent == application.lines, "rotation alone turned {} lines into {sent}", application.lines);

    for rotations in [0, 1, 2, 0, 3, 1] {
        application.write_and_rotate()?;
        application.write()?;
        drop(agent);
        (0..rotations).try_for_each(|_| application.write_and_rotate())?;
        application.write()?;
        agent = host.start()?;
    }
    cluster.kill9(1)?;
    (0..3).try_for_each(|_| application.write_and_rotate())?;
    cluster.start_node(1)?;

    application.write()?;
    application.wait_until_sent(&cluster)?;
    agent.stop()?;
    ensure!(host.once()?.0["sent_records"] == 0, "a clean stop left lines to send again");
    Ok(())
}

#[test]
fn by_rename() -> Result<()> {
    no_line_is_lost("app.log*", &["create"])
}

#[test]
fn by_rename_with_delayed_compression() -> Result<()> {
    no_line_is_lost("app.log", &["nocreate", "compress", "delaycompress"])
}

#[test]
fn by_copytruncate() -> Result<()> {
    no_line_is_lost("app.log*", &["copytruncate"])
}

#[test]
fn by_copytruncate_with_compression() -> Result<()> {
    no_line_is_lost("*.log", &["copytruncate", "compress"])
}

#[test]
fn a_header_that_is_not_written_again_after_copytruncate_costs_no_row() -> Result<()> {
    require::program("logrotate");
    let cluster = start_cluster()?;
    let host = Host::new(&cluster, json!({"skipHeaderLines": 1}))?;
    configure_logrotate(&host, &["copytruncate", "compress"])?;
    host.append("app.log", "id\n0\n")?;
    host.once()?;

    for rows in [&["1\n"][..], &["2\n", "3\n", "4\n"]] {
        for row in rows {
            rotate(&host)?;
            host.append("app.log", row)?;
        }
        host.once()?;
    }

    assert_eq!(sorted_values(&cluster, TOPIC)?, ["0", "1", "2", "3", "4"]);
    Ok(())
}
