//! Stores the coordinators' records in their internal topics.

mod internal_log;
pub mod internal_topics;

pub use internal_log::InternalLog;

use millrace_groups::GroupCoordinator;
use millrace_leases::LeaseCoordinator;
use millrace_share::ShareCoordinator;
use millrace_transactions::TransactionCoordinator;

#[derive(Clone)]
pub struct Coordinators {
    pub groups: GroupCoordinator,
    pub transactions: TransactionCoordinator,
    pub share: ShareCoordinator,
    pub leases: LeaseCoordinator,
}

#[doc(hidden)]
pub use crate::compat::in_coordinator::*;
