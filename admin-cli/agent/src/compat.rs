//! The paths and signatures of earlier releases.

pub use crate::sink::aws::http_client as aws_http_client;
