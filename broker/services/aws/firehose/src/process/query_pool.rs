//! Runs jq queries in worker processes, so that no record can exhaust the broker's memory or keep its CPU.

use std::io;
use std::time::{Duration, Instant};

use millrace_delivery::failure::Failure;
use millrace_frontend::child::{exceeded_limit, spawn};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::process::{Child, ChildStdin, ChildStdout};
use tokio::sync::Semaphore;

use super::query_worker::{Job, QueryResult};
use crate::prefix::{KeySource, Prefix};

const MAX_PROCESSES: usize = 2;
/// After this long, a delivery gives its process to the next one in the queue.
const TURN: Duration = Duration::from_secs(1);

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
    let mut child = spawn("--query-worker")?;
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

    let limit = exceeded_limit(child.wait().await?)?;
    results
        .push(Err(format!("the query needs more than {limit} for this record; simplify it, or send smaller records")));
    Ok(results)
}
