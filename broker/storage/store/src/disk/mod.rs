//! The data directory and raw file I/O.

pub(crate) mod aligned;
pub(crate) mod capped;
pub(crate) mod cost;
pub(crate) mod directory;
pub(crate) mod faults;
pub(crate) mod format;
pub(crate) mod io;
pub(crate) mod registration;
