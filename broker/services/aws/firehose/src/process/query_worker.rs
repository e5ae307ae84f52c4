//! The child process that runs a jq query, under the kernel's limits on memory and CPU time.
//!
//! Its input is a [`Job`] in JSON and then the records, each after its length as a big-endian `u32`. Its output is one
//! line of JSON for each record. A limit ends the process, so the first record without a line has exceeded it.

use std::io::{self, BufRead, BufReader, Write};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use super::jq::{Keys, Query};

pub const MEMORY_BYTES: u64 = 192 << 20;
/// For each record. The kernel counts whole seconds, so a record may get one more.
pub const CPU_SECONDS: u64 = 2;
/// A longer value cannot be part of an S3 key, even after it is cut to this length.
const MAX_TEXT_BYTES: usize = 1100;
const INPUT_BUFFER_BYTES: usize = 64 << 10;

#[derive(Serialize, Deserialize)]
pub struct Job {
    pub query: String,
    /// The keys that the prefix uses.
    pub names: Vec<String>,
}

/// The keys of a record, or why it has none.
pub type QueryResult = Result<Keys, String>;

/// Runs until the input ends.
pub fn run_query_worker() -> io::Result<()> {
    // If the machine runs out of memory, the kernel should end this process and not the broker.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    set_limit(Resource::Core, 0)?;
    set_limit(Resource::Data, MEMORY_BYTES)?;

    let mut input = BufReader::with_capacity(INPUT_BUFFER_BYTES, io::stdin());
    let mut output = io::stdout().lock();
    let mut frame = Vec::new();

    read_frame(&mut input, &mut frame)?;
    let job: Job = serde_json::from_slice(&frame)?;
    let query = Query::compile(&job.query).map_err(io::Error::other)?;
    // This line tells a failure to start from the first record's.
    writeln!(output)?;

    let mut cpu_limit = 0;
    while !input.fill_buf()?.is_empty() {
        read_frame(&mut input, &mut frame)?;

        let needed = clock_gettime(ClockId::ProcessCPUTime).tv_sec.unsigned_abs() + 1 + CPU_SECONDS;
        if needed > cpu_limit {
            cpu_limit = needed;
            set_limit(Resource::Cpu, cpu_limit)?;
        }

        serde_json::to_writer(&mut output, &shortened(query.keys(&frame), &job.names))?;
        writeln!(output)?;
        output.flush()?;
    }
    Ok(())
}

fn set_limit(resource: Resource, limit: u64) -> io::Result<()> {
    let maximum = getrlimit(resource).maximum;
    Ok(setrlimit(resource, Rlimit { current: Some(limit.min(maximum.unwrap_or(u64::MAX))), maximum })?)
}

fn read_frame(input: &mut impl BufRead, frame: &mut Vec<u8>) -> io::Result<()> {
    let mut length = [0; 4];
    input.read_exact(&mut length)?;

    frame.resize(u32::from_be_bytes(length) as usize, 0);
    input.read_exact(frame)
}

/// Bounds what the broker holds for each record.
fn shortened(result: QueryResult, names: &[String]) -> QueryResult {
    let cut = |mut text: String| {
        text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
        text
    };

    let used = result.map_err(cut)?.into_iter().filter(|(name, _)| names.contains(name));
    Ok(used.map(|(name, value)| (name, cut(value))).collect())
}
