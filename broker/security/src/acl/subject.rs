//! The requester, as ACLs and the audit log see it.

use std::net::IpAddr;

use crate::principal::Principal;

/// ACLs match on principal and host.
#[derive(Debug, Clone, Copy)]
pub struct Subject<'a> {
    pub principal: &'a Principal,
    /// The client's IP address.
    pub host: IpAddr,
    /// The API name, for the audit log.
    pub api: &'static str,
}
