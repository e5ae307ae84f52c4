//! Creates, punches and deletes the SST files that hold record batches, without stalling the journal.

pub(crate) mod deleter;
pub(crate) mod holes;
pub(crate) mod in_place;
pub(crate) mod pacing;
pub(crate) mod writer;
