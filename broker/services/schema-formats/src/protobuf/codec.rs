//! Converts between Protobuf messages and JSON. The path of the message's type precedes its bytes.
//!
//! ```text
//! count:varint index:varint*  │  0 for the first message of the file
//! ```

use bytes::Bytes;
use millrace_records::record::{SliceSource, Source, put_varint, read_varint};
use prost_reflect::{DynamicMessage, MessageDescriptor};

use super::schema::ProtobufSchema;
use super::{json, wire};
use crate::error::{DataError, excerpt};

/// A parsed message can take fifty times its size.
const MAX_MESSAGE_BYTES: usize = 4 << 20;
/// The types that are tried for one message.
const MAX_CANDIDATES: usize = 8;

impl ProtobufSchema {
    /// The type that a payload names, and the rest of the payload.
    pub fn message_of<'a>(&self, payload: &'a [u8]) -> Result<(MessageDescriptor, &'a [u8]), DataError> {
        if payload.len() > MAX_MESSAGE_BYTES {
            return Err(DataError(format!("the message has more than {MAX_MESSAGE_BYTES} bytes")));
        }

        let unknown = || DataError::new("the message indexes name no message of the schema");
        let mut source = SliceSource::new(payload);
        let mut next = || read_varint(&mut source).ok().and_then(|it| usize::try_from(it).ok()).ok_or_else(unknown);

        let count = next()?;
        let mut candidates = Vec::from_iter(self.file.messages().nth(if count == 0 { 0 } else { next()? }));
        for _ in 1..count {
            let index = next()?;
            candidates = candidates.iter().flat_map(|parent| children_at(parent, index)).take(MAX_CANDIDATES).collect();
        }

        let bytes = &payload[source.position() as usize..];
        let fitting = candidates.iter().find(|kind| candidates.len() == 1 || has_all_fields(kind, bytes));
        Ok((fitting.or(candidates.first()).ok_or_else(unknown)?.clone(), bytes))
    }

    pub fn decode(&self, payload: &[u8]) -> Result<String, DataError> {
        let (kind, bytes) = self.message_of(payload)?;
        let message = DynamicMessage::decode(kind, Bytes::copy_from_slice(bytes)).map_err(DataError::new)?;
        json::write(&message, self.written_name)
    }

    /// By its full or its simple name. Without a name, the first one.
    pub fn message_named(&self, name: Option<&str>) -> Result<MessageDescriptor, DataError> {
        let messages = self.messages();
        let by_full_name = messages.iter().find(|message| name.is_none_or(|name| message.full_name() == name));
        let found = by_full_name.or_else(|| messages.iter().find(|message| Some(message.name()) == name));
        found.cloned().ok_or_else(|| {
            let known = excerpt(&self.names().join(", "));
            DataError(format!("the schema has no message {}; it has: {known}", name.unwrap_or("at all")))
        })
    }

    pub fn encode(kind: &MessageDescriptor, json: &str, out: &mut Vec<u8>) -> Result<(), DataError> {
        let mut deserializer = serde_json::Deserializer::from_str(json);
        let message = DynamicMessage::deserialize(kind.clone(), &mut deserializer).map_err(DataError::new)?;
        deserializer.end().map_err(DataError::new)?;

        // A descriptor's path alternates between the kind of an element and its index.
        let indexes: Vec<i32> = kind.path().iter().skip(1).step_by(2).copied().collect();
        let indexes = if indexes == [0] { &[][..] } else { &indexes };
        put_varint(out, indexes.len() as i32);
        for index in indexes {
            put_varint(out, *index);
        }
        out.extend(wire::encode(message)?);
        Ok(())
    }
}

/// The nested messages that an index can mean, the likeliest first. Clients disagree on whether it counts the entries of
/// maps, and normalization moves those.
fn children_at(parent: &MessageDescriptor, index: usize) -> impl Iterator<Item = MessageDescriptor> {
    let (entries, messages): (Vec<_>, Vec<_>) = parent.child_messages().partition(MessageDescriptor::is_map_entry);
    let exact = parent.child_messages().nth(index).filter(|child| !child.is_map_entry());

    let others =
        (index.saturating_sub(entries.len())..=index).rev().filter_map(move |index| messages.get(index).cloned());
    exact.clone().into_iter().chain(others.filter(move |other| Some(other) != exact.as_ref()))
}

fn has_all_fields(kind: &MessageDescriptor, bytes: &[u8]) -> bool {
    DynamicMessage::decode(kind.clone(), bytes).is_ok_and(|message| message.unknown_fields().next().is_none())
}
