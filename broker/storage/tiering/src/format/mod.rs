//! The stored form of everything in the bucket. All numbers are big-endian.

mod block;
mod location;
mod page;

pub use block::Block;
pub use location::{DATA_FOLDER, object_name, parse_object_name};
pub(crate) use location::{get_generation, get_location, locate, put_generation, put_location};
pub use page::{BLOCK, CHUNK, Entry, Page};
