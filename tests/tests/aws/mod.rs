//! The AWS APIs, with AWS's clients.

mod cloudwatch;
mod firehose;
pub mod fixture;
mod keys;
pub mod kinesis;
mod kinesis_memory;
mod lambda;
mod lease_tables;
mod loads;
mod sdks;
mod secured;
mod tiering;
mod video;
