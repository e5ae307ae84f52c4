//! Administration logic shared by several subcommands.

pub mod balance;
pub mod brokers;
pub mod config_hints;
pub mod config_sources;
pub mod configs;
pub mod disk_growth;
pub mod dry_run;
pub mod elections;
pub mod operation_progress;
pub mod operations;
pub mod placement;
pub mod quorum;
pub mod reassign;
pub mod replica_sizes;
pub mod throttle;
