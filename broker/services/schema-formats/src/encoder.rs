//! Turns text into a key or a value. It reads what the [`Decoder`](crate::Decoder) prints.

use millrace_records::schema_id::SchemaId;
use prost_reflect::MessageDescriptor;

use crate::avro::AvroSchema;
use crate::error::DataError;
use crate::json::Json;
use crate::json_schema::Validator;
use crate::plain::Format;
use crate::protobuf::ProtobufSchema;
use crate::schema::{Parsed, Schema};

pub struct Encoder {
    /// The schema id, if there is one.
    prefix: Vec<u8>,
    target: Target,
}

enum Target {
    Plain(Format),
    Avro(AvroSchema),
    Json(Box<Validator>),
    Protobuf(MessageDescriptor),
}

impl Encoder {
    /// For a format without a schema.
    pub fn plain(format: Format) -> Encoder {
        Encoder { prefix: Vec::new(), target: Target::Plain(format) }
    }

    /// `message` selects one of a Protobuf schema. The default is the first.
    ///
    /// # Errors
    /// The schema has no such message, or cannot validate.
    pub fn with_schema(id: i32, schema: Schema, message: Option<&str>) -> Result<Encoder, DataError> {
        let target = match schema.0 {
            Parsed::Protobuf(schema) => Target::Protobuf(schema.message_named(message)?),
            _ if message.is_some() => return Err(DataError::new("only a Protobuf schema has several messages")),
            Parsed::Avro(schema) => Target::Avro(schema),
            Parsed::Json(schema) => Target::Json(Box::new(Validator::new(&schema)?)),
        };
        Ok(Encoder { prefix: SchemaId::Number(id).to_bytes(), target })
    }

    /// Whether an empty text is a value. Otherwise a blank line of input is no record.
    pub fn takes_blank_text(&self) -> bool {
        matches!(self.target, Target::Plain(Format::Auto | Format::Schema | Format::Text | Format::Hex))
    }

    /// # Errors
    /// The text does not fit the format or the schema.
    pub fn encode(&self, text: &[u8]) -> Result<Vec<u8>, DataError> {
        let text = str::from_utf8(text).map_err(|_| DataError::new("the text is not UTF-8"))?;
        let mut out = self.prefix.clone();
        match &self.target {
            Target::Plain(format) => return format.encode(text).unwrap_or_else(|| Ok(text.into())),
            Target::Avro(schema) => schema.encode(&Json::parse_data(text)?, &mut out)?,
            Target::Protobuf(message) => ProtobufSchema::encode(message, &Json::parse_data(text)?, &mut out)?,
            Target::Json(validator) => {
                validator.check(text)?;
                out.extend(text.trim_ascii().bytes());
            }
        }
        Ok(out)
    }
}
