//! The subcommand framework. A subcommand supplies only its arguments, requests and result.

mod context;
mod example;
mod hints;
mod subcommand;

pub use context::{Captured, Cx, Definition};
pub use example::{Example, Stage, example, help};
pub(crate) use subcommand::command_group;
pub use subcommand::{CommandGroup, Subcommand, run_and_print};
