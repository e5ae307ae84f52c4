//! Connects `millrace_security` to the controller listener and to OAUTHBEARER key servers.

pub mod controller_auth;
pub mod controller_tls;
pub mod jwks;
