//! Writes a message in Protobuf's JSON mapping, with every field that has a value by default.
//!
//! What the mapping cannot express is shown beside the rest: unknown fields by their numbers under `@unknown`, and a
//! well-known type that is not valid as its plain fields.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{DynamicMessage, Kind, MapKey, ReflectMessage, UnknownField, Value};
use serde::Serialize;

use super::similar_names::WrittenName;
use super::wire::unpack;
use crate::error::DataError;
use crate::limits::{MAX_DECODED_BYTES, MAX_VALUE_DEPTH};

pub(super) fn write(message: &DynamicMessage, names: WrittenName) -> Result<String, DataError> {
    let mut writer = Writer { out: Vec::new(), names, depth: 0 };
    writer.message(message)?;
    String::from_utf8(writer.out).map_err(DataError::new)
}

/// How the mapping writes a well-known type.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Any,
    Text,
    /// The value of its only field.
    Wrapper,
    /// The value of the field that is set.
    Variant,
    Empty,
}

impl Form {
    fn of(message: &DynamicMessage) -> Option<Form> {
        match message.descriptor().full_name().strip_prefix("google.protobuf.")? {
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

struct Writer {
    out: Vec<u8>,
    names: WrittenName,
    /// Also counts the messages inside an `Any`, each of which is parsed with a new limit.
    depth: usize,
}

impl Writer {
    fn message(&mut self, message: &DynamicMessage) -> Result<(), DataError> {
        if self.depth > MAX_VALUE_DEPTH {
            return Err(DataError(format!("the value has more than {MAX_VALUE_DEPTH} levels of nesting")));
        }

        self.depth += 1;
        let form = Form::of(message).filter(|_| message.unknown_fields().next().is_none());
        match form.and_then(|form| self.well_known(message, form)) {
            Some(written) => written?,
            None => {
                self.out.push(b'{');
                self.fields(message)?;
                self.out.push(b'}');
            }
        }
        self.depth -= 1;
        self.check_size()
    }

    /// `None` if the message has no such form, and nothing is written.
    fn well_known(&mut self, message: &DynamicMessage, form: Form) -> Option<Result<(), DataError>> {
        Some(match form {
            Form::Any if message.fields().next().is_none() => self.scalar(&serde_json::Map::new()),
            Form::Any => self.packed(message.get_field_by_name("type_url")?.as_str()?, &unpack(message)?),
            Form::Text => self.scalar(&serde_json::to_value(message).ok()?),
            Form::Wrapper => {
                let field = message.descriptor().get_field(1)?;
                self.value(&message.get_field(&field), &field.kind())
            }
            Form::Variant => match message.fields().next() {
                // Any JSON for it would be read as another value.
                Some((_, Value::F64(number))) if !number.is_finite() => {
                    Err(DataError(format!("a google.protobuf.Value is {number}")))
                }
                Some((field, value)) => self.value(value, &field.kind()),
                None => self.scalar(&()),
            },
            Form::Empty => return None,
        })
    }

    fn packed(&mut self, type_url: &str, message: &DynamicMessage) -> Result<(), DataError> {
        self.out.push(b'{');
        self.name("@type")?;
        self.scalar(type_url)?;

        if Form::of(message).is_some() {
            self.name("value")?;
            self.message(message)?;
        } else {
            self.fields(message)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    fn fields(&mut self, message: &DynamicMessage) -> Result<(), DataError> {
        for field in
            message.descriptor().fields().filter(|field| !field.supports_presence() || message.has_field(field))
        {
            self.name(if self.names == WrittenName::Name { field.name() } else { field.json_name() })?;
            self.value(&message.get_field(&field), &field.kind())?;
        }
        for (extension, value) in message.extensions() {
            self.name(extension.json_name())?;
            self.value(value, &extension.kind())?;
        }

        let mut unknown: BTreeMap<u32, Vec<serde_json::Value>> = BTreeMap::new();
        for field in message.unknown_fields() {
            unknown.entry(field.number()).or_default().push(unknown_value(field).map_err(DataError::new)?);
        }
        if !unknown.is_empty() {
            self.name("@unknown")?;
            self.scalar(&unknown)?;
        }
        Ok(())
    }

    fn value(&mut self, value: &Value, kind: &Kind) -> Result<(), DataError> {
        match value {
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
            Value::Message(message) => self.message(message),
            Value::List(items) => {
                self.out.push(b'[');
                for item in items {
                    self.separate();
                    self.value(item, kind)?;
                }
                self.out.push(b']');
                Ok(())
            }
            Value::Map(entries) => self.map(entries.iter().collect(), kind),
        }
    }

    fn map(&mut self, entries: BTreeMap<&MapKey, &Value>, entry: &Kind) -> Result<(), DataError> {
        let kind =
            entry.as_message().ok_or_else(|| DataError::new("a map has no entry type"))?.map_entry_value_field().kind();

        self.out.push(b'{');
        for (key, value) in entries {
            self.name(&key_text(key))?;
            self.value(value, &kind)?;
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
        self.check_size()
    }

    fn check_size(&self) -> Result<(), DataError> {
        if self.out.len() > MAX_DECODED_BYTES {
            return Err(DataError(format!("the value has more than {MAX_DECODED_BYTES} bytes as JSON")));
        }
        Ok(())
    }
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

/// A varint as a number, and anything else in base64.
fn unknown_value(field: &UnknownField) -> Result<serde_json::Value, prost::DecodeError> {
    let mut encoded = Vec::new();
    field.encode(&mut encoded);

    let mut rest = &encoded[..];
    match decode_key(&mut rest)?.1 {
        WireType::Varint => return Ok(decode_varint(&mut rest)?.into()),
        WireType::LengthDelimited => _ = decode_varint(&mut rest)?,
        _ => {}
    }
    Ok(STANDARD.encode(rest).into())
}
