//! What all verbs have in common, so that each of them is only its arguments, its requests and its answer.

mod context;
mod example;
mod subcommand;

pub use context::{Cx, Definition};
pub use example::{Example, Stage, example, help};
pub(crate) use subcommand::noun;
pub use subcommand::{Noun, Verb, perform};
