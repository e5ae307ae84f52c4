//! The group-commit journal: its format, segment files and commit queue.

pub(crate) mod files;
pub(crate) mod frame;
pub(crate) mod placement;
pub(crate) mod pool;
pub(crate) mod queue;
pub(crate) mod replay;
pub(crate) mod scan;
pub(crate) mod segment;
pub(crate) mod writer;
