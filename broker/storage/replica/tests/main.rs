//! Integration tests of replication.
#![allow(clippy::unwrap_used)]

mod backup;
mod cluster;
mod common;
mod concurrency;
mod dirs;
mod durability;
mod election_reports;
mod failover;
mod fetchers;
mod kept_logs;
mod on_disk;
mod partition;
mod recopy;
mod replication;
