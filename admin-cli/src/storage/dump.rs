//! `millrace storage dump`.

use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use millrace_client::consumer::PartitionRecords;
use millrace_client::decode_records;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{GIVEN, tool};
use crate::command::{Cx, Example, Subcommand, example};
use crate::consume::PrintOptions;
use crate::error::Error;
use crate::output::{Format, Silent, emit, report_error};

/// Print the batches or records of a stopped data directory, damaged or not.
///
/// Nothing is changed. Damage is reported on standard error, and the exit code is then 6.
#[derive(Debug, Args)]
pub struct Dump {
    /// One directory of log.dirs
    directory: PathBuf,
    /// Only this topic
    #[arg(long)]
    topic: Option<String>,
    /// Only this partition
    #[arg(long, short)]
    partition: Option<i32>,
    /// Print the records, as `millrace consume` does, instead of one line per batch
    #[arg(long)]
    records: bool,
    #[command(flatten)]
    show: PrintOptions,
}

/// A batch, or only an error that concerns the whole store.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Line {
    topic: String,
    partition: i32,
    base_offset: i64,
    last_offset: i64,
    leader_epoch: i32,
    max_timestamp: i64,
    bytes: u64,
    #[serde(skip_serializing)]
    log_start: i64,
    #[serde(skip_serializing)]
    error: Option<String>,
    /// Base64.
    #[serde(skip_serializing)]
    data: Option<String>,
}

impl Line {
    fn portion(self) -> Result<PartitionRecords, Error> {
        let data =
            STANDARD.decode(self.data.unwrap_or_default()).map_err(|error| Error::failed(error.to_string(), ""))?;
        let records = decode_records(data.into(), self.log_start)?;
        Ok(PartitionRecords {
            partition: (self.topic, self.partition),
            records,
            next_offset: self.last_offset + 1,
            has_gaps: false,
        })
    }

    fn place(&self) -> String {
        format!("{}-{} offsets {}-{}", self.topic, self.partition, self.base_offset, self.last_offset)
    }
}

impl Subcommand for Dump {
    type Output = Silent;

    const EXAMPLES: &'static [Example] = &[
        example("millrace storage dump data --topic orders").given(GIVEN),
        example("millrace storage dump data --topic orders --records -o json > orders.jsonl").given(GIVEN),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Silent, Error> {
        let format = cx.format();
        let mut printer = self.show.printer(cx.format(), None)?;
        let request =
            json!({"action": "dump", "topic": self.topic, "partition": self.partition, "with_data": self.records});

        tool::stream(&self.directory, request, &mut |line: Line| {
            if let Some(error) = &line.error {
                let place = if line.topic.is_empty() { String::new() } else { line.place() + ": " };
                report_error(&Error::failed(place + error, ""));
                cx.mark_unhealthy();
                Ok(true)
            } else if self.records {
                Ok(printer.print(&line.portion()?)?.is_none())
            } else if format == Format::Json {
                emit(format!("{}\n", json!(line)).as_bytes())
            } else {
                let Line { leader_epoch, max_timestamp, bytes, .. } = line;
                emit(
                    format!("{} epoch {leader_epoch} timestamp {max_timestamp} bytes {bytes}\n", line.place())
                        .as_bytes(),
                )
            }
        })?;

        Ok(Silent)
    }
}
