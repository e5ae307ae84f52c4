//! The paths and signatures of earlier releases.

pub use millrace_http_client as http;
pub use millrace_http_client::s3_url;
