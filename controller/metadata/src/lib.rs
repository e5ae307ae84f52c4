//! Cluster metadata: ids, error codes, settings, metadata records and the image. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod acl;
mod acl_set;
pub mod command;
mod compat;
pub mod config;
pub mod delegation_token;
pub mod diff;
pub mod document;
mod enums;
pub mod error;
pub mod features;
pub mod ids;
pub mod image;
#[cfg(test)]
mod image_tests;
mod levels;
pub mod limits;
pub mod link;
pub mod local_starts;
pub mod maintenance;
pub mod named_config;
pub mod names;
pub mod nodes;
pub mod operation;
mod operation_progress;
pub mod partition;
pub mod quota;
pub mod record;
pub mod replica_logs;
pub mod rfc3339;
pub mod schemas_topic;
pub mod scram;
pub mod text;
pub mod tiering;
mod topic_request;
mod tracked_map;
pub mod upgrade_epochs;
mod voter_address;

pub use acl_set::AclSet;
pub use command::{Command, Reply};
pub use error::{ApiError, ErrorCode};
pub use ids::{DirId, IncarnationId, NO_NODE, NodeId, TokenId, TopicId};
pub use image::{BrokerImage, Image, PartitionImage, TopicImage};
pub use nodes::Nodes;
pub use record::{ConfigResource, Endpoint, Record, ResourceKind};
pub use voter_address::VoterAddress;

#[doc(hidden)]
pub use crate::compat::*;
