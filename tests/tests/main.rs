//! End-to-end tests: real broker processes, sockets, disks and clients.
#![allow(clippy::unwrap_used)]

mod absent_configs;
mod access;
mod access_table;
mod agent;
mod analytics;
mod anomalies;
mod applications;
mod aws;
mod bucket_restore;
mod chaos;
mod clients;
mod cluster;
mod command;
mod compaction;
// The tests of released behaviour do not follow later style rules.
#[allow(clippy::needless_for_each)]
mod compat;
mod console;
mod consumer_groups;
mod controller_clients;
mod coordinator_limits;
mod crash;
mod damage;
mod decisions;
mod dynamic_settings;
mod fetch_sessions;
mod files;
mod full_disk;
mod generated;
mod growth;
mod holding_proxy;
mod hostile;
mod idempotence;
mod kubernetes;
mod link;
mod link_kafka;
mod manager;
mod metadata;
mod metrics;
mod old_producers;
mod operations;
mod protocol;
mod quotas;
mod reference;
mod replication;
mod sasl;
mod schema_registry;
mod share_groups;
// Release builds cannot inject a panic.
#[cfg(debug_assertions)]
mod streamed_fetches;
mod supervision;
mod terraform;
mod tiering;
mod tls;
mod topics;
mod transactions;
mod upgrade;
mod write_once;
