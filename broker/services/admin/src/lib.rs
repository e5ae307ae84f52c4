//! Administration logic that the `millrace` command and the web console share. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod authorized;
pub mod brokers;
pub mod cleanup_policy;
mod compat;
pub mod config_hints;
pub mod config_losses;
pub mod config_sources;
pub mod configs;
pub mod deadline;
pub mod disk_growth;
pub mod doctor;
pub mod error;
pub mod features;
mod finding;
pub mod groups;
pub mod health;
pub mod lag;
pub mod links;
pub mod maintenance;
pub mod operation_requests;
pub mod operations;
pub mod placement;
pub mod program_version;
pub mod quorum;
pub mod reassign;
pub mod records;
pub mod replica_sizes;
pub mod stop_check;
pub mod storage_tool;
pub mod text;
pub mod tiering;
pub mod timestamp;
pub mod topics;
pub mod transactions;
pub mod units;
pub mod users;
