//! Records, and how they get from and to the leaders of their partitions.

mod batch;
mod json;
mod keys;
mod place;
mod reader;
mod writer;

pub use batch::{Author, Codec, Record, batch, batches};
pub use json::Line;
pub use keys::partition_of;
pub use place::{Bounds, Place, between};
pub use reader::{Portion, Reader, View, Wanted};
pub use writer::{Acks, LAST_WITH_NAMES, Writer, request};
