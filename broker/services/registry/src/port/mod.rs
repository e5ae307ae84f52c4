//! Serves the API over HTTP: authentication, quotas, and the memory of bodies.

mod authentication;
mod server;

pub use authentication::{Authentication, Credentials, SignIn};
pub use server::Port;
