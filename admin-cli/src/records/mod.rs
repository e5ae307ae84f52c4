//! Records on the command line: their JSON form, positions in partitions, and producer flags.

mod auto_create;
mod options;

pub use auto_create::AutoCreate;
pub use millrace_admin::records::{Bounds, Line, Position, between};
pub use options::{Acks, Codec};
