//! Encodes a message with sorted maps, so that equal keys have equal bytes, and checks its required fields.

use std::collections::BTreeMap;

use prost::Message;
use prost::encoding::{WireType, double, encode_key, encode_varint, float};
use prost_reflect::{Cardinality, DescriptorPool, DynamicMessage, Kind, MessageDescriptor, ReflectMessage, Value};

use crate::error::DataError;

/// A message of the schema that has `any`, or a well-known one.
pub(super) fn imported_type(any: &MessageDescriptor, name: &str) -> Option<MessageDescriptor> {
    any.parent_pool().get_message_by_name(name).or_else(|| DescriptorPool::global().get_message_by_name(name))
}

/// The message in an `Any`, which shares its bytes. `None` if its type is unknown, or does not fit them.
fn unpack(any: &DynamicMessage) -> Option<DynamicMessage> {
    let url = any.get_field_by_name("type_url")?;
    let (_, name) = url.as_str()?.rsplit_once('/')?;
    let kind = imported_type(&any.descriptor(), name)?;
    DynamicMessage::decode(kind, any.get_field_by_name("value")?.as_bytes()?.clone()).ok()
}

/// The JSON parser has bounded the message's depth.
pub(super) fn encode(mut message: DynamicMessage) -> Result<Vec<u8>, DataError> {
    let kind = message.descriptor();
    if let Some(field) = kind.fields().find(|it| it.cardinality() == Cardinality::Required && !message.has_field(it)) {
        return Err(DataError(format!("the required field {} is missing", field.name())));
    }
    if kind.full_name() == "google.protobuf.Any"
        && let Some(packed) = unpack(&message)
    {
        message.set_field_by_name("value", Value::Bytes(encode(packed)?.into()));
    }

    let mut fields = negative_zeros(&message);
    for (field, value) in message.take_fields() {
        let slot = Slot { number: field.number(), is_group: field.is_group(), kind: field.kind() };
        let bytes = slot.encode(value, &kind, |alone, value| alone.set_field(&field, value));
        fields.insert(slot.number, bytes.map_err(|error| error.within(field.name()))?);
    }
    for (field, value) in message.take_extensions() {
        let slot = Slot { number: field.number(), is_group: field.is_group(), kind: field.kind() };
        let bytes = slot.encode(value, &kind, |alone, value| alone.set_extension(&field, value));
        fields.insert(slot.number, bytes.map_err(|error| error.within(field.name()))?);
    }
    Ok(fields.into_values().flatten().collect())
}

/// By number. The library would omit these fields, because they equal their default.
fn negative_zeros(message: &DynamicMessage) -> BTreeMap<u32, Vec<u8>> {
    let mut fields = BTreeMap::new();
    for field in message.descriptor().fields().filter(|field| !field.supports_presence() && !message.has_field(field)) {
        let number = field.number();
        match *message.get_field(&field) {
            Value::F32(zero) if zero.is_sign_negative() => {
                float::encode(number, &zero, fields.entry(number).or_insert_with(Vec::new))
            }
            Value::F64(zero) if zero.is_sign_negative() => {
                double::encode(number, &zero, fields.entry(number).or_insert_with(Vec::new))
            }
            _ => {}
        }
    }
    fields
}

/// A field or an extension.
struct Slot {
    number: u32,
    is_group: bool,
    kind: Kind,
}

impl Slot {
    /// The library encodes scalars, once `set` has put them into a message of their own.
    fn encode(
        &self,
        value: Value,
        parent: &MessageDescriptor,
        set: impl FnOnce(&mut DynamicMessage, Value),
    ) -> Result<Vec<u8>, DataError> {
        let Kind::Message(kind) = &self.kind else {
            let mut alone = DynamicMessage::new(parent.clone());
            set(&mut alone, value);
            return Ok(alone.encode_to_vec());
        };

        let mut out = Vec::new();
        encode_messages(self, kind, value, &mut out)?;
        Ok(out)
    }
}

fn encode_messages(slot: &Slot, kind: &MessageDescriptor, value: Value, out: &mut Vec<u8>) -> Result<(), DataError> {
    match value {
        Value::Message(message) if slot.is_group => {
            encode_key(slot.number, WireType::StartGroup, out);
            out.extend(encode(message)?);
            encode_key(slot.number, WireType::EndGroup, out);
        }
        Value::Message(message) => {
            let bytes = encode(message)?;
            encode_key(slot.number, WireType::LengthDelimited, out);
            encode_varint(bytes.len() as u64, out);
            out.extend(bytes);
        }
        Value::List(items) => {
            for item in items {
                encode_messages(slot, kind, item, out)?;
            }
        }
        Value::Map(entries) => {
            for (key, value) in BTreeMap::from_iter(entries) {
                let mut entry = DynamicMessage::new(kind.clone());
                entry.set_field(&kind.map_entry_key_field(), key.into());
                entry.set_field(&kind.map_entry_value_field(), value);
                encode_messages(slot, kind, Value::Message(entry), out)?;
            }
        }
        _ => return Err(DataError::new("expected a message")),
    }
    Ok(())
}
