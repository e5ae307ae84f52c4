//! The AWS APIs, with AWS's clients.

mod firehose;
pub mod fixture;
mod keys;
pub mod kinesis;
mod kinesis_memory;
mod loads;
mod sdks;
mod secured;
mod video;
