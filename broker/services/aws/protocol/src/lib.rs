//! What the AWS APIs share: transports, encodings, authentication, errors and paging. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access;
mod admission;
pub mod allowance;
mod api;
mod call;
mod caller;
mod change;
mod compat;
mod encoding;
mod endpoint;
mod error;
mod event_stream;
mod names;
pub mod paging;
mod parsed_size;
pub mod query_protocol;
mod quotas;
pub mod resource_policy;
mod response;
mod row;
mod server;
mod sts;
pub mod tags;
mod upload;
mod volumes;

pub use access::{Access, Authentication, Location};
pub use api::{Api, Handler, Operation, Service};
pub use call::Call;
pub use encoding::Encoding;
pub use endpoint::Endpoint;
pub use error::Error;
pub use millrace_aws_model::{Blob, Empty, IsoTimestamp, Timestamp};
pub use millrace_http::TlsSource;
pub use names::check_name;
pub use quotas::throttle_media;
pub use response::{Response, streaming_response};
pub use server::{MAX_CONNECTIONS_PER_ADDRESS, serve};
pub use upload::Upload;
pub use volumes::Volumes;

#[doc(hidden)]
pub use crate::compat::*;
