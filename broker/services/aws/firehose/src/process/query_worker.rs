//! The child process that runs a jq query, under the kernel's limits on memory and CPU time.
//!
//! Its input is a [`Job`] in JSON and then the records, each after its length as a big-endian `u32`. Its output is one
//! line of JSON for each record. A limit ends the process, so the first record without a line has exceeded it.

use std::io::{self, BufRead, BufReader, Write};

use millrace_frontend::child::Limits;
use serde::{Deserialize, Serialize};

use super::jq::{Keys, Query};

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
    let mut limits = Limits::apply()?;
    let mut input = BufReader::with_capacity(INPUT_BUFFER_BYTES, io::stdin());
    let mut output = io::stdout().lock();
    let mut frame = Vec::new();

    read_frame(&mut input, &mut frame)?;
    let job: Job = serde_json::from_slice(&frame)?;
    let query = Query::compile(&job.query).map_err(io::Error::other)?;
    // This line tells a failure to start from the first record's.
    writeln!(output)?;

    while !input.fill_buf()?.is_empty() {
        read_frame(&mut input, &mut frame)?;

        limits.begin_record()?;
        serde_json::to_writer(&mut output, &shortened(query.keys(&frame), &job.names))?;
        writeln!(output)?;
        output.flush()?;
    }
    Ok(())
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
