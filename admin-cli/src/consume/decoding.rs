//! Replaces the keys and values of consumed records with their text.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use millrace_client::consumer::PartitionRecords;
use millrace_client::estimated_size;
use millrace_formats::{Decoder, Field, Format, Part, SchemaSource};

use crate::connection::ConnectionOptions;
use crate::error::Error;
use crate::output::warn;

/// A few bytes can decode to megabytes, so the records after this much text wait until it is printed.
const MAX_TEXT_BYTES: usize = 4 << 20;

fn format() -> impl TypedValueParser<Value = Format> {
    PossibleValuesParser::new(Format::ALL.map(Format::name)).map(|name| Format::named(&name).unwrap_or_default())
}

#[derive(Debug, Clone, Args)]
pub struct DecodeOptions {
    /// Print keys and values as text: with their schema from schema.registry.url, as integers, or in hex
    #[arg(long, short)]
    decode: bool,
    /// Decode keys in this format; auto is that of --decode
    #[arg(long, value_name = "FORMAT", value_parser = format())]
    key_format: Option<Format>,
    /// Decode values in this format
    #[arg(long, value_name = "FORMAT", value_parser = format())]
    value_format: Option<Format>,
}

pub struct Decoding {
    decoder: Decoder,
    /// The parts that are decoded.
    formats: Vec<(Part, Format)>,
    /// Each kind of warning appears once.
    warned: BTreeSet<&'static str>,
}

impl DecodeOptions {
    /// `None` if records are printed as they are stored.
    pub fn decoding(&self, access: &ConnectionOptions) -> Result<Option<Decoding>, Error> {
        let default = self.decode.then_some(Format::Auto);
        let chosen = [(Part::Key, self.key_format), (Part::Value, self.value_format)];
        let formats: Vec<_> = chosen.into_iter().filter_map(|(part, own)| Some((part, own.or(default)?))).collect();
        if formats.is_empty() {
            return Ok(None);
        }

        let registry = access.optional_registry()?.map(|client| Arc::new(client) as Arc<dyn SchemaSource>);
        Ok(Some(Decoding { decoder: Decoder::new(registry.map_err(str::to_owned)), formats, warned: BTreeSet::new() }))
    }
}

impl Decoding {
    /// Decodes up to `limit` records. At the first that fails, it removes the rest and returns the error.
    /// The records that must wait go to the front of `queue`.
    pub async fn apply(
        &mut self,
        portion: &mut PartitionRecords,
        queue: &mut VecDeque<PartitionRecords>,
        limit: usize,
    ) -> Result<(), Error> {
        let mut bytes = 0;
        for index in 0..portion.records.len().min(limit) {
            if bytes > MAX_TEXT_BYTES {
                let records = portion.records.split_off(index);
                let next_offset = std::mem::replace(&mut portion.next_offset, records[0].offset);
                queue.push_front(PartitionRecords {
                    partition: portion.partition.clone(),
                    records,
                    next_offset,
                    ..*portion
                });
                break;
            }

            if let Err(why) = self.replace(portion, index).await {
                let (topic, partition) = &portion.partition;
                portion.next_offset = portion.records[index].offset;
                portion.records.truncate(index);

                let what = format!("cannot decode {topic}-{partition}@{}: {why}", portion.next_offset);
                return Err(Error::failed(
                    what,
                    "Check the format and schema.registry.url; the format hex prints any record.",
                ));
            }
            bytes += estimated_size(&portion.records[index]);
        }
        Ok(())
    }

    async fn replace(&mut self, portion: &mut PartitionRecords, index: usize) -> Result<(), String> {
        let (topic, partition) = &portion.partition;
        let record = &mut portion.records[index];
        // The value of an internal topic is decoded by its stored key.
        let stored = record.clone();

        for (part, format) in &self.formats {
            let Some(field) = Field::of(topic, &stored, *part) else { continue };
            self.decoder.load(field, *format).await.map_err(|error| error.to_string())?;
            let decoded = self.decoder.decode(field, *format).map_err(|error| error.0)?;

            let state = if decoded.format == Format::Schema {
                "is ambiguous, and later ones may be"
            } else {
                "is not decoded, and later ones may not be"
            };
            if let Some(why) = decoded.problem
                && self.warned.insert(state)
            {
                warn(&format!("{topic}-{partition}@{} {state}: {why}", stored.offset));
            }
            *(if *part == Part::Key { &mut record.key } else { &mut record.value }) = Some(decoded.text.into());
        }
        Ok(())
    }
}
