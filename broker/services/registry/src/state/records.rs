//! The records of `_schemas`, in the JSON of Confluent's registry. Karapace and Redpanda write variants of it.

use std::borrow::Cow;

use millrace_formats::SchemaKind;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::version::Version;
use crate::model::subject::{self, DEFAULT_CONTEXT};
use crate::model::{Config, Definition, Guid, Metadata, Mode, Reference, RuleSet, or_default};

const TENANT: &str = "default";
/// The subject of the `NOOP` key that holds a context's highest id. Other registries skip that key.
const MAX_ID_SUBJECT: &str = "__MAX_ID";

/// The records after this one cannot change an id's schema. Those before it keep the meaning that earlier releases gave
/// them. From `millrace.version` 22 on.
pub(super) const FIXED_IDS_KEY: &[u8] = br#"{"keytype":"NOOP","subject":"__FIXED_IDS","magic":0}"#;

/// Begins the subject of a [`removal_key`].
const REMOVAL_PREFIX: &str = "__REMOVED:";

/// Begins the subject of an [`erased_id_record`].
const ERASED_ID_PREFIX: &str = "__ERASED_ID:";

/// A key and a value, or a tombstone.
pub type Record = (Vec<u8>, Option<Vec<u8>>);

/// What a key means, however it is spelled. A scope is a subject or a context.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Schema { subject: String, version: i32 },
    Config { scope: String },
    Mode { scope: String },
    DeleteSubject { subject: String },
    ClearSubject { scope: String },
    Context { context: String },
    MaxId { context: String },
}

#[derive(Debug, Clone)]
pub enum Entry {
    Schema(Box<Version>),
    Config {
        scope: String,
        config: Box<Config>,
    },
    Mode {
        scope: String,
        mode: Mode,
    },
    /// Soft-deletes the versions up to this one.
    DeleteSubject {
        subject: String,
        version: i32,
    },
    /// Drops the soft-deleted versions.
    ClearSubject {
        scope: String,
    },
    Context {
        context: String,
    },
    /// No id up to this one is given out again.
    MaxId {
        context: String,
        id: i32,
    },
    Tombstone(Key),
}

/// The order of the members is part of the format, because compaction compares bytes.
#[derive(Default, Serialize, Deserialize)]
struct KeyJson<'a> {
    #[serde(borrow)]
    keytype: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    magic: Option<i32>,
    /// The offset at which a Redpanda broker expected its record.
    #[serde(skip_serializing)]
    seq: Option<i64>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaJson<'a> {
    #[serde(default, skip_deserializing)]
    subject: &'a str,
    #[serde(default, skip_deserializing)]
    version: i32,
    id: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<SchemaKind>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<RuleSet>,
    schema: Cow<'a, str>,
    #[serde(default, deserialize_with = "or_default")]
    deleted: bool,
}

/// The other values. Each uses some of these members.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ValueJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<Mode>,
    #[serde(flatten)]
    config: Config,
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

/// The default context has no subject.
fn scope_member(scope: &str) -> Option<String> {
    Some(scope.to_owned()).filter(|scope| !scope.is_empty())
}

impl Key {
    pub fn encode(&self) -> Vec<u8> {
        to_json(&match self {
            Key::Schema { subject, version } => {
                KeyJson { version: Some(*version), magic: Some(1), ..key_json("SCHEMA", subject) }
            }
            Key::Config { scope } => key_json("CONFIG", scope),
            Key::Mode { scope } => key_json("MODE", scope),
            Key::DeleteSubject { subject } => key_json("DELETE_SUBJECT", subject),
            Key::ClearSubject { scope } => key_json("CLEAR_SUBJECT", scope),
            Key::Context { context } => {
                KeyJson { tenant: Some(TENANT.to_owned()), context: Some(context.clone()), ..key_json("CONTEXT", "") }
            }
            Key::MaxId { context } => key_json("NOOP", &subject::qualify(context, MAX_ID_SUBJECT)),
        })
    }

    /// Also returns Redpanda's `seq`. `None` for a key that means nothing here.
    pub(super) fn decode(bytes: &[u8]) -> Option<(Key, Option<i64>)> {
        let json: KeyJson<'_> = serde_json::from_slice(bytes).ok()?;
        let subject = subject::qualify(DEFAULT_CONTEXT, json.subject.as_deref().unwrap_or_default());

        let key = match &*json.keytype {
            "SCHEMA" => Key::Schema { subject, version: json.version? },
            "CONFIG" => Key::Config { scope: subject },
            "MODE" => Key::Mode { scope: subject },
            "DELETE_SUBJECT" => Key::DeleteSubject { subject },
            "CLEAR_SUBJECT" => Key::ClearSubject { scope: subject },
            "CONTEXT" => Key::Context { context: json.context? },
            "NOOP" if subject::split(&subject).1 == MAX_ID_SUBJECT => {
                Key::MaxId { context: subject::context_of(&subject).to_owned() }
            }
            _ => return None,
        };
        Some((key, json.seq))
    }
}

/// A `NOOP` key that acts as the tombstone of a version, from `millrace.version` 22 on. No later record has that key, so
/// compaction cannot hide it from a replica or a link that lags. They would take the version's next record for a conflict.
pub(super) fn removal_key(subject: &str, version: i32, offset: i64) -> Vec<u8> {
    to_json(&key_json("NOOP", &format!("{REMOVAL_PREFIX}{offset}:{version}:{subject}")))
}

/// The subject and the version of a [`removal_key`].
pub(super) fn decode_removal(bytes: &[u8]) -> Option<(String, i32)> {
    let json: KeyJson<'_> = serde_json::from_slice(bytes).ok()?;
    let (_offset, name) = json.subject.as_deref()?.strip_prefix(REMOVAL_PREFIX)?.split_once(':')?;
    let (version, subject) = name.split_once(':')?;

    (json.keytype == "NOOP").then_some((subject.to_owned(), version.parse().ok()?))
}

/// A `NOOP` record that outlasts the permanent deletion of a version whose id another context has too. Earlier releases
/// and other registries skip it.
pub(super) fn erased_id_record(id: i32, subject: &str, erased: Erased) -> Record {
    (to_json(&key_json("NOOP", &format!("{ERASED_ID_PREFIX}{id}:{subject}"))), Some(erased.encode()))
}

/// The value of an [`erased_id_record`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Erased {
    /// Unless the schema had references, which can name other schemas in another context.
    guid: Option<Guid>,
}

#[derive(Default, Serialize, Deserialize)]
struct ErasedJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    guid: Option<String>,
}

impl Erased {
    pub fn of(version: &Version) -> Erased {
        Erased { guid: version.definition.references.is_empty().then_some(version.guid) }
    }

    /// An import can give an erased id another schema. Its records may then be of either, so it matches none.
    pub fn merge(self, other: Erased) -> Erased {
        if self == other { self } else { Erased { guid: None } }
    }

    /// An unreadable value matches no schema.
    pub fn decode(value: &[u8]) -> Erased {
        let json: ErasedJson = serde_json::from_slice(value).unwrap_or_default();
        Erased { guid: json.guid.and_then(|text| Uuid::parse_str(&text).ok()).map(Uuid::into_bytes) }
    }

    fn encode(self) -> Vec<u8> {
        to_json(&ErasedJson { guid: self.guid.map(|guid| Uuid::from_bytes(guid).to_string()) })
    }

    pub fn had_schema_of(self, version: &Version) -> bool {
        self.guid == Some(version.guid)
    }
}

/// The id and the subject in the key of an [`erased_id_record`].
pub(super) fn decode_erased_id(bytes: &[u8]) -> Option<(i32, String)> {
    let json: KeyJson<'_> = serde_json::from_slice(bytes).ok()?;
    let (id, subject) = json.subject.as_deref()?.strip_prefix(ERASED_ID_PREFIX)?.split_once(':')?;

    (json.keytype == "NOOP").then_some((id.parse().ok()?, subject.to_owned()))
}

fn key_json(keytype: &'static str, scope: &str) -> KeyJson<'static> {
    KeyJson { keytype: keytype.into(), subject: scope_member(scope), magic: Some(0), ..KeyJson::default() }
}

impl Entry {
    pub fn key(&self) -> Key {
        match self {
            Entry::Schema(version) => Key::Schema { subject: version.subject.to_string(), version: version.number },
            Entry::Config { scope, .. } => Key::Config { scope: scope.clone() },
            Entry::Mode { scope, .. } => Key::Mode { scope: scope.clone() },
            Entry::DeleteSubject { subject, .. } => Key::DeleteSubject { subject: subject.clone() },
            Entry::ClearSubject { scope } => Key::ClearSubject { scope: scope.clone() },
            Entry::Context { context } => Key::Context { context: context.clone() },
            Entry::MaxId { context, .. } => Key::MaxId { context: context.clone() },
            Entry::Tombstone(key) => key.clone(),
        }
    }

    pub(super) fn encode_value(&self) -> Option<Vec<u8>> {
        Some(to_json(&match self {
            Entry::Schema(version) => return Some(encode_schema(version)),
            Entry::Config { scope, config } => ValueJson { config: Config::clone(config), ..value_json(scope) },
            Entry::Mode { scope, mode } => ValueJson { mode: Some(*mode), ..value_json(scope) },
            Entry::DeleteSubject { subject, version } => ValueJson { version: Some(*version), ..value_json(subject) },
            Entry::ClearSubject { scope } => value_json(scope),
            Entry::Context { context } => {
                ValueJson { tenant: Some(TENANT.to_owned()), context: Some(context.clone()), ..value_json("") }
            }
            Entry::MaxId { id, .. } => ValueJson { id: Some(*id), ..value_json("") },
            Entry::Tombstone(_) => return None,
        }))
    }

    /// Karapace writes an empty value for a tombstone. Of a schema that cannot be read, only the id is kept.
    pub(super) fn decode(key: Key, value: Option<&[u8]>) -> Option<Entry> {
        let Some(value) = value.filter(|value| !value.is_empty()) else { return Some(Entry::Tombstone(key)) };

        Some(match key {
            Key::Schema { subject, version } => match serde_json::from_slice(value) {
                Ok(schema) => Entry::Schema(Box::new(decode_schema(&subject, version, schema))),
                Err(_) => {
                    Entry::MaxId { context: subject::context_of(&subject).to_owned(), id: parse_value(value)?.id? }
                }
            },
            Key::Config { scope } => Entry::Config { scope, config: Box::new(parse_value(value)?.config) },
            Key::Mode { scope } => Entry::Mode { scope, mode: parse_value(value)?.mode? },
            Key::DeleteSubject { subject } => Entry::DeleteSubject { subject, version: parse_value(value)?.version? },
            Key::ClearSubject { scope } => Entry::ClearSubject { scope },
            Key::Context { context } => Entry::Context { context },
            Key::MaxId { context } => Entry::MaxId { context, id: parse_value(value)?.id? },
        })
    }
}

fn parse_value(value: &[u8]) -> Option<ValueJson> {
    serde_json::from_slice(value).ok()
}

fn value_json(scope: &str) -> ValueJson {
    ValueJson { subject: scope_member(scope), ..ValueJson::default() }
}

fn encode_schema(version: &Version) -> Vec<u8> {
    let definition = &version.definition;
    to_json(&SchemaJson {
        subject: &version.subject,
        version: version.number,
        id: version.id,
        schema_type: Some(definition.kind).filter(|kind| *kind != SchemaKind::Avro),
        references: definition.references.clone(),
        metadata: definition.metadata.as_deref().cloned(),
        rule_set: definition.rule_set.as_deref().cloned(),
        schema: Cow::Borrowed(&definition.text),
        deleted: version.is_deleted,
    })
}

fn decode_schema(subject: &str, number: i32, json: SchemaJson<'_>) -> Version {
    let mut definition = Definition {
        kind: json.schema_type.unwrap_or_default(),
        text: json.schema.into(),
        references: json.references,
        metadata: None,
        rule_set: None,
    };
    definition.set_contract(json.metadata, json.rule_set);
    Version { is_deleted: json.deleted, ..Version::new(subject, number, json.id, definition) }
}
