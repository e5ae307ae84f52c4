//! Connects `millrace_security` to the controller listener and to OAUTHBEARER key servers.

pub mod controller_auth;
pub mod controller_tls;
pub mod jwks;

use std::sync::Arc;

use millrace_net::tls::TlsListeners;
use millrace_security::Authorizer;
use millrace_security::quota::Quotas;
use millrace_security::sasl::DelegationTokenCache;

pub struct Security {
    pub tls: Arc<TlsListeners>,
    /// Delegation tokens and their credentials.
    pub tokens: Arc<DelegationTokenCache>,
    pub authorizer: Arc<Authorizer>,
    pub quotas: Arc<Quotas>,
}
