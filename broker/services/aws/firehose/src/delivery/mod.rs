//! Moves records from sources to destinations. `README.md` describes the steps and why S3 gets each record once.

mod attempt;
mod buffering;
mod event_source;
mod objects;
mod retention;
mod scanner;
mod scheduling;
pub mod source;
mod staging;
mod unsent;
mod worker;
