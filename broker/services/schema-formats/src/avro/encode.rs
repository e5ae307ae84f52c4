//! Converts JSON to Avro's binary encoding. It reads what `decode` prints, and the unions of Avro's own JSON encoding.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use indexmap::IndexMap;
use millrace_records::record::put_varlong;

use super::logical::Logical;
use super::model::{AvroSchema, Field, Kind, Type, TypeId};
use super::unions::Literal;
use crate::comparison::Effort;
use crate::error::{DataError, excerpt};
use crate::json::{Json, Members};
use crate::limits::{MAX_DECODED_BYTES, MAX_VALUE_DEPTH};
use crate::numbers::{self, decimal_bytes, whole_digits};

impl AvroSchema {
    pub fn encode(&self, value: &Json, out: &mut Vec<u8>) -> Result<(), DataError> {
        let mut writer = Writer { schema: self, out, effort: Effort::default(), depth: 0, is_default: false };
        let root = &self.types[self.root];
        if !matches!(root.kind, Kind::Bytes) {
            return writer.value(self.root, value);
        }

        // Confluent's serializers write top-level bytes without their length.
        let bytes = writer.binary(root, value).ok_or_else(|| value.mismatch(&describe(root)))?;
        out.extend(bytes);
        Ok(())
    }
}

struct Writer<'a> {
    schema: &'a AvroSchema,
    out: &'a mut Vec<u8>,
    /// Unions are tried branch by branch.
    effort: Effort,
    depth: usize,
    /// In a default, each character of a string stands for one byte.
    is_default: bool,
}

impl Writer<'_> {
    fn value(&mut self, id: TypeId, value: &Json) -> Result<(), DataError> {
        if self.depth > MAX_VALUE_DEPTH || self.out.len() > MAX_DECODED_BYTES || self.effort.spend(1).is_err() {
            let why = format!("the value exceeds {MAX_VALUE_DEPTH} levels of nesting or {MAX_DECODED_BYTES} bytes");
            return Err(DataError(why));
        }

        self.depth += 1;
        let written = self.nested(&self.schema.types[id], value);
        self.depth -= 1;
        written
    }

    fn nested(&mut self, own: &Type, value: &Json) -> Result<(), DataError> {
        match (&own.kind, value) {
            (Kind::Union(branches), _) => self.union(own, branches, value),
            (Kind::Record { fields, .. }, Json::Object(members)) => self.record(fields, members),
            (Kind::Array(item), Json::Array(items)) => {
                self.length(items.len());
                for (index, value) in items.iter().enumerate() {
                    self.value(*item, value).map_err(|error| error.within(format_args!("item {index}")))?;
                }
                self.out.extend((!items.is_empty()).then_some(0));
                Ok(())
            }
            (Kind::Map(item), Json::Object(members)) => {
                self.length(members.len());
                for (name, value) in members.iter() {
                    self.bytes(name.as_bytes());
                    self.value(*item, value).map_err(|error| error.within(excerpt(name)))?;
                }
                self.out.extend((!members.is_empty()).then_some(0));
                Ok(())
            }
            _ => self.scalar(own, value).ok_or_else(|| value.mismatch(&describe(own))),
        }
    }

    fn record(&mut self, fields: &IndexMap<String, Field>, members: &Members) -> Result<(), DataError> {
        if let Some(unknown) = members.keys().find(|name| !self.is_default && !fields.contains_key(*name)) {
            return Err(DataError(format!("the schema has no field {}", excerpt(unknown))));
        }

        let was_default = self.is_default;
        for (name, field) in fields {
            let given = members.get(name);
            self.is_default = was_default || given.is_none();
            let value = given.or(field.default.as_ref());
            let written = match value {
                Some(value) => self.value(field.kind, value).map_err(|error| error.within(name)),
                None => Err(DataError(format!("the field {name} is missing, and has no default"))),
            };

            self.is_default = was_default;
            written?;
        }
        Ok(())
    }

    /// Takes the branch that holds the value most exactly. A default is of the first branch that holds it.
    fn union(&mut self, own: &Type, branches: &[TypeId], value: &Json) -> Result<(), DataError> {
        let schema = self.schema;
        let branch = |index: usize| &schema.types[branches[index]];
        let mut candidates: Vec<(usize, &Json)> = (0..branches.len()).map(|index| (index, value)).collect();
        let literal = match value {
            Json::Text(_) => Some(Literal::Text),
            Json::Number(digits) => Literal::of(digits),
            _ => None,
        };
        if let Some(literal) = literal.filter(|_| !self.is_default) {
            candidates.sort_by_key(|(index, _)| literal.rank(branch(*index)).unwrap_or(u8::MAX));

            // A text that is no valid UUID must not become bytes.
            if candidates.iter().any(|(index, _)| matches!(branch(*index).kind, Kind::String)) {
                candidates.retain(|(index, _)| {
                    !matches!(branch(*index), Type { kind: Kind::Bytes | Kind::Fixed(_), logical: None, .. })
                });
            }
        }

        if let Some((name, inner)) = value.as_object().filter(|members| members.len() == 1).and_then(|it| it.first()) {
            let named = (0..branches.len()).find(|index| branch(*index).full_name() == *name);
            if let Some(index) = named {
                // A label that `decode` would not print may be a key of a map.
                let is_needed = schema.is_labelled(own, branches[index])
                    || own.overlap.as_ref().is_some_and(|it| it.needs_label(branches[index], &start_of(inner)));
                let is_first = is_needed && !self.is_default;
                candidates.insert(if is_first { 0 } else { candidates.len() }, (index, inner));
            }
        }

        let start = self.out.len();
        let mut errors = Vec::new();
        let mut of_label = None;
        for (index, candidate) in candidates {
            self.length(index);
            match self.value(branches[index], candidate) {
                Ok(()) => return Ok(()),
                Err(_) if matches!(branch(index).kind, Kind::Null) => {}
                Err(error) if !std::ptr::eq(candidate, value) => of_label = Some(error),
                Err(error) => errors.push(error),
            }
            self.out.truncate(start);
        }

        let names: Vec<String> = (0..branches.len()).map(|index| branch(index).full_name()).collect();
        let only = errors.pop().filter(|_| errors.is_empty());
        Err(of_label.or(only).unwrap_or_else(|| value.mismatch(&names.join(" or "))))
    }

    fn scalar(&mut self, own: &Type, value: &Json) -> Option<()> {
        let integer = || whole_number(value).or_else(|| own.logical?.time_value(value.as_str()?));
        let real = || match value {
            Json::Number(digits) => Some(digits.as_str()),
            _ => value.as_str().filter(|text| self.is_default || ["NaN", "Infinity", "-Infinity"].contains(text)),
        };

        match (&own.kind, value) {
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Bool(value)) => self.out.push(u8::from(*value)),
            (Kind::Int, _) => put_varlong(self.out, i32::try_from(integer()?).ok()?.into()),
            (Kind::Long, _) => put_varlong(self.out, integer()?),
            (Kind::Float, _) => {
                let number: f32 = real()?.parse().ok().filter(|it| self.is_default || holds(value, *it))?;
                self.out.extend(number.to_le_bytes());
            }
            (Kind::Double, _) => {
                let number: f64 = real()?.parse().ok().filter(|it| self.is_default || holds(value, *it))?;
                self.out.extend(number.to_le_bytes());
            }
            (Kind::String, Json::Text(text))
                if is_uuid(own) && !self.is_default && uuid::Uuid::parse_str(text).is_err() =>
            {
                return None;
            }
            (Kind::String, Json::Text(text)) => self.bytes(text.as_bytes()),
            (Kind::Enum { symbols, .. }, Json::Text(symbol)) => self.length(symbols.get_index_of(symbol)?),
            (Kind::Bytes, _) => self.bytes(&self.binary(own, value)?),
            (Kind::Fixed(size), _) => {
                let bytes = self.binary(own, value)?;
                let is_decimal = matches!(own.logical, Some(Logical::Decimal { .. }));
                let padding = size.checked_sub(bytes.len()).filter(|count| *count == 0 || is_decimal)?;
                let sign = if bytes.first().is_some_and(|first| *first >= 0x80) { 0xff } else { 0 };
                self.out.extend(std::iter::repeat_n(sign, padding.min(MAX_DECODED_BYTES)).chain(bytes));
            }
            _ => return None,
        }
        Some(())
    }

    fn binary(&self, own: &Type, value: &Json) -> Option<Vec<u8>> {
        match (own.logical, value) {
            (_, Json::Text(text)) if self.is_default => text.chars().map(|one| u8::try_from(one).ok()).collect(),
            (Some(Logical::Decimal { precision, scale }), Json::Number(text) | Json::Text(text)) => {
                decimal_bytes(text, precision, scale)
            }
            (Some(Logical::Uuid), Json::Text(text)) => Some(uuid::Uuid::parse_str(text).ok()?.as_bytes().to_vec()),
            (_, Json::Text(text)) => STANDARD.decode(text).ok(),
            _ => None,
        }
    }

    fn length(&mut self, length: usize) {
        put_varlong(self.out, length as i64);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.length(bytes.len());
        self.out.extend(bytes);
    }
}

/// As much of its text as decides whether it needs a label.
fn start_of(value: &Json) -> String {
    match value {
        Json::Text(_) => '"'.into(),
        Json::Number(digits) => digits.clone(),
        Json::Object(members) => {
            members.first().map_or_else(String::new, |(name, _)| format!("{{{}", Json::text(name)))
        }
        Json::Null | Json::Bool(_) | Json::Array(_) => String::new(),
    }
}

/// Also `1200.0` and `12e2`.
fn whole_number(value: &Json) -> Option<i64> {
    let Json::Number(digits) = value else { return None };
    digits.parse().ok().or_else(|| whole_digits(digits)?.parse().ok())
}

fn holds(value: &Json, parsed: impl Into<f64> + std::fmt::Display) -> bool {
    let (Json::Number(digits) | Json::Text(digits)) = value else { return true };
    numbers::holds(digits, parsed)
}

fn is_uuid(own: &Type) -> bool {
    own.properties.get("logicalType").and_then(Json::as_str) == Some("uuid")
}

fn describe(own: &Type) -> String {
    match (own.logical, &own.kind) {
        (Some(Logical::Decimal { precision, scale }), _) => format!("a decimal({precision}, {scale})"),
        (Some(Logical::Uuid), _) => "a UUID".to_owned(),
        (None, Kind::String) if is_uuid(own) => "a UUID".to_owned(),
        (Some(Logical::Date), _) => "a date such as 2026-01-31".to_owned(),
        (Some(Logical::Time(digits)), _) => format!("a time such as 08:00:00, with up to {digits} decimals"),
        (Some(Logical::Timestamp(digits)), _) => {
            format!("a time such as 2026-01-31T08:00:00Z, with up to {digits} decimals")
        }
        (Some(Logical::LocalTimestamp(digits)), _) => {
            format!("a time such as 2026-01-31T08:00:00, with up to {digits} decimals")
        }
        (None, Kind::Bytes) => "bytes in base64".to_owned(),
        (None, Kind::Fixed(size)) => format!("{size} bytes in base64"),
        (None, Kind::Enum { .. }) => format!("a symbol of {}", own.full_name()),
        (None, _) => own.full_name(),
    }
}
