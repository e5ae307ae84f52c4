//! Reads uploaded records for consumers.

mod block_cache;
mod reader;
mod select;
mod time_lookup;

pub use reader::Reader;
pub use select::read_batches;
pub use time_lookup::find_by_time;
