//! Reads uploaded records for consumers.

mod block_cache;
mod load_queue;
mod read_clock;
mod reader;
mod select;
#[cfg(test)]
mod tests;
mod time_lookup;

pub use reader::Reader;
pub use select::read_batches;
pub use time_lookup::find_by_time;
