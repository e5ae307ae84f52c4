//! Writes a message in Protobuf's JSON mapping, with every field that has a value by default.
//!
//! What the mapping cannot express is shown beside the rest: unknown fields by their numbers under `@unknown`, and a
//! well-known type that is not valid as its plain fields.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost::encoding::WireType;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MapKey, MessageDescriptor, Value};
use serde::Serialize;

use super::fields::{Fields, Raw, wire_type_of};
use super::similar_names::WrittenName;
use crate::shape::UNKNOWN;

use crate::error::DataError;
use crate::limits::MAX_VALUE_DEPTH;

/// Fields that are not set print nothing, so the output alone does not bound the time.
const STEPS_PER_OUTPUT_BYTE: usize = 2;
/// Labels NaN or an infinity in a `google.protobuf.Value`.
pub(super) const NOT_FINITE: &str = "@number";

/// Finds the type of an `Any` that its schema does not import, by its full name.
pub type PackedTypes<'a> = &'a dyn Fn(&str) -> Option<(MessageDescriptor, WrittenName)>;

/// How the mapping writes a well-known type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Any,
    Text,
    /// The value of its only field.
    Wrapper,
    /// The value of the field that is set.
    Variant,
    Empty,
}

impl Form {
    pub fn of(kind: &MessageDescriptor) -> Option<Form> {
        match kind.full_name().strip_prefix("google.protobuf.")? {
            "Any" => Some(Form::Any),
            "Timestamp" | "Duration" | "FieldMask" => Some(Form::Text),
            "BoolValue" | "BytesValue" | "DoubleValue" | "FloatValue" | "Int32Value" | "Int64Value" | "ListValue"
            | "StringValue" | "Struct" | "UInt32Value" | "UInt64Value" => Some(Form::Wrapper),
            "Value" => Some(Form::Variant),
            "Empty" => Some(Form::Empty),
            _ => None,
        }
    }
}

/// One budget covers all that it writes.
pub(super) struct Writer<'a> {
    out: Vec<u8>,
    names: WrittenName,
    types: PackedTypes<'a>,
    max_bytes: usize,
    depth: usize,
    /// Declared and stored fields that it has visited.
    steps: usize,
    pub is_exhausted: bool,
    has_unknown_fields: bool,
}

pub(super) struct Written {
    pub json: String,
    pub has_unknown_fields: bool,
}

impl<'a> Writer<'a> {
    pub fn new(names: WrittenName, types: PackedTypes<'a>, max_bytes: usize) -> Writer<'a> {
        Writer {
            out: Vec::new(),
            names,
            types,
            max_bytes,
            depth: 0,
            steps: 0,
            is_exhausted: false,
            has_unknown_fields: false,
        }
    }

    pub fn write(&mut self, kind: &MessageDescriptor, bytes: &[u8]) -> Result<Written, DataError> {
        self.out.clear();
        self.depth = 0;
        self.has_unknown_fields = false;
        self.message(kind, &[Raw::message(bytes)])?;

        let json = String::from_utf8(std::mem::take(&mut self.out)).map_err(DataError::new)?;
        Ok(Written { json, has_unknown_fields: self.has_unknown_fields })
    }

    fn parse<'b>(&mut self, kind: &MessageDescriptor, parts: &[Raw<'b>]) -> Result<Fields<'b>, DataError> {
        let fields = Fields::parse(kind, parts)?;
        // A group has no length, so its parent has read all of it.
        let groups = fields.0.iter().filter(|raw| raw.wire_type == WireType::StartGroup);
        self.steps += kind.fields().len() + fields.0.len() + groups.map(|raw| raw.bytes.len()).sum::<usize>();

        self.check_budget().map(|()| fields)
    }

    fn message(&mut self, kind: &MessageDescriptor, parts: &[Raw<'_>]) -> Result<(), DataError> {
        let fields = self.parse(kind, parts)?;

        self.depth += 1;
        let form = Form::of(kind).filter(|_| fields.undeclared(kind).next().is_none());
        let written = match form {
            Some(Form::Text) => text_of(kind, parts).map(|text| self.scalar(&text)),
            Some(form) => self.well_known(kind, &fields, form),
            None => None,
        };
        if written.transpose()?.is_none() {
            self.out.push(b'{');
            self.fields(kind, &fields)?;
            self.out.push(b'}');
        }
        self.depth -= 1;

        self.check_budget()
    }

    /// `None` if the message has no such form, and nothing is written.
    fn well_known(
        &mut self,
        kind: &MessageDescriptor,
        fields: &Fields<'_>,
        form: Form,
    ) -> Option<Result<(), DataError>> {
        match (form, fields.0.last()) {
            (Form::Any, _) if fields.0.iter().all(|raw| raw.bytes.is_empty()) => {
                Some(self.scalar(&serde_json::Map::new()))
            }
            (Form::Any, _) => self.any(kind, fields),
            (Form::Wrapper, _) => {
                let field = kind.get_field(1)?;
                Some(self.field(&field.kind(), field.is_list() || field.is_map(), fields.get(1)))
            }
            (Form::Variant, None) => Some(self.scalar(&())),
            (Form::Variant, Some(raw)) => {
                let kind = kind.get_field(raw.number)?.kind();
                // As a text, it would be read as a string.
                if kind == Kind::Double && !raw.scalar(&kind).ok()?.as_f64()?.is_finite() {
                    return Some(self.labelled(NOT_FINITE, &kind, *raw));
                }
                Some(self.single(&kind, &fields.0))
            }
            (Form::Text | Form::Empty, _) => None,
        }
    }

    fn labelled(&mut self, label: &str, kind: &Kind, raw: Raw<'_>) -> Result<(), DataError> {
        self.out.push(b'{');
        self.name(label)?;
        self.single(kind, &[raw])?;
        self.out.push(b'}');
        Ok(())
    }

    /// `None` if the type is unknown, or does not fit the bytes.
    fn any(&mut self, any: &MessageDescriptor, fields: &Fields<'_>) -> Option<Result<(), DataError>> {
        let type_url = str::from_utf8(fields.get(1).last()?.bytes).ok()?;
        let (_, name) = type_url.rsplit_once('/')?;
        let (kind, names) = imported_type(any, name).map(|kind| (kind, self.names)).or_else(|| (self.types)(name))?;

        let start = self.out.len();
        let depth = self.depth;
        let outer_names = std::mem::replace(&mut self.names, names);
        let written = self.packed(type_url, &kind, fields.get(2).last().copied().as_slice());
        self.names = outer_names;

        if written.is_ok() || self.is_exhausted {
            return Some(written);
        }
        self.steps += self.out.len() - start;
        self.out.truncate(start);
        self.depth = depth;
        None
    }

    fn packed(&mut self, type_url: &str, kind: &MessageDescriptor, parts: &[Raw<'_>]) -> Result<(), DataError> {
        self.out.push(b'{');
        self.name("@type")?;
        self.scalar(type_url)?;

        if Form::of(kind).is_some() {
            self.name("value")?;
            self.message(kind, parts)?;
        } else {
            let fields = self.parse(kind, parts)?;
            self.fields(kind, &fields)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    fn fields(&mut self, kind: &MessageDescriptor, fields: &Fields<'_>) -> Result<(), DataError> {
        for field in kind.fields() {
            let raws = fields.get(field.number());
            if !raws.is_empty() || !field.supports_presence() {
                self.name(if self.names == WrittenName::Name { field.name() } else { field.json_name() })?;
                self.field(&field.kind(), field.is_list() || field.is_map(), raws)?;
            }
        }

        let mut unknown = Vec::new();
        for raws in fields.undeclared(kind) {
            self.steps += kind.extensions().len();
            self.check_budget()?;
            let Some(extension) = kind.get_extension(raws[0].number) else {
                unknown.push(raws);
                continue;
            };
            self.name(extension.json_name())?;
            self.field(&extension.kind(), extension.is_list(), raws)?;
        }

        if unknown.is_empty() { Ok(()) } else { self.unknown(&unknown) }
    }

    /// A varint as a number, and anything else in base64.
    fn unknown(&mut self, fields: &[&[Raw<'_>]]) -> Result<(), DataError> {
        self.has_unknown_fields = true;
        self.name(UNKNOWN)?;

        self.out.push(b'{');
        for raws in fields {
            self.name(&raws[0].number.to_string())?;
            self.out.push(b'[');
            for raw in *raws {
                self.separate();
                match raw.wire_type {
                    WireType::Varint => self.single(&Kind::Uint64, &[*raw])?,
                    _ => self.scalar(&STANDARD.encode(raw.bytes))?,
                }
            }
            self.out.push(b']');
        }
        self.out.push(b'}');
        Ok(())
    }

    fn field(&mut self, kind: &Kind, is_repeated: bool, raws: &[Raw<'_>]) -> Result<(), DataError> {
        match kind {
            _ if !is_repeated => self.single(kind, raws),
            Kind::Message(entry) if entry.is_map_entry() => self.map(entry, raws),
            _ => self.list(kind, raws),
        }
    }

    fn list(&mut self, kind: &Kind, raws: &[Raw<'_>]) -> Result<(), DataError> {
        let wire_type = wire_type_of(kind);

        self.out.push(b'[');
        for raw in raws {
            if raw.wire_type == wire_type || raw.wire_type != WireType::LengthDelimited {
                self.separate();
                self.single(kind, &[*raw])?;
                continue;
            }

            let mut packed = raw.bytes;
            while !packed.is_empty() {
                self.separate();
                self.single(kind, &[Raw::take(raw.number, wire_type, &mut packed)?])?;
            }
        }
        self.out.push(b']');
        Ok(())
    }

    fn single(&mut self, kind: &Kind, raws: &[Raw<'_>]) -> Result<(), DataError> {
        if let Kind::Message(kind) = kind {
            return self.message(kind, raws);
        }

        match &last_value(kind, raws)? {
            Value::Bool(it) => self.scalar(it),
            Value::I32(it) => self.scalar(it),
            Value::I64(it) => self.scalar(it),
            Value::U32(it) => self.scalar(it),
            Value::U64(it) => self.scalar(it),
            Value::F32(it) => self.real(*it),
            Value::F64(it) => self.real(*it),
            Value::String(it) => self.scalar(it),
            Value::Bytes(it) => self.scalar(&STANDARD.encode(it)),
            Value::EnumNumber(number) => match kind.as_enum().and_then(|symbols| symbols.get_value(*number)) {
                Some(symbol) if symbol.parent_enum().full_name() == "google.protobuf.NullValue" => self.scalar(&()),
                Some(symbol) => self.scalar(symbol.name()),
                None => self.scalar(number),
            },
            Value::Message(_) | Value::List(_) | Value::Map(_) => Err(DataError::new("expected a scalar")),
        }
    }

    fn map(&mut self, entry: &MessageDescriptor, raws: &[Raw<'_>]) -> Result<(), DataError> {
        let key_kind = entry.map_entry_key_field().kind();
        let value_kind = entry.map_entry_value_field().kind();

        let mut entries = BTreeMap::new();
        for raw in raws {
            let key = last_value(&key_kind, self.parse(entry, &[*raw])?.get(1))?.into_map_key();
            entries.insert(key.ok_or_else(|| DataError::new("a map has an invalid key type"))?, raw);
        }

        self.out.push(b'{');
        for (key, raw) in entries {
            self.name(&key_text(&key))?;
            self.single(&value_kind, Fields::parse(entry, &[*raw])?.get(2))?;
        }
        self.out.push(b'}');
        Ok(())
    }

    fn real(&mut self, number: impl Serialize + Into<f64> + Copy) -> Result<(), DataError> {
        match number.into() {
            f64::INFINITY => self.scalar("Infinity"),
            f64::NEG_INFINITY => self.scalar("-Infinity"),
            wide if wide.is_nan() => self.scalar("NaN"),
            _ => self.scalar(&number),
        }
    }

    fn name(&mut self, name: &str) -> Result<(), DataError> {
        self.separate();
        self.scalar(name)?;
        self.out.push(b':');
        Ok(())
    }

    fn separate(&mut self) {
        if !matches!(self.out.last(), Some(b'{' | b'[')) {
            self.out.push(b',');
        }
    }

    fn scalar(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), DataError> {
        serde_json::to_writer(&mut self.out, value).map_err(DataError::new)?;
        self.check_budget()
    }

    fn check_budget(&mut self) -> Result<(), DataError> {
        let max_steps = self.max_bytes * STEPS_PER_OUTPUT_BYTE;
        let exceeded = if self.depth > MAX_VALUE_DEPTH + 1 {
            format!("{MAX_VALUE_DEPTH} levels of nesting")
        } else if self.out.len() > self.max_bytes {
            format!("{} bytes as JSON", self.max_bytes)
        } else if self.steps > max_steps {
            format!("{max_steps} fields, counting those that are not set")
        } else {
            return Ok(());
        };

        self.is_exhausted = true;
        Err(DataError(format!("the value has more than {exceeded}")))
    }
}

fn last_value(kind: &Kind, raws: &[Raw<'_>]) -> Result<Value, DataError> {
    raws.iter().try_fold(Value::default_value(kind), |_, raw| raw.scalar(kind))
}

/// Of a time, a duration or a field mask. `None` if it is not valid.
fn text_of(kind: &MessageDescriptor, parts: &[Raw<'_>]) -> Option<serde_json::Value> {
    const MAX_BYTES: usize = 256 << 10;
    if parts.iter().map(|part| part.bytes.len()).sum::<usize>() > MAX_BYTES {
        return None;
    }

    let mut message = DynamicMessage::new(kind.clone());
    for part in parts {
        message.merge(part.bytes).ok()?;
    }

    // The library normalizes an invalid value, which can change its sign.
    let text = serde_json::to_value(&message).ok()?;
    let parsed = DynamicMessage::deserialize(kind.clone(), &text).ok()?;
    kind.fields().all(|field| parsed.get_field(&field) == message.get_field(&field)).then_some(text)
}

/// A message of the schema that has `any`, or a well-known one.
pub(super) fn imported_type(any: &MessageDescriptor, name: &str) -> Option<MessageDescriptor> {
    any.parent_pool().get_message_by_name(name).or_else(|| DescriptorPool::global().get_message_by_name(name))
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(it) => it.to_string(),
        MapKey::I32(it) => it.to_string(),
        MapKey::I64(it) => it.to_string(),
        MapKey::U32(it) => it.to_string(),
        MapKey::U64(it) => it.to_string(),
        MapKey::String(it) => it.clone(),
    }
}
