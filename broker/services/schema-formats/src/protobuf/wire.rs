//! Encodes a message with sorted maps, so that equal keys have equal bytes, and checks its required fields.

use std::collections::BTreeMap;

use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{Cardinality, DescriptorPool, DynamicMessage, FieldDescriptor, Kind, ReflectMessage, Value};

use crate::error::DataError;

/// The message in an `Any`, which shares its bytes. `None` if its type is unknown, or does not fit them.
pub(super) fn unpack(any: &DynamicMessage) -> Option<DynamicMessage> {
    let url = any.get_field_by_name("type_url")?;
    let (_, name) = url.as_str()?.rsplit_once('/')?;
    let imported = any.descriptor().parent_pool().get_message_by_name(name);
    let kind = imported.or_else(|| DescriptorPool::global().get_message_by_name(name))?;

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

    let mut out = Vec::new();
    for (field, value) in message.take_fields() {
        encode_field(&field, value, &mut out).map_err(|error| error.within(field.name()))?;
    }

    // Only its extensions remain.
    out.extend(message.encode_to_vec());
    Ok(out)
}

fn encode_field(field: &FieldDescriptor, value: Value, out: &mut Vec<u8>) -> Result<(), DataError> {
    match (value, field.kind()) {
        (Value::Message(message), _) if field.is_group() => {
            encode_key(field.number(), WireType::StartGroup, out);
            out.extend(encode(message)?);
            encode_key(field.number(), WireType::EndGroup, out);
        }
        (Value::Message(message), _) => {
            let bytes = encode(message)?;
            encode_key(field.number(), WireType::LengthDelimited, out);
            encode_varint(bytes.len() as u64, out);
            out.extend(bytes);
        }
        (Value::List(items), Kind::Message(_)) => {
            for item in items {
                encode_field(field, item, out)?;
            }
        }
        (Value::Map(entries), Kind::Message(kind)) => {
            for (key, value) in BTreeMap::from_iter(entries) {
                let mut entry = DynamicMessage::new(kind.clone());
                entry.set_field(&kind.map_entry_key_field(), key.into());
                entry.set_field(&kind.map_entry_value_field(), value);
                encode_field(field, Value::Message(entry), out)?;
            }
        }
        (scalars, _) => {
            let mut alone = DynamicMessage::new(field.parent_message().clone());
            alone.set_field(field, scalars);
            out.extend(alone.encode_to_vec());
        }
    }
    Ok(())
}
