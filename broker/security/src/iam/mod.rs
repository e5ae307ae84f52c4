//! Who has an access key, and what IAM policies let its owner do: what AWS keeps for the clients of Amazon MSK, out of one
//! file of the operator's.
//!
//! ```text
//! AccessKeys   the file: keys, their owners, the owners' policies
//!  └ Policy      statements that allow or deny
//!     ├ actions     `kafka-cluster:…` and the operations of Kafka that they stand for
//!     └ Pattern     names with `*` and `?`
//! ```

mod actions;
mod keys;
mod pattern;
mod policy;
mod reader;
#[cfg(test)]
mod tests;

pub use keys::{AccessKeys, KeysError};
pub(crate) use keys::{KeyUse, Ruling};
