//! Tracks the files of one flow.

mod content;
mod copying;
mod file;
mod file_pattern;
mod former_targets;
mod header;
mod links;
mod listed;
mod listing;
mod names;
mod padding;
mod position;
mod search;
mod tracker;

pub use file::{Presence, Tail};
pub use file_pattern::FilePattern;
pub use header::first_line;
pub use listed::Listed;
pub use padding::MIN_HOLE;
pub use position::{Change, Cursor, Position, State};
pub use tracker::{Initial, Tracker};
