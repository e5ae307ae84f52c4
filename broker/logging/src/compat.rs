//! The paths and signatures of earlier releases.

pub use crate::format_line as as_line;
