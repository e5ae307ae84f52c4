//! `millrace produce`.

mod encoding;
mod input;
mod validating;

use std::collections::BTreeMap;
use std::path::PathBuf;

use bytes::Bytes;
use clap::Args;
use millrace_admin::records::Partitioner;
use millrace_client::Record;
use millrace_client::producer::Producer;
use serde::Serialize;

use crate::admin::configs::setting;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Page, Progress, Render, Row};
use crate::records::{Acks, AutoCreate, Codec};
use crate::terminal::DryRun;
use crate::timestamp::now_ms;
use encoding::EncodeOptions;
use input::{Format, Input, InputRecord, LineOptions};

/// Produce one record per line of standard input or a file.
///
/// Keyed records are partitioned as by Kafka's Java producer, and go to the shard of their key in a Kinesis stream;
/// records without a key are batched together. With --acks all (the default), the producer is idempotent: a broker
/// failure causes no duplicates.
#[derive(Debug, Args)]
pub struct Produce {
    /// Topic name
    topic: String,
    /// Input file; - or no file reads standard input
    file: Option<PathBuf>,
    /// Input format
    #[arg(long, short, value_enum, default_value_t)]
    format: Format,
    /// Key for records that have none
    #[arg(long, short)]
    key: Option<String>,
    /// Split each line into key and value at this separator
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(conflicts_with = "key")]
    key_separator: Option<String>,
    /// A header to add to every record (repeatable)
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = setting)]
    header: Vec<(String, String)>,
    /// Write to this partition
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Compression codec
    #[arg(long, short = 'z', value_enum, default_value_t)]
    compression: Codec,
    /// Required acknowledgements
    #[arg(long, value_enum, default_value_t)]
    acks: Acks,
    /// Send empty values as null (tombstones, which delete the key from a compacted topic)
    #[arg(long, short = 'Z')]
    tombstones: bool,
    #[command(flatten)]
    formats: EncodeOptions,
    #[command(flatten)]
    only: DryRun,
    #[command(flatten)]
    missing: AutoCreate,
}

#[derive(Debug, Serialize)]
pub struct Written {
    topic: String,
    dry_run: bool,
    records: usize,
    partitions: Vec<Part>,
}

#[derive(Debug, Serialize)]
struct Part {
    partition: i32,
    records: usize,
    /// Null with `--acks 0` or `--dry-run`.
    first_offset: Option<i64>,
}

impl Row for Part {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("PARTITION", |part| part.partition);
        columns.number("RECORDS", |part| part.records);
        columns.number("FROM OFFSET", |part| part.first_offset);
    }
}

impl Render for Written {
    fn page(&self, page: &mut Page) {
        let would = if self.dry_run { "would be " } else { "" };
        page.line(format_args!("{} record(s) {would}written to {}", self.records, self.topic));
        page.rows(&self.partitions);
    }

    fn names(&self) -> Vec<String> {
        vec![self.topic.clone()]
    }
}

impl Produce {
    async fn line_options(&self, cx: &Cx) -> Result<LineOptions, Error> {
        let header = |(name, value): &(String, String)| (name.clone().into(), Some(value.clone().into()));
        Ok(LineOptions {
            format: self.format,
            separator: self.key_separator.clone(),
            key: self.key.clone().map(Bytes::from),
            headers: self.header.iter().map(header).collect(),
            tombstones: self.tombstones,
            key_encoder: self.formats.encoder(millrace_formats::Part::Key, &self.topic, cx.access()).await?,
            value_encoder: self.formats.encoder(millrace_formats::Part::Value, &self.topic, cx.access()).await?,
        })
    }
}

impl Subcommand for Produce {
    type Output = Written;

    const EXAMPLES: &'static [Example] = &[
        example("echo 'a coffee' | millrace produce orders").given(&["millrace topic create orders"]),
        example("printf 'ann:a coffee\\nbob:a tea\\n' | millrace produce orders -K : -z zstd -H source=bar")
            .given(&["millrace topic create orders --partitions 3"]),
        example("seq 20 | millrace produce orders --dry-run").given(&["millrace topic create orders"]),
        example("millrace consume orders -f json | millrace produce copies -f json").given(&[
            "millrace topic create orders",
            "millrace topic create copies",
            "echo one | millrace produce orders",
        ]),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Written, Error> {
        if self.key_separator.is_some() && self.format != Format::Text {
            return Err(Error::usage("only text input can be split into key and value", "Omit --key-separator."));
        }

        cx.set_target_topic(&self.topic);
        let shape = self.line_options(cx).await?;
        self.missing.request(cx, std::slice::from_ref(&self.topic)).await?;
        let mut stop = cx.stop()?;
        let client = cx.cluster().await?;
        // Empty input needs no producer ID.
        let acks = if self.only.dry_run { Acks::None } else { self.acks };
        let mut producer = Producer::new(client, &self.topic, acks.into(), self.compression.into()).await?;
        let mut partitioner = Partitioner::fetch(client, &self.topic).await?;

        let mut input = Input::open(self.file.filter(|path| path.as_os_str() != "-"), shape);
        let mut progress = input.length.map(Progress::bytes);
        let mut written: BTreeMap<i32, Part> = BTreeMap::new();
        let mut read: u64 = 0;

        // Vary the first partition, so that many one-line runs spread out.
        let mut turn = now_ms().unsigned_abs();
        loop {
            // Let the write in flight finish.
            let next = tokio::select! {
                biased;
                () = stop.asked() => {
                    let records = written.values().map(|part| part.records).sum::<usize>();
                    let message = format!("{records} record(s) were written before Ctrl-C, none partially.");
                    cx.set_interrupt_message(message);
                    return Err(Error::Interrupted);
                }
                next = input.next() => next,
            };

            let chunk = match next {
                Ok(Some(chunk)) => chunk,
                Ok(None) => break,
                Err(error) if written.is_empty() => return Err(error),
                Err(error) => {
                    cx.report_error(&error);
                    break;
                }
            };

            // The stream may have been resharded. If the request fails, the producer's retries handle the outage.
            if partitioner.is_stream()
                && let Ok(current) = Partitioner::fetch(cx.cluster().await?, &self.topic).await
                && current.is_stream()
            {
                partitioner = current;
            }

            turn += 1;
            read += chunk.read;
            let placed = place(chunk.drafts, self.partition, &partitioner, turn);
            let offsets = if self.only.dry_run {
                placed.keys().map(|partition| (*partition, -1)).collect()
            } else {
                producer.send(&placed).await?
            };
            for (partition, offset) in offsets {
                let first_offset = (offset >= 0).then_some(offset);
                let part = written.entry(partition).or_insert(Part { partition, records: 0, first_offset });
                part.records += placed.get(&partition).map_or(0, Vec::len);
            }

            for progress in progress.iter_mut() {
                progress.at(read);
            }
        }

        let partitions: Vec<Part> = written.into_values().collect();
        let records = partitions.iter().map(|part| part.records).sum();
        Ok(Written { topic: self.topic, dry_run: self.only.dry_run, records, partitions })
    }
}

/// Chooses each record's partition: from the flag, the record, its key, or else round-robin.
fn place(
    drafts: Vec<InputRecord>,
    wanted: Option<i32>,
    partitioner: &Partitioner,
    turn: u64,
) -> BTreeMap<i32, Vec<Record>> {
    let mut placed: BTreeMap<i32, Vec<Record>> = BTreeMap::new();
    for (own, record) in drafts {
        let partition = wanted.or(own).unwrap_or_else(|| partitioner.partition(record.key.as_deref(), turn));
        placed.entry(partition).or_default().push(record);
    }
    placed
}
