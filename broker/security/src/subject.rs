//! The one who asks, as access rules and the audit log know them.

use std::net::IpAddr;

use crate::principal::Principal;

/// Who asks, from where and for what. Rules look at the first two.
#[derive(Debug, Clone, Copy)]
pub struct Subject<'a> {
    /// The authenticated identity.
    pub principal: &'a Principal,
    /// The address that the connection comes from.
    pub host: IpAddr,
    /// The request, for the audit log.
    pub api: &'static str,
}
