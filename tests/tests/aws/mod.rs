//! The AWS APIs, with AWS's clients.

pub mod fixture;
mod kinesis;
