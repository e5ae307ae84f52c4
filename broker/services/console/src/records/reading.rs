//! Decodes the keys and values of one topic for one request.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use millrace_client::Record;
use millrace_formats::{Decoder, Field, Format, Part, SchemaSource};
use millrace_metadata::names::is_internal;
use millrace_registry::client::Client;
use parking_lot::Mutex;

use super::format::{Shown, escape_in_json, show, show_plain};
use crate::params::Params;

/// After this time, a page shows its further records as they are stored.
const MAX_DECODING_TIME: Duration = Duration::from_secs(5);

pub struct Reading<'a> {
    topic: &'a str,
    decoder: Decoder,
    key: Format,
    value: Format,
    /// Set by the first failure, so that a page waits for an unavailable registry once.
    unavailable: OnceLock<String>,
    decoding_time: Mutex<Duration>,
}

impl<'a> Reading<'a> {
    /// Reads the fields `format` and `key_format`. Text and hex in the first apply to keys too.
    pub fn new(topic: &'a str, params: &Params, registry: Result<Client, String>) -> Reading<'a> {
        let named = |field| params.get(field).and_then(Format::named);
        let value = named("format").unwrap_or_default();
        let key = named("key_format").or(Some(value).filter(|it| matches!(it, Format::Text | Format::Hex)));

        let decoder =
            Decoder::new(registry.map(|client| Arc::new(client) as Arc<dyn SchemaSource>)).with_limited_expansion();
        Reading {
            topic,
            decoder,
            key: key.unwrap_or_default(),
            value,
            unavailable: Default::default(),
            decoding_time: Mutex::default(),
        }
    }

    pub fn format(&self, part: Part) -> Format {
        if part == Part::Key { self.key } else { self.value }
    }

    /// Fetches the schemas that the records need.
    pub async fn load(&self, records: &[Record]) {
        let fields = records.iter().flat_map(|it| [Part::Key, Part::Value].map(|part| Field::of(self.topic, it, part)));
        for field in fields.flatten().filter(|field| field.schema_id().is_some()) {
            if self.unavailable.get().is_none()
                && let Err(error) = self.decoder.load(field, self.format(field.part)).await
            {
                self.unavailable.get_or_init(|| error.to_string());
            }
        }
    }

    pub fn has_schema(&self, record: &Record) -> bool {
        let mut fields = [Part::Key, Part::Value].into_iter().filter_map(|part| Field::of(self.topic, record, part));
        fields.any(|field| field.schema_id().is_some())
    }

    /// `None` for null.
    pub fn show(&self, record: &Record, part: Part, limit: usize) -> Option<Shown> {
        let field = Field::of(self.topic, record, part)?;
        if field.schema_id().is_some() && *self.decoding_time.lock() > MAX_DECODING_TIME {
            let problem = format!("the page has decoded for {MAX_DECODING_TIME:?}; open the record to decode it");
            return Some(Shown { problem: Some(problem), ..show_plain(field.bytes, Format::Hex, limit) });
        }

        let started = Instant::now();
        let shown = show(&self.decoder, field, self.format(part), limit);
        *self.decoding_time.lock() += started.elapsed();

        let problem = shown.problem.map(|own| self.unavailable.get().cloned().unwrap_or(own));
        Some(Shown { problem, ..shown })
    }

    /// For an export. What has no other text than its bytes, is ambiguous or cannot be decoded, stays as it is stored.
    pub fn as_shown(&self, record: &Record) -> Record {
        let mut shown = record.clone();
        for (part, data) in [(Part::Key, &mut shown.key), (Part::Value, &mut shown.value)] {
            if let Some(field) = Field::of(self.topic, record, part)
                && let Ok(decoded) = self.decoder.decode(field, self.format(part))
                && !matches!(decoded.format, Format::Text | Format::Hex)
                && decoded.problem.is_none()
            {
                *data = Some(escape_in_json(&decoded.text).into());
            }
        }
        shown
    }

    /// The record with the text that is shown for it, for a search. `None` if that is its stored bytes.
    pub fn decoded(&self, record: &Record) -> Option<Record> {
        let text = |part| {
            let field = Field::of(self.topic, record, part)?;
            let format = self.format(part);
            // Most records are text, which must not be copied.
            let may_differ =
                field.schema_id().is_some() || matches!(field.bytes.len(), 4 | 8) || is_internal(self.topic);
            let decoded = (may_differ || format != Format::Auto).then(|| self.decoder.decode(field, format).ok())??;
            (!matches!(decoded.format, Format::Text | Format::Hex)).then(|| decoded.text.into())
        };

        let key = text(Part::Key);
        let value = text(Part::Value);
        (key.is_some() || value.is_some()).then(|| Record { key, value, ..Record::default() })
    }
}
