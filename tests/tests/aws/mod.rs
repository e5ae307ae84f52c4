//! The AWS APIs, with AWS's clients.

mod firehose;
pub mod fixture;
pub mod kinesis;
mod sdks;
mod video;
