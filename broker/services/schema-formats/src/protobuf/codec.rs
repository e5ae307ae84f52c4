//! Converts between Protobuf messages and JSON. The path of the message's type precedes its bytes.
//!
//! ```text
//! count:varint index:varint*  │  0 for the first message of the file
//! ```

use std::io;

use millrace_records::record::{SliceSource, Source, put_varint, read_varint};
use prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor, SerializeOptions};

use super::schema::ProtobufSchema;
use super::similar_names::WrittenName;
use crate::error::{DataError, excerpt};
use crate::limits::MAX_DECODED_BYTES;

/// A parsed message can take fifty times its size.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

/// With every field that has a value by default.
const JSON: SerializeOptions = SerializeOptions::new().stringify_64_bit_integers(false).skip_default_fields(false);

impl ProtobufSchema {
    /// The type that a payload names, and the rest of the payload.
    pub fn message_of<'a>(&self, payload: &'a [u8]) -> Result<(MessageDescriptor, &'a [u8]), DataError> {
        let unknown = || DataError::new("the message indexes name no message of the schema");
        let mut source = SliceSource::new(payload);
        let mut next = || read_varint(&mut source).ok().and_then(|it| usize::try_from(it).ok()).ok_or_else(unknown);

        let count = next()?;
        let mut message = self.file.messages().nth(if count == 0 { 0 } else { next()? }).ok_or_else(unknown)?;
        for _ in 1..count {
            let child = message.child_messages().nth(next()?);
            message = child.ok_or_else(unknown)?;
        }
        Ok((message, &payload[source.position() as usize..]))
    }

    pub fn decode(&self, payload: &[u8]) -> Result<String, DataError> {
        if payload.len() > MAX_MESSAGE_BYTES {
            return Err(DataError(format!("the message has more than {MAX_MESSAGE_BYTES} bytes")));
        }

        let (kind, bytes) = self.message_of(payload)?;
        let message = DynamicMessage::decode(kind, bytes).map_err(DataError::new)?;
        let mut serializer = serde_json::Serializer::new(Bounded(Vec::new()));
        let options = JSON.use_proto_field_name(self.written_name == WrittenName::Name);
        message.serialize_with_options(&mut serializer, &options).map_err(DataError::new)?;
        String::from_utf8(serializer.into_inner().0).map_err(DataError::new)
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
        message.encode(out).map_err(DataError::new)
    }
}

struct Bounded(Vec<u8>);

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() > MAX_DECODED_BYTES {
            return Err(io::Error::other(format!("the value has more than {MAX_DECODED_BYTES} bytes as JSON")));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
