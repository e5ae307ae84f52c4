//! The state of a running broker, and its background work: replication, fetch sessions, quotas and storage repair.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod auto_create_topics;
pub mod aws_consumers;
pub mod backup;
pub mod broker;
pub mod bucket;
pub mod client_telemetry;
pub mod clock;
mod compat;
pub mod coordinator;
pub mod directory_assignments;
pub mod fetch_sessions;
pub mod integrity;
pub mod log_cleaner;
pub mod logging;
pub mod metrics;
pub mod node;
pub mod pattern;
pub mod peers;
pub mod producer_id_blocks;
pub mod quotas;
pub mod replication;
pub mod schema_ids;
pub mod security;
pub mod share;
pub mod share_partitions;
pub mod storage;
mod submit_limits;
pub mod suspect_leaders;
pub mod throttle;
pub mod tiering;
pub mod tiering_report;
pub mod transactions;

pub use broker::{Broker, LeaderLease};
pub use node::Node;

// Former name.
#[doc(hidden)]
pub use LeaderLease as Agreed;
