//! Former paths of items that are now in `millrace-client`.

#[doc(hidden)]
pub use millrace_client::{
    ConnectError,
    sasl::authenticate as log_in,
    tls::{explain, secure},
};
