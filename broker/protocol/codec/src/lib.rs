//! Kafka's serialization format for messages and for the records of the internal topics.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod codec;
mod compat;
pub mod json;
pub mod layout;
mod record;
pub mod records;
mod structure;
pub mod tagged;
pub mod value;

pub use codec::{DecodeError, Reader};
pub use record::{RecordKey, RecordValue};
#[doc(hidden)]
pub use structure::{StructWriter, read_struct, read_untagged};
pub use value::{Format, Output, Records, Uuid, Value};
