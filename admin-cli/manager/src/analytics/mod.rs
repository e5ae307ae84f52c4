//! Streaming SQL on Apache Flink.

pub mod reference;
mod runner;
mod session;

pub use runner::{Failure, Job, Mode, Runner};
pub use session::{Columns, Event, Session};
