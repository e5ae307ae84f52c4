//! Runs jq queries in worker processes, so that no record can exhaust the broker's memory or keep its CPU.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use millrace_delivery::failure::Failure;
use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::Semaphore;

use super::query_worker::{CPU_SECONDS, Job, MEMORY_BYTES, QueryResult};
use crate::prefix::{KeySource, Prefix};

const MAX_PROCESSES: usize = 2;
/// After this long, a delivery gives its process to the next one in the queue.
const TURN: Duration = Duration::from_secs(1);
/// This binary, even if an upgrade has replaced its file.
const PROGRAM: &str = "/proc/self/exe";

pub struct QueryPool(Semaphore);

impl Default for QueryPool {
    fn default() -> QueryPool {
        QueryPool(Semaphore::new(MAX_PROCESSES))
    }
}

impl QueryPool {
    /// One result for each record. Dropping the future kills the process.
    pub async fn evaluate(&self, query: &str, prefix: &Prefix, records: &[&[u8]]) -> Result<Vec<QueryResult>, Failure> {
        let names = prefix.keys().filter(|(source, _)| *source == KeySource::Query).map(|(_, name)| name.to_owned());
        let job =
            serde_json::to_vec(&Job { query: query.to_owned(), names: names.collect() }).map_err(Failure::internal)?;

        let mut results = Vec::with_capacity(records.len());
        while results.len() < records.len() {
            let _permit = self.0.acquire().await;
            let turn = take_turn(&job, &records[results.len()..]).await;
            results.extend(turn.map_err(|error| Failure::internal(format!("the query's process failed: {error}")))?);
        }
        Ok(results)
    }
}

/// The results of at least the first record.
async fn take_turn(job: &[u8], records: &[&[u8]]) -> io::Result<Vec<QueryResult>> {
    let mut command = Command::new(PROGRAM);
    command.arg0("millrace-broker").arg("--query-worker").kill_on_drop(true);
    command.env_clear().env("TZ", "UTC");
    command.envs(std::env::var_os("LD_LIBRARY_PATH").map(|path| ("LD_LIBRARY_PATH", path)));

    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let stdin = child.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let stdout = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;

    let write = async {
        // The reader finds out why the pipe was closed.
        let _ = write_frames(stdin, job, records).await;
        std::future::pending().await
    };
    let results = tokio::select! {
        never = write => never,
        results = read_results(&mut child, stdout, records.len()) => results,
    };

    // It may have exited already.
    let _ = child.kill().await;
    results
}

async fn write_frames(stdin: ChildStdin, job: &[u8], records: &[&[u8]]) -> io::Result<()> {
    let mut stdin = BufWriter::new(stdin);
    for frame in [&job].into_iter().chain(records) {
        stdin.write_u32(u32::try_from(frame.len()).map_err(io::Error::other)?).await?;
        stdin.write_all(frame).await?;
    }
    stdin.flush().await
}

async fn read_results(child: &mut Child, stdout: ChildStdout, count: usize) -> io::Result<Vec<QueryResult>> {
    let mut lines = BufReader::new(stdout).lines();
    if lines.next_line().await?.is_none() {
        return Err(io::Error::other(format!("it did not start: {}", child.wait().await?)));
    }

    let began = Instant::now();
    let mut results = Vec::new();
    while let Some(line) = lines.next_line().await? {
        results.push(serde_json::from_str(&line)?);
        if results.len() == count || began.elapsed() > TURN {
            return Ok(results);
        }
    }

    results.push(Err(exceeded_limit(child.wait().await?)?));
    Ok(results)
}

/// Fails if the record was not the cause, as when an operator has killed the process.
fn exceeded_limit(status: ExitStatus) -> io::Result<String> {
    let limit = match status.signal().and_then(Signal::from_named_raw) {
        Some(Signal::XCPU) => format!("{CPU_SECONDS} s of CPU time"),
        // A failed allocation aborts.
        Some(Signal::ABORT | Signal::SEGV) => format!("{} MiB of memory", MEMORY_BYTES >> 20),
        _ => return Err(io::Error::other(status.to_string())),
    };
    Ok(format!("the query needs more than {limit} for this record; simplify it, or send smaller records"))
}
