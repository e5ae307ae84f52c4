//! JSON Schema, drafts 4 to 2020-12. The `jsonschema` crate validates records; the comparison has its own model.

mod bounds;
mod compatibility;
mod model;
mod parse;
mod resources;
mod shape;
mod validate;

pub use model::JsonSchema;
pub use validate::Validator;
