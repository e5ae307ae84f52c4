//! Authentication (TLS, SASL), authorization (ACLs, IAM policies) and client quotas.
//!
//! Only an [`Authorizer`] can construct a [`Granted`], so a function that takes one cannot be called without an
//! authorization check.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod acl;
pub mod audit;
mod compat;
pub mod encryption;
pub mod iam;
mod log_rate_limit;
mod principal;
pub mod quota;
pub mod sasl;
mod secret;
pub mod sigv4;
pub mod tls;

pub use acl::{
    AclCache, Authorizer, AuthorizerConfig, BackingTopic, Decision, Denials, Denied, FIREHOSE_ID_CHARS, Granted,
    OperationSet, Subject, VIDEO_ID_CHARS, is_malformed_host, is_protected_topic,
};
pub use log_rate_limit::LogRateLimit;
pub use millrace_metadata::acl::{CLUSTER_NAME, Operation, ResourceKind};
pub use principal::Principal;
pub use secret::Secret;

#[doc(hidden)]
pub use crate::compat::*;
