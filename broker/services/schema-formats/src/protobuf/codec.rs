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

impl ProtobufSchema {
    /// The type that a payload names, and the rest of the payload.
    pub fn message_of<'a>(&self, payload: &'a [u8]) -> Result<(MessageDescriptor, &'a [u8]), DataError> {
        let unknown = || DataError::new("the message indexes name no message of the schema");
        let mut source = SliceSource::new(payload);
        let mut next = || read_varint(&mut source).ok().and_then(|it| usize::try_from(it).ok()).ok_or_else(unknown);

        let count = next()?;
        let mut message = self.file.messages().nth(if count == 0 { 0 } else { next()? }).ok_or_else(unknown)?;
        for _ in 1..count {
            message = child_at(&message, next()?).ok_or_else(unknown)?;
        }
        Ok((message, &payload[source.position() as usize..]))
    }

    pub fn decode(&self, payload: &[u8]) -> Result<String, DataError> {
        if payload.len() > MAX_MESSAGE_BYTES {
            return Err(DataError(format!("the message has more than {MAX_MESSAGE_BYTES} bytes")));
        }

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

/// No record is the entry of a map, so an index that names one is from a client that does not count those.
fn child_at(parent: &MessageDescriptor, index: usize) -> Option<MessageDescriptor> {
    let counted = parent.child_messages().nth(index).filter(|child| !child.is_map_entry());
    counted.or_else(|| parent.child_messages().filter(|child| !child.is_map_entry()).nth(index))
}
