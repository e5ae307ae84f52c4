//! Runs `millrace link`.

use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::{proc, program};
use serde_json::Value;

use super::TIMEOUT;

const NAME: &str = "old";

/// Runs a subcommand of `millrace link`. It is ended if it hangs, since `promote` waits without a limit.
pub fn command(bootstrap: &str, args: &[&str]) -> Result<Output> {
    let mut command = Command::new("timeout");
    command.arg(TIMEOUT.as_secs().to_string()).arg(program("millrace"));
    Ok(command.args(["-b", bootstrap, "link"]).args(args).output()?)
}

pub fn printed(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

pub struct Link {
    bootstrap: String,
}

impl Link {
    pub fn create(millrace: &Cluster, source: &str, flags: &[&str]) -> Result<Link> {
        let link = Link { bootstrap: millrace.bootstrap() };
        link.run(&[&["create", "--source", source], flags].concat())?;
        Ok(link)
    }

    /// Runs a subcommand on this link. `args` lacks the link's name.
    pub fn output(&self, args: &[&str]) -> Result<Output> {
        command(&self.bootstrap, &[args, &[NAME]].concat())
    }

    /// Like [`Link::output`], for a command that must succeed.
    pub fn run(&self, args: &[&str]) -> Result<()> {
        let output = self.output(args)?;
        ensure!(output.status.success(), "link {args:?}: {}: {}\n{:?}", output.status, printed(&output), self.status());
        Ok(())
    }

    pub fn status(&self) -> Result<Value> {
        let output = self.output(&["status", "-o", "json"])?;
        serde_json::from_slice(&output.stdout).with_context(|| printed(&output))
    }

    /// Waits until a topic is in `state`, and returns its status.
    pub fn wait_for_topic(&self, name: &str, state: &str) -> Result<Value> {
        let found = proc::wait_for(&format!("{name} in the state {state}"), TIMEOUT, || {
            let status = self.status()?;
            let topics = status["topics"].as_array().context("no topics")?;
            Ok(topics.iter().find(|topic| topic["name"] == name && topic["state"] == state).cloned())
        });
        found.with_context(|| format!("{:?}", self.status()))
    }

    pub fn promote(&self) -> Result<()> {
        self.run(&["promote", "--yes"])?;

        let status = self.status()?;
        ensure!(status["state"] == "promoted", "{status:#}");
        Ok(())
    }
}
