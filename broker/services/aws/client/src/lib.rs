//! A client for the AWS APIs: it signs requests and classifies failures. The agent and the CLI share it.

mod client;
mod compat;
mod error;
mod request;

pub use client::Client;
pub use error::{Error, Refusal};
pub use request::{Request, encode};

#[doc(hidden)]
pub use crate::compat::*;
