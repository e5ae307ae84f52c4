//! Message schemas: the fields that `kafka-protocol` reads, in order and by version, in enough detail to validate
//! lengths. `tools/messages.py` generates them for the APIs in `request_list.in`.
//!
//! A test generates random messages from these schemas and decodes them with `kafka-protocol`, so the two cannot
//! diverge.

mod requests;
mod responses;

pub(crate) use millrace_schema::layout::{Field, Kind, LAST};
pub(crate) use requests::KAFKA;
pub(crate) use responses::RESPONSES;

/// First flexible version of an API that has none.
pub(crate) const NEVER: i16 = i16::MAX;

/// The layout of one API's request or response.
#[derive(Debug)]
pub(crate) struct Schema {
    pub api_key: i16,
    /// First version with compact lengths and tagged fields.
    pub flexible_from: i16,
    pub fields: &'static [Field],
}

const fn fixed(len: usize, first: i16, last: i16) -> Field {
    Field::new(Kind::Fixed(len), first, last)
}

const fn string(first: i16, last: i16) -> Field {
    Field::new(Kind::String, first, last)
}

const fn bytes(first: i16, last: i16) -> Field {
    Field::new(Kind::Bytes, first, last)
}

const fn array(first: i16, last: i16, fields: &'static [Field]) -> Field {
    Field::new(Kind::Array(fields), first, last)
}

const fn items(len: usize, first: i16, last: i16) -> Field {
    Field::new(Kind::Items(len), first, last)
}

const fn strings(first: i16, last: i16) -> Field {
    Field::new(Kind::Strings, first, last)
}

const fn group(first: i16, last: i16, fields: &'static [Field]) -> Field {
    Field::new(Kind::Group(fields), first, last)
}

const fn optional(first: i16, last: i16, fields: &'static [Field]) -> Field {
    Field::new(Kind::Optional(fields), first, last)
}
