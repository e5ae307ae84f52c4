//! Converts between Protobuf records and JSON.

use prost_reflect::MessageDescriptor;

use super::indexes::{self, MAX_CANDIDATES};
use super::input;
use super::json::{PackedTypes, Writer};
use super::schema::ProtobufSchema;
use super::similar_names::WrittenName;
use crate::error::{DataError, excerpt};
use crate::json::Json;
use crate::limits::MAX_DECODED_BYTES;

/// The list of a message's fields can take twenty times its size.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

pub struct Interpretation {
    pub kind: MessageDescriptor,
    pub json: String,
    /// The other messages that the record may be, by their full names.
    pub alternatives: Vec<String>,
}

impl ProtobufSchema {
    /// The type that [`ProtobufSchema::decode`] gives a payload.
    pub fn message_of(&self, payload: &[u8]) -> Option<MessageDescriptor> {
        match indexes::read(&self.file, payload) {
            Some((mut candidates, _)) if candidates.len() == 1 => candidates.pop(),
            _ => self.decode(payload, &|_| None, MAX_DECODED_BYTES).ok().map(|it| it.kind),
        }
    }

    /// Of the messages that the payload may name, it takes the first that has all its fields.
    pub fn decode(
        &self,
        payload: &[u8],
        types: PackedTypes<'_>,
        max_bytes: usize,
    ) -> Result<Interpretation, DataError> {
        if payload.len() > MAX_MESSAGE_BYTES {
            return Err(DataError(format!("the message has more than {MAX_MESSAGE_BYTES} bytes")));
        }

        // KafkaJS's serializer writes no indexes.
        let indexed = indexes::read(&self.file, payload);
        let has_indexes = indexed.is_some();
        let (candidates, bytes) =
            indexed.unwrap_or_else(|| (self.file.messages().take(MAX_CANDIDATES).collect(), payload));

        let mut writer = Writer::new(self.written_name, types, max_bytes);
        let mut exact: Option<Interpretation> = None;
        let mut inexact = None;
        for kind in candidates {
            match (writer.write(&kind, bytes), &mut exact) {
                (Err(error), _) if writer.is_exhausted => return Err(error),
                (Ok(it), Some(first)) if !it.has_unknown_fields => first.alternatives.push(kind.full_name().to_owned()),
                (_, Some(_)) => {}
                (Ok(it), None) if !it.has_unknown_fields => exact = Some(Interpretation::of(kind, it.json)),
                (written, None) => _ = inexact.get_or_insert(written.map(|it| Interpretation::of(kind, it.json))),
            }
        }

        let Some(mut exact) = exact else {
            let unknown = DataError::new("the message indexes name no message of the schema");
            return inexact.filter(|_| has_indexes).unwrap_or(Err(unknown));
        };
        // The most likely message may have gained fields that the schema lacks.
        exact.alternatives.extend(inexact.and_then(Result::ok).map(|it| it.kind.full_name().to_owned()));
        Ok(exact)
    }

    /// For an `Any` of another schema.
    pub fn packed_type(&self, name: &str) -> Option<(MessageDescriptor, WrittenName)> {
        Some((self.file.parent_pool().get_message_by_name(name)?, self.written_name))
    }

    /// By its full or its simple name. Without a name, the first one.
    pub fn message_named(&self, name: Option<&str>) -> Result<MessageDescriptor, DataError> {
        let messages = self.messages();
        let by_full_name = messages.iter().find(|message| name.is_none_or(|name| message.full_name() == name));
        let by_simple_name: Vec<_> = messages.iter().filter(|message| Some(message.name()) == name).collect();
        let at_top = by_simple_name.iter().find(|message| message.parent_message().is_none()).copied();

        let found = match (by_full_name.or(at_top), &by_simple_name[..]) {
            (None, [one, other, ..]) => {
                return Err(DataError(format!(
                    "the message may be {} or {}; give its full name",
                    one.full_name(),
                    other.full_name()
                )));
            }
            (found, nested) => found.or(nested.first().copied()),
        };
        found.cloned().ok_or_else(|| {
            let known = excerpt(&self.names().join(", "));
            DataError(format!("the schema has no message {}; it has: {known}", name.unwrap_or("at all")))
        })
    }

    pub fn encode(kind: &MessageDescriptor, json: &Json, out: &mut Vec<u8>) -> Result<(), DataError> {
        indexes::write(kind, out);
        out.extend(input::message(kind, json)?);
        Ok(())
    }
}

impl Interpretation {
    fn of(kind: MessageDescriptor, json: String) -> Interpretation {
        Interpretation { kind, json, alternatives: Vec::new() }
    }
}
