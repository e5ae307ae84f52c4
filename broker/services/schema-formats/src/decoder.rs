//! Shows a key or a value as text. The console, the `millrace` command, SQL and Firehose use it.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use millrace_records::OwnedRecord;
use millrace_records::schema_id::{Part, SchemaId};
use parking_lot::Mutex;

use crate::error::DataError;
use crate::internal;
use crate::limits::MAX_DECODED_BYTES;
use crate::packed_types::{TypeCache, has_any};
use crate::plain::{Format, hex, is_text};
use crate::schema::Schema;
use crate::shape::{AMBIGUOUS, Purpose};
use crate::source::{Checks, Source};

/// Binary data can begin like a schema id, so the lookups of unknown ones are limited. Only those of 4 or 8 bytes count
/// as such data, and so a real record always has its lookup.
const MAX_GUESSES: usize = 20;
/// The cache is emptied at this many ids, or at this much schema text.
const MAX_CACHED_IDS: usize = 10_000;
const MAX_CACHED_BYTES: usize = 8 << 20;
/// In a broker, a record's JSON may have this many bytes, plus this many for each byte of the record.
const FREE_JSON_BYTES: usize = 64 << 10;
const MAX_EXPANSION: usize = 1000;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// The registry has no such id.
    #[error("{0}")]
    NotFound(String),
    /// The id is not permitted, or its schema is invalid.
    #[error("{0}")]
    Refused(String),
    /// A later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
}

/// A schema registry.
pub trait SchemaSource: Send + Sync {
    /// With `subject`, the id may also be one of another context.
    fn fetch<'a>(&'a self, id: SchemaId, subject: &'a str) -> BoxFuture<'a, Result<Source, LookupError>>;

    /// Whether a version of `subject` has this id.
    fn is_in_subject<'a>(&'a self, _id: SchemaId, _subject: &'a str) -> BoxFuture<'a, Result<bool, LookupError>> {
        Box::pin(async { Ok(true) })
    }

    /// The Protobuf schemas that may define the message with this full name.
    fn find_message<'a>(&'a self, _name: &'a str) -> BoxFuture<'a, Result<Vec<Source>, LookupError>> {
        Box::pin(async { Ok(Vec::new()) })
    }
}

/// A key or value that is not null, with what else its record says about it.
#[derive(Debug, Clone, Copy)]
pub struct Field<'a> {
    pub topic: &'a str,
    pub part: Part,
    pub bytes: &'a [u8],
    key: &'a [u8],
    /// The schema id, and for Protobuf the message indexes.
    header: Option<&'a [u8]>,
}

impl<'a> Field<'a> {
    pub fn of(topic: &'a str, record: &'a OwnedRecord, part: Part) -> Option<Field<'a>> {
        let bytes = if part == Part::Key { record.key.as_deref() } else { record.value.as_deref() }?;
        let headers = record.headers.iter().filter(|(name, _)| name == part.header());
        let header = headers.filter_map(|(_, value)| value.as_deref()).next_back();
        Some(Field { topic, part, bytes, key: record.key.as_deref().unwrap_or_default(), header })
    }

    /// Of a record whose key and headers are unknown.
    pub fn value(topic: &'a str, bytes: &'a [u8]) -> Field<'a> {
        Field { topic, part: Part::Value, bytes, key: &[], header: None }
    }

    /// Registries give out no id below 1.
    pub fn schema_id(&self) -> Option<SchemaId> {
        let (id, _) = SchemaId::split(self.header.unwrap_or(self.bytes))?;
        Some(id).filter(|id| !matches!(id, SchemaId::Number(..=0)))
    }

    /// What follows the schema id.
    pub fn payload(&self) -> std::borrow::Cow<'a, [u8]> {
        let after_id = |bytes| SchemaId::split(bytes).map_or(&[][..], |(_, rest)| rest);
        match self.header {
            Some(header) => [after_id(header), self.bytes].concat().into(),
            None => after_id(self.bytes).into(),
        }
    }

    /// Whether the bytes may be a number that only begins like a schema id.
    pub fn may_be_integer(&self) -> bool {
        self.header.is_none() && matches!(self.bytes.len(), 4 | 8)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    pub text: String,
    /// The format that applied. Never [`Format::Auto`]; [`Format::Schema`] also for an internal topic.
    pub format: Format,
    /// For people, such as `Avro, id 7`.
    pub label: String,
    /// Why [`Format::Auto`] could not use the schema that the bytes seem to name. With [`Format::Schema`], why
    /// the text may be wrong.
    pub problem: Option<String>,
}

impl Decoded {
    fn plain(format: Format, text: String) -> Decoded {
        Decoded { text, format, label: format.name().to_owned(), problem: None }
    }
}

/// Keeps the schemas that it has fetched. Call [`Decoder::load`] for a field, and then [`Decoder::decode`].
pub struct Decoder {
    /// Or why there is none.
    source: Result<Arc<dyn SchemaSource>, String>,
    cache: Mutex<Cache>,
    packed_types: TypeCache,
    purpose: Purpose,
    limits_expansion: bool,
}

type Lookups = HashMap<SchemaId, Result<Arc<Fetched>, LookupError>>;

#[derive(Default)]
struct Cache {
    /// By part and topic, because each context has its own ids.
    schemas: [HashMap<String, Lookups>; 2],
    ids: usize,
    bytes: usize,
    /// By topic and part, so that integer keys do not use up the lookups of values.
    guesses: HashMap<String, [usize; 2]>,
}

struct Fetched {
    source: Source,
    has_any: bool,
    /// The id came from bytes that may be a number, and is not that of the topic's subject.
    is_doubtful: bool,
    parsed: OnceLock<Result<Arc<Schema>, String>>,
}

impl Fetched {
    fn schema(&self) -> Result<Arc<Schema>, String> {
        let parse = || Schema::parse(&self.source, Checks::Lenient).map(Arc::new).map_err(|error| error.to_string());
        self.parsed.get_or_init(parse).clone()
    }
}

impl Decoder {
    pub fn new(source: Result<Arc<dyn SchemaSource>, String>) -> Decoder {
        Decoder {
            source,
            cache: Mutex::default(),
            packed_types: TypeCache::default(),
            purpose: Purpose::Text,
            limits_expansion: false,
        }
    }

    /// For SQL and Parquet. The texts and numbers of a union share a column, and only bytes get labels.
    pub fn for_columns(source: Arc<dyn SchemaSource>) -> Decoder {
        Decoder { purpose: Purpose::Columns, ..Decoder::new(Ok(source)) }
    }

    /// For a broker, whose work must be proportional to what a user has stored. Ten bytes can stand for millions of nulls.
    #[must_use]
    pub fn with_limited_expansion(self) -> Decoder {
        Decoder { limits_expansion: true, ..self }
    }

    /// Fetches the field's schema, unless that is done or not needed. It may evict the schemas of other fields.
    ///
    /// # Errors
    /// The registry is unavailable. An id that it refuses is no error here.
    pub async fn load(&self, field: Field<'_>, format: Format) -> Result<(), LookupError> {
        let Ok(source) = &self.source else { return Ok(()) };
        let Some(id) = field.schema_id().filter(|_| matches!(format, Format::Auto | Format::Schema)) else {
            return Ok(());
        };
        self.load_schema(&**source, field, id, format == Format::Auto && field.may_be_integer()).await?;

        while let Some(name) = self.missing_type(field, id) {
            let sources = source.find_message(&name).await?;
            self.packed_types.insert(name, sources);
        }
        Ok(())
    }

    fn missing_type(&self, field: Field<'_>, id: SchemaId) -> Option<String> {
        self.cached(field, id)?.ok().filter(|fetched| fetched.has_any)?;
        self.packed_types.next_missing(field.bytes)
    }

    async fn load_schema(
        &self,
        source: &dyn SchemaSource,
        field: Field<'_>,
        id: SchemaId,
        is_guess: bool,
    ) -> Result<(), LookupError> {
        if self.cached(field, id).is_some()
            || millrace_metadata::names::is_internal(field.topic)
            || (is_guess && self.guesses(field) >= MAX_GUESSES)
        {
            return Ok(());
        }

        let subject = format!("{}-{}", field.topic, field.part.name());
        let fetched = source.fetch(id, &subject).await;
        let bytes = fetched.as_ref().map_or(0, Source::bytes);
        let schema = match fetched {
            Ok(found) => {
                let is_doubtful = is_guess && !source.is_in_subject(id, &subject).await?;
                Ok(Arc::new(Fetched { has_any: has_any(&found), source: found, is_doubtful, parsed: OnceLock::new() }))
            }
            Err(refused @ (LookupError::NotFound(_) | LookupError::Refused(_))) => Err(refused),
            Err(unavailable) => return Err(unavailable),
        };

        let mut cache = self.cache.lock();
        if cache.ids >= MAX_CACHED_IDS || cache.bytes >= MAX_CACHED_BYTES {
            *cache = Cache { guesses: std::mem::take(&mut cache.guesses), ..Cache::default() };
        }
        cache.ids += 1;
        cache.bytes += bytes;
        if is_guess && schema.is_err() {
            cache.guesses.entry(field.topic.to_owned()).or_default()[field.part as usize] += 1;
        }
        cache.schemas[field.part as usize].entry(field.topic.to_owned()).or_default().insert(id, schema);
        Ok(())
    }

    fn guesses(&self, field: Field<'_>) -> usize {
        self.cache.lock().guesses.get(field.topic).map_or(0, |counts| counts[field.part as usize])
    }

    /// Whether the registry has been asked for all that the field needs.
    pub fn is_loaded(&self, field: Field<'_>) -> bool {
        field.schema_id().is_some_and(|id| self.cached(field, id).is_some() && self.missing_type(field, id).is_none())
    }

    fn cached(&self, field: Field<'_>, id: SchemaId) -> Option<Result<Arc<Fetched>, LookupError>> {
        self.cache.lock().schemas[field.part as usize].get(field.topic)?.get(&id).cloned()
    }

    /// The field's schema, from an earlier [`Decoder::load`]. The first call parses it, which can take a second.
    ///
    /// # Errors
    /// The field has no schema id, or the schema is not available.
    pub fn schema(&self, field: Field<'_>) -> Result<Arc<Schema>, DataError> {
        let id = field.schema_id().ok_or_else(|| DataError(format!("the {} has no schema id", field.part.name())))?;
        let fetched = match &self.source {
            Ok(_) => match self.cached(field, id) {
                Some(cached) => cached.map_err(|error| error.to_string()),
                None => Err("the schema was not fetched".to_owned()),
            },
            Err(why) => Err(why.clone()),
        };

        let schema = fetched.and_then(|fetched| fetched.schema());
        schema.map_err(|why| DataError(why).within(format_args!("schema {}", describe(id))))
    }

    /// # Errors
    /// The field does not have this format. [`Format::Auto`], [`Format::Text`] and [`Format::Hex`] fit every field.
    pub fn decode(&self, field: Field<'_>, format: Format) -> Result<Decoded, DataError> {
        if let Some(text) = format.decode_fixed(field.bytes) {
            return Ok(Decoded::plain(format, text?));
        }

        match format {
            Format::Schema => self.with_schema(field),
            Format::Text => Ok(Decoded::plain(format, String::from_utf8_lossy(field.bytes).into_owned())),
            Format::Hex => Ok(Decoded::plain(format, hex(field.bytes))),
            _ => match self.with_schema(field) {
                Ok(decoded) => Ok(Decoded { problem: self.other_reading(field).or(decoded.problem), ..decoded }),
                Err(error) => {
                    let is_framed =
                        field.schema_id().is_some_and(|id| !field.may_be_integer() || self.may_exist(field, id));
                    Ok(Decoded { problem: is_framed.then_some(error.0), ..self.decode(field, guess(field.bytes))? })
                }
            },
        }
    }

    /// An `int64` from 2^24 on begins like a schema id.
    fn other_reading(&self, field: Field<'_>) -> Option<String> {
        let id = field.schema_id().filter(|_| field.may_be_integer())?;
        self.cached(field, id)?.ok().filter(|fetched| fetched.is_doubtful)?;

        let number = i64::from_be_bytes(field.bytes.try_into().ok()?);
        let part = field.part.name();
        Some(format!(
            "the {part} is shown with another subject's schema {}, but may be the int64 {number}",
            describe(id)
        ))
    }

    fn may_exist(&self, field: Field<'_>, id: SchemaId) -> bool {
        self.cached(field, id).is_some_and(|cached| !matches!(cached, Err(LookupError::NotFound(_))))
    }

    fn with_schema(&self, field: Field<'_>) -> Result<Decoded, DataError> {
        if let Some((name, text)) = internal::decode(field.topic, field.key, field.part, field.bytes) {
            return Ok(Decoded { label: name.to_owned(), ..Decoded::plain(Format::Schema, text) });
        }

        let schema = self.schema(field)?;
        let label = format!("{}, {}", schema.kind().label(), field.schema_id().map(describe).unwrap_or_default());
        let proportional = FREE_JSON_BYTES + MAX_EXPANSION * field.bytes.len();
        let max_bytes = if self.limits_expansion { proportional.min(MAX_DECODED_BYTES) } else { MAX_DECODED_BYTES };

        let decoded = schema.decode_for(&field.payload(), self.purpose, &|name| self.packed_types.get(name), max_bytes);
        let (mut text, messages) = decoded.map_err(|error| error.within(&label))?;
        let Some((shown, others)) = messages.split_first() else {
            return Ok(Decoded { label, ..Decoded::plain(Format::Schema, text) });
        };

        if self.purpose == Purpose::Columns && text.starts_with('{') {
            let separator = if text == "{}" { "" } else { "," };
            text.insert_str(1, &format!("\"{AMBIGUOUS}\":{}{separator}", serde_json::Value::from(messages.clone())));
        }
        let problem = format!("it is shown as {shown}, but may also be {}", others.join(" or "));
        Ok(Decoded { label, problem: Some(problem), ..Decoded::plain(Format::Schema, text) })
    }
}

fn guess(bytes: &[u8]) -> Format {
    match bytes.len() {
        _ if str::from_utf8(bytes).is_ok_and(is_text) => Format::Text,
        4 => Format::Int32,
        8 => Format::Int64,
        _ => Format::Hex,
    }
}

fn describe(id: SchemaId) -> String {
    match id {
        SchemaId::Number(id) => format!("id {id}"),
        SchemaId::Guid(guid) => format!("GUID {}", uuid::Uuid::from_bytes(guid)),
    }
}
