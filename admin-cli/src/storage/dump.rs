//! `millrace storage dump`.

use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use millrace_admin::storage_tool::{Action, BatchSummary, DumpLine, DumpSelection};
use millrace_client::consumer::PartitionRecords;
use millrace_client::decode_records;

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

fn records_of(line: DumpLine) -> Result<PartitionRecords, Error> {
    let data = STANDARD.decode(line.data.unwrap_or_default()).map_err(|error| Error::failed(error.to_string(), ""))?;
    Ok(PartitionRecords {
        partition: (line.batch.topic, line.batch.partition),
        records: decode_records(data.into(), line.log_start)?,
        next_offset: line.batch.last_offset + 1,
        has_gaps: false,
    })
}

fn place(batch: &BatchSummary) -> String {
    format!("{}-{} offsets {}-{}", batch.topic, batch.partition, batch.base_offset, batch.last_offset)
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
        let selection = DumpSelection { topic: self.topic, partition: self.partition, with_data: self.records };

        tool::stream(&self.directory, Action::Dump(selection), &mut |line: DumpLine| {
            let batch = &line.batch;
            if let Some(error) = &line.error {
                let place = if batch.topic.is_empty() { String::new() } else { place(batch) + ": " };
                report_error(&Error::failed(place + error, ""));
                cx.mark_unhealthy();
                Ok(true)
            } else if self.records {
                Ok(printer.print(&records_of(line)?)?.is_none())
            } else if format == Format::Json {
                let json = serde_json::to_string(batch).map_err(|error| Error::failed(error.to_string(), ""))?;
                emit(format!("{json}\n").as_bytes())
            } else {
                let BatchSummary { leader_epoch, max_timestamp, bytes, .. } = batch;
                let text = format!("{} epoch {leader_epoch} timestamp {max_timestamp} bytes {bytes}\n", place(batch));
                emit(text.as_bytes())
            }
        })?;

        Ok(Silent)
    }
}
