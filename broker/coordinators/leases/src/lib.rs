//! The coordinator of the KCL's lease tables. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod codec;
mod command;
mod coordinator;
mod edits;
mod expression;
mod item;
pub mod limits;
mod number;
mod path;
mod records;
mod state;
mod table;
#[cfg(test)]
mod tests;
mod writes;

pub use command::{
    Action, Changed, Command, Consistency, Definition, Description, Index, Outcome, Page, Refusal, Segment, Selection,
    Token, Write,
};
pub use coordinator::{LeaseCoordinator, PARTITION, TableItems};
pub use expression::{Comparator, Condition, Edit, Operand, Term, Test, Update};
pub use item::{EncodedItem, Item, Value, item_bytes};
pub use number::{Number, NumberError};
pub use path::{Path, Projection, Step};
pub use state::Settings;
