//! Authentication (TLS, SASL), authorization (ACLs, IAM policies) and client quotas.
//!
//! Only an [`Authorizer`] can construct a [`Granted`], so a function that takes one cannot be called without an
//! authorization check.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod allowed;
mod authorizer;
mod denials;
pub mod iam;
mod index;
mod operation;
mod principal;
pub mod quota;
mod ration;
mod rule;
pub mod sasl;
mod subject;
pub mod tls;

pub use allowed::Allowed;
pub use authorizer::{Authorizer, Denied, Granted, Grounds, Policy};
pub use denials::Denials;
pub use millrace_metadata::acl::{CLUSTER_NAME, Operation, ResourceKind};
pub use operation::OperationSet;
pub use principal::Principal;
pub use ration::LogLimit;
pub use subject::Subject;
