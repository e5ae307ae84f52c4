//! Records on the command line: their JSON form, positions in partitions, and producer flags.

mod auto_create;
mod json;
mod options;
mod position;

pub use auto_create::AutoCreate;
pub use json::Line;
pub use options::{Acks, Codec};
pub use position::{Bounds, Position, between};
