//! Protobuf schemas and messages. `protox` parses a file, and `prost-reflect` resolves its names and reads messages.

mod builtin;
mod codec;
mod compatibility;
mod descriptor;
mod file;
mod imports;
mod json;
mod normalize;
mod options;
mod print;
mod schema;
mod shape;
mod similar_names;
mod wire;

pub use schema::ProtobufSchema;
