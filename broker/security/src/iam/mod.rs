//! Access keys and IAM policies for Amazon MSK clients, read from a file that the operator maintains.
//!
//! ```text
//! AccessKeys   the file: keys, users and their policies
//!  └ Policy      Allow and Deny statements
//!     ├ actions     `kafka-cluster:…` actions mapped to Kafka operations
//!     ├ AwsStatement  actions of the other AWS APIs, such as `kinesis:PutRecord`
//!     └ Pattern     wildcards `*` and `?`
//! ```

mod access_keys;
mod actions;
mod aws_statement;
mod json;
mod policy;
#[doc(hidden)]
pub use crate::compat::in_iam::*;

#[cfg(test)]
mod tests;
mod wildcard;

pub(crate) use access_keys::IamDecision;
pub(crate) use access_keys::Signer;
pub use access_keys::{AccessKeys, AccessKeysError, AuthenticatedKey};
