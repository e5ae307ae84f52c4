//! The stored rows, one file per type. Batch rows are in the buckets; all others are in the `meta` column family, and
//! their keys start with a tag byte. Keys are big endian so that they sort; values are little endian.

mod batch;
mod bucket;
mod checkpoint;
mod codec;
mod contents;
mod erasure;
mod extent;
mod head;
mod place;

pub(crate) use batch::data_key;
pub(crate) use bucket::{BucketId, BucketRow, FileBytes, FileId, MERGED, UNLISTED};
pub(crate) use checkpoint::{CHECKPOINT_KEY, Checkpoint};
pub(crate) use codec::{Reader, put_varint};
pub(crate) use contents::{contents_key, decode_contents, encode_contents};
pub(crate) use erasure::{ErasureRow, JOURNAL_ERASURE_KEY};
pub(crate) use extent::{ExtentRow, log_key};
pub(crate) use head::{Head, UNCOUNTED};
pub(crate) use place::{Place, Places, Slot};
