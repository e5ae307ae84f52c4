//! The Kafka APIs: [`dispatch`] looks a request up in the [`table`] and starts one of the [`handlers`].
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod acl_bindings;
mod audit;
pub mod authentication;
pub mod authorization;
pub mod broker_endpoints;
mod client_telemetry;
mod compat;
pub mod config_changes;
mod context;
mod controller_access;
pub mod controller_dispatch;
mod convert;
pub mod delayed_fetch;
pub mod delegation_tokens;
pub mod dispatch;
pub mod error_codes;
mod group_rebalance;
pub mod handlers;
mod invoke;
mod node_rights;
mod offset_commits;
mod peer_identity;
mod quotas;
mod revision_rights;
mod schema_validation;
mod share_requests;
mod share_state;
pub mod table;
mod throttle_time;
pub mod topic_metadata;
mod transactions;

pub use context::{Cx, NodeCx, Response};

#[doc(hidden)]
pub use crate::compat::*;
