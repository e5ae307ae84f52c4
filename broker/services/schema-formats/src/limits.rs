//! The bounds on schemas and records. `docs/schema-registry.md` lists them.

pub const MAX_SCHEMA_BYTES: usize = 1 << 20;
/// For a schema and everything that it references, directly or not.
pub const MAX_SOURCE_BYTES: usize = 4 << 20;
pub const MAX_REFERENCES: usize = 1000;
/// Levels of objects and arrays in a JSON text. An Avro record inside another takes three or four.
pub const MAX_JSON_DEPTH: usize = 200;
/// Levels of messages, and of option values, in a Protobuf file.
pub const MAX_PROTOBUF_DEPTH: usize = 32;
/// Of a name with its namespace or package.
pub const MAX_NAME_BYTES: usize = 512;
/// Levels of types that a comparison follows, through names and references too.
pub const MAX_COMPARISON_DEPTH: usize = 200;
/// The work of one request. A step is a pair of fields or types, or four bytes of a schema that is parsed.
pub const MAX_STEPS: u64 = 20_000_000;
/// Levels of nesting in a record.
pub const MAX_VALUE_DEPTH: usize = 100;
/// The JSON text of one record.
pub const MAX_DECODED_BYTES: usize = 16 << 20;
