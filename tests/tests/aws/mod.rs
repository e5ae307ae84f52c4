//! The AWS APIs, with AWS's clients.

mod firehose;
pub mod fixture;
pub mod kinesis;
mod kinesis_memory;
mod sdks;
mod video;
