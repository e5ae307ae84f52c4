//! Encodes a key or a value in a child process. The alternatives of a schema can take exponential time and memory.
//!
//! The child reads a [`Job`] in JSON. It writes the record, which starts with a zero byte, or else why there is none.

use std::io::{self, Write};

use millrace_formats::{Checks, DataError, Encoder, Schema, Source};
use millrace_frontend::child::{self, Limits};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;
use tokio::sync::Semaphore;

#[derive(Serialize, Deserialize)]
pub struct Job {
    pub id: i32,
    pub source: Source,
    /// Of a Protobuf schema.
    pub message: Option<String>,
    pub json: String,
}

pub async fn encode(job: &Job) -> io::Result<Result<Vec<u8>, DataError>> {
    static PROCESSES: Semaphore = Semaphore::const_new(1);

    let _permit = PROCESSES.acquire().await;
    let mut process = child::spawn("--encoding-worker")?;
    process.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?.write_all(&serde_json::to_vec(job)?).await?;

    let output = process.wait_with_output().await?;
    if !output.status.success() {
        let limit = child::exceeded_limit(output.status)?;
        return Ok(Err(DataError(format!("checking it needs more than {limit}"))));
    }

    Ok(match output.stdout.first() {
        Some(0) => Ok(output.stdout),
        _ => Err(DataError(String::from_utf8_lossy(&output.stdout).trim_start().to_owned())),
    })
}

pub fn run_encoding_worker() -> io::Result<()> {
    Limits::apply()?.begin_record()?;
    let job: Job = serde_json::from_str(&io::read_to_string(io::stdin())?)?;

    // The space keeps a member's name from starting the output.
    let output = job.run().unwrap_or_else(|why| format!(" {why}").into_bytes());
    io::stdout().write_all(&output)?;
    io::stdout().flush()
}

impl Job {
    fn run(&self) -> Result<Vec<u8>, DataError> {
        let schema = Schema::parse(&self.source, Checks::Lenient).map_err(|error| DataError(error.to_string()))?;
        Encoder::with_schema(self.id, schema, self.message.as_deref())?.encode(self.json.as_bytes())
    }
}
