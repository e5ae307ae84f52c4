//! Decodes records that have a schema id to JSON, for the conversion to Parquet.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use millrace_delivery::failure::Failure;
use millrace_formats::{Columns, Decoder, Field, Format, Part, SchemaSource};
use millrace_metadata::Image;
use millrace_metadata::features::{MILLRACE_VERSION, SCHEMA_REGISTRY};
use millrace_metadata::names::SCHEMAS;

use super::lambda::Transformed;
use crate::format::parquet::malformed;
use crate::json;
use crate::record::{Processed, Record};

/// The registry that has the schemas of records.
pub enum Schemas {
    /// On this cluster's `_schemas`.
    Own(Arc<dyn SchemaSource>),
    External(Arc<dyn SchemaSource>),
}

/// Decodes the records of one plan.
pub struct Decoding {
    decoder: Decoder,
    /// The source, whose subject selects the context of an id.
    topic: String,
    pub is_external: bool,
    /// `None` if a Glue table has them.
    pub columns: Option<Columns>,
    /// Of the last record that was not decoded.
    pub failure: Option<Failure>,
}

/// The output of [`Decoding::decode`].
#[derive(Default)]
pub struct Step {
    pub decoded: Vec<Transformed>,
    pub failed: Vec<Processed>,
}

impl Decoding {
    /// `None` if the cluster has no registry.
    pub fn new(schemas: &Schemas, image: &Image, topic: &str, columns: Option<Columns>) -> Option<Decoding> {
        let source = match schemas {
            _ if image.level(MILLRACE_VERSION) < SCHEMA_REGISTRY => return None,
            Schemas::Own(_) if image.topic(SCHEMAS).is_none() => return None,
            Schemas::Own(source) | Schemas::External(source) => source.clone(),
        };

        Some(Decoding {
            decoder: Decoder::for_columns(source).with_limited_expansion(),
            topic: topic.to_owned(),
            is_external: matches!(schemas, Schemas::External(_)),
            columns,
            failure: None,
        })
    }

    /// Fetches the record's schema, if it names one.
    pub async fn load(&self, next: &Transformed) -> Result<(), Failure> {
        let field = Field::value(&self.topic, next.data().unwrap_or_default());
        let loaded = self.decoder.load(field, Format::Schema).await;
        loaded.map_err(|error| Failure::new("DataFormatConversion.SchemaRegistryUnavailable", error))
    }

    /// Takes records until the decoded ones weigh `max_bytes`, or until one needs [`Decoding::load`]. The first one must
    /// have had that call.
    pub fn decode(&mut self, queue: &mut VecDeque<Transformed>, max_bytes: usize) -> Step {
        let mut step = Step::default();
        let mut weight = 0;
        let count = queue.len();

        while weight < max_bytes
            && queue.front().is_some_and(|next| queue.len() == count || self.is_ready(next))
            && let Some(next) = queue.pop_front()
        {
            let (record, keys) = match next {
                Transformed::Ok(record, keys) if has_schema_id(&record.data) => (record, keys),
                other => {
                    step.decoded.push(other);
                    continue;
                }
            };

            match self.json(&record) {
                Ok(json) => {
                    let record = Record { data: json, encoded: Some(record.data), ..record };
                    weight += record.weight();
                    step.decoded.push(Transformed::Ok(record, keys));
                }
                Err(why) => {
                    let (record, failure) = malformed(record, why);
                    weight += record.weight();
                    step.failed.push(Processed::Unconverted(record));
                    self.failure = Some(failure);
                }
            }
        }
        step
    }

    fn is_ready(&self, next: &Transformed) -> bool {
        let data = next.data().unwrap_or_default();
        !has_schema_id(data) || self.decoder.is_loaded(Field::value(&self.topic, data))
    }

    fn json(&mut self, record: &Record) -> Result<Bytes, String> {
        let field = Field::value(&self.topic, &record.data);
        // JSON is readable without its schema.
        if self.decoder.schema(field).is_err() && is_json(&field.payload()) {
            return Ok(field.payload().into_owned().into());
        }

        let json = self.decoder.decode(field, Format::Schema).map_err(|error| error.0)?.text;

        if self.columns.as_mut().is_some_and(|columns| !columns.add(&self.decoder, field)) {
            return Err(
                "with this record's schema, the buffer has too many columns, or none for a decimal; use a Glue table"
                    .to_owned(),
            );
        }
        Ok(json.into())
    }
}

fn is_json(data: &[u8]) -> bool {
    data.starts_with(b"{") && json::documents(data).all(|document| document.is_ok())
}

pub fn has_schema_id(data: &[u8]) -> bool {
    Field::value("", data).schema_id().is_some()
}

/// Puts the schema id from a record's header before its value.
pub fn inline_schema_id(stored: &mut millrace_client::Record) {
    let header = stored.headers.iter().rfind(|(name, _)| name == Part::Value.header());
    let Some((_, Some(id))) = header else { return };
    let Some(value) = &mut stored.value else { return };

    if has_schema_id(id) {
        *value = [&id[..], value].concat().into();
    }
}
