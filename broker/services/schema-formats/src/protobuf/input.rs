//! Encodes JSON as a Protobuf message. Fields and maps are sorted, so that equal keys have equal bytes.
//!
//! The library's own conversion rounds numbers, and keeps one of two members that name the same field.

use std::collections::{BTreeMap, HashSet};

use prost::Message;
use prost::encoding::{WireType, encode_key};
use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::{
    Cardinality, DynamicMessage, ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor, Syntax,
};

use super::fields::wire_type_of;
use super::json::{Form, NOT_FINITE, imported_type};
use super::scalars::{self, NULL_VALUE, delimited};
use crate::error::{DataError, excerpt};
use crate::json::{Json, Members};
use crate::numbers::has_leap_second;

const MAX_FRACTION_DIGITS: usize = 9;
const TYPE_MEMBER: &str = "@type";

/// The JSON parser has bounded the depth.
pub(super) fn message(kind: &MessageDescriptor, json: &Json) -> Result<Vec<u8>, DataError> {
    match (Form::of(kind), json) {
        (Some(Form::Any), Json::Object(members)) if members.contains_key(TYPE_MEMBER) => any(kind, members),
        (Some(Form::Text), Json::Text(text)) => from_text(kind, text),
        (Some(Form::Variant), _) => only_field(kind, member_of_value(json)?, json),
        (Some(Form::Wrapper), _) => only_field(kind, 1, json),
        (None | Some(Form::Any | Form::Empty), Json::Object(members)) => fields(kind, members.iter()),
        _ => Err(json.mismatch(kind.full_name())),
    }
}

fn fields<'a>(
    kind: &MessageDescriptor,
    members: impl Iterator<Item = (&'a String, &'a Json)>,
) -> Result<Vec<u8>, DataError> {
    let mut encoded = BTreeMap::new();
    let mut oneofs = HashSet::new();

    for (name, json) in members {
        let field = field_named(kind, name)?;
        let slot = field
            .as_ref()
            .map(Slot::of)
            .or_else(|| kind.get_extension_by_json_name(name).as_ref().map(Slot::of_extension));
        let slot = slot.ok_or_else(|| DataError(format!("the schema has no field {}", excerpt(name))))?;
        if *json == Json::Null && !slot.holds_null() {
            continue;
        }

        let bytes = slot.encode(json).map_err(|error| error.within(excerpt(name)))?;
        if encoded.insert(slot.number, bytes).is_some() {
            return Err(DataError::new("another member names the same field").within(name));
        }
        if let Some(oneof) = field.and_then(|field| field.containing_oneof())
            && !oneofs.insert(oneof.name().to_owned())
        {
            return Err(DataError(format!("{name}: another field of the oneof {} has a value", oneof.name())));
        }
    }

    match kind.fields().find(|it| it.cardinality() == Cardinality::Required && !encoded.contains_key(&it.number())) {
        Some(field) => Err(DataError(format!("the required field {} is missing", field.name()))),
        None => Ok(encoded.into_values().flatten().collect()),
    }
}

/// The decoder prints declared names, and Protobuf's libraries print JSON names.
fn field_named(kind: &MessageDescriptor, name: &str) -> Result<Option<FieldDescriptor>, DataError> {
    match (kind.get_field_by_name(name), kind.get_field_by_json_name(name)) {
        (Some(declared), Some(other)) if declared != other => {
            Err(DataError(format!("{name} names two fields; write {} or {}", declared.json_name(), other.name())))
        }
        (declared, other) => Ok(declared.or(other)),
    }
}

fn only_field(kind: &MessageDescriptor, number: u32, json: &Json) -> Result<Vec<u8>, DataError> {
    let field = kind.get_field(number).ok_or_else(|| json.mismatch(kind.full_name()))?;

    // A schema's own type of a well-known name could contain itself.
    if let Kind::Message(inner) = field.kind()
        && field.cardinality() != Cardinality::Repeated
        && (kind.name() != "Value" || inner == *kind)
    {
        return Err(DataError(format!("{} differs from the well-known type", kind.full_name())));
    }
    Slot::of(&field).encode(json)
}

/// The number of a field of `google.protobuf.Value`.
fn member_of_value(json: &Json) -> Result<u32, DataError> {
    let label = json.as_object().filter(|members| members.len() == 1).and_then(|members| members.get(NOT_FINITE));
    if matches!(label.and_then(Json::as_str), Some("NaN" | "Infinity" | "-Infinity")) {
        return Err(DataError::new("the numbers of a google.protobuf.Value must be finite"));
    }

    Ok(match json {
        Json::Null => 1,
        Json::Number(_) => 2,
        Json::Text(_) => 3,
        Json::Bool(_) => 4,
        Json::Object(_) => 5,
        Json::Array(_) => 6,
    })
}

fn any(kind: &MessageDescriptor, members: &Members) -> Result<Vec<u8>, DataError> {
    let url = &members[TYPE_MEMBER];
    let packed = url.as_str().and_then(|url| imported_type(kind, url.rsplit_once('/')?.1));
    let packed = packed.ok_or_else(|| url.mismatch("a message that the schema imports").within(TYPE_MEMBER))?;

    let bytes = match (Form::of(&packed), members.get("value")) {
        (Some(_), Some(value)) if members.len() == 2 => message(&packed, value)?,
        (None | Some(Form::Empty), _) => fields(&packed, members.iter().filter(|(name, _)| *name != TYPE_MEMBER))?,
        _ => return Err(DataError(format!("expected only the members @type and value for {}", packed.full_name()))),
    };

    let mut out = only_field(kind, 1, url)?;
    if !bytes.is_empty() {
        prost::encoding::bytes::encode(2, &bytes, &mut out);
    }
    Ok(out)
}

/// A timestamp, a duration or a field mask.
fn from_text(kind: &MessageDescriptor, text: &str) -> Result<Vec<u8>, DataError> {
    let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
    let mut excess = fraction.bytes().take_while(u8::is_ascii_digit).skip(MAX_FRACTION_DIGITS);
    if kind.name() != "FieldMask" && (has_leap_second(text) || excess.any(|digit| digit != b'0')) {
        return Err(DataError(format!("expected whole nanoseconds and no leap second, found {}", excerpt(text))));
    }

    let parsed = DynamicMessage::deserialize(kind.clone(), serde_json::Value::from(text));
    Ok(parsed.map_err(DataError::new)?.encode_to_vec())
}

/// The library decides before it has interpreted the option `packed`.
fn is_packed(field: &FieldDescriptorProto, kind: &Kind, by_default: bool) -> bool {
    let is_packable = !matches!(kind, Kind::String | Kind::Bytes | Kind::Message(_));
    is_packable && field.options.as_ref().and_then(|options| options.packed).unwrap_or(by_default)
}

/// A field or an extension.
struct Slot {
    number: u32,
    kind: Kind,
    cardinality: Cardinality,
    is_group: bool,
    is_packed: bool,
    omits_default: bool,
}

impl Slot {
    fn of(field: &FieldDescriptor) -> Slot {
        Slot {
            number: field.number(),
            kind: field.kind(),
            cardinality: field.cardinality(),
            is_group: field.is_group(),
            is_packed: is_packed(field.field_descriptor_proto(), &field.kind(), field.is_packed()),
            omits_default: !field.supports_presence() && !field.is_list(),
        }
    }

    fn of_extension(field: &ExtensionDescriptor) -> Slot {
        Slot {
            number: field.number(),
            kind: field.kind(),
            cardinality: field.cardinality(),
            is_group: field.is_group(),
            is_packed: is_packed(field.field_descriptor_proto(), &field.kind(), field.is_packed()),
            omits_default: false,
        }
    }

    /// Any other field is absent if it is null.
    fn holds_null(&self) -> bool {
        match &self.kind {
            _ if self.cardinality == Cardinality::Repeated => false,
            Kind::Message(kind) => matches!(Form::of(kind), Some(Form::Variant)),
            Kind::Enum(kind) => kind.full_name() == NULL_VALUE,
            _ => false,
        }
    }

    fn encode(&self, json: &Json) -> Result<Vec<u8>, DataError> {
        let mut out = Vec::new();

        match (self.kind.as_message().filter(|kind| kind.is_map_entry()), json) {
            _ if self.cardinality != Cardinality::Repeated => self.single(json, &mut out)?,
            (Some(entry), Json::Object(members)) => self.map(entry, members, &mut out)?,
            (Some(_), _) => return Err(json.mismatch("an object")),
            (None, Json::Array(items)) => self.list(items, &mut out)?,
            (None, _) => return Err(json.mismatch("an array")),
        }
        Ok(out)
    }

    fn single(&self, json: &Json, out: &mut Vec<u8>) -> Result<(), DataError> {
        match &self.kind {
            Kind::Message(kind) if self.is_group => {
                encode_key(self.number, WireType::StartGroup, out);
                out.extend(message(kind, json)?);
                encode_key(self.number, WireType::EndGroup, out);
            }
            Kind::Message(kind) => self.nested(&message(kind, json)?, out),
            kind => {
                let mut value = Vec::new();
                self.scalar(json, &mut value)?;
                if !self.omits_default || value.iter().any(|byte| *byte != 0) {
                    encode_key(self.number, wire_type_of(kind), out);
                    out.extend(value);
                }
            }
        }
        Ok(())
    }

    fn scalar(&self, json: &Json, out: &mut Vec<u8>) -> Result<(), DataError> {
        // Readers take an undefined number of a proto2 enum for an unknown field, and would miss the required one.
        if let Kind::Enum(kind) = &self.kind
            && self.cardinality == Cardinality::Required
            && kind.parent_file().syntax() == Syntax::Proto2
            && scalars::enum_number(kind, json).and_then(|number| kind.get_value(number)).is_none()
        {
            return Err(json.mismatch(kind.full_name()));
        }

        scalars::encode(&self.kind, json, out).ok_or_else(|| json.mismatch(&format!("{:?}", self.kind)))
    }

    fn list(&self, items: &[Json], out: &mut Vec<u8>) -> Result<(), DataError> {
        let mut packed = Vec::new();
        for item in items {
            if self.is_packed {
                self.scalar(item, &mut packed)?;
            } else {
                self.single(item, out)?;
            }
        }

        if !packed.is_empty() {
            self.nested(&packed, out);
        }
        Ok(())
    }

    fn map(&self, entry: &MessageDescriptor, members: &Members, out: &mut Vec<u8>) -> Result<(), DataError> {
        // Protobuf's own libraries write both, and a record's key must have their bytes.
        let keys = Slot { omits_default: false, ..Slot::of(&entry.map_entry_key_field()) };
        let values = Slot { omits_default: false, ..Slot::of(&entry.map_entry_value_field()) };
        let mut sorted = BTreeMap::new();

        for (name, value) in members {
            let key =
                name.parse().ok().filter(|_| keys.kind == Kind::Bool).map_or_else(|| Json::text(name), Json::Bool);
            let mut bytes = keys.encode(&key)?;
            values.single(value, &mut bytes).map_err(|error| error.within(excerpt(name)))?;

            let number = if keys.kind == Kind::String { None } else { scalars::integer::<i128>(&key) };
            if sorted.insert(number.ok_or(name), bytes).is_some() {
                return Err(DataError::new("another member is the same key").within(excerpt(name)));
            }
        }

        for bytes in sorted.values() {
            self.nested(bytes, out);
        }
        Ok(())
    }

    fn nested(&self, bytes: &[u8], out: &mut Vec<u8>) {
        encode_key(self.number, WireType::LengthDelimited, out);
        delimited(bytes, out);
    }
}
