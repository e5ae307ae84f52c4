//! What Firehose and event source mappings share. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod allow_list;
pub mod buckets;
mod compat;
pub mod failure;
pub mod function;
pub mod key_order;
pub mod kpl;
pub mod outbound;
mod outputs;
pub mod positions;
mod request_secrets;
pub mod scheduler;
pub mod settings;
pub mod tenure;
pub mod topic;

pub use allow_list::AllowList;
pub use outputs::Outputs;
