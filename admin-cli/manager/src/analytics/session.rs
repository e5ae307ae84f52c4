//! A runner that is attached to this process. It ends when its standard input closes, so it never outlives its parent.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use serde::Deserialize;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::unix::pipe::{Receiver, Sender};

use super::runner::{Failure, Job, Runner};
use crate::error::{Context, Error, Result};
use crate::process::log;

/// The time to cancel the jobs on an existing cluster.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const CAUSE_LINES: usize = 200;
const LOG: &str = "runner.log";

/// A result's columns.
#[derive(Debug, Deserialize)]
pub struct Columns {
    pub names: Vec<String>,
    /// Whether rows can be other changes than inserts.
    pub changelog: bool,
}

/// What the runner reports.
#[derive(Debug)]
pub enum Event {
    /// Starts a result.
    Columns(Columns),
    /// `change` is `+I`, `-U`, `+U` or `-D`. The job's mode decides the form of `json`.
    Row {
        change: String,
        json: String,
    },
    /// Ends a result.
    End,
    Plan(String),
    Warning(String),
    /// The last event.
    Failed(Failure),
}

/// Killed on drop.
struct Process(Child);

impl Process {
    async fn wait(&mut self) -> Result<ExitStatus> {
        loop {
            match self.0.try_wait().context("failed to wait for Java")? {
                Some(status) => return Ok(status),
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Neither fails for a child of this process.
        let _ = (self.0.kill(), self.0.wait());
    }
}

pub struct Session {
    child: Process,
    input: Option<Sender>,
    events: Lines<BufReader<Receiver>>,
    /// Holds the log and the runner's temporary files.
    dir: TempDir,
}

impl Session {
    /// A private directory for [`Session::start`].
    pub fn directory() -> Result<TempDir> {
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        tempfile::Builder::new()
            .prefix("millrace-sql-")
            .permissions(private)
            .tempdir()
            .context("no temporary directory")
    }

    /// Starts `job`. With `verbose`, Flink's log goes to this process's standard error.
    pub async fn start(runner: &Runner, job: &Job, dir: TempDir, verbose: bool) -> Result<Session> {
        // The optimizing compiler takes more time than it saves in a short run.
        let level = if verbose { "-Dmillrace.log.level=INFO" } else { "-Dmillrace.log.level=ERROR" };
        let launch = runner.launch(dir.path(), &[], &["-XX:TieredStopAtLevel=1", level]);
        let log = if verbose { Stdio::inherit() } else { log::open(&dir.path().join(LOG))?.into() };
        let mut command = Command::new(&launch.program);

        // In its own process group, it does not receive Ctrl-C, and has time to cancel its jobs.
        command.args(launch.args).envs(launch.env).process_group(0);
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log).spawn();
        let mut child = Process(spawned.context(format_args!("failed to start {}", launch.program.display()))?);
        let mut line = serde_json::to_vec(job).context("a path is not UTF-8")?;
        line.push(b'\n');

        let (Some(input), Some(output)) = (child.0.stdin.take(), child.0.stdout.take()) else {
            return Err(Error::Failed("Java has no pipes".into()));
        };

        let mut input = Sender::from_owned_fd(input.into()).context("failed to write to Java")?;
        let output = Receiver::from_owned_fd(output.into()).context("failed to read from Java")?;
        // If Java has exited, `next` says why.
        let _ = input.write_all(&line).await;
        Ok(Session { child, input: Some(input), events: BufReader::new(output).lines(), dir })
    }

    /// `None` after all statements succeeded. Safe to cancel.
    pub async fn next(&mut self) -> Result<Option<Event>> {
        let Some(line) = self.events.next_line().await.context("failed to read from Java")? else {
            let status = self.child.wait().await?;
            if status.success() {
                return Ok(None);
            }
            let cause = log::cause(&log::tail(&self.dir.path().join(LOG), 0, CAUSE_LINES)?).unwrap_or_default();
            return Err(Error::Failed(format!("Java ended with {status}. {cause}")));
        };

        let (tag, json) = line.split_once(' ').unwrap_or_default();
        let event = match tag {
            "+I" | "-U" | "+U" | "-D" => Ok(Event::Row { change: tag.to_owned(), json: json.to_owned() }),
            "columns" => serde_json::from_str(json).map(Event::Columns),
            "end" => Ok(Event::End),
            "plan" => serde_json::from_str(json).map(Event::Plan),
            "warning" => serde_json::from_str(json).map(Event::Warning),
            "error" => serde_json::from_str(json).map(Event::Failed),
            _ => return Err(Error::Failed(format!("unexpected output from Java: {line}"))),
        };

        event.map(Some).context("invalid output from Java")
    }

    /// Cancels the jobs, and waits until the runner has exited.
    pub async fn close(mut self) {
        drop(self.input.take());
        let _elapsed = tokio::time::timeout(CLOSE_TIMEOUT, self.child.wait()).await;
    }
}
