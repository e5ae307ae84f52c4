//! Prints consumed records.

use std::collections::VecDeque;
use std::io::Write as _;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use millrace_client::consumer::PartitionRecords;
use millrace_client::{Record, TopicPartition};

use super::decoding::Decoding;
use crate::error::Error;
use crate::output;
use crate::output::emit;
use crate::records::Line;
use crate::timestamp::time;

/// The record format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// The value and a newline.
    Text,
    /// All fields, as one line of JSON.
    Json,
    /// Only the value.
    Raw,
}

/// Record display options.
#[derive(Debug, Clone, Args)]
pub struct PrintOptions {
    /// Record format; `-o json` also selects json
    #[arg(long, short, value_enum)]
    format: Option<Format>,
    /// Print the key and a tab before the value
    #[arg(long, short)]
    keys: bool,
    /// Print headers as name=value,…
    #[arg(long, short = 'H')]
    headers: bool,
    /// Print timestamps
    #[arg(long, short)]
    timestamps: bool,
    /// Print topic, partition and offset
    #[arg(long)]
    offsets: bool,
}

/// Prints records until the limit is reached or standard output closes.
pub struct Printer {
    show: PrintOptions,
    format: Format,
    /// Records left to print.
    left: u64,
    pub decoding: Option<Decoding>,
}

impl PrintOptions {
    /// # Errors
    /// If the options conflict.
    pub fn printer(self, asked: output::Format, count: Option<u64>) -> Result<Printer, Error> {
        let format = match (self.format, asked) {
            (Some(format), _) => format,
            (None, output::Format::Json) => Format::Json,
            (None, output::Format::Table | output::Format::Wide) => Format::Text,
            (None, output::Format::Yaml | output::Format::Name) => {
                return Err(Error::usage(
                    "records can only be printed as text, json or raw",
                    "Choose one with --format.",
                ));
            }
        };
        if format != Format::Text && (self.keys || self.headers || self.timestamps || self.offsets) {
            let remedy = "json includes all fields; omit --keys, --headers, --timestamps and --offsets.";
            return Err(Error::usage("column options require --format text", remedy));
        }
        Ok(Printer { show: self, format, left: count.unwrap_or(u64::MAX), decoding: None })
    }
}

impl Printer {
    /// Prepares the records for [`Printer::print`]. After an error, `portion` ends before the record that failed.
    pub async fn decode(
        &mut self,
        portion: &mut PartitionRecords,
        queue: &mut VecDeque<PartitionRecords>,
    ) -> Result<(), Error> {
        let Some(decoding) = &mut self.decoding else { return Ok(()) };
        decoding.apply(portion, queue, usize::try_from(self.left).unwrap_or(usize::MAX)).await
    }

    /// Prints records. If printing should stop, returns the offset after the last printed one.
    pub fn print(&mut self, portion: &PartitionRecords) -> Result<Option<i64>, Error> {
        let mut text = Vec::new();
        let mut behind = portion.next_offset;
        for record in &portion.records {
            if self.left == 0 {
                break;
            }
            self.write(&mut text, &portion.partition, record)?;
            self.left -= 1;
            behind = record.offset + 1;
        }

        if !text.is_empty() && !emit(&text)? {
            // It is unknown how much the reader received.
            return Ok(portion.records.first().map(|first| first.offset));
        }
        Ok((self.left == 0).then_some(behind))
    }

    fn write(&self, text: &mut Vec<u8>, of: &TopicPartition, record: &Record) -> Result<(), Error> {
        let value = record.value.as_deref().unwrap_or_default();
        match self.format {
            Format::Raw => text.extend_from_slice(value),
            Format::Json => {
                let line = serde_json::to_vec(&Line::of(of, record));
                text.extend(line.map_err(|error| Error::failed(format!("failed to print a record: {error}"), ""))?);
                text.push(b'\n');
            }
            Format::Text => {
                self.columns(text, of, record);
                text.extend_from_slice(value);
                text.push(b'\n');
            }
        }

        Ok(())
    }

    fn columns(&self, text: &mut Vec<u8>, (topic, partition): &TopicPartition, record: &Record) {
        // Writing to memory cannot fail.
        if self.show.timestamps {
            let _ = write!(text, "{}\t", time(record.timestamp));
        }
        if self.show.offsets {
            let _ = write!(text, "{topic}-{partition}@{}\t", record.offset);
        }

        if self.show.headers {
            for (at, (name, value)) in record.headers.iter().enumerate() {
                text.extend_from_slice(if at == 0 { b"" } else { b"," });
                text.extend_from_slice(name);
                text.push(b'=');
                text.extend_from_slice(value.as_ref().map_or(&[], |value: &Bytes| &value[..]));
            }
            text.push(b'\t');
        }

        if self.show.keys {
            text.extend_from_slice(record.key.as_deref().unwrap_or_default());
            text.push(b'\t');
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_have_a_fixed_order() {
        let show = PrintOptions { format: None, keys: true, headers: true, timestamps: true, offsets: true };
        let printer = show.printer(output::Format::Table, None).unwrap();
        let record = Record {
            offset: 4,
            timestamp: 1_769_846_400_000,
            key: Some("k".into()),
            value: Some("v".into()),
            headers: vec![("a".into(), Some("1".into())), ("b".into(), None)],
        };
        let mut text = Vec::new();
        printer.write(&mut text, &("t".into(), 2), &record).unwrap();
        assert_eq!(String::from_utf8(text).unwrap(), "2026-01-31T08:00:00Z\tt-2@4\ta=1,b=\tk\tv\n");
    }
}
