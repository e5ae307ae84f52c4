//! Who may do what: principals, access rules, and permission as a type.
//!
//! [`Granted`] can be made only in this crate, by an [`Authorizer`] that has
//! said yes, so that a function which asks for one cannot be reached without
//! the check.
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
