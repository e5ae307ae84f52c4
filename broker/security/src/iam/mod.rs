//! Access keys and IAM policies for Amazon MSK clients, read from a file that the operator maintains.
//!
//! ```text
//! AccessKeys   the file: keys, users and their policies
//!  └ Policy      Allow and Deny statements
//!     ├ actions     `kafka-cluster:…` actions mapped to Kafka operations
//!     └ Pattern     wildcards `*` and `?`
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
