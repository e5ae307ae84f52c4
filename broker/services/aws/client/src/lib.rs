//! A client for the AWS APIs: it signs requests and classifies failures. The agent and the CLI share it.

mod client;
mod error;
pub mod http;
mod request;
pub mod s3_url;

pub use client::Client;
pub use error::{Error, Refusal};
pub use request::{Request, encode};
