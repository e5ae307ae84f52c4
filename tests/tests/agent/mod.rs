//! `millrace agent` as a process, with real files, logrotate and `kill -9`.

mod checkpoints;
mod headers;
mod links;
mod names;
mod rotation;
mod streams;
mod topics;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::proc::{signal, wait_for};
use millrace_tests::harness::{Dir, Peer, program};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::compaction::read_committed;

const TOPIC: &str = "logs";
const TIMEOUT: Duration = Duration::from_secs(60);

fn start_cluster() -> Result<Cluster> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 1))?;
    cluster.create_topic(TOPIC, 1, 1, &[])?;
    Ok(cluster)
}

fn values(cluster: &Cluster, topic: &str) -> Result<Vec<String>> {
    Ok(read_committed(cluster, topic, 0)?.into_iter().filter_map(|(_, value)| value).collect())
}

/// Files that were written within one clock tick have no order.
fn sorted_values(cluster: &Cluster, topic: &str) -> Result<Vec<String>> {
    let mut values = values(cluster, topic)?;
    values.sort_unstable();
    Ok(values)
}

fn wait_for_value(cluster: &Cluster, topic: &str, value: &str) -> Result<Vec<String>> {
    wait_for(value, TIMEOUT, || Ok(Some(values(cluster, topic)?).filter(|all| all.iter().any(|one| one == value))))
}

/// A machine's files: `agent.json`, `checkpoints`, the agent's `output` and the logs.
struct Host {
    dir: Dir,
    bootstrap: String,
}

impl Host {
    /// With one flow from `app.log` to the topic. `settings` are added to the flow.
    fn new(cluster: &Cluster, settings: Value) -> Result<Host> {
        let host = Host { dir: Dir::temp()?, bootstrap: cluster.bootstrap() };
        let flow = json!({"filePattern": "app.log", "topic": TOPIC, "initialPosition": "START_OF_FILE"});
        host.configure(json!({"flows": [merged(flow, settings)]}))?;
        Ok(host)
    }

    fn configure(&self, config: Value) -> Result<()> {
        let config = merged(json!({"checkpointFile": "checkpoints"}), config);
        Ok(fs::write(self.path("agent.json"), config.to_string())?)
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.dir.path().join(name)
    }

    fn append(&self, name: &str, bytes: impl AsRef<[u8]>) -> Result<()> {
        Ok(File::options().create(true).append(true).open(self.path(name))?.write_all(bytes.as_ref())?)
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(program("millrace"));
        command.current_dir(self.dir.path()).env_clear().env("HOME", self.dir.path()).stdin(Stdio::null());
        command.args(["-b", &self.bootstrap, "-o", "json", "agent", "-c", "agent.json"]).args(args);
        command
    }

    /// Returns the exit code, the summaries and the log.
    fn run(&self, args: &[&str]) -> Result<(i32, Value, String)> {
        let Output { status, stdout, stderr } = self.command(args).output()?;
        let summaries = serde_json::from_slice(&stdout).unwrap_or_default();
        Ok((status.code().context("a signal")?, summaries, String::from_utf8(stderr)?))
    }

    /// Runs `--once` successfully. Returns the first flow's summary and the log.
    fn once(&self) -> Result<(Value, String)> {
        let (code, summaries, log) = self.run(&["--once"])?;
        ensure!(code == 0, "exit code {code}: {log}");
        Ok((summaries[0].clone(), log))
    }

    fn start(&self) -> Result<Agent> {
        let output = File::create(self.path("output"))?;
        let agent = Agent(self.command(&[]).stdout(output.try_clone()?).stderr(output).spawn()?);
        self.wait_for_log("agent ready").map(|()| agent)
    }

    fn wait_for_log(&self, part: &str) -> Result<()> {
        let log = || fs::read_to_string(self.path("output"));
        wait_for(part, TIMEOUT, || Ok(log()?.contains(part).then_some(()))).with_context(|| log().unwrap_or_default())
    }
}

fn merged(mut object: Value, more: Value) -> Value {
    object.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    object
}

/// Dropping it sends SIGKILL.
struct Agent(Child);

impl Agent {
    fn stop(mut self) -> Result<()> {
        signal(self.0.id(), Signal::TERM)?;
        let status = self.0.wait()?;
        ensure!(status.success(), "{status}");
        Ok(())
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}
