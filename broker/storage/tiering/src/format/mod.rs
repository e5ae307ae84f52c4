//! The stored form of everything in the bucket. All numbers are big-endian.

mod block;
pub mod lease;
mod location;
mod page;
pub(crate) mod snapshot_id;

pub use block::Block;
pub use location::{DATA_FOLDER, object_name, parse_object_name};
pub(crate) use location::{byte_range, get_generation, get_location, locate, put_generation, put_location};
pub use page::{BLOCK, CHUNK, Entry, Page};
pub(crate) use snapshot_id::SNAPSHOT_FOLDER;

/// Whether a broker gives this name to a data object or a snapshot.
pub(crate) fn is_own_name(name: &str) -> bool {
    match name.split_once('/') {
        Some((SNAPSHOT_FOLDER, id)) => snapshot_id::SnapshotId::parse(id).is_some(),
        _ => parse_object_name(name).is_some(),
    }
}
