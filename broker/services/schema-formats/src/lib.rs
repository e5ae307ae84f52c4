//! Avro, Protobuf and JSON Schema: their schemas, their compatibility, and records as JSON. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod avro;
mod columns;
mod comparison;
mod decoder;
mod encoder;
mod error;
mod internal;
pub mod json;
mod json_schema;
pub mod limits;
mod numbers;
mod packed_types;
mod plain;
mod protobuf;
mod schema;
mod shape;
mod source;

pub use columns::Columns;
pub use comparison::{Difference, Effort, Policy, Sides};
pub use decoder::{Decoded, Decoder, Field, LookupError, SchemaSource};
pub use encoder::Encoder;
pub use error::{DataError, SchemaError};
pub use millrace_records::schema_id::{Part, SchemaId};
pub use numbers::holds as float_holds;
pub use plain::{Format, hex, hex_dump, is_text, parse_hex};
pub use schema::Schema;
pub use shape::Shape;
pub use source::{Checks, Document, SchemaKind, Source, Style};
