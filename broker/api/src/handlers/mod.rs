//! The API handlers, with one file and one table row each. The ApiVersions handler returns that table, so it is in
//! `table/api_versions.rs`.
//!
//! Each file defines two functions:
//!
//! ```text
//! pub fn handle(cx: Cx, request: XRequest) -> impl Future<Output = Response<XResponse>> + Send + 'static
//! pub fn refuse(request: &XRequest, version: i16, error: ErrorCode) -> XResponse
//! ```
//!
//! The body of `handle` runs in request arrival order (Produce appends there), while its future may overlap with later
//! requests of the same connection. A handler that does all its work in the future can be an `async fn`. `refuse` builds
//! the API's error response, with the error on every topic, partition or other item where the response has such fields.

// A handler may spell out its future even if it does all its work there.
#![allow(clippy::manual_async_fn)]

pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod add_raft_voter;
pub mod alter_client_quotas;
pub mod alter_configs;
pub mod alter_configurations;
pub(crate) mod alter_links;
pub mod alter_operations;
pub mod alter_partition_reassignments;
pub mod alter_replica_log_dirs;
pub mod alter_share_group_offsets;
pub mod alter_user_scram_credentials;
pub(crate) mod backup;
pub(crate) mod check_link;
pub(crate) mod compare_link;
pub mod consumer_group_describe;
pub mod consumer_group_heartbeat;
pub mod create_acls;
pub mod create_delegation_token;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_acls;
pub mod delete_groups;
pub mod delete_records;
pub mod delete_share_group_offsets;
pub mod delete_share_group_state;
pub mod delete_topics;
pub mod describe_acls;
pub mod describe_aws_consumers;
pub mod describe_client_quotas;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_configurations;
pub mod describe_delegation_token;
pub mod describe_groups;
pub mod describe_lag;
pub(crate) mod describe_links;
pub mod describe_log_dirs;
pub mod describe_operations;
pub mod describe_producers;
pub mod describe_quorum;
pub mod describe_restore;
pub mod describe_share_group_offsets;
pub mod describe_tiering;
pub mod describe_topic_partitions;
pub mod describe_transactions;
pub mod describe_user_scram_credentials;
pub mod elect_leaders;
pub mod end_txn;
pub mod expire_delegation_token;
pub mod fetch;
pub mod find_coordinator;
pub mod get_telemetry_subscriptions;
pub mod heartbeat;
pub mod incremental_alter_configs;
pub mod init_producer_id;
pub mod initialize_share_group_state;
pub mod join_group;
pub mod lease_tables;
pub mod leave_group;
pub mod list_config_resources;
pub mod list_groups;
pub mod list_offsets;
pub mod list_partition_reassignments;
pub mod list_transactions;
pub mod metadata;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub mod offset_for_leader_epoch;
pub mod produce;
pub mod push_telemetry;
pub(crate) mod read_link;
pub mod read_share_group_state;
pub mod read_share_group_state_summary;
pub mod remove_raft_voter;
pub mod renew_delegation_token;
pub mod sasl_authenticate;
pub mod sasl_handshake;
pub mod share_acknowledge;
pub mod share_fetch;
pub mod share_group_describe;
pub mod share_group_heartbeat;
pub mod streams_group_describe;
pub mod streams_group_heartbeat;
pub mod streams_group_topology_description_update;
pub mod sync_group;
pub(crate) mod take_over_bucket;
pub(crate) mod tiering_cut;
pub mod txn_offset_commit;
pub mod unregister_broker;
pub mod unregister_controller;
pub mod update_features;
pub mod write_share_group_state;
pub mod write_txn_markers;

#[cfg(test)]
mod tests;
