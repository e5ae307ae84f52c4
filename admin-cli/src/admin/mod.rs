//! Administration logic shared by several subcommands. What the web console also needs is in `millrace-admin`.

pub mod display;
pub mod dry_run;
pub mod elections;
pub mod findings;
pub mod operation_progress;
pub mod reassign;
pub mod throttle;

pub use millrace_admin::{
    brokers, config_hints, config_sources, configs, disk_growth, operations, placement, quorum, replica_sizes,
};
