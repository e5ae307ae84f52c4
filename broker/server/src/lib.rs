//! The broker: listeners and connections, dispatch, and one file per API.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod access;
pub mod acls;
pub mod answers;
pub mod api;
pub mod assurance;
pub mod auto_create;
pub mod broker;
pub mod clock;
pub mod config;
pub mod config_changes;
mod controller_security;
pub mod delegation;
pub mod glue;
pub mod http;
pub mod login;
pub mod metrics;
pub mod net;
pub mod nodes;
mod pace;
mod peers;
mod profile;
mod quotas;
pub mod reads;
mod revisions;
pub mod run;
pub mod sessions;
pub mod storage;
pub mod telemetry;
pub mod throttle;
pub mod tls;
mod token_keys;
pub mod topic_settings;
pub mod topics;

pub use broker::Broker;
